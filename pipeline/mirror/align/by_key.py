"""Compares two compacted logs by the last value of each key.

Each side has its own cleaner, so only their newest records are alike. The *tail* is the longest stretch at the end of
the target that the source has too. It shows how far the mirror has come.
"""

import numpy as np

from pipeline.mirror.align.alignment import CopiedStretch
from pipeline.mirror.align.matching import CopyState, ForwardMatching, Weighed
from pipeline.mirror.records.logs import HashedLog, Outcome
from pipeline.mirror.records.sequences import (
    ABSENT,
    Hashes,
    find_first,
    find_last,
    number,
    spill,
    split,
)
from pipeline.model.assumptions import Assumption
from pipeline.wire.arrays import Array
from schemas.mirror import Placement

_TELLING_LENGTH = 4
"""A shorter tail may just equal later records, after the cleaner has removed its originals."""


class KeyMatching(ForwardMatching):
    """Outside the tail, the origin of a record is the last one that it can be.

    Args:
        later_keys: The keys that the source has got since its end was fixed, if they are known. While the logs were
            read, either cleaner may have removed their earlier values.
    """

    def __init__(
        self,
        source: HashedLog,
        target: HashedLog,
        later_keys: Hashes | None,
        *,
        is_source_current: bool,
    ) -> None:
        super().__init__(source, target, is_source_current=is_source_current)
        self._later_keys = later_keys
        source_blocks = list(split(len(source)))
        target_blocks = list(split(len(target)))
        self.origins = spill(map(self._find_origins, target_blocks))
        self.last_copies = spill(
            target.hashes.find_last(source.hashes.values[block]) for block in source_blocks
        )
        self._tail = tail = self._find_tail()
        self.origins[tail.target_at : tail.target_end] = tail.origins
        self.reached = int(tail.origins[-1]) + 1 if tail.length else 0
        self._begun = find_first(self._is_only_original, len(source)) if target.start_offset else 0
        self.is_guessed = tail.length > 0 and self._count_cleaned_before_tail() >= tail.length
        self._newer_from = len(target) if is_source_current else self._find_newer()
        self._target_keys = Hashes(target.keys)
        self._committed_keys = Hashes(spill(map(self._keep_committed, source_blocks), np.uint64))
        self.source_states = spill(map(self._classify_source, source_blocks), np.int8)
        self.target_states = spill(map(self._classify_target, target_blocks), np.int8)

    def _find_origins(self, block: slice) -> Array:
        """An aborted record is the origin only if no other one can be."""
        hashes = self.target.hashes.values[block]
        origins = np.full(len(hashes), ABSENT)
        for view in reversed(self.source.views):
            last_positions = view.hashes.find_last(hashes)
            is_found = last_positions != ABSENT
            origins[is_found] = view.positions[last_positions[is_found]]
        return origins

    def _find_tail(self) -> CopiedStretch:
        end = find_last(lambda block: self.origins[block] != ABSENT, len(self.target)) + 1
        reversed_hashes = self.target.hashes.values[:end][::-1]
        tails = []
        for view in self.source.views:
            count = len(view.hashes)
            distance, length = view.hashes.backwards.find_longest(reversed_hashes, near=count)
            tails.append(CopiedStretch(end - length, view, count - distance - length, length))
        return max(tails, key=lambda tail: tail.length)

    def _count_cleaned_before_tail(self) -> int:
        """Counts the source's offsets without a record since the match before the tail. Its originals may lie there."""
        source = self.source
        if not source.has_holes:
            return 0
        first = int(self._tail.origins[0])
        copies = self.last_copies
        before = find_last(
            lambda at: (copies[at] != ABSENT) & (copies[at] < self._tail.target_at), first
        )
        offset_before = -1 if before == ABSENT else source.get_offset(before)
        return source.get_offset(first) - offset_before - (first - before)

    def _find_newer(self) -> int:
        """Returns where records can be newer than the source's copy. A short or recurring tail can itself be newer."""
        tail = self._tail
        hashes = self.target.hashes
        first_at, _ = hashes.find_longest(hashes.values[tail.target_at : tail.target_end], near=0)
        is_whole = not (tail.target_at or self.target.start_offset or self.target.has_holes)
        is_telling = tail.length >= _TELLING_LENGTH and first_at == tail.target_at
        return tail.target_end if is_whole or is_telling else 0

    def _is_only_original(self, block: slice) -> Array:
        is_unique = self.source.hashes.is_unique(self.source.hashes.values[block])
        return np.asarray(is_unique & (self.last_copies[block] != ABSENT))

    def _keep_committed(self, block: slice) -> Array:
        """Returns the keys, with 0 in place of those that were not committed."""
        is_committed = self.source.outcomes[block] == Outcome.COMMITTED
        return np.where(is_committed, self.source.keys[block], np.uint64(0))

    def _classify_source(self, block: slice) -> Array:
        source = self.source
        positions = number(block)
        newest = self._target_keys.find_last(source.keys[block])
        has_key = newest != ABSENT
        is_equal = _take(self.target.hashes.values, newest) == source.hashes.values[block]
        origins = np.where(has_key, _take(self.origins, newest), ABSENT)
        # The target's cleaner takes the copy of an uncommitted record for the key's last value.
        is_overwritten = (origins > positions) | (has_key & self._is_newer(newest))
        is_copied = self.last_copies[block] != ABSENT
        conditions = {
            CopyState.UNCOMMITTED: source.outcomes[block] != Outcome.COMMITTED,
            CopyState.SUPERSEDED: self._committed_keys.contains(source.keys[block], positions + 1),
            CopyState.MIRRORED: (has_key & is_equal) | (is_overwritten & is_copied),
            CopyState.UNCHECKED: is_overwritten | self.is_unmatched,
            CopyState.LAG: (positions >= self.reached) & (not self.has_target_expired),
            CopyState.OLDER: ~has_key & (source.is_tombstone[block] | (positions < self._begun)),
        }
        states = np.select(list(conditions.values()), list(conditions), CopyState.LOST)
        states[(states == CopyState.LOST) & self._is_rewritten(source.keys[block])] = (
            CopyState.SUPERSEDED
        )
        # After the tail, another writer may have replaced the value, as when the producers move first.
        states[(states == CopyState.LOST) & (newest >= self._tail.target_end)] = CopyState.UNCHECKED
        # A deleted key that the target does not have is the same on both sides.
        states[(states == CopyState.OLDER) & source.is_tombstone[block]] = CopyState.MIRRORED
        return states

    def _is_rewritten(self, keys: Array) -> Array:
        if self._later_keys is None:
            return np.zeros(len(keys), np.bool_)
        return self._later_keys.contains(keys)

    def _is_newer(self, positions: Array) -> Array:
        """Whether target records can be newer than the copy of the source."""
        return positions >= self._newer_from

    def _classify_target(self, block: slice) -> Array:
        source = self.source
        target = self.target
        positions = number(block)
        origins = self.origins[block]
        outcomes = np.where(origins == ABSENT, Outcome.COMMITTED, _take(source.outcomes, origins))
        newest = self._committed_keys.find_last(target.keys[block])
        has_key = newest != ABSENT
        is_equal = has_key & (_take(source.hashes.values, newest) == target.hashes.values[block])
        is_last = ~self._target_keys.contains(target.keys[block], positions + 1)
        # The cleaner removes a record only for a later one of its key, and in the end a tombstone.
        is_lagging = ~np.isin(
            _take(self.source_states, newest), [CopyState.LOST, CopyState.UNCHECKED]
        )
        is_replaced = has_key & (is_lagging | (positions < self._tail.target_end))
        is_replaced |= self._is_rewritten(target.keys[block])
        may_be_cleaned = source.has_holes & (is_replaced | ~is_last | target.is_tombstone[block])
        conditions = {
            CopyState.UNCHECKED: self._is_newer(positions) | self.is_unmatched,
            CopyState.ABORTED: outcomes == Outcome.ABORTED,
            CopyState.UNCOMMITTED: outcomes == Outcome.OPEN,
            CopyState.MIRRORED: is_last & is_equal,
            CopyState.SUPERSEDED: (origins != ABSENT) | may_be_cleaned,
            CopyState.OLDER: (source.start_offset > 0)
            & (positions < (self._tail.target_at if self.reached else len(target))),
        }
        return np.select(list(conditions.values()), list(conditions), CopyState.FOREIGN)

    def weigh(self, state: CopyState, first: int, last: int) -> Weighed:
        source = self.source
        tail = self._tail
        is_whole = not source.has_holes and not source.start_offset
        is_tail_telling = tail.length >= _TELLING_LENGTH and not self.is_guessed
        if state is CopyState.ABORTED:
            hashes = self.target.hashes.values[[first, last]]
            is_proven = is_whole or (is_tail_telling and last >= tail.target_at)
            is_proven &= not source.unaborted.hashes.contains(hashes).all()
            return Weighed(Assumption.MIRROR_READS_ABORTED.unless(is_proven), is_exact=True)
        last_hash = source.hashes.values[[self.reached - 1]]
        is_passed = is_tail_telling or (is_whole and source.hashes.find(last_hash)[0] > last)
        may_be_rewritten = (
            self._later_keys is None and self.target.log.has_grown and source.log.has_grown
        )
        may_be_cleaned = self.target.has_holes and (may_be_rewritten or not self.is_source_current)
        assumes = (
            *Assumption.COPIES_ARE_TOLD_APART.unless(is_passed),
            *Assumption.NO_NEWER_VALUE.unless(not may_be_cleaned),
        )
        return Weighed(assumes, is_exact=True)

    def translate(self, source_position: int) -> tuple[int, Placement]:
        """In the tail, the position follows from the order. Before it, any record that may be needed counts."""
        if len(self.target) and not self._newer_from:
            return 0, Placement.COMPACTED
        tail = self._tail
        view = self.source.unaborted
        hashes = self.target.hashes.values
        is_in_tail = tail.length > 0 and source_position >= tail.origins[0]
        in_tail = tail.target_at + int(tail.origins.searchsorted(source_position))
        # After an older copy of the source, unprocessed records may follow that equal its last ones.
        after_tail = max(source_position, self.reached) if self.is_source_current else self.reached
        needed_from = view.locate(after_tail if is_in_tail else source_position)
        target_position = find_first(
            lambda block: view.hashes.contains(hashes[block], needed_from), in_tail
        )
        if is_in_tail and target_position == in_tail and source_position > tail.origins[0]:
            return target_position, Placement.EXACT
        # A record without an origin may be an unprocessed one that only the source has cleaned.
        if self.source.has_holes:
            target_position = (
                find_last(lambda block: self.origins[block] != ABSENT, target_position) + 1
            )
        is_exact = not len(self.target) or (is_in_tail and target_position == in_tail)
        return target_position, Placement.EXACT if is_exact else Placement.COMPACTED

    def find_first_copies(self) -> Array:
        hashes = self.source.hashes.values
        return spill(self.target.hashes.find(hashes[block]) for block in split(len(hashes)))

    def translate_back(self, target_position: int) -> tuple[int, Placement]:
        """Without a telling tail, a processed record may just equal a later one. Then only the start is safe."""
        tail = self._tail
        source = self.source
        is_whole = not source.has_holes and not source.start_offset
        if not is_whole and (tail.length < _TELLING_LENGTH or self.is_guessed):
            return 0, Placement.COMPACTED

        def is_processed(block: slice) -> Array:
            return np.asarray(
                self._is_only_original(block) & (self.last_copies[block] < target_position)
            )

        first_needed = find_first(
            lambda block: self.last_copies[block] >= target_position, self.reached
        )
        source_position = find_last(is_processed, first_needed) + 1
        is_exact = (
            source_position > 0 and self.last_copies[source_position - 1] == target_position - 1
        )
        return source_position, Placement.EXACT if is_exact else Placement.COMPACTED


def _take(values: Array, positions: Array) -> Array:
    """The result for `ABSENT` means nothing."""
    return values[positions] if len(values) else np.zeros(len(positions), values.dtype)
