"""Decides for producers and pipelines alike what excuses a record that has no output.

An excuse needs evidence. The two kinds of declaration differ only in the evidence that they can give:

    The record may              Only if                                         Evidence
    have been removed           an output has lost an offset that can have      `list_removed`, `find_shortfall`
                                held it. Each offset excuses one record.
    be older than its topic     the topic's creation, or the application's      `sends/moments.py`,
    or its application          first commit, shows that                        `due/due_offsets.py`
    still arrive                it is not due, or an open transaction is the    `sends/moments.py`, `due/timeline.py`,
                                application's own. If it then leaves its        `open_outputs.py`,
                                source, a new output must be able to be it.     `count_unkept`
    be spelled otherwise        an output without a partner is alike. The       `payloads/identity.py`
                                loss is then reported, but not proven.

The files of the last column are in this folder, in `read` or in `match`. If a log is damaged or an id cannot be read,
that is no excuse but a doubt, and the run does not pass.

No excuse lets a declaration pass that has never decided a record (`doubt_undecided`).

For example, a topic is copied on Friday. Retention has removed 5,000 offsets of partition 0, all from before Monday.
Partition 1 is quiet. It has lost its only offset, and nothing dates that. So the records since Monday have an
allowance of 1, and all records together one of 5,001. If 20 records of Wednesday are missing, at least 19 are lost.

Tests: `tests/applications/by_id/pipelines/test_accounting.py`, `tests/property/accounting`.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import accumulate, pairwise
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.by_id.read.earlier import EarlierRun
from pipeline.applications.by_id.read.topics.hole_times import DatedHoles, Holes
from pipeline.applications.by_id.read.topics.logs import Log
from pipeline.model.keys import Partition
from pipeline.model.text import format_count, format_span, plural
from pipeline.replay.log_coverage import ALWAYS, NEVER
from pipeline.settings.applications import DeclaredApplication
from schemas.delivery import DeliveryObstacle

MAX_ALLOWANCES = 8
"""For a pipeline, each needs a query of its own."""


class RemovedOffsets(NamedTuple):
    """So many offsets of a topic are gone, and all of them were written before `until_ms`.

    Attributes:
        is_seen: They lie below the end that the earlier run saw.
        is_decided: They also lie below the first output that it has left undecided.
    """

    topic: str
    offset_count: int
    until_ms: int
    is_seen: bool = False
    is_decided: bool = False


class Allowance(NamedTuple):
    """Of the records that were written after `after_ms`, at most `excused_count` can have been removed."""

    after_ms: int
    excused_count: int


class Shortfall(NamedTuple):
    """`missing_count` records lack their output, which is more than an allowance excuses."""

    allowance: Allowance
    missing_count: int

    @property
    def lost_count(self) -> int:
        return self.missing_count - self.allowance.excused_count


def list_removed(
    logs: Sequence[Log],
    holes: Mapping[Partition, Holes],
    earlier: EarlierRun,
    *,
    copied_ms: int,
    date_first_records: Callable[[Sequence[Log]], Mapping[int, int]],
    date_holes: Callable[[Sequence[Log]], Mapping[int, Sequence[DatedHoles]]],
) -> list[RemovedOffsets]:
    """Returns what retention and the cleaner have taken from the output topics of a declaration.

    Args:
        date_first_records: Returns by replica id when the record at `Log.start` was written, where that is known.
        date_holes: Does the same for the holes from `Log.readable_start` up to there.
    """
    cleaned = [log for log in logs if sum(holes.get(log.key, ()))]
    cut = [log._replace(start=log.readable_start) for log in logs if log.readable_start]
    removed: list[RemovedOffsets] = []
    first_ms = date_first_records(cut)
    for log in cut:
        removed += _list_deleted(log, earlier, copied_ms, first_ms.get(log.replica_id))
    first_ms = date_first_records(cleaned)
    unseen_parts = [
        log._replace(readable_start=max(log.readable_start, earlier.get_borders(log).seen_end))
        for log in cleaned
        if holes[log.key].unseen_count and log.is_intact and log.replica_id in first_ms
    ]
    dated = date_holes(unseen_parts)
    for log in cleaned:
        own, kept_ms = holes[log.key], first_ms.get(log.replica_id)
        seen_part = log._replace(start=min(log.start, earlier.get_borders(log).seen_end))
        seen_ms = earlier.date_cut(seen_part, copied_ms, kept_ms)
        cleaned_ms = earlier.date_cut(log, copied_ms, kept_ms)
        removed += [
            RemovedOffsets(log.topic, own.decided_count, seen_ms, is_seen=True, is_decided=True),
            RemovedOffsets(log.topic, own.seen_count, seen_ms, is_seen=True),
            *_list_unseen(log, own.unseen_count, cleaned_ms, dated.get(log.replica_id, ())),
        ]
    return [own for own in removed if own.offset_count]


def _list_unseen(
    log: Log, hole_count: int, cleaned_ms: int, dated: Sequence[DatedHoles]
) -> Iterator[RemovedOffsets]:
    """A hole that the headers do not date was written before the cleaner's checkpoint."""
    dated_count = sum(own.hole_count for own in dated)
    if dated_count <= hole_count:
        hole_count -= dated_count
        for own in dated:
            yield RemovedOffsets(log.topic, own.hole_count, min(own.until_ms, cleaned_ms))
    yield RemovedOffsets(log.topic, hole_count, cleaned_ms)


def _list_deleted(
    log: Log, earlier: EarlierRun, copied_ms: int, first_kept_ms: int | None
) -> Iterator[RemovedOffsets]:
    """Divides the offsets below the start of a log at the start and the borders that it had in the earlier run."""
    state = earlier.outputs.get(log.key)
    decided_end, seen_end = earlier.get_borders(log)
    borders = sorted((state.start_offset, decided_end, seen_end)) if state else ()
    for start, end in pairwise([0, *(min(border, log.start) for border in borders), log.start]):
        until_ms = earlier.date_cut(log._replace(start=end), copied_ms, first_kept_ms)
        yield RemovedOffsets(log.topic, end - start, until_ms, end <= seen_end, end <= decided_end)


def leave_out_decided(
    removed: Iterable[RemovedOffsets], undecided_count: int | None
) -> list[RemovedOffsets]:
    """An offset that an earlier run has seen excuses no other record than its own.

    Args:
        undecided_count: At most so many of the offsets with `is_decided` belong to records that the run has not
            decided, for example because they were gone already. None means that any of them can.
    """
    if undecided_count is None:
        return list(removed)
    left = []
    for own in sorted(removed, key=attrgetter("until_ms"), reverse=True):
        if own.is_decided:
            own = own._replace(offset_count=min(own.offset_count, undecided_count))
            undecided_count -= own.offset_count
        if own.offset_count:
            left.append(own)
    return left


def list_allowances(
    removed: Sequence[RemovedOffsets], missing_count: int = ALWAYS
) -> list[Allowance]:
    """Returns them from the newest to the oldest. The first excuses nothing, and the last covers all records.

    Between them, it chooses those that reach furthest back beyond the one before. It leaves out those that excuse
    `missing_count` records or more.
    """
    counts: Counter[int] = Counter()
    for own in removed:
        counts[own.until_ms] += own.offset_count
    times = sorted(counts.keys() | {NEVER}, reverse=True)
    totals = accumulate((counts[time_ms] for time_ms in times), initial=0)
    useful = [own for own in map(Allowance, times, totals) if own.excused_count < missing_count]
    steps = sorted(pairwise(useful), key=lambda step: step[1].after_ms - step[0].after_ms)
    chosen = {*useful[:1], *(older for _, older in steps[: MAX_ALLOWANCES - 1])}
    return sorted(chosen, reverse=True)


def find_shortfall(missing_counts: Mapping[Allowance, int]) -> Shortfall | None:
    """Takes the number of missing records that each allowance covers. Returns the largest loss that they prove.

    Of two equal losses, the one with fewer candidates says more.
    """
    shortfalls = (Shortfall(*item) for item in missing_counts.items())
    return max(
        (own for own in shortfalls if own.lost_count > 0),
        key=lambda own: (own.lost_count, -own.missing_count),
        default=None,
    )


def count_unkept(gone_count: int, *, unpaired_count: int, unread_count: int) -> int:
    """Returns how many records are lost of those that were awaited and have since left their source.

    No run stores an id, so any new output without a partner may be one of them. So may any new offset that this run
    could not read.
    """
    return max(gone_count - unpaired_count - unread_count, 0)


def doubt_undecided(
    entry: DeclaredApplication, *, has_decided: bool, awaited_count: int, excused_count: int
) -> tuple[DeliveryObstacle, str] | None:
    """Until one record is decided, nothing shows that the application works, or that the declaration fits it."""
    if has_decided or not (count := awaited_count + excused_count):
        return None
    records = format_count(count, "send" if entry.producer else "record")
    text = f"{records} {plural(count, 'is', 'are')} not in {entry.output_name}, and none could be decided yet. "
    if awaited_count:
        text += (
            f"Audit again after {format_span(entry.max_delay)} (max_delay). If the application has finished, as in a "
            "test, declare max_delay: 0"
        )
    else:
        text += (
            "Retention or compaction may have removed them. Audit again with the same --output when there are new "
            "records"
        )
    return DeliveryObstacle.UNDECIDED, text
