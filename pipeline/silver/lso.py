"""Makes `silver.lso`."""

from __future__ import annotations

from pyspark.sql import DataFrame, Window
from pyspark.sql import functions as F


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
