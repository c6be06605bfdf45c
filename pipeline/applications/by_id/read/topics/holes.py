"""Finds how far retention or the cleaner has removed records from offsets that once were complete."""

import numpy as np

from pipeline.wire.arrays import BatchArrays


class HoleFinder:
    """Takes the batches that a broker still has for some offsets, in their order."""

    def __init__(self, offsets: range) -> None:
        self._offsets = offsets
        self._next_offset = offsets.start
        self._complete_from = offsets.start

    def add(self, batches: BatchArrays) -> None:
        """A batch that has lost some of its records counts as a hole, because its header does not say which."""
        is_whole = batches.records_count > batches.last_offset - batches.base_offset
        is_whole &= batches.last_offset >= self._next_offset
        is_whole &= batches.base_offset < self._offsets.stop
        starts = batches.base_offset[is_whole]
        ends = np.append(self._next_offset, batches.last_offset[is_whole] + 1)
        self._complete_from = int(starts[starts > ends[:-1]].max(initial=self._complete_from))
        self._next_offset = int(ends[-1])

    def find_last_offset(self) -> int | None:
        """Returns the last offset of the last hole, if there is one."""
        if self._next_offset < self._offsets.stop:
            return self._offsets.stop - 1
        return self._complete_from - 1 if self._complete_from > self._offsets.start else None
