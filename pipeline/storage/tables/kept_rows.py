"""Keeps rows on the executors, so that several queries can use them without planning and computing them again.

A cluster can lose an executor at any time. Spark then computes the lost rows again, so they must not depend on chance
or on the order of a shuffle. Where that is not possible, a query fails with an error that `needs_new_rows` knows, and
the caller repeats its work. That is so for rows that are not repeatable, and for all rows under Spark Connect.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import Any

from py4j.protocol import Py4JError
from pyspark.sql import DataFrame, Row, SparkSession

from pipeline.storage.tables.cluster_failures import RowsChanged

_SET_CHECKPOINT = "checkpointData_$eq"

# Each audit has its own lists, which `JobThreads` passes on to its threads.
_kept_rdds: ContextVar[list[Any]] = ContextVar("kept_rdds")
_checksums: ContextVar[list[tuple[DataFrame, Row]]] = ContextVar("checksums")


def keep_rows(rows: DataFrame, *, is_repeatable: bool = True, is_lazy: bool = False) -> DataFrame:
    """Returns the same rows with a plan of one step.

    Args:
        is_repeatable: Computing the rows again gives the same rows. That is not so if they come straight from a
            user's table that has no version to pin.
        is_lazy: Leave the last stage of the work to the first query that needs the rows.
    """
    if not _is_classic_cluster(rows.sparkSession):
        return rows.localCheckpoint(eager=not is_lazy)
    kept = _keep_on_cluster(rows, with_lineage=is_repeatable)
    if not is_lazy:
        kept.write.format("noop").mode("append").save()
    return kept


def keep_records(rows: DataFrame) -> DataFrame:
    """Does what `keep_rows` does, for rows that are made of Kafka's payloads. Call it inside `watch_records`.

    A second read has the same offsets, but retention or compaction may have removed some of the records by then.
    """
    if not _is_classic_cluster(rows.sparkSession):
        return keep_rows(rows)
    kept = _keep_on_cluster(rows, with_lineage=True)
    _checksums.get().append((kept, _compute_checksum(kept)))
    return kept


@contextmanager
def watch_records() -> Iterator[None]:
    """Raises `RowsChanged` after the block if its queries may have seen two states of a result of `keep_records`."""
    token = _checksums.set([])
    try:
        yield
        if any(_compute_checksum(rows) != checksum for rows, checksum in _checksums.get()):
            raise RowsChanged
    finally:
        _checksums.reset(token)


@contextmanager
def release_rows() -> Iterator[None]:
    """Frees the rows that the block has kept on a cluster. Dynamic allocation gives up no executor that holds any."""
    rdds: list[Any] = []
    token = _kept_rdds.set(rdds)
    try:
        yield
    finally:
        _kept_rdds.reset(token)
        # A Spark that has ended holds no rows, and this error would hide the one that says why it ended.
        with suppress(Py4JError, ConnectionError):
            for rdd in rdds:
                rdd.unpersist(False)


def _is_classic_cluster(spark: SparkSession) -> bool:
    """Whether executors are processes of their own, and the driver's JVM is at hand, unlike under Spark Connect."""
    if not isinstance(spark, SparkSession):
        return False
    return not re.fullmatch(r"local(\[.*\])?", str(spark.sparkContext.master))


def _keep_on_cluster(rows: DataFrame, *, with_lineage: bool) -> DataFrame:
    """Cuts the SQL plan, and can let Spark remember how to compute the rows. No public method does both.

    A lazy local checkpoint is a persisted RDD behind a plan of one step. Its `checkpointData` would make the first
    job drop the lineage, so that is removed. `persist()` leaves the plan whole, which then doubles with each
    self-join, and it would give these rows to any later query with an equal plan.
    """
    kept = rows.localCheckpoint(eager=False)
    jvm: Any = rows.sparkSession._jvm
    # These members are private. If a vendor's Spark lacks or forbids them, the plain checkpoint remains.
    with suppress(Py4JError):
        rdd = kept._jdf.queryExecution().logical().rdd()
        _kept_rdds.get([]).append(rdd)
        if with_lineage:
            getattr(rdd, _SET_CHECKPOINT)(jvm.scala.Option.empty())
    return kept


def _compute_checksum(rows: DataFrame) -> Row:
    return rows.selectExpr("count(*)", "bit_xor(xxhash64(*))").collect()[0]
