"""The examples in `pipeline.applications.by_position.consumers.skips` and `pipeline.silver.readable_records`."""

from types import SimpleNamespace

import pytest

from pipeline.applications.by_position.consumers.skips import (
    _RESUMPTIONS,
    Skip,
    _list_gaps,
    judge_reset,
)
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import Finding
from pipeline.replay.log_coverage import ALWAYS
from pipeline.silver.readable_records import READABLE
from schemas.gold import Effect
from tests.support.query_steps import run_steps


@pytest.mark.parametrize(
    ("reset_offset", "next_offset", "has_gap", "has_waited", "expected"),
    [
        (-1, 50, True, True, Skip(50, is_lost=True)),
        (-1, 50, True, False, Skip(50, is_lost=False)),
        (-2, 50, True, False, Skip(30, is_lost=False)),
        (-1, 5, True, False, None),
        (-1, None, True, False, Skip(50, is_lost=True)),
        (-1, None, False, False, None),
        (-1, 50, False, True, Skip(50, is_lost=False)),
        (-1, 50, False, False, None),
    ],
)
def test_what_a_negative_commit_has_skipped(
    reset_offset, next_offset, has_gap, has_waited, expected
):
    row = SimpleNamespace(
        offset=10, reset_offset=reset_offset, next_offset=next_offset, is_by_member=True
    )
    log = SimpleNamespace(start_offset=30, end_offset=50)
    assert judge_reset(row, log, has_gap=has_gap, has_waited=has_waited) == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("view", "before", "offsets"), [("beyond_gap", 10, [45, 50]), (None, 10, [45]), (None, 20, [])]
)
def test_a_resumption_is_the_first_commit_across_the_gap(spark, view, before, offsets):
    key = "0 AS copy, 'g' AS group_id, 't' AS topic, 0 AS partition"
    commits = f"""(
        SELECT {key}, 'committed' AS outcome, false AS is_transactional, false AS is_carried, *
        FROM VALUES (0, 0, {before}), (1, {before}, 45), (2, 45, 50)
            AS commits(record_offset, first_offset, committed_offset))"""
    gaps = f"(SELECT {key}, 10 AS gap_start, 30 AS gap_end)"
    rows = run_steps(spark, _RESUMPTIONS, view, transaction_input=commits, gaps=gaps)
    assert sorted(row.committed_offset for row in rows) == offsets


def run_readable(spark, batches, view=None, unknown_below=0):
    batch = f"""(
        SELECT 1 AS replica_id, base_offset AS last_offset, 1 AS records_count, 0 AS timestamp_type,
            producer_id > 0 AS is_transactional, control_type IS NOT NULL AS is_control, *
        FROM VALUES {batches} AS batches(base_offset, producer_id, control_type, max_timestamp_ms))"""
    offsets = "(SELECT 1 AS replica_id, 0 AS first_offset, 6 AS end_offset, 0 AS after_ms)"
    txn = f"(SELECT 1 AS replica_id, 1 AS producer_id, 0 AS first_offset, {unknown_below} AS unknown_below_offset)"
    return run_steps(
        spark, READABLE, view, {"offsets": "true"}, batch=batch, offsets=offsets, partition_txn=txn
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("view", "column", "expected"),
    [
        ("with_wait", "awaited_ms", {0: 30, 1: 30, 3: 30, 4: ALWAYS, 5: ALWAYS}),
        ("readable_batch", "ms", {1: 30, 3: 40}),
        ("readable_batch", "is_broker_time", {1: True, 3: False}),
    ],
)
def test_a_record_waits_for_the_transactions_before_it(spark, view, column, expected):
    batches = """(0, 1, NULL, 10), (1, -1, NULL, 11), (2, 1, 0, 30),
        (3, -1, NULL, 40), (4, 2, NULL, 50), (5, -1, NULL, 51)"""
    assert {row.base_offset: row[column] for row in run_readable(spark, batches, view)} == expected


@pytest.mark.slow
def test_a_record_whose_marker_may_be_in_a_gap_is_not_readable(spark):
    batches = "(0, 1, NULL, 10), (2, 1, NULL, 20), (3, 1, 1, 30)"
    (row,) = run_readable(spark, batches, unknown_below=2)
    assert (row.readable.record_count, row.readable.first_offset) == (1, 2)


@pytest.mark.slow
def test_a_timestamp_in_the_future_does_not_hide_that_a_committed_record_waits(spark):
    (row,) = run_readable(spark, "(2, 1, NULL, 999), (3, 1, 1, 30)")
    assert row.readable.first_offset == 2
    assert row.readable.first_ms == 30
    assert row.readable.is_broker_time


@pytest.mark.parametrize(
    ("assumes", "gap_count"),
    [
        ([Assumption.COMMITS_ARE_POSITION], 1),
        ([Assumption.COMMITS_ARE_POSITION, Assumption.COPY_HAS_LATEST_COMMIT], 0),
        ([], 0),
    ],
    ids=["abandoned", "stale-copy", "earlier-release"],
)
def test_a_note_shows_a_gap_if_the_group_certainly_stood_before_it(assumes, gap_count):
    note = Finding(
        label="overtaken",
        title="",
        explanation="",
        severity="info",
        certainty="consistent_with",
        assumes=assumes,
        ranges=[AffectedRange.from_offsets("t", 0, 10, 29, Effect.LOST)],
    )
    facts = SimpleNamespace(earlier_findings=[note], replicas=[SimpleNamespace(copy=0)])
    assert len(_list_gaps(facts)) == gap_count
