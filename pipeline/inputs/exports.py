"""Reads exports of the internal topics: Parquet or Delta with the columns of Spark's Kafka source.

An export has no batch headers, markers or leader epochs. Its transaction states and offset commits are replayed, but
nothing that needs producers or markers can be judged.
"""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.dataset as ds
import pyarrow.parquet as pq

from pipeline.errors import StorageError
from pipeline.storage import commits as delta_log
from pipeline.storage.files import EXPORT, encode_place
from pipeline.wire.errors import WireError
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

COLUMNS = ("key", "value", "topic", "partition", "offset", "timestamp")


def is_export(path: str) -> bool:
    """Returns whether a Parquet file has the columns of Spark's Kafka source."""
    try:
        return set(COLUMNS) <= set(pq.read_schema(path).names)
    except (pa.ArrowException, OSError, ValueError):
        return False


def is_delta_export(folder: str) -> bool:
    """Returns whether a Delta table has these columns. An unreadable Delta log is a `WireError`."""
    with _open_delta(folder) as table:
        return set(COLUMNS) <= {field.name for field in table.schema().fields}


def list_parquet_files(folder: str) -> list[str]:
    """Returns the names of the Parquet files in a folder, without the hidden ones."""
    names = sorted(os.listdir(folder))
    return [name for name in names if name.endswith(".parquet") and name[0] not in "._"]


def _has_delta_log(folder: str) -> bool:
    return Path(folder, delta_log.LOG).is_dir()


@contextmanager
def _open_delta(folder: str) -> Iterator[Any]:
    """Opens a Delta table. The library's own message is left out: it holds paths, which `redact` hides."""
    try:
        with delta_log.open_table(folder) as table:
            yield table
    except (StorageError, pa.ArrowException):
        raise WireError(
            "a Delta table that cannot be read: its log or its files are not whole, or it needs a newer reader",
            "bad_record",
        ) from None


def _identify(folder: str) -> tuple[list[Any], int]:
    """Returns what identifies the present content of an export, and its size in bytes."""
    if _has_delta_log(folder):
        with _open_delta(folder) as table:
            sizes = pa.table(table.get_add_actions())["size_bytes"].to_pylist()
            return [table.metadata().id, table.version()], sum(sizes)
    files = [(name, Path(folder, name).stat().st_size) for name in list_parquet_files(folder)]
    return files, sum(size for _, size in files)


def scan_export(
    folder: str, columns: list[str], only: tuple[str, int] | None = None
) -> Iterator[pa.Table]:
    """Reads an export in pieces; `only` names an internal topic and its partition."""
    if _has_delta_log(folder):
        assert only is None or only[0] in (TXN_TOPIC, OFFSETS_TOPIC)
        predicate = only and f"topic = '{only[0]}' AND \"partition\" = {only[1]}"
        with _open_delta(folder) as table:
            # The scan gives views of strings and bytes, which Arrow cannot sort.
            declared = pa.schema(table.schema().to_arrow())
            schema = pa.schema([declared.field(name) for name in columns])
            for batch in pa.RecordBatchReader.from_stream(table.scan(columns, predicate)):
                yield pa.table(batch).select(columns).cast(schema)
        return
    files = [os.path.join(folder, name) for name in list_parquet_files(folder)]
    wanted = only and (ds.field("topic") == only[0]) & (ds.field("partition") == only[1])
    yield from map(pa.table, ds.dataset(files, format="parquet").to_batches(columns, wanted))


def list_partitions(folder: str) -> list[tuple[str, int, str, int]]:
    """Returns the topic, the number, the place and the size in bytes of each partition in an export.

    Raises:
        WireError: A Delta log that cannot be followed, or columns of other types.
        OSError: It cannot be read.
    """
    identity, size = _identify(folder)
    digest = hashlib.sha256(json.dumps(identity).encode()).hexdigest()[:16]
    try:
        pairs = {
            (str(row["topic"]), int(row["partition"]))
            for piece in scan_export(folder, ["topic", "partition"])
            for row in piece.group_by(["topic", "partition"]).aggregate([]).to_pylist()
        }
    except WireError:
        raise
    except (pa.ArrowException, TypeError, ValueError):
        raise WireError(
            "columns of other types than Spark's Kafka source has", "bad_record"
        ) from None
    return [
        (topic, number, encode_place(EXPORT, f"{topic}-{number}", size, digest, folder), size)
        for topic, number in sorted(pairs)
    ]
