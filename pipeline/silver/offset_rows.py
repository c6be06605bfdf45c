"""Makes `silver.committed_offset`: replays each partition of `__consumer_offsets` in offset order."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby
from operator import attrgetter
from typing import Any

import pyarrow as pa

from pipeline.coverage.replica_facts import ReplicaFacts
from pipeline.replay.offsets import CommitOutcome, CommitRecord, MarkerRecord, OffsetsReplay
from pipeline.silver import arrow_shuffle
from pipeline.silver.arrow_shuffle import Job, Pack, Source
from pipeline.silver.partitions import select_producers
from pipeline.silver.run import Run, count_tasks, sum_by_replica
from pipeline.storage.arrow import build_arrow_schema, to_arrow
from pipeline.storage.workers import balance
from schemas import bronze, silver
from schemas.codes import GROUP_RECORDS, OFFSETS_TOPIC
from schemas.table import Table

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
_INPUT = pa.schema(map(build_arrow_schema(bronze.ENTRY).field, (*_IDS, *_CONTROL, *_COMMIT)))
"""Commits, markers and group records all get these columns, so that they can be merged by offset."""
_OUTPUT = build_arrow_schema(silver.COMMITTED_OFFSET)
_PYTHON_ROWS = 20_000


def plan_job(run: Run) -> Job:
    """Divides the replayed replicas among tasks by their number of records."""
    replicas = [
        replica for replica in run.facts if replica.is_replayed and replica.topic == OFFSETS_TOPIC
    ]
    record_counts = sum_by_replica(run, "record_count")
    costs = [record_counts[replica.replica_id] for replica in replicas]
    shares = balance(replicas, costs, count_tasks(run))

    def make_source(
        table: Table, columns: Sequence[str], select: Callable[[pa.Table], pa.Table]
    ) -> Source:
        def prepare(rows: pa.Table) -> pa.Table:
            return pa.concat_tables([_INPUT.empty_table(), select(rows)], promote_options="default")

        return arrow_shuffle.route_by_replica(
            table, columns, shares, run.ingested.keep_from, prepare
        )

    sources = [
        make_source(bronze.OFFSET_COMMIT, _COMMIT, lambda commits: commits),
        make_source(bronze.BATCH, (*_CONTROL, *_MARKER), _select_markers),
        make_source(bronze.GROUP_METADATA, ("base_offset", "detail"), _select_group_records),
    ]
    return Job(sources, shares, _replay_share)


def _select_markers(batches: pa.Table) -> pa.Table:
    return select_producers(batches.filter(batches["is_control"]))


def _select_group_records(rows: pa.Table) -> pa.Table:
    """Writes a group's own record like a commit without a topic. In both, a tombstone has no `committed_offset`."""
    records = []
    for row in rows.to_pylist():
        detail = json.loads(row["detail"])
        if detail["record_type"] in GROUP_RECORDS:
            offset = None if detail["value_version"] is None else 0
            records.append(row | {"group_id": detail["group_id"], "committed_offset": offset})
    return pa.Table.from_pylist(records, _INPUT)


def _replay_share(
    replicas: Sequence[ReplicaFacts], packs: Iterator[Pack]
) -> Iterator[pa.RecordBatch]:
    for place, replica_packs in groupby(packs, attrgetter("place")):
        for outcomes in _replay_partition(replica_packs):
            rows = [_build_row(replicas[place], outcome) for outcome in outcomes]
            yield from to_arrow(rows, _OUTPUT).to_batches()


def _replay_partition(packs: Iterable[Pack]) -> Iterator[Iterable[CommitOutcome]]:
    replay = OffsetsReplay()
    for rows in arrow_shuffle.merge_packs(packs):
        for start in range(0, len(rows), _PYTHON_ROWS):
            yield _apply_rows(replay, rows.slice(start, _PYTHON_ROWS))
    yield replay.list_unsettled()


def _apply_rows(replay: OffsetsReplay, rows: pa.Table) -> Iterator[CommitOutcome]:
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
