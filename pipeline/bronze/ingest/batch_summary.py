"""Makes `bronze.batch_summary` while a task holds the batches, so that later queries need not read them all again."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise

import numpy as np
import pyarrow as pa

from pipeline.bronze.ingest.entry import build_batch_of_kind, get_row_kind
from pipeline.bronze.inputs.inventory import Plan
from pipeline.model.grouping import group_values
from pipeline.replay.columns import UNSET, Longs
from pipeline.replay.combined import sort_rows
from pipeline.storage.arrow_arrays import to_longs
from schemas.bronze import BATCH, BATCH_SUMMARY

Snapshots = Mapping[int, Sequence[int]]
"""The ascending offsets of each replica's producer snapshots."""


def list_snapshots(plan: Plan) -> Snapshots:
    snapshots = (file for file in plan.files if file.kind == "snapshot")
    offsets = group_values((file.replica_id, file.base_offset) for file in snapshots)
    return {replica_id: sorted(own) for replica_id, own in offsets.items()}


def add_summary(
    entries: Iterable[pa.RecordBatch], snapshots: Snapshots
) -> Iterator[pa.RecordBatch]:
    """Takes the result of `join_entries`, and yields it with the summary of its rows of `bronze.batch`."""
    for rows in entries:
        yield rows
        if len(rows) and get_row_kind(rows) == BATCH.name:
            yield _summarise(rows.select(BATCH_SUMMARY.names), snapshots)


def _summarise(batches: pa.RecordBatch, snapshots: Snapshots) -> pa.RecordBatch:
    """Leaves out each batch that the producer's next batch of the same kind in the same segment can stand for."""
    is_control = to_longs(batches["is_control"], 0)
    kinds = to_longs(batches["control_type"], UNSET) * 8 + is_control * 4
    kinds += to_longs(batches["is_transactional"], 0) * 2
    kinds += to_longs(batches["coordinator_epoch"], UNSET) >= 0
    producers = to_longs(batches["producer_id"], UNSET)
    order = sort_rows(kinds)
    order = order[sort_rows(producers[order])]
    stretches = _number_stretches(batches, snapshots)
    order = order[sort_rows(stretches[order])]
    offsets, times, counts = (
        to_longs(batches[name], 0)[order]
        for name in ("base_offset", "max_timestamp_ms", "records_count")
    )
    is_kept = (offsets[1:] <= offsets[:-1]) | (times[1:] < times[:-1]) & (is_control[order[1:]] > 0)
    for key in (producers[order], kinds[order], stretches[order]):
        is_kept |= key[1:] != key[:-1]
    is_kept |= np.abs(counts).sum() > np.iinfo(np.int32).max  # The column could not hold the sum.
    kept = np.flatnonzero(np.append(is_kept, True))
    columns = dict(zip(BATCH_SUMMARY.names, batches.take(order[kept]).columns))
    columns["records_count"] = np.diff(np.cumsum(counts)[kept], prepend=0)
    return build_batch_of_kind(BATCH_SUMMARY.name, columns)


def _number_stretches(batches: pa.RecordBatch, snapshots: Snapshots) -> Longs:
    """Returns a number for each batch. It is the same within one segment, between two snapshots of its replica."""
    segment_ids, replica_ids, offsets = (
        to_longs(batches[name], 0) for name in ("segment_id", "replica_id", "base_offset")
    )
    starts = np.flatnonzero(segment_ids[1:] != segment_ids[:-1]) + 1
    stretches = np.empty(len(batches), np.int64)
    next_number = 0
    for start, end in pairwise([0, *starts.tolist(), len(batches)]):
        own = np.array(snapshots.get(int(replica_ids[start]), ()), np.int64)
        stretches[start:end] = next_number + own.searchsorted(offsets[start:end], "right")
        next_number += len(own) + 1
    return stretches
