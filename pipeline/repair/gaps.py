"""Finds the parts that a copy has lost while its log is read again. A marker may have been among them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from pipeline.repair.sources import OpenedLog
from pipeline.replay.columns import Longs, Mask
from pipeline.replay.next_marker import BatchOutcomes
from pipeline.wire.arrays import Chunk


class LogPiece(NamedTuple):
    """Some batches of a log.

    Attributes:
        is_new: Which of them no earlier piece had.
        lost_offsets: The last offset of each lost part before a new batch.
        end_offset: How far the log has been read.
    """

    chunk: Chunk
    is_new: Mask
    lost_offsets: Longs
    end_offset: int

    def list_doubted(self, outcomes: BatchOutcomes) -> Longs:
        """Returns the base offsets of the batches that have a lost part between them and their next marker."""
        base_offsets = outcomes.batches.base_offset
        before_batch = self.lost_offsets.searchsorted(base_offsets)
        before_marker = self.lost_offsets.searchsorted(outcomes.ended_at)
        return np.asarray(base_offsets[before_batch < before_marker])


def read_pieces(log: OpenedLog, offset: int) -> Iterator[LogPiece]:
    """Reads from an offset to the end of the log."""
    for chunk in log.read(offset):
        batches = chunk.arrays
        is_new = batches.last_offset >= offset
        starts = batches.base_offset[is_new]
        expected = np.append(offset, batches.last_offset[is_new] + 1)[:-1]
        follows_loss = starts > np.maximum(expected, log.compacted_below)
        offset = int(batches.last_offset.max(initial=offset - 1)) + 1
        yield LogPiece(chunk, is_new, starts[follows_loss] - 1, offset)
