"""Checks that the Spark at hand is one that the audit runs on."""

from __future__ import annotations

import re

import pyspark

from pipeline.model.errors import UnsupportedEnvironment
from pipeline.spark.options import find_spark_home

OLDEST = (4, 0)
"""Python data sources and `DataFrame.toArrow` came with Spark 4.0."""


def check_pyspark() -> None:
    """Raises `UnsupportedEnvironment` if PySpark is older than `OLDEST`."""
    if _parse_release(pyspark.__version__) < OLDEST:
        raise UnsupportedEnvironment(
            f"Spark {OLDEST[0]}.{OLDEST[1]} or newer is needed, and this is Spark {pyspark.__version__}"
        )


def check_spark_home() -> None:
    """Refuse to start a JVM of another release than PySpark, which would fail in the middle of the run.

    Raises:
        UnsupportedEnvironment: SPARK_HOME holds no Spark, or another release.
    """
    home = find_spark_home()
    if not (home / "bin" / "spark-submit").is_file():
        raise UnsupportedEnvironment(
            f"SPARK_HOME ({home}) holds no bin/spark-submit; correct it, or unset it to use the installed PySpark"
        )
    for jar in home.glob("jars/spark-core_*-*.jar"):
        version = jar.stem.split("-", 2)[2]
        if _parse_release(version) != _parse_release(pyspark.__version__):
            can_submit = _parse_release(version) >= OLDEST
            raise UnsupportedEnvironment(
                f"SPARK_HOME ({home}) is Spark {version}, but PySpark is {pyspark.__version__}; unset SPARK_HOME"
                + (", or start jobs/main.py with that Spark's spark-submit" if can_submit else "")
            )


def _parse_release(version: str) -> tuple[int, ...]:
    """Major and minor version, also of a vendor's version such as `4.0.1-amzn-0`."""
    return tuple(map(int, re.findall(r"\d+", version)[:2]))
