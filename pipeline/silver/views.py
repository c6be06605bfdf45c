"""Reads the logical tables of silver in Spark. Two of them are derived when they are read."""

from __future__ import annotations

from pyspark.sql import DataFrame, SparkSession, Window
from pyspark.sql import functions as F

from pipeline.storage import tables
from schemas import silver
from schemas.table import Table


def view(spark: SparkSession, table: Table, output: str, run_id: str) -> DataFrame:
    """Returns a logical silver table of one run."""
    if table is silver.LSO:
        return derive_lso(view(spark, silver.PARTITION_TXN, output, run_id))
    if table is silver.PRODUCER_EPOCH:
        return derive_producer_epoch(view(spark, silver.PARTITION_TXN, output, run_id))
    return tables.read(spark, table, output, run_id)


def derive_lso(partition_txn: DataFrame) -> DataFrame:
    """Derives which transactions held the last stable offset, each from the end of all earlier ones to its marker."""
    earlier = (
        Window.partitionBy("replica_id")
        .orderBy("first_offset")
        .rowsBetween(Window.unboundedPreceding, -1)
    )
    end_offset = F.coalesce("marker_offset", F.lit(2**62))
    transactions = partition_txn.filter("is_transactional").withColumn(
        "pinned_from_offset", F.greatest("first_offset", F.max(end_offset).over(earlier))
    )
    return transactions.filter(F.col("pinned_from_offset") < end_offset).select(
        "copy",
        "topic",
        "partition",
        "replica_id",
        "producer_id",
        "run_number",
        F.col("first_offset").alias("last_stable_offset"),
        "pinned_from_offset",
        F.col("marker_offset").alias("pinned_to_offset"),
    )


def derive_producer_epoch(partition_txn: DataFrame) -> DataFrame:
    """Sums up the partition transactions of each producer epoch in each replica."""
    return (
        partition_txn.withColumn("producer_epoch", F.coalesce("max_epoch", "marker_epoch"))
        .groupBy("copy", "topic", "partition", "replica_id", "producer_id", "producer_epoch")
        .agg(
            F.min("first_offset").alias("first_offset"),
            F.max("last_offset").alias("last_offset"),
            F.sum("record_count").alias("record_count"),
            F.count(F.lit(1)).alias("run_count"),
            F.max("marker_offset").alias("last_marker_offset"),
        )
        .select(*silver.PRODUCER_EPOCH.names)
    )
