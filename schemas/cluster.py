"""Silver: the history of the cluster, replayed from `__cluster_metadata`.

A fetched copy lacks that log, and has the topics, partitions and settings of the time of the fetch instead.
"""

from __future__ import annotations

from schemas.table import Column, Table

_RECORD = (
    Column("copy", "int", "Which copy of the cluster, 0 unless one tree holds several."),
    Column(
        "offset",
        "long",
        "Offset of the record in `__cluster_metadata`; -1 in a fetched copy, whose rows show the time of the fetch.",
    ),
    Column("timestamp_ms", "long", "When the controller appended it."),
    Column(
        "is_snapshot",
        "boolean",
        "From a snapshot: it held at that offset and time, and began earlier.",
    ),
)
_TOPIC = (Column("topic", "string", "Topic."), Column("topic_id", "string", "Topic id."))
_AT_END = "at the end of the log: the topic's, else the cluster's dynamic default; null where the log has neither."

TOPIC = Table(
    "silver",
    "cluster_topic",
    "One topic of `__cluster_metadata`, with the record that created it. A name that was used again has several rows.",
    (
        *_RECORD,
        *_TOPIC,
        Column("partition_count", "int", "Number of partitions."),
        Column(
            "deleted_ms", "long", "When it was deleted, or the first snapshot without it.", True
        ),
        Column(
            "replication_factor", "int", "Fewest replicas of any partition; null if deleted.", True
        ),
        Column("min_insync_replicas", "int", f"`min.insync.replicas` {_AT_END}", True),
        Column(
            "allows_unclean_election",
            "boolean",
            f"`unclean.leader.election.enable` {_AT_END}",
            True,
        ),
        Column("read_until_ms", "long", "End of the log that was read. Later changes are unknown."),
    ),
    ("copy", "topic_id"),
)

PARTITION = Table(
    "silver",
    "cluster_partition",
    "The leader, replicas and in-sync replicas of one partition, from one record of `__cluster_metadata` to the next.",
    (
        *_RECORD,
        *_TOPIC,
        Column("partition", "int", "Partition."),
        Column("leader", "int", "Leading broker; null while the partition is offline.", True),
        Column("leader_epoch", "int", "As `partition_leader_epoch` of the batches."),
        Column("replicas", "array<int>", "Assigned brokers."),
        Column("isr", "array<int>", "In-sync replicas."),
        Column("elr", "array<int>", "Eligible leader replicas (KIP-966)."),
        Column(
            "is_recovering",
            "boolean",
            "The leader has not confirmed an unclean election yet (KIP-704).",
        ),
        Column(
            "election",
            "string",
            "The new leader came from the ISR (clean), from `elr` (eligible), had led last (last_leader), or none of "
            "these (unclean); null without a new leader.",
            True,
        ),
        Column("previous_leader", "int", "The last broker that led before this record.", True),
    ),
    ("copy", "topic_id", "partition", "offset"),
)

BROKER = Table(
    "silver",
    "cluster_broker",
    "One change of a broker's registration in `__cluster_metadata`. Host names are not stored.",
    (
        *_RECORD,
        Column("broker_id", "int", "Broker."),
        Column("broker_epoch", "long", "Changes with each start of the broker."),
        Column("change", "string", "registered, unfenced, shutting_down, fenced or unregistered."),
        Column("is_fenced", "boolean", "From here on it may neither lead nor join an ISR."),
    ),
    ("copy", "broker_id", "offset"),
)

PRODUCER_ID_BLOCK = Table(
    "silver",
    "producer_id_block",
    "Producer ids that the controller gave to one broker, from `__cluster_metadata`.",
    (
        *_RECORD,
        Column(
            "broker_id",
            "int",
            "Null for all ids before a snapshot or a migration from ZooKeeper.",
            True,
        ),
        Column("first_producer_id", "long", "First id."),
        Column("last_producer_id", "long", "Last id."),
    ),
    ("copy", "offset"),
)

SETTING = Table(
    "silver",
    "cluster_setting",
    "One change of a setting in `__cluster_metadata`. Only [a fixed list](privacy.md) of settings is stored.",
    (
        *_RECORD,
        Column("topic", "string", "Topic; null for a setting of brokers.", True),
        Column(
            "broker_id",
            "int",
            "Broker; null for a topic, and for the default of all brokers.",
            True,
        ),
        Column("name", "string", "Name of the setting."),
        Column("value", "string", "Its value; null where it was removed.", True),
    ),
    ("copy", "offset", "topic", "broker_id", "name"),
)

TABLES = (TOPIC, PARTITION, BROKER, PRODUCER_ID_BLOCK, SETTING)
