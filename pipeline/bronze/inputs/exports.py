"""Reads exports of the internal topics: Parquet or Delta with the columns of Spark's Kafka source.

An export has no batch headers, markers or leader epochs. Its transaction states and offset commits are replayed, but
nothing that needs producers or markers can be judged.
"""

import hashlib
import json
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.dataset as ds
import pyarrow.parquet as pq

from pipeline.bronze.inputs.file_tasks import map_files
from pipeline.model.errors import StorageError
from pipeline.storage.places import ExportPlace
from pipeline.wire.errors import WireError
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

COLUMNS = ("key", "value", "topic", "partition", "offset", "timestamp")
_KEY = ["topic", "partition"]
_COST_BYTES = 50_000
"""Scanning `_KEY` in this many bytes of an export counts as one small read."""


def is_export(path: str) -> bool:
    """Returns whether a Parquet file has the columns of Spark's Kafka source."""
    try:
        return set(COLUMNS) <= set(pq.read_schema(path).names)
    except pa.ArrowException, OSError, ValueError:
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
    return Path(folder, "_delta_log").is_dir()


@contextmanager
def _open_delta(folder: str) -> Iterator[Any]:
    """Opens a Delta table. The library's own message is left out: it holds paths, which `redact` hides."""
    from pipeline.storage import commits  # A clone runs `doctor` before it has installed deltalake.

    try:
        with commits.open_table(folder) as table:
            yield table
    except StorageError, pa.ArrowException:
        raise WireError(
            "the Delta table cannot be opened. Its log or its files may be incomplete, "
            "or it may use features that this version cannot read"
        ) from None


def scan_partition(folder: str, columns: list[str], topic: str, number: int) -> Iterator[pa.Table]:
    """Reads one partition of an internal topic in pieces."""
    assert topic in (TXN_TOPIC, OFFSETS_TOPIC)
    if _has_delta_log(folder):
        return _scan_delta(folder, columns, f"topic = '{topic}' AND \"partition\" = {number}")
    wanted = (ds.field("topic") == topic) & (ds.field("partition") == number)
    return _scan_parquet(folder, columns, list_parquet_files(folder), wanted)


def _scan_delta(folder: str, columns: list[str], predicate: str) -> Iterator[pa.Table]:
    with _open_delta(folder) as table:
        # The scan gives views of strings and bytes, which Arrow cannot sort.
        declared = pa.schema(table.schema().to_arrow())
        schema = pa.schema([declared.field(name) for name in columns])
        for batch in pa.RecordBatchReader.from_stream(table.scan(columns, predicate)):
            yield pa.table(batch).select(columns).cast(schema)


def _scan_parquet(
    folder: str, columns: list[str], names: list[str], wanted: ds.Expression | None = None
) -> Iterator[pa.Table]:
    files = [os.path.join(folder, name) for name in names]
    return map(pa.table, ds.dataset(files, format="parquet").to_batches(columns, wanted))


def list_partitions(folder: str) -> list[tuple[str, int, str, int]]:
    """Returns the topic, the number, the place and the size in bytes of each partition in an export.

    Tasks look through a large export: through Parquet files by file, and through a Delta table by topic.

    Raises:
        WireError: The Delta log cannot be followed, or the columns have other types.
        OSError: A file cannot be read.
    """
    if _has_delta_log(folder):
        with _open_delta(folder) as table:
            identity = [table.metadata().id, table.version()]
            size = sum(pa.table(table.get_add_actions())["size_bytes"].to_pylist())
        predicates = (f"topic = '{TXN_TOPIC}'", f"topic <> '{TXN_TOPIC}' OR topic IS NULL")
        scans = {partial(_scan_delta, folder, _KEY, predicate): size for predicate in predicates}
    else:
        sizes = {name: Path(folder, name).stat().st_size for name in list_parquet_files(folder)}
        identity = list(sizes.items())
        size = sum(sizes.values())
        scans = {partial(_scan_parquet, folder, _KEY, [name]): sizes[name] for name in sizes}
    pairs = set()
    for result in map_files(
        _collect_partitions, scans, lambda scan: 1 + scans[scan] // _COST_BYTES
    ):
        if isinstance(result, Exception):
            raise result
        pairs |= result
    digest = hashlib.sha256(json.dumps(identity).encode()).hexdigest()[:16]
    return [
        (topic, number, ExportPlace(topic, number, size, digest, folder).encode(), size)
        for topic, number in sorted(pairs)
    ]


def _collect_partitions(scan: Callable[[], Iterator[pa.Table]]) -> set[tuple[str, int]] | Exception:
    """Returns the partitions that a scan finds. An error is returned too, because raising it would fail a Spark job."""
    try:
        return {
            (str(row["topic"]), int(row["partition"]))
            for piece in scan()
            for row in piece.group_by(_KEY).aggregate([]).to_pylist()
        }
    except (WireError, OSError) as error:
        return error
    except pa.ArrowException, TypeError, ValueError:
        return WireError(
            "either a file of the export is damaged, or its columns have "
            "other types than those of Spark's Kafka source"
        )
