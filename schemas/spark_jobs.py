"""Silver: where each declared Spark job stands in its input."""

from enum import StrEnum

from schemas.table import KEY_OF_INPUT, Column, OneRun, Table


class JobStatus(StrEnum):
    """The values of `silver.spark_job.status`."""

    WITHIN_LOG = "within_log"
    AFTER_COPY = "after_copy"
    OVERTAKEN = "overtaken"
    MAY_BE_OVERTAKEN = "may_be_overtaken"
    BEYOND_END = "beyond_end"
    MAY_BE_BEYOND_END = "may_be_beyond_end"
    RECREATED = "recreated"
    WENT_BACK = "went_back"
    NOT_COPIED = "not_copied"
    UNREADABLE = "unreadable"


STATUS_TEXTS = {
    JobStatus.WITHIN_LOG: "the job's offset is within the log",
    JobStatus.AFTER_COPY: "the job has read on since the log was copied",
    JobStatus.OVERTAKEN: "the job's offset is below the start of the log",
    JobStatus.MAY_BE_OVERTAKEN: "the job's offset is below the start of the log, but a batch that is still running "
    "may have read the records in time. Audit again when it has finished",
    JobStatus.BEYOND_END: "the job's offset is beyond the end of the log",
    JobStatus.MAY_BE_BEYOND_END: "the job's offset is beyond the end of the copied log, but that copy may be older. "
    "Audit the running cluster, or a new copy with --copy-started. If you copy a checkpoint, keep the times of its "
    "files",
    JobStatus.RECREATED: "the topic was created after the job had reached its offset",
    JobStatus.WENT_BACK: "the job's last batch ends below the offset at which it begins. Either an open transaction "
    "held the last stable offset there when the job was changed to read_committed, or the log was replaced or "
    "truncated",
    JobStatus.NOT_COPIED: "the copy lacks the partition, or the part of it where the job stands",
    JobStatus.UNREADABLE: "the checkpoint could not be read",
}

SPARK_JOB = Table(
    "silver",
    "spark_job",
    "One row for each partition in a declared checkpoint, compared with the newest copy. A checkpoint that could "
    "not be read has one row without a topic.",
    (
        Column("copy", "int", "The number of the copy of the cluster."),
        Column("group_id", "string", "The path of the checkpoint, which stands for a group."),
        Column(
            "status",
            "string",
            " ".join(f"`{status}`: {text}." for status, text in STATUS_TEXTS.items()),
        ),
        Column("problem", "string", "Why the checkpoint could not be read.", True),
        Column("query_id", "string", "It changes when the checkpoint is deleted.", True),
        Column("topic", "string", "Input topic.", True),
        Column("partition", "int", "Input partition.", True),
        Column("start_offset", "long", "Where the query began.", True),
        Column("committed_offset", "long", "Where a restart would continue.", True),
        Column("batch_id", "long", "The last finished batch.", True),
        Column("batch_ms", "long", "When that batch began.", True),
        Column("planned_offset", "long", "The end of a batch that runs or has failed.", True),
        Column("log_start_offset", "long", "The start of the log.", True),
        Column("log_end_offset", "long", "The end of the copied log.", True),
        Column("record_count", "long", "The readable records that the job has passed.", True),
        Column("is_exact", "boolean", "Whether all of those could be counted.", True),
        Column("lag_count", "long", "The readable records that are left, if known.", True),
        Column(
            "steps",
            "array<struct<first_batch_id:long,batch_id:long,from_offset:long,to_offset:long,"
            "is_from_other_log:boolean>>",
            "The finished batches that have changed the job's offset, as far as the checkpoint has them. An offset is "
            "null if the job had none. `first_batch_id` is lower than `batch_id` if the checkpoint lacks the batches "
            "between them. `is_from_other_log` says that the log was later truncated or created again.",
            True,
        ),
        Column(
            "reached_offset",
            "long",
            "If the job has gone back and is still behind, the highest offset that it had reached.",
            True,
        ),
        Column(
            "dropped_partitions",
            "array<struct<topic:string,partition:int,batch_id:long,offset:long>>",
            "The copied partitions that the job no longer reads, with the first batch that lacks them and their last "
            "offset. The first partition has them all.",
            True,
        ),
    ),
    ("group_id", "topic", "partition"),
    since=(1, 3),
    history=OneRun.INDEPENDENT,
    why_key_unchecked=KEY_OF_INPUT,
)
