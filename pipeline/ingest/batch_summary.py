"""Makes `bronze.batch_summary` while a task holds the batches, so that later queries need not read them all again."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

import numpy as np
import pyarrow as pa

from pipeline.ingest.entry import build_entry_batch, get_row_kind
from pipeline.ingest.tasks import Task
from pipeline.inputs.inventory import Plan
from pipeline.replay.columns import UNSET
from pipeline.replay.combined import sort_rows
from pipeline.storage.arrow_arrays import to_batch, to_longs
from schemas.bronze import BATCH, BATCH_SUMMARY

Snapshots = Mapping[int, Sequence[int]]
"""The ascending offsets of each replica's producer snapshots."""
_ROWS_AT_ONCE = 100_000


def list_snapshots(plan: Plan) -> Snapshots:
    offsets = defaultdict(list)
    for file in plan.files:
        if file.kind == "snapshot":
            offsets[file.replica_id].append(file.base_offset)
    return {replica_id: sorted(own) for replica_id, own in offsets.items()}


def add_summary(
    task: Task, entries: Iterable[pa.RecordBatch], snapshots: Sequence[int]
) -> Iterator[pa.RecordBatch]:
    """Yields the rows of a task, and the summary of its batches."""
    pending = []
    row_count = 0
    for rows in entries:
        yield rows
        if len(rows) and get_row_kind(rows) == BATCH.name:
            pending.append(rows.select(BATCH_SUMMARY.names))
            row_count += len(rows)
        if row_count >= _ROWS_AT_ONCE:
            yield _summarise(task, pa.Table.from_batches(pending), snapshots)
            pending = []
            row_count = 0
    if pending:
        yield _summarise(task, pa.Table.from_batches(pending), snapshots)


def _summarise(task: Task, batches: pa.Table, snapshots: Sequence[int]) -> pa.RecordBatch:
    """Leaves out each batch that the producer's next batch of the same kind can stand for."""
    is_control = to_longs(batches["is_control"], 0)
    kinds = to_longs(batches["control_type"], UNSET) * 8 + is_control * 4
    kinds += to_longs(batches["is_transactional"], 0) * 2
    kinds += to_longs(batches["coordinator_epoch"], UNSET) >= 0
    producers = to_longs(batches["producer_id"], UNSET)
    order = sort_rows(kinds)
    order = order[sort_rows(producers[order])]
    offsets, times, counts = (
        to_longs(batches[name], 0)[order]
        for name in ("base_offset", "max_timestamp_ms", "records_count")
    )
    is_kept = (offsets[1:] <= offsets[:-1]) | (times[1:] < times[:-1]) & (is_control[order[1:]] > 0)
    for key in (producers[order], kinds[order], np.searchsorted(snapshots, offsets, "right")):
        is_kept |= key[1:] != key[:-1]
    is_kept |= np.abs(counts).sum() > np.iinfo(np.int32).max  # The column could not hold the sum.
    kept = np.flatnonzero(np.append(is_kept, True))
    columns = dict(zip(BATCH_SUMMARY.names, to_batch(batches.take(order[kept])).columns))
    columns["records_count"] = np.diff(np.cumsum(counts)[kept], prepend=0)
    return build_entry_batch(task, BATCH_SUMMARY.name, columns)
