"""Reads a documented table for people: with the names of its codes, whichever version of the audit wrote its runs."""

from __future__ import annotations

from collections.abc import Iterator

import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from pipeline.model.earlier_formats import UNSTORED_TABLES
from pipeline.silver.alignment import build_rows
from pipeline.silver.producer_state import DERIVED
from pipeline.silver.stateful import group_sorted
from pipeline.storage import stored, tables
from pipeline.storage.parquet import RUN, with_run
from schemas import bronze, silver
from schemas.codes import NAMES_BY_COLUMN
from schemas.table import NAME_SUFFIX, Table


def view(spark: SparkSession, table: Table, output: str, run_id: str | None = None) -> DataFrame:
    """Returns one run of a table, or all runs with their `run_id`. A silver table needs a run."""
    if table in UNSTORED_TABLES and stored.list_files(UNSTORED_TABLES[table], output, run_id):
        return _derive(table, view(spark, silver.PARTITION_TXN, output, run_id))
    columns = with_run(stored.get_physical_table(table)).names
    rows = tables.read(spark, table, output, run_id, columns)
    if run_id is None and table.layer == "bronze":
        # The segments are the commit record of an ingest.
        rows = rows.filter(F.col(RUN).isin(sorted(stored.list_runs(bronze.SEGMENT, output))))
    run = [RUN] if run_id is None and RUN not in table.names else []
    return rows.selectExpr(*run, *list_expressions(table))


def _derive(table: Table, partition_txn: DataFrame) -> DataFrame:
    """Makes a table that an earlier output format does not store, as the replay would."""

    def derive(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        for _, slices in group_sorted(batches, "replica_id"):
            txns = pa.Table.from_batches(slices)
            key = txns["copy"][0].as_py(), txns["topic"][0].as_py(), txns["partition"][0].as_py()
            yield from (rows for _, rows in build_rows(table, key, DERIVED[table](txns), {}))

    by_replica = partition_txn.repartition("replica_id").sortWithinPartitions("replica_id")
    return by_replica.mapInArrow(derive, table.ddl())


def list_expressions(table: Table) -> list[str]:
    """Returns the documented columns in SQL. Those that output formats 1 and 2 do not store are computed."""
    expressions = {name: f"`{name}`" for name in table.names}
    if table.layer == "bronze" and (names := bronze.IN_DETAIL.get(table.name)):
        parsed = f"from_json(detail, '{table.ddl()}')"
        expressions |= {name: f"{parsed}.`{name}`" for name in names}
    for name in table.coded_names:
        cases = " ".join(
            f"WHEN {code:d} THEN '{label}'" for code, label in NAMES_BY_COLUMN[name].items()
        )
        expressions[name + NAME_SUFFIX] = f"CASE {expressions[name]} {cases} END"
    return [f"{expressions[name]} AS `{name}`" for name in table.add_code_names().names]
