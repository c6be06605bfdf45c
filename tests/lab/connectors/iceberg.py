"""Reads a table of Iceberg's Hadoop catalog without Spark. The table must only have been appended to."""

import json
from pathlib import Path
from typing import Any

import fastavro
import pyarrow.parquet as pq


def read_rows(table: Path) -> list[dict[str, Any]]:
    """Returns the committed rows. The folder may also hold files of a writer that was killed."""
    versions = [json.loads(file.read_text()) for file in table.glob("metadata/v*.metadata.json")]
    snapshots = [snapshot for version in versions for snapshot in version["snapshots"]]
    if not snapshots:
        return []
    newest = max(snapshots, key=lambda snapshot: snapshot["sequence-number"])
    rows = []
    for manifest in _read_avro(newest["manifest-list"]):
        for entry in _read_avro(manifest["manifest_path"]):
            rows += pq.ParquetFile(entry["data_file"]["file_path"]).read().to_pylist()
    return rows


def _read_avro(path: str) -> list[Any]:
    with Path(path).open("rb") as file:
        return list(fastavro.reader(file))
