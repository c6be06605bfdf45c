"""Fits the SQL settings of a session to an audit. They can be changed while Spark runs, in any kind of session."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyspark.sql import SparkSession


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
