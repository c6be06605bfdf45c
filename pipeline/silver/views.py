"""Reads a documented table for people: with the names of its codes, whichever version of the audit wrote its runs."""

from __future__ import annotations

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from pipeline.model.earlier_formats import UNSTORED_TABLES
from pipeline.silver.lso import derive_lso
from pipeline.silver.producer_epoch import derive_producer_epoch
from pipeline.storage import stored, tables
from pipeline.storage.parquet import RUN, with_run
from schemas import bronze, silver
from schemas.codes import NAMES_BY_COLUMN
from schemas.table import NAME_SUFFIX, Table

DERIVED = {silver.LSO: derive_lso, silver.PRODUCER_EPOCH: derive_producer_epoch}
"""The tables that are made from `silver.partition_txn`."""


def view(spark: SparkSession, table: Table, output: str, run_id: str | None = None) -> DataFrame:
    """Returns one run of a table, or all runs with their `run_id`. A silver table needs a run."""
    if table in UNSTORED_TABLES and stored.list_files(UNSTORED_TABLES[table], output, run_id):
        return DERIVED[table](view(spark, silver.PARTITION_TXN, output, run_id))
    columns = with_run(stored.get_physical_table(table)).names
    rows = tables.read(spark, table, output, run_id, columns)
    if run_id is None and table.layer == "bronze":
        # The segments are the commit record of an ingest.
        rows = rows.filter(F.col(RUN).isin(sorted(stored.list_runs(bronze.SEGMENT, output))))
    run = [RUN] if run_id is None and RUN not in table.names else []
    return rows.selectExpr(*run, *list_expressions(table))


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
