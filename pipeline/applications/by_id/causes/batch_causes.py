"""Finds the micro-batches in which a Spark job passed the records of a finding."""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.by_position.spark_jobs.job_positions import POSITIONS, JobPosition
from pipeline.applications.by_position.spark_jobs.micro_batches import BatchStep
from pipeline.model.affected_range import AffectedRange
from pipeline.model.delivery import Delivery
from pipeline.model.grouping import group_rows, merge_spans
from pipeline.model.text import join_first
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.facts import Facts
from schemas.gold import Effect

_MAX_NAMED = 3


class Rewind(NamedTuple):
    """A batch after which the job read records of a finding again."""

    step: BatchStep
    partition_name: str


class BatchesAtRanges(NamedTuple):
    """What a checkpoint says about the records of a finding.

    Attributes:
        batch_ids: The batches that passed some of them. After a rewind, only those that did so again.
        has_all: These batches passed every one of them.
        rewind: An example, if the job went back and passed some of them again.
        has_only_rewinds: That holds for every one of them.
    """

    batch_ids: Sequence[range] = ()
    has_all: bool = False
    rewind: Rewind | None = None
    has_only_rewinds: bool = False

    def summarise(self) -> str:
        """Returns a part of the finding's title, or an empty text."""
        if self.rewind:
            return f"its offset went back in {self.rewind.step.batch_name}"
        return f"it passed that input in {self._name_batches()}" if self.has_all else ""

    def describe(self) -> Iterator[str]:
        """Yields sentences for the finding's explanation."""
        if self.rewind:
            yield self.rewind.step.describe_rewind(self.rewind.partition_name)
        if self.batch_ids:
            records = "these records" if self.has_all else "at least some of these records"
            again = " again" if self.has_only_rewinds else ""
            yield f"According to its checkpoint, the job passed {records}{again} in {self._name_batches()}."

    def _name_batches(self) -> str:
        names = [
            f"batch {ids.start}" if len(ids) == 1 else f"the batches {ids.start} to {ids[-1]}"
            for ids in self.batch_ids
        ]
        return join_first(names, _MAX_NAMED)


def find_batches(
    facts: Facts,
    entry: DeclaredApplication,
    rows: Sequence[Delivery],
    spans: Sequence[AffectedRange],
) -> BatchesAtRanges:
    """Takes the rows of a pipeline and the input ranges of one finding, and returns the batches at those ranges."""
    if not (entry.checkpoint and spans) or spans[0].effect is Effect.REMOVED:
        return BatchesAtRanges()
    # Without the metadata log, nothing shows which batches were of the former topic.
    recreated = {row.topic for row in rows if row.topic_generation}
    exact = group_rows(
        (span for span in spans if span.is_exact and span.topic not in recreated),
        attrgetter("topic", "partition"),
    )
    positions = [
        row
        for row in facts.select(POSITIONS)
        if row.group_id == entry.name and (row.topic, row.partition) in exact
    ]
    batch_ids: set[range] = set()
    rewinds = []
    covered_count = rewound_count = 0
    for position in sorted(positions, key=attrgetter("key")):
        own = sorted(exact[position.topic, position.partition])
        steps = _list_present_steps(position)
        if spans[0].effect is Effect.REPEATED and (rewind := _find_rewind(steps, own)):
            rewinds.append(Rewind(rewind, position.partition_name))
            undone = [
                range(step.to_offset or 0, step.from_offset or 0)
                for step in steps
                if step.is_rewind
            ]
            rewound_count += _count_covered(undone, own)
            steps = steps[steps.index(rewind) + 1 :]
        passing = [step for step in steps if _overlaps(step.offsets, own)]
        batch_ids.update(range(step.first_batch_id, step.batch_id + 1) for step in passing)
        covered_count += _count_covered([step.offsets for step in passing], own)
    return BatchesAtRanges(
        sorted(batch_ids, key=attrgetter("start")),
        has_all=covered_count == len(spans),
        rewind=next(iter(rewinds), None),
        has_only_rewinds=rewound_count == len(spans),
    )


def _list_present_steps(position: JobPosition) -> list[BatchStep]:
    """Returns the steps in the present log. An unfinished batch counts, because it may have written its output."""
    if not position.is_in_copied_log:
        return []
    steps = [step for step in position.steps or () if not step.is_from_other_log]
    if (position.planned_offset or 0) > (position.committed_offset or 0):
        batch_id = 0 if position.batch_id is None else position.batch_id + 1
        steps.append(
            BatchStep(batch_id, batch_id, position.committed_offset, position.planned_offset)
        )
    return steps


def _find_rewind(steps: Sequence[BatchStep], spans: Sequence[AffectedRange]) -> BatchStep | None:
    """Returns the first step that went back over records of the ranges, if a later one passed those again."""
    for number, step in enumerate(steps):
        if not step.is_rewind:
            continue
        for later in steps[number + 1 :]:
            start = max(step.to_offset or 0, later.offsets.start)
            if _overlaps(range(start, min(step.from_offset or 0, later.offsets.stop)), spans):
                return step
    return None


def _overlaps(offsets: range, spans: Sequence[AffectedRange]) -> bool:
    """The ranges are sorted, and do not overlap each other."""
    at = bisect_left(spans, offsets.start, key=attrgetter("last_offset"))
    return bool(offsets) and at < len(spans) and spans[at].first_offset < offsets.stop


def _count_covered(parts: Sequence[range], spans: Sequence[AffectedRange]) -> int:
    """Counts the ranges of which each offset is in one of the parts."""
    passed = [range(*span) for span in merge_spans((part.start, part.stop) for part in parts)]
    return sum(
        any(span.first_offset in offsets and span.last_offset in offsets for offsets in passed)
        for span in spans
    )
