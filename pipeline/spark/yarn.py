"""In cluster mode, YARN ends a driver that has not started Spark within a certain time."""

import time
from typing import Any

from pipeline.spark.options import is_submitted

WAIT_TIME = "spark.yarn.am.waitTime"
_DEFAULT_WAIT_TIME = "100s"
_START_S = 40
"""The part of that time which is left for the start of Python and of Spark."""
_BEGAN = time.monotonic()


def limit_wait(wait_s: float) -> float:
    """Returns how much of a wait this process can afford before it starts Spark."""
    if wait_s <= 0 or not is_submitted() or (limit_s := _read_limit_s()) is None:
        return wait_s
    left_s = limit_s - _START_S - (time.monotonic() - _BEGAN)
    return min(wait_s, max(left_s, 0.0))


def _read_limit_s() -> float | None:
    from pyspark import SparkConf, SparkContext

    if SparkContext._active_spark_context is not None:
        return None
    SparkContext._ensure_initialized()
    conf = SparkConf()
    if (conf.get("spark.master"), conf.get("spark.submit.deployMode")) != ("yarn", "cluster"):
        return None
    settings: Any = conf._jconf
    return float(settings.getTimeAsMs(WAIT_TIME, _DEFAULT_WAIT_TIME)) / 1000
