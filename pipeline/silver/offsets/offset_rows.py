"""Replays one partition of `__consumer_offsets` into `silver.committed_offset` and the history of its groups.

Three replays take each record, in this order. None of them changes the one before it.

    OwnerReplay     which member owned the partition of a commit
    OffsetsReplay   whether a commit took effect, which for a transaction is decided by its marker
    HistoryRows     when each group had members, and how its offsets moved

The commits of steady groups pass the same three as arrays. `steady_groups.py` explains that.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from operator import attrgetter
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pydantic import TypeAdapter

from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.model.keys import PartitionKey
from pipeline.replay.columns import Mask
from pipeline.replay.offsets import CommitOutcome, CommitRecord, MarkerRecord, OffsetsReplay, Saved
from pipeline.replay.ownership import GroupChange, OffsetsLog, OwnerReplay, PartitionOwner
from pipeline.silver.offsets.history_rows import HistoryRows
from pipeline.silver.offsets.steady_groups import (
    PREVIOUS_COLUMNS,
    SteadyCommits,
    find_steady_commits,
)
from pipeline.silver.stateful import select_columns
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.arrow_arrays import to_batch, to_list, to_longs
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
_CHANGES = TypeAdapter(list[GroupChange])
_NO_RECORD = CommitRecord._make([None] * len(CommitRecord._fields))
_UNKNOWN_LOG = OffsetsLog(has_group_records=False)
_OBJECT_ROWS = 10_000
"""The number of records that are Python objects at the same time."""

SOURCES = [
    select_columns(bronze.OFFSET_COMMIT, _COMMIT),
    select_columns(bronze.BATCH, _MARKER, pc.field("is_control") & (pc.field("producer_id") >= 0)),
    select_columns(bronze.GROUP_METADATA, (*GroupChange._fields, "max_timestamp_ms")),
]
"""The commits, the markers and the group records, which together fill every offset of a log."""


class CommittedOffsetReplay:
    """The `LogReplay` of a replica of `__consumer_offsets`."""

    state_type: Any = Saved

    def __init__(
        self, replica: ReplicaFacts | PartitionKey, log: OffsetsLog = _UNKNOWN_LOG
    ) -> None:
        self._replica = replica
        self._replay = OffsetsReplay()
        self._owners = OwnerReplay(log)
        self._history = HistoryRows(log, self._owners)

    def restore(self, state: Iterable[Saved]) -> None:
        state = list(state)
        self._replay.restore(state)
        self._owners.restore(saved.owners for saved in state if saved.owners)
        self._history.restore(state)

    def save(self) -> Iterable[Saved]:
        yield from self._replay.save()
        yield from (Saved(owners=owners) for owners in self._owners.save())
        yield from self._history.save()

    def apply(self, rows: pa.Table) -> Iterator[TableRows]:
        for start in range(0, len(rows), _OBJECT_ROWS):
            yield (
                silver.COMMITTED_OFFSET,
                self._apply_step(to_batch(rows.slice(start, _OBJECT_ROWS))),
            )

    def finish(self) -> Iterator[TableRows]:
        yield silver.COMMITTED_OFFSET, self._build_rows(self._replay.list_unsettled())
        yield from self._history.finish(self._replica.copy, self._replica.partition)

    def _apply_step(self, rows: pa.RecordBatch) -> pa.RecordBatch:
        """Returns the commits that some rows decide, in the order of these decisions."""
        offsets = to_longs(rows["base_offset"], 0)
        follows_gap = np.diff(offsets, prepend=self._owners.next_offset - 1) != 1
        self._owners.next_offset = int(offsets[-1]) + 1
        changes = _read_group_changes(rows)
        is_steady = np.zeros(len(rows), np.bool_)
        if not follows_gap.any() and self._owners.are_groups_independent(changes.values()):
            is_steady = find_steady_commits(rows, self._replay.list_unsettled_groups())
        if is_steady.all():
            return self._apply_steady(rows)

        outcomes, deciding = self._apply_each(
            rows.filter(~is_steady), follows_gap[~is_steady], changes
        )
        others = self._build_rows(outcomes)
        if not is_steady.any():
            return others
        steady = self._apply_steady(rows.filter(is_steady))
        order = np.argsort(
            np.append(np.array(deciding, np.int64), offsets[is_steady]), kind="stable"
        )
        return to_batch(pa.Table.from_batches([others, steady]).take(order))

    def _apply_steady(self, rows: pa.RecordBatch) -> pa.RecordBatch:
        commits = SteadyCommits(rows)
        columns = [to_list(commits.last_rows[name]) for name in _COMMIT]
        last_offsets, group_ids, topics, partitions, *_ = columns
        owners = map(self._owners.find_owner, last_offsets, group_ids, topics, partitions)
        records = list(map(CommitRecord._make, zip(*columns, owners, strict=True)))
        outcomes = [outcome for record in records for outcome in self._replay.apply_commit(record)]
        self._history.follow_steady(rows, commits, records)
        return commits.expand(self._build_rows(outcomes))

    def _apply_each(
        self, rows: pa.RecordBatch, follows_gap: Mask, changes: Mapping[int, GroupChange]
    ) -> tuple[list[CommitOutcome], list[int]]:
        """Returns the decided commits, and for each the offset of the row that decided it."""

        def get_values(name: str) -> list[Any]:
            return to_list(rows[name]) if name in rows.schema.names else [None] * len(rows)

        outcomes: list[CommitOutcome] = []
        deciding_offsets = []
        columns = list(map(get_values, _COMMIT))
        offsets, group_ids, topics, partitions, *_ = columns
        places = zip(follows_gap.tolist(), offsets, group_ids, topics, partitions)
        owners = self._find_owners(places, changes)
        records = map(CommitRecord._make, zip(*columns, owners, strict=True))
        others = map(get_values, ("is_control", "control_type"))
        for record, is_control, control_type in zip(records, *others, strict=True):
            change = None if record.group_id is None else changes.get(record.record_offset)
            if is_control:
                decided = self._apply_marker(record, control_type)
            elif record.topic is not None:
                decided = self._replay.apply_commit(record)
            else:
                decided = self._apply_change(change)
            self._history.follow(record, change, decided)
            outcomes += decided
            deciding_offsets += [record.record_offset] * len(decided)
        return outcomes, deciding_offsets

    def _apply_marker(self, record: CommitRecord, control_type: int | None) -> list[CommitOutcome]:
        marker = MarkerRecord(
            record.record_offset,
            record.producer_id,
            control_type,
            record.append_ms,
            record.leader_epoch,
        )
        return self._replay.apply_marker(marker)

    def _apply_change(self, change: GroupChange | None) -> list[CommitOutcome]:
        if change is None or change.group_id is None or change.record_type not in GROUP_RECORDS:
            return []
        return self._replay.apply_group(change.group_id, is_tombstone=change.value_version is None)

    def _find_owners(
        self, rows: Iterable[tuple[Any, ...]], changes: Mapping[int, GroupChange]
    ) -> Iterator[PartitionOwner | None]:
        """Yields the owner for each commit, and None for each other row. It takes a row only when it is asked."""
        owners = self._owners
        for follows_gap, offset, group_id, topic, partition in rows:
            if follows_gap:
                owners.skip_to(offset)
            if topic is not None:
                yield owners.find_owner(offset, group_id, topic, partition)
                continue
            if offset in changes:
                owners.apply_change(changes[offset])
            yield None

    def _build_rows(self, outcomes: list[CommitOutcome]) -> pa.RecordBatch:
        columns = _transpose(outcomes, CommitOutcome._fields)
        columns |= _transpose(columns["record"], CommitRecord._fields)
        columns |= _transpose(columns["owner"], PartitionOwner._fields)
        previous = [record or _NO_RECORD for record in columns["previous"]]
        for name in PREVIOUS_COLUMNS:
            columns[f"previous_{name}"] = list(map(attrgetter(name), previous))
        columns["copy"] = [self._replica.copy] * len(outcomes)
        columns["offsets_partition"] = [self._replica.partition] * len(outcomes)
        columns["is_provisional"] = columns["is_carried"] = [None] * len(outcomes)
        arrays = {field.name: pa.array(columns[field.name], field.type) for field in _OUTPUT}
        for name in ("producer_id", "producer_epoch"):
            arrays[name] = pc.if_else(arrays["is_transactional"], arrays[name], None)
        return pa.record_batch(list(arrays.values()), schema=_OUTPUT)


def _transpose(rows: Sequence[Sequence[Any]], names: Sequence[str]) -> dict[str, Sequence[Any]]:
    return dict(zip(names, zip(*rows) if rows else [()] * len(names), strict=True))


def _read_group_changes(rows: pa.RecordBatch) -> dict[int, GroupChange]:
    """Returns the group records among the rows, by offset."""
    if "record_type" not in rows.schema.names:
        return {}
    records = rows.select(GroupChange._fields).filter(rows["record_type"].is_valid())
    return {change.base_offset: change for change in _CHANGES.validate_python(records.to_pylist())}
