"""Where the offset of a Spark job went back or was lost between two finished batches, and what follows from that."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pipeline.answers.answer import Cause, Fact, Part, Word, decide, weigh
from pipeline.answers.copy_tables import CopyTables
from pipeline.applications.by_position.spark_jobs.job_positions import JobPosition
from pipeline.applications.by_position.spark_jobs.micro_batches import BatchStep
from pipeline.applications.by_position.spark_jobs.rewinds import advise_against_repeats
from pipeline.model.advice import Step
from pipeline.model.query import build_row
from pipeline.model.text import format_count, format_offsets
from pipeline.report.words import MAX_NAMED, Row, join_some


class _Rewind(NamedTuple):
    position: JobPosition
    step: BatchStep
    is_at_stable_offset: bool

    @property
    def is_ahead(self) -> bool:
        """Whether the job has yet to read some of its offsets again."""
        position = self.position
        is_below = (position.committed_offset or 0) < (self.step.from_offset or 0)
        return bool(position.reached_offset) and is_below and not self.step.is_from_other_log


_LOWER_OFFSET_CAUSES: tuple[Cause[_Rewind], ...] = (
    Cause(
        "stable_offset",
        "With kafka.isolation.level=read_committed, Spark takes the last stable offset for the end of the log. The "
        "job had passed an open transaction before it got that option, and failOnDataLoss=false let it go back.",
        condition=lambda rewind: decide(proven=rewind.is_at_stable_offset),
    ),
    Cause(
        "outdated_end",
        "A broker gave Spark an outdated end of the log, and failOnDataLoss=false let the job go back to it.",
    ),
    Cause("other_log", "The log was truncated or created again, and has grown since."),
    Cause("edited", "Someone edited the checkpoint, or renamed the source of the query."),
)
_CHECK_OPEN_RECORDS = Step(
    "The job has already read records of the open transaction. If that transaction is aborted, they are wrongly in "
    "the job's output. So when it has ended, audit again with that output in the declaration.",
    kind="check_open_records",
)
_NO_OFFSET_CAUSES: tuple[Cause[_Rewind], ...] = (
    Cause(
        "no_partitions",
        "Kafka gave Spark no partitions for a moment, and Spark recorded that as the end of the batch. Spark's issue "
        "tracker has this defect as SPARK-41375.",
    ),
    Cause("unsubscribed", "The job's subscription did not include the partition at that time."),
    Cause("other_log", "The topic was deleted and created again."),
)


def describe_job_rewinds(copy: CopyTables, rows: Sequence[Row]) -> Iterator[Part]:
    """Takes the rows of one job in `silver.spark_job`. Begins with the records that it is about to read again."""
    positions = [build_row(JobPosition, row) for row in rows]
    rewinds = [
        _Rewind(position, step, _is_stable_offset(copy, position, step))
        for position in positions
        for step in reversed(position.steps or [])
        if step.is_rewind
    ]
    rewinds.sort(key=lambda rewind: not rewind.is_ahead)
    for rewind in rewinds[:MAX_NAMED]:
        yield from _describe(rewind)
    if rest := rewinds[MAX_NAMED:]:
        text = (
            f"The column steps of silver.spark_job has {format_count(len(rest), 'more such case')}."
        )
        yield Fact(Word.WARNING, text)
    if behind := [position for position in positions if position.reached_offset]:
        yield from advise_against_repeats(behind)
    if any(rewind.is_at_stable_offset for rewind in rewinds):
        yield _CHECK_OPEN_RECORDS


def _is_stable_offset(copy: CopyTables, position: JobPosition, step: BatchStep) -> bool:
    blocker = copy.blockers.get((position.key.topic, position.key.partition))
    return blocker is not None and blocker["last_stable_offset"] == step.to_offset


def _describe(rewind: _Rewind) -> Iterator[Part]:
    position, step, _ = rewind
    text = step.describe_rewind(position.partition_name)
    if step.is_from_other_log:
        text += (
            " The higher offset is not of the present log, which was truncated or created again."
        )
        if step.to_offset:
            text += f" The job may have skipped new records below offset {step.to_offset}."
        yield Fact(Word.WARNING, text, "other_log")
        return
    last = (step.from_offset or 0) - 1
    has_passed = (position.committed_offset or 0) > last
    if step.to_offset is None:
        text += " Spark reads a partition without an offset from the start of its log."
    lead = "The job" if rewind.is_at_stable_offset else "If this is still the same log, the job"
    if rewind.is_ahead:
        offsets = format_offsets([(position.committed_offset or 0, last)])
        text += f" {lead} will read {offsets} again."
    elif has_passed and step.to_offset is not None:
        text += f" {lead} has since passed {format_offsets([(step.to_offset, last)])} again."
    elif has_passed and not position.has_lost_offset:
        text += f" {lead} has read again what was left up to offset {last}."
    yield Fact(Word.WARNING, text, "will_repeat" if rewind.is_ahead else "went_back")
    if step.to_offset is None:
        yield weigh("the job lost its offset", _NO_OFFSET_CAUSES, rewind)
    else:
        yield weigh("the job's offset went back", _LOWER_OFFSET_CAUSES, rewind)


def describe_dropped(rows: Sequence[Row]) -> Iterator[Fact]:
    """Names the partitions that have left the checkpoint. That is normal after a change of the subscription."""
    names = [
        f"{dropped['topic']}-{dropped['partition']} (at offset {dropped['offset']} until batch {dropped['batch_id']})"
        for row in rows
        for dropped in row["dropped_partitions"] or ()
    ]
    if names:
        text = (
            f"The checkpoint no longer has {join_some(names)}. If the job gets such a partition back, it reads it "
            "from the start of its log again."
        )
        yield Fact("Dropped", text, "dropped")
