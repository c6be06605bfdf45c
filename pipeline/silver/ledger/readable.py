"""Counts the records that a `read_committed` consumer receives below some offsets of one partition.

Such a consumer skips markers, and the batches whose producer's next marker is an ABORT (Kafka: `CompletedFetch`).
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np
import pyarrow as pa

from pipeline.replay.columns import LOW, Longs, Mask
from pipeline.replay.combined import sort_rows
from pipeline.storage.arrow_arrays import to_longs
from schemas.codes import ControlType

_OPEN = LOW + 1
"""The outcome of a batch whose marker has not been read yet."""


class _Batches(NamedTuple):
    """Columns of `bronze.batch` in the order of the offsets. Null is `LOW`."""

    base_offset: Longs
    last_offset: Longs
    records_count: Longs
    producer_id: Longs
    is_transactional: Longs
    is_control: Longs
    control_type: Longs

    def select(self, is_kept: Mask) -> _Batches:
        return _Batches._make(column[is_kept] for column in self)


BATCH_COLUMNS = _Batches._fields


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
        self._open = _Batches._make(np.empty(0, np.int64) for _ in BATCH_COLUMNS)

    def add(self, rows: pa.Table) -> None:
        batches = _Batches._make(
            np.concatenate((held, to_longs(rows[name], LOW)))
            for name, held in zip(BATCH_COLUMNS, self._open, strict=True)
        )
        is_data = batches.is_control <= 0
        is_full = batches.records_count == batches.last_offset - batches.base_offset + 1
        if (ends := np.maximum(batches.last_offset, batches.base_offset)[is_data & ~is_full]).size:
            self.uncountable_below = max(self.uncountable_below, int(ends.max()) + 1)
        is_data &= is_full
        outcomes = _find_outcomes(batches)
        is_readable = is_data & (outcomes == ControlType.COMMIT)
        is_open = is_data & (outcomes == _OPEN)
        is_undecided = is_data & ~is_readable & ~is_open & (outcomes != ControlType.ABORT)
        self._count(self.readable, batches, is_readable)
        self._count(self.aborted, batches, is_data & (outcomes == ControlType.ABORT))
        self._count(self.undecided, batches, is_undecided)
        self._open = batches.select(is_open)

    def finish(self) -> None:
        self._count(self.undecided, self._open, np.ones(len(self._open.base_offset), np.bool_))

    def locate(self, offsets: Longs) -> Longs:
        """Returns the positions of some of its offsets in the arrays."""
        return np.asarray(self.offsets.searchsorted(offsets), np.int64)

    def _count(self, totals: Longs, batches: _Batches, is_counted: Mask) -> None:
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


def _find_outcomes(batches: _Batches) -> Longs:
    """Returns the type of the marker that ends each batch, or `_OPEN`. A batch outside a transaction is committed."""
    outcomes = np.full(len(batches.base_offset), ControlType.COMMIT, np.int64)
    rows = np.flatnonzero((batches.is_transactional > 0) | (batches.is_control > 0))
    rows = rows[sort_rows(batches.producer_id[rows])]
    positions = np.where(batches.is_control[rows] > 0, np.arange(len(rows)), len(rows) - 1)
    markers = rows[np.minimum.accumulate(positions[::-1])[::-1]]
    is_ended = batches.is_control[markers] > 0
    is_ended &= batches.producer_id[markers] == batches.producer_id[rows]
    outcomes[rows] = np.where(is_ended, batches.control_type[markers], _OPEN)
    return outcomes
