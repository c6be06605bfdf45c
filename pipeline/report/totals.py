"""Counts or sums the rows of a table by some of its columns. For a large table, tasks do the work."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from functools import partial
from typing import Any

import pyarrow as pa

from pipeline.storage import stored
from schemas.table import Table

Measure = tuple[str, str] | None
"""A column with `sum`, or with `count` to count its values that are not null. None counts rows."""


def read_totals(
    table: Table,
    output: str,
    run_id: str,
    keys: Sequence[str],
    measure: Measure = None,
    /,
    **only: Collection[Any],
) -> Counter[Any]:
    """Returns the total of the matching rows by key: a value for one key column, and a tuple for several."""
    totals: Counter[Any] = Counter()
    if all(only.values()):
        add_up, columns = partial(_add_up, keys, measure), [*keys, measure[0]] if measure else keys
        for share in stored.aggregate(add_up, table, output, run_id, columns, only):
            totals.update(share)
    return totals


def _add_up(keys: Sequence[str], measure: Measure, pieces: Iterator[pa.Table]) -> Counter[Any]:
    totals: Counter[Any] = Counter()
    for piece in pieces:
        groups = piece.group_by(keys).aggregate([measure or ([], "count_all")])
        *columns, amounts = groups.to_pydict().values()
        totals.update(dict(zip(zip(*columns) if keys[1:] else columns[0], amounts)))
    return totals
