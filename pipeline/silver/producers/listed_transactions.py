"""Brings each transaction to the data partitions that it lists.

There may be nearly as many expected markers as batches, which is too many to shuffle one by one. So the task that
reads `silver.transaction` combines those of each partition into a few rows, which the task of the partition unpacks.
"""

from collections.abc import Iterable, Iterator
from itertools import pairwise

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.replay.markers.intervals import NONE
from pipeline.silver.array_rows import Columns
from pipeline.storage.arrow import parse_ddl
from pipeline.storage.arrow_arrays import to_batch, to_longs

_INHERITED = (
    "coordinator_partition",
    "producer_id",
    "producer_epoch",
    "prepare_epoch",
    "state",
    "outcome",
    "transaction_version",
    "txn_timeout_ms",
    "start_ms",
    "prepare_offset",
    "prepare_ms",
    "complete_offset",
    "complete_ms",
    "prepare_leader_epoch",
    "complete_leader_epoch",
    "partition_count",
)
"""Columns of a transaction that its expected markers have too."""
_NUMBERS = (*_INHERITED, "transaction_offset", "leader_epoch", "origin", "added_ms")
PROVISIONAL, CARRIED = 1, 2
"""The `origin` of an expected marker in an incremental audit: the next run gets its transaction again, or an earlier
run has had it for the last time. Otherwise it is 0."""
_MARKERS_PER_ROW = 4096
_MARKERS_AT_ONCE = 1 << 18
_ROWS_AT_ONCE = 512
PARTITION_KEY = ["copy", "topic", "partition"]

TRANSACTION_COLUMNS = (
    "copy",
    "transactional_id",
    "first_step_offset",
    "ongoing_leader_epoch",
    "partitions",
    "is_provisional",
    *_INHERITED,
)
COMBINED = "copy int, topic string, partition int, numbers binary, transactional_ids array<string>"
"""Some expected markers of one partition. `numbers` has the columns `_NUMBERS`, as compressed 64-bit integers."""
_CODEC = pa.Codec("lz4_raw")


def combine_by_partition(
    pieces: Iterable[pa.Table], *, is_carried: bool = False
) -> Iterator[pa.RecordBatch]:
    """Turns the `TRANSACTION_COLUMNS` of transactions into `COMBINED` rows."""
    for transactions in _cut_by_markers(pieces):
        listed = transactions["partitions"].flatten()
        if not len(listed):
            continue
        parent = pc.list_parent_indices(transactions["partitions"]).to_numpy()
        topics = listed.field("topic").dictionary_encode().indices.to_numpy()
        keys = np.stack(
            (listed.field("partition").to_numpy(), topics, transactions["copy"].to_numpy()[parent])
        )
        order = np.lexsort(keys)
        parent = parent[order]
        keys = keys[:, order]
        is_start = np.arange(len(order)) % _MARKERS_PER_ROW == 0
        is_start[1:] |= (keys[:, 1:] != keys[:, :-1]).any(axis=0)
        starts = np.flatnonzero(is_start)

        leader_epoch = pc.coalesce(
            transactions["prepare_leader_epoch"], transactions["ongoing_leader_epoch"]
        )
        columns = [*transactions.select([*_INHERITED, "first_step_offset"]).columns, leader_epoch]
        origins = to_longs(transactions["is_provisional"], 0) + CARRIED * is_carried
        columns += [pa.array(origins), pa.nulls(len(transactions))]
        of_transactions = np.stack([to_longs(column, NONE) for column in columns])
        added_ms = to_longs(listed.field("added_ms"), NONE)
        for first in range(0, len(starts), _ROWS_AT_ONCE):
            bounds = np.append(starts, len(order))[first : first + _ROWS_AT_ONCE + 1]
            markers = slice(bounds[0], bounds[-1])
            heads = bounds[:-1]
            numbers = of_transactions.take(parent[markers], axis=1)
            numbers[-1] = added_ms[order[markers]]
            bounds = (bounds - bounds[0]).astype(np.int32)
            packed = [
                _CODEC.compress(numbers[:, start:end].tobytes(), asbytes=True)
                for start, end in pairwise(bounds.tolist())
            ]
            ids = transactions["transactional_id"].take(parent[markers])
            yield pa.record_batch(
                [
                    transactions["copy"].take(parent[heads]),
                    listed.field("topic").take(order[heads]),
                    listed.field("partition").take(order[heads]),
                    packed,
                    pa.ListArray.from_arrays(bounds, ids),
                ],
                schema=parse_ddl(COMBINED),
            )


def _cut_by_markers(pieces: Iterable[pa.Table]) -> Iterator[pa.RecordBatch]:
    """A transaction may list thousands of partitions, so the number of rows does not limit the memory."""
    for transactions in map(to_batch, pieces):
        totals = np.cumsum(to_longs(transactions["partition_count"], 0))
        cuts = np.flatnonzero(np.diff(totals // _MARKERS_AT_ONCE)) + 1
        for start, end in pairwise([0, *cuts.tolist(), len(transactions)]):
            yield transactions.slice(start, end - start)


def address_to_replicas(combined: DataFrame, replicas: DataFrame) -> DataFrame:
    """Adds the id of the replayed replica. A partition that was not copied gets a hash of its name instead."""
    return combined.join(replicas.hint("broadcast"), PARTITION_KEY, "left").withColumn(
        "replica_id", F.coalesce("replica_id", F.xxhash64(*PARTITION_KEY))
    )


def unpack(combined: pa.Table) -> Columns:
    """Returns the expected markers of one partition's `COMBINED` rows, in the order of the coordinators' offsets.

    It skips the rows without `numbers`, so other rows may be mixed in.
    """
    width = len(_NUMBERS)
    parts = [np.empty((width, 0), np.int64)]
    ids = [np.empty(0, object)]
    for packed, own_ids in zip(
        combined["numbers"].to_pylist(), combined["transactional_ids"], strict=True
    ):
        if packed is not None:
            ids.append(own_ids.values.to_numpy(zero_copy_only=False))
            unpacked = _CODEC.decompress(packed, 8 * width * len(ids[-1]))
            parts.append(np.frombuffer(unpacked, np.int64).reshape(width, -1))
    numbers = np.concatenate(parts, axis=1)
    del parts
    by_name = dict(zip(_NUMBERS, numbers, strict=True))
    order = np.lexsort((by_name["coordinator_partition"], by_name["transaction_offset"]))
    expected = dict(zip(_NUMBERS, numbers.take(order, axis=1), strict=True))
    return expected | {"transactional_id": np.concatenate(ids)[order]}
