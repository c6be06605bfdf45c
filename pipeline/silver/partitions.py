"""Makes `silver.partition_txn` and `transaction_partition`.

The batches of a data partition, the owners of its producer ids and the transactions that list it meet in one task,
which matches and judges them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.coverage.log_coverage import Coverage
from pipeline.replay.markers.partition import Key
from pipeline.replay.producer.arrays import INPUT, LOW
from pipeline.silver.alignment import judge_partition
from pipeline.silver.open_at_snapshot import read_producer_states
from pipeline.silver.partition_txns import build_partition_txns
from pipeline.silver.run import Run
from pipeline.silver.sorted_replay import (
    Input,
    SortedReplay,
    drop_overlaps,
    group_sorted,
    list_overlaps,
)
from pipeline.storage.arrow import build_arrow_schema
from schemas import bronze, silver
from schemas.codes import OFFSETS_TOPIC

_INHERITED = (
    "coordinator_partition",
    "transactional_id",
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
_TRANSACTION = ("copy", "first_step_offset", "ongoing_leader_epoch", "partitions", *_INHERITED)
_OWNER = {
    "is_current": "owner_is_current",
    "append_ms": "owner_append_ms",
    "transactional_id": "transactional_id",
    "coordinator_partition": "coordinator_partition",
    "state": "owner_state",
    "producer_epoch": "owner_producer_epoch",
    "transaction_version": "owner_transaction_version",
}
"""Columns of an owner, in the order in which they rank the owners of one producer id, and their new names."""
_KEY = ["copy", "topic", "partition"]
_REPLICAS = "place bigint, copy int, topic string, partition int, replica_id bigint"
"""The replayed replicas. A place is a short name for a partition: its index here, or negative if it was not copied."""
_LOCATION = pa.schema(map(build_arrow_schema(silver.PARTITION_TXN).field, (*_KEY, "replica_id")))


def plan_replay(run: Run) -> SortedReplay:
    """Plans the tables."""
    states = read_producer_states(run.to_facts())
    logs = {
        key: log._replace(state=states.get(key, log.state))
        for key, log in run.coverage.partitions.items()
    }
    replayed = [
        ((replica.copy, replica.topic, replica.partition), replica.replica_id)
        for replica in run.replicas
        if replica.is_replayed
    ]
    replicas = [(place, *key, replica_id) for place, (key, replica_id) in enumerate(replayed)]
    restored = [
        (place, key[0], entry.producer_id)
        for place, (key, _) in enumerate(replayed)
        if (state := logs[key].state)
        for entry in state.entries
    ]
    return SortedReplay(
        {
            bronze.BATCH: ("segment_id", "replica_id", *INPUT),
            silver.TRANSACTION: _TRANSACTION,
            silver.OWNER: ("copy", "producer_id", *_OWNER),
        },
        {
            "replicas": Input(replicas, _REPLICAS),
            "restored": Input(restored, "place bigint, copy int, producer_id bigint"),
            "overlaps": list_overlaps(run),
        },
        sort_partitions,
        partial(judge_partitions, replayed, run.coverage._replace(partitions=logs)),
    )


def sort_partitions(
    *,
    batch: DataFrame,
    transaction: DataFrame,
    owner: DataFrame,
    replicas: DataFrame,
    restored: DataFrame,
    overlaps: DataFrame,
    task_count: int,
) -> DataFrame:
    """Brings the rows of each partition together: its batches in offset order, and the lists `expected` and `owner`.

    Each list has at most one item. As plain columns or structs, their fields would cost a null in every batch.

    Args:
        restored: The producers that have an open transaction in a snapshot, and perhaps no batch.
    """
    replicas = replicas.hint("broadcast")
    batches = (
        drop_overlaps(batch.where("producer_id >= 0"), overlaps)
        .join(replicas, "replica_id")
        .select("place", "copy", *INPUT)
    )
    producers = batches.select(restored.columns).union(restored).distinct()
    rows = (
        batches.unionByName(_list_expected_markers(transaction, replicas), allowMissingColumns=True)
        .unionByName(_find_owners(producers, owner), allowMissingColumns=True)
        .repartition(task_count, "place")
        .sortWithinPartitions("place", "base_offset")
    )
    # Spark's Arrow writer takes quadratic time over a run of null lists.
    return rows.withColumns({name: F.coalesce(name, F.array()) for name in ("expected", "owner")})


def _list_expected_markers(transaction: DataFrame, replicas: DataFrame) -> DataFrame:
    """Makes one row for each partition that a transaction lists."""
    expected = F.struct(
        *_INHERITED,
        *_KEY[1:],
        "added_ms",
        F.col("first_step_offset").alias("transaction_offset"),
        F.coalesce("prepare_leader_epoch", "ongoing_leader_epoch").alias("leader_epoch"),
    )
    return (
        transaction.selectExpr("*", "inline(partitions)")
        .join(replicas, _KEY, "left")
        .select(
            F.coalesce("place", F.xxhash64(*_KEY).bitwiseOR(LOW)).alias("place"),
            "copy",
            F.col("first_step_offset").alias("base_offset"),
            F.array(expected).alias("expected"),
        )
    )


def _find_owners(producers: DataFrame, owner: DataFrame) -> DataFrame:
    """Gives each producer of a partition the transactional id that still holds its id, or else the last that did."""
    best = owner.groupBy("copy", "producer_id").agg(F.max(F.struct(*_OWNER)).alias("best"))
    fields = (F.col("best")[name].alias(new_name) for name, new_name in _OWNER.items())
    return producers.join(best, ["copy", "producer_id"], "left").select(
        "place", "copy", F.array(F.struct("producer_id", *fields)).alias("owner")
    )


def judge_partitions(
    replayed: Sequence[tuple[Key, int]], coverage: Coverage, batches: Iterator[pa.RecordBatch]
) -> Iterator[pa.RecordBatch]:
    """Turns the rows of `sort_partitions` into those of the tables.

    Args:
        replayed: The partition and the replica id of each place.
    """
    for place, slices in group_sorted(batches, "place"):
        partition = _PartitionRows()
        if place >= 0:
            key, replica_id = replayed[place]
            log, is_offsets = coverage.partitions[key], key[1] == OFFSETS_TOPIC
            steps = map(partition.split_off_batches, slices)
            txns = build_partition_txns(steps, log.history_start_offset, is_offsets, log)
        else:
            for rows in slices:
                partition.split_off_batches(rows)
            first = partition.list_expected_markers().slice(0, 1).to_pylist()[0]
            key, replica_id = (first["copy"], first["topic"], first["partition"]), 0
            txns = NO_PARTITION_TXNS
        txns = txns | partition.look_up_owners(txns["producer_id"])
        for name, value in zip(_LOCATION.names, (*key, replica_id), strict=True):
            txns[name] = pa.repeat(
                pa.scalar(value, _LOCATION.field(name).type), len(txns["is_open"])
            )
        yield from judge_partition(key, pa.table(txns), partition.list_expected_markers(), coverage)


class _PartitionRows:
    """Keeps the expected markers and owners of one partition while its batches pass."""

    def __init__(self) -> None:
        self._expected: list[pa.RecordBatch] = []
        self._owners: list[pa.RecordBatch] = []

    def split_off_batches(self, rows: pa.RecordBatch) -> pa.RecordBatch:
        expected = pa.RecordBatch.from_struct_array(rows["expected"].flatten())
        self._expected.append(expected.append_column("copy", rows["copy"].slice(0, len(expected))))
        self._owners.append(pa.RecordBatch.from_struct_array(rows["owner"].flatten()))
        return rows.select(INPUT).filter(rows["producer_id"].is_valid())

    def list_expected_markers(self) -> pa.Table:
        return pa.Table.from_batches(self._expected)

    def look_up_owners(self, producer_ids: pa.Array) -> dict[str, pa.ChunkedArray]:
        owners = pa.Table.from_batches(self._owners)
        owners = owners.take(pc.index_in(producer_ids, owners["producer_id"]))
        return {name: owners[name] for name in _OWNER.values()}


NO_PARTITION_TXNS = build_partition_txns((), 0, False)
