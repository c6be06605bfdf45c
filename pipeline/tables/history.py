"""Finds the earlier nights of an incremental audit.

Each run names in `silver.progress` the run from which it continued each partition. The history of a partition is the
rows of the newest run, and the final rows of the runs in that chain. The chain ends at a run that read the partition
in full, or at one that has expired or lost rows.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping
from copy import copy
from typing import Any, NamedTuple

import schemas
from pipeline.model.summary import parse_summary
from pipeline.storage import commits
from pipeline.storage.parquet import RUN
from pipeline.tables import stored
from schemas import applications, get_physical_table, nights
from schemas.table import IS_CARRIED, IS_PROVISIONAL, ByLog, DerivedFrom, OneRun, Table

TopicPartition = tuple[str, int]
MAX_LEDGER_ROWS = 1_000_000
"""The rules about applications look at so many commits and outputs of earlier nights."""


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
    rows = stored.read_small_table(nights.PROGRESS, output, run_id)
    return {(row["topic"], row["partition"]): Progress(**row) for row in rows}


def count_rows(output: str) -> defaultdict[str, dict[str, int]]:
    """Counts, for each run, the rows that later runs rely on. Only the logs of the Delta tables are read."""
    names = {
        get_physical_table(table).full_name: stored.locate(table, output)
        for table in schemas.TABLES
        if table.history is not OneRun.INDEPENDENT and not isinstance(table.history, DerivedFrom)
    }
    counts: defaultdict[str, dict[str, int]] = defaultdict(lambda: dict.fromkeys(names, 0))
    for name, folder in names.items():
        for file in commits.list_files(folder) or ():
            counts[file.partition[RUN]][name] += file.live_count
    return counts


def is_intact(run: Mapping[str, Any], counts: Mapping[str, dict[str, int]]) -> bool:
    """Whether a row of `gold.run` is that of an incremental audit that still has the rows that it counted."""
    night = parse_summary(run["summary"]).get("night")
    return night is not None and night["rows"].items() <= counts[run["run_id"]].items()


class History:
    """The earlier nights of one run.

    Attributes:
        progress: That of the run itself.
        logs: The earlier parts of each partition, newest first.
    """

    @commits.remember_listings()
    def __init__(self, output: str, run_id: str, *, ignored: str | None = None) -> None:
        self.output, self.run_id = output, run_id
        self.progress = read_progress(output, run_id)
        self.logs: dict[TopicPartition, list[EarlierLog]] = {key: [] for key in self.progress}
        self._ends_ms: dict[str, int] = {}
        later = {key: row for key, row in self.progress.items() if row.previous_run_id}
        completed = stored.read_completed_runs(output) if later else []
        runs = {run["run_id"]: run for run in completed if run["run_id"] not in (run_id, ignored)}
        counts = count_rows(output) if later else {}
        while later:
            run = runs.pop(next(iter(later.values())).previous_run_id, None)
            if run is None or not is_intact(run, counts):
                break
            earlier = {
                key: row
                for key, row in read_progress(output, run["run_id"]).items()
                if key in later and row.end_offset == later[key].start_offset
            }
            self._ends_ms[run["run_id"]] = parse_summary(run["summary"])["night"]["as_of_ms"]
            for key, row in earlier.items():
                self.logs[key].append(EarlierLog(run["run_id"], row, self.progress[key].replica_id))
            later = {key: row for key, row in earlier.items() if row.previous_run_id}

    def list_nights(self) -> list[str]:
        """Returns the run and its earlier nights, newest first."""
        return [self.run_id, *self._ends_ms]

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

    def continues_from(self, run_id: str) -> bool:
        """Whether the run or one of its earlier nights began where another run ended."""
        earlier = (log.progress for logs in self.logs.values() for log in logs)
        return any(row.previous_run_id == run_id for row in (*self.progress.values(), *earlier))

    def get_kept_offset(self, key: TopicPartition) -> int:
        """Returns the offset below which the rows of a partition have expired, or 0."""
        return (self.logs[key][-1].progress if self.logs[key] else self.progress[key]).start_offset

    def list_expired(self) -> list[TopicPartition]:
        """Returns the partitions whose oldest rows have expired."""
        return sorted(filter(self.get_kept_offset, self.progress))

    def has_expired(self, table: Table) -> bool:
        """Whether a table may lack rows because they have expired."""
        if isinstance(by_log := table.history, DerivedFrom):
            return self.has_expired(by_log.source)
        return isinstance(by_log, ByLog) and any(
            by_log.topic in (None, topic) for topic, _ in self.list_expired()
        )

    def may_have_expired(self, time_ms: int | None) -> bool:
        """Whether rows from around a time may have expired. None stands for any time."""
        oldest = (self.logs[key][-1:] for key in self.list_expired())
        return any(
            time_ms is None or not logs or time_ms <= self._ends_ms[logs[0].run_id]
            for logs in oldest
        )

    def list_logs(
        self, table: Table, replica_ids: Collection[int] | None = None
    ) -> dict[str, list[EarlierLog]]:
        """Returns the logs whose rows of a table count, by run, newest first. Replica ids may narrow them down."""
        if not isinstance(by_log := table.history, ByLog):
            return {}
        by_run: dict[str, list[EarlierLog]] = {run_id: [] for run_id in self._ends_ms}
        for key, logs in self.logs.items():
            if "replica_id" in by_log.columns and replica_ids is not None:
                logs = [log for log in logs if log.replica_id in replica_ids]
            for log in logs if by_log.topic in (None, key[0]) else ():
                by_run[log.run_id].append(log)
        return {run_id: logs for run_id, logs in by_run.items() if logs}


def list_excluding_flags(table: Table, *, is_earlier: bool) -> list[str]:
    """Names the columns that mark the rows of a run which another run holds too."""
    flags = [IS_PROVISIONAL.name] if is_earlier and IS_PROVISIONAL in table.columns else []
    by_log = table.history
    is_repeating = (
        isinstance(by_log, ByLog)
        and by_log.has_repeats
        and (is_earlier or not by_log.reset_in_earlier_runs)
    )
    return [*flags, IS_CARRIED.name] if is_repeating else flags
