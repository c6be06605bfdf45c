"""Where a Spark job stands in each partition. Its view follows this answer, with the findings and the doubts."""

from __future__ import annotations

from collections.abc import Iterator

from pipeline.answers.answer import Aside, Fact, Part, Word
from pipeline.answers.consumers.stable_ends import explain_backward_batch
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.logs.partitions import MAX_PARTITIONS
from pipeline.model.text import format_count, format_utc
from pipeline.report.words import Row, join_some, name_partition
from schemas.spark_jobs import STATUS_TEXTS, JobStatus

_ORDINARY = (JobStatus.WITHIN_LOG, JobStatus.AFTER_COPY)
_LABELS = {
    JobStatus.OVERTAKEN: Word.REMOVED,
    JobStatus.BEYOND_END: Word.WARNING,
    JobStatus.RECREATED: Word.WARNING,
}


def answer_spark_job(copy: CopyTables, checkpoint: str) -> Iterator[Part]:
    """Begins with the partitions in which the job is outside the log."""
    rows = sorted(
        (row for row in copy.job_positions if row["group_id"] == checkpoint and row["topic"]),
        key=lambda row: (row["status"] in _ORDINARY, row["topic"], row["partition"]),
    )
    if not rows:
        return
    for status in dict.fromkeys(row["status"] for row in rows if row["status"] not in _ORDINARY):
        names = join_some([name_partition(row) for row in rows if row["status"] == status])
        yield Fact(
            _LABELS.get(status, Word.UNKNOWN), f"In {names}, {STATUS_TEXTS[status]}.", status
        )
    yield from explain_backward_batch(copy, rows)
    yield _describe_batch(rows)
    yield from (Fact("Partition", _describe_position(row)) for row in rows[:MAX_PARTITIONS])
    if rest := rows[MAX_PARTITIONS:]:
        yield Fact("", f"... and {len(rest):,} more in silver.spark_job.")
    yield from _warn_of_unlisted_partitions(copy, rows)


def _describe_batch(rows: list[Row]) -> Fact:
    batch_id = rows[0]["batch_id"]
    text = "The job has not finished a batch."
    if batch_id is not None:
        text = f"The job has finished batch {batch_id}, which began at {format_utc(rows[0]['batch_ms'])}."
    if any(row["planned_offset"] is not None for row in rows):
        text += " The next one is running or has failed."
    return Fact("Batch", text)


def _warn_of_unlisted_partitions(copy: CopyTables, rows: list[Row]) -> Iterator[Fact]:
    topics = {row["topic"] for row in rows}
    copied = {(topic, partition) for topic, partition in copy.partitions if topic in topics}
    listed = {(row["topic"], row["partition"]) for row in rows}
    if others := sorted(copied - listed):
        names = join_some([name_partition(copy.partitions[key]) for key in others])
        text = f"The checkpoint has no offset for {names}. The lag does not include those records."
        yield Fact(Aside.WARNING, text, "no_offset")


def _describe_position(row: Row) -> str:
    text = f"{name_partition(row)}: checkpoint at offset {row['committed_offset']}"
    if row["log_end_offset"] is not None:
        text += f", log start {row['log_start_offset']}, log end {row['log_end_offset']}"
    if row["status"] == JobStatus.AFTER_COPY:
        return f"{text}. {STATUS_TEXTS[JobStatus.AFTER_COPY].capitalize()}."
    if row["lag_count"] is None:
        return f"{text}. Its lag is unknown."
    return f"{text}. Left to read: {format_count(row['lag_count'], 'readable record')}."
