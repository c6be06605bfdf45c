"""`spark_checkpoint`: the checkpoint of a Spark job points outside the log of its input.

Promise: A Structured Streaming query continues at the offsets of its last finished batch. It gets every record only if
the log still holds those offsets.

Rule: The audit reads each [declared checkpoint](../reference/application-checks.md#spark-checkpoints),
and compares its offsets with the logs.
* `overtaken`: An offset is below the start of the log. This is minor if the deleted offsets are so few that they may
  all have been markers or aborted records. It is not proven while a batch that covers them may still be running.
* `beyond_end`: An offset is beyond the end of the log. Either the job had reached it before the log was copied, or
  Spark has planned a batch with a lower end that cannot be a last stable offset. With read_committed, Spark takes that
  offset for the end of the log, so an open transaction can stop a job although the log is intact. Such a job is
  reported as not checked, and `show` gives the steps for its checkpoint.
* `recreated`: An offset is within the log, but the metadata log shows that the topic was created after the job's last
  batch began.

The finished batches are also compared with each other. If the job's offset went back or was lost, and the job is still
below it, the run cannot pass. `show` then says how to prevent the duplicates.

Normal: A running job is usually ahead of a copy, because the audit reads the checkpoint later than the logs. In
real-time mode, this also holds for a batch that began before the copy.

Refuted by: A job that reads another cluster, or that now uses another checkpoint.
"""

# Tests: `tests/applications/by_position/test_spark_jobs.py`.

from collections.abc import Iterator, Sequence
from operator import attrgetter

from pipeline.applications.by_count.inferred.deleted_input import classify_topics
from pipeline.applications.by_position.consumers.skips import divide_offsets
from pipeline.applications.by_position.spark_jobs.job_positions import POSITIONS, JobPosition
from pipeline.applications.by_position.spark_jobs.rewinds import list_rewind_doubts
from pipeline.applications.by_position.spark_jobs.spark_advice import AFTER_OTHER_LOG, AFTER_REMOVAL
from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.detect.common.detector import (
    ClassIdentity,
    ClassLifecycle,
    Detector,
    DetectorCoverage,
    DetectorLifecycle,
    DetectorReport,
    FindingClass,
    Repair,
)
from pipeline.model.advice import Advice
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import MAJOR, MINOR, PROVEN, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.keys import TopicKey
from pipeline.model.premises import Premise
from pipeline.model.text import format_count, plural, sanitise
from pipeline.settings.config import Config
from pipeline.silver.facts import Facts
from schemas.gold import Effect
from schemas.spark_jobs import STATUS_TEXTS, JobStatus

CODE = "spark_checkpoint"


def _has_new_start(facts: Facts, finding: Finding) -> bool:
    """A log that grows past the job's offset repairs nothing. It takes a checkpoint that began after the fault."""
    rows = list_own_positions(facts, finding)
    return bool(rows) and all(
        row.is_in_copied_log and row.query_id not in finding.instance_names for row in rows
    )


def list_own_positions(facts: Facts, finding: Finding) -> list[JobPosition]:
    return [
        row
        for row in _read_positions(facts)
        if (sanitise(row.group_id), row.topic) == (finding.group_id, finding.topic)
    ]


_UNTIL_NEW_START = Repair(_has_new_start, "declare the job's new checkpoint, and audit again")
OVERTAKEN = FindingClass(
    CODE,
    "overtaken",
    (MAJOR, MINOR),
    PROVEN,
    "Input was deleted before the job had finished it.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=Advice(*AFTER_REMOVAL),
)
RECREATED = FindingClass(
    CODE,
    "recreated",
    (MAJOR,),
    PROVEN,
    "The job's offset belongs to an earlier topic of that name.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=Advice(*AFTER_OTHER_LOG),
    lifecycle=ClassLifecycle(lifetime=_UNTIL_NEW_START),
)
BEYOND_END = FindingClass(
    CODE,
    "beyond_end",
    (MAJOR,),
    PROVEN,
    "The job's offset is beyond the end of the log.",
    rests_on=(Premise.LOG_END, Premise.PARTITION_NAME, Premise.COPY_AFTER_EVENT),
    advice=Advice(*AFTER_OTHER_LOG),
    identity=ClassIdentity(replaced_by=[RECREATED]),
    lifecycle=ClassLifecycle(lifetime=_UNTIL_NEW_START),
)
CLASSES = (OVERTAKEN, BEYOND_END, RECREATED)
_UNCHECKED = (
    JobStatus.MAY_BE_OVERTAKEN,
    JobStatus.MAY_BE_BEYOND_END,
    JobStatus.WENT_BACK,
    JobStatus.NOT_COPIED,
    JobStatus.UNREADABLE,
)


def _has_jobs(facts: Facts) -> bool:
    return any(entry.checkpoint for entry in facts.config.applications)


def _read_positions(facts: Facts) -> list[JobPosition]:
    rows = facts.select(POSITIONS) if _has_jobs(facts) else ()
    return sorted(rows, key=attrgetter("group_id", "key"))


def find(facts: Facts) -> Iterator[Finding]:
    """The findings have no time, because their state lasts, and a selection by time must not hide it."""
    by_status = group_rows(_read_positions(facts), attrgetter("status"))
    behind = by_status[JobStatus.OVERTAKEN] + by_status[JobStatus.MAY_BE_OVERTAKEN]
    kinds = classify_topics(facts, [TopicKey(row.copy, row.key.topic) for row in behind])
    for row in behind:
        yield _describe_overtaken(row, *kinds[TopicKey(row.copy, row.key.topic)])
    ahead = by_status[JobStatus.BEYOND_END] + by_status[JobStatus.RECREATED]
    yield from map(_describe_other_log, group_rows(ahead, attrgetter("group_id", "topic")).values())


def _describe_overtaken(row: JobPosition, are_records: bool, unreadable_run: int) -> Finding:
    offset = row.committed_offset or 0
    start = row.log_start_offset or 0
    gap = start - offset
    is_unread = (row.planned_offset or 0) <= offset
    record_count = gap if are_records else None
    explanation = (
        f"The checkpoint {row.group_id} is at offset {offset} of {row.partition_name}, but retention or "
        f"DeleteRecords has moved the start of the log to {start}. {divide_offsets(offset, start, start)}"
    )
    if not are_records:
        explanation += (
            " Some offsets may have been markers, aborted records or gaps from compaction."
        )
    if not is_unread:
        explanation += (
            " The job has an unfinished batch, which may have written some of the records."
        )
    return Finding(
        copy=row.copy,
        label=OVERTAKEN.name,
        severity=MAJOR if gap > unreadable_run else MINOR,
        assumes=Assumption.NO_RUNNING_BATCH.unless(row.status == JobStatus.OVERTAKEN),
        title=f"{format_count(gap, 'record' if are_records else 'offset')} of {row.partition_name} "
        f"{plural(gap, 'was', 'were')} deleted before the Spark job had finished "
        f"{plural(gap, 'it', 'them')}",
        explanation=explanation,
        group_id=row.group_id,
        topic=row.topic,
        partition=row.partition,
        first_offset=offset,
        last_offset=start - 1,
        record_count=record_count,
        ranges=[
            AffectedRange(
                row.key.topic,
                row.key.partition,
                offset,
                start - 1,
                Effect.LOST,
                record_count,
                is_unread,
            )
        ],
    )


def _describe_other_log(rows: Sequence[JobPosition]) -> Finding:
    row = rows[0]
    title = f"The Spark job is at offset {row.committed_offset} of {row.partition_name}, but "
    if row.status == JobStatus.BEYOND_END:
        title += f"the log ends at {row.log_end_offset}"
    else:
        title += "the topic has since been created again"
    if rows[-1].status == JobStatus.RECREATED:
        cause = "The metadata log shows that the topic was created after the job's last batch."
    else:
        cause = (
            "The topic may have been deleted and created again, the log may have been truncated, or the offsets may "
            "belong to another cluster."
        )
    explanation = (
        f"The checkpoint does not fit the log in {format_count(len(rows), 'partition')} of {row.topic}. {cause} "
        "With this checkpoint, the job either fails, or skips the new records below the offset at which it continues."
    )
    return Finding(
        copy=row.copy,
        label=str(row.status),
        title=title,
        explanation=explanation,
        group_id=row.group_id,
        topic=row.topic,
        instance_names=(row.query_id or "",),
    )


def _list_doubts(facts: Facts) -> Iterator[Doubt]:
    yield from list_rewind_doubts(facts.config, _read_positions(facts))
    unchecked = (row for row in _read_positions(facts) if row.status in _UNCHECKED)
    for (name, status), rows in group_rows(unchecked, attrgetter("group_id", "status")).items():
        if problem := rows[0].problem:
            message = f"the checkpoint {name} was not checked: {problem}"
        else:
            more = f" and {len(rows) - 1:,} more" if rows[1:] else ""
            message = f"the Spark job {name} was not checked in {rows[0].partition_name}{more}: {STATUS_TEXTS[status]}"
        yield Doubt(DoubtKind.UNCOUNTED_APPLICATION, sanitise(message), group_id=sanitise(name))


def _get_declaration(config: Config, finding: Finding) -> str | None:
    """Settings without any application may be those of another audit, so they withdraw nothing."""
    if not config.applications:
        return None
    is_declared = any(sanitise(entry.name) == finding.group_id for entry in config.applications)
    return "checkpoint" if is_declared else ""


DETECTOR = Detector(
    CODE,
    (),
    find,
    refuted_by="a job that reads another cluster, or that now uses another checkpoint",
    classes=CLASSES,
    is_about_applications=True,
    lifecycle=DetectorLifecycle(get_declaration=_get_declaration),
    coverage=DetectorCoverage(
        explain_skip=lambda facts: (
            None if _has_jobs(facts) else "needs the setting applications with a checkpoint"
        ),
        list_doubts=_list_doubts,
    ),
    report=DetectorReport(get_cause_key=attrgetter("label", "group_id", "topic")),
)
