"""Classifies a marker that matches no transaction."""

from collections.abc import Sequence
from typing import NamedTuple

from pipeline.replay.columns import Longs, Mask
from pipeline.replay.log_coverage import NEVER, CoordinatorCoverage, Tolerances
from pipeline.replay.markers.alignment import ABORT, COMMIT
from pipeline.replay.markers.expected_markers import ExpectedMarker
from pipeline.replay.markers.labels import MarkerAlignment


class UnmatchedMarker(NamedTuple):
    """A marker that no transaction's interval holds, and the facts around it.

    Attributes:
        ms: Its time on the clock of the partition's leader.
        coordinator_time: Its earliest and latest time on the coordinator's clock.
        has_data: It ends records. A marker that ends none tears nothing.
        before_ms: The time of the last marker before its data.
        whole_from_ms: No marker of the partition can have been cut away after this time.
        transactions: Transactions of its producer that list the partition, in log order.
        may_have_original: An equal marker precedes it, or may have been removed from the partition.
    """

    ms: int | None
    type: int | None
    producer_epoch: int | None
    coordinator_time: tuple[int, int]
    is_below_history: bool
    has_data: bool
    before_ms: int | None
    whole_from_ms: int
    transactions: Sequence[ExpectedMarker]
    coordinator: CoordinatorCoverage
    tolerances: Tolerances
    may_have_original: bool = False

    def classify(self) -> MarkerAlignment:
        """Returns the marker's alignment."""
        skew_ms = self.tolerances.clock_skew_ms
        if self.type not in (ABORT, COMMIT) or self.ms is None:
            return MarkerAlignment.UNREADABLE
        if self.is_below_history:
            return MarkerAlignment.CONTEXT
        if not self.coordinator.is_read:
            return MarkerAlignment.NOT_COPIED
        if not is_covered(self.ms, self.coordinator, skew_ms):
            return (
                MarkerAlignment.CONTEXT
                if self.ms < self.coordinator.frontier_ms + skew_ms
                else MarkerAlignment.IN_FLIGHT
            )
        if self._may_lack_prepare(self.ms):
            return MarkerAlignment.CONTEXT
        earliest_ms, latest_ms = self.coordinator_time
        without_transaction = self._classify_surplus()
        for expected in self.transactions:
            is_inside = expected.is_ongoing(added_by_ms=earliest_ms, undecided_at_ms=latest_ms)
            if is_inside and expected.producer_epoch == self.producer_epoch:
                is_torn = self.has_data and expected.outcome not in (None, self.type)
                return MarkerAlignment.TORN if is_torn else without_transaction
        is_late = self.type == COMMIT and any(
            expected.prepare_epoch == self.producer_epoch and expected.complete_ms < self.ms
            for expected in self.transactions
            if expected.complete_ms is not None
            and awaits_commit_marker(expected, self.whole_from_ms, self.tolerances)
        )
        return MarkerAlignment.EARLY_COMPLETION if is_late else without_transaction

    def _classify_surplus(self) -> MarkerAlignment:
        """A COMMIT that ends none of the remaining records may be a repeat. Its effect is then none, or unknown."""
        if self.type == ABORT:
            return MarkerAlignment.MANUAL_ABORT
        may_be_repeat = self.may_have_original and not self.has_data
        return MarkerAlignment.CONTEXT if may_be_repeat else MarkerAlignment.UNEXPECTED

    def _may_lack_prepare(self, marker_ms: int) -> bool:
        """Whether its Prepare* may lie before the coordinator's complete history, however late the marker came.

        It cannot if its data, which precede Prepare*, or an earlier transaction of its producer lie in that history.
        """
        frontier_ms = self.coordinator.frontier_ms
        data_ms = self.before_ms if self.has_data and self.before_ms is not None else NEVER
        if frontier_ms == NEVER or data_ms > frontier_ms + self.tolerances.clock_skew_ms:
            return False
        times = (expected.listed_ms for expected in self.transactions)
        return not any(ms is not None and ms <= marker_ms for ms in times)


def awaits_commit_marker(
    expected: ExpectedMarker, whole_from_ms: int, tolerances: Tolerances
) -> bool:
    """Whether a transaction was committed and completed, and certainly got no marker here in time."""
    return (
        expected.outcome == COMMIT
        and not expected.has_marker
        and not expected.is_doubtful
        and expected.complete_ms is not None
        and expected.prepare_ms is not None
        and expected.prepare_ms - tolerances.clock_skew_ms > whole_from_ms
    )


def is_covered(ms: int | Longs, coordinator: CoordinatorCoverage, skew_ms: int) -> bool | Mask:
    """Whether the coordinator's complete history covers a time, with the clock skew on either side."""
    return (ms > coordinator.frontier_ms + skew_ms) & (ms < coordinator.read_until_ms - skew_ms)
