"""The state of one run: its session, its tables, and what the driver knows."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from pyspark.sql import DataFrame, SparkSession

from pipeline.coverage.coordinator_activity import CoordinatorActivity
from pipeline.coverage.log_coverage import Coverage
from pipeline.coverage.night import Night
from pipeline.coverage.replica_facts import ReplicaFacts
from pipeline.ingest.bronze import Ingested
from pipeline.inputs.plan import Plan
from pipeline.model.query import Select
from pipeline.settings.config import Config
from pipeline.silver.facts import Facts
from pipeline.storage import stored, tables
from pipeline.storage.nights import History
from pipeline.storage.parquet import Function
from schemas.table import Table


class Run(NamedTuple):
    """One execution of the audit, after its input was read. `Facts` describes the attributes that both have.

    Attributes:
        counts: The number of partitions of `__transaction_state` in each copy, where it is known.
        earlier_runs: The rows of `gold.run` of the other runs that write names as this one does, oldest first.
    """

    spark: SparkSession
    plan: Plan
    ingested: Ingested
    output: str
    run_id: str
    config: Config
    replicas: list[ReplicaFacts]
    coverage: Coverage
    newest: dict[int, dict[int, CoordinatorActivity]]
    counts: dict[int, int | None]
    select: Select
    earlier_runs: Sequence[dict[str, Any]] = ()
    night: Night | None = None

    def read(self, table: Table, columns: Sequence[str] = ()) -> DataFrame:
        """Returns this run's rows of a table, with all its columns or with some."""
        return tables.read(self.spark, table, self.output, self.run_id, columns)

    def open_history(self) -> History:
        """Returns the earlier nights. `silver.progress` has to be written."""
        return History(self.output, self.run_id)

    def list_state_tables(self, *state_tables: Table) -> list[Table]:
        """Returns the tables that the run has to write. A full audit only empties those that hold rows with its id."""
        return [
            table
            for table in state_tables
            if self.night or stored.list_files(table, self.output, self.run_id)
        ]

    def write(self, rows: DataFrame, table: Table, function: Function | None = None) -> None:
        """Replaces this run's rows of a table. See `tables.replace` for the function."""
        tables.replace(rows, table, self.output, self.run_id, function)

    def write_all(self, rows: tables.TaskRows, *written: Table) -> None:
        """Replaces this run's rows of several tables, which one Spark job makes."""
        tables.replace_all(rows, written, self.output, self.run_id)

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
        )
