"""Opens the table, query or file of a producer's sends, and checks its columns.

No message holds a value of the source, because a column that was named by mistake may hold a payload.
"""

from collections.abc import Mapping, Sequence
from enum import StrEnum
from functools import partial
from typing import NamedTuple

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F
from pyspark.sql.pandas.types import from_arrow_schema

from pipeline.applications.by_id.read.parcels import unpack_rows
from pipeline.applications.by_id.read.payloads.field_hashes import name_field_column
from pipeline.applications.by_id.read.sends.file_parcels import SendsFile, send_parcels
from pipeline.applications.by_id.read.sends.hashing import KEPT_COLUMNS, SEND, SendHasher
from pipeline.applications.by_id.read.sends.table_times import read_times
from pipeline.applications.by_id.read.tables import tables
from pipeline.settings.applications import DeclaredApplication
from pipeline.settings.sends import SendSource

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


class SendOutcome(StrEnum):
    """What the producer was told."""

    ACKNOWLEDGED = "acknowledged"
    UNKNOWN = "unknown"
    FAILED = "failed"


class SourceFacts(NamedTuple):
    """What is known about the source of a producer as a whole.

    Attributes:
        has_time_zone: If False, `sent_ms` reads a local time as UTC.
        is_pinned: A second read gives the same rows.
        version: That of a Delta table, which was written at `written_ms`.
        unfinished_line: The row of a file that may be half written.
    """

    has_time_zone: bool
    is_pinned: bool
    version: int | None = None
    written_ms: int | None = None
    unfinished_line: int | None = None


class OpenedSends(NamedTuple):
    """The source of a producer, with checked columns.

    Attributes:
        rows: `sent_ms`, `topic`, `partition`, `offset`, `outcome` and `line`, as far as the source has them. The parts
            of the id are `id0`, `id1` and so on, and the fields of `same` begin with `field0`. The struct `row` is the
            user's own row.
    """

    rows: DataFrame
    facts: SourceFacts


def open_sends(spark: SparkSession, entry: DeclaredApplication) -> OpenedSends:
    """Takes a declared producer. Raises `WrongTable` or `NotComparable`."""
    assert entry.sent
    assert entry.by
    if entry.sent.file:
        return _open_file(spark, SendsFile(entry))
    fields = {name_field_column(at): field.input for at, field in enumerate(entry.same)}
    return _open_table(spark, entry.sent, entry.by.input.split(","), fields)


def describe_file(file: SendsFile, *, is_pinned: bool) -> SourceFacts:
    return SourceFacts(file.has_time_zone, is_pinned, unfinished_line=file.unfinished_line)


def _open_file(spark: SparkSession, file: SendsFile) -> OpenedSends:
    parcels, unpinned = send_parcels(spark, file.read_parcels(reader=0))
    own_row = F.struct(*(F.col(column).alias(name) for name, column in file.columns.items()))
    rows = unpack_rows(parcels, file.schema).withColumn("row", own_row)
    return OpenedSends(rows, describe_file(file, is_pinned=not unpinned))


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
    is_pinned = table.version is not None
    return OpenedSends(rows, SourceFacts(has_time_zone, is_pinned, table.version, table.written_ms))


def hash_sends(rows: DataFrame, entry: DeclaredApplication, hash_key: bytes) -> DataFrame:
    """Takes `OpenedSends.rows`, and returns rows of `SEND`. They keep those of `KEPT_COLUMNS` that they have."""
    schema = from_arrow_schema(SEND)
    for name in KEPT_COLUMNS:
        if name in rows.columns:
            schema = schema.add(name, rows.schema[name].dataType)
    return rows.mapInArrow(SendHasher.for_producer(entry, hash_key).read_rows, schema)
