"""Replays the `__transaction_state` records of one transactional id.

A record is only an attempt. When followers lag, the coordinator drops its pending state although the record stays in
the log, and goes on from the state before it (Kafka: `TransactionStateManager.appendTransactionToLog`). The replay
therefore remembers two records. It reports a violation only where no failed append explains a step.

`pipeline/silver/coordinators/coordinator_rows.py` runs one state machine for each id. It stores the results in
`silver.coordinator_step`, `silver.transaction` and `silver.owner`.

Tests: `tests/replay/test_coordinator.py`, `tests/replay/test_coordinator_log.py`,
`tests/replay/test_coordinator_facts.py`.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from pipeline.replay.coordinator.transaction import Transaction, begin_transaction
from pipeline.replay.coordinator.transaction_state import (
    COMPLETE,
    COMPLETE_ABORT,
    EMPTY,
    IN_PROGRESS,
    ONGOING,
    PARTITION_SEPARATOR,
    PREPARE,
    PREPARE_COMMIT,
    TxnRecord,
    get_state_name,
    list_partitions,
)
from pipeline.replay.coordinator.transition_rules import (
    could_have_failed,
    explain_impossible_record,
    find_violation,
    has_forgotten_producer_id,
    infer_cause,
    is_of_later_transaction,
    is_repeat,
)
from pipeline.replay.log_coverage import CoordinatorLog
from pipeline.wire.log_dir import partition_for

FENCE_FOLLOW_UP_MS = 30_000
"""An `Empty` this soon after CompleteAbort is the retried InitProducerId that fenced (version 2)."""


@dataclass(slots=True)
class CoordinatorStep:
    """The columns of `silver.coordinator_step` that the replay adds to a record."""

    cause: str
    transaction_version: int
    previous_state: int | None = None
    previous_producer_epoch: int | None = None
    violation: str | None = None
    explanation: str | None = None


@dataclass(slots=True)
class IdOwner:
    """A row of `silver.owner`: a producer id that the transactional id has or once had."""

    producer_id: int
    transaction_version: int
    state: int | None
    producer_epoch: int | None
    append_ms: int | None
    leader_epoch: int | None
    listed_partitions: list[str]
    is_current: bool = False
    txn_timeout_ms: int | None = None
    start_ms: int | None = None


@dataclass(slots=True)
class IdReplay:
    """The state of one transactional id. It does not grow with the number of records or transactions.

    Attributes:
        last: The last record that counts.
        before_last: The one before it, from which the coordinator goes on if the append of `last` failed.
        previous_offset: The offset of the last record, whether it counts or not.
        open: The transaction that has not ended.
        reopenable: The transaction that is open again if the append of its Complete* failed.
        ended: The ended transactions that were not yet returned.
        producer_ids: The producer ids that the id has had, in their order.
        version: The transaction.version of the last step.
    """

    transactional_id: str
    log: CoordinatorLog
    last: TxnRecord | None = None
    before_last: TxnRecord | None = None
    previous_offset: int | None = None
    open: Transaction | None = None
    reopenable: Transaction | None = None
    ended: list[Transaction] = field(default_factory=list)
    producer_ids: dict[int, None] = field(default_factory=dict)
    version: int = 0

    def skip_to(self, complete: TxnRecord) -> None:
        """Goes on after a Complete* that was replayed elsewhere. A whole legal transaction has to follow it."""
        assert self.open is None
        self.last = complete
        self.previous_offset = complete.offset

    def replay(
        self, records: Iterable[TxnRecord]
    ) -> tuple[list[CoordinatorStep], list[Transaction]]:
        """Applies the next records in offset order.

        Returns:
            One step for each record, and the transactions that no later record can change any more.
        """
        steps = []
        for record in records:
            if record.state == EMPTY and self.ended:
                self._recognise_fence(record)
            explanation = explain_impossible_record(record)
            step = self._apply(record) if explanation is None else self._reject(explanation)
            if explanation is None and record.state is not None:
                self.producer_ids[record.producer_id] = None
                self.version = step.transaction_version
            if self.previous_offset is None:
                self._check_partition(step)
            self.previous_offset = record.offset
            steps.append(step)
        settled = self.ended[:-1]
        self.ended = self.ended[-1:]
        return steps, settled

    def finish(self) -> tuple[list[Transaction], list[IdOwner]]:
        """Returns the remaining transactions and the id's producer ids at the end of the log."""
        remaining = self.ended
        if (last := self.open) is not None:
            remaining = [
                txn for txn in remaining if txn.first_step_offset != last.first_step_offset
            ]
            remaining.append(last)
        return remaining, [self._build_owner(producer_id) for producer_id in self.producer_ids]

    def _apply(self, record: TxnRecord) -> CoordinatorStep:
        last = self.last
        frontier_offset = self.log.frontier_offset
        if last is None:
            return self._restart(record, must_be_empty=self.log.is_complete)
        if last.state is None:
            return self._apply_after_tombstone(last, record)
        # Below the frontier, compaction may have removed the records between the two.
        is_adjacent = last.offset >= frontier_offset
        if not is_adjacent and is_of_later_transaction(last, record):
            return self._restart(record)
        version = self._infer_version(last, record)
        violation = find_violation(last, record, version)
        if violation is None:
            if record.state == last.state == ONGOING and record.partitions == last.partitions:
                return self._repeat(last, record, version)
        elif is_repeat(last, record, violation[0]):
            return self._repeat(last, record, version)
        elif could_have_failed(last, record) and not (
            is_adjacent and has_forgotten_producer_id(last, record)
        ):
            before = self.before_last
            if before is None and not self.log.is_complete:
                # The record may follow from an earlier one that the log no longer holds.
                return self._restart(record)
            if before is not None and find_violation(before, record, version) is None:
                self._undo(last, before)
                return self._apply(record)
        cause = infer_cause(last, record, version, self.open.ongoing_ms if self.open else None)
        step = CoordinatorStep(cause, version, last.state, last.producer_epoch)
        if violation is not None and is_adjacent:
            step.violation, step.explanation = violation
        self.last = record
        self.before_last = last
        self._advance_transaction(record, cause, version)
        return step

    def _apply_after_tombstone(self, tombstone: TxnRecord, record: TxnRecord) -> CoordinatorStep:
        """Begins the id anew, unless it goes on with its producer id, which no expired id gets again.

        When the append of a tombstone fails, the coordinator keeps the id and tries again an hour later
        (Kafka: `TransactionStateManager.removeExpiredTransactionalIds`).
        """
        before = self.before_last
        self.reopenable = None
        if (
            before is not None
            and record.state is not None
            and record.producer_id == before.producer_id
            and could_have_failed(tombstone, record)
            and find_violation(before, record, self._infer_version(before, record)) is None
        ):
            self._undo(tombstone, before)
            return self._apply(record)
        return self._restart(record, must_be_empty=tombstone.offset >= self.log.frontier_offset)

    def _restart(self, record: TxnRecord, *, must_be_empty: bool = False) -> CoordinatorStep:
        """Applies a record that has no known predecessor."""
        version = max(1, record.client_transaction_version or 0) if record.value_version else 0
        self.last = record
        self.open = None
        self.reopenable = None
        if record.state is None:
            return CoordinatorStep("expiry", version)
        self.before_last = None
        step = CoordinatorStep("first_retained", version)
        if must_be_empty and record.state == EMPTY:
            step.cause = "init"
        elif must_be_empty:
            state_name = get_state_name(record.state)
            step.violation = "illegal_transition"
            step.explanation = f"{state_name} is the first record of the id; it has to be Empty"
        self._advance_transaction(record, step.cause, version)
        return step

    def _repeat(self, last: TxnRecord, record: TxnRecord, version: int) -> CoordinatorStep:
        """Puts a record in the place of the last one, whose append failed."""
        if self.open is not None and record.state in PREPARE:
            self._advance_transaction(record, self.open.cause or "client_abort", version)
        elif self.open is not None and record.state == ONGOING:
            # The next request may add other partitions than the one that failed.
            self.open.add_partitions(record)
        self.last = record
        return CoordinatorStep("repeated_append", version, last.state, last.producer_epoch)

    def _undo(self, failed: TxnRecord, before: TxnRecord) -> None:
        """Returns to the state before a record whose append failed."""
        if failed.state in COMPLETE and self.reopenable is not None:
            self.open = self.reopenable.reopen(before.state)
        elif self.open is None or self.open.first_step_offset > before.offset:
            self.open = None
        elif failed.state in PREPARE:
            self.open.undo_prepare()
        self.last = before
        self.before_last = None
        self.reopenable = None

    def _reject(self, explanation: str) -> CoordinatorStep:
        """Returns the step of a record that no coordinator writes. The state stays as it is."""
        if self.last is None:
            step = CoordinatorStep("first_retained", 0)
        else:
            step = CoordinatorStep("init_retry", 0, self.last.state, self.last.producer_epoch)
        step.violation = "impossible_state_on_disk"
        step.explanation = explanation
        return step

    def _advance_transaction(self, record: TxnRecord, cause: str, version: int) -> None:
        transaction = self.open
        state = record.state
        if transaction is not None:
            if state in PREPARE or state == transaction.state == ONGOING:
                if version > transaction.transaction_version:
                    transaction.transaction_version = version
                if state == ONGOING:
                    transaction.add_partitions(record)
                else:
                    transaction.prepare(record, cause)
                return
            # Any other record ends the transaction, even if its Complete* is missing from the log.
            if state in COMPLETE:
                transaction.complete(record)
            transaction.is_ended = True
            self._keep(transaction)
            self.open = None
            self.reopenable = transaction
        if state in IN_PROGRESS:
            self.open = begin_transaction(record, version, cause)
            if state in PREPARE:
                self.open.prepare(record, cause)

    def _keep(self, transaction: Transaction) -> None:
        """Adds a transaction to the result. One that was reopened replaces its earlier row."""
        if self.ended and self.ended[-1].first_step_offset == transaction.first_step_offset:
            self.ended.pop()
        self.ended.append(transaction)

    def _infer_version(self, last: TxnRecord, record: TxnRecord) -> int:
        """Returns the transaction.version of a step.

        After a downgrade to version 0, a running producer ends its transactions as under version 2 until it
        reconnects: the value has version 0, but the epoch is bumped (Kafka: `KafkaApis.handleEndTxnRequest` takes the
        client's version, `TransactionLog.valueToBytes` the cluster's).
        """
        is_bumped = record.producer_epoch == last.producer_epoch + 1
        if record.value_version:
            is_bumped_commit = is_bumped and record.state == PREPARE_COMMIT
            return 2 if is_bumped_commit or record.client_transaction_version == 2 else 1
        if is_bumped and record.value_version == 0 and record.state in PREPARE:
            for recent in (self.open, self.reopenable):
                if recent is not None and recent.transaction_version == 2:
                    return 2
        return 0

    def _recognise_fence(self, empty: TxnRecord) -> None:
        """Under version 2, a fence looks like a client's abort until an InitProducerId follows it at once."""
        aborted = self.ended[-1]
        if (
            aborted.complete_offset == self.previous_offset
            and (aborted.state, aborted.cause) == (COMPLETE_ABORT, "client_abort")
            and aborted.transaction_version >= 2
            and aborted.complete_ms is not None
            and empty.append_ms is not None
            and empty.append_ms - aborted.complete_ms <= FENCE_FOLLOW_UP_MS
        ):
            self.ended[-1] = replace(aborted, cause="fence")

    def _check_partition(self, first_step: CoordinatorStep) -> None:
        if count := self.log.partition_count:
            expected = partition_for(self.transactional_id, count)
            if expected != self.log.partition:
                first_step.violation = "wrong_partition"
                first_step.explanation = f"the id hashes to partition {expected} of {count}"

    def _build_owner(self, producer_id: int) -> IdOwner:
        last = self.last
        assert last is not None
        owner = IdOwner(
            producer_id=producer_id,
            transaction_version=self.version,
            state=last.state,
            producer_epoch=None if last.state is None else last.producer_epoch,
            append_ms=last.append_ms,
            leader_epoch=last.leader_epoch,
            listed_partitions=[],
        )
        if last.state is not None and last.producer_id == producer_id:
            owner.is_current = True
            owner.txn_timeout_ms = last.txn_timeout_ms
            owner.start_ms = last.start_ms
            owner.listed_partitions = [
                name.replace(PARTITION_SEPARATOR, "-") for name in list_partitions(last)
            ]
        return owner
