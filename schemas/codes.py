"""Numbers that Kafka writes, with their names."""

from enum import IntEnum, StrEnum


class TransactionState(IntEnum):
    """Status of a transaction in `__transaction_state` (Kafka: `TransactionState`)."""

    EMPTY = 0
    ONGOING = 1
    PREPARE_COMMIT = 2
    PREPARE_ABORT = 3
    COMPLETE_COMMIT = 4
    COMPLETE_ABORT = 5
    DEAD = 6
    PREPARE_EPOCH_FENCE = 7


STATE_NAMES: dict[int, str] = {
    TransactionState.EMPTY: "Empty",
    TransactionState.ONGOING: "Ongoing",
    TransactionState.PREPARE_COMMIT: "PrepareCommit",
    TransactionState.PREPARE_ABORT: "PrepareAbort",
    TransactionState.COMPLETE_COMMIT: "CompleteCommit",
    TransactionState.COMPLETE_ABORT: "CompleteAbort",
    TransactionState.DEAD: "Dead",
    TransactionState.PREPARE_EPOCH_FENCE: "PrepareEpochFence",
}
"""Kafka's own spelling of each state; a tombstone has none."""


class ControlType(IntEnum):
    """Type of a control record (Kafka: `ControlRecordType`)."""

    ABORT = 0
    COMMIT = 1


_CONTROL_NAMES = {int(control_type): control_type.name for control_type in ControlType}
NAMES_BY_COLUMN: dict[str, dict[int, str]] = {
    "state": STATE_NAMES,
    "previous_state": STATE_NAMES,
    "outcome": _CONTROL_NAMES,
    "marker_type": _CONTROL_NAMES,
    "control_type": _CONTROL_NAMES,
    "codec": dict(enumerate(("none", "gzip", "snappy", "lz4", "zstd"))),
    "timestamp_type": {0: "CreateTime", 1: "LogAppendTime"},
}
"""An `int` column of one of these names holds a code, and is stored with the code's name beside it."""

TXN_TOPIC = "__transaction_state"
OFFSETS_TOPIC = "__consumer_offsets"
METADATA_TOPIC = "__cluster_metadata"
INTERNAL_TOPICS = (TXN_TOPIC, OFFSETS_TOPIC, METADATA_TOPIC)
"""Topics whose records are decoded, and whose batches all carry a broker's time."""
MAX_SEQUENCE = 2147483647
TWO_PHASE_TIMEOUT_MS = 2147483647
"""Timeout of two-phase-commit transactions (KIP-939): never late."""
LONG_SCAN_MS = 60_000
"""By default, coordinators before Kafka 2.5 look this often for transactions that are past their timeout."""
MAX_CLOCK_SKEW_MS = 172_800_000
"""The largest `clock_skew_ms`. Two days cover a broker that takes the time of any zone for UTC."""


class GroupRecordType(IntEnum):
    """The key types of `__consumer_offsets` that say who owns a partition (Kafka: `CoordinatorRecordType`)."""

    CLASSIC_GROUP = 2
    CONSUMER_GROUP = 3
    CONSUMER_ASSIGNMENT = 8
    STREAMS_GROUP = 17
    STREAMS_MEMBER = 19
    STREAMS_ASSIGNMENT = 22
    STREAMS_TOPOLOGY = 23


class GroupProtocol(StrEnum):
    """The values of `group_protocol`, which are those of the clients' setting `group.protocol`."""

    CLASSIC = "classic"
    CONSUMER = "consumer"
    STREAMS = "streams"


class Ownership(StrEnum):
    """Whether a member of the group owned a partition when an offset was committed for it."""

    OWNED = "owned"
    UNOWNED = "unowned"
    UNKNOWN = "unknown"


GROUP_RECORDS = (2, 3, 11, 17)
"""Key types of a group's own records: classic, consumer, share, streams (Kafka: `CoordinatorRecordType`)."""

STATE_CODES = tuple(map(int, STATE_NAMES))
CONTROL_CODES = tuple(map(int, ControlType))
STEP_CAUSES = {
    "first_retained": "first record that the log still holds of this id",
    "init": "first InitProducerId",
    "init_again": "InitProducerId of a new or returning instance, nothing open",
    "init_retry": "InitProducerId repeated, epoch kept",
    "epoch_exhausted": "new producer id because the epoch was used up",
    "add_partitions": "AddPartitionsToTxn, AddOffsetsToTxn, or the first write under version 2",
    "client_commit": "EndTxn commit",
    "client_abort": "EndTxn abort",
    "timeout": "aborted by the coordinator after the transaction timeout",
    "fence": "aborted by InitProducerId, usually of another instance",
    "empty_abort": "abort of a transaction that wrote nothing (version 2)",
    "complete": "all markers answered",
    "expiry": "tombstone: id idle for transactional.id.expiration.ms",
    "repeated_append": "attempt whose append failed or that was written again",
}
"""Why a coordinator wrote a record."""
