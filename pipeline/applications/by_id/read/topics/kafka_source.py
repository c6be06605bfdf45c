"""Reads the input of a pipeline with the columns of Spark's Kafka source, so that Spark can evaluate SQL on it."""

from collections.abc import Iterator, Sequence
from functools import partial

import numpy as np
import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F
from pyspark.sql.pandas.types import from_arrow_schema

from pipeline.applications.by_id.read.topics.changes import CHANGE, ChangeReader
from pipeline.applications.by_id.read.topics.events import (
    LogPart,
    Reading,
    Uncommitted,
    unpack_parts,
)
from pipeline.applications.by_id.read.topics.log_shares import read_transactions, share_logs
from pipeline.applications.by_id.request import LogWindow
from pipeline.model.query import Span
from pipeline.silver.record_reader import read_chunks
from pipeline.silver.run import ActiveRun
from pipeline.storage.nodes import watch_task
from pipeline.wire.arrays import Chunk
from pipeline.wire.errors import WireError
from pipeline.wire.record import decode_record_headers, decode_records

_RECORD = pa.schema(
    {
        "key": pa.binary(),
        "value": pa.binary(),
        "topic": pa.string(),
        "partition": pa.int32(),
        "offset": pa.int64(),
        "timestamp": pa.int64(),
        "timestampType": pa.int32(),
        "headers": pa.list_(pa.struct({"key": pa.string(), "value": pa.binary()})),
        "is_committed": pa.bool_(),
    }
)
_WITH_CHANGE = pa.schema([*_RECORD, *CHANGE])
SOURCE_COLUMNS = [name for name in _RECORD.names if name != "is_committed"]
_BYTES_AT_ONCE = 16 << 20
_BYTES_PER_ROW = 500
_MAX_TIMESTAMP_MS = 2**63 // 1000

_Row = dict[str, object]


def read_records(
    run: ActiveRun,
    windows: Sequence[LogWindow],
    *,
    with_headers: bool,
    changes: ChangeReader | None = None,
) -> DataFrame:
    """Returns the records in `LogWindow.read`. A row without an offset stands for records that cannot be read.

    The additional column `is_committed` is false in a transaction that is aborted or open, and null if its outcome
    is unknown. With `changes`, the rows also have the columns of `CHANGE`.
    """
    readings = [Reading(number, window) for number, window in enumerate(windows)]
    shares = share_logs(run, readings, read_transactions(run, readings, Span.HISTORY))
    read = partial(_read_shares, with_headers or bool(changes and changes.needs_headers), changes)
    records = shares.mapInArrow(
        watch_task(read), from_arrow_schema(_WITH_CHANGE if changes else _RECORD)
    )
    return _convert_timestamp(records)


def is_read_failure(error: Exception) -> bool:
    """Whether a query has failed inside `read_records`, for example at a broker. Spark quotes the task's trace."""
    return f", in {_read_shares.__name__}\n" in str(error)


def make_empty_source(spark: SparkSession) -> DataFrame:
    return make_source(spark, [])


def make_source(spark: SparkSession, rows: Sequence[_Row]) -> DataFrame:
    """Takes a few rows of `decode_batch`, each with its `topic` and `partition`."""
    records = spark.createDataFrame(pa.Table.from_pylist(rows, _RECORD))
    return _convert_timestamp(records).select(SOURCE_COLUMNS)


def _convert_timestamp(records: DataFrame) -> DataFrame:
    time_ms = F.least("timestamp", F.lit(_MAX_TIMESTAMP_MS))
    return records.withColumn("timestamp", F.timestamp_millis(time_ms))


def _read_shares(
    with_headers: bool, changes: ChangeReader | None, shares: Iterator[pa.RecordBatch]
) -> Iterator[pa.RecordBatch]:
    rows: list[_Row] = []
    size = 0
    for part, uncommitted, unknown in unpack_parts(shares):
        for row in _read_part(part, uncommitted, unknown, with_headers):
            rows.append(row)
            value = row.get("value")
            size += _BYTES_PER_ROW + (len(value) if isinstance(value, bytes) else 0)
            if size >= _BYTES_AT_ONCE:
                yield _to_batch(rows, changes)
                rows = []
                size = 0
    if rows:
        yield _to_batch(rows, changes)


def _to_batch(rows: list[_Row], changes: ChangeReader | None) -> pa.RecordBatch:
    batch = pa.RecordBatch.from_pylist(rows, _RECORD)
    if changes is None:
        return batch
    return pa.record_batch([*batch.columns, *changes.read(rows).columns], schema=_WITH_CHANGE)


def _read_part(
    part: LogPart, uncommitted: Uncommitted, unknown: Uncommitted, with_headers: bool
) -> Iterator[_Row]:
    window = part.readings[0].window
    place: _Row = {"topic": window.topic, "partition": window.partition}
    # Retention goes on during a fetch. It takes only the oldest records, which then count as unchecked.
    is_file_lost = part.task.fetch_payloads is None
    for chunk in read_chunks(part.task, part.offsets.start):
        is_file_lost = False
        batches = chunk.arrays
        is_uncommitted = uncommitted.contains(batches)
        is_unknown = unknown.contains(batches)
        is_wanted = ~batches.is_control & (batches.last_offset >= part.offsets.start)
        is_wanted &= batches.base_offset < part.offsets.stop
        for index in np.flatnonzero(is_wanted).tolist():
            of_batch = place | {
                "is_committed": None if is_unknown[index] else not is_uncommitted[index]
            }
            try:
                rows = decode_batch(chunk, index, part.offsets, with_headers)
            except WireError:
                yield place
            else:
                yield from (of_batch | row for row in rows)
    if is_file_lost:
        yield place


def decode_batch(chunk: Chunk, index: int, offsets: range, with_headers: bool) -> list[_Row]:
    """Returns those of its records that lie within some offsets. Raises `WireError`."""
    batch = chunk.batch_bytes(index)
    headers = decode_record_headers(batch) if with_headers else {}
    timestamp_type = int(chunk.arrays.timestamp_type[index])
    return [
        {
            "key": record.key,
            "value": record.value,
            "offset": record.offset,
            "timestamp": record.timestamp_ms,
            "timestampType": timestamp_type,
            "headers": headers.get(record.offset),
        }
        for record in decode_records(batch)
        if record.offset in offsets
    ]
