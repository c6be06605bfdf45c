"""Numbers rows by their combination of values.

A single integer for each row sorts about ten times as fast as a row of several values.
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from pipeline.replay.columns import Longs, Mask


class Combined(NamedTuple):
    """The distinct combinations of values, in ascending order.

    Attributes:
        levels: For each column, its distinct values and the distinct keys of the columns up to it.
        first: The first row of each combination.
        number: The number of each row's combination.
        counts: The row count of each combination.
    """

    levels: tuple[tuple[Longs, Longs], ...]
    first: Longs
    number: Longs
    counts: Longs

    def find(self, *columns: Longs) -> Longs:
        """Returns the number of the combination in each row of other columns, or -1."""
        number = np.zeros(len(columns[0]), np.int64)
        is_present = np.ones(len(number), np.bool_)
        for (values, keys), column in zip(self.levels, columns, strict=True):
            rank, is_value = _find_ranks(values, column)
            number, is_key = _find_ranks(keys, number * len(values) + rank)
            is_present &= is_value & is_key
        return np.where(is_present, number, -1)


def number_combinations(*columns: Longs) -> Combined:
    """Numbers the rows of equally long columns."""
    number = np.zeros(len(columns[0]), np.int64)
    levels = []
    for column in columns:
        values, rank = np.unique(column, return_inverse=True)
        # A key is at most the square of the row count, so it cannot overflow.
        keys, number = np.unique(number * len(values) + rank, return_inverse=True)
        levels.append((values, keys))
    _, first, counts = np.unique(number, return_index=True, return_counts=True)
    return Combined(tuple(levels), first, number, counts)


def _find_ranks(values: Longs, wanted: Longs) -> tuple[Longs, Mask]:
    """Returns the position of each wanted value among ascending values, and whether it is there."""
    if not len(values):
        return np.zeros(len(wanted), np.int64), np.zeros(len(wanted), np.bool_)
    ranks = np.searchsorted(values, wanted)
    ranks[ranks == len(values)] = 0
    return ranks, values[ranks] == wanted
