"""Whatever goes wrong between the nights of the shop, the history has the rows of one full audit, and no gap hides."""

import shutil
from collections import Counter
from itertools import accumulate
from pathlib import Path
from shutil import unpack_archive

import pytest

import kafka_transaction_audit as kta
from pipeline.bronze.coverage.doubts import DoubtKind, read_doubts
from pipeline.model.query import Span
from pipeline.model.summary import parse_summary
from pipeline.run.nights import night
from pipeline.run.nights.previous_night import has_sound_history
from pipeline.run.verdict.main_judgement import read_findings
from pipeline.run.view_files import write_view_files
from pipeline.storage import commits
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import bronze, gold, silver
from schemas.applications import GROUP_TOPIC, TRANSACTION_INPUT, TRANSACTION_OUTPUT
from tests.nights.test_history import BRIEF, SHOP, cut_in_half, cut_shop, open_tables
from tests.planting.copied import split
from tests.spark.audits import run_audit
from tests.storage.tables.test_stored_series import assert_engines_agree
from tests.support import cuts, log_layout
from tests.support.metrics import find_highest_counts
from tests.support.other_engines import (
    WITH_HISTORY,
    assert_view_is_table,
    open_in_duckdb,
    open_in_spark,
)

pytestmark = [pytest.mark.spark, pytest.mark.slow, pytest.mark.full]

_MARKER = ("topic", "partition", "producer_id", "marker_offset")
COMPARED = {
    bronze.BATCH: ("replica_id", "base_offset"),
    bronze.TXN_STATE: ("replica_id", "base_offset"),
    silver.COORDINATOR_STEP: ("coordinator_partition", "offset", "cause"),
    silver.TRANSACTION: ("transactional_id", "complete_offset", "outcome"),
    silver.PARTITION_TXN: _MARKER,
    silver.TRANSACTION_PARTITION: (*_MARKER, "transaction_offset"),
    silver.COMMITTED_OFFSET: ("offsets_partition", "record_offset", "outcome"),
    TRANSACTION_INPUT: ("offsets_partition", "record_offset", "record_count", "is_latest"),
    TRANSACTION_OUTPUT: (*_MARKER, "record_count"),
    GROUP_TOPIC: ("group_id", "topic", "role", "record_count", "transaction_count", "lag_count"),
}
for_each_table = pytest.mark.parametrize("table", COMPARED, ids=lambda table: table.name)


def remove_start(logs: Path, pattern: str, share: float) -> Path:
    """Removes the batches that were written in the first part of the shop's life."""
    first_ms, last_ms = cuts.find_time_range(SHOP)
    for folder in logs.glob(f"*/{pattern}"):
        if folder.is_dir() and not folder.name.startswith(cuts.UNCUT):
            rows = [row for log in sorted(folder.glob("*.log")) for row in split(log.read_bytes())]
            times_ms = accumulate((row.time_ms for row in rows), max)
            count = sum(ms < first_ms + share * (last_ms - first_ms) for ms in times_ms)
            if 0 < count < len(rows):
                for file in (*folder.glob("0*"), *folder.glob("leader-epoch-checkpoint")):
                    file.unlink()
                name = log_layout.segment_name(rows[count - 1].end_offset)
                (folder / name).write_bytes(b"".join(row.data for row in rows[count:]))
    return logs


def audit_nights(spark, output: Path, nights: dict[str, tuple[Path, dict]]) -> str:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(night, "OVERLAP_RECORDS", 10)
        patch.setattr(night, "MIN_OVERLAP_MS", 500)
        for run_id, (logs, settings) in nights.items():
            run_audit(
                spark, logs, output, run_id=run_id, **{"incremental": True, **BRIEF, **settings}
            )
    return str(output)


@pytest.fixture(scope="module")
def output(spark, tmp_path_factory) -> str:
    root = tmp_path_factory.mktemp("mishaps")
    (root / "empty").mkdir()
    partial, whole = cut_shop(root / "partial", 0.7), cut_shop(root / "whole", 2)
    for name in ("orders-0", "invoices-1"):
        shutil.rmtree(next(partial.glob(f"*/{name}")))
    nights = {
        "first": (cut_shop(root / "first", 0.5), {}),
        "empty": (root / "empty", {}),
        "partial": (partial, {}),
        "full": (whole, {"incremental": False}),
        "returned": (whole, {}),
        "read-all": (remove_start(cut_shop(root / "late", 2), "*", 0.45), {"read_all": True}),
        "last": (root / "late", {}),
    }
    return audit_nights(spark, root / "output", nights)


def count_rows(output: str, run_id: str, table) -> Counter:
    rows = open_tables(output, run_id).scan(table, Span.HISTORY, COMPARED[table]).read()
    return Counter(zip(*rows.to_pydict().values()))


def read_summary(output: str, run_id: str):
    runs = {run["run_id"]: run for run in stored.read_completed_runs(output)}
    return parse_summary(runs[run_id]["summary"])


def list_gaps(summary) -> set[tuple[str, int]]:
    doubts = (doubt for doubt in read_doubts(summary) if doubt.kind is DoubtKind.RETENTION_GAP)
    return {key for doubt in doubts for key in doubt.partitions}


def test_each_partition_continues_from_the_last_night_that_read_it(output):
    progress = RunTables(output, "returned").history.progress
    assert {
        key: row.previous_run_id
        for key, row in progress.items()
        if row.previous_run_id != "partial"
    } == {("orders", 0): "first", ("invoices", 1): "first"}


def test_states_of_different_ages_give_the_findings_of_a_full_audit(output):
    def list_alarms(run_id: str) -> set[str]:
        findings = read_findings(RunTables(output, run_id))
        return {
            row.finding_id
            for row in findings
            if row.status in gold.CURRENT and row.severity != "info"
        }

    assert list_alarms("returned") == list_alarms("full")


@pytest.mark.parametrize("run_id", ["returned", "read-all", "last"])
@for_each_table
def test_the_history_has_each_row_of_a_full_audit_once(output, run_id, table):
    rows, whole = count_rows(output, run_id, table), count_rows(output, "full", table)
    assert (rows - whole, whole - rows) == ({}, {})


@for_each_table
def test_arrow_and_spark_agree_behind_a_full_read(spark, output, table):
    assert_engines_agree(spark, open_tables(output, "last").scan(table, Span.HISTORY))


@pytest.mark.parametrize("run_id", ["partial", "full", "returned", "read-all", "last"])
def test_the_history_views_follow_the_newest_run(spark, output, tmp_path, run_id):
    copy = shutil.copytree(output, tmp_path / "output")
    run_ids = [run["run_id"] for run in stored.read_completed_runs(output)]
    commits.remove_runs(stored.locate(gold.RUN, str(copy)), run_ids[run_ids.index(run_id) + 1 :])
    write_view_files(str(copy), is_private=False)
    run = kta.open_run(copy, run_id, spark=spark)
    queries = [open_in_duckdb(copy)]
    if run_id in ("full", "last"):
        queries.append(open_in_spark(spark, copy))
    for query in queries:
        assert all(assert_view_is_table(query, run, table) for table in WITH_HISTORY)


def test_no_run_counts_more_than_the_full_audit_and_a_night_counts_its_whole_hour(output):
    def read_counts(run_id):
        rows = RunTables(output, run_id).read(gold.METRIC).to_pylist()
        return {
            (row["name"], row["application"], row["bucket_start_ms"]): row["value"] for row in rows
        }

    highest = find_highest_counts(output)
    assert highest.items() <= read_counts("full").items()
    commits = {key: count for key, count in highest.items() if key[0] == "transactions_committed"}
    assert commits.items() <= read_counts("returned").items()
    assert commits.items() <= read_counts("read-all").items()
    # The last night finds no new batch, so it has no hour to count.
    assert not commits.keys() & read_counts("last").keys()


def test_a_full_read_stands_in_for_the_nights_that_have_expired(output, tmp_path):
    output = str(shutil.copytree(output, tmp_path / "output"))
    commits.remove_runs(stored.locate(gold.RUN, output), ["first", "partial"])
    rows = count_rows(output, "last", bronze.BATCH)
    assert rows.total() == len(rows) == len(RunTables(output, "read-all").read(bronze.BATCH))


def test_a_full_read_does_not_build_on_a_damaged_night(output, tmp_path):
    assert has_sound_history(output, "last")
    output = str(shutil.copytree(output, tmp_path / "output"))
    cut_in_half(Path(stored.list_files(silver.PARTITION_TXN, output, "first")[0].address))
    assert not has_sound_history(output, "last")


def test_a_gap_outlives_other_topics_expiry_and_other_settings(spark, tmp_path):
    (tmp_path / "empty").mkdir()
    first = cut_shop(tmp_path / "first", 0.4)
    late = remove_start(cut_shop(tmp_path / "late", 2), "[oi]*-0", 0.7)
    nights = {
        "first": (first, {}),
        "others": (first, {"selection": {"topics": "payments"}}),
        "empty": (tmp_path / "empty", {"keep_runs": 1}),
        "late": (late, {"keep_runs": 1, "race_window_ms": 100, "accept_gaps": ["inv*"]}),
    }
    summary = read_summary(audit_nights(spark, tmp_path / "output", nights), "late")
    assert list_gaps(summary) == {("orders", 0)}
    assert [gap["topic"] for gap in summary["night"]["accepted_gaps"]] == ["invoices"]


def audit_recorded(spark, folder: Path, name: str) -> str:
    archive = Path(__file__).with_name("recorded") / f"{name}.tar.xz"
    unpack_archive(archive, folder)
    for logs in sorted(folder.glob("night-*")):
        run_audit(spark, logs, folder / "output", run_id=logs.name, incremental=True)
    return str(folder / "output")


def test_what_kafka_streams_has_purged_is_no_gap(spark, tmp_path):
    """These are two fetches of a healthy application of Kafka Streams 4.1.0."""
    output = audit_recorded(spark, tmp_path, "streams")
    summary = read_summary(output, "night-2")
    (gap,) = summary["night"]["accepted_gaps"]
    assert (gap["first_offset"], gap["last_offset"], gap["purged_by"]) == (28, 40, "wordcount")
    assert summary["exit_code"] == 0
    assert count_rows(output, "night-1", bronze.BATCH) < count_rows(output, "night-2", bronze.BATCH)


def test_output_is_counted_whose_transactions_the_cleaner_removed(spark, tmp_path):
    """The cleaner of Kafka 4.3.0 compacted `__transaction_state` before the second of three nights."""
    tables = RunTables(audit_recorded(spark, tmp_path, "compacted"), "night-3")
    rows = tables.read(GROUP_TOPIC, ["topic", "record_count"], {"role": ["output"]})
    assert dict(zip(*rows.to_pydict().values())) == {"billing-out": 157, "shipping-out": 161}
