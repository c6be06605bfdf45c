"""Reads the rows that a series of incremental audits has stored, as if one audit had stored them.

Each run names in `silver.progress` the run from which it continued each partition. The history of a partition is the
rows of the newest run, and the final rows of the runs in that chain. The chain ends at a run that read the partition
in full, or at one that has expired or lost rows.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from copy import copy
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.model.summary import parse_summary
from pipeline.storage import stored
from pipeline.storage.search import Search
from schemas import applications, bronze, nights, silver
from schemas.table import IS_CARRIED, IS_PROVISIONAL, Table

TopicPartition = tuple[str, int]
MAX_LEDGER_ROWS = 1_000_000
"""The rules about applications look at so many commits and outputs of earlier nights."""
_COUNTED = (
    *dict.fromkeys(map(stored.get_physical_table, nights.LOG_COLUMNS)),
    *nights.STATE_TABLES,
    nights.PROGRESS,
    bronze.SEGMENT,
    silver.SEQUENCE_EVENT,
)


class Progress(NamedTuple):
    """A row of `silver.progress`."""

    topic: str
    partition: int
    topic_id: str | None
    replica_id: int
    previous_run_id: str | None
    full_read_reason: str | None
    start_offset: int
    end_offset: int
    leader_epoch: int | None
    unbroken_offset: int
    flushed_offset: int
    coordinator: str | None


class EarlierLog(NamedTuple):
    """The part of a partition that an earlier run stored, and the id that its replica has in the newest run."""

    run_id: str
    progress: Progress
    replica_id: int


def read_progress(output: str, run_id: str) -> dict[TopicPartition, Progress]:
    """Returns the progress of each partition. It is empty unless the run was incremental."""
    rows = stored.read_rows(nights.PROGRESS, output, run_id).to_pylist()
    return {(row["topic"], row["partition"]): Progress(**row) for row in rows}


def count_rows(output: str, run_id: str) -> dict[str, int]:
    """Counts the rows that later runs rely on. Only the logs of the Delta tables are read."""
    return {
        f"{table.layer}.{table.name}": sum(
            file.row_count if file.live_rows is None else file.live_rows.true_count
            for file in stored.list_files(table, output, run_id)
        )
        for table in _COUNTED
    }


def is_intact(output: str, run: Mapping[str, Any]) -> bool:
    """Whether a row of `gold.run` is that of an incremental audit whose tables have lost no rows."""
    night = parse_summary(run["summary"]).get("night")
    return night is not None and night["rows"] == count_rows(output, run["run_id"])


class History:
    """The earlier nights of one run.

    Attributes:
        progress: That of the run itself.
        logs: The earlier parts of each partition, newest first.
    """

    def __init__(self, output: str, run_id: str, *, ignored: str | None = None) -> None:
        self.output, self.run_id = output, run_id
        self.progress = read_progress(output, run_id)
        self.logs: dict[TopicPartition, list[EarlierLog]] = {key: [] for key in self.progress}
        self._run_ids: list[str] = []
        later = {key: row for key, row in self.progress.items() if row.previous_run_id}
        completed = stored.read_completed_runs(output) if later else []
        runs = {run["run_id"]: run for run in completed if run["run_id"] not in (run_id, ignored)}
        while later:
            run = runs.pop(next(iter(later.values())).previous_run_id, None)
            if run is None or not is_intact(output, run):
                break
            earlier = {
                key: row
                for key, row in read_progress(output, run["run_id"]).items()
                if key in later and row.end_offset == later[key].start_offset
            }
            self._run_ids.append(run["run_id"])
            for key, row in earlier.items():
                self.logs[key].append(EarlierLog(run["run_id"], row, self.progress[key].replica_id))
            later = {key: row for key, row in earlier.items() if row.previous_run_id}

    def limit_for_ledger(self) -> History:
        """Returns the history of only so many nights that the rules about applications take a bounded time."""
        limited, row_count, run_ids = copy(self), 0, set()
        for run_id in self.list_logs(applications.TRANSACTION_LEDGER):
            tables = (applications.TRANSACTION_INPUT, applications.TRANSACTION_OUTPUT)
            files = (
                file for table in tables for file in stored.list_files(table, self.output, run_id)
            )
            row_count += sum(file.row_count for file in files)
            if row_count > MAX_LEDGER_ROWS:
                break
            run_ids.add(run_id)
        limited.logs = {
            key: [log for log in logs if log.run_id in run_ids] for key, logs in self.logs.items()
        }
        return limited

    def get_kept_offset(self, key: TopicPartition) -> int:
        """Returns the offset below which the rows of a partition have expired, or 0."""
        return (self.logs[key][-1].progress if self.logs[key] else self.progress[key]).start_offset

    def list_logs(
        self, table: Table, replica_ids: Collection[int] | None = None
    ) -> dict[str, list[EarlierLog]]:
        """Returns the logs whose rows of a table count, by run, newest first. Replica ids may narrow them down."""
        if table not in nights.LOG_COLUMNS:
            return {}
        topic, column = nights.LOG_COLUMNS[table]
        by_run: dict[str, list[EarlierLog]] = {run_id: [] for run_id in self._run_ids}
        for key, logs in self.logs.items():
            if column == "replica_id" and replica_ids is not None:
                logs = [log for log in logs if log.replica_id in replica_ids]
            for log in logs if topic in (None, key[0]) else ():
                by_run[log.run_id].append(log)
        return {run_id: logs for run_id, logs in by_run.items() if logs}

    def has_rows(self, table: Table) -> bool:
        """Whether the run or one of its earlier nights has files in a table."""
        runs = (self.run_id, *self.list_logs(table))
        return any(stored.list_files(table, self.output, run_id) for run_id in runs)

    def read_pieces(
        self,
        table: Table,
        columns: Sequence[str],
        only: Mapping[str, Collection[Any]] | None = None,
        where: pc.Expression | None = None,
    ) -> Iterator[pa.Table]:
        """Does what `stored.read_pieces` does, for all nights. The oldest comes first."""
        only = dict(only or {})
        by_run = self.list_logs(table, only.get("replica_id"))
        flags = [column.name for column in (IS_PROVISIONAL, IS_CARRIED) if column in table.columns]
        for run_id, logs in reversed(by_run.items()):
            topic, column = nights.LOG_COLUMNS[table]
            keys = ["topic", column] if column == "partition" else [column]
            names = list(dict.fromkeys([*columns, *only, *keys, *flags]))
            ids = {"replica_id": [log.progress.replica_id for log in logs]}
            own = only | ids if column == "replica_id" else only
            for piece in stored.read_pieces(table, self.output, run_id, names, own, where):
                piece = _drop_flagged(piece, list_excluding_flags(table, is_earlier=True))
                piece = _keep_logs(piece, column, topic, logs)
                if piece := _replace_outdated(piece, table, only, where):
                    yield piece.select(columns)
        excluding = list_excluding_flags(table, is_earlier=False) if by_run else []
        names = list(dict.fromkeys([*columns, *excluding]))
        for piece in stored.read_pieces(table, self.output, self.run_id, names, only, where):
            if piece := _drop_flagged(piece, excluding):
                yield piece.select(columns)


def list_excluding_flags(table: Table, *, is_earlier: bool) -> list[str]:
    """Names the columns that mark the rows of a run which another run holds too."""
    flags = [IS_PROVISIONAL.name] if is_earlier and IS_PROVISIONAL in table.columns else []
    is_repeating = table in nights.REPEATING and (is_earlier or table not in nights.OF_NEWEST_RUN)
    return [*flags, IS_CARRIED.name] if is_repeating else flags


def _drop_flagged(rows: pa.Table, flags: Sequence[str]) -> pa.Table:
    for name in flags:
        rows = rows.filter(pc.invert(rows[name].fill_null(False)))
    return rows


def _replace_outdated(
    rows: pa.Table, table: Table, only: Mapping[str, Collection[Any]], where: pc.Expression | None
) -> pa.Table:
    """Applies `OF_NEWEST_RUN`, after which the conditions may no longer hold."""
    if table not in nights.OF_NEWEST_RUN:
        return rows
    for name, value in nights.OF_NEWEST_RUN[table].items():
        if (index := rows.schema.get_field_index(name)) >= 0:
            field = rows.schema.field(index)
            rows = rows.set_column(index, field, pa.repeat(pa.scalar(value, field.type), len(rows)))
    return Search(rows.schema, rows.column_names, only, where).apply(rows)


def _keep_logs(
    rows: pa.Table, column: str, topic: str | None, logs: Sequence[EarlierLog]
) -> pa.Table:
    """Keeps the rows of some logs, and gives them the replica ids of the newest run."""
    if column == "replica_id":
        old_ids = pa.array([log.progress.replica_id for log in logs], pa.int64())
        new_ids = pa.array([log.replica_id for log in logs], pa.int64())
        index = rows.schema.get_field_index(column)
        ids = new_ids.take(pc.index_in(rows[column], old_ids))
        return rows.set_column(index, rows.schema.field(index), ids)
    if topic is not None:
        numbers = pa.array([log.progress.partition for log in logs], rows[column].type)
        return rows.filter(pc.is_in(rows[column], numbers))
    if column == "partition":
        names = pc.binary_join_element_wise(rows["topic"], rows[column].cast(pa.string()), "-")
        wanted = pa.array([f"{log.progress.topic}-{log.progress.partition}" for log in logs])
        return rows.filter(pc.is_in(names, wanted))
    return rows
