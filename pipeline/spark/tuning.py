"""Fits the SQL settings of a session to an audit. They can be changed while Spark runs, in any kind of session."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from typing import TYPE_CHECKING

from pipeline.spark_compat import check_pyspark, silence_pandas_warning

if TYPE_CHECKING:
    from pyspark.sql import SparkSession

INTERPRETED_BYTES = 8 << 20
"""For a smaller input, generating code takes longer than running without it."""
PLANNED_ONCE_BYTES = 64 << 20
"""For a smaller input, planning again after every shuffle would take much of the time."""
BYTES_PER_LOG = 4 << 10
"""Even if it has no new bytes, a partition gives the queries as many rows as so many bytes do."""

_PARTITIONS = "spark.sql.shuffle.partitions"
_INTERPRETED = {
    "spark.sql.codegen.wholeStage": "false",
    "spark.sql.codegen.factoryMode": "NO_CODEGEN",
    "spark.sql.constraintPropagation.enabled": "false",
}
_PARTITION_BYTES = 8 << 20
_SMALLEST_TASK_BYTES = 256 << 10
"""A row of the audit compresses to a few bytes. With Spark's defaults, a few tasks would get millions of rows."""
_MAX_PARTITIONS_IF_SMALL = 16
_PARTITIONS_PER_CORE = 2
_BATCHES_PER_PARTITION = 5_000_000


def choose_settings(spark: SparkSession, input_bytes: int) -> dict[str, str]:
    """Returns the settings that an audit of this size wants, except those that the session sets itself.

    The number of shuffle partitions is the exception. A platform sets it for large jobs, and Spark's default is 200.
    With that many, a small input takes thousands of tasks that have nothing to do.
    """
    wanted = {
        "spark.sql.execution.arrow.pyspark.enabled": "true",
        "spark.sql.execution.arrow.maxBytesPerBatch": str(16 << 20),
        "spark.sql.sources.parallelPartitionDiscovery.threshold": "10000",
        "spark.sql.sources.parallelPartitionDiscovery.parallelism": "4",
        "spark.sql.files.openCostInBytes": str(_SMALLEST_TASK_BYTES),
        "spark.sql.adaptive.coalescePartitions.minPartitionSize": str(_SMALLEST_TASK_BYTES),
        "spark.sql.adaptive.advisoryPartitionSizeInBytes": str(_PARTITION_BYTES),
    }
    if input_bytes < PLANNED_ONCE_BYTES:
        wanted["spark.sql.adaptive.enabled"] = "false"
    if input_bytes < INTERPRETED_BYTES:
        wanted |= _INTERPRETED
    settings = {
        name: value
        for name, value in wanted.items()
        if spark.conf.isModifiable(name) and spark.conf.get(name, None) is None
    }
    partitions = spark.conf.get(_PARTITIONS) or ""  # Databricks also takes `auto`.
    are_few = partitions.isdecimal() and int(partitions) <= _MAX_PARTITIONS_IF_SMALL
    if input_bytes < PLANNED_ONCE_BYTES and not are_few:
        settings[_PARTITIONS] = str(1 + input_bytes // _PARTITION_BYTES)
    return settings


def tune_session(spark: SparkSession, input_bytes: int) -> AbstractContextManager[None]:
    """Inside the block, the session has the settings of `choose_settings`. Afterwards it has its own again.

    Raises:
        UnsupportedEnvironment: The user has passed a session of a Spark that is too old.
    """
    check_pyspark()
    silence_pandas_warning()
    return override_settings(spark, choose_settings(spark, input_bytes))


def tune_for_size(
    spark: SparkSession, *, cores: int, batch_count: int
) -> AbstractContextManager[None]:
    """Raises Spark's default of 200 shuffle partitions for many cores or batches. Spark merges those that stay small.

    The batches count too, because dynamic allocation adds executors only for tasks that wait.
    """
    wanted = max(cores * _PARTITIONS_PER_CORE, batch_count // _BATCHES_PER_PARTITION)
    is_unset = spark.conf.get(_PARTITIONS, None) is None
    default = spark.conf.get(_PARTITIONS) or ""
    are_too_few = is_unset and default.isdecimal() and int(default) < wanted
    return override_settings(spark, {_PARTITIONS: str(wanted)} if are_too_few else {})


def tune_for_tables(spark: SparkSession) -> AbstractContextManager[None]:
    """Suspends the settings for a small input. A user's table may be large, however few bytes the audit has read."""
    wanted = {
        "spark.sql.adaptive.enabled": "true",
        "spark.sql.codegen.wholeStage": "true",
        "spark.sql.codegen.factoryMode": "FALLBACK",
        # The filters that it infers for a join would compute each key again for every row.
        "spark.sql.constraintPropagation.enabled": "false",
    }
    partitions = spark.conf.get(_PARTITIONS) or ""
    if partitions.isdecimal() and int(partitions) < _MAX_PARTITIONS_IF_SMALL:
        wanted[_PARTITIONS] = str(_MAX_PARTITIONS_IF_SMALL)
    return override_settings(
        spark, {name: value for name, value in wanted.items() if spark.conf.isModifiable(name)}
    )


@contextmanager
def tune_for_comparison(spark: SparkSession, *, is_large: bool) -> Iterator[None]:
    with allow_older_versions(spark), tune_for_tables(spark) if is_large else nullcontext():
        yield


def tune_for_few_rows(spark: SparkSession) -> AbstractContextManager[None]:
    """Suspends the generation of code, however many bytes the audit has read."""
    return override_settings(
        spark,
        {name: value for name, value in _INTERPRETED.items() if spark.conf.isModifiable(name)},
    )


def allow_older_versions(spark: SparkSession) -> AbstractContextManager[None]:
    """Inside the block, a version of a Delta table can be read exactly as long as all its files exist."""
    wanted = (
        "spark.databricks.delta.vacuum.enforceTimeTravelWithinDeletedFileRetentionDuration",
        "spark.sql.files.ignoreMissingFiles",
    )
    return override_settings(
        spark, {name: "false" for name in wanted if spark.conf.isModifiable(name)}
    )


@contextmanager
def override_settings(spark: SparkSession, settings: Mapping[str, str]) -> Iterator[None]:
    """Changes settings inside the block. Afterwards each has its earlier value, or is unset again."""
    with ExitStack() as restore:
        for name, value in settings.items():
            before = spark.conf.get(name, None)
            spark.conf.set(name, value)
            if before is None:
                restore.callback(spark.conf.unset, name)
            else:
                restore.callback(spark.conf.set, name, before)
        yield
