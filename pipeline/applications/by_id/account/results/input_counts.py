"""Puts each readable input record of a pipeline into exactly one count.

No count is the remainder of the others. So the gate can hold their sum against the headers of the batches.

    covered_offset      first read      first due       end of the log
    |   unchecked       |   early       |   what the comparison says   |

Before the first due offset, the records that earlier runs have compared are neither unchecked nor early.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from itertools import chain
from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account.pipelines.judgement import PipelineJudgement
from pipeline.applications.by_id.account.results.compared_ranges import list_outside, select_inside
from pipeline.applications.by_id.fates import ComparisonSign, Fate, InputFate, RecordFault
from pipeline.applications.by_id.read.tables.offsets import unite_requests
from pipeline.applications.by_id.read.topics.events import Zone, is_in_tombstone
from pipeline.applications.by_id.read.topics.header_counts import (
    HeaderCount,
    LogSpan,
    count_by_headers,
)
from pipeline.applications.by_id.read.topics.logs import Log
from pipeline.applications.by_id.request import LogWindow, RecordNeed
from pipeline.model.delivery import ComparedRange
from pipeline.model.keys import Partition
from pipeline.silver.run import ActiveRun
from pipeline.spark.unions import unite
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas.delivery import InputCount

_DEAD_LETTER = "dead_letter"
_BOUNDS = (
    "request int, topic string, partition int, read_start bigint, due_start bigint, due_end bigint, "
    "earlier array<struct<start_offset:bigint,end_offset:bigint>>"
)
_COUNT_OF_NEED: dict[str, InputCount] = {
    RecordNeed.EXCLUDED: InputCount.EXCLUDED,
    RecordNeed.SUPERSEDED: InputCount.REPLACED,
    RecordNeed.UNKNOWN: InputCount.UNCHECKED,
}


class InputTally(NamedTuple):
    """One input partition. `silver.delivery` explains the first attributes.

    Attributes:
        is_due_compared: No due record is among the unchecked ones, unless its output may have been removed.
    """

    covered_offset: int
    readable_count: int | None
    counts: Counter[InputCount]
    is_due_compared: bool


class _NeedCount(NamedTuple):
    """`need` is a `RecordNeed`, or `_DEAD_LETTER`."""

    need: str
    zone: int
    is_tombstone: bool
    record_count: int


class _Spans(NamedTuple):
    """`early` is empty if the steps before the comparison have counted those records."""

    earlier: list[LogSpan]
    unread: list[LogSpan]
    early: list[LogSpan]
    rest: list[LogSpan]


class InputCounter:
    """Counts for all pipelines together: one query for the headers, and one if any of them selects its records."""

    def __init__(self, run: ActiveRun, judgements: Sequence[PipelineJudgement]) -> None:
        spans = {
            span
            for own in judgements
            for log, window in zip(own.windows.inputs, own.request.inputs, strict=True)
            for span in chain(*_divide_log(own, log, window))
        }
        self._headers = count_by_headers(run, spans)
        self._needs: dict[tuple[PipelineJudgement, Partition], list[_NeedCount]] = defaultdict(list)
        for judgement, key, row in _count_needs(run, judgements):
            self._needs[judgement, key].append(row)

    def count(self, judgement: PipelineJudgement, log: Log, window: LogWindow) -> InputTally:
        spans = _divide_log(judgement, log, window)
        earlier, unread, early, rest = headers = list(map(self._add_up, spans))
        counts = _count_compared(judgement, log.key)
        excused_earlier = min(judgement.count_excused_earlier(log.key), earlier.record_count)
        counts[InputCount.EARLIER] = earlier.record_count - excused_earlier
        counts[InputCount.BEFORE_START] += early.record_count
        if not judgement.windows.entry.reads_input:
            counts[InputCount.UNCHECKED] += rest.compacted_count
        _add_needs(counts, judgement, self._needs[judgement, log.key])
        is_due_compared = not counts[InputCount.UNCHECKED]
        counts[InputCount.UNCHECKED] += unread.record_count
        counts[InputCount.UNCHECKED] += excused_earlier + judgement.count_excused(log.key)
        if judgement.windows.timeline.is_output_cut:
            counts[InputCount.UNCHECKED] += counts.pop(InputCount.BEFORE_START, 0)
        readable_count = sum(header.record_count for header in headers)
        is_known = log.is_intact and all(header.is_exact for header in headers)
        if counts.total() < readable_count and self._may_have_shrunk(judgement, log):
            is_known = False
        covered = _find_covered(judgement, log, window)
        return InputTally(covered, readable_count if is_known else None, counts, is_due_compared)

    def _add_up(self, spans: Sequence[LogSpan]) -> HeaderCount:
        headers = [self._headers.get(span, HeaderCount()) for span in spans]
        return HeaderCount(
            record_count=sum(header.record_count for header in headers),
            compacted_count=sum(header.compacted_count for header in headers),
            is_exact=all(header.is_exact for header in headers),
        )

    def _may_have_shrunk(self, judgement: PipelineJudgement, log: Log) -> bool:
        """Whether records can have gone after their headers were read, and before their payloads were."""
        windows = judgement.windows
        facts = windows.logs.facts
        has_older_headers = facts.is_continued or not log.is_final
        return windows.entry.reads_input and bool(
            facts.plan.payload_readers
            or judgement.count(ComparisonSign.UNDECODED, log.key)
            or (log.may_be_compacted and has_older_headers)
        )


def _find_covered(judgement: PipelineJudgement, log: Log, window: LogWindow) -> int:
    return min(log.readable_start, window.read.start) if judgement.is_whole else window.read.start


def _list_earlier(judgement: PipelineJudgement, log: Log, window: LogWindow) -> list[ComparedRange]:
    """Returns the covered offsets that only earlier runs have compared."""
    ranges = judgement.windows.earlier.get_compared_ranges(log.key)
    return select_inside(ranges, range(_find_covered(judgement, log, window), window.due.start))


def _divide_log(judgement: PipelineJudgement, log: Log, window: LogWindow) -> _Spans:
    earlier = _list_earlier(judgement, log, window)

    def list_others(start: int, stop: int) -> list[LogSpan]:
        parts = list_outside(earlier, range(start, stop))
        return [LogSpan(log.replica_id, part.start, part.stop) for part in parts]

    first_read = window.read.start
    first_due = window.due.start
    if judgement.windows.selection:
        first_read = first_due = max(first_read, log.readable_start)
    return _Spans(
        earlier=[LogSpan(log.replica_id, *offsets) for offsets in earlier],
        unread=list_others(_find_covered(judgement, log, window), first_read),
        early=list_others(first_read, first_due),
        rest=list_others(first_due, log.end),
    )


def _count_compared(judgement: PipelineJudgement, key: Partition) -> Counter[InputCount]:
    fates: dict[InputCount, Fate] = {
        InputCount.MISSING: RecordFault.LOST,
        InputCount.PENDING: InputFate.PENDING,
        InputCount.DEAD_LETTER: InputFate.DEAD_LETTER,
        InputCount.BEFORE_START: InputFate.BEFORE_START,
        InputCount.REPLACED: InputFate.DUPLICATE,
        InputCount.DROPPED: InputFate.DROPPED,
        InputCount.UNCHECKED: InputFate.AMBIGUOUS,
    }
    counts = Counter({name: judgement.count(fate, key) for name, fate in fates.items()})
    counts[InputCount.ARRIVED] = judgement.count_arrived(key)
    counts[InputCount.MISSING] += judgement.unexcused_counts.get(key, 0)
    counts[InputCount.UNCHECKED] += judgement.count(InputFate.WITHOUT_ID, key)
    if name := _find_tombstone_count(judgement):
        counts[name] += judgement.count(InputFate.UNCHECKED, key)
    return counts


def _find_tombstone_count(judgement: PipelineJudgement) -> InputCount | None:
    """Returns where the due tombstones belong, if the comparison of ids only counts them."""
    entry = judgement.windows.entry
    if not (entry.by and entry.compares_ids):
        return None
    if entry.tombstones == "ignore":
        return InputCount.EXCLUDED
    return InputCount.UNCHECKED if entry.tables and not is_in_tombstone(entry.by.input) else None


def _add_needs(
    counts: Counter[InputCount], judgement: PipelineJudgement, needs: Sequence[_NeedCount]
) -> None:
    """Adds the records that the steps before the comparison have kept from it."""
    of_tombstones = _find_tombstone_count(judgement)
    early_letters = 0
    for need, zone, is_tombstone, count in needs:
        if name := _COUNT_OF_NEED.get(need):
            counts[name] += count
            if is_tombstone and of_tombstones and zone != Zone.EARLIER:
                counts[of_tombstones if zone == Zone.DUE else InputCount.PENDING] -= count
        elif zone == Zone.EARLIER and need == _DEAD_LETTER:
            early_letters += count
        elif zone == Zone.EARLIER:
            counts[InputCount.BEFORE_START] += count
    early_letters = min(early_letters, counts[InputCount.BEFORE_START])
    counts[InputCount.BEFORE_START] -= early_letters
    counts[InputCount.DEAD_LETTER] += early_letters


def _list_needs(judgement: PipelineJudgement) -> DataFrame | None:
    request = judgement.request
    frames = [] if request.needs is None else [request.needs]
    if (letters := request.dead_letters) is not None:
        frames.append(letters.selectExpr("*", f"'{_DEAD_LETTER}' AS need", "false AS is_tombstone"))
    return unite(frames) if frames else None


def _count_needs(
    run: ActiveRun, judgements: Sequence[PipelineJudgement]
) -> Iterator[tuple[PipelineJudgement, Partition, _NeedCount]]:
    needs = unite_requests(dict(enumerate(map(_list_needs, judgements))))
    if needs is None:
        return
    bounds = [
        (
            number,
            *window.key,
            window.read.start,
            window.due.start,
            window.due.stop,
            _list_earlier(judgement, log, window),
        )
        for number, judgement in enumerate(judgements)
        for log, window in zip(judgement.windows.inputs, judgement.request.inputs, strict=True)
    ]
    place = ["request", "topic", "partition"]
    zone = (
        f"if(offset < due_start, {Zone.EARLIER}, if(offset < due_end, {Zone.DUE}, {Zone.PENDING}))"
    )
    totals = (
        needs.join(F.broadcast(make_local_frame(run.spark, bounds, _BOUNDS)), place)
        .where("offset >= read_start")
        .where("NOT exists(earlier, own -> offset >= own.start_offset AND offset < own.end_offset)")
        .groupBy(*place, "need", F.expr(zone).alias("zone"), "is_tombstone")
        .count()
    )
    for number, topic, partition, *values in totals.collect():
        yield judgements[number], Partition(topic, partition), _NeedCount(*values)
