"""One transaction, as far as the coordinator's log shows it."""

from dataclasses import dataclass, replace

from pipeline.replay.coordinator.transaction_state import (
    ONGOING,
    PREPARE_COMMIT,
    TxnRecord,
    list_partitions,
)


@dataclass(slots=True)
class Transaction:
    """A row of `silver.transaction`, whose declaration explains the fields.

    `partitions` maps each partition to the time at which it was added.
    """

    first_step_offset: int
    producer_id: int
    producer_epoch: int
    transaction_version: int
    txn_timeout_ms: int
    start_ms: int | None
    ongoing_ms: int | None
    ongoing_leader_epoch: int | None
    has_start: bool
    partitions: dict[str, int | None]
    state: int | None = ONGOING
    outcome: int | None = None
    cause: str | None = None
    prepare_epoch: int | None = None
    prepare_offset: int | None = None
    prepare_ms: int | None = None
    prepare_leader_epoch: int | None = None
    complete_offset: int | None = None
    complete_ms: int | None = None
    complete_leader_epoch: int | None = None
    is_ended: bool = False

    def add_partitions(self, record: TxnRecord) -> None:
        for name in list_partitions(record):
            if name not in self.partitions:
                self.partitions[name] = record.append_ms

    def prepare(self, record: TxnRecord, cause: str) -> None:
        """Applies a Prepare*. A decision that is written again keeps its first cause and time."""
        outcome = 1 if record.state == PREPARE_COMMIT else 0
        if outcome != self.outcome:
            self.outcome = outcome
            self.cause = None if cause == "first_retained" else cause
            self.prepare_ms = record.append_ms
        self.state = record.state
        self.prepare_epoch = record.producer_epoch
        self.prepare_offset = record.offset
        self.prepare_leader_epoch = record.leader_epoch
        listed = list_partitions(record)
        if len(listed) != len(self.partitions):
            # A partition that the decision does not list was added by an append that failed.
            for name in self.partitions.keys() - listed:
                del self.partitions[name]

    def undo_prepare(self) -> None:
        self.state = ONGOING
        self.outcome = self.cause = None
        self.prepare_epoch = self.prepare_leader_epoch = None
        self.prepare_offset = self.prepare_ms = None

    def complete(self, record: TxnRecord) -> None:
        self.state = record.state
        self.complete_offset = record.offset
        self.complete_ms = record.append_ms
        self.complete_leader_epoch = record.leader_epoch

    def reopen(self, state: int | None) -> Transaction:
        """Returns a copy as it was before a Complete* whose append failed."""
        return replace(
            self,
            state=state,
            partitions=dict(self.partitions),
            complete_offset=None,
            complete_ms=None,
            complete_leader_epoch=None,
            is_ended=False,
        )


def begin_transaction(record: TxnRecord, version: int, cause: str) -> Transaction:
    """Begins a transaction at the first of its records that the log still holds."""
    ongoing_ms = record.append_ms if record.state == ONGOING else None
    has_start = record.state == ONGOING and cause != "first_retained"
    # The arguments are positional because keywords double the cost of this frequent call.
    return Transaction(
        record.offset,
        record.producer_id,
        record.producer_epoch,
        version,
        record.txn_timeout_ms,
        record.start_ms,
        ongoing_ms,
        record.leader_epoch,
        has_start,
        dict.fromkeys(list_partitions(record), ongoing_ms),
    )
