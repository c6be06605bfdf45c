"""Feeds the history of the groups with what the other two replays have decided, and makes its two tables."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import astuple

import numpy as np
import pyarrow as pa

from pipeline.replay.group_history import GroupHistory, HistoryReplay
from pipeline.replay.group_past import add_past
from pipeline.replay.offsets import CommitOutcome, CommitRecord, Saved
from pipeline.replay.ownership import GroupChange, OffsetsLog, OwnerReplay
from pipeline.silver.offsets.steady_groups import SteadyCommits
from pipeline.silver.record_reader import batch_rows
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.arrow_arrays import to_list, to_longs
from pipeline.storage.parquet import TableRows
from schemas.codes import GROUP_RECORDS
from schemas.groups import GROUP_INCIDENT, GROUP_PERIOD


class HistoryRows:
    """The history of the groups of one log. It only reads `owners`, which must have taken each record before it."""

    def __init__(self, log: OffsetsLog, owners: OwnerReplay) -> None:
        self._owners = owners
        self._history = HistoryReplay(log.bounds, log.whole_offset, log.until_ms)
        self._loss_count = 0

    def restore(self, state: Iterable[Saved]) -> None:
        groups = (saved.history for saved in state if saved.history)
        self._history.restore(groups, self._owners.next_offset)

    def save(self) -> Iterator[Saved]:
        return (Saved(history=group) for group in self._history.groups.values())

    def add_past(self, earlier_groups: Iterable[GroupHistory]) -> None:
        """Takes what earlier nights knew about the groups of a log that was read in full again."""
        add_past(self._history.groups, earlier_groups)

    def follow(
        self, record: CommitRecord, change: GroupChange | None, decided: Iterable[CommitOutcome]
    ) -> None:
        """Takes a record of the log, its change if it is a group record, and the commits that it has decided."""
        if self._loss_count != self._owners.loss_count:
            # The lost records may have belonged to any group.
            self._loss_count = self._owners.loss_count
            self._history.groups.clear()
        if change is not None:
            self._follow_change(record, change)
        for commit in decided:
            self._follow_commit(commit.record, commit.outcome)

    def follow_steady(
        self, rows: pa.RecordBatch, commits: SteadyCommits, last_records: Sequence[CommitRecord]
    ) -> None:
        """Does the same for the rows of steady groups. `last_records` are those of `commits.last_rows`."""
        moves = zip(
            commits.key_numbers.tolist(),
            to_list(rows["committed_offset"]),
            to_list(rows["base_offset"]),
            _list_times(rows),
            strict=True,
        )
        keys = [(record.group_id, record.topic, record.partition) for record in last_records]
        self._history.commit_plain(keys, [record.owner for record in last_records], moves)

    def finish(self, copy: int, offsets_partition: int) -> Iterator[TableRows]:
        """Yields the rows of `silver.group_period` and `silver.group_incident`."""
        self._history.forget_old_removals()
        groups = self._history.groups
        is_whole = self._owners.has_last_records
        periods = (
            (copy, offsets_partition, name, *astuple(period))
            for name, group in groups.items()
            if not group.is_deleted
            for period in group.periods
        )
        incidents = (
            (copy, offsets_partition, name, *incident)
            for name, group in groups.items()
            for incident in self._history.list_incidents(group, has_last_commits=is_whole)
        )
        for table, rows in ((GROUP_PERIOD, periods), (GROUP_INCIDENT, incidents)):
            yield from ((table, batch) for batch in batch_rows(rows, build_arrow_schema(table)))

    def _follow_change(self, record: CommitRecord, change: GroupChange) -> None:
        group = self._history.groups.get(record.group_id)
        assignments = self._owners.list_assignments(change, group.members if group else ())
        self._history.assign(record.group_id, assignments, change.base_offset, _get_time(record))
        if change.record_type in GROUP_RECORDS and change.value_version is None:
            self._history.delete_group(record.group_id)

    def _follow_commit(self, record: CommitRecord, outcome: str) -> None:
        key = record.group_id, record.topic, record.partition
        if record.committed_offset is None:
            self._history.delete_offset(key, record.record_offset, _get_time(record))
        elif outcome == "materialised":
            self._history.commit(
                key,
                record.committed_offset,
                record.owner,
                record_offset=record.record_offset,
                time_ms=_get_time(record),
                is_transactional=bool(record.is_transactional),
            )


def _get_time(record: CommitRecord) -> int:
    """An export has only the time in the value."""
    return max(record.append_ms or record.commit_timestamp_ms or 0, 0)


def _list_times(rows: pa.RecordBatch) -> list[int]:
    """Does what `_get_time` does, for rows of `bronze.offset_commit`."""
    append_ms = to_longs(rows["max_timestamp_ms"], 0)
    commit_ms = to_longs(rows["commit_timestamp_ms"], 0)
    return list(np.where(append_ms != 0, append_ms, commit_ms).clip(0).tolist())
