"""The state of one run: its session, its tables, and what the driver knows."""

from collections.abc import Collection, Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple

from pyspark.sql import DataFrame, SparkSession

from pipeline.bronze.coverage.nights.night import Night
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.ingest.bronze import Ingested
from pipeline.bronze.inputs.plan import Plan
from pipeline.model.memo import Memo
from pipeline.model.query import Query, Select, Span
from pipeline.model.row_limit import RowCount
from pipeline.replay.coordinator_activity import CoordinatorActivity
from pipeline.replay.log_coverage import Coverage
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.settings.config import Config
from pipeline.silver.facts import Facts
from pipeline.storage import threads
from pipeline.storage.parquet import Function
from pipeline.storage.tables import stored, writer
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.scan import Scan
from pipeline.storage.tables.search import Search
from pipeline.storage.tables.spark_reader import (
    MapPieces,
    format_replica_filter,
    plan_scan_tasks,
    to_frame,
)
from schemas.table import Table


class HiddenNames(NamedTuple):
    """Lets a redacted run recognise the real names in payloads. It is never stored.

    Attributes:
        groups: The real name of each declared group, by its pseudonym.
    """

    pseudonyms: Pseudonyms
    groups: Mapping[str, str]


class ActiveRun(NamedTuple):
    """One execution of the audit, after its input was read. `Facts` describes the attributes that both have.

    Attributes:
        counts: The number of partitions of `__transaction_state` in each copy, where it is known.
        earlier_runs: The rows of `gold.run` of the other runs that write names as this one does, oldest first.
        replaced_run: The row of the run that had this id, if it is newer than those. Its tables are being replaced.
        hidden_names: With `redact`, only the step that has read the input has these, and only it can read payloads.
    """

    spark: SparkSession
    plan: Plan
    ingested: Ingested
    tables: RunTables
    config: Config
    replicas: list[ReplicaFacts]
    coverage: Coverage
    newest: dict[int, dict[int, CoordinatorActivity]]
    counts: dict[int, int | None]
    select: Select
    earlier_runs: Sequence[dict[str, Any]] = ()
    replaced_run: dict[str, Any] | None = None
    night: Night | None = None
    cuts: Mapping[Query[Any], list[RowCount]] = MappingProxyType({})
    hidden_names: HiddenNames | None = None
    memo: Memo | None = None

    @property
    def output(self) -> str:
        return self.tables.output

    @property
    def run_id(self) -> str:
        return self.tables.run_id

    def has_rows(self, *tables: Table) -> bool:
        """Whether this run has stored rows in any of some tables. Delta's log shows that, without a Spark job."""
        return any(self.tables.scan(table).files for table in tables)

    def read(self, table: Table, columns: Sequence[str] = (), span: Span = Span.RUN) -> DataFrame:
        """Returns the rows of a table, with all its columns or with some."""
        return to_frame(self.spark, self.tables.scan(table, span, columns))

    def read_replicas(
        self,
        table: Table,
        replica_ids: Collection[int],
        columns: Sequence[str] = (),
        span: Span = Span.RUN,
    ) -> DataFrame:
        """Like `read`, but opens only the files of some replicas. If they are many, rows of others may remain."""
        scan = self.tables.plan(Search(table, columns), span, replica_ids)
        return to_frame(self.spark, scan, replica_ids).where(format_replica_filter(replica_ids))

    def read_previous(self, table: Table, span: Span = Span.PREVIOUS) -> DataFrame | None:
        """Returns the rows of the previous night, or None if there are none."""
        scan = self.tables.scan(table, span) if self.night else None
        return to_frame(self.spark, scan) if scan and scan.files else None

    def list_state_tables(self, *state_tables: Table) -> list[Table]:
        """Returns the tables that the run has to write. A full audit only empties those that hold rows with its id."""
        return [table for table in state_tables if self.night or self.has_rows(table)]

    def write(self, rows: DataFrame, table: Table, function: Function | None = None) -> None:
        """Replaces this run's rows of a table. See `writer.replace` for the function."""
        writer.replace(rows, table, self.output, self.run_id, function)

    def write_rows(self, rows: Sequence[Sequence[Any]], table: Table) -> None:
        """Does the same without a Spark job, for a few rows that the driver holds."""
        stored.replace_rows(rows, table, self.output, self.run_id)

    def write_empty(self, *tables: Table) -> None:
        """Leaves some tables without rows of this run."""
        threads.map_requests(lambda table: self.write_rows([], table), tables, self.output)

    def write_scans(self, function: MapPieces, *scans: Scan, table: Table) -> None:
        """Writes what `map_scans` would return. No row passes through the JVM."""
        if any(scan.files for scan in scans):
            numbers, run_task = plan_scan_tasks(self.spark, function, *scans)
            self.write(numbers, table, run_task)
        else:
            self.write_rows([], table)

    def write_all(self, rows: writer.TaskRows, *written: Table) -> None:
        """Replaces this run's rows of several tables, which one Spark job makes."""
        writer.replace_all(rows, written, self.output, self.run_id)

    def to_facts(self) -> Facts:
        """Returns the run as code without Spark reads it."""
        return Facts(
            plan=self.plan,
            config=self.config,
            replicas=self.replicas,
            segments=self.ingested.segments,
            unreadable=self.ingested.unreadable,
            keep_from=self.ingested.keep_from,
            coverage=self.coverage,
            newest=self.newest,
            select=self.select,
            night=self.night,
            get_history=lambda: self.tables.history,
            cuts=self.cuts,
            memo=self.memo or Memo(),
        )
