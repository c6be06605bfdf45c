"""Makes `silver.committed_offset`: replays each partition of `__consumer_offsets` in offset order."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import Any

import pyarrow as pa
from pyspark.sql import DataFrame

from pipeline.coverage.replica_facts import ReplicaFacts
from pipeline.model.query import format_list
from pipeline.replay.offsets import CommitOutcome, CommitRecord, MarkerRecord, OffsetsReplay
from pipeline.silver.run import Run
from pipeline.silver.sorted_replay import (
    Input,
    SortedReplay,
    drop_overlaps,
    group_sorted,
    list_overlaps,
)
from pipeline.storage.arrow import build_arrow_schema, to_arrow
from schemas import bronze, silver
from schemas.codes import GROUP_RECORDS, OFFSETS_TOPIC

_COMMIT = (
    "base_offset",
    "group_id",
    "topic",
    "partition",
    "committed_offset",
    "commit_timestamp_ms",
    "max_timestamp_ms",
    "partition_leader_epoch",
    "is_transactional",
    "producer_id",
    "producer_epoch",
)
"""The columns of a `CommitRecord`, in its order."""
_MARKER = ("base_offset", "producer_id", "max_timestamp_ms", "partition_leader_epoch")
_CONTROL = ("is_control", "control_type")
_IDS = ("segment_id", "replica_id")
_OUTPUT = build_arrow_schema(silver.COMMITTED_OFFSET)


def plan_replay(run: Run) -> SortedReplay:
    """Plans the table."""
    replicas = {
        replica.replica_id: replica
        for replica in run.replicas
        if replica.is_replayed and replica.topic == OFFSETS_TOPIC
    }
    return SortedReplay(
        {
            bronze.OFFSET_COMMIT: (*_IDS, *_COMMIT),
            bronze.BATCH: (*_IDS, *_CONTROL, *_MARKER),
            bronze.GROUP_METADATA: (
                *_IDS,
                "base_offset",
                "group_id",
                "record_type",
                "value_version",
            ),
        },
        {
            "replicas": Input([(replica_id,) for replica_id in replicas], "replica_id bigint"),
            "overlaps": list_overlaps(run),
        },
        sort_entries,
        partial(replay_entries, replicas),
    )


def sort_entries(
    *,
    offset_commit: DataFrame,
    batch: DataFrame,
    group_metadata: DataFrame,
    replicas: DataFrame,
    overlaps: DataFrame,
    task_count: int,
) -> DataFrame:
    """Brings the commits, markers and group records of each replica together, in the order of their offsets.

    A group's own record looks like a commit without a topic. In both, a tombstone has no `committed_offset`.
    """
    markers = batch.where("is_control AND producer_id >= 0").select(*_IDS, *_CONTROL, *_MARKER)
    groups = group_metadata.where(f"record_type IN {format_list(GROUP_RECORDS)}").selectExpr(
        *_IDS, "base_offset", "group_id", "nvl2(value_version, 0L, NULL) AS committed_offset"
    )
    entries = (
        offset_commit.select(*_IDS, *_COMMIT)
        .unionByName(markers, allowMissingColumns=True)
        .unionByName(groups, allowMissingColumns=True)
    )
    return (
        drop_overlaps(entries.join(replicas.hint("broadcast"), "replica_id", "semi"), overlaps)
        .select("replica_id", *_CONTROL, *_COMMIT)
        .repartition(task_count, "replica_id")
        .sortWithinPartitions("replica_id", "base_offset")
    )


def replay_entries(
    replicas: Mapping[int, ReplicaFacts], batches: Iterator[pa.RecordBatch]
) -> Iterator[pa.RecordBatch]:
    """Turns the rows of `sort_entries` into those of the table."""
    for replica_id, slices in group_sorted(batches, "replica_id"):
        for outcomes in _replay_partition(slices):
            rows = [_build_row(replicas[replica_id], outcome) for outcome in outcomes]
            yield from to_arrow(rows, _OUTPUT).to_batches()


def _replay_partition(slices: Iterable[pa.RecordBatch]) -> Iterator[Iterable[CommitOutcome]]:
    replay = OffsetsReplay()
    for rows in slices:
        yield _apply_rows(replay, rows)
    yield replay.list_unsettled()


def _apply_rows(replay: OffsetsReplay, rows: pa.RecordBatch) -> Iterator[CommitOutcome]:
    records = map(CommitRecord, *(rows[name].to_pylist() for name in _COMMIT))
    controls = (rows[name].to_pylist() for name in _CONTROL)
    for record, is_control, control_type in zip(records, *controls, strict=True):
        if is_control:
            offset, producer_id = record.record_offset, record.producer_id
            yield from replay.apply_marker(
                MarkerRecord(
                    offset, producer_id, control_type, record.append_ms, record.leader_epoch
                )
            )
        elif record.topic is None:
            yield from replay.apply_group(
                record.group_id, is_tombstone=record.committed_offset is None
            )
        else:
            yield from replay.apply_commit(record)


def _build_row(replica: ReplicaFacts, commit: CommitOutcome) -> tuple[Any, ...]:
    *fields, producer_id, producer_epoch = commit.record
    previous = commit.previous
    return (
        replica.copy,
        replica.partition,
        *fields,
        producer_id if commit.record.is_transactional else None,
        producer_epoch if commit.record.is_transactional else None,
        commit.outcome,
        commit.marker_offset,
        previous.committed_offset if previous else None,
        previous.is_transactional if previous else None,
        previous.record_offset if previous else None,
        commit.race_ms,
        commit.is_before_marker,
    )
