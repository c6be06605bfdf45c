"""Replays one partition of `__consumer_offsets` into `silver.committed_offset`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.coverage.replica_facts import ReplicaFacts
from pipeline.replay.offsets import CommitOutcome, CommitRecord, MarkerRecord, OffsetsReplay, Saved
from pipeline.silver.stateful import select_columns
from pipeline.storage.arrow import build_arrow_schema, to_arrow
from pipeline.storage.arrow_arrays import to_batch, to_list
from pipeline.storage.parquet import TableRows
from schemas import bronze, silver
from schemas.codes import GROUP_RECORDS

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
_MARKER = (
    "producer_id",
    "max_timestamp_ms",
    "partition_leader_epoch",
    "is_control",
    "control_type",
)
_OUTPUT = build_arrow_schema(silver.COMMITTED_OFFSET)
_OBJECT_ROWS = 10_000
"""The number of records that are Python objects at the same time."""

SOURCES = {
    bronze.OFFSET_COMMIT: select_columns(bronze.OFFSET_COMMIT, _COMMIT),
    bronze.BATCH: select_columns(
        bronze.BATCH, _MARKER, pc.field("is_control") & (pc.field("producer_id") >= 0)
    ),
    bronze.GROUP_METADATA: select_columns(
        bronze.GROUP_METADATA,
        ("group_id", "record_type", "value_version"),
        pc.field("record_type").isin(list(GROUP_RECORDS)),
    ),
}
"""The commits, the markers and the groups' own records."""


class CommittedOffsetReplay:
    """The `LogReplay` of a replica of `__consumer_offsets`."""

    state_type: Any = Saved

    def __init__(self, replica: ReplicaFacts) -> None:
        self._replica, self._replay = replica, OffsetsReplay()

    def restore(self, state: Iterable[Saved]) -> None:
        self._replay.restore(state)

    def save(self) -> Iterable[Saved]:
        return self._replay.save()

    def apply(self, rows: pa.Table) -> Iterator[TableRows]:
        for start in range(0, len(rows), _OBJECT_ROWS):
            yield self._build_rows(self._apply_rows(to_batch(rows.slice(start, _OBJECT_ROWS))))

    def finish(self) -> Iterator[TableRows]:
        yield self._build_rows(self._replay.list_unsettled())

    def _apply_rows(self, rows: pa.RecordBatch) -> list[CommitOutcome]:
        def get_values(name: str) -> list[Any]:
            return to_list(rows[name]) if name in rows.schema.names else [None] * len(rows)

        replay, outcomes = self._replay, []
        records = map(CommitRecord._make, zip(*map(get_values, _COMMIT)))
        others = map(get_values, ("is_control", "control_type", "value_version"))
        for record, is_control, control_type, value_version in zip(records, *others, strict=True):
            if is_control:
                offset, producer_id = record.record_offset, record.producer_id
                outcomes += replay.apply_marker(
                    MarkerRecord(
                        offset, producer_id, control_type, record.append_ms, record.leader_epoch
                    )
                )
            elif record.topic is None:
                outcomes += replay.apply_group(record.group_id, is_tombstone=value_version is None)
            else:
                outcomes += replay.apply_commit(record)
        return outcomes

    def _build_rows(self, outcomes: list[CommitOutcome]) -> TableRows:
        rows = [_build_row(self._replica, outcome) for outcome in outcomes]
        return silver.COMMITTED_OFFSET, to_batch(to_arrow(rows, _OUTPUT))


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
