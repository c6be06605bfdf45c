"""Three incremental nights of a real recording, one of them killed and repeated, against one full audit.

`test_kills.py` kills a night at other points, and `test_series_audits.py` has longer series.
"""

import pytest

import kafka_transaction_audit as kta
from pipeline.model.installation import SAMPLES
from pipeline.model.limits import Limit
from pipeline.model.query import Span
from pipeline.storage.tables import history, stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import bronze, gold, silver
from tests.spark.audits import kill_at, list_findings, run_audit
from tests.support import cuts
from tests.support.metrics import find_highest_counts
from tests.support.other_engines import assert_view_is_table, open_in_duckdb
from tests.support.score import is_alarm

pytestmark = pytest.mark.slow
COLUMNS = ("code", "class", "severity", "certainty", "record_count", "record_outcome")


@pytest.fixture(scope="module")
def output(tmp_path_factory):
    return tmp_path_factory.mktemp("output")


@pytest.fixture(scope="module")
def nights(spark, output, tmp_path_factory):
    def audit_night(logs, run_id):
        return run_audit(spark, logs, output, run_id=run_id, incremental=True)

    third = SAMPLES["shop"]
    copies = tmp_path_factory.mktemp("copies")
    options = cuts.Options(spread=0, latest=0.5, old_checkpoints=0)
    second = cuts.cut(third, copies / "second", 0, options)
    first = cuts.cut(second, copies / "first", 1, options)

    monday = audit_night(first, "monday")
    # The new state is stored by then, but the repeated night has to begin with Monday's.
    with kill_at("after silver.producer_state"):
        audit_night(second, "tuesday")
    assert [run["run_id"] for run in stored.read_completed_runs(str(output))] == ["monday"]
    return monday, audit_night(second, "tuesday"), audit_night(third, "wednesday")


@pytest.fixture(scope="module")
def full_output(tmp_path_factory):
    return tmp_path_factory.mktemp("full")


@pytest.fixture(scope="module")
def full(spark, full_output):
    return run_audit(spark, SAMPLES["shop"], full_output)


def describe_alarms(result):
    return {
        row["finding_id"]: [row[name] for name in COLUMNS]
        for row in list_findings(result)
        if is_alarm(row) and row["status"] in gold.CURRENT
    }


def test_each_night_continues_the_one_before(nights):
    facts = [night.summary["night"] for night in nights]
    assert [night["continued_from"] for night in facts] == [None, "monday", "tuesday"]
    assert all(night["new_batches"] > 0 for night in facts)
    assert [night["full_reads"] for night in facts[1:]] == [{}, {}]


def test_a_night_counts_the_partitions_that_it_has_not_read_again(nights, full):
    first, *_, last = (night.summary for night in nights)
    for summary in (first, full.summary):
        assert Limit.EARLIER_BATCHES not in summary["not_checked"]
    assert 0 < last["not_checked"][Limit.EARLIER_BATCHES] <= last["night"]["continued_partitions"]


def test_the_nights_beyond_the_size_of_the_ledger_are_counted(nights, output, monkeypatch):
    def count():
        return history.History(str(output), "wednesday").count_nights_beyond_ledger()

    assert count() == 0
    monkeypatch.setattr(history, "MAX_LEDGER_ROWS", -1)
    assert count() == 2


def test_the_last_night_has_the_findings_and_the_verdict_of_the_full_audit(nights, full):
    codes = {code for code, *_ in describe_alarms(full).values()}
    assert codes >= {"duplicate_batch", "zombie_write", "hanging_transaction"}
    assert describe_alarms(nights[-1]) == describe_alarms(full)
    assert nights[-1].exit_code == full.exit_code == 1


@pytest.mark.parametrize(
    ("table", "columns"),
    [
        (bronze.BATCH, ["producer_id", "producer_epoch", "base_offset", "crc"]),
        (silver.TRANSACTION, ["transactional_id", "start_ms", "outcome"]),
        (silver.PARTITION_TXN, ["topic", "partition", "first_offset", "marker_offset"]),
    ],
    ids=["batch", "transaction", "partition_txn"],
)
def test_the_nights_have_each_row_of_the_full_audit_once(
    nights, output, full, full_output, table, columns
):
    def read_rows(folder, run_id):
        rows = RunTables(str(folder), run_id).scan(table, Span.HISTORY, columns).read()
        return sorted(map(repr, rows.to_pylist()))

    assert read_rows(output, nights[-1].run_id) == read_rows(full_output, full.run_id) != []


def test_the_history_views_show_the_newest_run(spark, nights, output, full, full_output):
    for folder in (output, full_output):
        run = kta.open_run(folder, spark=spark)
        assert assert_view_is_table(open_in_duckdb(folder), run, silver.TRANSACTION)


def test_the_highest_metric_of_the_nights_is_that_of_the_full_audit(
    nights, output, full, full_output
):
    assert find_highest_counts(output) == find_highest_counts(full_output)
