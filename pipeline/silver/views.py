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
from pipeline.storage import nights, stored, tables
from pipeline.storage.nights import History
from pipeline.storage.parquet import RUN, with_run
from schemas import bronze, silver
from schemas.codes import NAMES_BY_COLUMN
from schemas.table import IS_CARRIED, NAME_SUFFIX, Table

STORED_BY = "stored_by"
"""A further column of a table that spans the nights of an incremental audit: the run that stored the row."""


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


def view_history(spark: SparkSession, table: Table, history: History) -> DataFrame:
    """Returns one run of a table. For an incremental audit, that includes the rows of its earlier nights."""
    if table in DERIVED and history.list_logs(silver.PARTITION_TXN):
        return _derive(table, view_history(spark, silver.PARTITION_TXN, history).drop(STORED_BY))
    if not history.progress or table not in nights.LOG_COLUMNS:
        return view(spark, table, history.output, history.run_id)
    columns = with_run(stored.get_physical_table(table)).names
    rows = tables.read_history(spark, table, history, columns)
    rows = rows.selectExpr(*list_expressions(table), f"{RUN} AS {STORED_BY}")
    if not history.list_logs(table):
        return rows
    if table is bronze.SIDECAR:
        return _drop_outdated_sidecars(rows, history.run_id)
    if table in nights.OF_NEWEST_RUN or (table in nights.REPEATING and history.has_expired(table)):
        newest = view(spark, table, history.output, history.run_id)
        return _merge_carried(table, rows, newest.withColumn(STORED_BY, F.lit(history.run_id)))
    return rows


def view_all_runs(spark: SparkSession, table: Table, history: History) -> DataFrame:
    """Returns all runs of a bronze table. The rows with the `run_id` of one run are those of `view_history`."""
    rows = view(spark, table, history.output)
    if not history.progress or table not in nights.LOG_COLUMNS:
        return rows
    others = rows.filter(F.col(RUN) != history.run_id).withColumn(STORED_BY, F.col(RUN))
    chosen = view_history(spark, table, history).withColumn(RUN, F.lit(history.run_id))
    return others.unionByName(chosen)


def _drop_outdated_sidecars(rows: DataFrame, run_id: str) -> DataFrame:
    """The newest run has the snapshots and checkpoints. Earlier nights only add the aborts that it lacks."""
    key, is_newest = ["replica_id", "producer_id", "last_offset"], F.col(STORED_BY) == run_id
    aborts = rows.filter(F.col("entry_kind") == "aborted_txn")
    earlier = aborts.filter(~is_newest).dropDuplicates(key)
    missing = earlier.join(aborts.filter(is_newest).select(key), key, "left_anti")
    return rows.filter(is_newest).unionByName(missing)


def _merge_carried(table: Table, rows: DataFrame, newest: DataFrame) -> DataFrame:
    """A row that the newest run repeats gives its original the columns about the end of the log.

    If the original has expired, the repeated row takes its place.
    """
    key, is_carried = list(table.key), F.col(IS_CARRIED.name).eqNullSafe(True)
    originals, carried = rows.filter(~is_carried), newest.filter(is_carried)
    last_copies = carried.join(originals.select(key), key, "left_anti")
    if names := nights.OF_NEWEST_RUN.get(table):
        latest = carried.select(*key, *(F.col(name).alias(f"new_{name}") for name in names))
        originals = originals.join(latest, key, "left").withColumns(
            {name: F.coalesce(f"new_{name}", name) for name in names}
        )
    return originals.select(rows.columns).unionByName(last_copies)


def _derive(table: Table, partition_txn: DataFrame) -> DataFrame:
    """Makes a table as the replay would. An earlier output format does not store it, and a night stores a part."""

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
