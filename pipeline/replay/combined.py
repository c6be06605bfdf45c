"""Numbers rows by their combination of values.

A single integer for each row sorts about ten times as fast as a row of several values.
"""

from typing import NamedTuple

import numpy as np

from pipeline.replay.columns import Longs, Mask

_RANGE_PER_ROW = 4
_FEW_ROWS = 100
"""To search for so many values costs less than to set up a table."""


class Combined(NamedTuple):
    """The distinct combinations of values, in ascending order.

    Attributes:
        first_values: The distinct values of the first column.
        levels: For each further column, its distinct values and the distinct keys of the columns up to it.
        first: The first row of each combination.
        number: The number of each row's combination.
        counts: The row count of each combination.
    """

    first_values: Longs
    levels: tuple[tuple[Longs, Longs], ...]
    first: Longs
    number: Longs
    counts: Longs

    def find(self, *columns: Longs) -> Longs:
        """Returns the number of the combination in each row of other columns, or -1."""
        number, is_present = _find_ranks(self.first_values, columns[0])
        for (values, keys), column in zip(self.levels, columns[1:], strict=True):
            rank, is_value = _find_ranks(values, column)
            number, is_key = _find_ranks(keys, number * len(values) + rank)
            is_present &= is_value & is_key
        return np.where(is_present, number, -1)


def number_combinations(*columns: Longs) -> Combined:
    """Numbers the rows of equally long columns."""
    first_values, number = rank_values(columns[0])
    levels = []
    for column in columns[1:]:
        values, rank = rank_values(column)
        # A key is at most the square of the row count, so it cannot overflow.
        keys, number = rank_values(number * len(values) + rank)
        levels.append((values, keys))
    counts = np.bincount(number)
    first = np.empty(len(counts), np.int64)
    first[number[::-1]] = np.arange(len(number))[::-1]
    return Combined(first_values, tuple(levels), first, number, counts)


def rank_values(column: Longs) -> tuple[Longs, Longs]:
    """Returns the distinct values in ascending order, and the position of each row's value among them."""
    if not _is_dense(column, len(column)):
        return np.unique(column, return_inverse=True)
    lowest = column.min()
    is_present = np.bincount(column - lowest) > 0
    return is_present.nonzero()[0] + lowest, (is_present.cumsum() - 1)[column - lowest]


def find_rows(column: Longs, wanted: Longs) -> Longs:
    """Returns for each wanted value the first row of a column that has it, or -1."""
    if not len(column):
        return np.full(len(wanted), -1)
    order = column.argsort(kind="stable")
    rows = order.take(column[order].searchsorted(wanted), mode="clip")
    found: Longs = np.where(column[rows] == wanted, rows, -1)
    return found


def sort_rows(column: Longs) -> Longs:
    """Returns the row numbers in the order of the values. Rows with equal values keep their order."""
    if len(column) and int(column.max()) - int(column.min()) < 1 << 16:
        # NumPy sorts such short numbers by their digits, which is several times as fast.
        return np.argsort((column - column.min()).astype(np.uint16), kind="stable")
    return np.argsort(column, kind="stable")


def _is_dense(values: Longs, row_count: int) -> bool:
    """Whether values lie so close together, as epochs do, that a table of their range costs less than sorting rows."""
    return len(values) > 0 and int(values.max()) - int(values.min()) < _RANGE_PER_ROW * row_count


def _find_ranks(values: Longs, wanted: Longs) -> tuple[Longs, Mask]:
    """Returns the position of each wanted value among ascending values, and whether it is there."""
    if not len(values):
        return np.zeros(len(wanted), np.int64), np.zeros(len(wanted), np.bool_)
    if int(values[-1]) - int(values[0]) < _RANGE_PER_ROW * (len(wanted) - _FEW_ROWS):
        table = np.zeros(values[-1] - values[0] + 1, np.int64)
        table[values - values[0]] = np.arange(len(values))
        ranks = table[wanted.clip(values[0], values[-1]) - values[0]]
    else:
        ranks = values.searchsorted(wanted)
        ranks[ranks == len(values)] = 0
    return ranks, values[ranks] == wanted
