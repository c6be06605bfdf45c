"""Says whether a part of a log was not read. A marker there would give the records before it another outcome."""

from __future__ import annotations

from collections.abc import Iterable

import pyarrow.compute as pc

from pipeline.answers.copy_tables import CopyTables
from pipeline.report.words import Row, join_some, name_partition
from schemas import bronze


def count_missing(copy: CopyTables, replica: Row, start: int, end: int) -> int:
    """Counts the offsets from `start` to before `end` that were not read.

    Gaps that the cleaner made do not count: it keeps a marker as long as a record of its transaction is left.
    """
    if not replica["is_damaged"]:
        start = max(start, copy.find_cleaned_end(replica))
        end = min(end, replica["history_start_offset"])
    missing = end - start
    if missing > 0:
        between = (pc.field("base_offset") >= start) & (pc.field("base_offset") < end)
        for piece in copy.scan(bronze.BATCH, between, replica_id=[replica["replica_id"]]):
            deltas = pc.subtract(piece["last_offset"], piece["base_offset"])
            missing -= pc.sum(deltas, min_count=0).as_py() + piece.num_rows
    return max(missing, 0)


def qualify_records(copy: CopyTables, rows: Iterable[Row]) -> list[str]:
    """Takes the ranges of ended transactions. Returns a sentence if some of their records may not belong to them."""
    broken = sorted({name_partition(row) for row in rows if _spans_gap(copy, row)})
    if not broken:
        return []
    return [
        "Some of these records may have another outcome, because a marker may be in a damaged or missing part of "
        f"{join_some(broken)}."
    ]


def _spans_gap(copy: CopyTables, row: Row) -> bool:
    """A total of several transactions has no `marker_offset`. A row of an earlier night may be of a deleted topic."""
    key = row["topic"], row["partition"]
    replica = copy.partitions.get(key)
    if replica is None or row["first_offset"] is None:
        return False
    if row["first_offset"] >= replica["history_start_offset"] and not replica["is_damaged"]:
        return False  # This needs no bronze table, which the user may have removed.
    start = max(
        row["first_offset"], copy.first_offsets[replica["replica_id"]], copy.get_kept_offset(key)
    )
    return count_missing(copy, replica, start, row.get("marker_offset") or row["last_offset"]) > 0
