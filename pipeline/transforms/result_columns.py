"""The columns of the DataFrames that the functions return. docs/reference/dataframes.md is generated from them."""

from pipeline.transforms.columns import (
    APPEND_TIME,
    BATCHES,
    CONTROL_TYPE,
    COORDINATOR_PARTITION,
    COPY,
    FIRST_OFFSET,
    LAST_OFFSET,
    LEADER_EPOCH,
    OFFSET_COMMITS,
    OFFSETS_PARTITION,
    PARTITION,
    PRODUCER_EPOCH,
    PRODUCER_ID,
    RECORD_OFFSET,
    STATE,
    TOPIC,
    TRANSACTION_STATE,
    TRANSACTIONAL_ID,
)
from pipeline.transforms.layout import TIME, Coding, Field, Layout
from schemas.codes import STEP_CAUSES

_ADDED_PARTITIONS = Coding(
    show=f"transform({{0}}, item -> struct(item.topic, item.partition, {TIME.show.format('item.added_ms')}))"
)
_IS_PROVEN = Field(
    "is_proven", "boolean", "Whether the rows prove the fault. If not, it is only a lead."
)
_LAST_SEQUENCE = Field("last_sequence", "int", "The sequence number of the last record.")
_OUTCOME = Field(
    "outcome",
    "string",
    "COMMIT or ABORT by the producer's next marker, OPEN without one, and UNKNOWN if that marker is empty. A batch "
    "outside a transaction has COMMIT.",
)

PRODUCER_HISTORY = Layout(
    "producer_history",
    "Each batch and marker that has a producer id.",
    (
        *BATCHES.fields,
        _LAST_SEQUENCE,
        Field(
            "previous_offset",
            "bigint",
            "The first offset of the producer's previous data batch in the partition.",
        ),
        Field("previous_sequence", "int", "The last sequence number of that batch."),
        Field(
            "previous_epoch",
            "int",
            "The highest epoch of the producer's earlier batches and markers.",
        ),
        Field(
            "step",
            "string",
            "Regular steps are marker, first, next and new_epoch. A step is unchecked if the log before it is "
            "incomplete. Irregular steps are exact and overlap (it repeats sequences), gap, reset, bump_not_zero and "
            "epoch_regressed.",
        ),
        Field("is_irregular", "boolean", "Whether the step is irregular."),
        Field(
            "original_offset",
            "bigint",
            "The first offset of the earlier batch whose sequences it repeats.",
            "other_offset",
        ),
        _OUTCOME,
        Field("marker_offset", "bigint", "The offset of the marker that ended the batch."),
        Field("marker_time", "timestamp", "The time of that marker.", "marker_ms", TIME),
    ),
)

DUPLICATES = Layout(
    "duplicates",
    "Each batch that repeats records of an earlier batch. Aborted batches do not count.",
    (
        COPY,
        TOPIC,
        PARTITION,
        FIRST_OFFSET,
        LAST_OFFSET,
        Field(
            "original_offset", "bigint", "The first offset of the earliest batch that it repeats."
        ),
        Field("kind", "string", "exact if the whole batch repeats that one, otherwise overlap."),
        *PRODUCER_HISTORY.pick("producer_id", "producer_epoch", "base_sequence", "last_sequence"),
        Field(
            "repeated",
            "array<struct<first_offset:bigint,last_offset:bigint,original_offset:bigint>>",
            "The offsets of this batch that are duplicates, each with the batch that they repeat.",
        ),
        *BATCHES.pick("timestamp"),
        _OUTCOME,
        _IS_PROVEN,
    ),
)

_TRANSACTION_VERSION = Field(
    "transaction_version", "int", "The transaction version (KIP-890): 0, 1 or 2."
)

COORDINATOR_HISTORY = Layout(
    "coordinator_history",
    "Each record of `__transaction_state`, as a step of the coordinator's state machine.",
    (
        COPY,
        COORDINATOR_PARTITION,
        RECORD_OFFSET._replace(stored=None),
        APPEND_TIME._replace(stored="append_ms"),
        LEADER_EPOCH._replace(stored=None),
        TRANSACTIONAL_ID,
        Field(
            "previous_state", "string", "The state before the step, if it is known.", coding=STATE
        ),
        *TRANSACTION_STATE.pick("state"),
        Field(
            "cause", "string", f"Why the coordinator wrote the record: {', '.join(STEP_CAUSES)}."
        ),
        PRODUCER_ID,
        PRODUCER_EPOCH,
        Field("previous_producer_epoch", "int", "The producer epoch before the step."),
        *TRANSACTION_STATE.pick("timeout_ms"),
        _TRANSACTION_VERSION,
        Field(
            "violation",
            "string",
            "If the step breaks a rule, its class of the detector `coordinator_state`.",
        ),
        Field("explanation", "string", "If the step breaks a rule, what was expected instead."),
        Field(
            "transaction_number",
            "bigint",
            "Counts the transactions of the id from 1. Null for a step outside a transaction.",
        ),
        Field(
            "time_in_state_ms",
            "bigint",
            "The time until the next record of the id. Null for its last record.",
        ),
    ),
)

TRANSACTIONS = Layout(
    "transactions",
    "Each transaction, as its coordinator recorded it.",
    (
        COPY,
        COORDINATOR_PARTITION,
        TRANSACTIONAL_ID,
        Field(
            "offset",
            "bigint",
            "The offset of its first record in that partition.",
            "first_step_offset",
        ),
        Field("producer_id", "bigint", "The producer id."),
        Field("producer_epoch", "int", "The epoch of its data batches."),
        Field("marker_epoch", "int", "The epoch of its markers.", "prepare_epoch"),
        Field("state", "string", "Its last state.", coding=STATE),
        Field(
            "outcome",
            "string",
            "The coordinator's decision: COMMIT or ABORT. Null while it is Ongoing.",
            coding=CONTROL_TYPE,
        ),
        Field(
            "cause",
            "string",
            "What ended it: client_commit, client_abort, timeout, fence or unknown_abort.",
        ),
        Field(
            "partitions",
            "array<struct<topic:string,partition:int,added_time:timestamp>>",
            "Its partitions, and when each was added.",
            coding=_ADDED_PARTITIONS,
        ),
        *TRANSACTION_STATE.pick("start_time"),
        Field(
            "prepare_time",
            "timestamp",
            "When the coordinator decided its outcome.",
            "prepare_ms",
            TIME,
        ),
        Field(
            "complete_time",
            "timestamp",
            "When the coordinator recorded it as complete.",
            "complete_ms",
            TIME,
        ),
        Field("duration_ms", "bigint", "The time from `start_time` to `complete_time`."),
        *TRANSACTION_STATE.pick("timeout_ms"),
        Field("prepare_offset", "bigint", "The offset of the record with the decision."),
        Field("complete_offset", "bigint", "The offset of the record that completed it."),
        _TRANSACTION_VERSION,
        Field("has_start", "boolean", "Whether the rows include its first Ongoing record."),
        Field(
            "is_ended",
            "boolean",
            "Whether it is complete, or later records of its id show that it has ended.",
        ),
    ),
)

_OWNER = TRANSACTIONAL_ID._replace(doc="The transactional id of the producer, if it is known.")

OPEN_TRANSACTIONS = Layout(
    "open_transactions",
    "Each producer and partition with records that no marker has ended.",
    (
        COPY,
        TOPIC,
        PARTITION,
        Field(
            "offset",
            "bigint",
            "The first offset of these records, at which read_committed consumers stop.",
            "first_offset",
        ),
        Field("last_offset", "bigint", "Their last offset."),
        Field("producer_id", "bigint", "The producer id."),
        Field("producer_epoch", "int", "The highest epoch of their batches.", "max_epoch"),
        _OWNER,
        Field("record_count", "bigint", "The number of records."),
        Field(
            "status",
            "string",
            "hanging if the logs prove that no marker will come, running if the coordinator is still working "
            "on it, and otherwise unknown.",
        ),
        Field(
            "kind",
            "string",
            "Its class of the detector `hanging_transaction`, if it has one. With the status unknown, this "
            "is only a lead.",
        ),
        Field("reason", "string", "Why it has this status, for people.", "status_reason"),
    ),
)

ZOMBIE_WRITES = Layout(
    "zombie_writes",
    "Each write of a producer or coordinator that had been fenced. A batch that is not transactional counts only if "
    "a higher epoch precedes it in its partition.",
    (
        COPY,
        TOPIC,
        PARTITION,
        Field("offset", "bigint", "The first offset of the batch, the records or the marker."),
        Field(
            "last_offset",
            "bigint",
            "The last offset. For after_fence, only the producer's batches of this epoch in the range are meant.",
        ),
        Field(
            "kind",
            "string",
            "Its class of the detector `zombie_write`: epoch_regressed, after_fence or stale_coordinator.",
        ),
        Field("producer_id", "bigint", "The producer id."),
        Field("producer_epoch", "int", "The producer epoch of the write."),
        _OWNER,
        _IS_PROVEN,
    ),
)

OFFSET_HISTORY = Layout(
    "offset_history",
    "Each offset commit, and what became of it.",
    (
        COPY,
        OFFSETS_PARTITION,
        RECORD_OFFSET._replace(stored="record_offset"),
        APPEND_TIME._replace(stored="append_ms"),
        LEADER_EPOCH._replace(stored=None),
        *OFFSET_COMMITS.pick("group_id", "topic", "partition", "committed_offset", "commit_time"),
        Field("is_transactional", "boolean", "Whether the commit belongs to a transaction."),
        PRODUCER_ID,
        PRODUCER_EPOCH,
        Field(
            "outcome",
            "string",
            "materialised (it took effect), pending, aborted, superseded, deleted, undecided (the marker is empty, or "
            "may be missing from the rows), or no_group (the group was deleted before the marker came).",
        ),
        Field("marker_offset", "bigint", "The offset of the marker that committed or aborted it."),
        Field("previous_committed_offset", "bigint", "The committed offset that it replaced."),
        Field(
            "previous_offset", "bigint", "The `offset` of that commit.", "previous_record_offset"
        ),
        Field(
            "since_marker_ms",
            "bigint",
            "For a producer's first commit after its marker, the time since that marker. Null if the leader "
            "has changed.",
            "race_ms",
        ),
        Field("is_before_marker", "boolean", "Whether `commit_time` is earlier than that marker."),
    ),
)

OFFSET_RACES = Layout(
    "offset_races",
    "Each sign of KAFKA-17507 that an offset commit shows. No sign proves that the race happened.",
    (
        *OFFSET_HISTORY.pick(
            "copy",
            "offsets_partition",
            "offset",
            "timestamp",
            "group_id",
            "topic",
            "partition",
            "committed_offset",
            "previous_committed_offset",
            "producer_id",
            "producer_epoch",
        ),
        Field(
            "sign",
            "string",
            "Its class of the detector `offset_race`: window, bypass, regression or healed.",
        ),
        *OFFSET_HISTORY.pick("since_marker_ms"),
    ),
)
