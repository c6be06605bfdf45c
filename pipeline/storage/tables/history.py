"""Finds the earlier nights of an incremental audit.

Each run names in `silver.progress` the run from which it continued each partition. The history of a partition is the
rows of the newest run, and the final rows of the runs in that chain. The chain ends at a run that has expired or lost
rows. A full read names the night before it too, and `windows` decides which rows of the two count.
"""

import json
from collections import defaultdict
from collections.abc import Collection, Mapping
from copy import copy
from functools import cached_property
from itertools import pairwise, takewhile
from typing import Any, NamedTuple

import schemas
from pipeline.model.summary import Summary, parse_summary
from pipeline.storage import commits, threads
from pipeline.storage.parquet import RUN
from pipeline.storage.tables import stored
from schemas import applications, get_physical_table, nights
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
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
    end_ms: int | None = None
    earlier_run_id: str | None = None
    earlier_offset: int | None = None

    def follows(self, run_id: str, earlier: Progress) -> bool:
        """Whether a row of an earlier run is the one that this row names. That run may have been replaced since."""
        if self.previous_run_id:
            return (run_id, earlier.end_offset) == (self.previous_run_id, self.start_offset)
        return run_id == self.earlier_run_id and earlier.end_offset >= (self.earlier_offset or 0)


class Reading(NamedTuple):
    """What one run has read of one partition."""

    run_id: str
    progress: Progress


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
    listings = threads.map_requests(commits.list_files, names.values(), output)
    for name, files in zip(names, listings, strict=True):
        for file in files or ():
            counts[file.partition[RUN]][name] += file.live_count
    return counts


def has_progress(run: Mapping[str, Any]) -> bool:
    """Whether a row of `gold.run` is that of an incremental audit from which a later one could continue."""
    night = json.loads(run["summary"]).get("night")
    return bool(night and night["rows"].get(nights.PROGRESS.full_name))


def is_intact(run: Mapping[str, Any], counts: Mapping[str, dict[str, int]]) -> bool:
    """Whether a row of `gold.run` is that of an incremental audit that still has the rows that it counted."""
    night = parse_summary(run["summary"]).get("night")
    return night is not None and night["rows"].items() <= counts[run["run_id"]].items()


class History:
    """The earlier nights of one run.

    Attributes:
        progress: That of the run itself.
        logs: The earlier parts of each partition since its last full read, newest first.
        chains: All readings of each log, newest first. Some logs are only in earlier nights.
        progress_by_run: That of the run and of its earlier nights, newest first.
        summaries: Those of the earlier nights.
    """

    @commits.remember_listings()
    def __init__(self, output: str, run_id: str, *, ignored: str | None = None) -> None:
        self.output = output
        self.run_id = run_id
        self.progress = read_progress(output, run_id)
        self.progress_by_run: dict[str, dict[TopicPartition, Progress]] = {}
        self.summaries: dict[str, Summary] = {}
        self.chains: list[list[Reading]] = []
        self._oldest_chains: dict[TopicPartition, list[Reading]] = {}
        named_ids = self._add_night(run_id, self.progress)
        if named_ids:
            stored.read_runs_ahead(nights.PROGRESS, output)
        counts = count_rows(output) if named_ids else {}
        for run in reversed(stored.read_completed_runs(output) if named_ids else []):
            if (earlier_id := run["run_id"]) in named_ids and earlier_id != run_id:
                if earlier_id == ignored or not is_intact(run, counts):
                    break
                self.summaries[earlier_id] = parse_summary(run["summary"])
                named_ids |= self._add_night(earlier_id, read_progress(output, earlier_id))
        self.logs: dict[TopicPartition, list[EarlierLog]] = {}
        for (key, row), chain in zip(self.progress.items(), self.chains):
            continued = takewhile(lambda pair: pair[0].progress.previous_run_id, pairwise(chain))
            self.logs[key] = [EarlierLog(*earlier, row.replica_id) for _, earlier in continued]

    def _add_night(self, run_id: str, progress: dict[TopicPartition, Progress]) -> set[str]:
        """Returns the earlier runs that the night names."""
        self.progress_by_run[run_id] = progress
        for key, row in progress.items():
            chain = self._oldest_chains.get(key)
            if chain is None or not chain[-1].progress.follows(run_id, row):
                chain = self._oldest_chains[key] = []
                self.chains.append(chain)
            chain.append(Reading(run_id, row))
        named_ids = {row.previous_run_id or row.earlier_run_id for row in progress.values()}
        return set(filter(None, named_ids))

    def list_nights(self) -> list[str]:
        """Returns the run and its earlier nights, newest first."""
        return list(self.progress_by_run)

    def list_series(self) -> list[list[str]]:
        """Divides `list_nights` after each run that read everything in full."""
        series: list[list[str]] = [[]]
        for run_id, progress in self.progress_by_run.items():
            series[-1].append(run_id)
            if not any(row.previous_run_id for row in progress.values()):
                series.append([])
        return list(filter(None, series))

    def get_end_ms(self, run_id: str) -> int:
        """Returns the newest time that a broker wrote in the logs of an earlier night."""
        return self.summaries[run_id]["night"]["as_of_ms"]

    @property
    def has_rereads(self) -> bool:
        """Whether a night has read a log in full that a night before it had read too."""
        return any(
            row.earlier_run_id in self.summaries
            for progress in self.progress_by_run.values()
            for row in progress.values()
        )

    def get_settled_ms(self, run_id: str) -> int:
        """Returns `Facts.settled_ms` of an earlier night. Releases before 1.4 did not store it."""
        return self.summaries[run_id]["night"].get("settled_ms", self.get_end_ms(run_id))

    @cached_property
    def _ledger_nights(self) -> set[str]:
        row_count = 0
        run_ids = {self.run_id}
        for run_id in self.summaries:
            tables = (applications.TRANSACTION_INPUT, applications.TRANSACTION_OUTPUT)
            files = (
                file for table in tables for file in stored.list_files(table, self.output, run_id)
            )
            row_count += sum(file.row_count for file in files)
            if row_count > MAX_LEDGER_ROWS:
                break
            run_ids.add(run_id)
        return run_ids

    def count_nights_beyond_ledger(self) -> int:
        """Returns how many kept nights `MAX_LEDGER_ROWS` leaves out."""
        return len(self.summaries.keys() - self._ledger_nights)

    def list_version_nights(self) -> list[str]:
        """Returns the nights of the ledger, newest first, back to where an internal topic was truncated or replaced.

        The previous night counts however large it is, because only it knows where the groups stood.
        """
        run_ids = [self.run_id]
        for newer_id, run_id in pairwise(self.list_nights()):
            is_wanted = newer_id == self.run_id or run_id in self._ledger_nights
            if not is_wanted or not self._keeps_internal_topics(newer_id, run_id):
                break
            run_ids.append(run_id)
        return run_ids

    def _keeps_internal_topics(self, newer_id: str, older_id: str) -> bool:
        """Release 1.2.0, which stored no `end_ms`, lost outputs whose transaction the cleaner had removed."""
        if all(row.end_ms is None for row in self.progress_by_run[older_id].values()):
            return False
        return all(
            newer.previous_run_id or newer.earlier_offset == older.end_offset
            for newer, older in self._pair_internal_logs(newer_id, older_id)
        )

    def has_compaction_between_nights(self) -> bool:
        """Whether one of `list_version_nights` lacks a part of an internal topic that the night before it had."""
        return any(
            newer.unbroken_offset > older.unbroken_offset
            or (newer.unbroken_offset > 0 and newer.previous_run_id is None)
            for run_ids in pairwise(self.list_version_nights())
            for newer, older in self._pair_internal_logs(*run_ids)
        )

    def _pair_internal_logs(self, newer_id: str, older_id: str) -> list[tuple[Progress, Progress]]:
        older = self.progress_by_run[older_id]
        return [
            (row, older[key])
            for key, row in self.progress_by_run[newer_id].items()
            if row.topic in (OFFSETS_TOPIC, TXN_TOPIC) and key in older
        ]

    def limit_for_ledger(self) -> History:
        """Returns the history of only so many nights that the rules about applications take a bounded time."""
        limited = copy(self)
        run_ids = self._ledger_nights
        limited.logs = {
            key: [log for log in logs if log.run_id in run_ids] for key, logs in self.logs.items()
        }
        limited.progress_by_run = {
            run_id: rows for run_id, rows in self.progress_by_run.items() if run_id in run_ids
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
            time_ms is None or not logs or time_ms <= self.get_end_ms(logs[0].run_id)
            for logs in oldest
        )

    def list_logs(
        self, table: Table, replica_ids: Collection[int] | None = None
    ) -> dict[str, list[EarlierLog]]:
        """Returns the logs whose rows of a table count, by run, newest first. Replica ids may narrow them down."""
        if not isinstance(by_log := table.history, ByLog):
            return {}
        by_run: dict[str, list[EarlierLog]] = {run_id: [] for run_id in self.summaries}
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
