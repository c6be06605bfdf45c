"""The work of a task: compares one partition with its mirror, and translates the offsets of its groups."""

from collections import Counter
from dataclasses import dataclass, field

import numpy as np

from pipeline.mirror.align.matching import CopyState, ForwardMatching, Matching
from pipeline.mirror.align.ranges import EFFECTS, RangesByAssumptions, list_faults
from pipeline.mirror.compare.pairs import LogPair, PairOptions, match_pair
from pipeline.mirror.compare.resumes import Resume, find_resume
from pipeline.mirror.records.sequences import split
from pipeline.model.errors import AuditError
from pipeline.wire.arrays import Array
from schemas.mirror import PairStatus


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
        has_source_grown: The source has got records since the previous run.
        has_match: Both sides have some record.
        is_guessed, is_reordered, has_foreign_among_copies: See `Matching`.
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
    has_source_grown: bool = False
    has_match: bool = False
    has_foreign_among_copies: bool = False
    has_ignored_headers: bool = False
    is_guessed: bool = False
    is_reordered: bool = False
    is_cut: bool = False
    resumes: dict[str, Resume] = field(default_factory=dict)

    @property
    def unbegun_count(self) -> int:
        """The oldest records of the source, if the target lacks them and its retention does not explain that."""
        has_expired = self.target_offsets.start and self.pair.target.has_retention
        if has_expired or self.pair.target.has_unread_start:
            return 0
        return self.source_counts[CopyState.OLDER]


def compare_pair(pair: LogPair, options: PairOptions) -> PairResult:
    unread = PairResult(pair, PairStatus.UNREAD, pair.failure)
    unread.resumes = {group_id: Resume() for group_id in pair.groups}
    if pair.failure:
        return unread
    try:
        matched = match_pair(pair, options)
    except AuditError as error:
        unread.failure = str(error)
        return unread
    matching = matched.matching
    source_reader = matched.source_reader
    source = matching.source
    target = matching.target
    result = PairResult(
        pair=pair._replace(source=source.log, target=target.log),
        status=_choose_status(pair, matching),
        is_by_key=matched.is_by_key,
        source_offsets=range(source.start_offset, source.end_offset),
        target_offsets=range(target.start_offset, target.end_offset),
        source_counts=_count_states(matching.source_states),
        target_counts=_count_states(matching.target_states),
        first_copy_offset=target.get_offset(matching.copied.start),
        has_match=matching.reached > 0,
        has_foreign_among_copies=matching.has_foreign_among_copies,
        has_ignored_headers=matched.has_ignored_headers,
        is_guessed=matching.is_guessed,
        is_reordered=matching.is_reordered,
        is_cut=any(
            reader.end_offset < reader.log.high_watermark
            for reader in (source_reader, matched.target_reader)
        ),
        resumes=unread.resumes,
    )
    if isinstance(matching, ForwardMatching):
        for state in EFFECTS:
            count = result.source_counts[state] + result.target_counts[state]
            if result.unbegun_count if state is CopyState.OLDER else count:
                result.ranges[state] = list_faults(matching, state, options.max_ranges)
    else:
        # No read_committed consumer gets these originals.
        del result.target_counts[CopyState.UNCOMMITTED]
    lag = (ranges[0].first_offset for ranges in result.ranges.get(CopyState.LAG, {}).values())
    if (waiting_offset := min(lag, default=source.end_offset)) < source_reader.stable_offset:
        result.waiting_offset = waiting_offset
        result.waiting_since_ms = source_reader.find_readable_ms(waiting_offset)
    if result.status is PairStatus.COMPARED or target.is_emptied:
        for group_id, offsets in pair.groups.items():
            result.resumes[group_id] = find_resume(matching, offsets, options.max_ranges)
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
