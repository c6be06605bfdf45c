"""The rows of `gold.metric` about consumer groups: rebalances by hour, and lag at the end of each copy."""

from __future__ import annotations

from pyspark.sql import DataFrame, Window
from pyspark.sql import functions as F

from pipeline.silver.times import HOUR_MS
from schemas.codes import GROUP_RECORDS


def compute_group_metrics(
    replicas: DataFrame, commits: DataFrame, group_records: DataFrame
) -> DataFrame:
    """Returns the columns of `gold.metric` without `run_id`.

    The arguments are one run's rows of `silver.replica`, `silver.committed_offset` and `bronze.group_metadata`.
    """
    replayed = replicas.where("is_replayed")
    amounts = _list_rebalances(replayed, group_records).unionByName(_list_lags(replayed, commits))
    hour = F.col("time_ms") - F.col("time_ms") % HOUR_MS
    return (
        amounts.where(F.col("time_ms").isNotNull())
        .groupBy(
            "copy",
            "name",
            "unit",
            F.col("group_id").alias("application"),
            hour.alias("bucket_start_ms"),
        )
        .agg(
            F.sum(F.col("amount").cast("double")).alias("value"),
            F.every(F.col("amount").isNotNull()).alias("is_whole"),
        )
        .where("is_whole")
        .drop("is_whole")
        .withColumns(
            {"quantile": F.lit(None).cast("int"), "bucket_ms": F.lit(HOUR_MS).cast("long")}
        )
    )


def _list_rebalances(replicas: DataFrame, group_records: DataFrame) -> DataFrame:
    """A rebalance changes the generation or group epoch. A static member that returns repeats it."""
    generation = F.col("generation_or_epoch")
    previous = F.lag(generation).over(
        Window.partitionBy("replica_id", "group_id").orderBy("base_offset")
    )
    return (
        group_records.where(F.col("record_type").isin(*GROUP_RECORDS))
        .withColumn("is_new", (generation > 0) & ~generation.eqNullSafe(previous))
        .where("is_new")
        .join(replicas.select("replica_id", "copy"), "replica_id")
        .select(
            "copy",
            "group_id",
            F.lit("group_rebalances").alias("name"),
            F.lit("rebalances").alias("unit"),
            F.col("max_timestamp_ms").alias("time_ms"),
            F.lit(1).alias("amount"),
        )
    )


def _list_lags(replicas: DataFrame, commits: DataFrame) -> DataFrame:
    """The lag in a partition that was not copied is null, so that its group gets no total."""
    place = ["copy", "topic", "partition"]
    in_force = F.when(F.col("outcome") == "materialised", F.col("committed_offset"))
    lag = F.try_subtract("log_end_offset", "offset")
    return (
        commits.where(F.col("outcome").isin("materialised", "deleted", "no_group"))
        .groupBy(*place, "group_id")
        .agg(F.max_by(in_force, "record_offset").alias("offset"))
        .where(F.col("offset") >= 0)
        .join(replicas.select(*place, "log_end_offset"), place, "left")
        .join(replicas.groupBy("copy").agg(F.max("read_until_ms").alias("time_ms")), "copy")
        .select(
            "copy",
            "group_id",
            F.lit("group_lag").alias("name"),
            F.lit("offsets").alias("unit"),
            "time_ms",
            F.when(lag < 0, 0).otherwise(lag).alias("amount"),
        )
    )
