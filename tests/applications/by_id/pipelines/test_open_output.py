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


CASES = {
    "ended during the copy": (
        "in_flight",
        [Begun(MATCHED_OFFSET, 100), Begun(20, 500), Begun(30, 600)],
        500,
    ),
    "an epoch for each": ("in_flight", [Begun(20, 120, epoch=EPOCH - 1), Begun(30, 500)], 500),
    "its start is compacted": ("in_flight", [Begun(20, 900, has_start=False)], MARKER_MS),
    "its start was not copied": ("in_flight", [Begun(MATCHED_OFFSET, 100)], MARKER_MS),
    "hanging": ("not_in_transaction", [Begun(20, 900)], MARKER_MS),
    "running, after one in another partition": (
        "open",
        [Begun(20, 200, partition=1), Begun(30, 600)],
        600,
    ),
}


@pytest.mark.parametrize(("judgement", "begun", "expected_ms"), CASES.values(), ids=CASES)
def test_an_open_transaction_has_its_own_start(spark, judgement, begun, expected_ms):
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
    assert row.time_ms == expected_ms
