"""Converts between Arrow columns and arrays of numbers.

These run for each column of each of many thousand small partitions, where every call into Arrow counts.
"""

from collections.abc import Mapping
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from pipeline.replay.columns import Longs, Mask


def to_longs(column: pa.Array | pa.ChunkedArray, null: int) -> Longs:
    """A column of integers or booleans as int64, with `null` in place of nulls."""
    if column.null_count == len(column):
        return np.full(len(column), null, np.int64)
    if not column.null_count:
        return np.asarray(column.to_numpy(zero_copy_only=False), np.int64)
    if isinstance(column, pa.ChunkedArray):
        column = column.chunk(0) if column.num_chunks == 1 else column.combine_chunks()
    # `cast` and `fill_null` would take five times as long for a short column.
    validity, data = column.buffers()
    numbers = pa.Array.from_buffers(column.type, len(column), [None, data], 0, column.offset)
    is_valid = pa.Array.from_buffers(pa.bool_(), len(column), [None, validity], 0, column.offset)
    values = numbers.to_numpy(zero_copy_only=False)
    return np.where(is_valid.to_numpy(zero_copy_only=False), values, np.int64(null))


def to_nullable(values: NDArray[np.integer[Any]], is_null: NDArray[np.bool_]) -> pa.Array:
    """Does what `pa.array` does with a mask, which it would convert one bit at a time."""
    array = pa.array(values)
    validity = pa.py_buffer(np.packbits(~is_null, bitorder="little"))
    return pa.Array.from_buffers(array.type, len(array), [validity, array.buffers()[1]])


def build_batch(schema: pa.Schema, columns: Mapping[str, Any], row_count: int) -> pa.RecordBatch:
    """Rows in a schema, from Arrow arrays, NumPy arrays or sequences by name; other columns are null."""
    arrays = []
    for name, data_type in zip(schema.names, schema.types, strict=True):
        column = columns.get(name)
        if column is None:
            column = pa.nulls(row_count, data_type)
        elif isinstance(column, pa.ChunkedArray):
            column = column.chunk(0) if column.num_chunks == 1 else column.combine_chunks()
        elif not isinstance(column, pa.Array):
            column = pa.array(column, data_type)
        arrays.append(column if column.type == data_type else column.cast(data_type))
    return pa.RecordBatch.from_arrays(arrays, schema=schema)


def to_list(column: pa.Array) -> list[Any]:
    """Does what `to_pylist` does for integers, booleans and strings, several times as fast."""
    if not column.null_count or not pa.types.is_integer(column.type):
        return list(column.to_numpy(zero_copy_only=False).tolist())
    values = to_longs(column, 0).astype(object)
    values[column.is_null().to_numpy(zero_copy_only=False)] = None
    return list(values.tolist())


def to_batch(rows: pa.Table) -> pa.RecordBatch:
    """Returns a table, which may be empty, as one batch."""
    return build_batch(rows.schema, dict(zip(rows.column_names, rows.columns)), len(rows))


def has_value(texts: pa.Array, *values: str) -> Mask:
    """Returns which rows hold one of some values."""
    is_in = pc.is_in(texts, pa.array(list(map(str, values)), pa.string()))
    return np.asarray(is_in.to_numpy(zero_copy_only=False), np.bool_)
