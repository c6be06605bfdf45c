"""Brings together the rows of several tables that have the same key, so that a plain function can judge them.

Large tables are shuffled by Spark, and only the results reach the driver. Small tables cost no Spark job.
"""

from __future__ import annotations

import heapq
import zlib
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import groupby
from operator import itemgetter
from types import MappingProxyType
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.replay.columns import group_row_numbers
from pipeline.storage import workers
from pipeline.storage.workers import Result
from schemas.table import Table

Pack = tuple[int, pa.Table]
"""The number of a side, and some of its rows."""
ShareReader = Callable[[], Iterable[pa.Table]]
_PYTHON_ROWS = 4096
"""How many rows are converted to Python objects at a time."""


class Query(NamedTuple):
    """Some rows and columns of a bronze or silver table.

    Attributes:
        where: A condition on the columns. As in SQL, a comparison with null drops the row.
        only: The wanted values of any columns. If a collection is empty, nothing is read.
        prepare: Converts each piece in the task that reads it. It should leave as few rows as it can.
    """

    table: Table
    columns: Sequence[str]
    where: pc.Expression | None = None
    only: Mapping[str, Collection[Any]] = MappingProxyType({})
    prepare: Callable[[pa.Table], pa.Table] = lambda piece: piece


def join_sides(
    function: Callable[..., Iterable[Result]],
    key: Sequence[str],
    sides: Sequence[tuple[Query, Sequence[ShareReader]]],
) -> list[Result]:
    """Carries out `Facts.join` for sides with the readers of their shares."""
    shares = [
        (number, side.prepare, read)
        for number, (side, readers) in enumerate(sides)
        for read in readers
    ]
    divide = partial(_divide_by_key, key, len(shares))
    combine = partial(_call_for_each_key, function, key, len(sides))
    is_large = any(workers.is_distributed(readers) for _, readers in sides)
    return workers.run_shuffle(divide, shares, combine, in_spark=is_large)


def _divide_by_key(
    key: Sequence[str],
    bucket_count: int,
    share: tuple[int, Callable[[pa.Table], pa.Table], ShareReader],
) -> Iterator[tuple[int, Pack]]:
    side_number, prepare, read = share
    if pieces := [piece for piece in map(prepare, read()) if len(piece)]:
        rows = pa.concat_tables(pieces).combine_chunks()
        hashes = np.zeros(len(rows), np.int64)
        for name in key:
            column = rows[name].combine_chunks().dictionary_encode()
            checksums = [zlib.crc32(str(value).encode()) for value in column.dictionary.to_pylist()]
            hashes += np.array(checksums)[column.indices.to_numpy()]
        buckets = hashes % bucket_count
        for row_numbers in group_row_numbers(buckets):
            yield int(buckets[row_numbers[0]]), (side_number, rows.take(row_numbers))


def _call_for_each_key(
    function: Callable[..., Iterable[Result]],
    key: Sequence[str],
    side_count: int,
    packs: list[Pack],
) -> Iterator[Result]:
    get_key = itemgetter(*key)

    def read_sorted(side_number: int) -> Iterator[tuple[Any, int, dict[str, Any]]]:
        if pieces := [rows for number, rows in packs if number == side_number]:
            rows = pa.concat_tables(pieces).sort_by([(name, "ascending") for name in key])
            for batch in rows.to_batches(_PYTHON_ROWS):
                yield from ((get_key(row), side_number, row) for row in batch.to_pylist())

    merged = heapq.merge(*map(read_sorted, range(side_count)), key=itemgetter(0))
    for _, group in groupby(merged, itemgetter(0)):
        rows_by_side: list[list[dict[str, Any]]] = [[] for _ in range(side_count)]
        for _, side_number, row in group:
            rows_by_side[side_number].append(row)
        yield from function(*rows_by_side)
