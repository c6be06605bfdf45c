"""The replay of a partition notices the epochs that a broker refuses (Kafka: `ProducerAppendInfo`)."""

import pytest

from tests.detect.given_facts import for_cases
from tests.replay.rows import data, marker
from tests.support.producer_history import History

FENCE = marker(0, epoch=5)


@pytest.mark.parametrize("is_offsets", [False, True])
@for_cases(
    ("batches", "history_start", "offsets"),
    {
        "one epoch below a marker": ([FENCE, data(1, epoch=4)], 0, [1]),
        "the epoch of the marker": ([FENCE, data(1, epoch=5)], 0, []),
        "one epoch below data": ([data(0, epoch=5), data(1, epoch=4)], 0, [1]),
        "another producer": ([FENCE, data(1, epoch=4, producer_id=2)], 0, []),
        "an older marker": ([FENCE, marker(1, epoch=4)], 0, []),
        "after an older marker": ([FENCE, marker(1, epoch=4), data(2, epoch=4)], 0, [2]),
        "first in the history": ([FENCE, data(1, epoch=4)], 1, [1]),
        "before the history": ([FENCE, data(1, epoch=4)], 2, []),
    },
)
def test_data_of_a_fenced_epoch_is_irregular(batches, history_start, offsets, is_offsets):
    txns = History(batches, is_offsets=is_offsets, history_start_offset=history_start).runs
    assert [txn.last_irregular_offset for txn in txns if txn.irregular_count] == offsets


@pytest.mark.parametrize(("is_offsets", "count"), [(False, 1), (True, 0)])
def test_only_the_epoch_counts_in_the_offsets_topic(is_offsets, count):
    (txn,) = History([data(0, sequence=0), data(1, sequence=0)], is_offsets=is_offsets).runs
    assert txn.irregular_count == count


def test_a_marker_is_compared_with_the_highest_coordinator_epoch_of_its_own_producer():
    markers = [
        marker(0, coordinator_epoch=9, producer_id=2),
        marker(1, coordinator_epoch=5),
        marker(2, coordinator_epoch=4),
        marker(3, coordinator_epoch=6),
    ]
    before = {txn.marker_offset: txn.coordinator_epoch_before for txn in History(markers).runs}
    assert before == {0: None, 1: None, 2: 5, 3: 5}
