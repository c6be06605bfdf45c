"""Rows as NumPy arrays, which become Arrow rows only together with those of other partitions.

A cluster has tens of thousands of partitions, and most hold little. To convert one column costs the same for ten rows
as for a thousand, and more than the rules take for it. So the replay of a partition works on `Columns` and yields
`ArrayRows`, and `build_batches` converts the rows of many partitions at once.

Tests: `tests/silver/test_array_rows.py`.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from pipeline.replay.columns import Longs, Mask
from pipeline.replay.markers.intervals import NONE
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.arrow_arrays import build_batch, to_longs, to_nullable
from pipeline.storage.parquet import TableRows
from schemas.table import Table

Columns = dict[str, NDArray[Any]]
"""Equally long arrays by name. Null is `NONE` in an array of numbers or flags, and None in an array of objects."""

_ROWS_AT_ONCE = 1 << 15
"""Rows that are converted at a time. A busy partition has millions."""
_PARTS_AT_ONCE = 1024
_NEVER_NULL = "producer_id"
"""A damaged record can hold any number in this column, including `NONE`."""


class ArrayRows(NamedTuple):
    """Rows of a table. Further columns are ignored, and missing ones are null.

    Attributes:
        constants: The columns that have one value for all these rows, such as the topic.
    """

    table: Table
    columns: Columns
    constants: Mapping[str, Any] = {}


def to_columns(rows: pa.Table, names: Iterable[str] | None = None) -> Columns:
    """Takes Arrow rows of numbers, flags and strings, and returns all their columns, or some."""
    return {name: _to_array(rows[name]) for name in names or rows.column_names}


def _to_array(column: pa.ChunkedArray) -> NDArray[Any]:
    if pa.types.is_string(column.type) or pa.types.is_large_string(column.type):
        return np.asarray(column.to_numpy(zero_copy_only=False), object)
    return to_longs(column, NONE)


def count_rows(columns: Columns) -> int:
    return len(next(iter(columns.values())))


def take_rows(columns: Columns, rows: Longs | Mask | slice) -> Columns:
    return {name: values[rows] for name, values in columns.items()}


def take_or_null(values: NDArray[Any], rows: Longs) -> NDArray[Any]:
    """Returns the values of some rows of a column. The row -1 gives null."""
    return np.concatenate((values, _make_nulls(1, values)))[rows]


def _make_nulls(count: int, like: NDArray[Any]) -> NDArray[Any]:
    return np.full(count, None if like.dtype == object else NONE)


def build_batches(made: Iterable[TableRows | ArrayRows]) -> Iterator[TableRows]:
    """Takes the results of replays, and yields them as Arrow rows. It keeps the order of each table's `ArrayRows`."""
    waiting: dict[str, list[ArrayRows]] = defaultdict(list)
    row_counts: Counter[str] = Counter()
    for rows in made:
        if not isinstance(rows, ArrayRows):
            yield rows
            continue
        name = rows.table.name
        for part in _cut(rows):
            waiting[name].append(part)
            row_counts[name] += count_rows(part.columns)
            if row_counts[name] >= _ROWS_AT_ONCE or len(waiting[name]) >= _PARTS_AT_ONCE:
                del row_counts[name]
                yield _convert(waiting.pop(name))
    yield from map(_convert, waiting.values())


def _cut(rows: ArrayRows) -> list[ArrayRows]:
    """Returns parts of at most `_ROWS_AT_ONCE` rows. None of them is empty."""
    count = count_rows(rows.columns)
    if 0 < count <= _ROWS_AT_ONCE:
        return [rows]
    return [
        rows._replace(columns=take_rows(rows.columns, slice(start, start + _ROWS_AT_ONCE)))
        for start in range(0, count, _ROWS_AT_ONCE)
    ]


def _convert(parts: Sequence[ArrayRows]) -> TableRows:
    """Takes rows of one table that have the same names of constants, and returns them as one batch."""
    table, _, constants = parts[0]
    schema = build_arrow_schema(table)
    counts = [count_rows(part.columns) for part in parts]
    part_of_row = np.repeat(np.arange(len(parts)), counts)
    arrays = {}
    for field in schema:
        if field.name in constants:
            values = [part.constants[field.name] for part in parts]
            arrays[field.name] = pa.array(values, field.type).take(part_of_row)
            continue
        pieces = [part.columns.get(field.name) for part in parts]
        if (example := next((piece for piece in pieces if piece is not None), None)) is not None:
            filled = [
                _make_nulls(count, example) if piece is None else piece
                for piece, count in zip(pieces, counts, strict=True)
            ]
            arrays[field.name] = to_arrow_array(np.concatenate(filled), field)
    return table, build_batch(schema, arrays, len(part_of_row))


def to_arrow_array(values: NDArray[Any], field: pa.Field) -> pa.Array:
    """Takes one of some `Columns`, and returns it with the type of a field."""
    if values.dtype == object or field.name == _NEVER_NULL:
        return pa.array(values, field.type)
    return to_nullable(values, values == NONE).cast(field.type)
