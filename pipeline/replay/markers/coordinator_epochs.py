"""Gives each marker the epoch that its coordinator's own records have, so that the two can be matched.

Usually a marker's coordinator epoch is the leader epoch of the coordinator's partition. But with ZooKeeper, the end of
a reassignment raises that leader epoch although the leader stays, and the coordinator keeps its epoch. For example, on
Kafka 2.8.1 the coordinator's records then have leader epoch 5, and all its markers have coordinator epoch 4.

Tests: `tests/replay/test_coordinator_epochs.py`, and `tests/broker/test_old_broker.py` with a real broker.
"""

from collections.abc import Callable

from pipeline.replay.columns import group_row_numbers
from pipeline.replay.log_coverage import CoordinatorCoverage
from pipeline.replay.markers.intervals import Markers


def follow_reassignments(
    markers: Markers, get_coordinator: Callable[[int], CoordinatorCoverage], skew_ms: int
) -> Markers:
    """Takes the markers of a partition, and returns them with a coordinator epoch that lags raised by one.

    The newest epoch of a coordinator's markers lags if its log has no record of that epoch, but has records of the next
    one. That shows only in complete history, because the cleaner can remove all records of an epoch. Epoch 0 never
    lags, because an operator's abort has it too.
    """
    epochs = markers.coordinator_epoch.copy()
    for rows in group_row_numbers(markers.coordinator_partition):
        coordinator = get_coordinator(markers.coordinator_partition[rows[0]])
        own = markers.coordinator_epoch[rows]
        newest = int(own.max())
        of_newest = rows[own == newest]
        is_skipped = newest not in coordinator.alive and newest + 1 in coordinator.alive
        would_be_logged = markers.ms[of_newest].max() > coordinator.frontier_ms + skew_ms
        if newest > 0 and is_skipped and would_be_logged:
            epochs[of_newest] = newest + 1
    return markers._replace(coordinator_epoch=epochs)
