"""Columns of a table as NumPy arrays."""

from collections.abc import Iterable
from itertools import pairwise
from typing import Any

import numpy as np

Longs = np.ndarray[Any, np.dtype[np.int64]]
Mask = np.ndarray[Any, np.dtype[np.bool_]]
UNSET = -1
"""Stands for null, as in Kafka's own fields."""

LOW = np.iinfo(np.int64).min
"""Stands for null where the highest counts."""
HIGH = np.iinfo(np.int64).max
"""Stands for null where the lowest counts."""


def group_row_numbers(*keys: Longs) -> list[Longs]:
    """Returns the row numbers of each different key, in the order of the keys."""
    if not len(keys[0]):
        return []
    order = np.lexsort(keys[::-1])
    is_last = np.zeros(len(order) - 1, np.bool_)
    for key in keys:
        in_order = key[order]
        is_last |= in_order[1:] != in_order[:-1]
    starts = (is_last.nonzero()[0] + 1).tolist()
    return [order[start:end] for start, end in pairwise([0, *starts, len(order)])]


def is_one_of(column: np.ndarray[Any, Any], values: Iterable[object]) -> Mask:
    """Does what `np.isin` does for a few values, without its fixed cost of 20 microseconds."""
    is_found = np.zeros(len(column), np.bool_)
    for value in values:
        is_found |= column == value
    return is_found
