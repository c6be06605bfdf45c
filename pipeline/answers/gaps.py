"""Says whether a part of a log was not read, and which records have an unknown outcome because of that."""

from collections.abc import Iterable

import pyarrow.compute as pc

from pipeline.answers.copy_tables import CopyTables
from pipeline.report.words import Row, join_some, name_partition
from schemas import bronze


def count_missing(copy: CopyTables, replica: Row, start: int, end: int) -> int:
    """Counts the offsets from `start` to before `end` that were not read. The cleaner's holes do not count."""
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
    broken = sorted({name_partition(row) for row in rows if get_unknown_below(copy, row)})
    if not broken:
        return []
    return [
        "Some of these records may have another outcome, because a marker may be in a damaged or missing part of "
        f"{join_some(broken)}."
    ]


def get_unknown_below(copy: CopyTables, txn: Row) -> int:
    """Returns `unknown_below_offset` of a row of `silver.partition_txn`.

    Release 2.0.0 and earlier did not store it. In their runs, any unread offset in the transaction counts.
    """
    if txn["unknown_below_offset"] is not None:
        return int(txn["unknown_below_offset"])
    key = txn["topic"], txn["partition"]
    replica = copy.partitions.get(key)
    if replica is None or txn["first_offset"] is None:
        return 0
    if txn["first_offset"] >= replica["history_start_offset"]:
        return 0  # This needs no bronze table, which the user may have removed.
    start = max(
        txn["first_offset"], copy.first_offsets[replica["replica_id"]], copy.get_kept_offset(key)
    )
    end: int = txn.get("marker_offset") or txn["last_offset"] + 1
    return end if count_missing(copy, replica, start, end) else 0
