"""Unites any number of DataFrames."""

from collections.abc import Sequence

from pyspark.sql import DataFrame


def unite(frames: Sequence[DataFrame]) -> DataFrame:
    """Goes by the names of the columns, and fills missing ones with null.

    The unions form a balanced tree, because Spark Connect cannot send a plan that is about 50 steps deep.
    """
    if len(frames) <= 1:
        return frames[0]
    middle = len(frames) // 2
    return unite(frames[:middle]).unionByName(unite(frames[middle:]), allowMissingColumns=True)
