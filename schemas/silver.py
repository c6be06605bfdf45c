"""Silver: what the broker, the coordinators and the cleaner did, replayed from bronze."""

from __future__ import annotations

from schemas.bronze import BATCH
from schemas.columns import PARTITION
from schemas.silver_coordinator import COORDINATOR, COORDINATOR_STEP, OWNER, TRANSACTION
from schemas.silver_partition import (
    LSO,
    PARTITION_HISTORY,
    PARTITION_TXN,
    PRODUCER_EPOCH,
    SEQUENCE_EVENT,
    TRANSACTION_PARTITION,
)
from schemas.table import Column, Table

__all__ = [
    "COMMITTED_OFFSET",
    "CONTENT_REPEAT",
    "COORDINATOR",
    "COORDINATOR_STEP",
    "LSO",
    "OWNER",
    "PARTITION_HISTORY",
    "PARTITION_TXN",
    "PRODUCER_EPOCH",
    "REPLICA",
    "REPLICA_COMPARISON",
    "SEQUENCE_EVENT",
    "TABLES",
    "TRANSACTION",
    "TRANSACTION_PARTITION",
]

REPLICA = Table(
    "silver",
    "replica",
    "One replica of one partition: what was copied of it, where its complete history begins and how far it was read.",
    (
        Column(
            "replica_id", "long", "Hash of copy, cluster, broker, topic, topic id and partition."
        ),
        *PARTITION,
        Column("topic_id", "string", "Topic id of `partition.metadata`.", True),
        Column("broker_id", "int", "Broker, from `meta.properties`.", True),
        Column("log_dir", "string", "Log directory below its input root."),
        Column(
            "is_replayed",
            "boolean",
            "This replica stands for the partition: highest leader epoch, then end.",
        ),
        Column(
            "is_one_instant",
            "boolean",
            "Stopped cleanly, with the others, before the copy: absences are proof.",
        ),
        Column(
            "history_start_offset",
            "long",
            "Below it history was cut; what lies there is context only.",
        ),
        Column("log_start_offset", "long", "`log-start-offset-checkpoint`; null not listed.", True),
        Column(
            "local_log_start_offset",
            "long",
            "Below it history is in remote storage only (KIP-405) and was not read; null elsewhere.",
            True,
        ),
        Column("cleaner_offset", "long", "`cleaner-offset-checkpoint`; null not listed.", True),
        Column("high_watermark", "long", "`replication-offset-checkpoint`; null not listed.", True),
        Column("log_end_offset", "long", "Offset behind the last readable batch (exclusive)."),
        Column("max_leader_epoch", "int", "Highest leader epoch in its batches.", True),
        Column("first_broker_ms", "long", "First time stamped by a broker's clock.", True),
        Column(
            "read_until_ms",
            "long",
            "Latest broker-stamped time in the file; null when it holds none.",
            True,
        ),
        Column(
            "frontier_ms",
            "long",
            "`__transaction_state` only: broker time from which its history is complete.",
            True,
        ),
        Column("is_complete", "boolean", "Complete from offset 0 to the end without a hole."),
        Column(
            "is_damaged", "boolean", "Bytes other than a torn or zeroed tail could not be read."
        ),
    ),
    ("replica_id",),
)

COMMITTED_OFFSET = Table(
    "silver",
    "committed_offset",
    "Log-truth history of committed offsets, one row a record of `__consumer_offsets` "
    "(Kafka: `OffsetMetadataManager`).",
    (
        Column("copy", "int", "Copy of the cluster."),
        Column("offsets_partition", "int", "Partition of `__consumer_offsets`."),
        Column("record_offset", "long", "Offset of the record there."),
        Column("group_id", "string", "Consumer group."),
        Column("topic", "string", "Committed topic."),
        Column("partition", "int", "Committed partition."),
        Column("committed_offset", "long", "Committed offset; null for a tombstone.", True),
        Column("commit_timestamp_ms", "long", "Group coordinator's clock at the request.", True),
        Column("append_ms", "long", "Time of the batch.", True),
        Column("leader_epoch", "int", "Leader epoch of the batch.", True),
        Column("is_transactional", "boolean", "Committed inside a transaction."),
        Column("producer_id", "long", "Producer id of a transactional commit.", True),
        Column("producer_epoch", "int", "Producer epoch of it.", True),
        Column(
            "outcome",
            "string",
            "materialised, pending, aborted, superseded, deleted, undecided (marker unreadable) or no_group "
            "(committed, but its group was deleted before the marker and did not come back).",
        ),
        Column("marker_offset", "long", "Offset of the marker that decided it.", True),
        Column("previous_committed_offset", "long", "Committed offset that it replaced.", True),
        Column(
            "previous_is_transactional",
            "boolean",
            "Whether the replaced one was transactional.",
            True,
        ),
        Column("previous_record_offset", "long", "Offset of the record that it replaced.", True),
        Column(
            "race_ms",
            "long",
            "Milliseconds since the producer's previous marker, same leader epoch.",
            True,
        ),
        Column("is_before_marker", "boolean", "Commit timestamp earlier than that marker."),
    ),
    ("copy", "offsets_partition", "record_offset"),
)

_COMPARED = (
    "base_offset", "last_offset", "crc", "partition_leader_epoch", "producer_id", "producer_epoch", "base_sequence",
    "is_transactional", "is_control",
)  # fmt: skip
REPLICA_COMPARISON = Table(
    "silver",
    "replica_comparison",
    "A batch of one replica, compared with the replica that is replayed: all batches that differ where both have "
    "complete history, and a sample of those that are the same. A replica that is equal, or only lags, has no rows. "
    "In the internal topics a row is a record.",
    (
        Column("replica_id", "long", "Replica that holds the batch."),
        Column("replayed_id", "long", "Replica that it was compared with."),
        Column(
            "result",
            "string",
            "same, different (CRC or leader epoch), or beyond_end of the replayed replica.",
        ),
        *(column._replace(nullable=True) for column in BATCH.columns if column.name in _COMPARED),
    ),
    ("replica_id", "base_offset"),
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
    "With `deep: true`: two records of one partition with equal key, value and headers. No content or hash is stored.",
    (
        Column("replica_id", "long", "Replica that was replayed."),
        Column(
            "label",
            "string",
            "resent (equal CreateTime), repeated, or in_step (no pair: producers write at the same times here).",
        ),
        Column(
            "counts",
            "long",
            "When the pair is reported: 0 only beside others, 1 unless producers write in step, 2 always.",
        ),
        Column("content", "long", "Offset of the first record with this content."),
        *(
            Column(f"{which}_{name}", "long", f"The {which} record: {doc}.", name == "create_ms")
            for which in ("earlier", "later")
            for name, doc in _RECORD.items()
        ),
    ),
    ("replica_id", "label", "later_offset"),
)

TABLES = (
    REPLICA,
    COORDINATOR_STEP,
    TRANSACTION,
    OWNER,
    PARTITION_TXN,
    TRANSACTION_PARTITION,
    SEQUENCE_EVENT,
    COMMITTED_OFFSET,
    REPLICA_COMPARISON,
    CONTENT_REPEAT,
    LSO,
    PRODUCER_EPOCH,
)
