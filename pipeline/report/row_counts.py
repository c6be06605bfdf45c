"""Counts filtered rows of a stored table, for `show`, the overview and timelines. It needs no Spark."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

import pyarrow as pa

from pipeline.model.query import Span
from pipeline.tables.run_tables import RunTables
from schemas.table import Table


def count_rows(
    tables: RunTables,
    table: Table,
    keys: Sequence[str],
    *,
    only: Mapping[str, Collection[Any]],
    amount: str | None = None,
    nights: Collection[str] | None = None,
) -> Counter[Any]:
    """Counts by key: a value for one column, and a tuple for several. A row counts as its column `amount`, or as 1."""
    counts: Counter[Any] = Counter()
    if all(only.values()):
        columns = [*keys, *filter(None, [amount])]
        count = partial(_count_pieces, keys, amount)
        for share in tables.scan(table, Span.HISTORY, columns, only).aggregate(count, nights):
            counts.update(share)
    return counts


def _count_pieces(
    keys: Sequence[str], amount: str | None, pieces: Iterator[pa.Table]
) -> Counter[Any]:
    counts: Counter[Any] = Counter()
    for piece in pieces:
        total = (amount, "sum") if amount else ([], "count_all")
        groups = piece.group_by(keys, use_threads=False).aggregate([total])
        *values, totals = groups.to_pydict().values()
        counts.update(dict(zip(zip(*values) if values[1:] else values[0], totals)))
    return counts
