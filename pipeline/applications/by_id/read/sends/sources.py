"""Opens the table, query or file of a producer's sends, and checks its columns.

No message holds a value of the source, because a column that was named by mistake may hold a payload.
"""

import gc
from collections.abc import Callable, Mapping, Sequence
from enum import StrEnum
from functools import partial
from typing import NamedTuple

import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F
from pyspark.sql.pandas.types import from_arrow_schema

from pipeline.applications.by_id.obstacles import NotComparable
from pipeline.applications.by_id.read.parcels import Batches, make_parcel, pack_events, unpack_rows
from pipeline.applications.by_id.read.payloads.field_hashes import name_field_column
from pipeline.applications.by_id.read.sends.files import LINE, UnreadableSends, read_sends_file
from pipeline.applications.by_id.read.sends.hashing import (
    KEPT_COLUMNS,
    SEND,
    WITH_SPACES,
    SendHasher,
)
from pipeline.applications.by_id.read.sends.table_times import read_times
from pipeline.applications.by_id.read.tables import tables
from pipeline.model.text import sanitise
from pipeline.settings.applications import DeclaredApplication
from pipeline.settings.sends import SendSource
from pipeline.spark.unions import unite
from pipeline.spark_compat import convert_schema
from pipeline.storage.tables.kept_rows import keep_rows
from schemas.delivery import DeliveryObstacle

LOCATOR = "struct(sent_ms, topic, partition, offset)"
"""What an output stores of a send in place of its id. As a struct, it is equal to another one with the same nulls."""
_TIME = tables.ColumnType(
    "a timestamp, or the time since 1970 as a number", r"timestamp.*|(big)?int"
)
_COLUMN_TYPES = {
    "time": _TIME,
    "topic": tables.TEXT,
    "partition": tables.WHOLE,
    "offset": tables.WHOLE,
    "outcome": tables.TEXT,
}
_ROWS_AT_ONCE = 500_000
"""Of a file. The JVM holds all rows that it gets in one call in its heap."""
_ROWS_PER_PARCEL = 25_000


class SendOutcome(StrEnum):
    """What the producer was told."""

    ACKNOWLEDGED = "acknowledged"
    UNKNOWN = "unknown"
    FAILED = "failed"


class OpenedSends(NamedTuple):
    """The source of a producer, with checked columns.

    Attributes:
        rows: `sent_ms`, `topic`, `partition`, `offset`, `outcome` and `line`, as far as the source has them. The parts
            of the id are `id0`, `id1` and so on, and the fields of `same` begin with `field0`. The struct `row` is the
            user's own row.
        has_time_zone: If False, `sent_ms` reads a local time as UTC.
        is_pinned: A second read gives the same rows.
        version: That of a Delta table, which was written at `written_ms`.
        parcels: For a file, the same as `rows`, without `row`. They are faster to read.
        unfinished_line: The row of a file that may be half written.
        row_count: Known only for a file.
    """

    rows: DataFrame
    has_time_zone: bool
    is_pinned: bool
    version: int | None = None
    written_ms: int | None = None
    parcels: DataFrame | None = None
    unfinished_line: int | None = None
    row_count: int | None = None


def open_sends(spark: SparkSession, entry: DeclaredApplication) -> OpenedSends:
    """Takes a declared producer. Raises `WrongTable` or `NotComparable`."""
    assert entry.sent
    assert entry.by
    id_columns = entry.by.input.split(",")
    fields = {name_field_column(at): field.input for at, field in enumerate(entry.same)}
    if entry.sent.file:
        return _open_file(spark, entry.sent, id_columns, fields)
    return _open_table(spark, entry.sent, id_columns, fields)


def _open_file(
    spark: SparkSession, source: SendSource, id_columns: Sequence[str], fields: Mapping[str, str]
) -> OpenedSends:
    file = source.location
    if file.target is None:
        text = f"the file {file.name} is not stored in the output. Give your settings to this step with --conf"
        raise NotComparable(DeliveryObstacle.NO_TABLE, text)
    try:
        content = read_sends_file(
            file.target,
            columns=id_columns,
            time_column=source.time,
            is_verifiable_producer=source.format is not None,
            number_columns=list(filter(None, [source.partition, source.offset])),
            outcome_column=source.outcome,
            topic_column=source.topic,
            field_columns=list(fields.values()),
        )
    except UnreadableSends as error:
        problem = error.problem_without_columns if file.is_private else error.problem
        text = sanitise(f"the file {file.name} {problem}".removesuffix("."))
        raise NotComparable(DeliveryObstacle.NO_TABLE, text) from None
    names = {
        **fields,
        **{"sent_ms" if key == "time" else key: name for key, name in source.columns.items()},
        **{f"id{number}": name for number, name in enumerate(id_columns)},
        "line": LINE,
    }
    table = pa.table({column: content.rows[name] for column, name in names.items()})
    for number, name in enumerate(id_columns):
        if not content.with_spaces[name].equals(content.rows[name]):
            table = table.append_column(f"id{number}{WITH_SPACES}", content.with_spaces[name])
    table = table.cast(convert_schema(from_arrow_schema(table.schema)))
    is_large = len(table) > _ROWS_AT_ONCE
    parcels = _send_in_pieces(spark, table) if is_large else _send_parcels(spark, table)
    columns = {name: column for column, name in names.items()}
    own_row = F.struct(*(F.col(columns[name]).alias(name) for name in content.rows.column_names))
    rows = unpack_rows(parcels, table.schema).withColumn("row", own_row)
    return OpenedSends(
        rows,
        content.has_time_zone,
        is_pinned=not is_large,
        parcels=parcels,
        unfinished_line=content.unfinished_line,
        row_count=len(table),
    )


def _send_parcels(spark: SparkSession, rows: pa.Table) -> DataFrame:
    parcels = [make_parcel(batch) for batch in rows.to_batches(_ROWS_PER_PARCEL) if len(batch)]
    return spark.createDataFrame(pa.table({"parcel": pa.array(parcels, pa.binary())}))


def _send_in_pieces(spark: SparkSession, rows: pa.Table) -> DataFrame:
    """Only the executors keep the pieces, on disk if necessary. So Spark cannot restore one that it loses."""
    kept = []
    for start in range(0, len(rows), _ROWS_AT_ONCE):
        piece = rows.slice(start, _ROWS_AT_ONCE)
        kept.append(keep_rows(_send_parcels(spark, piece), is_repeatable=False))
        # PySpark's objects form cycles. Until they are collected, the driver's JVM holds three more copies of a piece.
        gc.collect()
    return unite(kept)


def _open_table(
    spark: SparkSession, source: SendSource, id_columns: Sequence[str], fields: Mapping[str, str]
) -> OpenedSends:
    location = source.location
    with tables.explain_failure(location):
        table = tables.open_source(spark, location, is_query=source.query is not None)
        select = partial(tables.select_column, location, table.rows)
        columns = [
            select("by", name, tables.ID).alias(f"id{number}")
            for number, name in enumerate(id_columns)
        ]
        columns += [
            select(setting, name, _COLUMN_TYPES[setting]).alias(setting)
            for setting, name in source.columns.items()
        ]
        columns += [
            select("same", name, tables.ANY_TYPE).alias(alias) for alias, name in fields.items()
        ]
        rows = table.rows.select(*columns, F.struct("*").alias("row"))
        has_time_zone = True
        if source.time:
            sent_ms, has_time_zone = read_times(source, table, rows)
            rows = rows.withColumn("sent_ms", sent_ms).drop("time")
    if source.offset:
        numbers = {name: F.expr(f"try_cast({name} AS bigint)") for name in ("partition", "offset")}
        rows = rows.withColumns(numbers)
    return OpenedSends(
        rows,
        has_time_zone=has_time_zone,
        is_pinned=table.version is not None,
        version=table.version,
        written_ms=table.written_ms,
    )


def hash_sends(rows: DataFrame, entry: DeclaredApplication, hash_key: bytes) -> DataFrame:
    """Takes `OpenedSends.rows`, and returns rows of `SEND`. They keep those of `KEPT_COLUMNS` that they have."""
    schema = from_arrow_schema(SEND)
    for name in KEPT_COLUMNS:
        if name in rows.columns:
            schema = schema.add(name, rows.schema[name].dataType)
    return rows.mapInArrow(SendHasher.for_producer(entry, hash_key).read_rows, schema)


def hash_source(source: OpenedSends, entry: DeclaredApplication, hash_key: bytes) -> DataFrame:
    """Returns rows of `SEND`."""
    rows, read = _choose_reader(source, entry, hash_key)
    return rows.mapInArrow(read, from_arrow_schema(SEND))


def pack_sends(
    source: OpenedSends, entry: DeclaredApplication, hash_key: bytes, task_count: int
) -> DataFrame:
    """Returns parcels of `SEND`."""
    return pack_events(*_choose_reader(source, entry, hash_key), task_count)


def _choose_reader(
    source: OpenedSends, entry: DeclaredApplication, hash_key: bytes
) -> tuple[DataFrame, Callable[[Batches], Batches]]:
    """Returns the fastest form of the source, and the function that turns it into rows of `SEND`."""
    hasher = SendHasher.for_producer(entry, hash_key)
    if source.parcels is None:
        return source.rows.drop("row"), hasher.read_rows
    return source.parcels, hasher.read_parcels
