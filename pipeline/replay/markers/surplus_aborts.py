"""Finds ABORT markers that may have torn a commit, where clocks cannot pair markers and transactions one by one.

In a healthy partition, each marker that ends records has a decision of its own, and both come in the same order.
In these examples, all rows are of one producer epoch and lie within the tolerance for the clocks:

    decisions    markers that end records    result
    C C C        C A C C                     the ABORT precedes the marker of the second commit, and has no decision
    C C C        C C C A C                   healthy, because the copy of the coordinator's log may end early
    C A C        C A C                       healthy
    C A C        C A A C                     the second ABORT has no decision

That is a sign and no proof, because the ABORT may have ended records that were written outside any transaction.

Tests: `tests/replay/test_surplus_aborts.py`.
"""

from bisect import bisect_left
from collections.abc import Iterator

import numpy as np

from pipeline.model.grouping import group_values
from pipeline.replay.columns import Longs, Mask, group_row_numbers
from pipeline.replay.log_coverage import NEVER
from pipeline.replay.markers.alignment import ABORT, COMMIT
from pipeline.replay.markers.counting import assign_markers
from pipeline.replay.markers.intervals import NONE, OPEN_END
from pipeline.replay.markers.partition import PartitionHistory


def find_surplus_aborts(partition: PartitionHistory, is_questioned: Mask) -> Iterator[int]:
    """Yields the questioned ABORT markers that have no decision, and that a COMMIT of their epoch follows."""
    markers, txns = partition.markers, partition.txns
    aborts = np.flatnonzero(is_questioned & (markers.type == ABORT))
    aborts = aborts[partition.txn_of_marker[aborts] + 1 < len(txns.producer_id)]
    # The partition transactions of a producer follow each other.
    txn = partition.txn_of_marker[aborts]
    aborts = aborts[
        (txns.producer_id[txn + 1] == txns.producer_id[txn])
        & (txns.marker_type[txn + 1] == COMMIT)
        & (txns.marker_epoch[txn + 1] == txns.marker_epoch[txn])
        & (txns.max_epoch[txn] == txns.marker_epoch[txn])
    ]
    if not len(aborts):
        return
    involved = np.flatnonzero(
        np.isin(markers.producer_id, markers.producer_id[aborts])
        & (markers.offset >= partition.coverage.history_start_offset)
    )
    is_candidate = np.isin(involved, aborts)
    do_clocks_agree = not partition.is_off_clock.any()
    for group in group_row_numbers(markers.producer_id[involved]):
        own = involved[group]
        producer = _ProducerOrder(partition, own, do_clocks_agree=do_clocks_agree)
        yield from producer.select_surplus(own[is_candidate[group]])


class _ProducerOrder:
    """The markers of one producer in the partition's complete history, and its decisions, both in order."""

    def __init__(self, partition: PartitionHistory, own: Longs, *, do_clocks_agree: bool) -> None:
        self._partition = partition
        self._own = own
        rows = partition.select_by_producer(partition.markers.producer_id[own[0]])
        self._rows = rows[partition.expected.prepare_ms[rows] != NONE]
        self._coordinator = partition.get_coordinator(
            partition.markers.coordinator_partition[own[0]]
        )
        self._skew_ms = partition.tolerances.clock_skew_ms
        self._has_clock = do_clocks_agree and not partition.alignment.is_untimed[own].any()

    def select_surplus(self, aborts: Longs) -> list[int]:
        partition = self._partition
        markers, expected = partition.markers, partition.expected
        is_unreadable = (markers.type[self._own] == NONE) | (markers.ms[self._own] == NONE)
        aborts = aborts[self._may_be_within_commit(aborts)]
        if not len(aborts) or is_unreadable.any() or self._coordinator.has_unread_records:
            return []
        due = self._select_due()
        earliest = assign_markers(partition.alignment, self._own, due, has_clock=self._has_clock)
        # An abort without a marker may own any ABORT of its epoch, if a clock was wrong.
        unserved = due[(earliest < 0) & (expected.outcome[due] == ABORT)]
        aborts = aborts[~np.isin(markers.producer_epoch[aborts], expected.prepare_epoch[unserved])]
        # The decision must not lie beyond the copied log. Near its end, only the order can show that.
        by_order = assign_markers(partition.alignment, self._own, due, has_clock=False)
        settled_ms = self._coordinator.read_until_ms - partition.tolerances.patience_ms
        is_covered = (aborts < by_order.max(initial=-1)) | (
            self._has_clock & (markers.ms[aborts] < settled_ms)
        )
        undecided = set(self._list_undecided(due[earliest >= 0], earliest[earliest >= 0]))
        return sorted(undecided.intersection(aborts[is_covered].tolist()))

    def _may_be_within_commit(self, aborts: Longs) -> Mask:
        """Whether a transaction that was later committed may have been open at the time of each marker.

        It must also have lasted from that marker to the next one, which holds however far the clocks are apart.
        Otherwise the ABORT came before it, as when an operator ends a hang.
        """
        partition = self._partition
        expected, alignment, markers = partition.expected, partition.alignment, partition.markers
        rows = self._rows[expected.outcome[self._rows] == COMMIT]
        rows = rows[np.argsort(expected.added_ms[rows])]
        added_ms, end_ms = expected.added_ms[rows], expected.end_ms[rows]
        ms = markers.ms[aborts]
        starts = np.maximum.accumulate(end_ms).searchsorted(ms - alignment.high_ms[aborts])
        ends = added_ms.searchsorted(ms - alignment.low_ms[aborts], "right")
        next_offsets = partition.txns.marker_offset[partition.txn_of_marker[aborts] + 1]
        pauses_ms = np.maximum(markers.ms[markers.offset.searchsorted(next_offsets)], ms) - ms
        is_long_enough = [
            (end_ms[start:end] - pause_ms >= added_ms[start:end]).any()
            for start, end, pause_ms in zip(starts, ends, pauses_ms, strict=True)
        ]
        return np.array(is_long_enough, dtype=bool)

    def _select_due(self) -> Longs:
        """Returns the completed transactions whose markers cannot precede the partition's history.

        In a topic that was created again, the offsets begin at 0, but a running producer's sequence numbers do not.
        """
        partition = self._partition
        expected = partition.expected
        rows = self._rows[expected.end_ms[self._rows] != OPEN_END]
        first_txn = partition.txn_of_marker[self._own[0]]
        is_due = expected.prepare_ms[rows] > partition.history_from_ms + self._skew_ms
        if partition.whole_from_ms == NEVER and partition.txns.first_sequence[first_txn] == 0:
            is_due |= (expected.prepare_epoch[rows] >= partition.txns.marker_epoch[first_txn]) & (
                expected.end_ms[rows] >= partition.history_from_ms - self._skew_ms
            )
        return np.asarray(rows[is_due])

    def _list_undecided(self, served: Longs, earliest_markers: Longs) -> Iterator[int]:
        """Gives each marker that ends records the first decision that is left, and yields those that get none.

        The marker of a transaction in `served` is not before its entry in `earliest_markers`. So the decision of any
        earlier marker precedes that transaction.
        """
        partition, rows = self._partition, self._rows
        markers, expected = partition.markers, partition.expected
        own = self._own[~partition.ends_nothing[self._own]]
        if self._coordinator.frontier_ms != NEVER:
            # However late a marker is, it precedes the decision of the next transaction.
            known_ms = expected.prepare_ms[rows]
            from_ms = known_ms[known_ms >= self._coordinator.frontier_ms].min(initial=OPEN_END)
            own = own[markers.ms[own] > from_ms + self._skew_ms]
        offsets = expected.transaction_offset
        limits = np.append(offsets[served], OPEN_END)[earliest_markers.searchsorted(own, "right")]
        ends = offsets[rows].searchsorted(limits).tolist()
        ended_ms = np.maximum.accumulate(expected.end_ms[rows]).tolist()
        keys = zip(*expected.get_keys(rows))
        positions = group_values((key, position) for position, key in enumerate(keys))
        next_free = 0
        for marker, key, end in zip(own.tolist(), zip(*markers.get_keys(own)), ends, strict=True):
            start = next_free
            if self._has_clock:
                start = bisect_left(ended_ms, markers.ms[marker] - self._skew_ms, next_free)
            fitting = positions[key]
            first = bisect_left(fitting, start)
            if first < len(fitting) and fitting[first] < end:
                next_free = fitting[first] + 1
            else:
                yield marker
