"""Everything that differs between the supported releases of Spark, 3.5 to 4.2.

Other code calls these functions instead of the methods that Spark 3.5 lacks. The set-up imports this module before
anything is installed, so PySpark is imported only inside the functions.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any, TypeVar, cast

from pipeline.model.errors import UnsupportedEnvironment

if TYPE_CHECKING:
    import pyarrow as pa
    from pyspark.sql import DataFrame, SparkSession
    from pyspark.sql.types import DataType, StructType

Result = TypeVar("Result")
Release = tuple[int, ...]
"""The major and the minor version."""

OLDEST = (3, 5)
NEWEST = (4, 2)
_MAX_CHECKPOINT_PARTITIONS = 10_000

PARAMETER_SETTINGS = {"spark.sql.legacy.parameterSubstitution.constantsOnly": "true"}
"""They make Spark bind `:name` after parsing, as it did up to 4.0. With Delta's parser it would stay unbound."""


def parse_release(version: str) -> Release:
    """Returns the release of a version, also of a vendor's version such as `4.0.1-amzn-0`."""
    return tuple(map(int, re.findall(r"\d+", version)[:2]))


def read_release() -> Release:
    """Returns the release of the PySpark that this process uses."""
    import pyspark

    return parse_release(pyspark.__version__)


def check_pyspark() -> None:
    """Raises `UnsupportedEnvironment` if the audit cannot run on this PySpark."""
    import pyspark

    if read_release() < OLDEST:
        raise UnsupportedEnvironment(
            f"Spark {OLDEST[0]}.{OLDEST[1]} or newer is needed, and this is Spark {pyspark.__version__}"
        )
    if read_release() < (4, 0) and find_spec("distutils") is None:
        raise UnsupportedEnvironment(
            f"Spark {pyspark.__version__} needs the module distutils, which Python 3.12 removed: "
            "use Python 3.11, or install setuptools"
        )


def get_java_versions(release: Release) -> range:
    """Returns the major versions of Java with which the audit can start a release of Spark."""
    if release < (4, 0):
        return range(11, 18)  # Its Arrow library cannot allocate memory on Java 21.
    return range(17, 22) if release < (4, 2) else range(17, 26)


def choose_delta_jar(release: Release, installed: str | None) -> tuple[str, str]:
    """Returns the name and version of Delta's JAR in Maven, given the version of `delta-spark` if it is installed."""
    if release < (4, 0):
        return "delta-spark_2.12", installed or "3.3.3"
    version = installed or "4.4.0"
    if parse_release(version) < (4, 1):
        return "delta-spark_2.13", version
    return f"delta-spark_{release[0]}.{release[1]}_2.13", version


def check_data_sources() -> None:
    """Raises `UnsupportedEnvironment` if this Spark cannot load a data source that is written in Python."""
    if read_release() < (4, 0):
        raise UnsupportedEnvironment(
            "the data source kafka_segments needs Spark 4.0 or newer, because Spark 3.5 has no Python data sources: "
            "run an audit and read its bronze tables instead"
        )


@contextmanager
def silence_query_log() -> Iterator[None]:
    """Inside the block, PySpark does not log the error of a query beside raising it, as it does since 4.0."""
    if read_release() < (4, 0):
        yield
        return
    from pyspark.logger import PySparkLogger

    loggers = map(PySparkLogger.getLogger, ("SQLQueryContextLogger", "DataFrameQueryContextLogger"))
    enabled = [logger for logger in loggers if not logger.disabled]
    for logger in enabled:
        logger.disabled = True
    try:
        yield
    finally:
        for logger in enabled:
            logger.disabled = False


def inherit_job_properties(spark: SparkSession, work: Callable[[], Result]) -> Callable[[], Result]:
    """Returns work for another thread, whose jobs get this thread's group, description, pool and tags."""
    from pyspark import inheritable_thread_target

    wrap = (
        inheritable_thread_target(spark) if read_release() >= (4, 0) else inheritable_thread_target
    )
    return cast("Callable[[], Result]", wrap(work))


def create_frame(spark: SparkSession, rows: pa.Table, ddl: str | None = None) -> DataFrame:
    """Does what `spark.createDataFrame` does with an Arrow table."""
    if read_release() >= (4, 0):
        return spark.createDataFrame(rows, ddl)
    import pandas as pd
    from pyspark.sql.pandas.types import from_arrow_schema

    schema = ddl or from_arrow_schema(rows.schema)
    if not rows.num_rows:
        # The limit tells Spark that there are no rows, so it starts no tasks for them.
        return spark.createDataFrame([], schema).limit(0)
    # With its own types, pandas would turn a column of integers that has a null into floats.
    columns = {name: pd.Series(rows[name].to_pylist(), dtype=object) for name in rows.column_names}
    return spark.createDataFrame(pd.DataFrame(columns), schema)


def collect_arrow(rows: DataFrame) -> pa.Table:
    """Does what `DataFrame.toArrow` does."""
    if read_release() >= (4, 0):
        return rows.toArrow()
    import pyarrow as pa
    from pyspark.sql import DataFrame
    from pyspark.sql.pandas.types import to_arrow_schema

    if not isinstance(rows, DataFrame):
        # Its `spark.sql` takes no DataFrames. Every use of a session collects rows early, so it is refused here.
        raise UnsupportedEnvironment(
            "the audit needs Spark 4.0 or newer for Spark Connect: on Spark 3.5, use a classic session"
        )
    batches = cast(Any, rows)._collect_as_arrow()  # This is what `toPandas` calls.
    return pa.Table.from_batches(batches, None if batches else to_arrow_schema(rows.schema))


def make_nullable(kind: DataType) -> DataType:
    """Returns a type in which every field and element may be null, as `StructType.toNullable` does."""
    from pyspark.sql.types import ArrayType, StructField, StructType

    if isinstance(kind, StructType):
        return StructType(
            [StructField(field.name, make_nullable(field.dataType)) for field in kind]
        )
    return ArrayType(make_nullable(kind.elementType)) if isinstance(kind, ArrayType) else kind


def repartition_by_id(rows: DataFrame, count: int, column: str) -> DataFrame:
    """Moves each row to the partition that a column of type `int` numbers.

    Before Spark 4.1 the number is hashed. Rows with one number still stay together, but a task may get several
    numbers or none.
    """
    if read_release() >= (4, 1):
        return rows.repartitionById(count, column)
    return rows.repartition(count, column)


def prepare_for_joins(rows: DataFrame) -> DataFrame:
    """Returns rows that, once kept, a query can join with themselves and with the tables that they were made of.

    On Spark 3.5 such a join fails with "conflicting references". So there the columns get new ids, and `coalesce`
    makes the rows forget their order and partitioning, without a shuffle.
    """
    if read_release() < (4, 0):
        rows = rows.toDF(*rows.columns).coalesce(_MAX_CHECKPOINT_PARTITIONS)
    return rows


def convert_schema(schema: StructType) -> pa.Schema:
    """Returns the Arrow schema of some columns, with timestamps in UTC. Only newer releases ask for the zone."""
    from pyspark.sql.pandas.types import to_arrow_schema

    if "timezone" in inspect.signature(to_arrow_schema).parameters:
        return to_arrow_schema(schema, timezone="UTC")
    return to_arrow_schema(schema)
