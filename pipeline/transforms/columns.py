"""The columns of the DataFrames of `Logs`. docs/reference/dataframes.md is generated from them."""

from pipeline.replay.coordinator.transaction_state import LIST_SEPARATOR, PARTITION_SEPARATOR
from pipeline.transforms.layout import MINUS_ONE, TIME, Coding, Field, Layout, code_names
from schemas.codes import NAMES_BY_COLUMN, STATE_NAMES

STATE = code_names(STATE_NAMES)
CONTROL_TYPE = code_names(NAMES_BY_COLUMN["control_type"])

_NEXT = f"chr({ord(LIST_SEPARATOR)})"
_AND = f"chr({ord(PARTITION_SEPARATOR)})"
_PARTITION_LIST = Coding(
    show=f"""transform(array_remove(split({{0}}, {_NEXT}), ''), item -> struct(
        left(item, length(item) - length(substring_index(item, {_AND}, -1)) - 1) AS topic,
        int(substring_index(item, {_AND}, -1)) AS partition))""",
    store=f"concat_ws({_NEXT}, transform(sort_array({{0}}), item -> concat(item.topic, {_AND}, item.partition)))",
)

COPY = Field(
    "copy",
    "int",
    "The number of the copy. It is 0, unless the input holds several copies.",
    default="0",
)
TOPIC = Field("topic", "string", "The topic.")
PARTITION = Field("partition", "int", "The partition.")
PRODUCER_ID = Field(
    "producer_id", "bigint", "The producer id, or null if there is none.", coding=MINUS_ONE
)
PRODUCER_EPOCH = Field(
    "producer_epoch", "int", "The producer epoch, or null if there is none.", coding=MINUS_ONE
)
TRANSACTIONAL_ID = Field("transactional_id", "string", "The transactional id.")
GROUP_ID = Field("group_id", "string", "The consumer group.")
COORDINATOR_PARTITION = Field(
    "coordinator_partition", "int", "The partition of `__transaction_state`."
)
OFFSETS_PARTITION = Field("offsets_partition", "int", "The partition of `__consumer_offsets`.")
RECORD_OFFSET = Field(
    "offset", "bigint", "The offset of the record in that partition.", "base_offset"
)
APPEND_TIME = Field(
    "timestamp", "timestamp", "When the coordinator appended the record.", "max_timestamp_ms", TIME
)
LEADER_EPOCH = Field(
    "leader_epoch",
    "int",
    "The leader epoch of the batch.",
    "partition_leader_epoch",
    default="NULL",
)
_HISTORY_START = Field(
    "history_start_offset",
    "bigint",
    "Below this offset, retention, compaction or damage may have removed parts of the log.",
    default="0",
)
FIRST_OFFSET = Field("offset", "bigint", "The first offset of the batch.", "base_offset")
LAST_OFFSET = Field("last_offset", "bigint", "The last offset of the batch.")

BATCHES = Layout(
    "batches",
    "Each record batch, with its header. Of `__consumer_offsets`, only the batches of transactions are here, and of "
    "`__transaction_state` none. Those of `__cluster_metadata` are here, whatever `selection.topics` says.",
    (
        COPY,
        TOPIC,
        PARTITION,
        FIRST_OFFSET,
        LAST_OFFSET,
        Field(
            "timestamp",
            "timestamp",
            "The largest timestamp of the batch.",
            "max_timestamp_ms",
            TIME,
        ),
        Field(
            "timestamp_type",
            "string",
            "CreateTime or LogAppendTime.",
            coding=code_names(NAMES_BY_COLUMN["timestamp_type"]),
            default="'CreateTime'",
        ),
        PRODUCER_ID,
        PRODUCER_EPOCH,
        Field(
            "base_sequence",
            "int",
            "The sequence number of the first record, or null if there is none.",
            coding=MINUS_ONE,
        ),
        Field(
            "record_count",
            "int",
            "How many records the batch still has.",
            "records_count",
            default="last_offset - `offset` + 1",
        ),
        Field("is_transactional", "boolean", "Whether the batch belongs to a transaction."),
        Field("is_control", "boolean", "Whether it is a control batch, such as a marker."),
        Field(
            "marker",
            "string",
            "COMMIT or ABORT. Null for data, and for a marker that the cleaner has emptied.",
            "control_type",
            CONTROL_TYPE,
        ),
        Field("coordinator_epoch", "int", "The coordinator epoch of a marker.", default="NULL"),
        LEADER_EPOCH,
        Field("size_bytes", "bigint", "The size of the batch.", default="0"),
        Field(
            "crc",
            "bigint",
            "The checksum of the batch. It tells a retry from a producer that starts again at sequence 0. "
            "In a stored run, it is 0 in `__cluster_metadata`, where it could help to guess a password.",
        ),
        _HISTORY_START,
        Field(
            "is_reliable",
            "boolean",
            "False if the input has a dump text that was edited, or if the log has no batch headers.",
            default="true",
        ),
    ),
    never_null=(
        "copy",
        "topic",
        "partition",
        "offset",
        "last_offset",
        "is_transactional",
        "is_control",
        "crc",
        "history_start_offset",
        "is_reliable",
    ),
)

TRANSACTION_STATE = Layout(
    "transaction_state",
    "Each record of `__transaction_state`.",
    (
        COPY,
        COORDINATOR_PARTITION,
        RECORD_OFFSET,
        APPEND_TIME,
        LEADER_EPOCH,
        TRANSACTIONAL_ID,
        Field(
            "state",
            "string",
            "Kafka's name of the state, such as Ongoing or PrepareCommit. Null for a tombstone.",
            coding=STATE,
        ),
        PRODUCER_ID,
        PRODUCER_EPOCH,
        Field(
            "partitions",
            "array<struct<topic:string,partition:int>>",
            "The partitions that the record lists.",
            coding=_PARTITION_LIST,
        ),
        Field("timeout_ms", "int", "The transaction timeout.", "txn_timeout_ms", MINUS_ONE),
        Field("start_time", "timestamp", "When the transaction began.", "start_ms", TIME),
        Field(
            "update_time",
            "timestamp",
            "When the coordinator prepared this change of state.",
            "last_update_ms",
            TIME,
            "NULL",
        ),
        Field("value_version", "int", "The version of the record's value. Null for a tombstone."),
        Field(
            "previous_producer_id",
            "bigint",
            "The producer id that the id had before (KIP-890).",
            coding=MINUS_ONE,
            default="NULL",
        ),
        Field(
            "next_producer_id",
            "bigint",
            "The producer id that the id gets next (KIP-890).",
            coding=MINUS_ONE,
            default="NULL",
        ),
        Field(
            "next_producer_epoch",
            "int",
            "The producer epoch that the id gets next (KIP-939).",
            coding=MINUS_ONE,
            default="NULL",
        ),
        Field(
            "client_transaction_version",
            "int",
            "The transaction version of the client (KIP-890).",
            default="NULL",
        ),
        _HISTORY_START,
    ),
    never_null=(
        "copy",
        "coordinator_partition",
        "offset",
        "transactional_id",
        "history_start_offset",
    ),
)

OFFSET_COMMITS = Layout(
    "offset_commits",
    "Each offset commit in `__consumer_offsets`, and each tombstone of one.",
    (
        COPY,
        OFFSETS_PARTITION,
        RECORD_OFFSET,
        APPEND_TIME,
        LEADER_EPOCH,
        GROUP_ID,
        Field("topic", "string", "The topic whose offset is committed."),
        Field("partition", "int", "The partition whose offset is committed."),
        Field("committed_offset", "bigint", "The committed offset. Null for a tombstone."),
        Field(
            "commit_time",
            "timestamp",
            "When the coordinator received the request. With version 1 of OffsetCommit, the client can set this time.",
            "commit_timestamp_ms",
            TIME,
        ),
        Field(
            "is_transactional",
            "boolean",
            "Whether the commit belongs to a transaction. Null counts as false.",
            coding=Coding(store="coalesce({0}, false)"),
        ),
        PRODUCER_ID,
        PRODUCER_EPOCH,
    ),
    never_null=("copy", "offsets_partition", "offset", "group_id", "topic", "partition"),
)

GROUP_RECORDS = Layout(
    "group_records",
    "Each record of `__consumer_offsets` that is about a group or a member.",
    (
        COPY,
        OFFSETS_PARTITION,
        RECORD_OFFSET,
        APPEND_TIME,
        LEADER_EPOCH,
        GROUP_ID,
        Field(
            "record_type",
            "int",
            "The type in the key of the record (Kafka: `CoordinatorRecordType`).",
        ),
        Field(
            "is_group",
            "boolean",
            "Whether it is the group's own record. With a `generation`, that is a rebalance.",
            default="NULL",
        ),
        Field("is_tombstone", "boolean", "Whether it deletes its key."),
        Field(
            "generation",
            "int",
            "The generation of a classic group, or the epoch in a newer record.",
            "generation_or_epoch",
        ),
        Field("member_id", "string", "The member, if the key names one.", default="NULL"),
        Field("member_count", "int", "The number of members of a classic group.", default="NULL"),
    ),
    never_null=("copy", "offsets_partition", "offset"),
)

GAPS = Layout(
    "gaps",
    "Each gap in the input, and each partition that it affects. It tells whether everything was read. These are the "
    "gaps that an audit lists as unchecked, and one more for transactional batches without a coordinator's log. What a "
    "running broker wrote during the copy is no gap, nor is an absent offsets partition that no transaction lists.",
    (
        Field("kind", "string", "A code such as missing_piece, damage or missing_broker."),
        TOPIC._replace(doc="The topic, or null if the gap is about no known partition."),
        PARTITION,
        Field("explanation", "string", "What was not read, in words."),
    ),
)

UNREADABLE = Layout(
    "unreadable",
    "Each file or range of bytes that could not be used. The other DataFrames lack what it held.",
    (
        COPY,
        TOPIC._replace(doc="The topic, or null if the row is about no single log."),
        PARTITION,
        Field("file", "string", "The path of the file, relative to the input."),
        Field("position", "bigint", "Where the bytes begin."),
        Field("size_bytes", "bigint", "How many bytes were skipped."),
        Field("reason", "string", "A code such as crc, torn_tail or io."),
        Field("explanation", "string", "The reason in words."),
        Field("after_offset", "bigint", "The last readable offset before these bytes."),
        Field("next_offset", "bigint", "The first readable offset after them."),
        Field("is_tail", "boolean", "Whether nothing readable follows in the file."),
    ),
)

REPLICAS = Layout(
    "replicas",
    "Each replica in the input, and how far it was read.",
    (
        COPY,
        TOPIC,
        PARTITION,
        Field("broker_id", "int", "The broker, if the input names it."),
        Field(
            "is_chosen",
            "boolean",
            "Whether the other DataFrames have the rows of this replica.",
            "is_replayed",
        ),
        _HISTORY_START,
        Field(
            "end_offset", "bigint", "The offset after the last readable batch.", "log_end_offset"
        ),
        Field("high_watermark", "bigint", "The high watermark in the broker's checkpoint."),
        Field(
            "read_until",
            "timestamp",
            "The latest time in the log that comes from a broker's clock.",
            "read_until_ms",
            TIME,
        ),
        Field(
            "is_complete",
            "boolean",
            "Whether the log is complete from offset 0 to its end. One that ends below its high watermark is not.",
        ),
        Field(
            "is_damaged",
            "boolean",
            "Whether some bytes could not be read. A half-written last batch does not count.",
        ),
    ),
)
