"""Parquet files of a table, written by the task that makes the rows: they never pass through the JVM.

A file belongs to the table only once `commits` has committed it; what a killed task leaves behind is not part of any
version and goes with the next vacuum.
"""

from __future__ import annotations

import gc
import os
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.parquet as pq

from pipeline.storage import store
from pipeline.storage.arrow import build_arrow_schema, parse_ddl, to_arrow
from schemas.table import Column, Table

Function = Callable[[Iterator[pa.RecordBatch]], Iterator[pa.RecordBatch]]

GROUP_ROWS = 1 << 16
"""Rows of a row group; a task holds as many of each kind."""
GROUP_BATCHES = 2048
"""Arrow batches of a row group: each takes some 20 KB, even with a single row."""
FILE_ROWS = 1 << 22
"""Rows of a file, to within a row group."""
RUN = "run_id"
KIND = "kind"
WRITTEN = "path string, kind string, row_count bigint, size_bytes bigint"
"""The rows in which a task reports its files."""


class File(NamedTuple):
    """A file that was written.

    Attributes:
        path: Below the folder of its table.
        kind: Logical table of its rows; empty where a table holds one.
        row_count: Rows.
        size_bytes: Size.
    """

    path: str
    kind: str
    row_count: int
    size_bytes: int


def with_run(table: Table) -> Table:
    """Returns a table as readers see it, with the run as its last column."""
    columns = [column for column in table.columns if column.name != RUN]
    return table._replace(columns=(*columns, Column(RUN, "string", "Run.")))


def open_file(address: str) -> pq.ParquetFile:
    """Opens a Parquet file of an output, wherever it is stored."""
    with store.reach(address) as (system, path):
        return pq.ParquetFile(path, filesystem=system, pre_buffer=store.is_remote(address))


def make_writer(table: Table, folder: str, partition: str, function: Function | None) -> Function:
    """The function for `mapInArrow` that writes what `function` yields, and yields `WRITTEN` rows.

    Args:
        table: Declaration. Where it has parts, each batch holds rows of one kind.
        folder: The table's folder, reachable by every task.
        partition: Folder of the run below it, `run_id=...`.
        function: Makes the rows, in the columns of the table; by default they come as they are.
    """

    def run(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        with _pause_garbage_collection():
            rows = batches if function is None else function(batches)
            files = write(rows, table, folder, partition)
        yield from to_arrow(files, parse_ddl(WRITTEN)).to_batches()

    return run


@contextmanager
def _pause_garbage_collection() -> Iterator[None]:
    """State machines make millions of tuples and no cycles: looking for cycles took a quarter of their time."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


def write(
    batches: Iterator[pa.RecordBatch], table: Table, folder: str, partition: str
) -> list[File]:
    """Writes rows into files of one kind each."""
    parts = dict(table.parts)
    in_folders = (RUN, KIND) if parts else (RUN,)
    open_parts: dict[str, _Part] = {}
    for batch in batches:
        if not batch.num_rows:
            continue
        kind = batch.column(KIND)[0].as_py() if parts else ""
        if kind not in open_parts:
            names = [name for name in parts.get(kind, table.names) if name not in in_folders]
            below = os.path.join(partition, f"{KIND}={kind}") if parts else partition
            open_parts[kind] = _Part(table, names, folder, below, kind)
        open_parts[kind].add(batch)
    return [file for part in open_parts.values() for file in part.end()]


class _Part:
    """The files of one kind that one task writes."""

    def __init__(self, table: Table, names: list[str], folder: str, below: str, kind: str) -> None:
        full = build_arrow_schema(table)
        self.names = names
        self.schema = pa.schema([full.field(name) for name in names])
        self.system, self.folder = store.locate(folder)
        self.below, self.kind = below, kind
        self.pending: list[pa.RecordBatch] = []
        self.pending_rows = 0
        self.done: list[File] = []
        self.path = ""
        self.rows = 0
        self.file: pq.ParquetWriter | None = None
        if not store.is_remote(folder):
            os.makedirs(os.path.join(self.folder, below), exist_ok=True)

    def add(self, batch: pa.RecordBatch) -> None:
        self.pending.append(batch.select(self.names))
        self.pending_rows += batch.num_rows
        if self.pending_rows >= GROUP_ROWS or len(self.pending) >= GROUP_BATCHES:
            self._flush()

    def end(self) -> list[File]:
        self._flush()
        self._close()
        return self.done

    def _flush(self) -> None:
        if not self.pending:
            return
        if self.file is None:
            self.path = os.path.join(self.below, f"part-{uuid.uuid4()}.parquet")
            file = os.path.join(self.folder, self.path)
            self.file = pq.ParquetWriter(
                file, self.schema, self.system, **_choose_encodings(self.schema)
            )
        rows = pa.Table.from_batches(self.pending).cast(self.schema)
        self.file.write_table(rows, row_group_size=self.pending_rows)
        self.rows += self.pending_rows
        self.pending, self.pending_rows = [], 0
        if self.rows >= FILE_ROWS:
            self._close()

    def _close(self) -> None:
        if self.file is None:
            return
        self.file.close()
        size = self.system.get_file_info(os.path.join(self.folder, self.path)).size
        self.done.append(File(self.path, self.kind, self.rows, size))
        self.file, self.rows = None, 0


@cache
def _choose_encodings(schema: pa.Schema) -> dict[str, Any]:
    """Offsets, positions and times as differences, for they hardly repeat: no dictionary is tried first.

    On 500,000 batches that takes a third of the processor time and a quarter of the bytes of Parquet's defaults.
    """
    sink = pa.BufferOutputStream()
    pq.ParquetWriter(sink, schema).close()
    leaves = pq.ParquetFile(pa.BufferReader(sink.getvalue())).schema
    columns = [leaves.column(index) for index in range(len(leaves))]
    numbers = [leaf.path for leaf in columns if leaf.physical_type == "INT64"]
    return {
        "use_dictionary": [leaf.path for leaf in columns if leaf.path not in numbers],
        "column_encoding": dict.fromkeys(numbers, "DELTA_BINARY_PACKED"),
    }
