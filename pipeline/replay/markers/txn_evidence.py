"""The evidence about one partition transaction: its records, its owner, and how far the logs were read.

This module judges nothing. It answers the questions that the table in `txn_judgement.py` asks, such as "would the
coordinator's log show a transaction for these records?". `describe_records` gives the input of `outcome.py`.
`silver/producers/partition_rows.py` collects the evidence.

Tests: `tests/replay/test_hang_boundaries.py`, `tests/replay/test_outcome_evidence.py`.
"""

from collections.abc import Sequence
from typing import NamedTuple

from pipeline.replay.coordinator.transaction_state import COMPLETE, COMPLETE_COMMIT, IN_PROGRESS
from pipeline.replay.coordinator_activity import CoordinatorActivity, compute_waited_ms
from pipeline.replay.log_coverage import (
    ALWAYS,
    NEVER,
    CoordinatorCoverage,
    PartitionCoverage,
    Tolerances,
)
from pipeline.replay.markers.alignment import COMMIT
from pipeline.replay.markers.expected_markers import ExpectedMarker
from pipeline.replay.markers.labels import MarkerAlignment, MarkerStatus
from pipeline.replay.markers.outcome import Records
from schemas.codes import MAX_CLOCK_SKEW_MS, TWO_PHASE_TIMEOUT_MS


class OwnerState(NamedTuple):
    """The last regular step of the transactional id that holds or held a producer id.

    Attributes:
        is_current: The transactional id still holds the producer id.
        state: None if the transactional id has expired.
        append_ms: The time of that step.
    """

    is_current: bool
    state: int | None
    producer_epoch: int | None
    transaction_version: int
    append_ms: int | None

    @property
    def is_replaced(self) -> bool:
        """Whether the transactional id has another producer id now."""
        return self.state is not None and not self.is_current

    def is_past(self, producer_epoch: int) -> bool:
        """Whether the id is past an epoch by any bump, so that no transaction of that epoch can begin any more."""
        return self.state is not None and (
            not self.is_current
            or self.producer_epoch is None
            or self.producer_epoch > producer_epoch
        )

    def has_just_committed(self, producer_epoch: int) -> bool:
        """Whether its last step completed a commit of version 2 that ended an epoch, in whichever partitions."""
        is_commit = (
            self.is_current and self.state == COMPLETE_COMMIT and self.transaction_version == 2
        )
        return is_commit and self.producer_epoch == producer_epoch + 1

    def has_fenced(self, producer_epoch: int) -> bool:
        """Whether the id is past an epoch by more than the bump that ends a transaction of version 2.

        For example, records have epoch 5, and the id is in CompleteCommit with epoch 6. Before version 2, a new
        producer has fenced them. Under version 2, the commit itself raised the epoch, and only epoch 7 is a fence.
        """
        if self.transaction_version == 2 and self.state in COMPLETE:
            return self.is_past(producer_epoch + 1)
        return self.is_past(producer_epoch)


class ClosingMarker(NamedTuple):
    """The marker that ended a partition transaction.

    Attributes:
        alignment: A `MarkerAlignment`.
        ms: Its time on the leader's clock.
        coordinator_time: Its earliest and its latest time on the coordinator's clock.
        transaction: The coordinator's transaction that it matches.
    """

    alignment: str
    ms: int | None
    coordinator_time: tuple[int, int]
    transaction: ExpectedMarker | None


class TxnEvidence(NamedTuple):
    """Transactional records of one producer in one partition, and the facts around them.

    Attributes:
        min_epoch: The lowest producer epoch of the batches. `max_epoch` is the highest.
        max_epoch_before: The producer's highest epoch in the partition before the records, if it has one.
        first_append_ms: The LogAppendTime of the first batch.
        before_ms: The first batch was not written before this time.
        after_ms: It was not written after this time.
        last_ms: The time of the partition's last marker.
        marker: None if the records are open.
        transactions: Transactions of its producer that list the partition, in log order.
        owner: None if the coordinators' logs have no transactional id for the producer id.
        partition: How far the partition was read.
        coordinator: How far the owner's coordinator partition was read; without an owner, all of them together.
        previous: The producer's last marker before the records.
        batch_count: None if the partition may hold more batches of it than were read.
        do_clocks_agree: No marker nearby contradicts the coordinator's clock.
        are_clocks_bounded: A marker shows that the clock which dates the first batch agrees with the coordinator's.
        are_outcome_clocks_bounded: The same for each pair of clocks whose times can exclude a commit.
    """

    first_offset: int
    min_epoch: int
    max_epoch: int
    max_epoch_before: int | None
    first_append_ms: int | None
    before_ms: int | None
    after_ms: int | None
    last_ms: int | None
    marker: ClosingMarker | None
    transactions: Sequence[ExpectedMarker]
    owner: OwnerState | None
    partition: PartitionCoverage
    coordinator: CoordinatorCoverage
    tolerances: Tolerances
    previous: ClosingMarker | None = None
    batch_count: int | None = None
    do_clocks_agree: bool = True
    are_clocks_bounded: bool = True
    are_outcome_clocks_bounded: bool = True

    # What the coordinator knows.

    def has_current_owner(self) -> bool:
        """Whether a transactional id still holds the producer id, so that it can still commit."""
        return self.owner is not None and self.owner.is_current

    def is_fenced(self) -> bool:
        """Whether the owner has fenced the epoch of the last batch."""
        return self.owner is not None and self.owner.has_fenced(self.max_epoch)

    def find_own_transaction(self) -> ExpectedMarker | None:
        """Returns the newest transaction that lists the partition and may have written the open records."""
        for expected in reversed(self.transactions):
            if self._may_own_open_records(expected):
                return expected
        return None

    def _may_own_open_records(self, expected: ExpectedMarker) -> bool:
        if expected.has_marker or not expected.may_have_epoch(self.max_epoch, self.max_epoch):
            return False
        if expected.complete_ms is None:
            # No coordinator goes on with the transaction of a replaced producer id.
            return not (self.owner and self.owner.is_replaced)
        if self._begins_after(expected.complete_ms):
            return False
        # Once its marker is due, either it has that marker and does not own these records, or none will come for them.
        is_doubtful = expected.status in (MarkerStatus.AMBIGUOUS, MarkerStatus.CONTEXT)
        return not (is_doubtful and self._is_partition_read_beyond(expected.complete_ms))

    def has_active_transaction(self) -> bool:
        """Whether a transaction that is still in progress lists the partition. Its marker will end the records."""
        if self.owner is None or not self.owner.is_current or self.owner.state not in IN_PROGRESS:
            return False
        if not self.transactions:
            return False
        last = self.transactions[-1]
        return last.state in IN_PROGRESS and not last.has_marker

    def lacks_commit_marker(self) -> bool:
        """Whether a commit of the producer is proven to lack its marker here, and no later marker made up for it."""
        return any(
            expected.status == MarkerStatus.MISSING
            and expected.outcome == COMMIT
            and self._is_unended(expected)
            for expected in self.transactions
        )

    # Whether a transaction that lists the partition should have ended.

    def measure_overdue_ms(self, ongoing: ExpectedMarker) -> int | None:
        """Returns how long a coordinator provably ran after the deadline of an Ongoing transaction.

        Returns None if it has no deadline, or if its start or its coordinator is not known.
        """
        if ongoing.txn_timeout_ms == TWO_PHASE_TIMEOUT_MS:
            return None
        start_ms = ongoing.added_ms if ongoing.start_ms is None else ongoing.start_ms
        if ongoing.leader_epoch is None or start_ms is None:
            return None
        deadline_ms = start_ms + ongoing.txn_timeout_ms
        overdue_ms = 0
        for activity in self._list_coordinators(ongoing):
            due_ms = max(deadline_ms, activity.pulse[0])
            waited_ms = compute_waited_ms(activity, due_ms, self.tolerances.as_of_ms)
            overdue_ms = max(overdue_ms, waited_ms)
        return overdue_ms

    def seems_overdue(self, ongoing: ExpectedMarker) -> bool:
        """Whether the coordinator still listed an Ongoing transaction long after its deadline, if no clock is wrong.

        A quiet coordinator writes too little for a proof. The time of the copy, or of its last record, is a sign.
        """
        if ongoing.listed_ms is None or ongoing.txn_timeout_ms == TWO_PHASE_TIMEOUT_MS:
            return False
        deadline_ms = ongoing.listed_ms + ongoing.txn_timeout_ms
        dated = self.partition if self.partition.is_text else self.coordinator
        if not self.is_one_instant() and self.tolerances.is_overdue(deadline_ms, dated.copied_ms):
            return True
        return any(
            self.tolerances.is_overdue(max(deadline_ms, activity.pulse[0]), activity.newest_ms)
            for activity in self._list_coordinators(ongoing)
        )

    def _list_coordinators(self, ongoing: ExpectedMarker) -> list[CoordinatorActivity]:
        """Returns the coordinator of a transaction and its successors, which load it and have to abort it as well."""
        if ongoing.leader_epoch is None:
            return []
        return [
            activity
            for coordinator_epoch, activity in self.coordinator.alive.items()
            if coordinator_epoch >= ongoing.leader_epoch
        ]

    def may_have_ended_before(self, ongoing: ExpectedMarker) -> bool:
        """Whether the producer's previous marker is newer than the coordinator's log, and may have ended `ongoing`."""
        if self.previous is None or self.previous.alignment != MarkerAlignment.IN_FLIGHT:
            return False
        listed_ms = ongoing.listed_ms or ALWAYS
        return (self.previous.ms or NEVER) > listed_ms - self.tolerances.clock_skew_ms

    def should_have_timed_out(self, ongoing: ExpectedMarker) -> bool:
        """Whether the partition was probably copied after the ABORT of a timeout was due."""
        if self.is_one_instant() or ongoing.txn_timeout_ms == TWO_PHASE_TIMEOUT_MS:
            return False
        deadline_ms = (ongoing.listed_ms or ALWAYS) + ongoing.txn_timeout_ms
        return self._was_probably_copied_after(deadline_ms + self.tolerances.abort_scan_ms)

    def should_have_marker(self, decided: ExpectedMarker) -> bool:
        """Whether the partition was certainly or probably copied after the marker of a decided transaction was due."""
        if decided.status == MarkerStatus.MISSING:
            return True
        return self._was_probably_copied_after(decided.complete_ms or decided.prepare_ms or ALWAYS)

    # How far the partition was read.

    def is_cut(self) -> bool:
        """Whether the first batch lies before the complete part of the partition's log, as after retention."""
        return self.first_offset < self.partition.history_start_offset

    def may_end_in_lost_part(self) -> bool:
        """Whether its marker may be in a damaged or missing end of the log. An operator can write one at any time."""
        return self.partition.may_have_lost_marker(self.first_offset)

    def may_be_from_former_leader(self) -> bool:
        """Whether the partition or the coordinator's log was fetched from a broker that may have been replaced."""
        return self.partition.may_be_former_leader or self.coordinator.may_be_former_leader

    def is_one_instant(self) -> bool:
        """Whether the partition and the coordinator's log show the same moment, as after a clean stop."""
        log = self.partition
        is_open_at_instant = log.is_one_instant or self.first_offset in log.open_at_stop
        return is_open_at_instant and self.coordinator.read_until_ms == ALWAYS

    def measure_age_ms(self) -> int:
        """Returns for how long the records have been open at least. That is 0 if nothing dates them."""
        if self.after_ms is None:
            return 0
        seen_open_ms = max(self.last_ms or NEVER, self.tolerances.copy_started_ms or NEVER)
        return max(seen_open_ms - self.after_ms, 0)

    def _is_partition_read_beyond(self, event_ms: int) -> bool:
        log = self.partition
        return self.tolerances.was_read_beyond(event_ms, log.read_until_ms, log.copied_ms)

    def _was_probably_copied_after(self, event_ms: int) -> bool:
        seen_ms = min(self.partition.seen_ms, self.tolerances.as_of_ms or ALWAYS)
        return self.tolerances.was_read_beyond(event_ms, seen_ms)

    def _begins_after(self, event_ms: int) -> bool:
        """Whether the first batch was certainly written after an event on the coordinator's clock."""
        if self.before_ms is None:
            return False
        return self.before_ms > event_ms + self.tolerances.clock_skew_ms

    # How far the coordinator's log was read.

    def would_show_transaction(self) -> bool:
        """Whether the coordinator's log continues after the first batch, so that it would show the transaction.

        The coordinator lists a partition before anything is written to it (AddPartitionsToTxn, KIP-98), so nothing
        has to follow in the partition. But its broker has to go on, or the clock that dates the batch may just have
        been set back.

        For example, the next marker in the partition dates a batch to 10:00:00 at the latest. With the default grace
        and clock skew, the coordinator's log and the partition's broker both have to reach 10:00:31.
        """
        partition = self.partition
        tolerances = self.tolerances
        settled_ms = self.coordinator.settled_until_ms
        if self.is_one_instant():
            return True

        if self.after_ms is None:
            # No broker dates the batch, so the checkpoint's order is the proof.
            # The time may be a client's, so it can only hold the finding back.
            if not self.coordinator.is_current or partition.quiet_since_ms is None:
                return False
            return tolerances.was_read_beyond(partition.quiet_since_ms, settled_ms)

        # What an earlier copy held needs no clock of its own.
        earlier = partition.earlier
        if (
            earlier is not None
            and self.first_offset < earlier.offset
            and tolerances.was_read_beyond(earlier.copied_ms, settled_ms)
        ):
            return True

        if self.was_cut_before_copy():
            return True

        broker_ms = max(
            partition.read_until_ms, partition.broker_until_ms, self.coordinator.copied_ms
        )
        return tolerances.was_read_beyond(self.after_ms, min(broker_ms, settled_ms))

    def was_cut_before_copy(self) -> bool:
        """Whether the first batch is cut away, and a marker after it is older than the given start of the copy.

        The oldest marker that is left came long after the first batch, so it needs no grace. The coordinator's clock
        plays no part.
        """
        copy_started_ms = self.tolerances.copy_started_ms
        if not self.is_cut() or self.after_ms is None or copy_started_ms is None:
            return False
        started_ms = min(self.coordinator.copied_ms, copy_started_ms)
        return self.after_ms + self.tolerances.clock_skew_ms < started_ms

    def may_lack_newest_owner_record(self) -> bool:
        """Whether a missing or damaged segment of the coordinator's log may hold the newest record of the owner."""
        if not self.coordinator.lacks_segment or self._is_history_known():
            return False
        owner_ms = self.owner.append_ms if self.owner else None
        return (owner_ms or NEVER) < self.coordinator.frontier_ms

    def may_be_cleaned(self) -> bool:
        """Whether its transaction may have ended after the partition was copied, and was then cleaned away.

        The cleaner keeps the last record of an id. What it removed had ended before that, and before complete history.
        For example, the partition was copied at 10:00, and the coordinator's log is complete only from 10:05 on. A
        healthy transaction that ended at 10:01 is then open in the one, and unknown to the other.
        """
        if self._is_history_known():
            return False
        ended_ms = self.coordinator.frontier_ms
        if self.owner is not None and self.owner.append_ms is not None:
            ended_ms = min(ended_ms, self.owner.append_ms)
        return not self._is_partition_read_beyond(ended_ms)

    def _is_history_known(self) -> bool:
        """Whether the coordinator's history is complete since before the first batch."""
        frontier_ms = self.coordinator.frontier_ms
        return frontier_ms == NEVER or self._begins_after(frontier_ms)

    # What the time of the copy adds.

    def distrust_time_of_copy(self) -> TxnEvidence:
        """Returns the evidence that is left if the given start of the copy may be too late by the brokers' clocks.

        That time then never shows that a marker is overdue, as in `expected_markers.py`. It shows that an idle
        coordinator wrote nothing more only if the logs support that. The copy still follows an earlier one.
        """
        log = self.partition
        renewed_ms = log.find_renewed_ms(self.tolerances)
        txn = self._replace(partition=log._replace(copied_ms=min(log.copied_ms, renewed_ms)))
        is_ordered_by_checkpoint = log.quiet_since_ms is not None and self.coordinator.is_current
        if is_ordered_by_checkpoint or self._do_logs_support_time_of_copy():
            return txn
        shown_ms = max(self.coordinator.shown_until_ms, renewed_ms)
        settled_ms = min(self.coordinator.settled_until_ms, shown_ms)
        return txn._replace(
            coordinator=self.coordinator._replace(settled_until_ms=settled_ms),
            tolerances=self.tolerances._replace(copy_started_ms=None),
        )

    def _do_logs_support_time_of_copy(self) -> bool:
        """Whether the partition itself shows that the records are old, and its broker's clock had reached that time.

        A transaction that began during the copy is young where its partition ends. Records that have outlived every
        timeout there cannot be healthy, whenever the copy began.
        """
        tolerances = self.tolerances
        if self.after_ms is None or tolerances.copy_started_ms is None:
            return False
        log = self.partition
        end_ms = log.broker_until_ms if log.is_one_instant else log.read_until_ms
        open_ms = max(self.last_ms or NEVER, end_ms) - self.after_ms
        if open_ms > tolerances.transaction_max_timeout_ms + tolerances.late_buffer_ms:
            return True
        is_old = self.is_cut() or open_ms >= tolerances.patience_ms
        return is_old and log.has_clock_reached(tolerances.copy_started_ms)

    # The evidence about the outcome.

    def describe_records(self) -> Records | None:
        """Returns what decides whether the records were committed, or None without their coordinator's log."""
        if not self.coordinator.is_read or self.coordinator.has_unread_records:
            return None
        # What is gone may have been written at any earlier time, and with any earlier epoch.
        has_start = self.first_offset >= self.partition.unbroken_offset
        unmarked = [txn for txn in self.transactions if not txn.is_surely_marked]
        # If the clocks disagree, the leader's time of the first batch excludes nothing.
        timed = self if self.do_clocks_agree else self._replace(before_ms=None)
        is_history_whole = (
            timed._is_history_known()
            and self._is_own_history()
            and self._does_history_reach_the_end()
        )
        marker_ms = self.marker.ms if self.marker else None
        records = Records(
            min_epoch=self.min_epoch if has_start else 0,
            max_epoch=self.max_epoch,
            batch_count=self.batch_count if has_start else None,
            before_ms=NEVER if timed.before_ms is None else timed.before_ms,
            ended_ms=marker_ms or ALWAYS,
            transactions=unmarked,
            unended=set(filter(self._is_unended, unmarked)),
            is_history_whole=is_history_whole,
            is_log_whole=self.partition.history_start_offset == 0,
            skew_ms=self.tolerances.clock_skew_ms,
            has_owner=self.has_current_owner(),
        )
        if self.are_outcome_clocks_bounded:
            return records
        any_clocks = timed._replace(
            tolerances=self.tolerances._replace(clock_skew_ms=MAX_CLOCK_SKEW_MS)
        )
        return records._replace(
            with_any_clocks=records._replace(
                skew_ms=MAX_CLOCK_SKEW_MS,
                is_history_whole=is_history_whole and any_clocks._is_history_known(),
            )
        )

    def _is_unended(self, expected: ExpectedMarker) -> bool:
        """Whether a transaction certainly got no marker here, and no later marker ended its records either."""
        is_log_whole = self.partition.history_start_offset == 0
        if expected.has_marker or expected.is_doubtful or expected.complete_offset is None:
            return False
        if not (is_log_whole or expected.status in (MarkerStatus.MISSING, MarkerStatus.IN_FLIGHT)):
            return False
        # The producer's last marker must be older than the transaction, by the coordinator's order or else by time.
        previous = self.previous
        if previous is None:
            return True
        if previous.alignment == MarkerAlignment.ALIGNED and previous.transaction:
            return (previous.transaction.complete_offset or ALWAYS) < expected.complete_offset
        latest_ms = (previous.ms or ALWAYS) + self.tolerances.clock_skew_ms
        return latest_ms < (expected.added_ms or NEVER)

    def _is_own_history(self) -> bool:
        """Whether nothing suggests that the producer's history was lost, as when `__transaction_state` is re-created.

        Such a log begins at offset 0 again, so it looks complete.
        """
        if owner := self.owner:
            return not owner.is_current or (owner.producer_epoch or 0) >= self.max_epoch
        if self.coordinator.frontier_ms != NEVER:
            return True  # The cleaner removes ids that have expired.
        after_ms = ALWAYS if self.after_ms is None else self.after_ms  # A client may stamp 0.
        latest_ms = after_ms + self.tolerances.clock_skew_ms
        return self.max_epoch_before is None and self.coordinator.begins_ms <= latest_ms

    def _does_history_reach_the_end(self) -> bool:
        """Whether the coordinator's log would show every transaction that can have written one of the batches."""
        if self.is_one_instant() or (self.owner and self.owner.is_past(self.max_epoch)):
            return True
        if marker := self.marker:
            return bool(marker.transaction) or marker.alignment in (
                MarkerAlignment.MANUAL_ABORT,
                MarkerAlignment.UNEXPECTED,
            )
        # Only the first batch is dated. A stale replica may lack the transaction of a later one.
        covers_all_batches = self.batch_count == 1 or self.coordinator.is_current
        return covers_all_batches and self.would_show_transaction()
