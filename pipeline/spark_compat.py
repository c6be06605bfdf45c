"""What differs between the supported releases of Spark, 4.1 to 4.3.

The set-up imports this module before anything is installed, so PySpark is imported only inside the functions.
"""

from __future__ import annotations

import inspect
import re
import warnings
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from pipeline.model.errors import UnsupportedEnvironment

if TYPE_CHECKING:
    import pyarrow as pa
    from pyspark.sql.types import StructType

type Release = tuple[int, ...]
"""The major and the minor version."""

OLDEST = (4, 1)
NEWEST = (4, 3)

PARAMETER_SETTINGS = {"spark.sql.legacy.parameterSubstitution.constantsOnly": "true"}
"""They make Spark bind `:name` after parsing. With Delta's parser it would stay unbound."""


def parse_release(version: str) -> Release:
    """Returns the release of a version, also of a vendor's version such as `4.1.1-amzn-0`."""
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


def silence_pandas_warning() -> None:
    """PySpark warns of pandas 3 in `mapInArrow` and in Spark Connect, although the audit passes only Arrow there."""
    warnings.filterwarnings(
        "ignore",
        "PySpark does not yet fully support pandas",
        FutureWarning,
        r"pyspark\.(sql\.pandas\.functions|sql\.connect\.utils|testing\.utils)",
    )


def get_java_version(release: Release) -> int:
    """Returns the major version of Java with which the audit starts a release of Spark: the newest that it runs on."""
    return 21 if release < (4, 2) else 25


def choose_delta_jar(release: Release, installed: str | None) -> tuple[str, str]:
    """Returns the name and version of Delta's JAR in Maven, given the version of `delta-spark` if it is installed."""
    newest = "4.4.1" if release < (4, 3) else "4.5.0"
    return f"delta-spark_{release[0]}.{release[1]}_2.13", installed or newest


@contextmanager
def silence_query_log() -> Iterator[None]:
    """Inside the block, PySpark does not log the error of a query beside raising it."""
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


def convert_schema(schema: StructType) -> pa.Schema:
    """Returns the Arrow schema of some columns, with timestamps in UTC. Spark 4.1 takes no zone, and assumes UTC."""
    from pyspark.sql.pandas.types import to_arrow_schema

    if "timezone" in inspect.signature(to_arrow_schema).parameters:
        return to_arrow_schema(schema, timezone="UTC")
    return to_arrow_schema(schema)
