"""Compares two logs that keep all their records, in order."""

from functools import cache, cached_property
from heapq import nlargest
from itertools import pairwise
from operator import attrgetter

import numpy as np

from pipeline.mirror.align.alignment import CopiedStretch, list_stretches
from pipeline.mirror.align.matching import CopyState, ForwardMatching, Weighed
from pipeline.mirror.records.logs import HashedLog, Outcome
from pipeline.mirror.records.sequences import (
    ABSENT,
    Hashes,
    fill,
    find_first,
    find_last,
    number,
    spill,
    split,
)
from pipeline.model.assumptions import Assumption
from pipeline.wire.arrays import Array
from schemas.mirror import Placement

MAX_STRETCHES = 20_000
"""Each takes a search. So many mean a filter or another writer, and the rest of the partition is not checked."""
_TRIES_PER_RECORD = 50
"""Among few different values, each search has to consider much of the log. This limits that work."""
_TELLING_LENGTH = 64
"""So many records are not equal by chance, even if they have only two different values."""
_MIN_ANCHORED = 4
_SAMPLES = 8


class OrderMatching(ForwardMatching):
    def __init__(self, source: HashedLog, target: HashedLog, *, is_source_current: bool) -> None:
        super().__init__(source, target, is_source_current=is_source_current)
        self._stretches: list[CopiedStretch] = []
        self._align()
        self._lowest = min((int(row.origins[0]) for row in self._stretches), default=0)
        # If the mirror has gone back, the target may have deleted the first copies of the records after these.
        has_deleted = target.start_offset and self._stretches
        self._begun = int(self._stretches[0].origins[0]) if has_deleted else self._lowest
        longest = nlargest(_SAMPLES, self._stretches, key=attrgetter("length"))
        has_cut_start = bool(longest and (source.start_offset or target.start_offset))
        self.is_guessed = has_cut_start and not any(map(self._fits_only_once, longest))
        self.reached = max((int(row.origins[-1]) + 1 for row in self._stretches), default=0)
        self.origins = fill(len(target), ABSENT)
        self.last_copies = fill(len(source), ABSENT)
        self._first_copies = fill(len(source), ABSENT)
        highest = ABSENT
        for stretch in self._stretches:
            self.origins[stretch.target_at : stretch.target_end] = stretch.origins
            for block in split(stretch.target_end, stretch.target_at):
                origins = self.origins[block]
                earlier = self._first_copies[origins]
                self._first_copies[origins] = np.where(earlier == ABSENT, number(block), earlier)
                self.last_copies[origins] = number(block)
                is_late = (earlier == ABSENT) & (origins < highest) & (origins >= self._begun)
                self.is_reordered |= bool(is_late.any())
                highest = max(highest, int(origins[-1]))
        self.source_states = spill(map(self._classify_source, split(len(source))), np.int8)
        self.target_states = spill(map(self._classify_target, split(len(target))), np.int8)
        self._excuse_unmatched()
        self._count_in_target = cache(target.hashes.count)
        self._count_in_source = cache(source.hashes.count)
        self._count_unaborted = cache(source.unaborted.hashes.count)

    def _align(self) -> None:
        source = self.source
        most_tried = _TRIES_PER_RECORD * max(len(source), MAX_STRETCHES)
        for stretch in list_stretches(
            source, self.target, is_source_current=self.is_source_current
        ):
            if (
                len(self._stretches) == MAX_STRETCHES
                or stretch.view.hashes.tried_count > most_tried
            ):
                self.is_complete = False
                return
            self._stretches.append(stretch)

    def _fits_only_once(self, stretch: CopiedStretch) -> bool:
        hashes = stretch.view.hashes
        values = hashes.values[stretch.view_at : stretch.view_at + stretch.length]
        if find_first(lambda block: hashes.is_unique(values[block]), len(values)) < len(values):
            return True
        if len(values) < _TELLING_LENGTH:
            return False
        return _occurs_once(hashes, stretch.view_at, len(values) // 2)

    def _classify_source(self, block: slice) -> Array:
        is_unknown = self.is_unmatched or not self.is_complete
        states = np.full(block.stop - block.start, CopyState.LOST, np.int8)
        states[number(block) < self._begun] = CopyState.OLDER
        states[number(block) >= self.reached] = CopyState.UNCHECKED if is_unknown else CopyState.LAG
        if self.has_target_expired:
            states[:] = CopyState.OLDER
        states[self.last_copies[block] != ABSENT] = CopyState.MIRRORED
        states[self.source.outcomes[block] != Outcome.COMMITTED] = CopyState.UNCOMMITTED
        return states

    def _classify_target(self, block: slice) -> Array:
        origins = self.origins[block]
        if not self._stretches:
            return np.full(len(origins), CopyState.FOREIGN)
        outcomes = self.source.outcomes[origins]
        conditions = {
            CopyState.FOREIGN: origins == ABSENT,
            CopyState.ABORTED: outcomes == Outcome.ABORTED,
            CopyState.UNCOMMITTED: outcomes == Outcome.OPEN,
            CopyState.REPEATED: self._first_copies[origins] != number(block),
        }
        return np.select(list(conditions.values()), list(conditions), CopyState.MIRRORED)

    def _excuse_unmatched(self) -> None:
        """A target record is not foreign if it can be older or newer than all that was read of the source."""
        states = self.target_states
        stretches = self._stretches
        if self.is_unmatched:
            states[:] = CopyState.UNCHECKED
            return
        if self.source.start_offset:
            states[: stretches[0].target_at if stretches else None] = CopyState.OLDER
            for before, after in pairwise(stretches):
                if after.view_at == 0:
                    states[before.target_end : after.target_at] = CopyState.OLDER
        lag = self.source_states[self.reached :]
        has_lag = find_first(lambda block: lag[block] == CopyState.LAG, len(lag)) < len(lag)
        if not self.is_complete or not (self.is_source_current or has_lag):
            states[stretches[-1].target_end if stretches else 0 :] = CopyState.UNCHECKED

    @cached_property
    def _passed(self) -> range:
        """The source positions from the first to the last record whose copy cannot be that of another record."""
        hashes = self.source.hashes
        certain_positions: list[int] = []
        for stretch in () if self.is_guessed else self._stretches:
            origins = stretch.origins
            if stretch.length < _TELLING_LENGTH:
                origins = origins[hashes.is_unique(hashes.values[origins])]
            certain_positions += (*origins[:1], *origins[-1:])
        return range(min(certain_positions, default=0), max(certain_positions, default=-1) + 1)

    @property
    def _is_anchored(self) -> bool:
        """Whether the matches cannot be newer records that equal those in an older copy of the source."""
        is_plain = len(self._stretches) <= 1 and not (
            self.source.start_offset or self.target.start_offset
        )
        return is_plain or len(self._passed) >= _MIN_ANCHORED or not len(self.target)

    def weigh(self, state: CopyState, first: int, last: int) -> Weighed:
        """A fault is proven if one side has some content more often than the other, however they are aligned."""
        positions = np.unique(np.linspace(first, last, _SAMPLES).astype(np.int64))
        if state is CopyState.LOST:
            hashes = self.source.hashes.values[positions]
            is_inside = first in self._passed and last in self._passed
            is_proven = is_inside and any(map(self._is_rarer_in_target, hashes))
            is_exact = not self.target.hashes.contains(hashes[[0, -1]]).any()
            return Weighed(Assumption.COPIES_ARE_TOLD_APART.unless(is_proven), is_exact)
        hashes = self.target.hashes.values[positions]
        # The source may have deleted records that equal its first ones, such as an aborted attempt.
        is_inside = not self.source.start_offset or int(self.origins[first]) in self._passed[1:]
        is_inside &= self.is_source_current or bool(self._passed)
        if state is CopyState.ABORTED:
            is_proven = is_inside and not self.source.unaborted.hashes.contains(hashes).all()
            return Weighed(Assumption.MIRROR_READS_ABORTED.unless(is_proven), is_exact=True)
        is_proven = is_inside and any(map(self._is_rarer_in_source, hashes))
        is_exact = bool(self.source.unaborted.hashes.is_unique(hashes[[0, -1]]).all())
        return Weighed(Assumption.COPIES_ARE_TOLD_APART.unless(is_proven), is_exact)

    def _is_rarer_in_target(self, value: np.uint64) -> bool:
        start, stop = map(self.source.unaborted.locate, (self._passed.start, self._passed.stop))
        copy_count = self._count_in_target(value, 0, len(self.target))
        return copy_count < self._count_unaborted(value, start, stop)

    def _is_rarer_in_source(self, value: np.uint64) -> bool:
        copy_count = self._count_in_target(value, self._stretches[0].target_at, len(self.target))
        return copy_count > self._count_in_source(value, 0, len(self.source))

    def translate(self, source_position: int) -> tuple[int, Placement]:
        """After a restart of the mirror, the last copies repeat the least. But they must come in order."""
        if not self.is_source_current and not self._is_anchored:
            return 0, Placement.IDENTICAL_RECORDS
        if self.is_guessed:
            hashes = self.target.hashes.values
            target_position = find_first(
                lambda at: self.source.hashes.contains(hashes[at], source_position), len(hashes)
            )
            return target_position, Placement.IDENTICAL_RECORDS
        view = self.source.unaborted
        needed = view.positions[view.locate(max(source_position, self._lowest)) :]
        target_position = self._find_earliest(self.last_copies, needed)
        first_copy_position = self._find_earliest(self._first_copies, needed)
        if (
            target_position != first_copy_position
            and self.origins[target_position] != self.origins[first_copy_position]
        ):
            target_position = first_copy_position
        if not len(needed) or needed[0] >= self.reached:
            # What follows the last match can be newer than the copy of the source.
            states = self.target_states
            target_position = find_first(
                lambda block: states[block] == CopyState.UNCHECKED, target_position
            )
        safe_position = self._step_back(target_position, source_position, needed)
        is_at_edge = target_position == len(self.target) or not (
            source_position or self.source.start_offset
        )
        is_exact = safe_position == target_position and (
            is_at_edge or self._is_fixed(target_position)
        )
        return safe_position, Placement.EXACT if is_exact else Placement.IDENTICAL_RECORDS

    def _is_fixed(self, target_position: int) -> bool:
        """Whether the record before a position, or a later one of its stretch, can have only one origin.

        Otherwise the mirror may have repeated identical records before that position, and lag by as many.
        """
        for stretch in self._stretches:
            if stretch.target_at <= target_position <= stretch.target_end:
                skipped = max(target_position - 1 - stretch.target_at, 0)
                rest = stretch._replace(
                    view_at=stretch.view_at + skipped, length=stretch.length - skipped
                )
                if self._fits_only_once(rest) or _begins_with_unique_change(rest):
                    return True
        return False

    def find_first_copies(self) -> Array:
        return self._first_copies

    def translate_back(self, target_position: int) -> tuple[int, Placement]:
        source = self.source
        if (
            self.is_guessed
            or self.may_match_by_chance
            or not (self.is_source_current or self._is_anchored)
        ):
            return 0, Placement.IDENTICAL_RECORDS

        def is_needed(block: slice) -> Array:
            copies = self._first_copies[block]
            is_uncopied = (copies == ABSENT) & (number(block) >= self._begun)
            return np.asarray(
                (source.outcomes[block] != Outcome.ABORTED)
                & (is_uncopied | (copies >= target_position))
            )

        def is_distinct(block: slice) -> Array:
            is_unique = source.hashes.is_unique(source.hashes.values[block])
            return np.asarray(is_unique & (source.outcomes[block] != Outcome.ABORTED))

        source_position = find_first(is_needed, len(source))
        if len(self._stretches) == 1 and self._is_fixed(target_position):
            return source_position, Placement.EXACT
        safe_position = find_last(is_distinct, source_position) + 1
        if source.unaborted.locate(safe_position) == source.unaborted.locate(source_position):
            return source_position, Placement.EXACT
        return safe_position, Placement.IDENTICAL_RECORDS

    def _find_earliest(self, copies: Array, needed: Array) -> int:
        earliest = len(self.target)
        for block in split(len(needed)):
            copy_positions = copies[needed[block]]
            earliest = int(copy_positions[copy_positions != ABSENT].min(initial=earliest))
        return earliest

    def _step_back(self, target_position: int, source_position: int, needed: Array) -> int:
        """Moves a target position before the records that may be copies of needed ones.

        That can only be so if a needed record seems to have no copy, and nothing before it fixes the alignment.
        """
        source = self.source.hashes
        target = self.target.hashes.values
        first_uncopied = find_first(
            lambda block: self.last_copies[needed[block]] == ABSENT, len(needed)
        )
        if first_uncopied == len(needed):
            return target_position
        missing = int(needed[first_uncopied])
        last_distinct = find_last(
            lambda block: ~source.contains(source.values[needed[block]], missing), first_uncopied
        )
        if last_distinct != ABSENT:
            return target_position
        if missing < self.reached:
            # What looks like an earlier copy of its neighbour may be its own.
            target_position = min(target_position, self._find_earliest(self._first_copies, needed))

        def may_be_needed(block: slice) -> Array:
            return source.contains(target[block], source_position)

        processed = find_last(
            lambda at: source.contains(target[at]) & ~may_be_needed(at), target_position
        )
        return find_first(
            may_be_needed, target_position, max(processed, self._find_telling_copy(missing))
        )

    def _find_telling_copy(self, missing: int) -> int:
        """Returns where the target has the records before a missing one, if their sequence never recurs. Else 0."""
        view = self.source.unaborted
        start = view.locate(missing) - _TELLING_LENGTH
        if start < 0:
            return 0
        recent = slice(start, start + _TELLING_LENGTH)
        _, length = view.hashes.find_longest(view.hashes.values[recent], start, start + 1)
        earliest = int(self._first_copies[view.positions[recent]].min())
        return max(earliest, 0) if length < _TELLING_LENGTH else 0


def _begins_with_unique_change(stretch: CopiedStretch) -> bool:
    """Whether its first two records differ, and follow each other nowhere else: `a b` in `a a a b b`."""
    hashes = stretch.view.hashes
    at = stretch.view_at
    return (
        stretch.length > 1
        and hashes.values[at] != hashes.values[at + 1]
        and _occurs_once(hashes, at, 2)
    )


def _occurs_once(hashes: Hashes, start: int, length: int) -> bool:
    pattern = hashes.values[start : start + length]
    first_at, _ = hashes.find_longest(pattern, near=0)
    _, later_length = hashes.find_longest(pattern, first_at, first_at + 1)
    return first_at == start and later_length < length
