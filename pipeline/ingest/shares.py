"""Sends each Spark task its share of the files as a row, so that no closure grows with the input."""

from __future__ import annotations

import pickle
import zlib
from collections.abc import Iterator, Sequence
from typing import Any

import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession

from pipeline.ingest.tasks import PART_BYTES, Task, balance_tasks, sum_costs

_SHARES_PER_CORE = 3
"""Some bytes take longer to decode than others. With several shares for each core, the cores still finish together."""


def divide_tasks(spark: SparkSession, tasks: Sequence[Task]) -> list[list[Task]]:
    """Divides tasks into balanced shares, at least one."""
    cores = max(spark.sparkContext.defaultParallelism, 1)
    count = cores * _SHARES_PER_CORE if sum_costs(tasks) > PART_BYTES else cores
    return balance_tasks(tasks, count) or [[]]


def pack_shares(spark: SparkSession, shares: Sequence[object]) -> DataFrame:
    """Returns a frame with one partition for each share, as the input of `mapInArrow`."""
    rows = pickle_as_rows(spark, shares)
    if len(shares) <= spark.sparkContext.defaultParallelism:
        return rows  # Spark spreads local rows over the cores by itself.
    return rows.repartitionByRange(len(shares), "share")


def unpack_shares(batches: Iterator[pa.RecordBatch]) -> Iterator[Any]:
    """Yields the shares that a task received from `pack_shares`."""
    for batch in batches:
        yield from map(unpickle_share, batch["packed"].to_pylist())


def pickle_as_rows(spark: SparkSession, shares: Sequence[object]) -> DataFrame:
    """Makes one row for each share, with its number in `share` and its content in `packed`."""
    numbers = pa.array(range(len(shares)), pa.int32())
    packed = [zlib.compress(pickle.dumps(share), 1) for share in shares]
    return spark.createDataFrame(pa.table({"share": numbers, "packed": packed}))


def unpickle_share(packed: bytes) -> Any:
    """Returns the share in a row of `pickle_as_rows`."""
    return pickle.loads(zlib.decompress(packed))
