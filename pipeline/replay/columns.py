"""Columns of a table as NumPy arrays."""

from __future__ import annotations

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
    change = np.zeros(len(order), np.bool_)
    for key in keys:
        change[1:] |= key[order][1:] != key[order][:-1]
    return [np.asarray(rows, np.int64) for rows in np.split(order, np.flatnonzero(change))]
