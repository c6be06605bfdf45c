"""Judges a transaction that lists a data partition but has no marker there.

A missing marker is rarely proof. Each status that rests on something missing first asks how far the file that would
hold it was read (`pipeline.replay.log_coverage`).

Tests: `tests/replay/test_expected_markers.py`.
"""

from typing import NamedTuple

from pipeline.replay.coordinator.transaction_state import COMPLETE_COMMIT, ONGOING, PREPARE
from pipeline.replay.coordinator_activity import CoordinatorActivity, compute_waited_ms
from pipeline.replay.log_coverage import (
    ALWAYS,
    NEVER,
    CoordinatorCoverage,
    PartitionCoverage,
    Tolerances,
)
from pipeline.replay.markers.alignment import COMMIT
from pipeline.replay.markers.labels import MarkerStatus, MissingSign


class ExpectedMarker(NamedTuple):
    """One transaction that lists the partition.

    Attributes:
        is_doubtful: An unmatched marker may be its own.
        is_surely_marked: See `PartitionHistory.is_surely_marked`.
    """

    transactional_id: str
    has_marker: bool
    is_doubtful: bool
    status: str
    producer_epoch: int
    state: int
    transaction_version: int
    txn_timeout_ms: int
    partition_count: int
    leader_epoch: int | None
    start_ms: int | None
    added_ms: int | None
    outcome: int | None = None
    prepare_epoch: int | None = None
    prepare_ms: int | None = None
    prepare_leader_epoch: int | None = None
    complete_offset: int | None = None
    complete_ms: int | None = None
    complete_leader_epoch: int | None = None
    is_surely_marked: bool = False

    @property
    def listed_ms(self) -> int | None:
        """The time of the first remaining record that lists the partition."""
        return self.prepare_ms if self.added_ms is None else self.added_ms

    @property
    def is_commit(self) -> bool:
        """Whether it was committed. The cleaner may have left only its CompleteCommit."""
        return self.outcome == COMMIT or self.state == COMPLETE_COMMIT

    def may_have_epoch(self, min_epoch: int, max_epoch: int) -> bool:
        """Whether its data may have one of some epochs. Without its Ongoing record, it may show a bumped epoch."""
        return min_epoch <= self.producer_epoch <= max_epoch + (self.added_ms is None)

    def is_ongoing(self, *, added_by_ms: int, undecided_at_ms: int) -> bool:
        """Whether the partition was added by one time, and Prepare* was not yet written at another."""
        is_added = self.added_ms is not None and self.added_ms <= added_by_ms
        return is_added and (self.prepare_ms is None or undecided_at_ms < self.prepare_ms)


class Decision(NamedTuple):
    """A Prepare* whose marker lies in the partition.

    The markers of all that was complete before it must lie there too, because markers precede Complete* (Kafka:
    `TransactionMarkerChannelManager.maybeWriteTxnCompletion`).
    """

    prepare_offset: int
    prepare_ms: int


class MarkerJudge(NamedTuple):
    """A transaction without a marker, and the facts that decide its status.

    Attributes:
        history_from_ms: The first time that a broker stamped in the partition's complete history.
        marked_until_ms: The time of the newest decision of any coordinator whose marker lies in the partition.
        newest_marked: The newest such decision of the transaction's coordinator partition.
        has_open_data: It is its producer's last transaction, and data of that producer lie open in complete history.
        has_epoch_data: Data of its producer epoch lie in complete history.
        follows_kept_marker: It began after the end of a transaction whose marker lies in that history. The order of
            their coordinator's log shows that.
        may_begin_log: The log is whole, and the first batch of the transaction's epoch in it has sequence number 0.
        is_start_dated: The coordinator's clock is shown to agree with that of the history's first marker.
        is_end_dated: The same for the leader at the end of the log.
    """

    expected: ExpectedMarker
    partition: PartitionCoverage
    coordinator: CoordinatorCoverage
    tolerances: Tolerances
    history_from_ms: int
    marked_until_ms: int
    newest_marked: Decision | None = None
    has_open_data: bool = False
    has_epoch_data: bool = False
    follows_kept_marker: bool = False
    may_begin_log: bool = False
    is_start_dated: bool = True
    is_end_dated: bool = True

    def judge(self) -> tuple[MarkerStatus, str | None]:
        """Returns the status and its reason."""
        if self.expected.state == ONGOING:
            return MarkerStatus.ONGOING, None
        if self.expected.is_doubtful:
            return MarkerStatus.AMBIGUOUS, "a marker fits this transaction and another one"
        if self.expected.prepare_ms is None and self.expected.complete_offset is not None:
            return (
                MarkerStatus.AMBIGUOUS,
                "its Prepare* is not in the log, so no marker can be matched to it",
            )
        if not self.partition.is_copied:
            return MarkerStatus.NOT_COPIED, "no replica of the partition is in the copy"
        if not self._did_partition_exist():
            return (
                MarkerStatus.CONTEXT,
                "nothing proves that the partition was there before the transaction",
            )
        return self._judge_prepared() if self.expected.state in PREPARE else self._judge_complete()

    def is_due(self) -> bool:
        """Whether the transaction's marker has to be among those that were read."""
        certain = self._replace(expected=self.expected._replace(is_doubtful=False))
        return certain.judge()[0] == MarkerStatus.MISSING

    def find_sign(self) -> MissingSign | None:
        """Returns why a marker may be missing, where only clocks could prove it."""
        status = self.judge()[0]
        if status == MarkerStatus.MISSING:
            return MissingSign.COPY_TIME if self._needs_time_of_copy() else None
        if status not in (MarkerStatus.CONTEXT, MarkerStatus.IN_FLIGHT):
            return None
        if not self.is_due_if_clocks_agree():
            return None
        is_due_anyway = self._forget_time_of_copy().is_due_if_clocks_agree()
        return MissingSign.TWO_CLOCKS if is_due_anyway else MissingSign.COPY_TIME

    def is_due_if_clocks_agree(self) -> bool:
        """Like `is_due`, but in doubt the times are taken as they are, without the skew."""
        log = self.partition
        expected = self.expected
        if expected.complete_ms is None:
            return False
        skew_ms = self.tolerances.clock_skew_ms
        is_near_start = (
            self.may_begin_log and expected.complete_ms >= self.history_from_ms - skew_ms
        )
        if log.is_closed:
            # A broker whose clock is behind seems to have stopped before the others.
            until_ms = max(log.read_until_ms, log.broker_until_ms + 2 * skew_ms)
            log = log._replace(read_until_ms=until_ms)
        return self._replace(
            partition=log,
            follows_kept_marker=self.follows_kept_marker or is_near_start,
            is_start_dated=True,
            is_end_dated=True,
        ).is_due()

    def _needs_time_of_copy(self) -> bool:
        """Whether a marker is due only by the clock of the machine that copied the files of running brokers.

        If the coordinator's clock is behind that one, a transaction that ended during the copy looks older. One whose
        Complete* was in an earlier copy did not. A former leader lacks the marker however late it is copied.
        """
        if self._is_in_earlier_copy() and not self.partition.may_be_former_leader:
            return False
        return not self._forget_time_of_copy().is_due()

    def _forget_time_of_copy(self) -> MarkerJudge:
        log = self.partition._replace(copied_ms=NEVER)
        if log.may_be_former_leader:
            log = log._replace(read_until_ms=NEVER)  # Its log stands still in a busy cluster too.
        return self._replace(partition=log)

    def _is_in_earlier_copy(self) -> bool:
        was_complete = self._was_complete_below(self.coordinator.earlier_offset)
        return was_complete and self.partition.earlier is not None

    def _was_complete_below(self, offset: int) -> bool:
        return self.expected.complete_offset is not None and self.expected.complete_offset < offset

    def _did_partition_exist(self) -> bool:
        expected = self.expected
        if (
            self.has_epoch_data
            and expected.transaction_version == 2
            and expected.added_ms is not None
        ):
            return True
        # Open data belong to a prepared transaction. After a complete one, another may have written them.
        if self.has_open_data and expected.state in PREPARE:
            return True
        if expected.listed_ms is None:
            return False
        is_within_history = (
            self.history_from_ms + self.tolerances.clock_skew_ms < expected.listed_ms
        )
        return self.follows_kept_marker or (self.is_start_dated and is_within_history)

    def _judge_complete(self) -> tuple[MarkerStatus, str]:
        expected = self.expected
        log = self.partition
        newest = self.newest_marked
        if expected.complete_ms is None:
            return MarkerStatus.IN_FLIGHT, "no time to judge by"
        if newest is not None and self._was_complete_below(newest.prepare_offset):
            return (
                MarkerStatus.MISSING,
                "Complete* was written, and the marker of a later decision came",
            )
        if log.follows_noted_ends and self.coordinator.noted_offset:
            if self._was_complete_below(self.coordinator.noted_offset):
                return (
                    MarkerStatus.MISSING,
                    "Complete* was written before the fetch took the end of the partition",
                )
            if log.read_until_ms != ALWAYS:
                return MarkerStatus.IN_FLIGHT, "Complete* was written during the fetch"
        coordinator_epoch = expected.complete_leader_epoch
        activity = (
            None if coordinator_epoch is None else self.coordinator.alive.get(coordinator_epoch)
        )
        can_compare = self.is_end_dated or log.read_until_ms == ALWAYS or self._is_in_earlier_copy()
        if can_compare and self._is_read_beyond(expected.complete_ms, activity):
            return (
                MarkerStatus.MISSING,
                "Complete* was written and the partition was read beyond it",
            )
        return MarkerStatus.IN_FLIGHT, "the partition was not read far enough beyond Complete*"

    def _judge_prepared(self) -> tuple[MarkerStatus, str]:
        """A prepared transaction is stuck if a coordinator waited too long for this marker."""
        prepared_by = self.expected.prepare_leader_epoch
        prepare_ms = self.expected.prepare_ms
        if prepare_ms is None or prepared_by is None or prepared_by not in self.coordinator.alive:
            return MarkerStatus.IN_FLIGHT, "no time to judge by"
        activity = self.coordinator.alive[prepared_by]
        patience_ms = self.tolerances.patience_ms
        waited_ms = compute_waited_ms(activity, prepare_ms)
        # A coordinator that waits for a single partition waits for this one, whenever that was copied.
        is_read = self.expected.partition_count == 1 or self.partition.is_crash_image
        is_read |= self._is_read_beyond(prepare_ms, activity)
        if self.newest_marked is not None:
            is_read |= (
                compute_waited_ms(activity, prepare_ms, self.newest_marked.prepare_ms) > patience_ms
            )
        if is_read and waited_ms > patience_ms:
            return MarkerStatus.PREPARE_STUCK, f"its coordinator went on for {waited_ms} ms"
        # The next coordinators sent the marker again when they began.
        for coordinator_epoch, successor in self.coordinator.alive.items():
            resent_ms = max(prepare_ms, successor.pulse[0])
            if (
                coordinator_epoch > prepared_by
                and compute_waited_ms(successor, resent_ms) > patience_ms
                and self._is_read_beyond(resent_ms, successor)
            ):
                return (
                    MarkerStatus.PREPARE_STUCK,
                    "the next coordinator did not bring it to an end either",
                )
        if not is_read:
            return (
                MarkerStatus.IN_FLIGHT,
                "the partition may have been copied before its marker came",
            )
        return MarkerStatus.IN_FLIGHT, f"its coordinator was seen for {waited_ms} ms after Prepare*"

    def _is_read_beyond(self, event_ms: int, activity: CoordinatorActivity | None) -> bool:
        """Whether the partition was read beyond an event of a coordinator.

        The clock of a leader that is still running may show anything. So the time of a coordinator whose marker lies
        in the partition has to confirm it, which works only if the event's clock was not set back.
        """
        was_read_beyond = self.tolerances.was_read_beyond
        if was_read_beyond(event_ms, self.partition.copied_ms):
            return True
        if not was_read_beyond(event_ms, self.partition.read_until_ms):
            return False
        if self.partition.read_until_ms == ALWAYS or self.partition.stamps or activity is None:
            return True
        return was_read_beyond(event_ms, NEVER if activity.is_put_back else self.marked_until_ms)
