"""The one way to read the tables of a run. To its users, a full audit is a history of one night.

A table that the run's release did not have is empty, and a column that a file lacks is null.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from copy import copy
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

import schemas
from pipeline.model.errors import LostTable, UsageError
from pipeline.model.memo import Memo
from pipeline.model.query import Span
from pipeline.storage import threads
from pipeline.storage.parquet import RUN
from pipeline.storage.tables import stored
from pipeline.storage.tables.history import (
    History,
    Progress,
    TopicPartition,
    list_excluding_flags,
    read_progress,
)
from pipeline.storage.tables.lost_tables import make_loss_finder, read_written_counts
from pipeline.storage.tables.run_ranges import Division
from pipeline.storage.tables.scan import Part, Repeats, Scan
from pipeline.storage.tables.search import Only, Search
from schemas import bronze
from schemas.table import BY_REPLICA, IS_CARRIED, IS_PROVISIONAL, ByLog, Table


class RunTables:
    """The tables of one run and of its earlier nights. A command makes this object once, and passes it on.

    Args:
        is_being_written: This process audits the run, so a table that does not exist yet is not lost.
    """

    def __init__(self, output: str, run_id: str, *, is_being_written: bool = False) -> None:
        self.output = output
        self.run_id = run_id
        self._is_being_written = is_being_written
        self._memo = Memo()
        self._is_needed: Callable[[Table], bool] = lambda _: True

    @property
    def lost(self) -> dict[Table, str]:
        """The tables that the output no longer holds, each with the folder that is missing."""
        if self._is_being_written:
            return {}
        return self._memo.compute_once("lost", self._find_lost_tables)

    def _find_lost_tables(self) -> dict[Table, str]:
        folders = threads.map_requests(self._find_lost_folder, schemas.TABLES, self.output)
        return {
            table: folder for table, folder in zip(schemas.TABLES, folders, strict=True) if folder
        }

    def _find_lost_folder(self, table: Table) -> str | None:
        find = self._memo.compute_once("finder", lambda: make_loss_finder(self.output, self.run_id))
        return find(table.summarises or table) if table in schemas.TABLES else None

    def find_loss(self, table: Table) -> str | None:
        """Looks a table up in `lost`, and also notices if it was created or restored without the rows of this run."""
        if self._is_being_written:
            return None
        table = table.summarises or table  # The large table can take the place of a lost summary.
        files = stored.list_files(table, self.output, self.run_id)
        if (folder := self._find_lost_folder(table)) or files:
            return folder
        counts = self._memo.compute_once(
            "counts", lambda: read_written_counts(self.output, self.run_id)
        )
        return stored.name_folder(table) if counts.get(table.full_name) else None

    def require(self, table: Table) -> None:
        """Raises `LostTable` if `find_loss` finds one. Every scan calls this."""
        if self._is_needed(table) and (folder := self.find_loss(table)):
            raise LostTable(folder)

    def allow_lost(self, *tables: Table) -> RunTables:
        """Returns the tables for a caller that can do without some, by default without any. It gets what is left."""
        tolerant = copy(self)
        tolerant._is_needed = lambda table: (
            bool(tables) and table not in tables and self._is_needed(table)
        )
        return tolerant

    def open_other(self, run_id: str) -> RunTables:
        """Returns the tables of any run of the output. What another run has lost does not stop this one."""
        return self if run_id == self.run_id else RunTables(self.output, run_id).allow_lost()

    @property
    def history(self) -> History:
        """The earlier nights. An audit may ask for them only after it has written `silver.progress`."""
        return self._memo.compute_once(History, lambda: History(self.output, self.run_id))

    @property
    def ledger_history(self) -> History:
        """The nights of `Span.LEDGER`."""
        return self._memo.compute_once(Span.LEDGER, self.history.limit_for_ledger)

    def read(self, table: Table, columns: Sequence[str] = (), only: Only | None = None) -> pa.Table:
        """Returns the few rows that this run stored in a table, by default with all columns but `run_id`."""
        names = columns or [name for name in table.names if name != RUN]
        return self.scan(table, Span.RUN, names, only).read()

    def scan(
        self,
        table: Table,
        span: Span = Span.RUN,
        columns: Sequence[str] = (),
        only: Only | None = None,
        where: pc.Expression | None = None,
    ) -> Scan:
        """Plans to read a table. `Search` describes the other arguments."""
        return self.plan(Search(table, columns, only, where), span, (only or {}).get("replica_id"))

    def scan_runs(self, table: Table, run_ids: Sequence[str], columns: Sequence[str]) -> Scan:
        """Plans to read the rows of some runs of the output, as they are stored."""
        parts = [self._plan_run(table, run_id) for run_id in run_ids]
        return Scan(self.output, Search(table, columns), parts)

    def plan(
        self, search: Search, span: Span = Span.RUN, replica_ids: Collection[int] | None = None
    ) -> Scan:
        """Does what `scan` does. With `replica_ids`, earlier nights may leave out the rows of other replicas."""
        table = search.table
        self.require(table)
        if table.summarises is None:
            return self._plan_table(table, search, span, replica_ids)
        # A summary stands for all rows of one run, so it cannot follow the rules by which nights share their rows.
        scan = self._plan_table(table.summarises, search, span, replica_ids)
        is_whole_run = list(scan.parts) == [Part(self.run_id, scan.files)]
        if is_whole_run and (summary := self._plan_run(table, self.run_id)).files:
            return scan._replace(parts=[summary])
        return scan

    def _plan_table(
        self, table: Table, search: Search, span: Span, replica_ids: Collection[int] | None
    ) -> Scan:
        by_log = table.history
        if span in (Span.PREVIOUS, Span.BEFORE_HOLE):
            return Scan(self.output, search, self._plan_previous(table, span))
        if span is Span.RUN or not isinstance(by_log, ByLog):
            return Scan(self.output, search, [self._plan_run(table, self.run_id)])
        if span is Span.VERSIONS:
            return Scan(self.output, search, self._plan_versions(table, by_log))
        history = self.ledger_history if span in (Span.LEDGER, Span.COUNTS) else self.history
        divided = self._plan_division(table, history) if span in (Span.HISTORY, Span.COUNTS) else []
        if (divided or span is Span.HISTORY) and (by_log.has_repeats or by_log.lasting_kind):
            repeats = self._memo.compute_once(
                (table, span), lambda: self._plan_repeats(table, by_log, divided)
            )
            if repeats:
                return Scan(self.output, search, repeats.parts, repeats)
        parts = divided or self._plan_nights(table, by_log, history, replica_ids)
        return Scan(self.output, search, parts)

    def list_earlier_nights(self, table: Table) -> set[str]:
        """Returns the other runs that add rows to the history of a table."""
        parts = self._plan_division(table, self.history)
        return ({part.run_id for part in parts} or {*self.history.list_logs(table)}) - {self.run_id}

    def find_own_offset(self, key: TopicPartition) -> int:
        """Returns the offset from which the batches in the history of a partition are those of this run."""
        if (row := self.history.progress.get(key)) is None:
            return 0
        division = self._divide(bronze.BATCH, self.history)
        window = division and division.get_windows(self.run_id).by_log.get((row.replica_id,))
        return max(row.start_offset, window.start_offset if window else 0)

    def _plan_run(self, table: Table, run_id: str, **rules: Any) -> Part:
        return Part(run_id, stored.list_files(table, self.output, run_id), **rules)

    def _plan_previous(self, table: Table, span: Span) -> list[Part]:
        by_run = self._memo.compute_once(("previous", span), lambda: self._find_previous_logs(span))
        return [
            self._plan_run(table, run_id, logs=logs, log_columns=BY_REPLICA.columns)
            for run_id, logs in by_run.items()
        ]

    def _find_previous_logs(self, span: Span) -> dict[str, dict[int, Progress]]:
        """Returns for each earlier run its progress in the logs that this run continues, by their present ids."""
        by_run: dict[str, dict[TopicPartition, int]] = defaultdict(dict)
        for key, row in read_progress(self.output, self.run_id).items():
            if row.previous_run_id:
                by_run[row.previous_run_id][key] = row.replica_id
            elif span is Span.BEFORE_HOLE and row.earlier_run_id and row.full_read_reason == "hole":
                by_run[row.earlier_run_id][key] = row.replica_id
        logs = {}
        for run_id, replica_ids in by_run.items():
            earlier = read_progress(self.output, run_id)
            if replica_ids.keys() - earlier.keys():
                raise UsageError(
                    f"run {self.run_id} continues from run {run_id}, whose rows the output no longer holds. "
                    "Begin again with ingest."
                )
            logs[run_id] = {replica_id: earlier[key] for key, replica_id in replica_ids.items()}
        return logs

    def _plan_versions(self, table: Table, by_log: ByLog) -> list[Part]:
        constants = dict(by_log.reset_in_earlier_runs)
        return [
            self._plan_run(table, run_id, constants={} if run_id == self.run_id else constants)
            for run_id in reversed(self.history.list_version_nights())
        ]

    def _divide(self, table: Table, history: History) -> Division | None:
        def divide() -> Division | None:
            by_log = table.history
            if not (isinstance(by_log, ByLog) and by_log.position and history.has_rereads):
                return None
            division = Division(history, by_log, by_log.position)
            return division if division.is_needed else None

        return self._memo.compute_once((table.history, history), divide)

    def _plan_division(self, table: Table, history: History) -> list[Part]:
        """Plans a history that reaches behind a full read. It returns nothing for any other."""
        by_log = table.history
        division = self._divide(table, history)
        if division is None or not isinstance(by_log, ByLog):
            return []
        flags = list_excluding_flags(table, is_earlier=True)
        earlier = [
            self._plan_run(
                table,
                run_id,
                logs={
                    history.progress[row.topic, row.partition].replica_id: row
                    for _, row in (readings if by_log.columns else ())
                },
                log_columns=by_log.columns,
                excluding_flags=[flag for flag in flags if flag != IS_PROVISIONAL.name],
                constants=dict(by_log.reset_in_earlier_runs),
                windows=division.get_windows(run_id),
            )
            for run_id, readings in reversed(division.readings.items())
            if readings and run_id != self.run_id
        ]
        flags = list_excluding_flags(table, is_earlier=False)
        windows = division.get_windows(self.run_id)
        return [
            *earlier,
            self._plan_run(table, self.run_id, excluding_flags=flags, windows=windows),
        ]

    def _plan_nights(
        self, table: Table, by_log: ByLog, history: History, replica_ids: Collection[int] | None
    ) -> list[Part]:
        by_run = history.list_logs(table, None if replica_ids is None else set(replica_ids))
        earlier = [
            self._plan_run(
                table,
                run_id,
                logs={log.replica_id: log.progress for log in logs},
                log_columns=by_log.columns,
                excluding_flags=list_excluding_flags(table, is_earlier=True),
                constants=dict(by_log.reset_in_earlier_runs),
            )
            for run_id, logs in reversed(by_run.items())
        ]
        flags = list_excluding_flags(table, is_earlier=False) if earlier else ()
        return [*earlier, self._plan_run(table, self.run_id, excluding_flags=flags)]

    def _plan_repeats(self, table: Table, by_log: ByLog, divided: list[Part]) -> Repeats | None:
        """Returns None if `Span.NIGHTS` already has each row once."""
        *earlier, newest = divided or self._plan_nights(table, by_log, self.history, None)
        if earlier and by_log.lasting_kind:
            lasting = [part._replace(repeat_mark=by_log.lasting_kind) for part in earlier]
            return Repeats(table, [*lasting, newest], by_log.lasting_key)
        updated = list(dict(by_log.reset_in_earlier_runs))
        if not earlier or not (updated or self.history.has_expired(table)):
            return None
        carried = newest._replace(
            excluding_flags=(), repeat_mark=(IS_CARRIED.name, True), windows=None
        )
        own = newest._replace(excluding_flags=[IS_CARRIED.name])
        # A full read repeats the latest commits without marking them as carried.
        reread = [
            own._replace(repeat_mark=(name, True), windows=None) for name in updated[:1] if divided
        ]
        return Repeats(table, [*earlier, carried, *reread, own], table.key, updated)


def scan_all_runs(table: Table, output: str, columns: Sequence[str] = ()) -> Scan:
    """Plans to read the rows of every run of an output, as they are stored."""
    return Scan(output, Search(table, columns), [Part("", stored.list_files(table, output))])
