"""Bronze: what the files hold, decoded and not yet interpreted."""

from schemas.codes import STATE_CODES
from schemas.table import ByLog, Column, OneRun, Position, Table

PLACE = (
    Column(
        "segment_id",
        "long",
        "Identifies the segment file and its version. Use it to join `bronze.segment`.",
    ),
    Column(
        "replica_id",
        "long",
        "Identifies the replica within the run. Use it to join `silver.replica`.",
    ),
    Column("position", "long", "Byte position of the batch in its file."),
)
"""Where a row of bronze was read."""
_ONLY_JSON = "Output formats 1 and 2 store its columns only as JSON."

ENTRY = Table(
    "bronze",
    "entry",
    "Everything that the audit decodes from the files. The rows of one `kind` form the bronze table of that "
    "name.",
    (
        Column(
            "kind",
            "string",
            "batch, txn_state, offset_commit, group_metadata, sidecar, unreadable, batch_summary or scan. The last "
            "two are only for the audit's own use.",
        ),
        *PLACE,
        Column(
            "base_offset",
            "long",
            "The first offset of the batch. If the row is a record, the offset of that record.",
            True,
        ),
        Column(
            "last_offset",
            "long",
            "The last offset of the batch. Compaction does not change it.",
            True,
        ),
        Column("partition_leader_epoch", "int", "Leader epoch written by the broker.", True),
        Column(
            "magic",
            "int",
            "The version of the message format: 0, 1 or 2.",
            True,
            accepted=(0, 1, 2),
        ),
        Column(
            "crc",
            "long",
            "The CRC-32C that is stored in the batch, as an unsigned number. It is 0 in `__cluster_metadata`.",
            True,
        ),
        Column("size_bytes", "long", "Size of the batch, or of the bytes skipped.", True),
        Column(
            "codec",
            "int",
            "The compression: 0 for none, 1 for gzip, 2 for snappy, 3 for lz4, 4 for zstd.",
            True,
            accepted=(0, 1, 2, 3, 4),
        ),
        Column(
            "timestamp_type", "int", "0 for CreateTime, 1 for LogAppendTime.", True, accepted=(0, 1)
        ),
        Column(
            "is_transactional",
            "boolean",
            "Whether the batch is transactional (bit 4 of its attributes).",
            True,
        ),
        Column(
            "is_control",
            "boolean",
            "Whether it is a control batch, such as a marker (bit 5 of its attributes).",
            True,
        ),
        Column(
            "delete_horizon_ms",
            "long",
            "The time after which the log cleaner may remove the tombstones or the marker of this batch. Null unless "
            "bit 6 of the attributes is set.",
            True,
        ),
        Column(
            "base_timestamp_ms",
            "long",
            "The timestamp of the first record. Null if Kafka stored -1.",
            True,
        ),
        Column(
            "max_timestamp_ms",
            "long",
            "The largest timestamp of the batch. Null if Kafka stored -1.",
            True,
        ),
        Column("producer_id", "long", "The producer id, or -1 if there is none.", True),
        Column("producer_epoch", "int", "The producer epoch, or -1 if there is none.", True),
        Column(
            "base_sequence",
            "int",
            "The sequence number of the first record, or -1 if there is none.",
            True,
        ),
        Column(
            "records_count",
            "int",
            "The number of records that the batch still has. It is 0 if the log cleaner has removed all of them.",
            True,
        ),
        Column(
            "control_type",
            "int",
            "0 for ABORT, 1 for COMMIT. Other control types keep their number. Null if the batch is not a marker, or "
            "if the type cannot be read.",
            True,
        ),
        Column("coordinator_epoch", "int", "Coordinator epoch in the marker.", True),
        Column(
            "transactional_id",
            "string",
            "The transactional id, which is the key of the record.",
            True,
        ),
        Column(
            "value_version", "int", "Version of the record's value; null for a tombstone.", True
        ),
        Column("txn_timeout_ms", "int", "Transaction timeout.", True),
        Column(
            "state",
            "int",
            "The state of the transaction. "
            "`kafka_transaction_audit.schemas.codes.TransactionState` defines the numbers.",
            True,
            accepted=STATE_CODES,
        ),
        Column(
            "partitions",
            "string",
            "The partitions that the record lists, sorted. Each is written as `topic\\x00partition`, and `\\x01` "
            "separates them.",
            True,
        ),
        Column(
            "last_update_ms",
            "long",
            "When the coordinator prepared this change of state (`txnLastUpdateTimestamp`).",
            True,
        ),
        Column(
            "start_ms",
            "long",
            "When the transaction began (`txnStartTimestamp`). Null if Kafka stored -1.",
            True,
        ),
        Column(
            "previous_producer_id",
            "long",
            "The previous producer id of the transactional id (tag 0 of value version 1, KIP-890).",
            True,
        ),
        Column(
            "next_producer_id",
            "long",
            "The producer id that the transactional id gets next (tag 1 of value version 1, KIP-890).",
            True,
        ),
        Column(
            "client_transaction_version",
            "int",
            "The transaction version that the client used (tag 2 of value version 1, KIP-890). Null if the tag is "
            "absent.",
            True,
        ),
        Column(
            "next_producer_epoch",
            "int",
            "The producer epoch that the transactional id gets next (tag 3 of value version 1, KIP-939).",
            True,
        ),
        Column("group_id", "string", "Consumer group of a `__consumer_offsets` record.", True),
        Column("topic", "string", "Topic whose offset is committed.", True),
        Column("partition", "int", "Partition whose offset is committed.", True),
        Column("committed_offset", "long", "Committed offset.", True),
        Column(
            "committed_leader_epoch",
            "int",
            "The leader epoch that was committed together with the offset.",
            True,
        ),
        Column(
            "commit_timestamp_ms",
            "long",
            "When the group coordinator received the request, by its own clock (`commitTimestamp`).",
            True,
        ),
        Column(
            "detail",
            "string",
            "For the kinds sidecar, unreadable, group_metadata and scan: the fields of the row as JSON.",
            True,
        ),
    ),
    ("kind", "segment_id", "position", "base_offset"),
    since=(1, 0),
    history=OneRun.INDEPENDENT,
)

_ENTRY_BY_NAME = {column.name: column for column in ENTRY.columns}


def _pick_entry_columns(*names: str) -> tuple[Column, ...]:
    return tuple(_ENTRY_BY_NAME[name] for name in names)


BATCH = Table(
    "bronze",
    "batch",
    "One row for the header of each record batch (in Kafka: `DefaultRecordBatch`), or for each message set "
    "of an older format.",
    PLACE
    + _pick_entry_columns(
        "base_offset",
        "last_offset",
        "partition_leader_epoch",
        "magic",
        "crc",
        "size_bytes",
        "codec",
        "timestamp_type",
        "is_transactional",
        "is_control",
        "delete_horizon_ms",
        "base_timestamp_ms",
        "max_timestamp_ms",
        "producer_id",
        "producer_epoch",
        "base_sequence",
        "records_count",
        "control_type",
        "coordinator_epoch",
    ),
    ("replica_id", "base_offset"),
    since=(1, 0),
    history=ByLog(("replica_id",), position=Position("base_offset")),
)

BATCH_SUMMARY = Table(
    "bronze",
    "batch_summary",
    "A part of the rows of `batch`, for questions about whole producers. It has each producer's last data batch "
    "and last marker of each type in every segment, and before every producer snapshot. It may have further "
    "rows. Each row also counts the records of the batches that it stands for.",
    PLACE
    + _pick_entry_columns(
        "base_offset",
        "last_offset",
        "is_transactional",
        "is_control",
        "max_timestamp_ms",
        "producer_id",
        "producer_epoch",
        "base_sequence",
        "records_count",
        "control_type",
        "coordinator_epoch",
    ),
    ("replica_id", "base_offset"),
    since=(1, 0),
    history=OneRun.INDEPENDENT,
    why_unchecked="The gate checks the same rows in `batch`.",
    is_documented=False,
    summarises=BATCH,
)

TXN_STATE = Table(
    "bronze",
    "txn_state",
    "One record of `__transaction_state` (Kafka: `TransactionLogKey`, `TransactionLogValue`).",
    PLACE
    + _pick_entry_columns(
        "base_offset",
        "partition_leader_epoch",
        "max_timestamp_ms",
        "transactional_id",
        "value_version",
        "producer_id",
        "producer_epoch",
        "txn_timeout_ms",
        "state",
        "partitions",
        "last_update_ms",
        "start_ms",
        "previous_producer_id",
        "next_producer_id",
        "client_transaction_version",
        "next_producer_epoch",
    ),
    ("replica_id", "base_offset"),
    since=(1, 0),
    history=ByLog(("replica_id",), position=Position("base_offset")),
)

OFFSET_COMMIT = Table(
    "bronze",
    "offset_commit",
    "One row for each offset commit in `__consumer_offsets`, inside or outside a transaction, and for each "
    "tombstone of one (in Kafka: `OffsetCommitKey`, `OffsetCommitValue`).",
    PLACE
    + _pick_entry_columns(
        "base_offset",
        "partition_leader_epoch",
        "max_timestamp_ms",
        "is_transactional",
        "producer_id",
        "producer_epoch",
        "value_version",
        "group_id",
        "topic",
        "partition",
        "committed_offset",
        "committed_leader_epoch",
        "commit_timestamp_ms",
    ),
    ("replica_id", "base_offset"),
    since=(1, 0),
    history=ByLog(("replica_id",), position=Position("base_offset")),
)

GROUP_METADATA = Table(
    "bronze",
    "group_metadata",
    "One row for each record of `__consumer_offsets` that is not an offset commit. For classic, consumer, "
    "share and streams groups, the audit decodes the group, its epoch and its members. For an unknown type "
    "of record, it keeps the number of the type.",
    (
        *PLACE,
        Column("base_offset", "long", "Offset of the record."),
        Column("partition_leader_epoch", "int", "Leader epoch written by the broker.", True),
        Column("max_timestamp_ms", "long", "Timestamp of its batch.", True),
        Column("record_type", "int", "The type of the record, from its key."),
        Column("group_id", "string", "Group; null for an unknown type.", True),
        Column("member_id", "string", "The member id, if the key has one.", True),
        Column("value_version", "int", "Version of the value; null for a tombstone.", True),
        Column(
            "generation_or_epoch",
            "int",
            "The generation of a classic group, or the epoch of another group.",
            True,
        ),
        Column("member_count", "int", "The number of members of a classic group.", True),
        Column("protocol_type", "string", "Protocol type of a classic group.", True),
        Column(
            "members",
            "array<struct<member_id:string,process_id:string,assignment:array<struct<"
            "partitions:array<int>,topic:string,topic_id:string,subtopology_id:string>>>>",
            "For record type 2, all members of a classic consumer group. For types 8 and 22, one member with its "
            "assignment. For type 19, one member with its Kafka Streams process id. An assignment names a topic "
            "(type 2), a topic id (type 8) or a subtopology (type 22). It includes the partitions that the member "
            "still has to give up. Null means unknown.",
            True,
        ),
        Column(
            "subtopologies",
            "array<struct<subtopology_id:string,source_topics:array<string>>>",
            "The topics that each subtopology of a streams group reads, without patterns (record type 23).",
            True,
        ),
        Column("changelog_topics", "array<string>", "Changelog topics of that topology.", True),
        Column("repartition_topics", "array<string>", "Repartition topics of that topology.", True),
    ),
    ("replica_id", "base_offset"),
    since=(1, 0),
    history=ByLog(("replica_id",), position=Position("base_offset")),
    why_unchecked=_ONLY_JSON,
)

SIDECAR = Table(
    "bronze",
    "sidecar",
    "One row for each entry of the files that Kafka keeps next to the segments. An entry is a producer in a "
    "snapshot, an aborted transaction in a `.txnindex`, or a line of a checkpoint file. A fetched copy has a row "
    "for each Fetch response with transactional batches, and for each aborted transaction that the response listed.",
    (
        Column("segment_id", "long", "A hash that identifies the file."),
        Column(
            "replica_id",
            "long",
            "Identifies the replica. It is 0 for a file that belongs to the whole log directory.",
        ),
        Column("file", "string", "The path of the file, relative to the input."),
        Column(
            "entry_kind",
            "string",
            "producer_snapshot, aborted_txn, leader_epoch, or the name of a checkpoint. A Fetch response is "
            "abort_list, or no_abort_list if it had no list. An entry of its list is listed_abort.",
        ),
        Column(
            "end_offset",
            "long",
            "The offset in the name of the file. A snapshot covers the offsets below it.",
            True,
        ),
        Column("topic", "string", "Topic of a checkpoint line.", True),
        Column("partition", "int", "Partition of a checkpoint line.", True),
        Column("producer_id", "long", "Producer id.", True),
        Column("producer_epoch", "int", "Producer epoch.", True),
        Column(
            "last_sequence",
            "int",
            "The producer's last sequence number in the snapshot, or -1 if there is none.",
            True,
        ),
        Column(
            "first_offset",
            "long",
            "First offset of the aborted transaction, of the leader epoch, or of the Fetch response.",
            True,
        ),
        Column(
            "last_offset",
            "long",
            "The last offset of the producer's last batch. For an aborted transaction, the offset of its ABORT "
            "marker. For a Fetch response and its entries, the last offset of the response.",
            True,
        ),
        Column(
            "last_stable_offset",
            "long",
            "The last stable offset that `.txnindex` stores with the aborted transaction.",
            True,
        ),
        Column(
            "offset_delta",
            "int",
            "The last sequence number of the producer's last batch, minus its first one.",
            True,
        ),
        Column(
            "timestamp_ms", "long", "Producer's last timestamp, or the time of the fetch.", True
        ),
        Column(
            "coordinator_epoch", "int", "Coordinator epoch of the producer's last marker.", True
        ),
        Column(
            "current_txn_first_offset",
            "long",
            "The first offset of the producer's open transaction. Null if it has none.",
            True,
        ),
        Column(
            "offset",
            "long",
            "The offset in a line of a checkpoint. For the kind leader_epoch, the epoch. For listed_abort, the "
            "first offset of the Fetch response.",
            True,
        ),
        Column("broker_id", "int", "The broker that sent the Fetch response.", True),
    ),
    (
        "segment_id",
        "entry_kind",
        "producer_id",
        "first_offset",
        "last_offset",
        "topic",
        "partition",
    ),
    since=(1, 0),
    history=ByLog(
        ("replica_id",),
        lasting_kind=("entry_kind", "aborted_txn"),
        lasting_key=("entry_kind", "replica_id", "producer_id", "last_offset"),
    ),
    why_unchecked=_ONLY_JSON,
)

UNREADABLE = Table(
    "bronze",
    "unreadable",
    "One row for each range of bytes that could not be used, with its place and the reason. The audit skips "
    "nothing in the input without writing a row here.",
    (
        *PLACE,
        Column("file", "string", "The path of the file, relative to the input."),
        Column("size_bytes", "long", "The number of bytes that were skipped."),
        Column(
            "reason",
            "string",
            "Why the bytes could not be used, such as crc, torn_tail, zero_tail, bad_length, bad_magic, bad_record, "
            "altered or io. A gap in a dump text is missing_lines.",
        ),
        Column("explanation", "string", "The reason in words. It contains no data of users."),
        Column("after_offset", "long", "The last readable offset before these bytes.", True),
        Column("next_offset", "long", "The first readable offset after these bytes.", True),
        Column("is_tail", "boolean", "Whether nothing readable follows in this file."),
        Column(
            "batch_offset",
            "long",
            "For offset_regression, the base offset of the first skipped batch.",
            True,
        ),
    ),
    ("segment_id", "position"),
    since=(1, 0),
    history=OneRun.INDEPENDENT,
    why_unchecked=_ONLY_JSON,
)

SEGMENT = Table(
    "bronze",
    "segment",
    "One row for each segment file of a replica, with its size and its offsets. The step `ingest` writes "
    "this table last, so its rows show that the step has finished.",
    (
        Column("segment_id", "long", "A hash that identifies the file and its version."),
        Column("replica_id", "long", "Identifies the replica. Use it to join `silver.replica`."),
        Column("file", "string", "The path of the file, relative to the input."),
        Column("base_offset", "long", "Offset in the file's name."),
        Column("size_bytes", "long", "Size of the file."),
        Column(
            "readable_bytes", "long", "The size of the complete batches that have a correct CRC."
        ),
        Column("first_offset", "long", "The first offset that the file holds.", True),
        Column("last_offset", "long", "The last offset that the file holds.", True),
        Column("batch_count", "long", "The number of complete batches."),
        Column("record_count", "long", "The number of records in these batches."),
        Column("first_crc", "long", "CRC of the first batch.", True),
        Column("last_crc", "long", "CRC of the last whole batch.", True),
        Column("max_leader_epoch", "int", "Highest partition leader epoch in the file.", True),
        Column(
            "hole_end_offset", "long", "The first offset after the last gap in the offsets.", True
        ),
        Column(
            "shortened_end_offset",
            "long",
            "The last offset of the last batch that the log cleaner has changed. Such a batch has fewer records than "
            "offsets, or it has a delete horizon.",
            True,
        ),
        Column(
            "first_broker_ms",
            "long",
            "The first time in the file that comes from a broker's clock, and not from a client's.",
            True,
        ),
        Column(
            "last_broker_ms",
            "long",
            "The last such time in the file, in the order of the offsets.",
            True,
        ),
        Column("marker_count", "long", "The number of transaction markers."),
        Column(
            "is_superseded",
            "boolean",
            "Whether an earlier segment covers all offsets of this one (see `segment_overlap`).",
        ),
        *(
            Column(
                f"earlier_{noun}_count",
                "long",
                f"The part of `{noun}_count` that earlier incremental audits have stored, and this run has not.",
                True,
            )
            for noun in ("batch", "record", "marker")
        ),
    ),
    ("segment_id",),
    since=(1, 0),
    history=OneRun.CONTINUED,
)

_DETAIL = (*(column.name for column in PLACE), "base_offset", "max_timestamp_ms", "detail")
_SMALL_KINDS = (GROUP_METADATA, SIDECAR, UNREADABLE)
IN_DETAIL = {
    table.name: tuple(name for name in table.names if name not in _DETAIL) for table in _SMALL_KINDS
}
"""The columns that are filled from `detail` when a row of that kind is written."""
_FURTHER = {
    column.name: column._replace(nullable=True)
    for table in _SMALL_KINDS
    for column in table.columns
    if column.name not in _ENTRY_BY_NAME
}


def _explain_by_kind(column: Column) -> Column:
    """Gives a column of `ENTRY` the meaning that it has in each table."""
    kinds_by_doc: dict[str, list[str]] = {}
    for table in (BATCH, TXN_STATE, OFFSET_COMMIT, *_SMALL_KINDS):
        for own in table.columns:
            if own.name == column.name:
                kinds_by_doc.setdefault(own.doc, []).append(table.name)
    meanings = (f"{', '.join(kinds)}: {doc}" for doc, kinds in kinds_by_doc.items())
    return column._replace(doc=" ".join(meanings) or column.doc)


ENTRY = ENTRY._replace(
    columns=tuple(map(_explain_by_kind, (*ENTRY.columns, *_FURTHER.values()))),
    parts=(
        *((table.name, table.names) for table in (BATCH, BATCH_SUMMARY, TXN_STATE, OFFSET_COMMIT)),
        *((kind, (*_DETAIL, *names)) for kind, names in IN_DETAIL.items()),
        ("scan", _DETAIL),
    ),
)

TABLES = (
    BATCH,
    BATCH_SUMMARY,
    TXN_STATE,
    OFFSET_COMMIT,
    GROUP_METADATA,
    SIDECAR,
    UNREADABLE,
    SEGMENT,
)
