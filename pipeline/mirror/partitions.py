"""The work of a task: compares one partition with its mirror, and translates the offsets of its groups."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

import numpy as np

from pipeline.mirror.by_key import KeyMatching
from pipeline.mirror.by_order import OrderMatching
from pipeline.mirror.logs import HashedLog, LogReader, MirrorLog, Outcome
from pipeline.mirror.matching import CopyState, Matching, Weighed
from pipeline.mirror.sequences import ABSENT, count_wanted, find_first, number, select, split
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.errors import AuditError
from pipeline.wire.arrays import Array
from schemas.gold import Effect
from schemas.mirror import PairStatus, Placement

_EFFECTS = {
    CopyState.LOST: Effect.LOST,
    CopyState.LAG: Effect.AT_RISK,
    CopyState.OLDER: Effect.AT_RISK,
    CopyState.REPEATED: Effect.REPEATED,
    CopyState.ABORTED: Effect.ABORTED,
    CopyState.FOREIGN: Effect.UNEXPECTED,
}
RangesByAssumptions = dict[tuple[Assumption, ...], list[AffectedRange]]


class GroupOffsets(NamedTuple):
    """A group that `has_moved` has members on the target, so its offset there is no translation."""

    source: int | None
    target: int | None
    has_moved: bool = False


class LogPair(NamedTuple):
    """A partition and its mirror. A missing target is an empty log. With a `failure`, a side could not be read."""

    source: MirrorLog
    target: MirrorLog
    groups: Mapping[str, GroupOffsets]
    is_target_missing: bool = False
    failure: str | None = None


class PairOptions(NamedTuple):
    """`max_ranges` limits the ranges of one kind in one partition. The last one then covers all the rest."""

    hash_key: bytes
    is_source_current: bool
    max_ranges: int


@dataclass
class Resume:
    """Where one group continues in one partition. `gold.mirror_offset` explains the fields."""

    placement: Placement = Placement.UNKNOWN
    resume_offset: int | None = None
    resume_repeated_count: int | None = None
    unavailable_count: int | None = None
    skipped_count: int | None = None
    repeated_count: int | None = None
    skipped: RangesByAssumptions = field(default_factory=dict)
    older: list[AffectedRange] = field(default_factory=list)


@dataclass
class PairResult:
    """What a task returns. It holds no hash.

    Attributes:
        source_offsets, target_offsets: What was compared.
        waiting_offset: The first record of the lag, unless an open transaction holds it back.
        waiting_since_ms: Since when the mirror could have copied that record, if that is known.
        is_lag_undated: Neither a broker's clock nor an earlier run says how old the lag is.
        has_advanced: The target has grown since the previous run, which already saw that record waiting.
        first_copy_offset: The first target record that the source has too, or else the end.
        is_overtaken: The source has deleted lag of the previous run that cannot have arrived.
        is_guessed, is_reordered: See `Matching`.
        is_cut: A copy ends below its high watermark.
    """

    pair: LogPair
    status: PairStatus
    failure: str | None = None
    is_by_key: bool = False
    source_offsets: range = range(0)
    target_offsets: range = range(0)
    source_counts: Counter[CopyState] = field(default_factory=Counter)
    target_counts: Counter[CopyState] = field(default_factory=Counter)
    ranges: dict[CopyState, RangesByAssumptions] = field(default_factory=dict)
    waiting_offset: int | None = None
    waiting_since_ms: int | None = None
    is_lag_undated: bool = False
    has_advanced: bool = False
    first_copy_offset: int = 0
    is_overtaken: bool = False
    is_guessed: bool = False
    is_reordered: bool = False
    is_cut: bool = False
    resumes: dict[str, Resume] = field(default_factory=dict)

    @property
    def unbegun_count(self) -> int:
        """The oldest records of the source, if the target lacks them and its retention does not explain that."""
        has_expired = self.target_offsets.start and self.pair.target.has_retention
        return 0 if has_expired else self.source_counts[CopyState.OLDER]


def compare_pair(pair: LogPair, options: PairOptions) -> PairResult:
    unread = PairResult(pair, PairStatus.UNREAD, pair.failure)
    unread.resumes = {group_id: Resume() for group_id in pair.groups}
    if pair.failure:
        return unread
    try:
        source_reader = LogReader(pair.source)
        target_reader = LogReader(pair.target)
        is_by_key = source_reader.is_compacted or target_reader.is_compacted
        key = options.hash_key
        target = target_reader.hash_records(key, read_committed=True, with_keys=is_by_key)
        source = source_reader.hash_records(key, read_committed=False, with_keys=is_by_key)
    except AuditError as error:
        unread.failure = str(error)
        return unread
    if not options.is_source_current:
        source = source.drop_last_attempt()
    match = KeyMatching if is_by_key else OrderMatching
    matching = match(source, target, is_source_current=options.is_source_current)
    result = PairResult(
        pair=pair,
        status=_choose_status(pair, matching),
        is_by_key=is_by_key,
        source_offsets=range(source.start_offset, source.end_offset),
        target_offsets=range(target.start_offset, target.end_offset),
        source_counts=_count_states(matching.source_states),
        target_counts=_count_states(matching.target_states),
        first_copy_offset=target.get_offset(
            find_first(lambda block: matching.origins[block] != ABSENT, len(target))
        ),
        is_guessed=matching.is_guessed,
        is_reordered=matching.is_reordered,
        is_cut=any(
            reader.end_offset < reader.log.high_watermark
            for reader in (source_reader, target_reader)
        ),
        resumes=unread.resumes,
    )
    for state in _EFFECTS:
        count = result.source_counts[state] + result.target_counts[state]
        if result.unbegun_count if state is CopyState.OLDER else count:
            result.ranges[state] = _list_faults(matching, state, options.max_ranges)
    lag = (ranges[0].first_offset for ranges in result.ranges.get(CopyState.LAG, {}).values())
    if (waiting_offset := min(lag, default=source.end_offset)) < source_reader.stable_offset:
        result.waiting_offset = waiting_offset
        result.waiting_since_ms = source_reader.find_readable_ms(waiting_offset)
    for group_id, offsets in pair.groups.items() if result.status is PairStatus.COMPARED else ():
        result.resumes[group_id] = _find_resume(matching, offsets, options.max_ranges)
    return result


def _choose_status(pair: LogPair, matching: Matching) -> PairStatus:
    if pair.is_target_missing:
        return PairStatus.MISSING
    if matching.is_unmatched:
        return PairStatus.NO_MATCH
    return PairStatus.COMPARED if matching.is_complete else PairStatus.TOO_DIFFERENT


def _count_states(states: Array) -> Counter[CopyState]:
    counts: Counter[CopyState] = Counter()
    for block in split(len(states)):
        counts.update(dict(zip(CopyState, np.bincount(states[block]).tolist())))
    return +counts


def _list_faults(matching: Matching, state: CopyState, limit: int) -> RangesByAssumptions:
    is_of_source = state in (CopyState.LOST, CopyState.LAG, CopyState.OLDER)
    log = matching.source if is_of_source else matching.target
    states = matching.source_states if is_of_source else matching.target_states
    positions = select(lambda block: states[block] == state, len(log))
    weighed = Weighed((), is_exact=True)
    if state is CopyState.LAG:
        is_like_end = log.hashes.values[positions[-1]] in matching.target.hashes.values[-1:]
        is_known = not is_like_end and not matching.is_guessed
        weighed = Weighed(Assumption.COPIES_ARE_TOLD_APART.unless(is_known), is_known)
    faults: RangesByAssumptions = defaultdict(list)
    for span in _to_ranges(log, positions, _EFFECTS[state], limit):
        # The range for all the rest has the assumptions of the one before it.
        if span.is_exact and state in (CopyState.LOST, CopyState.REPEATED, CopyState.ABORTED):
            first = log.locate(span.first_offset)
            weighed = matching.weigh(state, first, log.locate(span.last_offset))
        faults[weighed.assumes].append(span._replace(is_exact=span.is_exact and weighed.is_exact))
    return dict(faults)


def _to_ranges(log: HashedLog, positions: Array, effect: Effect, limit: int) -> list[AffectedRange]:
    if not len(positions):
        return []
    breaks = select(lambda at: positions[1:][at] != positions[at] + 1, len(positions) - 1)
    return [
        AffectedRange(
            topic=log.log.topic,
            partition=log.log.partition,
            first_offset=log.get_offset(part[0]),
            last_offset=log.get_offset(part[-1]),
            effect=effect,
            record_count=len(part),
            is_exact=bool(part[-1] - part[0] + 1 == len(part)),
            is_readable=True,
        )
        for part in np.split(positions, breaks[:limit] + 1)
    ]


def _find_resume(matching: Matching, offsets: GroupOffsets, limit: int) -> Resume:
    source = matching.source
    target = matching.target
    states = matching.source_states
    if offsets.source is None:
        return Resume()
    if offsets.source > source.end_offset and source.log.fetched_end is not None:
        return Resume()  # The offset belongs to an earlier topic, or to a log that was truncated.
    position = source.locate(offsets.source)
    is_before_source = offsets.source < source.start_offset
    place, placement = matching.translate(position)
    offset = target.get_offset(place)
    older = select(lambda block: states[block] == CopyState.OLDER, len(source), position)
    if is_before_source or len(older):
        offset, placement = target.log.deleted_below, Placement.BEFORE_START
    awaited_count = count_wanted(lambda block: states[block] == CopyState.LAG, position)
    repeated_count = _count_repeats(matching, position, offset)
    if (awaited_count and not matching.is_guessed) or offsets.source > source.end_offset:
        placement = Placement.NOT_REACHED
    elif repeated_count and placement is Placement.EXACT:
        placement = Placement.REPEATED_RECORDS
    elif placement is Placement.EXACT and len(target) and not matching.reached:
        placement = Placement.SOURCE_EMPTY
    unavailable = [CopyState.LOST, CopyState.LAG, CopyState.OLDER]
    resume = Resume(
        placement=placement,
        resume_offset=offset,
        resume_repeated_count=repeated_count,
        unavailable_count=count_wanted(
            lambda block: np.isin(states[block], unavailable), len(source), position
        ),
    )
    if offsets.has_moved:
        return resume
    if target.start_offset == target.log.deleted_below:
        resume.older = _to_ranges(source, older, Effect.AT_RISK, limit)
    if offsets.target is not None and offsets.target >= target.log.deleted_below:
        resume.repeated_count = _count_repeats(matching, position, offsets.target)
        _add_skips(resume, matching, position, offsets.target, limit)
    return resume


def _count_repeats(matching: Matching, position: int, target_offset: int) -> int:
    """Counts the target records from an offset on that a group has processed, or gets once more later.

    Those that the source has deleted count as processed.
    """
    source = matching.source

    def is_repeated(block: slice) -> Array:
        states = matching.target_states[block]
        repeats: Array = states == CopyState.OLDER
        has_origin = matching.origins[block] != ABSENT
        origins = matching.origins[block][has_origin]
        is_again = origins < position
        if isinstance(matching, OrderMatching):
            is_again |= matching.last_copies[origins] != number(block)[has_origin]
        repeats[has_origin] = is_again & (source.outcomes[origins] == Outcome.COMMITTED)
        return repeats

    return count_wanted(is_repeated, len(matching.target), matching.target.locate(target_offset))


def _add_skips(
    resume: Resume, matching: Matching, position: int, target_offset: int, limit: int
) -> None:
    """Finds the unprocessed records whose copies all lie before the group's offset on the target."""
    source = matching.source
    target = matching.target
    place = target.locate(target_offset)

    def is_skipped(block: slice) -> Array:
        copies = matching.last_copies[block]
        is_mirrored = matching.source_states[block] == CopyState.MIRRORED
        return np.asarray(is_mirrored & (copies != ABSENT) & (copies < place))

    skipped = select(is_skipped, matching.reached, position)
    resume.skipped_count = len(skipped)
    is_in_range = target_offset <= (target.log.fetched_end or target.end_offset)
    if not len(skipped):
        if not is_in_range:
            resume.skipped_count = resume.repeated_count = None
        return

    def is_certain(block: slice) -> Array:
        """What looks like the copy of a retry can be that of its aborted attempt."""
        hashes = source.hashes.values[skipped[block]]
        is_missed = (resume.placement is Placement.EXACT) | ~target.hashes.contains(hashes, place)
        return np.asarray(is_missed & ~source.aborted.contains(hashes))

    is_proven = not matching.is_guessed and find_first(is_certain, len(skipped)) < len(skipped)
    assumes = (
        *Assumption.COPIES_ARE_TOLD_APART.unless(is_proven),
        *Assumption.RESETS_TO_LATEST.unless(is_in_range),
    )
    resume.skipped = {assumes: _to_ranges(source, skipped, Effect.AT_RISK, limit)}
