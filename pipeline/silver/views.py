"""Reads a documented table for people: with the names of its codes, whichever version of the audit wrote its runs."""

from collections.abc import Iterator

import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from pipeline.model.query import Span
from pipeline.silver.array_rows import ArrayRows, build_batches, to_columns
from pipeline.silver.producers.partitions import name_replica
from pipeline.silver.producers.producer_state import DERIVED, DERIVED_FROM
from pipeline.silver.stateful import group_sorted
from pipeline.storage.parquet import KIND, RUN, with_run
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables, scan_all_runs
from pipeline.storage.tables.spark_reader import to_frame
from schemas import bronze, get_physical_table, silver
from schemas.codes import NAMES_BY_COLUMN
from schemas.table import NAME_SUFFIX, ByLog, DerivedFrom, Table

STORED_BY = "stored_by"
"""A further column of a table that spans the nights of an incremental audit: the run that stored the row."""


def view(
    spark: SparkSession, table: Table, tables: RunTables, span: Span = Span.HISTORY
) -> DataFrame:
    """Returns the rows of one run. By default, those of an incremental audit include its earlier nights."""
    is_night = span is Span.HISTORY and bool(tables.history.progress)
    if isinstance(table.history, DerivedFrom):
        source = table.history.source
        # Only output formats 1 and 2 store the source with other kinds of rows.
        is_unstored = any(KIND in file.partition for file in tables.allow_lost().scan(source).files)
        if is_unstored or (is_night and tables.list_earlier_nights(source)):
            return derive_table(table, view(spark, source, tables, span).drop(STORED_BY))
    rows = to_frame(spark, tables.scan(table, span, with_run(get_physical_table(table)).names))
    stored_by = [f"{RUN} AS {STORED_BY}"] if is_night and isinstance(table.history, ByLog) else []
    return rows.selectExpr(*list_expressions(table), *stored_by)


def name_partitions(rows: DataFrame, tables: RunTables) -> DataFrame:
    """Adds `topic` and `partition` to the rows of a view that names only their replica. Other rows stay as they are."""
    if "replica_id" not in rows.columns or "topic" in rows.columns:
        return rows
    names = ["replica_id", "topic", "partition"]
    replicas = to_frame(rows.sparkSession, tables.scan(silver.REPLICA, columns=names))
    named = rows.join(replicas.hint("broadcast"), "replica_id", "left")
    return named.select(*rows.columns, "topic", "partition")


def view_all_runs(
    spark: SparkSession, table: Table, output: str, chosen: RunTables | None
) -> DataFrame:
    """Returns all runs of a bronze or gold table. The rows with the `run_id` of the chosen run are those of `view`."""
    rows = to_frame(spark, scan_all_runs(table, output, with_run(get_physical_table(table)).names))
    if table.layer == "bronze":  # The segments are the commit record of an ingest.
        rows = rows.filter(F.col(RUN).isin(sorted(stored.list_runs(bronze.SEGMENT, output))))
    rows = rows.selectExpr(*([] if RUN in table.names else [RUN]), *list_expressions(table))
    if not (chosen and isinstance(table.history, ByLog) and chosen.history.progress):
        return rows
    others = rows.filter(F.col(RUN) != chosen.run_id).withColumn(STORED_BY, F.col(RUN))
    return others.unionByName(view(spark, table, chosen).withColumn(RUN, F.lit(chosen.run_id)))


def derive_table(table: Table, partition_txn: DataFrame) -> DataFrame:
    """Makes a table as the replay would. An earlier output format does not store it, and a night stores a part."""

    def derive_each(batches: Iterator[pa.RecordBatch]) -> Iterator[ArrayRows]:
        for replica_id, slices in group_sorted(batches, "replica_id"):
            txns = pa.Table.from_batches(slices)
            key = txns["copy"][0].as_py(), txns["topic"][0].as_py(), txns["partition"][0].as_py()
            derived = DERIVED[table](to_columns(txns, DERIVED_FROM))
            yield ArrayRows(table, derived, name_replica(key, replica_id))

    def derive(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        return (rows for _, rows in build_batches(derive_each(batches)))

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
