"""Reads one partition of an exported internal topic into bronze rows."""

import base64
from collections.abc import Iterator

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.bronze.ingest.chunk_rows import build_chunk_rows
from pipeline.bronze.ingest.entry import (
    Entries,
    build_entry_batch,
    build_unreadable_row,
    list_details,
    to_entry_batch,
)
from pipeline.bronze.ingest.record_rows import build_matching_rows
from pipeline.bronze.ingest.segment_stats import SegmentStats
from pipeline.bronze.ingest.tasks import Task
from pipeline.bronze.inputs.exports import scan_partition
from pipeline.storage import failed_reads
from pipeline.storage.places import ExportPlace
from pipeline.wire.arrays import BatchArrays, from_batches
from pipeline.wire.batch import Batch, Damage, is_not_judged
from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics import group_offsets, txn_state
from schemas.codes import TXN_TOPIC

MAX_ROWS = 20_000_000
"""The limit for the records of one partition, which are sorted in memory."""
SLICE_ROWS = 100_000
"""The number of records that are decoded together."""


def read_export_rows(task: Task) -> Iterator[Entries]:
    """Yields the same rows that the partition's log would give, except for batch headers."""
    place = ExportPlace.decode(task.path)
    stats = SegmentStats(task.topic, 0)
    damages: list[Damage] = []
    try:
        table = _read_partition(place.folder, place.topic, place.partition)
        if table.num_rows:
            yield from _build_rows(task, table, stats, damages)
    except WireError as error:
        failed_reads.note_tree(place.folder)
        reason = error.reason if is_not_judged(error.reason) else "io"
        damages.append(Damage(0, 0, reason, str(error)))
    except pa.ArrowException, OSError, ValueError, TypeError:
        failed_reads.note_tree(place.folder)
        damages.append(Damage(0, 0, "io", "cannot be read as an export"))
    yield list_details(task, "scan", [stats.row(task.name, task.base_offset)])
    if damages:
        rows = [
            build_unreadable_row(task.name, damage.reason, damage.detail, position=damage.position)
            for damage in damages
        ]
        yield list_details(task, "unreadable", rows)


def decode_records(topic: str, records: pa.Table) -> tuple[list[pa.RecordBatch], list[Damage]]:
    """Decodes rows with `key`, `value`, `offset` and `timestamp`, in any order. A `position` is the number of a row."""
    task = Task("", topic, "log", base_offset=0, replica_id=0, segment_id=0, topic=topic, size=0)
    damages: list[Damage] = []
    entries = _build_rows(task, _convert_payloads(records), SegmentStats(topic, 0), damages)
    return list(map(to_entry_batch, entries)), damages


def _build_rows(
    task: Task, table: pa.Table, stats: SegmentStats, damages: list[Damage]
) -> Iterator[Entries]:
    """Yields the rows of the records, and adds those that cannot be decoded to `damages`."""
    chunk = stats.add_without_bytes(_build_headers(table))
    decode = txn_state.decode if task.topic == TXN_TOPIC else group_offsets.decode
    for start in range(0, len(table), SLICE_ROWS):
        piece = table.slice(start, SLICE_ROWS)
        indices = chunk.arrays.position[start : start + SLICE_ROWS]
        if task.topic == TXN_TOPIC:
            keys, values = (piece[name].combine_chunks() for name in ("key", "value"))
            columns, matched = build_matching_rows(chunk, indices, keys, values)
            if len(matched):
                yield build_entry_batch(task, "txn_state", stats.formats.note_values(columns))
            indices = np.setdiff1d(indices, matched, assume_unique=True)
        others = piece.select(["offset", "key", "value"]).take(indices - start).to_pydict()
        records = []
        for index, offset, key, value in zip(indices.tolist(), *others.values()):
            try:
                records.append((index, offset, decode(key, value)))
            except WireError as error:
                damage = Damage(index, 0, error.reason, f"record at offset {offset}: {error}")
                damages.append(damage)
                stats.add_undecoded_record(damage)
        yield from build_chunk_rows(task, chunk, stats.formats, records)[0]


def _read_partition(folder: str, topic: str, number: int) -> pa.Table:
    """Returns the records of a partition, sorted by offset and without the duplicates that an export may hold."""
    pieces = []
    count = 0
    for piece in scan_partition(folder, ["key", "value", "offset", "timestamp"], topic, number):
        pieces.append(piece)
        count += piece.num_rows
        if count > MAX_ROWS:
            raise WireError(f"more than {MAX_ROWS:,} records in one partition", "too_large")
    table = pa.concat_tables(pieces).sort_by("offset")
    offsets = table.column("offset").to_numpy()
    is_first = np.ones(len(offsets), np.bool_)
    is_first[1:] = offsets[1:] != offsets[:-1]
    return _convert_payloads(table.filter(is_first))


def _convert_payloads(table: pa.Table) -> pa.Table:
    for name in ("key", "value"):
        table = table.set_column(
            table.schema.get_field_index(name), name, _convert_to_bytes(table[name], name)
        )
    return table


def _convert_to_bytes(column: pa.ChunkedArray, name: str) -> pa.Array | pa.ChunkedArray:
    """Returns the bytes of keys or values. Text must be base64, because `CAST(value AS STRING)` destroys them."""
    if column.type not in (pa.string(), pa.large_string()):
        return column.cast(pa.large_binary())
    try:
        raw = [text and base64.b64decode(text, validate=True) for text in column.to_pylist()]
    except ValueError:
        advice = f"export it as binary, or as base64({name})"
        raise WireError(f"{name} is text and not base64: {advice}") from None
    return pa.array(raw, pa.large_binary())


def _build_headers(table: pa.Table) -> BatchArrays:
    """Builds a header for each record as if it were a batch. Fields that an export lacks have their defaults."""
    template = from_batches([Batch(position=0, size_bytes=0, base_offset=0, last_offset=0)])
    defaults = BatchArrays._make(np.broadcast_to(field, len(table)) for field in template)
    offsets = table["offset"].to_numpy().astype(np.int64)
    sizes = [pc.binary_length(table[name]).fill_null(0).to_numpy() for name in ("key", "value")]
    times = table["timestamp"].cast(pa.timestamp("ms", "UTC"), safe=False).cast(pa.int64())
    return defaults._replace(
        position=np.arange(len(table)),
        size_bytes=sizes[0] + sizes[1],
        base_offset=offsets,
        last_offset=offsets,
        max_timestamp_ms=times.fill_null(-1).to_numpy(),
    )
