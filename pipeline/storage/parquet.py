"""Parquet files of a table, written by the task that makes the rows: they never pass through the JVM.

A file belongs to the table only once `commits` has committed it; what a killed task leaves behind is not part of any
version and goes with the next vacuum.
"""

import gc
import json
import os
import re
import sys
import uuid
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from inspect import signature
from itertools import chain
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.parquet as pq

from pipeline.model.replica_ids import is_further
from pipeline.storage import store, threads
from pipeline.storage.arrow import build_arrow_schema, parse_ddl, to_arrow
from pipeline.storage.derived_columns import derive_columns
from schemas import bronze
from schemas.table import Column, Table

Function = Callable[[Iterator[pa.RecordBatch]], Iterator[pa.RecordBatch]]
TableRows = tuple[Table, pa.RecordBatch]
"""Rows with the columns of their table."""

GROUP_ROWS = 1 << 16
"""Rows of a row group; a task holds as many of each kind."""
GROUP_BATCHES = 2048
"""Arrow batches of a row group: each takes some 20 KB, even with a single row."""
FILE_ROWS = 1 << 22
"""Rows of a file, to within a row group."""
_MAX_BOUND_LENGTH = 256
"""Longer texts are shortened in the statistics, which every reader of the table loads."""
_LAST_CHARACTER = chr(sys.maxunicode)
_GROWING = re.compile(r"(?!.*(leader|coordinator)).*_(epoch|sequence).*")
"""The sequences and epochs of producers. With transaction version 2, each transaction has a new epoch."""
RUN = "run_id"
KIND = "kind"
WRITTEN = "path string, kind string, size_bytes bigint, statistics string"
"""The rows in which a task reports its files."""


class File(NamedTuple):
    """A file that was written.

    Attributes:
        path: Below the folder of its table.
        kind: Logical table of its rows.
        size_bytes: Size.
        statistics: Delta's statistics of the file, as JSON.
    """

    path: str
    kind: str
    size_bytes: int
    statistics: str


def with_run(table: Table) -> Table:
    """Returns a table as readers see it, with the run as its last column."""
    columns = [column for column in table.columns if column.name != RUN]
    doc = (
        "The run that wrote the row. Use it in every filter and join, because different runs have the "
        "same keys."
    )
    return table._replace(columns=(*columns, Column(RUN, "string", doc)))


def write_in_task(
    rows: Iterable[TableRows], folders: Mapping[str, str], partition: str
) -> Iterator[pa.RecordBatch]:
    """Does what `write` does, and reports the files as `WRITTEN` rows."""
    with _pause_garbage_collection():
        files = write(rows, folders, partition)
    yield from to_arrow(files, parse_ddl(WRITTEN)).to_batches()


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


def write(rows: Iterable[TableRows], folders: Mapping[str, str], partition: str) -> list[File]:
    """Writes rows into files of one kind each. In bronze, further replicas have files of their own.

    Args:
        rows: Where a table has parts, each batch holds rows of one kind.
        folders: The folder of each table, by its name.
        partition: The folder of the run below it, `run_id=...`.
    """
    open_parts: dict[tuple[str, bool], _Part] = {}
    try:
        for table, batch in rows:
            if not batch.num_rows:
                continue
            kind = batch[KIND][0].as_py() if table.parts else table.name
            key = (
                kind,
                table.name == bronze.ENTRY.name and is_further(batch["replica_id"][0].as_py()),
            )
            if key not in open_parts:
                open_parts[key] = _Part(table, folders[table.name], partition, kind)
            open_parts[key].add(batch)
        address = next(iter(folders.values()))
        return list(chain(*threads.map_requests(_Part.end, open_parts.values(), address)))
    finally:
        for part in open_parts.values():
            part.abandon()


class _Part:
    """The files of one kind that one task writes."""

    def __init__(self, table: Table, folder: str, partition: str, kind: str) -> None:
        below = os.path.join(partition, f"{KIND}={kind}") if table.parts else partition
        names = set(dict(table.parts).get(kind, table.names)) - {RUN}
        own = table._replace(
            columns=tuple(column for column in table.columns if column.name in names)
        )
        self.names = list(own.names)
        self.schema = build_arrow_schema(own.add_code_names())
        self.absent_names = sorted(
            {*table.add_code_names().names} - {RUN, KIND, *self.schema.names}
        )
        self.required_names = set(self.schema.names)
        self.null_counts: Counter[str] = Counter()
        self.footers: list[pq.FileMetaData] = []
        self.address = folder
        self.system, self.folder = store.locate(folder)
        self.below = below
        self.kind = kind
        self.pending: list[pa.RecordBatch] = []
        self.pending_rows = 0
        self.done: list[File] = []
        self.path = ""
        self.rows = 0
        self.sink: pa.NativeFile = None
        self.file: pq.ParquetWriter | None = None
        if not store.is_remote(folder):
            os.makedirs(os.path.join(self.folder, below), exist_ok=True)

    def add(self, batch: pa.RecordBatch) -> None:
        self.pending.append(batch.select(self.names))
        self.pending_rows += batch.num_rows
        if self.pending_rows >= GROUP_ROWS or len(self.pending) >= GROUP_BATCHES:
            with store.reach(self.address):
                self._flush()

    def end(self) -> list[File]:
        with store.reach(self.address):
            self._flush()
            self._close()
        return self.done

    def abandon(self) -> None:
        """Gives up an unfinished file. Arrow would try to finish it later, and print a traceback on a full disk."""
        if self.file is not None:
            self.file.is_open = False

    def _flush(self) -> None:
        if not self.pending:
            return
        rows = derive_columns(pa.Table.from_batches(self.pending), self.kind, self.schema)
        # A column without nulls is faster to write and to read if the file declares that.
        if any(rows[name].null_count for name in self.required_names):
            self._close()
            self.required_names = {
                name for name in self.required_names if not rows[name].null_count
            }
        if self.file is None and len(rows) < GROUP_ROWS:
            self.required_names = set()
        fields = (
            field.with_nullable(field.name not in self.required_names) for field in rows.schema
        )
        rows = rows.cast(pa.schema(fields))
        if self.file is None:
            self.path = os.path.join(self.below, f"part-{uuid.uuid4()}.parquet")
            file = os.path.join(self.folder, self.path)
            self.sink = self.system.open_output_stream(file, compression=None)
            self.file = pq.ParquetWriter(
                self.sink,
                rows.schema,
                store_schema=False,  # So readers get plain strings in place of dictionaries.
                metadata_collector=self.footers,
                write_page_checksum=True,
                **_choose_encodings(self.schema),
            )
        self.file.write_table(rows, row_group_size=self.pending_rows)
        self.null_counts.update({name: rows[name].null_count for name in rows.column_names})
        self.rows += self.pending_rows
        self.pending = []
        self.pending_rows = 0
        if self.rows >= FILE_ROWS:
            self._close()

    def _close(self) -> None:
        if self.file is None:
            return
        self.file.close()
        size = self.sink.tell()
        self.sink.close()
        null_counts = {**self.null_counts, **dict.fromkeys(self.absent_names, self.rows)}
        statistics = _format_statistics(self.footers.pop(), null_counts)
        self.done.append(File(self.path, self.kind, size, statistics))
        self.file = None
        self.rows = 0
        self.null_counts = Counter()


def _format_statistics(footer: pq.FileMetaData, null_counts: Mapping[str, int]) -> str:
    """Returns the numbers by which Delta's readers skip a file.

    Delta allows leaving out a column, but the engine `pyarrow` of `deltalake` then skips files that match a filter.
    """
    lowest = {}
    highest = {}
    groups = [footer.row_group(number) for number in range(footer.num_row_groups)]
    for index in range(footer.num_columns):
        column = footer.schema.column(index)
        name = column.path
        is_text = column.logical_type.type == "STRING"
        is_binary = column.physical_type == "BYTE_ARRAY" and not is_text
        if "." in name or is_binary or null_counts[name] == footer.num_rows:
            continue
        chunks = (group.column(index).statistics for group in groups)
        filled = [chunk for chunk in chunks if chunk is None or chunk.num_values]
        if all(chunk and chunk.has_min_max for chunk in filled):
            bounds = min(chunk.min for chunk in filled), max(chunk.max for chunk in filled)
            lowest[name], highest[name] = _shorten_bounds(*bounds) if is_text else bounds
        elif is_text:  # Parquet stores no bound above 4 KiB.
            lowest[name] = ""
            highest[name] = _LAST_CHARACTER * 8
    return json.dumps(
        {
            "numRecords": footer.num_rows,
            "minValues": lowest,
            "maxValues": highest,
            "nullCount": null_counts,
        },
        ensure_ascii=False,  # `deltalake` misreads the escaped form of the last character.
    )


def _shorten_bounds(lowest: str, highest: str) -> tuple[str, str]:
    """Returns short texts that enclose these. The upper one ends where a character can be raised."""
    if rest := highest[_MAX_BOUND_LENGTH:].lstrip(_LAST_CHARACTER):
        highest = highest.removesuffix(rest) + _LAST_CHARACTER
    return lowest[:_MAX_BOUND_LENGTH], highest


@cache
def _choose_encodings(schema: pa.Schema) -> dict[str, Any]:
    """Stores offsets, positions, times, sequences and producer epochs as differences, because they rarely repeat.

    On 500,000 batches that takes a third of the processor time and a quarter of the bytes of Parquet's defaults.
    Ids and counts do repeat, and Spark reads a dictionary faster than differences.
    """
    sink = pa.BufferOutputStream()
    pq.ParquetWriter(sink, schema).close()
    leaves = pq.ParquetFile(pa.BufferReader(sink.getvalue())).schema
    columns = [leaves.column(index) for index in range(len(leaves))]
    numbers = [
        leaf.path
        for leaf in columns
        if (leaf.physical_type == "INT64" and not leaf.path.endswith(("_id", "_count")))
        or (leaf.physical_type == "INT32" and _GROWING.fullmatch(leaf.path))
    ]
    options: dict[str, Any] = {
        "use_dictionary": [leaf.path for leaf in columns if leaf.path not in numbers],
        "column_encoding": dict.fromkeys(numbers, "DELTA_BINARY_PACKED"),
        "write_batch_size": 1 << 13,
    }
    if "max_rows_per_page" in signature(pq.ParquetWriter).parameters:  # Older Arrows have no limit.
        options["max_rows_per_page"] = 1 << 17
    return options
