"""What runs have read of each log, and what later leaders no longer have of it."""

from enum import StrEnum

from schemas.table import Column, OneRun, Table


class TruncationStatus(StrEnum):
    """The values of `silver.truncation.status`."""

    CONFIRMED = "confirmed"
    UNCONFIRMED = "unconfirmed"
    OLDER_COPY = "older_copy"


LOG_OUTLINE = Table(
    "silver",
    "log_outline",
    "The leader epochs of each log, as far as any run has read it. Each run writes all rows again, also for the "
    "partitions that it lacks, so they outlive `keep_runs`.",
    (
        Column("topic", "string", "Topic."),
        Column("topic_id", "string", "Topic id.", True),
        Column("partition", "int", "Partition."),
        Column("read_by", "string", "The newest run that has read the log up to `end_offset`."),
        Column("copied_ms", "long", "When the copy of that run was made. It is 0 if unknown."),
        Column("start_offset", "long", "The broker had deleted the records below this offset."),
        Column("end_offset", "long", "The offset after the last batch."),
        Column(
            "high_watermark",
            "long",
            "The high watermark, but at most `end_offset`. Without a checkpoint, it is `end_offset`.",
        ),
        Column(
            "replicated_offset",
            "long",
            "The same, without a checkpoint that is absent or was copied after the log.",
        ),
        Column("has_markers", "boolean", "Whether the log may have had a transaction marker."),
        Column(
            "epochs",
            "array<struct<leader_epoch:int,first_offset:long,last_offset:long>>",
            "The known offsets of each leader epoch.",
        ),
    ),
    ("topic", "topic_id", "partition", "read_by"),
    since=(1, 5),
    history=OneRun.INDEPENDENT,
    why_unchecked="Only the next run reads it.",
    is_documented=False,
)

TRUNCATION = Table(
    "silver",
    "truncation",
    "One row for each log that [contradicts what an earlier run has read](../reference/truncation.md). Only the "
    "run that confirms a truncation has its row. The finding lasts longer.",
    (
        Column("replica_id", "long", "The replica of this run that knows the newest leader epoch."),
        Column("read_by", "string", "The newest run that has read all of the earlier log."),
        Column(
            "status",
            "string",
            "confirmed: a later leader has truncated the log. unconfirmed: the replica may be out of sync. "
            "older_copy: the earlier run has read a later state of the log.",
            accepted=tuple(status.value for status in TruncationStatus),
        ),
        Column("first_offset", "long", "From this offset on, the two logs share no record."),
        Column(
            "high_watermark", "long", "How far the earlier log was read below its high watermark."
        ),
        Column(
            "replicated_offset",
            "long",
            "The same, without a checkpoint that was absent or may have been copied after the log.",
        ),
        Column("earlier_epoch", "int", "The newest leader epoch that the earlier log knew."),
        Column("leader_epoch", "int", "The newest leader epoch that this replica knows."),
        Column(
            "losses",
            "array<struct<first_offset:long,last_offset:long,record_count:long,is_exact:boolean,"
            "is_certain:boolean,producer_ids:array<long>,first_ms:long,last_ms:long>>",
            "For a confirmed truncation, the lost records with their first producers and their timestamps. Without "
            "`is_certain`, a range may have held only markers and aborted records.",
        ),
    ),
    ("replica_id", "read_by"),
    since=(1, 5),
    history=OneRun.INDEPENDENT,
)

TABLES = (TRUNCATION, LOG_OUTLINE)
