"""Counts the records that a `read_committed` consumer receives below some offsets of one partition.

Such a consumer skips markers, and the batches whose producer's next marker is an ABORT (Kafka: `CompletedFetch`).
"""

import numpy as np
import pyarrow as pa

from pipeline.replay.columns import LOW, Longs, Mask
from pipeline.replay.next_marker import UNKNOWN, BatchHeaders, OutcomeTracker
from pipeline.storage.arrow_arrays import to_longs
from schemas.codes import ControlType

BATCH_COLUMNS = BatchHeaders._fields


class ReadableCounter:
    """Takes the batches of a replica in order. It holds only those of transactions that are still open.

    Attributes:
        offsets: The offsets at which it counts, ascending.
        readable: The readable records below each of them.
        aborted: The records of aborted transactions below each.
        undecided: The records below each whose transaction has no readable marker.
        ending_sizes: The size of the readable batch that ends with each, or 0.
        uncountable_below: Below this offset, the header of some batch does not tell which offsets hold records.
    """

    def __init__(self, offsets: Longs) -> None:
        self.offsets = np.unique(offsets)
        self.readable, self.aborted, self.undecided, self.ending_sizes = np.zeros(
            (4, len(self.offsets)), np.int64
        )
        self.uncountable_below = 0
        self._outcomes = OutcomeTracker()

    def add(self, rows: pa.Table) -> None:
        batches = BatchHeaders._make(to_longs(rows[name], LOW) for name in BATCH_COLUMNS)
        is_data = batches.is_control <= 0
        is_full = batches.records_count == batches.last_offset - batches.base_offset + 1
        if (ends := np.maximum(batches.last_offset, batches.base_offset)[is_data & ~is_full]).size:
            self.uncountable_below = max(self.uncountable_below, int(ends.max()) + 1)
            batches = batches.select(is_full | ~is_data)
        data, outcomes, _ = self._outcomes.add(batches)
        self._count(self.readable, data, outcomes == ControlType.COMMIT)
        self._count(self.aborted, data, outcomes == ControlType.ABORT)
        self._count(self.undecided, data, outcomes == UNKNOWN)

    def finish(self) -> None:
        waiting = self._outcomes.open_batches
        self._count(self.undecided, waiting, np.ones(len(waiting.base_offset), np.bool_))

    def locate(self, offsets: Longs) -> Longs:
        """Returns the positions of some of its offsets in the arrays."""
        return np.asarray(self.offsets.searchsorted(offsets), np.int64)

    def _count(self, totals: Longs, batches: BatchHeaders, is_counted: Mask) -> None:
        bases = batches.base_offset[is_counted]
        sizes = batches.records_count[is_counted]
        if not len(bases):
            return
        start = self.offsets.searchsorted(bases[0])
        end = self.offsets.searchsorted(bases[-1] + sizes[-1])
        offsets = self.offsets[start:end]
        sums = np.cumsum(sizes)
        batch = bases.searchsorted(offsets, "right") - 1
        inside = np.minimum(offsets - bases[batch], sizes[batch])
        totals[start:end] += sums[batch] - sizes[batch] + inside
        totals[end:] += sums[-1]
        if totals is self.readable:
            self.ending_sizes[start:end] += np.where(inside == sizes[batch] - 1, sizes[batch], 0)
