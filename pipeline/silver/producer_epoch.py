"""Makes `silver.producer_epoch`."""

from __future__ import annotations

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from schemas import silver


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
