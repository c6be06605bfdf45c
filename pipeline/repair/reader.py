"""Reads a log again, and says how the transactions of some of its batches have ended.

The outcomes come from the markers in that log, which may be another copy than the run has read, or a running cluster.

Tests: `tests/repair/test_record_reading.py`.
"""

from collections.abc import Iterator
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from pipeline.repair.sources import OpenedLog
from pipeline.replay.columns import Mask
from pipeline.replay.next_marker import OPEN, UNKNOWN, BatchHeaders, Hole, OutcomeTracker, is_gap
from pipeline.wire.arrays import BatchArrays, Chunk
from schemas.codes import ControlType


class LogPiece(NamedTuple):
    """Some batches of a log. `is_new` says which of them no earlier piece had."""

    chunk: Chunk
    is_new: Mask


class LogReader:
    """Makes one pass over a log, from an offset on.

    Attributes:
        end_offset: How far the log has been read.
    """

    def __init__(self, log: OpenedLog, offset: int) -> None:
        self.end_offset = offset
        self._log = log
        self._tracker = OutcomeTracker()
        self._ended: dict[int, int] = {}

    def read_pieces(self) -> Iterator[LogPiece]:
        for segment_offset, chunk, has_unread_bytes in _read_stretches(self._log, self.end_offset):
            batches = chunk.arrays
            hole = Hole(self.end_offset, batches.base_offset[0])
            cleaned_below = self._log.cleaned_below
            if is_gap(hole, segment_offset, cleaned_below, has_unread_bytes=has_unread_bytes):
                self._pass_gap()
            is_new = batches.last_offset >= self.end_offset
            self.end_offset = max(self.end_offset, int(batches.last_offset.max()) + 1)
            yield LogPiece(chunk, is_new)
        if self.end_offset < self._log.known_end:
            self._pass_gap()

    def follow(self, piece: LogPiece, is_wanted: Mask) -> None:
        """Notes whose outcomes are wanted. Call it for each piece, because it also takes the markers."""
        batches = piece.chunk.arrays
        is_followed = piece.is_new & (is_wanted | batches.is_control)
        data, outcomes, _ = self._tracker.add(BatchHeaders.from_arrays(batches).select(is_followed))
        is_kept = (outcomes != ControlType.COMMIT) & (outcomes != OPEN)
        offsets = data.base_offset[is_kept].tolist()
        self._ended.update(zip(offsets, outcomes[is_kept].tolist(), strict=True))

    @property
    def is_waiting(self) -> bool:
        """Whether a wanted batch has not got its outcome yet."""
        return len(self._tracker.open_batches.base_offset) > 0

    def list_uncommitted(self) -> dict[int, int]:
        """Returns ABORT, `OPEN` or `UNKNOWN` by base offset. All other wanted batches are committed."""
        return self._ended | dict.fromkeys(self._tracker.open_batches.base_offset.tolist(), OPEN)

    def _pass_gap(self) -> None:
        self._ended |= dict.fromkeys(self._tracker.pass_gap().base_offset.tolist(), UNKNOWN)


def _read_stretches(log: OpenedLog, offset: int) -> Iterator[tuple[int, Chunk, bool]]:
    """Yields batches that are next to each other, with their segment, and whether unread bytes precede them.

    A chunk may span damage, which the scan reports only after it. So the positions of the batches have to show that.
    """
    next_position = 0
    follows_damaged_tail = False
    for segment_offset, piece in log.read(offset):
        if not isinstance(piece, Chunk):
            follows_damaged_tail |= piece.next_offset_hint is None
            continue
        starts = piece.arrays.position
        ends = starts + piece.arrays.size_bytes
        breaks = np.flatnonzero(starts[1:] != ends[:-1]) + 1
        for first, stop in pairwise([0, *breaks.tolist(), len(starts)]):
            arrays = BatchArrays._make(column[first:stop] for column in piece.arrays)
            has_unread_bytes = follows_damaged_tail or starts[first] not in (0, next_position)
            yield segment_offset, piece._replace(arrays=arrays), has_unread_bytes
            next_position = ends[stop - 1]
            follows_damaged_tail = False
