"""Caches what earlier runs read from large segments, so that a nightly run reads only new data.

Most bytes of a log lie in closed segments, which change only when the cleaner rewrites them. The batch headers and the
scan row of each part are stored below the output root. The key is made of the size and the first and last bytes of the
part and its indexes, never of file times. Only undamaged and uncleaned parts of user topics are cached.

Corruption in the middle of a copied file shows at neither end. Therefore each part is read again in every
`READ_AGAIN_EVERY`th run, and the parts take turns.
"""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import NamedTuple

import pyarrow as pa
import pyarrow.parquet as pq

import pipeline
from pipeline.ingest.entry import (
    HEADER_COLUMNS,
    SCHEMA,
    Row,
    build_detail_batch,
    build_entry_batch,
    get_row_kind,
)
from pipeline.ingest.read_file import read_task
from pipeline.ingest.tasks import Task
from pipeline.storage import store
from pipeline.storage.files import is_forward_only, open_input
from schemas.codes import INTERNAL_TOPICS

FOLDER = "bronze/_readings"
"""The folder below the output root. Spark and Delta ignore names that begin with an underscore."""
MIN_BYTES = 4 << 20
"""Smaller parts are read as fast as looked up."""
MAX_ROWS = 1 << 15
"""A part with more batches is not cached: its cost lies in the rows, not in reading the bytes."""
END_BYTES = 64 << 10
"""So many bytes at each end of a part and of its indexes go into the key."""
READ_AGAIN_EVERY = 30
UNUSED_MS = 14 * 24 * 3_600_000
_SCAN = b"scan"
Read = Callable[[Task], Iterator[pa.RecordBatch]]


class SegmentCache(NamedTuple):
    """The segment cache of an output root, as the tasks of one run use it.

    Attributes:
        code: A fingerprint of the source code, because another decoder may give other rows.
        turn: The number of the run in its output root, modulo `turns`.
        now_ms: The time at which the entries of this run count as used.
    """

    folder: str
    code: str
    turn: int
    turns: int
    now_ms: int

    def read(self, task: Task, read: Read = read_task) -> Iterator[pa.RecordBatch]:
        """Yields the same as `read`, from the cache if the bytes are unchanged."""
        key = self._compute_key(task)
        if key is None:
            yield from read(task)
            return
        path = store.join(self.folder, f"{key}.parquet")
        cached = None if int(key[:8], 16) % self.turns == self.turn else _load_entry(path)
        if cached is None:
            yield from self._write_through(read(task), path)
            return
        self._mark_used(path)
        rows, scan = cached
        if rows.num_rows:
            columns = {name: rows.column(name).combine_chunks() for name in HEADER_COLUMNS}
            yield build_entry_batch(task, "batch", columns)
        kept = scan["stop"] - scan["position"]
        yield build_detail_batch(task, "scan", [{**scan, "file": task.name, "kept_bytes": kept}])

    def forget(self) -> None:
        """Removes the entries that no run used for `UNUSED_MS`, and those that killed runs left unfinished."""
        for entry in store.list_folder(self.folder):
            used_ms = entry.modified_ns // 1_000_000
            if entry.name.startswith(".") or used_ms < self.now_ms - UNUSED_MS:
                store.remove(store.join(self.folder, entry.name))

    def _compute_key(self, task: Task) -> str | None:
        """Returns the key of a part, or None if the part is never cached."""
        is_large = task.kind == "log" and task.cost >= MIN_BYTES
        if not is_large or task.topic in INTERNAL_TOPICS or is_forward_only(task.path):
            return None
        ids = (self.code, task.segment_id, task.start, task.end)
        digest = hashlib.blake2b(repr(ids).encode(), digest_size=20)
        try:
            _add_ends(digest, task.path, task.start, task.end)
            for kind, path in task.indexes:
                digest.update(kind.encode())
                _add_ends(digest, path, 0, None)
        except OSError:
            return None  # The reader reports what is wrong.
        return digest.hexdigest()

    def _write_through(
        self, batches: Iterator[pa.RecordBatch], path: str
    ) -> Iterator[pa.RecordBatch]:
        rows: list[pa.RecordBatch] = []
        count, is_sound, scan = 0, True, None
        for batch in batches:
            kind = get_row_kind(batch)
            if kind == "batch":
                count += batch.num_rows
                rows = [*rows, batch.select(HEADER_COLUMNS)] if count <= MAX_ROWS else []
            elif kind == "scan":
                scan = json.loads(batch.column("detail")[0].as_py())
            else:
                is_sound = False
            yield batch
        if is_sound and count <= MAX_ROWS and scan is not None and _is_final(scan):
            self._write_entry(rows, scan, path)
        else:
            store.remove(path)  # An entry of an earlier run is no longer valid.

    def _write_entry(self, rows: list[pa.RecordBatch], scan: Row, path: str) -> None:
        """Writes a cache entry atomically. A full disk is reported later, when the tables are written."""
        schema = pa.schema([SCHEMA.field(name) for name in HEADER_COLUMNS])
        schema = schema.with_metadata({_SCAN: json.dumps(scan).encode()})
        table = pa.Table.from_batches([batch.cast(schema) for batch in rows], schema)
        content = pa.BufferOutputStream()
        pq.write_table(table, content, write_page_checksum=True)
        with suppress(OSError):
            store.write_bytes(path, content.getvalue().to_pybytes())
            self._mark_used(path)

    def _mark_used(self, path: str) -> None:
        with suppress(OSError):  # An unmarked entry only expires earlier.
            store.touch(path, self.now_ms)


def open_cache(output: str, turn: int, now_ms: int) -> SegmentCache:
    """Opens the cache of an output root for its run number `turn`, which began at `now_ms`."""
    folder, turns = store.join(output, FOLDER), READ_AGAIN_EVERY
    if not store.is_remote(folder):
        folder = os.path.abspath(folder)
    return SegmentCache(folder, _hash_sources(), turn % turns, turns, now_ms)


def _is_final(scan: Row) -> bool:
    """Returns whether a part shows no reason for the cleaner or an index repair to change it."""
    return scan["shortened_end_offset"] is None and not scan["index_problems"]


def _load_entry(path: str) -> tuple[pa.Table, Row] | None:
    """Loads a cache entry. Returns None if it is missing or unusable."""
    try:
        content = pa.BufferReader(store.read_bytes(path))
        with pq.ParquetFile(content, page_checksum_verification=True) as file:
            scan = (file.schema_arrow.metadata or {}).get(_SCAN)
            return None if scan is None else (file.read(HEADER_COLUMNS), json.loads(scan))
    except (OSError, pa.ArrowException, ValueError):
        return None


def _add_ends(digest: hashlib.blake2b, path: str, start: int, end: int | None) -> None:
    """Adds the size of a file and the first and the last bytes of a part of it."""
    with open_input(path) as file:
        stop = file.size if end is None else end
        digest.update(file.size.to_bytes(8, "big"))
        digest.update(file.read_at(start, min(END_BYTES, stop - start)))
        digest.update(file.read_at(max(stop - END_BYTES, start), min(END_BYTES, stop - start)))


@cache
def _hash_sources() -> str:
    digest = hashlib.sha256()
    folder = Path(pipeline.__file__).parent
    for path in sorted(folder.rglob("*.py")):
        digest.update(path.read_bytes())
    return digest.hexdigest()
