"""Silver: what the broker, the coordinators and the cleaner did, replayed from bronze."""

from enum import StrEnum

from schemas import applications, cluster, groups, streams, truncations
from schemas.bronze import BATCH
from schemas.codes import CONTROL_CODES, OFFSETS_TOPIC, STATE_CODES, STEP_CAUSES, TXN_TOPIC
from schemas.summaries import define_summary
from schemas.table import (
    COSTLY_KEY,
    IS_CARRIED,
    IS_PROVISIONAL,
    KEY_OF_INPUT,
    ByLog,
    Column,
    DerivedFrom,
    OneRun,
    Position,
    RestsOn,
    Table,
)

PARTITION = (
    Column(
        "copy",
        "int",
        "The number of the copy of the cluster. It is 0, unless the input holds several copies.",
    ),
    Column("topic", "string", "Topic."),
    Column("partition", "int", "Partition."),
)
_DECISION = Column(
    "outcome",
    "int",
    "The coordinator's decision: 0 for ABORT, 1 for COMMIT. Null while the transaction is Ongoing.",
    True,
    accepted=CONTROL_CODES,
)
_PREPARE_LEADER_EPOCH = Column(
    "prepare_leader_epoch",
    "int",
    "The epoch of the coordinator that decided the transaction.",
    True,
)

REPLICA = Table(
    "silver",
    "replica",
    "One row for each replica of a partition. It says what the input holds of the replica, where its "
    "complete history begins, and how far it was read.",
    (
        Column(
            "replica_id",
            "long",
            "Identifies the replica. It is a hash of the copy, cluster, broker, topic, topic id and partition.",
        ),
        *PARTITION,
        Column("topic_id", "string", "The topic id, from the file `partition.metadata`.", True),
        Column("broker_id", "int", "The id of the broker, from the file `meta.properties`.", True),
        Column("log_dir", "string", "The path of the log directory, relative to the input."),
        Column(
            "is_replayed",
            "boolean",
            "Whether the audit replays this replica for the partition. It chooses the replica with the highest "
            "leader epoch, and among those the one with the highest end offset.",
        ),
        Column(
            "is_one_instant",
            "boolean",
            "Whether the broker was shut down cleanly, together with the other brokers, before the copy was made. If "
            "so, the absence of a record counts as proof.",
        ),
        Column(
            "history_start_offset",
            "long",
            "The offset at which the complete history begins. Records below it may have been removed, so the audit "
            "uses that part only as context.",
        ),
        Column(
            "log_start_offset",
            "long",
            "The log start offset, from `log-start-offset-checkpoint`. Null if that file does not list the partition.",
            True,
        ),
        Column(
            "local_log_start_offset",
            "long",
            "Records below this offset are only in tiered storage (KIP-405), and were not read. Null if there are no "
            "such records.",
            True,
        ),
        Column(
            "cleaner_offset",
            "long",
            "How far the log cleaner has compacted the log, from `cleaner-offset-checkpoint`. Null if that file does "
            "not list the partition.",
            True,
        ),
        Column(
            "high_watermark",
            "long",
            "The high watermark, from `replication-offset-checkpoint`. Null if that file does not list the partition.",
            True,
        ),
        Column("log_end_offset", "long", "The offset that follows the last readable batch."),
        Column(
            "max_leader_epoch",
            "int",
            "The highest leader epoch in the batches of the replica.",
            True,
        ),
        Column(
            "first_broker_ms",
            "long",
            "The first time in the log that comes from a broker's clock, and not from a client's.",
            True,
        ),
        Column(
            "read_until_ms",
            "long",
            "The latest time in the log that comes from a broker's clock. Null if the log has no such time.",
            True,
        ),
        Column(
            "frontier_ms",
            "long",
            "Only for `__transaction_state`: the broker's time from which the history of this partition is complete.",
            True,
        ),
        Column(
            "is_complete",
            "boolean",
            "Whether the log is complete from offset 0 to its end, without a gap.",
        ),
        Column(
            "is_damaged",
            "boolean",
            "Whether some bytes could not be read. A half-written batch or zeros at the end of a file do not count.",
        ),
        Column(
            "is_current",
            "boolean",
            "Whether the input shows that one of the copied replicas of this partition was in sync. Null if this "
            "replica is not replayed.",
            True,
        ),
        Column(
            "deleted_below_offset",
            "long",
            "The broker has certainly deleted all records below this offset. Unlike `log_start_offset`, it includes "
            "whole segments that retention has removed. Null in runs before release 1.4.",
            True,
        ),
        Column(
            "copied_from_offset",
            "long",
            "Where the copied part of the log begins. The records from `deleted_below_offset` up to here were not "
            "copied, and may still exist. Null in runs before release 1.4.",
            True,
        ),
    ),
    ("replica_id",),
    since=(1, 0),
    history=OneRun.INDEPENDENT,
)

COORDINATOR_STEP = Table(
    "silver",
    "coordinator_step",
    "One row for each record of `__transaction_state`. The record is one step in the state machine of its "
    "transactional id (in Kafka: `TransactionMetadata`, `TransactionStateManager`).",
    (
        Column("copy", "int", "The number of the copy of the cluster."),
        Column("coordinator_partition", "int", "Partition of `__transaction_state`."),
        Column("offset", "long", "Offset of the record."),
        Column("transactional_id", "string", "Transactional id."),
        Column(
            "append_ms",
            "long",
            "The CreateTime of the record. The coordinator takes it from its own clock when it appends the record.",
            True,
        ),
        Column(
            "leader_epoch",
            "int",
            "The leader epoch of the partition, which is also the coordinator epoch.",
            True,
        ),
        Column(
            "state",
            "int",
            "The state after this step. Null for a tombstone.",
            True,
            accepted=STATE_CODES,
        ),
        Column("producer_id", "long", "Producer id.", True),
        Column("producer_epoch", "int", "Producer epoch.", True),
        Column("txn_timeout_ms", "int", "Transaction timeout.", True),
        Column(
            "previous_state",
            "int",
            "The state before this step. Null for the first record of this id that the log still has.",
            True,
            accepted=STATE_CODES,
        ),
        Column("previous_producer_epoch", "int", "The producer epoch before this step.", True),
        Column(
            "cause",
            "string",
            "Why the coordinator wrote the record. "
            "`kafka_transaction_audit.schemas.codes.STEP_CAUSES` lists the values.",
            accepted=tuple(STEP_CAUSES),
        ),
        Column(
            "transaction_version",
            "int",
            "The transaction version (KIP-890) under which the step was made: 0, 1 or 2.",
            accepted=(0, 1, 2),
        ),
        Column(
            "violation",
            "string",
            "If the step breaks a rule, the class of the finding `coordinator_state`. Null for a legal step.",
            True,
        ),
        Column(
            "explanation", "string", "If the step breaks a rule, what was expected instead.", True
        ),
        IS_CARRIED,
    ),
    ("copy", "coordinator_partition", "offset"),
    since=(1, 0),
    history=ByLog(
        ("coordinator_partition",), TXN_TOPIC, has_repeats=True, position=Position("offset")
    ),
    log_key_length=2,
)

TRANSACTION = Table(
    "silver",
    "transaction",
    "One row for each transaction, as its coordinator recorded it. It begins with its first record in the "
    "state Ongoing, or with its first record that the log still has. `Prepare*` stands for PrepareCommit or "
    "PrepareAbort, the coordinator's decision. `Complete*` stands for CompleteCommit or CompleteAbort, which "
    "ends the transaction.",
    (
        Column("copy", "int", "The number of the copy of the cluster."),
        Column("coordinator_partition", "int", "Partition of `__transaction_state`."),
        Column("transactional_id", "string", "Transactional id."),
        Column(
            "first_step_offset",
            "long",
            "The offset of the transaction's first record that `__transaction_state` still has. It identifies the "
            "transaction.",
        ),
        Column("producer_id", "long", "Producer id."),
        Column(
            "producer_epoch",
            "int",
            "The producer epoch in the state Ongoing. The data batches of the transaction have this epoch.",
        ),
        Column(
            "prepare_epoch",
            "int",
            "The producer epoch in the `Prepare*` record. The markers of the transaction have this epoch.",
            True,
        ),
        Column("state", "int", "The last regular state of the transaction.", accepted=STATE_CODES),
        _DECISION,
        Column(
            "cause",
            "string",
            "What ended the transaction: client_commit, client_abort, timeout, fence or unknown_abort. Null if "
            "nothing has.",
            True,
        ),
        Column(
            "transaction_version",
            "int",
            "The transaction version (KIP-890): 0, 1 or 2.",
            accepted=(0, 1, 2),
        ),
        Column("txn_timeout_ms", "int", "Transaction timeout."),
        Column("start_ms", "long", "The start time that the coordinator recorded.", True),
        Column(
            "ongoing_ms",
            "long",
            "When the first Ongoing record was appended. Null if the log no longer has that record.",
            True,
        ),
        Column(
            "ongoing_leader_epoch",
            "int",
            "The coordinator epoch of the record at `first_step_offset`.",
            True,
        ),
        Column("prepare_offset", "long", "The offset of the last `Prepare*` record.", True),
        Column(
            "prepare_ms",
            "long",
            "When the first `Prepare*` record with this outcome was appended.",
            True,
        ),
        _PREPARE_LEADER_EPOCH,
        Column("complete_offset", "long", "The offset of the `Complete*` record.", True),
        Column("complete_ms", "long", "When the `Complete*` record was appended.", True),
        Column(
            "complete_leader_epoch",
            "int",
            "The epoch of the coordinator that completed the transaction.",
            True,
        ),
        Column("has_start", "boolean", "Whether the log still has the first Ongoing record."),
        Column(
            "is_ended",
            "boolean",
            "Whether the transaction has ended. Either `Complete*` was written, or later records of the same id "
            "prove it. `Prepare*` alone does not end a transaction.",
        ),
        Column("partition_count", "int", "The number of partitions that the transaction lists."),
        Column(
            "partitions",
            "array<struct<topic:string,partition:int,added_ms:long>>",
            "The partitions that the transaction lists. `added_ms` is the append time of the first record that "
            "listed the partition.",
        ),
        IS_PROVISIONAL,
    ),
    ("copy", "coordinator_partition", "transactional_id", "first_step_offset"),
    since=(1, 0),
    history=ByLog(("coordinator_partition",), TXN_TOPIC, position=Position("complete_offset")),
    log_key_length=2,
)

OWNER = Table(
    "silver",
    "owner",
    "Says which transactional id a producer id belongs to. There is one row for each producer id that a "
    "transactional id ever had, with the last regular step of that transactional id.",
    (
        Column("copy", "int", "The number of the copy of the cluster."),
        Column("producer_id", "long", "Producer id."),
        Column("transactional_id", "string", "Transactional id."),
        Column("coordinator_partition", "int", "Partition of `__transaction_state`."),
        Column("is_current", "boolean", "Whether the transactional id still has this producer id."),
        Column(
            "state",
            "int",
            "The last regular state. Null if the transactional id has expired.",
            True,
            accepted=STATE_CODES,
        ),
        Column("producer_epoch", "int", "The producer epoch in that state.", True),
        Column(
            "transaction_version",
            "int",
            "The transaction version (KIP-890) of the last transaction.",
        ),
        Column("txn_timeout_ms", "int", "The transaction timeout.", True),
        Column("append_ms", "long", "When the last step was appended.", True),
        Column(
            "start_ms",
            "long",
            "When the current transaction began, if it is in the state Ongoing, PrepareCommit or PrepareAbort.",
            True,
        ),
        Column("leader_epoch", "int", "The coordinator epoch of the last step.", True),
        Column(
            "listed_partitions",
            "array<string>",
            "The partitions that the last state lists, each as `topic-partition`.",
        ),
        Column(
            "earlier_transaction_count",
            "long",
            "In an incremental audit: the number of transactions of this transactional id that are stored only in "
            "earlier runs.",
            True,
        ),
    ),
    ("copy", "producer_id", "transactional_id"),
    since=(1, 0),
    history=OneRun.INDEPENDENT,
)

_IS_COUNTED_AGAIN = Column(
    "is_counted_again",
    "boolean",
    "Whether the next incremental audit counts this transaction again in its ledger. Null in other audits.",
    True,
)

PARTITION_TXN = Table(
    "silver",
    "partition_txn",
    "One row for what one producer wrote to one partition between two of its markers, together with the "
    "marker that ended it. If no marker follows, the transaction is open. A marker without data also gets a "
    "row (in Kafka: `ProducerStateManager`).",
    (
        *PARTITION,
        Column("replica_id", "long", "The replica that was replayed."),
        Column("producer_id", "long", "Producer id."),
        Column(
            "run_number",
            "long",
            "Numbers the rows of one producer in this partition. It is the number of its earlier markers that the "
            "audit has read, since it last read the partition in full. It is unrelated to `run_id`.",
        ),
        Column(
            "is_transactional", "boolean", "Whether at least one of the batches is transactional."
        ),
        Column("is_open", "boolean", "Whether there is transactional data that no marker follows."),
        Column(
            "first_offset",
            "long",
            "The first offset of the transactional data. If there is none, the first offset of the other data.",
            True,
        ),
        Column("last_offset", "long", "The last offset of the data.", True),
        Column("batch_count", "long", "The number of batches that hold records."),
        Column("record_count", "long", "The number of records that the log still has."),
        Column("size_bytes", "long", "The size of the data batches."),
        Column("min_epoch", "int", "The lowest producer epoch in the data batches.", True),
        Column("max_epoch", "int", "The highest producer epoch in the data batches.", True),
        Column(
            "max_epoch_before",
            "int",
            "The highest epoch that this producer had earlier in the partition.",
            True,
        ),
        Column("first_sequence", "int", "The sequence number of the first data batch.", True),
        Column(
            "first_append_ms",
            "long",
            "The earliest time that a broker gave the data: its LogAppendTime, or the time of an offset commit. Null "
            "if the topic uses CreateTime.",
            True,
        ),
        Column(
            "irregular_count",
            "long",
            "The number of batches whose epoch or sequence number is not the expected next one. `sequence_event` has "
            "a row for each.",
        ),
        Column("last_irregular_offset", "long", "The first offset of the last such batch.", True),
        Column(
            "marker_offset", "long", "The offset of the marker that ended the transaction.", True
        ),
        Column(
            "marker_type",
            "int",
            "0 for ABORT, 1 for COMMIT. Null if the transaction is open, or if the log cleaner has removed the "
            "marker.",
            True,
        ),
        Column(
            "unknown_below_offset",
            "long",
            "The records below this offset have an unknown outcome, whatever `marker_type` says. A later part of the "
            "log is damaged or missing, and may have held their marker. It is 0 if no record is affected, and null "
            "in runs of release 2.0.0 and earlier.",
            True,
        ),
        Column("marker_epoch", "int", "Producer epoch in the marker.", True),
        Column("marker_coordinator_epoch", "int", "Coordinator epoch in the marker.", True),
        Column(
            "marker_leader_epoch",
            "int",
            "The leader epoch of the data partition when the marker was written.",
            True,
        ),
        Column(
            "marker_ms",
            "long",
            "The time of the marker, from the clock of the partition's leader.",
            True,
        ),
        Column(
            "coordinator_epoch_before",
            "int",
            "The highest coordinator epoch in the earlier markers of this producer.",
            True,
        ),
        Column(
            "transactional_id",
            "string",
            "The transactional id that the producer id belongs to, if it is known.",
            True,
        ),
        Column(
            "coordinator_partition",
            "int",
            "The partition of `__transaction_state` that holds this transactional id.",
            True,
        ),
        Column(
            "transaction_offset",
            "long",
            "The `first_step_offset` of the matching row in `silver.transaction`.",
            True,
        ),
        Column(
            "transaction_epoch",
            "int",
            "The `producer_epoch` that the coordinator recorded for that transaction.",
            True,
        ),
        Column(
            "alignment",
            "string",
            "How the marker matches what the coordinator recorded. "
            "`kafka_transaction_audit.pipeline.replay.markers.labels` defines the values.",
        ),
        Column(
            "judgement",
            "string",
            "How the audit classifies a transaction that is open, or that belongs to no known transactional id. "
            "`kafka_transaction_audit.pipeline.replay.markers.labels` defines the values.",
            True,
        ),
        Column(
            "outside",
            "string",
            "How the data was written outside a transaction: partition_not_added, after_completion or swallowed. "
            "Null if it was written inside one.",
            True,
        ),
        Column(
            "zombie",
            "string",
            "after_fence if the order of the records proves that a fenced epoch wrote the data. Otherwise null.",
            True,
        ),
        Column(
            "before_ms",
            "long",
            "The earliest time at which the transaction can have begun. This is the time of the last marker before "
            "it in the partition. For an open transaction, it can be the time that the broker gave its data.",
            True,
        ),
        Column(
            "after_ms",
            "long",
            "The latest time at which the transaction can have begun. This is the time of the first marker after its "
            "first offset. It can also be the time that the broker gave the data of an open transaction, or the end "
            "of an earlier copy that already holds the data.",
            True,
        ),
        Column(
            "reason",
            "string",
            "Why the audit classified the transaction in this way, or why it could not classify it.",
            True,
        ),
        Column(
            "reason_code",
            "string",
            "The reason as a fixed value, where findings or advice depend on it; else null. For an open transaction: "
            "lost_commit, lost_abort, last_epoch, overdue, listed_later, old_without_owner, disputed, broken_log, "
            "two_clocks, time_of_copy or former_leader. For one that the marker of "
            "another transaction ended: late_copy, skipped, may_be_skipped, later_epoch, aborted_by_hand or "
            "surplus_abort. If only its time shows that the marker is wrong: only_by_time.",
            True,
        ),
        Column(
            "outcome_basis",
            "string",
            "For a transaction that hangs, lacks a COMMIT or was aborted by hand: "
            "what is known about whether its records were "
            "committed. no_transaction and no_commit prove that they were not committed. lost_commit proves that "
            "they were. With partly_lost_commit, signs_of_lost_commit, markers_unknown, history_cut, "
            "history_not_read and clocks_unknown, it is not known.",
            True,
        ),
        Column(
            "can_commit",
            "boolean",
            "Set together with `outcome_basis`. Whether a transactional id still has the producer id. If so, its "
            "next commit in this partition would also commit these records.",
            True,
        ),
        Column(
            "listed_start_ms",
            "long",
            "Set if a fetch found the records open, and their coordinator listed the partition. It is the start of "
            "that transaction, by the coordinator's clock.",
            True,
        ),
        Column(
            "clock_ahead_ms",
            "long",
            "By how much the clock that stamped the marker seems to be ahead of the coordinator's, or of the next "
            "leader's. It is negative if that clock is behind. Null unless the logs show more than `clock_skew_ms`.",
            True,
        ),
        IS_PROVISIONAL,
        IS_CARRIED,
        _IS_COUNTED_AGAIN,
    ),
    ("replica_id", "producer_id", "run_number"),
    since=(1, 0),
    history=ByLog(("replica_id",), position=Position("marker_offset", RestsOn.COORDINATORS_TOO)),
)

TRANSACTION_PARTITION = Table(
    "silver",
    "transaction_partition",
    "One row for each partition that a transaction lists. It shows the marker that the transaction should "
    "have left there, and the marker that was found.",
    (
        *PARTITION,
        Column("coordinator_partition", "int", "Partition of `__transaction_state`."),
        Column("transactional_id", "string", "Transactional id."),
        Column(
            "transaction_offset",
            "long",
            "The `first_step_offset` of the matching row in `silver.transaction`.",
        ),
        Column("producer_id", "long", "Producer id."),
        Column("producer_epoch", "int", "The producer epoch in the state Ongoing."),
        Column("prepare_epoch", "int", "The producer epoch that the markers should have.", True),
        Column("state", "int", "Last regular state of the transaction.", accepted=STATE_CODES),
        _DECISION,
        Column("transaction_version", "int", "The transaction version (KIP-890): 0, 1 or 2."),
        Column(
            "prepare_offset",
            "long",
            "The offset of the PrepareCommit or PrepareAbort record.",
            True,
        ),
        Column("prepare_ms", "long", "When PrepareCommit or PrepareAbort was appended.", True),
        Column("complete_ms", "long", "When CompleteCommit or CompleteAbort was appended.", True),
        _PREPARE_LEADER_EPOCH,
        Column(
            "added_ms",
            "long",
            "When the first record that lists this partition was appended.",
            True,
        ),
        Column(
            "marker_offset",
            "long",
            "The offset of the transaction's first marker in this partition. Null if none was found.",
            True,
        ),
        Column("marker_type", "int", "The type of that marker: 0 for ABORT, 1 for COMMIT.", True),
        Column("marker_epoch", "int", "The producer epoch in that marker.", True),
        Column("marker_ms", "long", "The time of that marker.", True),
        Column(
            "marker_count",
            "int",
            "The number of markers of this transaction in the partition, including those that were sent again.",
        ),
        Column(
            "status",
            "string",
            "What the audit found out about the marker: present, missing, in_flight, ongoing, prepare_stuck, "
            "ambiguous, context or not_copied.",
        ),
        Column("reason", "string", "Explains the status, if it needs an explanation.", True),
        IS_PROVISIONAL,
        IS_CARRIED,
        _IS_COUNTED_AGAIN,
        Column(
            "missing_sign",
            "string",
            "What suggests that the marker is missing, if that is not proven: marker_count, only_by_time, "
            "early_records, copy_time or two_clocks.",
            True,
        ),
    ),
    (
        "copy",
        "topic",
        "partition",
        "coordinator_partition",
        "transactional_id",
        "transaction_offset",
    ),
    since=(1, 0),
    history=ByLog(
        ("topic", "partition"),
        position=Position(
            "marker_offset", RestsOn.COORDINATORS_TOO, time="prepare_ms", timed_status="context"
        ),
    ),
    log_key_length=3,
)

SEQUENCE_EVENT = Table(
    "silver",
    "sequence_event",
    "One row for each batch whose epoch or sequence number is not the expected next one of its producer in "
    "the partition (in Kafka: `ProducerAppendInfo`).",
    (
        *PARTITION,
        Column("replica_id", "long", "The replica that was replayed."),
        Column("producer_id", "long", "Producer id."),
        Column("offset", "long", "First offset of the batch."),
        Column("last_offset", "long", "Last offset of the batch."),
        Column(
            "kind",
            "string",
            "How the batch differs from the expected one: exact, overlap, gap, reset, epoch_regressed, first or "
            "bump_not_zero.",
        ),
        Column("producer_epoch", "int", "Epoch of the batch."),
        Column(
            "first_sequence",
            "long",
            "The first sequence number of the batch. Kafka's sequence numbers wrap around to 0, but this column "
            "keeps counting.",
        ),
        Column(
            "last_sequence",
            "long",
            "The last sequence number of the batch, counted in the same way.",
        ),
        Column(
            "previous_epoch", "int", "The highest epoch of the producer before this batch.", True
        ),
        Column(
            "previous_sequence",
            "long",
            "The producer's last sequence number before this batch, counted in the same way.",
            True,
        ),
        Column("previous_offset", "long", "Last offset of the producer's previous batch.", True),
        Column(
            "other_offset",
            "long",
            "The first offset of the earlier batch that this batch repeats or overlaps.",
            True,
        ),
        Column(
            "repeated",
            "array<struct<first_offset:long,last_offset:long,other_offset:long>>",
            "The offset ranges of this batch whose sequence numbers were already used. `other_offset` is the first "
            "offset of the batch that used them. Empty if none were.",
        ),
        Column(
            "unknown_below",
            "long",
            "The history below this offset is incomplete, so more sequence numbers of this batch may have been used "
            "there. Null if the log has all batches of this epoch.",
            True,
        ),
        Column("previous_leader_epoch", "int", "Leader epoch of the previous batch.", True),
        Column("leader_epoch", "int", "Leader epoch of this batch.", True),
        Column(
            "is_transactional",
            "boolean",
            "Whether the batch is transactional (bit 4 of its attributes).",
        ),
        Column(
            "timestamp_ms",
            "long",
            "The largest timestamp of the batch, from the client's clock.",
            True,
        ),
    ),
    ("replica_id", "producer_id", "offset"),
    since=(1, 1),
    history=OneRun.CONTINUED,
)


class OverlapResult(StrEnum):
    """The values of `silver.epoch_overlap.result`."""

    REPEATED = "repeated"
    ALIKE = "alike"
    NOT_REPEATED = "not_repeated"
    NOT_COMPARED = "not_compared"
    UNREADABLE = "unreadable"


EPOCH_OVERLAP = Table(
    "silver",
    "epoch_overlap",
    "One row for each new epoch of a producer without transactions that does not begin later than its earlier "
    "epochs ended. The table stores neither the contents of records nor a hash of them.",
    (
        Column("replica_id", "long", "The replica that was replayed."),
        Column("producer_id", "long", "Producer id."),
        Column("producer_epoch", "int", "The new epoch."),
        Column("offset", "long", "First offset of the new epoch."),
        Column(
            "last_offset",
            "long",
            "Last offset of its batches that overlap in time. Null if they were not to be compared.",
            True,
        ),
        Column("crc", "long", "The checksum of its first batch."),
        Column("first_ms", "long", "Its first timestamp."),
        Column("previous_epoch", "int", "Epoch of the producer's previous batch."),
        Column("previous_offset", "long", "First offset of that batch."),
        Column("previous_ms", "long", "The largest timestamp at the end of the earlier epochs."),
        Column(
            "is_sign",
            "boolean",
            "Whether the producer's timestamps otherwise rise. If not, only repeated records are reported.",
        ),
        Column(
            "result",
            "string",
            "What the comparison of the records showed. With alike, they are equal as far as a dump prints them.",
            accepted=tuple(result.value for result in OverlapResult),
        ),
        Column("original_offset", "long", "The offset of the first record that is repeated.", True),
        Column(
            "repeated",
            "array<struct<first_offset:long,last_offset:long>>",
            "The offsets of the new epoch that repeat records. Empty unless the result is repeated or alike.",
        ),
    ),
    ("replica_id", "producer_id", "offset"),
    since=(2, 0),
    history=OneRun.CONTINUED,
    why_key_unchecked=KEY_OF_INPUT,
)

LSO = Table(
    "silver",
    "lso",
    "Says which transaction held back the last stable offset (LSO) of a partition, and for which range of "
    "offsets.",
    (
        *PARTITION,
        Column("replica_id", "long", "The replica that was replayed."),
        Column("producer_id", "long", "The producer whose transaction was the oldest open one."),
        Column(
            "run_number", "long", "The `run_number` of that transaction in `silver.partition_txn`."
        ),
        Column(
            "last_stable_offset",
            "long",
            "The first offset of the transaction. The LSO stayed at this offset, unless the log starts after it.",
        ),
        Column(
            "pinned_from_offset",
            "long",
            "The end offset of the log when this transaction became the oldest open one.",
        ),
        Column(
            "pinned_to_offset",
            "long",
            "The offset of the marker that ended the transaction. Null if the transaction still holds back the LSO.",
            True,
        ),
    ),
    ("replica_id", "pinned_from_offset"),
    since=(1, 0),
    history=DerivedFrom(PARTITION_TXN),
    why_key_unchecked=COSTLY_KEY,
)

PRODUCER_EPOCH = Table(
    "silver",
    "producer_epoch",
    "One row for each epoch of a producer in one replica.",
    (
        *PARTITION,
        Column("replica_id", "long", "The replica that was replayed."),
        Column("producer_id", "long", "Producer id."),
        Column(
            "producer_epoch",
            "int",
            "Producer epoch. Null if neither a batch nor a marker shows it.",
            True,
        ),
        Column(
            "first_offset",
            "long",
            "The first offset of the data that was written with this epoch.",
            True,
        ),
        Column("last_offset", "long", "The last offset of that data.", True),
        Column("record_count", "long", "The number of its records that the log still has."),
        Column("run_count", "long", "The number of its rows in `silver.partition_txn`."),
        Column("last_marker_offset", "long", "The offset of its last marker.", True),
    ),
    ("replica_id", "producer_id", "producer_epoch"),
    since=(1, 0),
    history=DerivedFrom(PARTITION_TXN),
    why_key_unchecked=COSTLY_KEY,
)

COMMITTED_OFFSET = Table(
    "silver",
    "committed_offset",
    "The history of committed offsets according to the log, with one row for each record of `__consumer_offsets` "
    "(Kafka: `OffsetMetadataManager`).",
    (
        Column("copy", "int", "The number of the copy of the cluster."),
        Column("offsets_partition", "int", "Partition of `__consumer_offsets`."),
        Column("record_offset", "long", "The offset of the record in `__consumer_offsets`."),
        Column("group_id", "string", "Consumer group."),
        Column("topic", "string", "The topic for which the offset was committed."),
        Column("partition", "int", "The partition for which the offset was committed."),
        Column("committed_offset", "long", "Committed offset; null for a tombstone.", True),
        Column(
            "commit_timestamp_ms",
            "long",
            "When the group coordinator received the request, by its own clock.",
            True,
        ),
        Column("append_ms", "long", "The timestamp of the record's batch.", True),
        Column("leader_epoch", "int", "Leader epoch of the batch.", True),
        Column(
            "is_transactional", "boolean", "Whether the offset was committed inside a transaction."
        ),
        Column("producer_id", "long", "Producer id of a transactional commit.", True),
        Column("producer_epoch", "int", "Producer epoch of a transactional commit.", True),
        Column(
            "outcome",
            "string",
            "What became of the commit: materialised (it took effect), pending, aborted, superseded, deleted, "
            "undecided or no_group. With undecided, the marker cannot be read. With no_group, the transaction "
            "committed, but the group was deleted before the marker and was not created again.",
        ),
        Column(
            "marker_offset", "long", "The offset of the marker that committed or aborted it.", True
        ),
        Column(
            "previous_committed_offset",
            "long",
            "The committed offset that this commit replaced.",
            True,
        ),
        Column(
            "previous_is_transactional",
            "boolean",
            "Whether the replaced commit was transactional.",
            True,
        ),
        Column(
            "previous_record_offset", "long", "The `record_offset` of the replaced commit.", True
        ),
        Column(
            "race_ms",
            "long",
            "The time since the previous marker of the same producer, if both have the same leader epoch.",
            True,
        ),
        Column(
            "is_before_marker",
            "boolean",
            "Whether `commit_timestamp_ms` is earlier than the time of that previous marker.",
        ),
        Column(
            "ownership",
            "string",
            "Whether a member of the group owned the partition when the record was written: owned, unowned or unknown. "
            "It is unknown if a group record may have been compacted away or cannot be decoded, if a copy of format 1 "
            "has emptied it, or if the input does not say which topic an assignment means.",
            True,
        ),
        Column(
            "owner_member_id",
            "string",
            "The member that owned the partition. The log does not say whether it made the commit.",
            True,
        ),
        Column("owner_process_id", "string", "Process id of that member in Kafka Streams.", True),
        Column(
            "group_protocol",
            "string",
            "classic, consumer (KIP-848) or streams (KIP-1071); null if it is unknown or no member has ever joined.",
            True,
        ),
        Column(
            "group_member_count",
            "int",
            "Members of the group at that time; null if unknown. It is 0 when a tool resets offsets, and for "
            "consumers that assign partitions themselves.",
            True,
        ),
        IS_PROVISIONAL,
        IS_CARRIED,
    ),
    ("copy", "offsets_partition", "record_offset"),
    since=(1, 0),
    history=ByLog(
        ("offsets_partition",),
        OFFSETS_TOPIC,
        has_repeats=True,
        position=Position("marker_offset", plain_offset="record_offset"),
    ),
    log_key_length=2,
)

_COMPARED = (
    "base_offset", "last_offset", "crc", "partition_leader_epoch", "producer_id", "producer_epoch", "base_sequence",
    "is_transactional", "is_control",
)  # fmt: skip
REPLICA_COMPARISON = Table(
    "silver",
    "replica_comparison",
    "One row for a batch of a replica that was compared with the replayed replica. The table has all batches "
    "that differ in the range where both replicas have their complete history, and a sample of the equal "
    "ones. A replica that is equal, or only lags behind, has no rows. For the internal topics, a row is a "
    "record.",
    (
        Column("replica_id", "long", "Replica that holds the batch."),
        Column("replayed_id", "long", "Replica that it was compared with."),
        Column(
            "result",
            "string",
            "same, different or beyond_end. With different, the CRC or the leader epoch differs. With beyond_end, "
            "the batch lies after the end of the replayed replica.",
        ),
        *(column._replace(nullable=True) for column in BATCH.columns if column.name in _COMPARED),
    ),
    ("replica_id", "base_offset"),
    since=(1, 1),
    history=OneRun.INDEPENDENT,
    why_key_unchecked=KEY_OF_INPUT,
)

_RECORD = {
    "batch_offset": "base offset of its batch",
    "offset": "its offset",
    "producer_id": "producer id, -1 without one",
    "producer_epoch": "producer epoch, -1 without one",
    "is_transactional": "1 if it was written in a transaction, else 0",
    "create_ms": "CreateTime",
    "sequence": "sequence number, -1 without one",
}
CONTENT_REPEAT = Table(
    "silver",
    "content_repeat",
    "One row for two records of a partition that have the same key, value and headers. The table is filled "
    "only with `deep: true`. It stores neither the contents nor a hash of them.",
    (
        Column("replica_id", "long", "The replica that was replayed."),
        Column(
            "label",
            "string",
            "resent if both records have the same CreateTime, and otherwise repeated. A row with in_step is not a "
            "pair of duplicates. It says that several producers write to this partition at the same times.",
        ),
        Column(
            "counts",
            "long",
            "When the pair is reported. 0: only together with other pairs. 1: unless the partition has a row with "
            "in_step. 2: always.",
        ),
        Column(
            "content",
            "long",
            "Identifies the content by the offset of the first record that has it.",
        ),
        *(
            Column(f"{which}_{name}", "long", f"The {which} record: {doc}.", name == "create_ms")
            for which in ("earlier", "later")
            for name, doc in _RECORD.items()
        ),
    ),
    ("replica_id", "label", "later_offset"),
    since=(1, 1),
    history=OneRun.INDEPENDENT,
    why_key_unchecked=KEY_OF_INPUT,
)

PARTITION_SUMMARY = define_summary("partition_summary", PARTITION_TXN)
OFFSET_SUMMARY = define_summary("offset_summary", COMMITTED_OFFSET)

TABLES = (
    REPLICA,
    COORDINATOR_STEP,
    TRANSACTION,
    OWNER,
    PARTITION_TXN,
    PARTITION_SUMMARY,
    TRANSACTION_PARTITION,
    SEQUENCE_EVENT,
    EPOCH_OVERLAP,
    COMMITTED_OFFSET,
    OFFSET_SUMMARY,
    REPLICA_COMPARISON,
    CONTENT_REPEAT,
    LSO,
    PRODUCER_EPOCH,
    *truncations.TABLES,
    *groups.TABLES,
    *applications.TABLES,
    applications.INPUT_SUMMARY,
    *streams.TABLES,
    *cluster.TABLES,
)
