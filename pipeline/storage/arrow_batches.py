"""Chooses whether Spark limits the bytes of the Arrow batches that it hands to Python.

It checks that limit for every row and column, which makes narrow rows two thirds slower. So the audit's own session has
none, except while it reads rows that may be wide.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from pyspark.sql import SparkSession

MAX_BYTES = "spark.sql.execution.arrow.maxBytesPerBatch"
UNLIMITED = str(2**31 - 1)


@contextmanager
def limit_batch_bytes(spark: SparkSession) -> Iterator[None]:
    """Inside the block, a session without a limit has Spark's default."""
    if spark.conf.get(MAX_BYTES, None) != UNLIMITED:
        yield
        return
    spark.conf.unset(MAX_BYTES)
    try:
        yield
    finally:
        spark.conf.set(MAX_BYTES, UNLIMITED)
