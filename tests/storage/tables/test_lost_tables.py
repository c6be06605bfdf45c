"""A lost table or file is named where the answer needs it, and is never read as empty. Other answers are given."""

import json
import re
import shutil
from pathlib import Path

import pytest

import kafka_transaction_audit as kta
from jobs import cli
from pipeline import catalog
from pipeline.model.errors import UsageError
from pipeline.model.summary import describe_loss
from pipeline.report.figures.facts import NO_FIGURES
from pipeline.storage.failures import FailureCause
from tests.spark.audits import run_audit
from tests.storage.released import RELEASES, refuse_spark, unpack
from tests.support.recordings import recording
from tests.support.texts import has_parts

JOBS = (["gate"], ["report"], ["show", "h-topic-1@6"])


@pytest.fixture
def output(hanging_output, tmp_path):
    return shutil.copytree(hanging_output, tmp_path / "output")


def assert_refused(output, capsys, exit_code, *words):
    for job in JOBS:
        assert cli.run([*job, "--output", str(output)]) == exit_code, job
        (line,) = capsys.readouterr().err.splitlines()
        assert all(word in line for word in words), line


def ask(output, capsys, *words):
    """Returns the exit code, and what was printed without line breaks."""
    exit_code = cli.run([*words, "--output", str(output)])
    return exit_code, " ".join(" ".join(capsys.readouterr()).split())


def read_newest(output, name):
    return (Path(output, "runs", kta.list_runs(output)[-1]) / name).read_text()


def read_blocked_partitions(output):
    return re.findall(r"blocked_partitions\{.*", read_newest(output, "metrics.prom"))


def read_judgement(output):
    summary = json.loads(read_newest(output, "summary.json"))
    return {name: summary.get(name) for name in ("verdict", "expectations", "overview")}


@pytest.mark.spark
@pytest.mark.parametrize(
    ("release", "folder"),
    [
        pytest.param(release, folder, marks=() if is_quick else pytest.mark.full)
        for release in (*RELEASES, "today")
        for folder in ("bronze", "bronze/entry", "silver", "silver/committed_offset", "gold/metric")
        for is_quick in [(release, folder) in (("afb2346", "bronze"), ("today", "silver"))]
    ],
)
def test_verdict_and_page_need_only_the_findings(
    release, folder, request, tmp_path, monkeypatch, capsys
):
    is_today = release == "today"
    output = request.getfixturevalue("output") if is_today else Path(unpack(tmp_path, release))
    refuse_spark(monkeypatch)
    assert ask(output, capsys, "gate")[0] == 1
    judgement = read_judgement(output)
    (blocked,) = read_blocked_partitions(output)
    shutil.rmtree(output / folder)
    for job, expected in (("gate", 1), ("report", 0)):
        exit_code, text = ask(output, capsys, job)
        assert exit_code == expected
        assert re.search(f"warning: [^:]*: {folder}", text)
    assert read_judgement(output) == judgement
    page = read_newest(output, "report.html")
    assert re.search(f'class="overview note">.*: {folder}', page)
    assert "h-topic-3" in page
    is_needed = folder == "silver" or (folder == "bronze" and not is_today)
    assert read_blocked_partitions(output) == ([] if is_needed else [blocked])
    finding_id = json.loads(read_newest(output, "findings.jsonl").splitlines()[0])["finding_id"]
    assert ask(output, capsys, "show", finding_id)[0] == 0
    if folder != "silver":
        assert ask(output, capsys, "gate", "--topics", "__transaction_state")[0] == 0


def test_an_answer_that_needs_bronze_is_refused(output, capsys):
    shutil.rmtree(output / "bronze")
    for words in (
        ("show", "h-topic-0@1"),
        ("show", "a-group"),
        ("sql", "select count(*) from BRONZE_BATCH"),
    ):
        exit_code, text = ask(output, capsys, *words)
        assert exit_code == 2
        assert "bronze/" in text
    exit_code, text = ask(output, capsys, "show", "h-topic-1@6")
    assert exit_code == 0
    assert text.startswith("UNKNOWN ")
    assert has_parts(text, "bronze/ ... bronze/")
    exit_code, text = ask(output, capsys, "show", "h-ok")
    assert exit_code == 0
    assert "COMMITTED" in text
    _, text = ask(output, capsys, "report", "--topics", "h-topic")
    assert re.search(r"Waiting [^.]* h-topic-\d at offset \d", text)
    shutil.rmtree(output / "silver" / "partition_txn")
    _, text = ask(output, capsys, "report", "--topics", "h-topic")
    assert re.search(r"Waiting [^.]*(bronze|silver)/", text)


@pytest.mark.slow
def test_a_lost_table_has_no_view(hanging_output, output, spark):
    catalog.open_tables(spark, str(hanging_output))
    shutil.rmtree(output / "silver" / "partition_txn" / "_delta_log")
    with pytest.warns(UserWarning, match="silver_partition_txn"):
        catalog.open_tables(spark, str(output))
    assert not spark.catalog.tableExists("silver_partition_txn")
    run = kta.open_run(output, spark=spark)
    assert len(run.table("gold.finding")) == len(run.findings)
    for read in (lambda: run.table("silver.partition_txn"), lambda: run.sql(3)):
        with pytest.raises(UsageError, match="silver/partition_txn"):
            read()


def test_the_verdict_needs_the_findings_and_a_selection_needs_silver(output, capsys):
    shutil.rmtree(output / "silver")
    exit_code, text = ask(output, capsys, "gate", "--topics", "misspelt")
    assert exit_code == 2
    assert "silver/replica" in text
    shutil.rmtree(output / "gold" / "finding" / "_delta_log")
    for job in ("gate", "report"):
        exit_code, text = ask(output, capsys, job)
        assert exit_code == 2
        assert "gold/finding" in text


@pytest.mark.parametrize("release", RELEASES[:2])
def test_a_released_output_has_lost_a_shared_table(release, tmp_path, capsys):
    output = Path(unpack(tmp_path, release))
    shutil.rmtree(output / "silver" / "partition_history")
    for words in (("show", "h-topic-0"), ("sql", "4")):
        exit_code, text = ask(output, capsys, *words)
        assert exit_code == 2
        assert "silver/partition_history" in text


@pytest.mark.full
def test_the_next_audit_does_not_hide_the_loss(spark, tmp_path, capsys):
    """It creates the tables again, without the rows of the earlier runs."""
    output = Path(unpack(tmp_path, "afb2346"))
    shutil.rmtree(output / "bronze")
    run_audit(spark, recording("07") / "logs", output, run_id="thursday")
    selection = ("--topics", "__transaction_state")
    exit_code, text = ask(output, capsys, "gate", "--run-id", "tuesday", *selection)
    assert exit_code == 0
    assert describe_loss(["bronze/entry", "bronze/segment"]) in " ".join(text.split())
    assert NO_FIGURES not in (output / "runs" / "tuesday" / "report.html").read_text()
    assert "bronze/entry" not in ask(output, capsys, "gate")[1]


@pytest.mark.parametrize("spoil", [Path.unlink, lambda file: file.write_bytes(b"PAR1" * 9)])
def test_a_missing_or_damaged_file_is_named(spoil, output, capsys):
    for file in (output / "silver" / "replica").rglob("*.parquet"):
        spoil(file)
    assert_refused(output, capsys, 4, "silver/replica/", ".parquet ")


@pytest.mark.parametrize(
    "spoil",
    [lambda text: text[:40], lambda text: text.replace("nullable", "nullabld")],
    ids=["cut", "schema"],
)
def test_a_damaged_commit_is_named(spoil, output, capsys):
    for commit in (output / "silver" / "replica" / "_delta_log").glob("*.json"):
        commit.write_text(spoil(commit.read_text()))
    assert_refused(output, capsys, 4, f"silver/replica: {FailureCause.DAMAGED_LOG.value}")
