"""Compares the offset index and the time index of a segment with the batches that they point at.

An index is sparse, and it may be older or newer than a log that was copied from a running broker. So an entry that
points past the last batch, or into unreadable bytes, is not judged.

Source: `LogSegment.append`.
"""

from typing import NamedTuple

import numpy as np

from pipeline.replay.columns import Longs, Mask
from pipeline.wire.arrays import BatchArrays
from pipeline.wire.sidecars.indexes import IndexEntries

_NEW_FORMAT = 2


class IndexProblem(NamedTuple):
    """The wrong entries of an index, described by the first of them.

    Attributes:
        kind: index or timeindex.
        entry_count: How many.
        offset: Offset of the first.
        value: Its position or timestamp.
        expected: Position or timestamp of the batch that holds the offset or position.
    """

    kind: str
    entry_count: int
    offset: int
    value: int
    expected: int


class IndexCheck:
    """Compares an index with its log, chunk by chunk.

    An entry of `.index` is the position of a batch, and its offset is not below the batch's first. One of `.timeindex`
    is the largest timestamp of the batch that holds its offset. Message sets older than version 2 are skipped.
    """

    def __init__(self, index: IndexEntries) -> None:
        self._index = index
        self._wrong: list[tuple[int, int]] = []
        self._last_right = -1
        self._may_be_truncated = False

    def add(self, batches: BatchArrays) -> None:
        """Takes the next batches of the log."""
        is_new = batches.magic == _NEW_FORMAT
        if not len(self._index.offset) or not is_new.any():
            return
        of_chunk = (
            batches if is_new.all() else BatchArrays._make(column[is_new] for column in batches)
        )
        self._may_be_truncated |= bool((of_chunk.partition_leader_epoch > 0).any())
        compare = _compare_positions if self._index.kind == "index" else _compare_times
        places, is_wrong, expected = compare(self._index, of_chunk)
        self._wrong += zip(places[is_wrong].tolist(), expected[is_wrong].tolist(), strict=True)
        self._last_right = int(places[~is_wrong].max(initial=self._last_right))

    def find_problem(self) -> IndexProblem | None:
        """Returns the entries that the log contradicts, except for those that a truncation may have left.

        A log is truncated only for a leader of a later epoch (KIP-101).
        """
        has_old = not self._index.is_trimmed and self._may_be_truncated
        wrong = [entry for entry in self._wrong if not has_old or entry[0] < self._last_right]
        if not wrong:
            return None
        first, expected = wrong[0]
        offset = int(self._index.offset[first])
        value = int(self._index.value[first])
        return IndexProblem(self._index.kind, len(wrong), offset, value, expected)


def _find_batches(values: Longs, starts: Longs, end: int) -> tuple[Longs, Longs]:
    """Returns the entries whose values lie in a chunk, and for each the last batch that begins at or before it."""
    entries = np.flatnonzero((values >= starts[0]) & (values <= end))
    return entries, np.searchsorted(starts, values[entries], side="right") - 1


def _compare_positions(index: IndexEntries, batches: BatchArrays) -> tuple[Longs, Mask, Longs]:
    """Returns the entries that point at these batches, whether each is wrong, and the position of its batch."""
    end = (batches.position + batches.size_bytes).max()
    entries, batch = _find_batches(index.value, batches.position, end)
    start = batches.position[batch]
    within = index.value[entries] < start + batches.size_bytes[batch]
    is_start = index.value[entries] == start
    is_in_order = index.offset[entries] >= batches.base_offset[batch]
    return entries[within], ~(is_start & is_in_order)[within], start[within]


def _compare_times(index: IndexEntries, batches: BatchArrays) -> tuple[Longs, Mask, Longs]:
    """Returns the entries that point at these batches, whether each is wrong, and the timestamp of its batch."""
    entries, batch = _find_batches(index.offset, batches.base_offset, batches.last_offset.max())
    within = index.offset[entries] <= batches.last_offset[batch]
    largest = batches.max_timestamp_ms[batch]
    return entries[within], (index.value[entries] != largest)[within], largest[within]


def find_epoch_changes(batches: BatchArrays, before: int | None) -> list[tuple[int, int]]:
    """Returns the leader epoch and the offset wherever the epoch changes. `before` is that of the previous chunk."""
    is_new = (batches.magic == _NEW_FORMAT) & (batches.partition_leader_epoch >= 0)
    epochs = batches.partition_leader_epoch[is_new]
    offsets = batches.base_offset[is_new]
    if not len(epochs):
        return []
    earlier = np.concatenate(([-1 if before is None else before], epochs[:-1]))
    at = np.flatnonzero(epochs != earlier)
    return [(int(epochs[index]), int(offsets[index])) for index in at]
