"""The same input again: the next night, another place, other settings, killed at its commits."""

import json
import shutil
from pathlib import Path

import pytest
from pyspark.sql import SparkSession

from pipeline.earlier_releases.layouts import SEGMENT_CACHE
from schemas import applications, streams
from tests.detect.small import HOUR_MS, late_write
from tests.reliability import kills
from tests.reliability.stored import RUN, assert_same_run, read_tables
from tests.spark.audits import kill_at, list_findings, run_audit
from tests.support import builders
from tests.support.builders import Rec
from tests.support.counts import IS_LARGE
from tests.support.log_layout import LogDir
from tests.support.recordings import recording
from tests.support.score import find_mismatches, read_expectation, read_findings

pytestmark = [pytest.mark.spark, pytest.mark.slow]
SOME = ["after bronze.entry", "before silver.partition_txn", "after gold.finding"]
POINTS = kills.POINTS if IS_LARGE else SOME


@pytest.fixture(scope="module")
def night(hanging_output: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    output = shutil.copytree(hanging_output, tmp_path_factory.mktemp("night") / "output")
    folder = output / "runs" / RUN
    exit_code = json.loads((folder / "summary.json").read_text())["exit_code"]
    assert (
        find_mismatches(read_findings(folder), read_expectation(recording("06")), exit_code) == []
    )
    return output


def test_killed_runs_and_other_settings_end_in_the_same_tables(
    spark: SparkSession, night: Path, tmp_path: Path
) -> None:
    """Several runs are killed in one output, each at another commit. The last run finishes."""
    for point in POINTS:
        with kill_at(point):
            run_audit(spark, recording("06") / "logs", tmp_path, run_id=RUN)
        assert not Path(tmp_path, "runs", RUN, "summary.json").exists()
    spark.conf.set("spark.sql.shuffle.partitions", "3")
    try:
        run_audit(spark, recording("06") / "logs", tmp_path, run_id=RUN)
    finally:
        spark.conf.set("spark.sql.shuffle.partitions", "1")
    assert_same_run(tmp_path, night)
    empty = {name for name, rows in read_tables(tmp_path).items() if not rows}
    of_groups = {table.name for table in (*applications.TABLES, *streams.TABLES)}
    assert empty - {"sequence_event"} == {"committed_offset", *of_groups}, "06 has no groups"


def test_the_next_night_resolves_what_was_aborted(spark: SparkSession, night: Path) -> None:
    earlier = read_findings(night / "runs" / RUN)
    hanging = [row for row in earlier if row["code"] == "hanging_transaction"]
    assert [row["status"] for row in hanging] == ["new"] * 3
    result = run_audit(spark, recording("07") / "logs", night)
    findings = list_findings(result)
    resolved = {row["finding_id"]: row["code"] for row in findings if row["status"] == "resolved"}
    assert {row["finding_id"] for row in hanging} <= set(resolved)
    assert set(resolved.values()) == {"hanging_transaction", "lso_pinned"}
    statuses = {row["status"] for row in findings if row["code"] == "write_outside_transaction"}
    assert statuses == {"open"}
    assert find_mismatches(findings, read_expectation(recording("07")), result.exit_code) == []


def test_a_full_audit_finds_new_damage_in_an_old_segment(
    spark: SparkSession, tmp_path: Path
) -> None:
    logs = LogDir(tmp_path / "logs")
    output = tmp_path / "out"
    closed = [builders.batch(offset, [Rec(value=bytes(1 << 20))]) for offset in range(6)]
    logs.segment("orders", 0, closed)
    logs.segment("orders", 0, [builders.batch(6, 1)])
    logs.finish()
    first = run_audit(spark, logs.path, output, run_id="first", now_ms=1)
    assert "damaged_log" not in {row["code"] for row in list_findings(first)}

    with min(logs.path.rglob("orders-0/*.log")).open("r+b") as segment:
        segment.seek(5 << 19)
        segment.write(b"damage")
    (output / SEGMENT_CACHE).mkdir(exist_ok=True)
    second = run_audit(spark, logs.path, output, run_id="second", now_ms=1)
    assert "damaged_log" in {row["code"] for row in list_findings(second)}
    assert second.summary["timing"]["kept_bytes"] == 0
    assert not (output / SEGMENT_CACHE).exists()


@pytest.mark.full
def test_the_next_night_finds_what_hangs_in_a_quiet_partition(
    spark: SparkSession, tmp_path: Path
) -> None:
    """No broker's time dates the records. The second run knows their age because the first copy held them."""
    classes = []
    for night, until_ms in (("monday", 60_000), ("tuesday", HOUR_MS)):
        late_write(until_ms=until_ms).write_to(tmp_path / night, is_clean=False)
        findings = list_findings(run_audit(spark, tmp_path / night, tmp_path / "output"))
        classes.append(
            [finding["class"] for finding in findings if finding["code"] == "hanging_transaction"]
        )
    assert classes == [[], ["not_in_transaction"]]
