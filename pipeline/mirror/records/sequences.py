"""Arrays with one value for each record of a partition, and searches in them.

They lie in temporary files without a name, and are worked on in blocks. So a task's own memory does not grow with its
partition, and a killed task leaves no hash behind. A *position* is the number of a record in these arrays.
"""

import tempfile
from collections.abc import Callable, Iterable, Iterator
from functools import cached_property
from typing import IO

import numpy as np
from numpy.typing import DTypeLike

from pipeline.wire.arrays import Array

BLOCK = 1 << 18
ABSENT = -1
_FIRST_COMPARED = 32
_TRIED_IN_ORDER = 8

Condition = Callable[[slice], Array]
"""Says for each record of a block whether it is wanted."""


def split(stop: int, start: int = 0) -> Iterator[slice]:
    return (slice(at, min(at + BLOCK, stop)) for at in range(start, stop, BLOCK))


def number(block: slice) -> Array:
    return np.arange(block.start, block.stop)


def map_file(file: IO[bytes], dtype: DTypeLike) -> Array:
    """Returns what was written to a file, which may then be closed."""
    file.flush()
    return np.asarray(np.memmap(file, dtype, "r+")) if file.tell() else np.empty(0, dtype)


def spill(blocks: Iterable[Array], dtype: DTypeLike = np.int64) -> Array:
    with tempfile.TemporaryFile() as file:
        for block in blocks:
            file.write(block.astype(dtype, copy=False).tobytes())
        return map_file(file, dtype)


def fill(count: int, value: int) -> Array:
    return spill(np.full(block.stop - block.start, value) for block in split(count))


def select(is_wanted: Condition, stop: int, start: int = 0) -> Array:
    """Returns the positions of the wanted records."""
    return spill(block.start + np.flatnonzero(is_wanted(block)) for block in split(stop, start))


def count_wanted(is_wanted: Condition, stop: int, start: int = 0) -> int:
    return sum(int(is_wanted(block).sum()) for block in split(stop, start))


def find_first(is_wanted: Condition, stop: int, start: int = 0) -> int:
    """Returns the first wanted position, or `stop`. The blocks grow, so that a near one is found quickly."""
    size = min(_FIRST_COMPARED, BLOCK)
    while start < stop:
        if (matches := is_wanted(slice(start, min(start + size, stop)))).any():
            return start + int(matches.argmax())
        start += size
        size = min(4 * size, BLOCK)
    return stop


def find_last(is_wanted: Condition, stop: int) -> int:
    """Returns the last wanted position, or `ABSENT`."""
    distance = find_first(lambda at: is_wanted(slice(stop - at.stop, stop - at.start))[::-1], stop)
    return stop - 1 - distance


def count_equal(left: Array, right: Array) -> int:
    """Returns how many values at the start of two arrays are equal."""
    return find_first(lambda block: left[block] != right[block], min(len(left), len(right)))


class Hashes:
    """Hashes in the order of a log. Only a search builds their index.

    Attributes:
        tried_count: How many positions `find_longest` has had to consider in all.
    """

    def __init__(self, values: Array) -> None:
        self.values = values
        self.tried_count = 0
        self._position_mask = np.uint64((1 << len(values).bit_length()) - 1)

    def __len__(self) -> int:
        return len(self.values)

    @cached_property
    def _index(self) -> Array:
        """The sorted hashes, with their positions in place of the low bits."""
        entries = (self._pack(self.values[block], number(block)) for block in split(len(self)))
        index = spill(entries, np.uint64)
        index.sort()
        return index

    @cached_property
    def backwards(self) -> Hashes:
        return Hashes(self.values[::-1])

    def _pack(self, hashes: Array | np.uint64, positions: Array | int) -> Array:
        return np.asarray(hashes & ~self._position_mask | np.asarray(positions, np.uint64))

    def find(self, hashes: Array, start: Array | int = 0) -> Array:
        """Returns the first position of each hash from `start` on, or `ABSENT`."""
        first_positions = np.full(len(hashes), ABSENT)
        search_keys = self._pack(hashes, start)
        rows = np.argsort(search_keys)  # The search then reads the index in order.
        places = self._index.searchsorted(search_keys[rows])
        while len(rows) and len(self):
            entries = self._index.take(places, mode="clip")
            positions = (entries & self._position_mask).astype(np.int64)
            is_similar = (places < len(self)) & (entries ^ hashes[rows] <= self._position_mask)
            is_equal = is_similar & (self.values[positions] == hashes[rows])
            first_positions[rows[is_equal]] = positions[is_equal]
            is_open = is_similar & ~is_equal
            rows = rows[is_open]
            places = places[is_open] + 1
        return first_positions

    def find_last(self, hashes: Array) -> Array:
        distances_from_end = self.backwards.find(hashes)
        return np.where(distances_from_end == ABSENT, ABSENT, len(self) - 1 - distances_from_end)

    def contains(self, hashes: Array, start: Array | int = 0) -> Array:
        return np.asarray(self.find(hashes, start) != ABSENT)

    def is_unique(self, hashes: Array) -> Array:
        """Whether each hash occurs at most once."""
        return ~self.contains(hashes, self.find(hashes) + 1)

    def list_positions(self, value: np.uint64, start: int, stop: int) -> Iterator[Array]:
        """Yields the positions of one hash, in ascending blocks."""
        low, high = self._index.searchsorted(self._pack(value, np.array([start, stop])))
        for block in split(high, low):
            positions = (self._index[block] & self._position_mask).astype(np.int64)
            yield positions[self.values[positions] == value]

    def count(self, value: np.uint64, start: int, stop: int) -> int:
        return sum(map(len, self.list_positions(value, start, stop)))

    def find_longest(self, pattern: Array, near: int, start: int = 0) -> tuple[int, int]:
        """Returns the position from which the most hashes equal the first ones of `pattern`, and their number.

        Among equal matches it prefers the nearest one up to `near`, and then the nearest one after it.
        """

        def rank(positions: Array | int) -> Array:
            return np.where(positions <= near, near - positions, positions)

        best = ABSENT
        longest = 0
        for positions in self.list_positions(pattern[0], start, len(self)) if len(pattern) else ():
            self.tried_count += len(positions)
            ranked = positions[np.argsort(rank(positions), kind="stable")]
            position, length = self._try_positions(pattern, ranked)
            if length > longest or (length == longest and rank(position) < rank(best)):
                best, longest = position, length
        return best, longest

    def _try_positions(self, pattern: Array, positions: Array) -> tuple[int, int]:
        """A longer match must agree where a tried one has ended, so each attempt rules out many positions."""
        best = ABSENT
        longest = 0
        attempts = 0
        while len(positions):
            # Among identical neighbours, each next position would be better by only one record.
            position = int(positions[0 if attempts < _TRIED_IN_ORDER else len(positions) // 2])
            attempts += 1
            length = count_equal(self.values[position:], pattern)
            if length > longest:
                best, longest = position, length
            if length == len(pattern):
                break
            positions = positions[positions + longest < len(self)]
            positions = positions[self.values[positions + length] == pattern[length]]
        return best, longest
