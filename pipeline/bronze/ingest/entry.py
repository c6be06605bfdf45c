"""Builds Arrow batches of the physical bronze table.

That table has many columns, so a batch has a high fixed cost, and most files have few rows. The readers therefore yield
`EntryRows`, and `join_entries` makes one batch of those of many files.
"""

import json
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa

from pipeline.bronze.ingest.tasks import Task
from pipeline.model.replica_ids import is_further
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.arrow_arrays import to_nullable
from pipeline.storage.parquet import GROUP_BATCHES, GROUP_ROWS
from pipeline.wire.arrays import BatchArrays
from schemas.bronze import BATCH, ENTRY, IN_DETAIL
from schemas.table import Table

Row = dict[str, Any]
SCHEMA = build_arrow_schema(ENTRY)
WHOLE_LOG_DIR = 0
"""The replica id of rows that belong to no single replica."""
_DETAIL_BYTES_PER_ROW = 256
"""A longer `detail` counts as several rows, which limits the memory of a batch."""
_TYPES = list(dict.fromkeys(SCHEMA.types))
_TYPE_NUMBERS = {field.name: _TYPES.index(field.type) for field in SCHEMA}


class RowOrigin(NamedTuple):
    """The segment and the replica that rows belong to."""

    segment_id: int
    replica_id: int


HEADER_COLUMNS = [name for name in BATCH.names if name not in RowOrigin._fields]


class EntryRows(NamedTuple):
    """Rows of one kind and one origin that are not an Arrow batch yet.

    Attributes:
        columns: NumPy arrays for the kind `batch`, and lists for the others. They include `position`.
    """

    origin: RowOrigin | Task
    kind: str
    columns: Row


type Entries = EntryRows | pa.RecordBatch


def list_headers(origin: Task, headers: BatchArrays) -> EntryRows:
    """Returns the rows of `bronze.batch`."""
    return EntryRows(origin, BATCH.name, {name: getattr(headers, name) for name in HEADER_COLUMNS})


def list_details(origin: RowOrigin | Task, kind: str, rows: list[Row]) -> EntryRows:
    """Returns rows of a small kind, whose own columns are stored as JSON in `detail`."""
    columns = {
        "position": [row.get("position", 0) for row in rows],
        "base_offset": [row.get("base_offset") for row in rows],
        "max_timestamp_ms": [row.get("max_timestamp_ms") for row in rows],
        "detail": [json.dumps(row) for row in rows],
    }
    return EntryRows(origin, kind, columns)


def join_entries(entries: Iterable[Entries]) -> Iterator[pa.RecordBatch]:
    """Takes the rows of many files, and yields them in few batches. Each has one kind, and can go into one file.

    The `EntryRows` of a kind keep their order, but may come after rows of other kinds that followed them.
    """
    waiting: dict[tuple[str, bool], list[EntryRows]] = defaultdict(list)
    sizes: Counter[tuple[str, bool]] = Counter()
    for rows in entries:
        if not isinstance(rows, EntryRows):
            yield rows
            continue
        key = rows.kind, is_further(rows.origin.replica_id)
        waiting[key].append(rows)
        sizes[key] += len(rows.columns["position"])
        sizes[key] += sum(map(len, rows.columns.get("detail", ()))) // _DETAIL_BYTES_PER_ROW
        if sizes[key] >= GROUP_ROWS or len(waiting[key]) >= GROUP_BATCHES:
            del sizes[key]
            yield _join(waiting.pop(key))
    yield from map(_join, waiting.values())


def to_entry_batch(rows: Entries) -> pa.RecordBatch:
    return _join([rows]) if isinstance(rows, EntryRows) else rows


def _join(parts: Sequence[EntryRows]) -> pa.RecordBatch:
    """Takes rows of one kind, and returns them as one batch."""
    kind = parts[0].kind
    pieces = {name: [part.columns[name] for part in parts] for name in parts[0].columns}
    if kind == BATCH.name:
        columns = _set_nulls({name: np.concatenate(own) for name, own in pieces.items()})
    else:
        columns = {name: list(chain.from_iterable(own)) for name, own in pieces.items()}
    counts = list(map(len, pieces["position"]))
    for name in RowOrigin._fields:
        columns[name] = np.repeat([getattr(part.origin, name) for part in parts], counts)
    return build_batch_of_kind(kind, columns)


def _set_nulls(headers: Row) -> Row:
    """Takes the `HEADER_COLUMNS` of `BatchArrays`, and returns them with null for the values that a batch lacks."""
    is_no_marker = (headers["control_type"] < 0) | (headers["producer_id"] < 0)
    null_masks = {
        "delete_horizon_ms": headers["delete_horizon_ms"] < 0,
        "base_timestamp_ms": headers["base_timestamp_ms"] == -1,
        "max_timestamp_ms": headers["max_timestamp_ms"] == -1,
        "control_type": is_no_marker,
        "coordinator_epoch": is_no_marker,
    }
    return headers | {name: to_nullable(headers[name], mask) for name, mask in null_masks.items()}


def build_entry_batch(origin: RowOrigin | Task, kind: str, columns: Row) -> pa.RecordBatch:
    """Does what `build_batch_of_kind` does, for the rows of one origin."""
    count = len(columns["position"])
    ids = {name: np.full(count, getattr(origin, name), np.int64) for name in RowOrigin._fields}
    return build_batch_of_kind(kind, columns | ids)


def build_batch_of_kind(kind: str, columns: Row) -> pa.RecordBatch:
    """Builds rows of one kind from lists or arrays by name, including `position`. All other columns are null."""
    count = len(columns["position"])
    nulls = [pa.nulls(count, data_type) for data_type in _TYPES]
    arrays = {name: nulls[number] for name, number in _TYPE_NUMBERS.items()}
    arrays["kind"] = pa.repeat(pa.scalar(kind, pa.string()), count)
    for name, values in columns.items():
        data_type = _TYPES[_TYPE_NUMBERS[name]]
        array = values if isinstance(values, pa.Array) else pa.array(values, data_type)
        arrays[name] = array if array.type == data_type else array.cast(data_type)
    return pa.RecordBatch.from_arrays(list(arrays.values()), schema=SCHEMA)


def replace_origin(rows: Entries, origin: Task) -> Entries:
    """Returns the same rows for another segment."""
    if isinstance(rows, EntryRows):
        return rows._replace(origin=origin)
    for name in RowOrigin._fields:
        ids = pa.array(np.full(len(rows), getattr(origin, name), np.int64))
        rows = rows.set_column(SCHEMA.get_field_index(name), SCHEMA.field(name), ids)
    return rows


def build_unreadable_row(file: str, reason: str, explanation: str, **columns: int | None) -> Row:
    """Builds a row of `bronze.unreadable`. The keywords set its other columns."""
    return {
        "position": 0,
        "file": file,
        "size_bytes": 0,
        "reason": reason,
        "explanation": explanation,
        "after_offset": None,
        "next_offset": None,
        "is_tail": False,
        "batch_offset": None,
        **columns,
    }


def get_row_kind(batch: pa.RecordBatch) -> str:
    """Returns the kind that all rows of a batch have."""
    return str(batch.column("kind")[0])


def parse_details(batch: pa.RecordBatch | pa.Table) -> list[Row]:
    """Returns the rows of a small kind with their own columns, their segment and their replica."""
    rows = batch.select([*RowOrigin._fields, "detail"]).to_pylist()
    # Parsed as one document, the rows share their keys in memory.
    details = json.loads("[" + ",".join(row.pop("detail") for row in rows) + "]")
    return [detail | row for detail, row in zip(details, rows, strict=True)]


def to_logical_schema(batch: pa.RecordBatch, table: Table) -> pa.RecordBatch:
    """Converts a batch of one kind to the schema of its logical table."""
    schema = build_arrow_schema(table)
    if table.name not in IN_DETAIL:
        return batch.select(list(table.names)).cast(schema)
    return pa.RecordBatch.from_pylist(parse_details(batch), schema=schema)
