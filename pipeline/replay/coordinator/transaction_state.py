"""The states of the transaction coordinator and the records that store them.

Sources: Kafka's `TransactionState` and `TransactionMetadata`, KIP-98, KIP-890.
"""

from dataclasses import dataclass

from schemas.codes import STATE_NAMES

EMPTY, ONGOING, PREPARE_COMMIT, PREPARE_ABORT, COMPLETE_COMMIT, COMPLETE_ABORT, DEAD, FENCE = range(
    8
)
COMPLETE = (COMPLETE_COMMIT, COMPLETE_ABORT)
PREPARE = (PREPARE_COMMIT, PREPARE_ABORT)
IN_PROGRESS = (ONGOING, *PREPARE)
MAX_EPOCH = 32767
PARTITION_SEPARATOR = "\x00"
LIST_SEPARATOR = "\x01"

LEGAL_PREVIOUS = {
    EMPTY: (EMPTY, COMPLETE_COMMIT, COMPLETE_ABORT),
    ONGOING: (ONGOING, EMPTY, COMPLETE_COMMIT, COMPLETE_ABORT),
    PREPARE_COMMIT: (ONGOING,),
    PREPARE_ABORT: (ONGOING, EMPTY, COMPLETE_COMMIT, COMPLETE_ABORT),
    COMPLETE_COMMIT: (PREPARE_COMMIT,),
    COMPLETE_ABORT: (PREPARE_ABORT,),
}
"""The states that may precede each state in the log (Kafka: `TransactionState.validPreviousStates`)."""


@dataclass(slots=True)
class TxnRecord:
    """The fields of a `__transaction_state` record that the replay needs. A tombstone has no value."""

    offset: int
    append_ms: int | None
    leader_epoch: int | None
    value_version: int | None
    state: int | None
    producer_id: int
    producer_epoch: int
    txn_timeout_ms: int
    partitions: str
    start_ms: int | None
    next_producer_id: int | None
    client_transaction_version: int | None


def list_partitions(record: TxnRecord) -> list[str]:
    """Returns the partitions of a record, each as topic, `PARTITION_SEPARATOR` and number."""
    return record.partitions.split(LIST_SEPARATOR) if record.partitions else []


def get_state_name(state: int | None) -> str:
    return "tombstone" if state is None else STATE_NAMES.get(state, f"state {state}")
