"""Counts the distinct keys of a run's tables in Spark. The audit stores the counts, so `gate` needs no JVM."""

from __future__ import annotations

from functools import reduce

from pyspark.sql import DataFrame, SparkSession

from pipeline.gate.profile import TABLES, list_key_columns
from pipeline.storage import stored, tables


def count_distinct_keys(spark: SparkSession, output: str, run_id: str) -> dict[str, int]:
    """Returns the exact number for each table, by the name of its view.

    Only a hash of each key is shuffled. The keys themselves are compared where two hashes are equal.
    """
    counts = {
        table: sum(file.row_count for file in stored.list_files(table, output, run_id))
        for table in TABLES
    }
    keys = {
        number: tables.read_runs(spark, table, output, run_id).select(list_key_columns(table))
        for number, table in enumerate(TABLES)
        if counts[table] > 1
    }
    if keys:
        hashes = (
            rows.selectExpr(f"{number} AS number", "xxhash64(*) AS hash")
            for number, rows in keys.items()
        )
        repeated = (
            reduce(DataFrame.union, hashes).groupBy("number", "hash").count().filter("count > 1")
        )
        for (number,) in repeated.select("number").distinct().collect():
            counts[TABLES[number]] = keys[number].distinct().count()
    return {table.view_name: count for table, count in counts.items()}
