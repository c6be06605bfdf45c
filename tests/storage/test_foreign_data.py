"""No command removes or changes what the audit did not write, in any folder that it uses."""

import json
import os
import shutil
import subprocess
from pathlib import Path
from shutil import unpack_archive
from uuid import uuid4

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from deltalake import DeltaTable, write_deltalake

from jobs import cli, set_up
from kafka_transaction_audit import SAMPLES
from pipeline.model.errors import ForeignData
from pipeline.model.installation import ROOT
from pipeline.run.expiry import expire_runs
from pipeline.run.foreign_data import refuse_foreign_data
from pipeline.run.run_folders import check_run_name
from pipeline.storage import commits, store
from pipeline.storage.tables import stored
from schemas import gold
from tests.collect import collecting
from tests.fetch.served import Log, Served
from tests.jobs.test_set_up import installs  # noqa: F401 - a fixture
from tests.mirror.conftest import world  # noqa: F401 - a fixture
from tests.support import builders

NO_RETENTION = {"delta.deletedFileRetentionDuration": "interval 0 seconds"}


def read_bytes(root):
    """Returns the content of each file and the target of each link, without following a link."""
    paths = (Path(root, name) for name in store.list_tree(str(root)))
    return {path: os.readlink(path) if path.is_symlink() else path.read_bytes() for path in paths}


def write_table(folder, run_id="etl-1"):
    """A table of the user's that a careless expiry would empty, and a vacuum would then clean."""
    rows = pa.table({"run_id": [run_id], "amount": [1]})
    write_deltalake(folder, rows, partition_by=["run_id"], configuration=NO_RETENTION)


class Belongings:
    """Puts tables, files and links into folders, and notices if a byte of them changes."""

    def __init__(self, root):
        self._root = root
        self._elsewhere = root / "elsewhere"
        write_table(self._elsewhere / "table")
        for name in ("summary.json", "ingest.json", "fetched.json", "partition.metadata"):
            (self._elsewhere / name).write_text("{}")
        self._bytes = read_bytes(self._elsewhere)

    def fill(self, *folders):
        for folder in folders:
            folder.mkdir(parents=True, exist_ok=True)
            before = read_bytes(folder)
            write_table(folder / "orders")
            (folder / "notes.txt").write_text("mine")
            (folder / "link").symlink_to(self._elsewhere)
            (folder / "load").mkdir()
            (folder / "load/ingest.json").write_text('{"job": "load"}')
            self._bytes |= {
                path: data for path, data in read_bytes(folder).items() if path not in before
            }

    def add(self, file, text="mine"):
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        self._bytes[file] = text.encode()

    def check(self):
        present = read_bytes(self._root)
        assert [str(path) for path, data in self._bytes.items() if present.get(path) != data] == []


@pytest.fixture
def mine(tmp_path):
    return Belongings(tmp_path)


def list_folders(root):
    """Returns the folders that the audit has made, without the logs of Delta."""
    folders = [Path(folder) for folder, _, _ in os.walk(root)]
    return [
        folder
        for folder in folders
        if {"_delta_log", "orders", "load"}.isdisjoint(folder.relative_to(root).parts)
    ]


@pytest.mark.spark
@pytest.mark.slow
def test_audits_in_a_lake(spark, tmp_path, mine):
    def run(*arguments):
        return cli.run([*map(str, arguments), "--output", str(lake)])

    lake = tmp_path / "lake"
    names = ("", "bronze", "bronze/_readings", "silver", "gold", "steps", "runs", "runs/latest")
    mine.fill(*(lake / name for name in names))
    mine.add(lake / "spark.log")
    audit = ("--input", SAMPLES["hanging"], "--keep-runs", 1)
    assert run(*audit, "--run-id", "first", "--data-docs") == 1

    mine.fill(*(folder for folder in list_folders(lake) if not (folder / "notes.txt").exists()))
    DeltaTable(lake / "gold/finding").alter.set_table_properties(NO_RETENTION)
    first_files = list(lake.glob("gold/finding/run_id=first/*.parquet"))
    assert run("gate", "--data-docs") == 1
    assert run("report") == run("doctor") == 0
    assert run("publish", "--publish", lake / "silver") == 0
    assert run("ingest", "--input", SAMPLES["shop"], "--run-id", "first", "--cluster-id", "x") == 2
    assert run("ingest", *audit[:2], "--run-id", "first", "--topics", "h-topic") == 0
    assert run(*audit, "--run-id", "second") == 1

    mine.check()
    assert set().union(*stored.list_runs_by_table(str(lake)).values()) == {"second"}
    assert first_files
    assert not any(file.exists() for file in first_files)
    for folder in ("runs/first", "steps/first"):
        assert {"notes.txt", "orders", "link", "load"} == {
            name.partition("/")[0] for name in store.list_tree(str(lake / folder))
        } - {"data_docs"}


def write_parquet(folder):
    (folder / "run_id=etl").mkdir(parents=True)
    pq.write_table(pa.table({"amount": [1]}), folder / "run_id=etl/part-0.parquet")


def write_text(file):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("mine")


def link_to_nothing(link):
    link.symlink_to("mine.sql")


def link_to_folder(link):
    link.parent.mkdir(parents=True)
    link.symlink_to(link.parent)


@pytest.mark.parametrize(
    ("name", "write"),
    [
        ("gold/run", write_table),
        ("gold/metric", write_table),
        ("silver/transaction", write_table),
        ("silver/coordinator", write_table),
        ("bronze/entry", write_parquet),
        ("runs/latest/index.html", write_text),
        ("runs/latest/run_id", write_text),
        ("runs/latest", link_to_folder),
        ("steps/_newest", write_text),
        ("views.spark.sql", write_text),
        ("views.spark.sql", write_table),
        ("views.duckdb.sql", link_to_nothing),
        (".unfinished", write_text),
        (".lock", write_text),
    ],
)
def test_one_of_our_names_is_refused_before_anything_is_written(
    tmp_path, capsys, monkeypatch, name, write
):
    monkeypatch.setattr("pipeline.spark.java.find", lambda: "java")
    write(tmp_path / name)
    before = read_bytes(tmp_path)
    assert cli.run(["--input", str(SAMPLES["hanging"]), "--output", str(tmp_path)]) == 2
    assert str(tmp_path / name) in "".join(capsys.readouterr().err.split())
    assert read_bytes(tmp_path) == before


@pytest.mark.parametrize("name", ["runs/etl/summary.json", "steps/etl/ingest.json"])
def test_a_run_cannot_take_the_name_of_a_users_folder(tmp_path, name):
    write_text(tmp_path / name)
    check_run_name(str(tmp_path), "other")
    with pytest.raises(ForeignData, match=name):
        check_run_name(str(tmp_path), "etl")
    stored.replace_rows([("etl", "a", "{}")], gold.FIGURE, str(tmp_path), "etl")
    check_run_name(str(tmp_path), "etl")


@pytest.mark.parametrize(
    ("columns", "has_traces", "is_adopted"),
    [
        (["name", "detail"], True, True),
        (["name", "detail", "remark"], True, True),
        (["name", "detail"], False, False),
        (["name", "amount"], True, False),
    ],
)
def test_an_unmarked_table_needs_released_columns_and_traces(
    tmp_path, columns, has_traces, is_adopted
):
    folder = tmp_path / "gold/figure"
    rows = pa.table({"run_id": ["old"]} | {name: ["a"] for name in columns})
    write_deltalake(folder, rows, partition_by=["run_id"])
    if has_traces:
        write_text(tmp_path / "bronze/_names")
    changes = (
        lambda: refuse_foreign_data(str(tmp_path)),
        lambda: commits.commit(gold.FIGURE, str(folder), "old", []),
        lambda: commits.remove_runs(str(folder), ["old"]),
        lambda: commits.vacuum(str(folder)),
    )
    for change in changes:
        if is_adopted:
            change()
        else:
            with pytest.raises(ForeignData, match="gold/figure"):
                change()
    table = DeltaTable(folder)
    assert table.metadata().name == ("kafka-transaction-audit:gold/figure" if is_adopted else None)
    assert len(table.file_uris()) == (not is_adopted)


def test_a_backup_of_our_table_is_the_users(tmp_path):
    stored.replace_rows([("old", "a", "{}")], gold.FIGURE, str(tmp_path), "old")
    backup = shutil.copytree(tmp_path / "gold/figure", tmp_path / "gold/figure_backup")
    before = read_bytes(backup)
    assert expire_runs(str(tmp_path), 1) == {"old"}
    assert read_bytes(backup) == before


@pytest.mark.slow
@pytest.mark.parametrize(
    "archive",
    sorted(ROOT.glob("tests/*/output-*.tar.xz")),
    ids=lambda archive: archive.name.removeprefix("output-"),
)
def test_the_runs_of_each_release_still_expire(tmp_path, archive):
    unpack_archive(archive, tmp_path)
    outputs = [str(table.parents[1]) for table in tmp_path.rglob("gold/run")]
    assert outputs
    for output in outputs:
        refuse_foreign_data(output)
        row = ("new", 99, "cluster", "passed", 0, 0, True, json.dumps({}), None, None)
        stored.replace_rows([row], gold.RUN, output, "new")
        # The last night stays beside the newest run.
        kept = {row["run_id"] for row in stored.read_completed_runs(output)} - expire_runs(
            output, 1
        )
        assert len(kept) <= 2
        for table in Path(output).glob("*/*/_delta_log"):
            files = commits.list_files(str(table.parent))
            assert {file.partition["run_id"] for file in files} <= kept
        for name in ("runs", "steps"):
            assert {folder.name for folder in Path(output).glob(f"{name}/*/")} <= {
                *kept,
                "latest",
                "_newest",
            }


def test_fetch(tmp_path, mine):
    def make_log():
        log = Log(topic_id=uuid4())
        log.append(builders.batch(0, 2))
        return log

    copy = tmp_path / "copy"
    served = Served({("orders", 0): make_log(), ("orders", 1): make_log()})
    served.fetch_into(copy)
    mine.fill(copy / "broker-1", copy / "broker-1/orders-0", copy / "broker-1/orders-1")
    del served["orders", 1]
    served["orders", 0].leader = 2
    assert served.fetch_into(copy).fetched_bytes == 0
    mine.fill(copy / "broker-2/orders-0")
    served["orders", 0] = make_log()
    served["orders", 0].leader = 2
    served.fetch_into(copy)
    mine.check()
    assert [file.parent.parent.name for file in copy.glob("*/orders-*/*.headers")] == ["broker-2"]


def test_collect(tmp_path, mine):
    segments = {f"orders-{number}/{collecting.LOG}": builders.batch(0, 2) for number in (0, 1, 2)}
    logs = collecting.write_log_dir(tmp_path, segments)
    broker = collecting.run(logs, tmp_path / "copy") / "broker-1"
    mine.fill(broker, broker / "orders-0", broker / "orders-1", broker / "backup-1")
    mine.add(broker / "orders-1" / collecting.LOG)
    for name in ("orders-1", "orders-2"):
        shutil.rmtree(logs / name)
    collecting.run(logs, tmp_path / "copy")
    mine.check()
    assert [file.parent.name for file in broker.glob("*/*.headers")] == ["orders-0"]
    assert not (broker / "orders-2").exists()


def test_mirror(world, mine):  # noqa: F811 - an imported fixture
    world.output.mkdir()
    mine.fill(*(world.output / name for name in ("silver", "steps", "runs", "fetching")))
    assert world.compare("--run-id", "first") == 0
    mine.fill(*(world.output / name for name in ("gold", "runs/first", "runs/first/resume")))
    assert world.compare("--run-id", "first") == 0
    assert world.compare("--run-id", "second", "--keep-runs", 1) == 0
    mine.add(world.output / "fetching/source/notes.txt")
    assert world.compare() == 2
    mine.check()
    assert not (world.output / "runs/first/resume/billing.csv").exists()


def test_set_up_does_not_clear_a_folder_of_the_user(installs, mine):  # noqa: F811 - an imported fixture
    set_up.PYTHON.unlink()
    mine.fill(set_up.VENV)
    assert set_up.main([]) == 2
    mine.check()


def test_notebooks(tmp_path, mine):
    mine.add(tmp_path / "notebooks/start_here.ipynb")
    (tmp_path / "notebooks/application.ipynb").symlink_to(tmp_path / "missing")
    assert cli.run(["notebooks", str(tmp_path / "notebooks")]) == 0
    mine.check()
    assert not (tmp_path / "missing").exists()


def test_the_script_that_takes_copies(tmp_path, mine):
    logs = collecting.write_log_dir(tmp_path, {})
    mine.add(tmp_path / "tonight.started")
    script = ROOT / "docs/examples/nightly/take-copies.sh"
    assert subprocess.run([script, tmp_path / "tonight", logs], check=False).returncode == 2
    mine.check()
