"""Counts what the offsets of a log hold, as a read_committed consumer finds them."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.answers.copy_tables import CopyTables
from pipeline.model.text import format_count
from pipeline.replay.columns import group_row_numbers
from pipeline.replay.next_marker import UNKNOWN
from pipeline.storage.arrow_arrays import to_longs
from schemas import bronze, silver
from schemas.codes import ControlType


class Content(Enum):
    """What an offset holds, in the singular and the plural."""

    READABLE = ("readable record", "readable records")
    WAITING = ("record that is held back", "records that are held back")
    ABORTED = ("aborted record", "aborted records")
    UNDECIDED = ("record of unknown outcome", "records of unknown outcome")
    MARKER = ("marker", "markers")
    UNCOUNTED = ("batch whose records cannot be counted", "batches whose records cannot be counted")
    EXPIRED = ("offset whose rows have expired", "offsets whose rows have expired")


_KINDS = list(Content)
_TXN_COLUMNS = (
    "replica_id", "producer_id", "first_offset", "marker_offset", "marker_type", "unknown_below_offset",
)  # fmt: skip


@dataclass
class Contents:
    """What a log holds from some offset on.

    Attributes:
        next_data: The first offset that is neither a marker nor aborted, and what it holds.
    """

    counts: Counter[Content] = field(default_factory=Counter)
    next_data: tuple[int, Content] | None = None

    def merge(self, other: Contents) -> None:
        self.counts.update(other.counts)
        candidates = filter(None, (self.next_data, other.next_data))
        self.next_data = min(candidates, key=lambda data: data[0], default=None)


def describe_contents(counts: Counter[Content]) -> str:
    """Lists the readable records and whatever else there is."""
    is_known = not counts[Content.EXPIRED]
    kinds = (kind for kind in Content if counts[kind] or (kind is Content.READABLE and is_known))
    return ", ".join(format_count(counts[kind], *kind.value) for kind in kinds)


def count_contents(copy: CopyTables, stable: Mapping[int, range]) -> dict[int, Contents]:
    """Counts each replica from the start of its range to the log's end. The range stops at the last stable offset."""
    marker_type = pc.field("marker_type")
    is_hidden = marker_type.is_null() | (marker_type != ControlType.COMMIT.value)
    is_hidden |= pc.field("unknown_below_offset") > 0
    pieces = [
        piece.select(_TXN_COLUMNS)
        for piece in copy.scan(
            silver.PARTITION_TXN,
            is_hidden,
            replica_id=list(stable),
            is_open=[False],
            is_transactional=[True],
        )
    ]
    hidden: dict[int, dict[int, pa.Table]] = defaultdict(dict)
    if pieces:
        ordered = pa.concat_tables(pieces).sort_by("first_offset").combine_chunks()
        for replica_id, of_replica in _split(ordered, "replica_id"):
            hidden[replica_id] = dict(_split(of_replica, "producer_id"))
    counts = {replica_id: Contents() for replica_id in stable}
    for key in copy.expired_partitions:
        replica_id = copy.partitions[key]["replica_id"]
        if replica_id in stable and (start := stable[replica_id].start) < copy.get_kept_offset(key):
            expired = Counter({Content.EXPIRED: copy.get_kept_offset(key) - start})
            counts[replica_id] = Contents(expired, (start, Content.EXPIRED))
    for piece in copy.scan(bronze.BATCH, replica_id=list(stable)):
        for replica_id, batches in _split(piece, "replica_id"):
            counts[replica_id].merge(
                _count_batches(batches, stable[replica_id], hidden[replica_id])
            )
    return counts


def _split(rows: pa.Table, column: str) -> Iterator[tuple[int, pa.Table]]:
    """Yields each value of a column with its rows, which keep their order."""
    values = to_longs(rows[column], -1)
    for row_numbers in group_row_numbers(values):
        yield int(values[row_numbers[0]]), rows.take(row_numbers)


def _count_batches(batches: pa.Table, stable: range, hidden: Mapping[int, pa.Table]) -> Contents:
    batches = batches.filter(pc.field("last_offset") >= stable.start)
    base, last, records, producers, transactional, control = (
        to_longs(batches[column], -1)
        for column in (
            "base_offset",
            "last_offset",
            "records_count",
            "producer_id",
            "is_transactional",
            "is_control",
        )
    )
    code = _KINDS.index
    kinds = np.where(last < stable.stop, code(Content.READABLE), code(Content.WAITING))
    for producer_id in hidden.keys() & np.unique(producers).tolist():
        transactions = hidden[producer_id]
        own = np.flatnonzero((producers == producer_id) & (transactional == 1))
        at = np.searchsorted(to_longs(transactions["first_offset"], -1), base[own], "right") - 1
        is_inside = (at >= 0) & (base[own] < to_longs(transactions["marker_offset"], -1)[at])
        own, at = own[is_inside], at[is_inside]
        outcomes = to_longs(transactions["marker_type"], UNKNOWN)[at]
        outcomes[base[own] < to_longs(transactions["unknown_below_offset"], 0)[at]] = UNKNOWN
        kinds[own[outcomes == ControlType.ABORT]] = code(Content.ABORTED)
        kinds[own[outcomes == UNKNOWN]] = code(Content.UNDECIDED)
    kinds[control == 1] = code(Content.MARKER)
    skipped = np.maximum(stable.start - base, 0)
    # The header of a compacted batch does not show on which side of the start its records lie.
    is_uncounted = (records < 0) | ((skipped > 0) & (records > 0) & (records <= last - base))
    kinds[is_uncounted] = code(Content.UNCOUNTED)
    amounts = np.where(is_uncounted, 1, np.maximum(records - skipped, 0))
    counts = Counter({kind: int(amounts[kinds == code(kind)].sum()) for kind in Content})
    data = np.flatnonzero(
        (amounts > 0) & (kinds != code(Content.MARKER)) & (kinds != code(Content.ABORTED))
    )
    if not data.size:
        return Contents(counts)
    first = data[base[data].argmin()]
    return Contents(counts, (max(int(base[first]), stable.start), _KINDS[kinds[first]]))
