"""Silver: the history of the cluster, replayed from `__cluster_metadata`.

A fetched copy lacks that log, and has the topics, partitions and settings of the time of the fetch instead.
"""

from schemas.table import KEY_OF_INPUT, Column, OneRun, Table

_RECORD = (
    Column(
        "copy",
        "int",
        "The number of the copy of the cluster. It is 0, unless the input holds several copies.",
    ),
    Column(
        "offset",
        "long",
        "The offset of the record in `__cluster_metadata`. It is -1 in a fetched copy, whose rows show the state "
        "at the time of the fetch.",
    ),
    Column("timestamp_ms", "long", "When the controller appended the record."),
    Column(
        "is_snapshot",
        "boolean",
        "Whether the row comes from a snapshot. If so, it was true at this offset and time, but the change "
        "happened earlier.",
    ),
)
_TOPIC = (Column("topic", "string", "Topic."), Column("topic_id", "string", "Topic id."))
_AT_END = (
    "at the end of the log. This is the topic's own value, or else the dynamic default of the "
    "cluster. Null if the log has neither."
)

TOPIC = Table(
    "silver",
    "cluster_topic",
    "One topic of `__cluster_metadata`, with the record that created it. A name that was used again has several rows.",
    (
        *_RECORD,
        *_TOPIC,
        Column("partition_count", "int", "Number of partitions."),
        Column(
            "deleted_ms",
            "long",
            "When the topic was deleted, or the time of the first snapshot that does not have it.",
            True,
        ),
        Column(
            "replication_factor",
            "int",
            "The lowest number of replicas among its partitions. Null if the topic was deleted.",
            True,
        ),
        Column("min_insync_replicas", "int", f"`min.insync.replicas` {_AT_END}", True),
        Column(
            "allows_unclean_election",
            "boolean",
            f"`unclean.leader.election.enable` {_AT_END}",
            True,
        ),
        Column(
            "read_until_ms",
            "long",
            "The time up to which the metadata log was read. Later changes are not known.",
        ),
    ),
    ("copy", "topic_id"),
    since=(1, 1),
    history=OneRun.INDEPENDENT,
    why_key_unchecked=KEY_OF_INPUT,
)

PARTITION = Table(
    "silver",
    "cluster_partition",
    "The leader, replicas and in-sync replicas of one partition, from one record of `__cluster_metadata` to the next.",
    (
        *_RECORD,
        *_TOPIC,
        Column("partition", "int", "Partition."),
        Column(
            "leader",
            "int",
            "The broker that leads the partition. Null while the partition is offline.",
            True,
        ),
        Column(
            "leader_epoch", "int", "The leader epoch. Batches have it as `partition_leader_epoch`."
        ),
        Column("replicas", "array<int>", "The brokers to which the partition is assigned."),
        Column("isr", "array<int>", "In-sync replicas."),
        Column("elr", "array<int>", "Eligible leader replicas (KIP-966)."),
        Column(
            "is_recovering",
            "boolean",
            "Whether the leader was elected uncleanly, and has not yet confirmed that it has recovered (KIP-704).",
        ),
        Column(
            "election",
            "string",
            "How the new leader was chosen. clean: it was in the ISR. eligible: it was in `elr`. last_leader: it was "
            "the last leader. unclean: none of these. Null if there is no new leader.",
            True,
        ),
        Column("previous_leader", "int", "The last broker that led before this record.", True),
    ),
    ("copy", "topic_id", "partition", "offset"),
    since=(1, 1),
    history=OneRun.INDEPENDENT,
    why_key_unchecked=KEY_OF_INPUT,
)

BROKER = Table(
    "silver",
    "cluster_broker",
    "One change of a broker's registration in `__cluster_metadata`. Host names are not stored.",
    (
        *_RECORD,
        Column("broker_id", "int", "Broker."),
        Column(
            "broker_epoch", "long", "The broker epoch, which changes each time the broker starts."
        ),
        Column("change", "string", "registered, unfenced, shutting_down, fenced or unregistered."),
        Column(
            "is_fenced",
            "boolean",
            "Whether the broker is fenced after this change. A fenced broker may neither lead a partition nor join "
            "an ISR.",
        ),
    ),
    ("copy", "broker_id", "offset"),
    since=(1, 1),
    history=OneRun.INDEPENDENT,
    why_key_unchecked=KEY_OF_INPUT,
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
            "The broker that got the ids. Null for the row that covers all ids before a snapshot, or before a "
            "migration from ZooKeeper.",
            True,
        ),
        Column("first_producer_id", "long", "The first producer id of the block."),
        Column("last_producer_id", "long", "The last producer id of the block."),
    ),
    ("copy", "offset"),
    since=(1, 1),
    history=OneRun.INDEPENDENT,
    why_key_unchecked=KEY_OF_INPUT,
)

SETTING = Table(
    "silver",
    "cluster_setting",
    "One change of a setting in `__cluster_metadata`. Only [a fixed list](../concepts/privacy.md) of settings is "
    "stored.",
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
    since=(1, 1),
    history=OneRun.INDEPENDENT,
    why_key_unchecked=KEY_OF_INPUT,
)

TABLES = (TOPIC, PARTITION, BROKER, PRODUCER_ID_BLOCK, SETTING)
