"""Sends each Spark task its share of the files as a row, so that no closure grows with the input."""

import pickle
import zlib
from collections.abc import Iterator, Sequence
from typing import Any

import pyarrow as pa
from pyspark import cloudpickle
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from pipeline.bronze.ingest.tasks import PART_BYTES, SHARES_PER_CORE, Task, balance_tasks, sum_costs
from pipeline.storage.tables.job_names import name_subject


def count_cores(spark: SparkSession) -> int:
    """Returns how many tasks Spark runs at a time. Unless that is set, it grows while executors register."""
    if configured := spark.conf.get("spark.default.parallelism", None):
        return max(int(configured), 1)
    # A session of Spark Connect has no context to ask, but a range gets one partition for each core.
    with name_subject("counting the cores"):
        (last,) = spark.range(1 << 16).select(F.spark_partition_id()).tail(1)
    return int(last[0]) + 1


def send_to_shares(rows: DataFrame, share_count: int) -> DataFrame:
    """Moves each row to the partition that its column `share` numbers."""
    return rows.repartitionById(share_count, "share")


def divide_tasks(spark: SparkSession, tasks: Sequence[Task]) -> list[list[Task]]:
    """Divides tasks into balanced shares, at least one."""
    cores = count_cores(spark)
    count = cores * SHARES_PER_CORE if sum_costs(tasks) > PART_BYTES else cores
    return balance_tasks(tasks, count) or [[]]


def pack_shares(spark: SparkSession, shares: Sequence[object]) -> DataFrame:
    """Returns a frame with one partition for each share, as the input of `mapInArrow`."""
    rows = pickle_as_rows(spark, shares)
    if len(shares) <= count_cores(spark):
        return rows  # Spark spreads local rows over the cores by itself.
    return rows.repartitionByRange(len(shares), "share")


def unpack_shares(batches: Iterator[pa.RecordBatch]) -> Iterator[Any]:
    """Yields the shares that a task received from `pack_shares`."""
    for batch in batches:
        yield from map(unpickle_share, batch["packed"].to_pylist())


def pickle_as_rows(spark: SparkSession, shares: Sequence[object]) -> DataFrame:
    """Makes one row for each share, with its number in `share` and its content in `packed`."""
    numbers = pa.array(range(len(shares)), pa.int32())
    packed = list(map(pickle_share, shares))
    return spark.createDataFrame(pa.table({"share": numbers, "packed": packed}))


def pickle_share(share: object) -> bytes:
    """Returns a share as the value of a binary column."""
    return zlib.compress(cloudpickle.dumps(share), 1)


def unpickle_share(packed: bytes) -> Any:
    """Undoes `pickle_share`."""
    return pickle.loads(zlib.decompress(packed))
