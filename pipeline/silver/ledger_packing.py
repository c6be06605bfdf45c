"""Packs many rows into one, so that Spark moves them between tasks without looking at each."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise

import numpy as np
import pyarrow as pa

from pipeline.replay.columns import Longs
from pipeline.replay.combined import sort_rows

PACKED = "size_bytes int, packed binary"
"""A compressed Arrow batch, and its size before the compression. Most of its bytes are names that repeat."""
_CODEC = "lz4"
_MAX_ROWS = 1 << 13


def pack_by_number(rows: pa.RecordBatch, numbers: Longs) -> Iterator[tuple[int, int, bytes]]:
    """Takes a small number for each row. Yields each number with `PACKED` values that hold its rows."""
    rows = rows.take(sort_rows(numbers))
    for number, (start, end) in enumerate(pairwise([0, *np.cumsum(np.bincount(numbers)).tolist()])):
        for first in range(start, end, _MAX_ROWS):
            content = rows[first : min(first + _MAX_ROWS, end)].serialize()
            yield number, content.size, pa.compress(content, _CODEC, asbytes=True)


def unpack(rows: pa.Table, schema: pa.Schema) -> pa.Table:
    """Returns what some `PACKED` rows hold."""
    batches = (
        pa.ipc.read_record_batch(pa.decompress(packed.as_buffer(), size.as_py(), _CODEC), schema)
        for size, packed in zip(rows["size_bytes"], rows["packed"], strict=True)
    )
    return pa.Table.from_batches(batches, schema)
