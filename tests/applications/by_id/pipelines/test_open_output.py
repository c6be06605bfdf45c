"""Since when an open transaction can have hidden output. Input from after that time stays pending."""

from typing import NamedTuple

import pytest

from pipeline.applications.by_id.read.topics.logs import _OPEN
from tests.support.query_steps import run_steps

pytestmark = pytest.mark.slow

EPOCH = 7
MARKER_MS = 110
"""The log has a marker of this time, and then the open transaction."""
MATCHED_OFFSET = 10
"""Where the coordinator's log has the transaction of that marker."""


class Begun(NamedTuple):
    """A transaction of the producer in the coordinator's log."""

    offset: int
    start_ms: int
    epoch: int = EPOCH
    has_start: bool = True
    partition: int = 0


def date_open_transaction(spark, judgement, *begun):
    """Returns since when the transaction after the marker counts as open. `judgement` is that of the replay."""
    partition_txn = f"""(
        SELECT 0 AS copy, 1 AS replica_id, 'out' AS topic, 0 AS partition, 1 AS producer_id, {EPOCH} AS min_epoch,
            0 AS coordinator_partition, true AS is_transactional, '{judgement}' AS judgement, 1 AS record_count, *
        FROM VALUES (false, 0, 1, {MARKER_MS}, {MATCHED_OFFSET}), (true, 2, NULL, NULL, NULL)
            AS txn(is_open, first_offset, marker_offset, marker_ms, transaction_offset))"""
    transaction = f"""(
        SELECT 0 AS copy, 0 AS coordinator_partition, 1 AS producer_id, * EXCEPT (partition),
            array(struct('out' AS topic, partition)) AS partitions
        FROM VALUES {", ".join(str(tuple(own)) for own in begun)}
            AS txn(first_step_offset, start_ms, producer_epoch, has_start, partition))"""
    (row,) = run_steps(spark, _OPEN, partition_txn=partition_txn, transaction=transaction)
    return row.time_ms


def test_one_that_ended_during_the_copy_is_the_first_after_the_matched_one(spark):
    matched = Begun(MATCHED_OFFSET, start_ms=100)
    own, later = Begun(offset=20, start_ms=500), Begun(offset=30, start_ms=600)
    assert date_open_transaction(spark, "in_flight", matched, own, later) == own.start_ms


def test_a_transaction_of_an_older_epoch_is_another_one(spark):
    older, own = Begun(offset=20, start_ms=120, epoch=EPOCH - 1), Begun(offset=30, start_ms=500)
    assert date_open_transaction(spark, "in_flight", older, own) == own.start_ms


def test_a_running_transaction_must_list_the_partition(spark):
    elsewhere, own = Begun(offset=20, start_ms=200, partition=1), Begun(offset=30, start_ms=600)
    assert date_open_transaction(spark, "open", elsewhere, own) == own.start_ms


def test_the_marker_dates_it_if_its_start_is_compacted(spark):
    own = Begun(offset=20, start_ms=900, has_start=False)
    assert date_open_transaction(spark, "in_flight", own) == MARKER_MS


def test_the_marker_dates_it_if_its_start_was_not_copied(spark):
    matched = Begun(MATCHED_OFFSET, start_ms=100)
    assert date_open_transaction(spark, "in_flight", matched) == MARKER_MS


def test_a_later_transaction_does_not_date_hanging_records(spark):
    later = Begun(offset=20, start_ms=900)
    assert date_open_transaction(spark, "not_in_transaction", later) == MARKER_MS
