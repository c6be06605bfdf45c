"""A transactional batch has the outcome of its producer's next marker. This is that rule, for Spark and for arrays.

    offset  batch                                outcome
    0       producer 1, transactional            ABORT, by the marker at 3
    1       producer 2, transactional            unknown, by the marker at 4
    2       producer 3, not transactional        COMMIT, without any marker
    3       ABORT of producer 1
    4       marker of producer 2, emptied
    5       producer 2, transactional            open

The cleaner can leave only the header of a marker. That marker has still ended its transaction, so a later one says
nothing about these records. The replay of producers (`producer/arrays.py`) ends a transaction there too.

A *gap* is a part of a log that the copy has lost, such as a damaged batch or a missing segment. It may have held a
marker of any producer. So the outcome of a batch is also unknown if a gap lies between it and its next marker. The
holes that the cleaner makes are no gaps: it keeps a marker as long as a record of its transaction is left.
`silver.partition_txn` stores this result as `unknown_below_offset`.

A replica that only ever got the header ignores it (Kafka: `ProducerAppendInfo.append`). So a rule that asks what such a
replica serves, and not how the transaction ended, leaves out the emptied markers first.

Tests: `tests/replay/test_next_marker.py`.
"""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from pipeline.replay.columns import HIGH, Longs, Mask
from pipeline.replay.combined import sort_rows
from pipeline.wire.arrays import BatchArrays
from schemas.codes import ControlType

OPEN = -1
"""The outcome of a batch whose marker has not been read."""
UNKNOWN = -2
"""The outcome of a batch whose marker has no readable record, or may be in a gap."""

_MARKER = "if(is_control, struct(base_offset AS offset, control_type AS type, max_timestamp_ms AS ms), NULL)"


class Hole(NamedTuple):
    """The offsets from `start` to before `stop`, for which no batch was read."""

    start: int
    stop: int


def is_gap(hole: Hole, segment_offset: int, cleaned_below: int, *, has_unread_bytes: bool) -> bool:
    """Whether the offsets that are missing between two batches are a gap.

    Only the cleaner leaves a hole inside a readable segment. And a broker names a new segment after the end of the
    previous one (Kafka: `UnifiedLog.roll`), so a later name shows a loss, unless the cleaner has been there.

    Args:
        segment_offset: The name of the segment that holds the second batch.
        cleaned_below: The cleaner's checkpoint.
        has_unread_bytes: Bytes between the two batches could not be read.
    """
    return hole.start < hole.stop and (
        has_unread_bytes or segment_offset > max(hole.start, cleaned_below)
    )


def find_unknown_below(first_offsets: Longs, ended_at: Longs, gaps: Sequence[Hole]) -> Longs:
    """Returns for each transaction the offset below which its records have an unknown outcome, or 0.

    Args:
        first_offsets: Where the records of each transaction begin.
        ended_at: The offset of the producer's next marker, or `HIGH`.
    """
    starts, stops = np.array([(-1, 0), *sorted(gaps)]).T
    last_stops = np.maximum.accumulate(stops)[starts.searchsorted(ended_at) - 1]
    return np.asarray(np.where(last_stops > first_offsets, np.minimum(last_stops, ended_at), 0))


def format_next_marker(log: str, marker: str = _MARKER) -> str:
    """Returns the SQL for the next marker of each row of `bronze.batch`. It is null if the batch is open.

    It does not look for gaps.

    Args:
        log: The columns that identify a log.
        marker: The value for a marker, and null for other rows. By default it is a struct with `offset`, `ms` and
            `type`, which is null if the outcome is unknown. Another struct must begin with the offset too.
    """
    return f"min({marker}) OVER (PARTITION BY {log}, producer_id ORDER BY base_offset DESC)"


class BatchHeaders(NamedTuple):
    """Columns of `bronze.batch` in the order of the offsets. Null is negative."""

    base_offset: Longs
    last_offset: Longs
    records_count: Longs
    producer_id: Longs
    is_transactional: Longs
    is_control: Longs
    control_type: Longs

    @classmethod
    def from_arrays(cls, batches: BatchArrays) -> BatchHeaders:
        return cls._make(getattr(batches, name).astype(np.int64) for name in cls._fields)

    def select(self, is_kept: Mask) -> BatchHeaders:
        return BatchHeaders._make(column[is_kept] for column in self)


class BatchOutcomes(NamedTuple):
    """Data batches with records, and how each has ended.

    Attributes:
        outcome: A `ControlType`, `OPEN` or `UNKNOWN`.
        ended_at: The offset of its marker, or `HIGH` while it is open. A batch outside a transaction ends itself.
    """

    batches: BatchHeaders
    outcome: Longs
    ended_at: Longs


class OutcomeTracker:
    """Takes the batches of a log in steps. It holds only `open_batches`, which wait for their marker."""

    def __init__(self) -> None:
        self.open_batches = BatchHeaders._make(np.empty(0, np.int64) for _ in BatchHeaders._fields)

    def pass_gap(self) -> BatchHeaders:
        """Call it at each gap. It returns the batches that were open, whose outcome is `UNKNOWN`."""
        waiting = self.open_batches
        self.open_batches = waiting.select(np.zeros(len(waiting.base_offset), np.bool_))
        return waiting

    def add(self, new: BatchHeaders) -> BatchOutcomes:
        """Returns the outcomes of the batches that were open, and of the new ones."""
        batches = BatchHeaders._make(map(np.concatenate, zip(self.open_batches, new, strict=True)))
        outcome = np.full(len(batches.base_offset), ControlType.COMMIT, np.int64)
        ended_at = batches.base_offset.copy()

        is_marker = batches.is_control > 0
        rows = np.flatnonzero((batches.is_transactional > 0) | is_marker)
        rows = rows[sort_rows(batches.producer_id[rows])]
        positions = np.where(is_marker[rows], np.arange(len(rows)), len(rows) - 1)
        markers = rows[np.minimum.accumulate(positions[::-1])[::-1]]
        is_ended = is_marker[markers] & (batches.producer_id[markers] == batches.producer_id[rows])
        types = batches.control_type[markers]
        types[(types != ControlType.COMMIT) & (types != ControlType.ABORT)] = UNKNOWN
        outcome[rows] = np.where(is_ended, types, OPEN)
        ended_at[rows] = np.where(is_ended, batches.base_offset[markers], HIGH)

        has_records = ~is_marker & (batches.records_count > 0)
        self.open_batches = batches.select(has_records & (outcome == OPEN))
        return BatchOutcomes(
            batches.select(has_records), outcome[has_records], ended_at[has_records]
        )
