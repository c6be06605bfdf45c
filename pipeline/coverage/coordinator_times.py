"""Finds out when the coordinators wrote. Tasks reduce the records to the few that matter."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.replay.coordinator.activity import (
    CoordinatorActivity,
    find_needed_records,
    measure_activity,
)
from pipeline.storage import stored, workers
from pipeline.wire.arrays import Array
from schemas import bronze

_APPEND = ["replica_id", "partition_leader_epoch", "base_offset", "max_timestamp_ms"]


def read_coordinator_times(
    list_readers: stored.ListReaders, starts: Mapping[int, int]
) -> tuple[dict[int, dict[int, CoordinatorActivity]], dict[int, int | None], int]:
    """Reads the append times of `__transaction_state`.

    Args:
        starts: The offset at which the complete history begins, for each replica that is replayed.

    Returns:
        The activity by replica and leader epoch; the time of the first record at or above the start, by replica; and
        the longest transaction timeout, or 0. All times are in ms.
    """
    columns = [*_APPEND, "txn_timeout_ms"]
    readers = list_readers(bronze.TXN_STATE, columns)
    shares = workers.run_tasks(lambda read: _reduce_records(starts, read()), readers)
    pieces = [piece for piece in shares if piece is not None]
    if not pieces:
        return {}, {}, 0
    records = pa.concat_tables(pieces)
    times = records["max_timestamp_ms"]
    activities: dict[int, dict[int, CoordinatorActivity]] = defaultdict(dict)
    for replica_id, epoch, rows in _group_by_epoch(records, starts):
        activities[replica_id][epoch] = measure_activity(times.take(rows).to_numpy())
    first_ms = {key: times[row].as_py() for key, row in _find_first_rows(records, starts).items()}
    return dict(activities), first_ms, pc.max(records["txn_timeout_ms"]).as_py() or 0


def _reduce_records(starts: Mapping[int, int], pieces: Iterable[pa.Table]) -> pa.Table | None:
    reduced = [_select_needed(piece, starts) for piece in pieces]
    return _select_needed(pa.concat_tables(reduced), starts) if reduced else None


def _select_needed(records: pa.Table, starts: Mapping[int, int]) -> pa.Table:
    """Returns those of some records that `read_coordinator_times` may need, whatever the other records are."""
    needed = set(_find_first_rows(records, starts).values())
    needed.add(int(records["txn_timeout_ms"].fill_null(0).to_numpy().argmax()))
    times = records["max_timestamp_ms"].fill_null(-1).to_numpy()
    for _, _, rows in _group_by_epoch(records, starts):
        needed.update(rows[find_needed_records(times[rows])].tolist())
    return records.take(sorted(needed))


def _group_by_epoch(
    records: pa.Table, starts: Mapping[int, int]
) -> Iterator[tuple[int, int, Array]]:
    """Yields each replica and leader epoch, with the row numbers of its timed records in the order of their offsets."""
    appends = records.select(_APPEND).append_column("row", pa.array(np.arange(len(records))))
    appends = appends.filter(pc.is_in(appends["replica_id"], pa.array(list(starts), pa.int64())))
    replicas, epochs, offsets, _, rows = (
        column.to_numpy() for column in appends.drop_null().columns
    )
    order = np.lexsort((offsets, epochs, replicas))
    boundaries = np.flatnonzero(np.diff(replicas[order]) | np.diff(epochs[order])) + 1
    for group in np.split(order, boundaries) if len(order) else ():
        yield int(replicas[group[0]]), int(epochs[group[0]]), rows[group]


def _find_first_rows(records: pa.Table, starts: Mapping[int, int]) -> dict[int, int]:
    """Returns the row number of each replica's first record at or above its start."""
    replicas, offsets = records["replica_id"].to_numpy(), records["base_offset"].to_numpy()
    first_rows = {}
    for replica_id in starts.keys() & pc.unique(records["replica_id"]).to_pylist():
        rows = np.flatnonzero((replicas == replica_id) & (offsets >= starts[replica_id]))
        if len(rows):
            first_rows[replica_id] = int(rows[offsets[rows].argmin()])
    return first_rows
