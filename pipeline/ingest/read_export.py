"""Reads one partition of an exported internal topic into bronze rows."""

from __future__ import annotations

import base64
from collections.abc import Iterator
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.ingest.chunk_rows import build_chunk_rows
from pipeline.ingest.entry import (
    Row,
    build_detail_batch,
    build_entry_batch,
    build_unreadable_row,
)
from pipeline.ingest.read_txn import build_matching_rows
from pipeline.ingest.segment_stats import SegmentStats
from pipeline.ingest.tasks import Task
from pipeline.inputs.exports import scan_export
from pipeline.storage.files import MARK
from pipeline.wire.arrays import DTYPES, BatchArrays, Chunk
from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics import group_offsets, txn_state
from pipeline.wire.internal_topics.keyed import Decoded
from schemas.codes import TXN_TOPIC

MAX_ROWS = 20_000_000
"""The limit for the records of one partition, which are sorted in memory."""
SLICE_ROWS = 100_000
"""The number of records that are decoded together."""


def read_export_rows(task: Task) -> Iterator[pa.RecordBatch]:
    """Yields the same rows that the partition's log would give, except for batch headers."""
    _, name, _, _, folder = task.path.split(MARK)
    topic, _, number = name.rpartition("-")
    stats = SegmentStats(task.topic, 0)
    unreadable: list[Row] = []
    try:
        table = _read_partition(folder, topic, int(number))
        if table.num_rows:
            headers = _build_headers(table)
            stats.add(headers)
            stats.size = int(headers.size_bytes.sum())
            chunk = Chunk(headers, b"", 0)
            for start in range(0, len(table), SLICE_ROWS):
                piece = table.slice(start, SLICE_ROWS)
                indices = headers.position[start : start + SLICE_ROWS]
                if task.topic == TXN_TOPIC:
                    keys, values = (
                        piece[name].cast(pa.large_binary()).combine_chunks()
                        for name in ("key", "value")
                    )
                    columns, matched = build_matching_rows(chunk, indices, keys, values)
                    if len(matched):
                        yield build_entry_batch(
                            task, "txn_state", stats.formats.note_values(columns)
                        )
                    indices = np.setdiff1d(indices, matched, assume_unique=True)
                records, failures = _decode_records(
                    task, piece.take(indices - start), indices.tolist()
                )
                unreadable += failures
                yield from build_chunk_rows(task, chunk, stats.formats, records)[0]
    except (pa.ArrowException, OSError, ValueError, TypeError) as error:
        why = str(error) if isinstance(error, WireError) else "cannot be read as an export"
        unreadable.append(build_unreadable_row(task.name, "io", why))
    yield build_detail_batch(task, "scan", [stats.row(task.name, task.base_offset)])
    if unreadable:
        yield build_detail_batch(task, "unreadable", unreadable)


def _read_partition(folder: str, topic: str, number: int) -> pa.Table:
    """Returns the records of a partition, sorted by offset and without the duplicates that an export may hold."""
    pieces, count = [], 0
    for piece in scan_export(folder, ["key", "value", "offset", "timestamp"], (topic, number)):
        pieces.append(piece)
        count += piece.num_rows
        if count > MAX_ROWS:
            raise WireError(f"more than {MAX_ROWS} records in one partition", "too_large")
    table = pa.concat_tables(pieces).sort_by("offset")
    offsets = table.column("offset").to_numpy()
    is_first = np.ones(len(offsets), np.bool_)
    is_first[1:] = offsets[1:] != offsets[:-1]
    return _decode_base64_columns(table.filter(pa.array(is_first)))


def _decode_base64_columns(table: pa.Table) -> pa.Table:
    """Converts keys and values from base64, as `base64(key)` in SQL and JSON tools write them, to bytes.

    Raises:
        WireError: The text is not base64. `CAST(value AS STRING)` destroys binary values.
    """
    for name in ("key", "value"):
        column = table.column(name)
        if not pa.types.is_string(column.type) and not pa.types.is_large_string(column.type):
            continue
        try:
            raw = [
                None if text is None else base64.b64decode(text, validate=True)
                for text in column.to_pylist()
            ]
        except ValueError:
            raise WireError(
                f"{name} is text and not base64: export it as binary, or as base64({name})",
                "bad_record",
            ) from None
        table = table.set_column(table.column_names.index(name), name, pa.array(raw, pa.binary()))
    return table


def _build_headers(table: pa.Table) -> BatchArrays:
    """Builds a header for each record as if it were a batch. Fields that an export lacks are -1 or 0."""
    count = table.num_rows
    columns = {name: np.full(count, -1, kind) for name, kind in DTYPES.items()}
    for name in ("attributes", "codec", "crc", "timestamp_type"):
        columns[name] = np.zeros(count, DTYPES[name])
    for name in ("is_transactional", "is_control"):
        columns[name] = np.zeros(count, np.bool_)
    offsets = table.column("offset").to_numpy().astype(np.int64)
    sizes = [
        pc.fill_null(pc.binary_length(table.column(name).cast(pa.large_binary())), 0).to_numpy()
        for name in ("key", "value")
    ]
    times = table.column("timestamp").cast(pa.timestamp("ms", "UTC"), safe=False).cast(pa.int64())
    columns |= {
        "position": np.arange(count, dtype=np.int64),
        "size_bytes": (sizes[0] + sizes[1]).astype(np.int32),
        "base_offset": offsets,
        "last_offset": offsets,
        "magic": np.full(count, 2, np.int8),
        "records_count": np.ones(count, np.int32),
        "max_timestamp_ms": pc.fill_null(times, -1).to_numpy(),
    }
    return BatchArrays(**columns)


def _decode_records(
    task: Task, table: pa.Table, indices: list[int]
) -> tuple[Decoded[Any], list[Row]]:
    """Returns the decoded records, and a row of `bronze.unreadable` for each of the others."""
    decode = txn_state.decode if task.topic == TXN_TOPIC else group_offsets.decode
    records: Decoded[Any] = Decoded([], [], [], [])
    unreadable = []
    columns = (table[name].to_pylist() for name in ("offset", "key", "value"))
    for index, offset, key, value in zip(indices, *columns, strict=True):
        try:
            records.entries.append(decode(key, value))
            records.batch_index.append(index)
            records.offset.append(offset)
        except (WireError, TypeError) as error:
            why = f"record at offset {offset}: {error}"
            unreadable.append(build_unreadable_row(task.name, "bad_record", why, position=index))
    return records, unreadable
