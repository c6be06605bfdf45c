"""A night that is killed and run again by the same command gives the same tables, and the next night continues.

One audit is stopped at all commit points at once: the output is copied at each of them, which is what a kill there
would leave. One further test uses a real `kill -9`.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any
from unittest import mock

import pyarrow as pa
import pytest

from jobs import cli
from pipeline.bronze.coverage.nights.night import FullRead
from pipeline.model.installation import ROOT, SAMPLES
from pipeline.settings import secret
from pipeline.storage import commits, unfinished
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import bronze, gold, nights, silver
from tests.run.stages.test_audit_redacted import KEY, read_everything, read_ids
from tests.support import cuts
from tests.support.counts import IS_LARGE, choose_count

pytestmark = [pytest.mark.spark, pytest.mark.slow, pytest.mark.usefixtures("spark")]
TABLES = (
    bronze.ENTRY, bronze.SEGMENT, *silver.TABLES, nights.PROGRESS, *nights.STATE_TABLES, *gold.TABLES
)  # fmt: skip
LAST_STATE = "after silver.producer_state"
MAIN_POINTS = (
    "after bronze.entry",
    "after silver.log_outline",
    "after silver.progress",
    "after gold.proof",
    "after gold.run",
    "before gold.run",
)
"""Commits of what a later run reads back. `make reliability` takes every commit point."""
SHARES = choose_count(usual=1, large=10)
"""The commit points are divided among so many tests."""
with_hangs = pytest.mark.parametrize(
    "inputs", [("hanging", "aborted")], ids="-".join, indirect=True
)
with_shop = pytest.mark.parametrize(
    "inputs",
    [pytest.param(("shop", "shop-after-abort"), marks=pytest.mark.full)],
    ids="-".join,
    indirect=True,
)
"""The shop also has groups and applications, so its audits take longer. CI leaves it out."""


def list_options(source: Path | None, output: Path, *options: object) -> list[str]:
    """No run id is given, so the same input gets the same one."""
    night = ["--input", str(source), "--incremental"] if source else []
    return [*night, "--output", str(output), "--now", "2027-01-01T00:00:00Z", *map(str, options)]


def run_night(source: Path, output: Path, *options: object) -> dict[str, Any]:
    """Runs the command in the shared session, and returns its summary."""
    assert cli.run(["audit", *list_options(source, output, *options)]) in (0, 1, 3)
    return read_summary(output)


def read_summary(output: Path) -> dict[str, Any]:
    return dict(json.loads(stored.read_completed_runs(str(output))[-1]["summary"]))


def read_tables(output: Path) -> dict[tuple[str, str], list[str]]:
    """Returns the rows of each run in each table as sorted text, without timings and command lines."""
    tables = {}
    for table in TABLES:
        for run_id in stored.list_runs(table, str(output)):
            rows = RunTables(str(output), run_id).read(table).to_pylist()
            for row in rows if table is gold.RUN else ():
                row["summary"] = json.loads(row["summary"]) | {"timing": None, "command_line": None}
                del row["audited_ms"]
            tables[run_id, table.name] = sorted(map(repr, rows))
    return tables


def assert_same_tables(output: Path, reference: Path) -> None:
    tables, expected = read_tables(output), read_tables(reference)
    different = [key for key in tables | expected if tables.get(key) != expected.get(key)]
    assert not different, output
    assert not unfinished.is_marked(str(output))


def assert_continued(summary: dict[str, Any]) -> None:
    night = summary["night"]
    assert night["continued_from"] == summary["previous_run"]
    assert night["continued_partitions"] > sum(row["count"] for row in night["full_reads"].values())
    assert summary["timing"]["kept_bytes"]


@pytest.fixture(scope="module")
def inputs(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> list[Path]:
    """One cluster at three moments: during a recording, at its end, and after an abort."""
    second, third = (SAMPLES[name] for name in request.param)
    folder = tmp_path_factory.mktemp("inputs") / "first"
    return [cuts.cut(second, folder, 0, cuts.Options(spread=0, latest=0.5)), second, third]


@pytest.fixture(scope="module")
def outputs(spark: object, inputs: list[Path], tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The outputs `one` and `two` after so many nights, and in `killed` the second night at each commit point."""
    folder = tmp_path_factory.mktemp("outputs")
    run_night(inputs[0], folder / "one")
    two = shutil.copytree(folder / "one", folder / "two")

    def copy_output(point: str) -> None:
        shutil.rmtree(folder / "killed" / point, ignore_errors=True)
        shutil.copytree(two, folder / "killed" / point)

    with mock.patch.object(commits, "COMMIT_HOOK", copy_output):
        assert_continued(run_night(inputs[1], two))
    return folder


@pytest.fixture(scope="module")
def three_nights(inputs: list[Path], outputs: Path) -> Path:
    output = shutil.copytree(outputs / "two", outputs / "three")
    assert_continued(run_night(inputs[2], output))
    return output


def repeat_night(inputs: list[Path], outputs: Path, point: str, folder: Path) -> Path:
    output = shutil.copytree(outputs / "killed" / point, folder / point)
    run_night(inputs[1], output)
    assert_same_tables(output, outputs / "two")
    return output


@with_hangs
def test_a_killed_night_leaves_the_files_of_the_previous_one(outputs: Path) -> None:
    def list_files(output: Path) -> set[str]:
        files = (file for table in TABLES for file in stored.list_files(table, str(output), run_id))
        return {
            os.path.relpath(file.address, output) for file in files if os.path.exists(file.address)
        }

    run_id = read_summary(outputs / "one")["run_id"]
    files = list_files(outputs / "one")
    points = {copy.name for copy in (outputs / "killed").iterdir()}
    assert {f"after silver.{table.name}" for table in nights.STATE_TABLES} < points
    for point in (LAST_STATE, "before gold.run", "after gold.run"):
        copy = outputs / "killed" / point
        assert list_files(copy) == files
        assert (read_summary(copy)["run_id"] == run_id) == (point != "after gold.run")


@with_shop
@pytest.mark.parametrize("share", range(SHARES))
def test_a_kill_at_any_commit(
    inputs: list[Path], outputs: Path, three_nights: Path, tmp_path: Path, share: int
) -> None:
    all_points = sorted(copy.name for copy in (outputs / "killed").iterdir())
    points = all_points if IS_LARGE else MAIN_POINTS
    for point in points[share::SHARES]:
        output = repeat_night(inputs, outputs, point, tmp_path)
    run_night(inputs[2], output)
    assert_same_tables(output, three_nights)


@with_hangs
def test_a_real_kill(inputs: list[Path], outputs: Path, tmp_path: Path) -> None:
    output = shutil.copytree(outputs / "one", tmp_path / "output")
    killed = subprocess.run(
        [sys.executable, "-m", "tests.reliability.one_run", LAST_STATE, *list_options(inputs[1], output)],
        env={**os.environ, "PYTHONPATH": str(ROOT)}, start_new_session=True,
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert killed.returncode == -signal.SIGKILL, killed.stderr
    run_night(inputs[1], output)
    assert_same_tables(output, outputs / "two")


@with_shop
def test_the_next_night_covers_a_killed_one_that_nobody_repeats(
    inputs: list[Path], outputs: Path, three_nights: Path, tmp_path: Path
) -> None:
    def list_open(output: Path) -> set[str]:
        run_id, current = read_summary(output)["run_id"], {"status": gold.CURRENT}
        rows = RunTables(str(output), run_id).read(gold.FINDING, only=current).to_pylist()
        return {row["finding_id"] for row in rows if row["severity"] != "info"}

    output = shutil.copytree(outputs / "killed" / "before gold.run", tmp_path / "output")
    summary = run_night(inputs[2], output)
    assert_continued(summary)
    assert summary["previous_run"] == read_summary(outputs / "one")["run_id"]
    assert list_open(output) == list_open(three_nights) != set()


@with_shop
@pytest.mark.parametrize("keep_runs", [2, 1] if IS_LARGE else [1])
def test_a_kill_while_runs_expire(
    inputs: list[Path], outputs: Path, tmp_path: Path, keep_runs: int
) -> None:
    """Two nights are kept whether `keep_runs` is 1 or 2, so only `make reliability` tries both."""
    whole, killed = shutil.copytree(outputs / "two", tmp_path / "whole"), tmp_path / "killed"
    vacuum = commits.vacuum

    def copy_output(folder: str) -> None:
        if folder == stored.locate(nights.PROGRESS, str(whole)):
            shutil.copytree(whole, killed)
        vacuum(folder)

    with mock.patch.object(commits, "vacuum", copy_output):
        run_night(inputs[2], whole, "--keep-runs", keep_runs)
    assert_continued(run_night(inputs[2], killed, "--keep-runs", keep_runs))
    assert len(stored.read_completed_runs(str(killed))) == 2
    assert_same_tables(killed, whole)


@with_shop
def test_a_night_in_three_steps(inputs: list[Path], outputs: Path, tmp_path: Path) -> None:
    output = shutil.copytree(outputs / "one", tmp_path / "output")
    assert cli.run(["ingest", *list_options(inputs[1], output)]) == 0
    assert cli.run(["replay", *list_options(None, output)]) == 0
    assert cli.run(["detect", *list_options(None, output)]) == 1
    assert_same_tables(output, outputs / "two")


@with_shop
def test_redacted_nights(
    inputs: list[Path], outputs: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    output, settings = tmp_path / "output", tmp_path / "audit.yaml"
    settings.write_text("redact: true\n")
    monkeypatch.setenv(secret.VARIABLE, KEY)
    run_night(inputs[0], output, "--conf", settings)
    hidden, plain = run_night(inputs[1], output, "--conf", settings), read_summary(outputs / "two")
    assert_continued(hidden)
    assert hidden["counts"] == plain["counts"]
    assert hidden["night"]["new_batches"] == plain["night"]["new_batches"]
    assert hidden["timing"]["kept_bytes"] == plain["timing"]["kept_bytes"]

    def read_states(output: Path) -> str:
        """Arrow streams may be compressed, so they are unpacked."""
        texts = [read_everything(output / "silver" / nights.PROGRESS.name)]
        for table in nights.STATE_TABLES:
            rows = RunTables(str(output), read_summary(output)["run_id"]).read(table)
            streams = filter(None, rows["packed"].to_pylist())
            texts += [str(pa.ipc.open_stream(stream).read_all().to_pydict()) for stream in streams]
            texts += filter(None, rows["state"].to_pylist())
        return "\n".join(texts)

    names = read_ids(outputs / "two", plain["run_id"])
    assert all(name in read_states(outputs / "two") for name in names)
    text = read_states(output) + "".join(
        read_everything(output / layer) for layer in ("bronze", "silver")
    )
    assert {name for name in names if name in text} == set()

    monkeypatch.delenv(secret.VARIABLE)
    night = run_night(inputs[2], output, "--conf", settings)["night"]
    assert (night["continued_from"], list(night["full_reads"])) == (None, [FullRead.OTHER_KEY])
