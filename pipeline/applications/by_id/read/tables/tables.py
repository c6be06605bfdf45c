"""Reads the tables that a pipeline writes: a Delta table by its path, a name in Spark's catalog, or a query.

No message holds a value of the table, because a column that was named by mistake may hold a payload.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import NamedTuple

import pyarrow as pa
from py4j.protocol import Py4JJavaError
from pyspark.errors import AnalysisException, ParseException, PySparkException
from pyspark.sql import Column, DataFrame, Row, SparkSession
from pyspark.sql import functions as F

from pipeline.applications.by_id.read.column_names import (
    MAX_LISTED_COLUMNS,
    SEPARATORS,
    describe_columns,
    find_columns,
    split_names,
)
from pipeline.applications.by_id.read.payloads.field_hashes import (
    hash_field_columns,
    name_field_column,
)
from pipeline.applications.by_id.read.payloads.identity import HASH_COLUMNS, hash_columns
from pipeline.applications.by_id.read.tables.offsets import measure_partitions, reduce_to_blocks
from pipeline.applications.by_id.read.topics.changes import KeyForm
from pipeline.model.address import explain_missing_connector
from pipeline.model.errors import ConfigError
from pipeline.model.installation import get_launcher
from pipeline.model.keys import Partition
from pipeline.model.manual import cite_page
from pipeline.model.text import sanitise
from pipeline.settings.applications import DeclaredApplication, EventId, TableOutput
from pipeline.settings.locations import Location
from pipeline.settings.values import quote_name, quote_parts
from pipeline.spark.unions import unite
from pipeline.spark_compat import silence_query_log
from pipeline.storage.tables.cluster_failures import is_cluster_failure
from pipeline.storage.tables.kept_rows import keep_rows
from pipeline.storage.tables.queries import register_view
from schemas.delivery import DeliveryObstacle

_MAX_PARTITION = 100_000
"""A higher number is not that of a partition. The driver gets a row for each partition."""
_CSV_QUERY = re.compile(r"(?i)\s*SELECT\s+\*\s+FROM\s+csv\.`[^`?]*?(?P<name>[^`/?@]+)/?[`?]")
"""The columns of such a query are the first row of a file. Those of another query may quote its SQL."""
_CSV_HINT = (
    "Spark has numbered the columns, as it does for CSV. If the files have a header, write "
    "WITH (header=true, inferSchema=true) after their path. If your Spark ignores or refuses that, create a table "
    "with these options, and name it"
)
_OF_DATABASE = {
    "FAILED_JDBC.CONNECTION": "Its database is down, or refuses the login. Check its url, its user and its password",
    "CANNOT_LOAD_CATALOG.PLUGIN_CLASS_NOT_FOUND": "Spark lacks a class. For a database, check its driver and its jar",
    "REQUIRES_SINGLE_PART_NAMESPACE": "Add --conf with a file whose setting databases names its database, or "
    "give Spark the settings of its catalog",
}
"""The advice for some of Spark's error conditions."""
_BLANKS = " \t\r\n\xa0"
"""Kafka allows none of them in the name of a topic, but a CSV file or a column of fixed width can add them."""
_HASHES = "hash_high bigint, hash_low bigint, hash_written bigint, remark string, field_hashes array<bigint>"


class WrongTable(ConfigError):
    """A table cannot be compared with the input. That says nothing about lost records."""

    def __init__(
        self, table: Location, problem: str, obstacle: DeliveryObstacle = DeliveryObstacle.NO_TABLE
    ) -> None:
        super().__init__(sanitise(f"the table {table.name} {problem}"))
        self.obstacle = obstacle


class ColumnType(NamedTuple):
    """`pattern` matches the names of the types in Spark SQL."""

    description: str
    pattern: str


TEXT = ColumnType("a string", r"string.*|(var)?char.*")
WHOLE = ColumnType("a whole number", r"(tiny|small|big)?int|decimal\(\d+,0\)")
ID = ColumnType(
    "a string, a number, a date or bytes, in the same form as in the record",
    rf"{TEXT.pattern}|{WHOLE.pattern}|decimal.*|double|binary|boolean|date",
)
ANY_TYPE = ColumnType("any value", ".*")
_VERSION = ColumnType(
    "a whole number or a time", rf"{TEXT.pattern}|{WHOLE.pattern}|date|timestamp.*"
)


class OpenedTable(NamedTuple):
    """A table whose columns were checked. Only a Delta table has the last three attributes.

    Attributes:
        rows: The columns of `by` or the key, of the offsets, of `row_version` and of `same`, if they are declared.
        sql_name: Its name in a statement.
        version: The version that `rows` reads.
        written_ms: When its newest version was written.
    """

    output: TableOutput
    by: EventId | None
    row_version: EventId | None
    rows: DataFrame
    sql_name: str | None
    version: int | None
    written_ms: int | None


class TableSource(NamedTuple):
    """All columns of a table. `OpenedTable` explains the other attributes."""

    rows: DataFrame
    sql_name: str | None = None
    version: int | None = None
    written_ms: int | None = None


def find_written_ms(tables: Sequence[OpenedTable]) -> int | None:
    """Returns when the last of some tables was changed, if all of them tell."""
    times = [table.written_ms or 0 for table in tables]
    return max(times) if all(times) else None


def are_pinned(tables: Sequence[OpenedTable]) -> bool:
    """Whether a second read gives the same rows."""
    return all(table.version is not None for table in tables)


class Extent(NamedTuple):
    first_offset: int
    last_offset: int
    row_count: int


class TableOffsets(NamedTuple):
    """What a table holds of the input topics.

    Attributes:
        blocks: For `Request.offset_blocks`.
        extents: By topic and partition.
        rows_without_offset: Their topic, partition or offset is null or impossible. Each may be any input record.
        keyed_rows: For `upserts`, the `topic`, `partition`, `offset`, `version` and hashed `key` of each row.
    """

    blocks: DataFrame
    extents: dict[Partition, Extent]
    rows_without_offset: int
    keyed_rows: DataFrame | None


def open_table(
    spark: SparkSession,
    output: TableOutput,
    by: EventId | None = None,
    version: int | None = None,
    *,
    row_version: EventId | None = None,
    same: Sequence[EventId] = (),
) -> OpenedTable:
    """Pins a version of a Delta table, by default the newest, and checks the columns. Raises `WrongTable`."""
    table = output.location
    with explain_failure(table):
        source = open_source(spark, table, is_query=output.query is not None, version=version)
        rows = source.rows
        select = partial(select_column, table, rows)
        if by:
            pairs = zip(by.input.split(","), by.output.split(","), strict=True)
            names = [_name_column(rows, part, name) for part, name in pairs]
            columns = [select("by", name, ID).alias(f"id{at}") for at, name in enumerate(names)]
        else:
            columns = [select("key", output.key, ID).alias("key")] if output.key else []
        types = {"topic": TEXT, "partition": WHOLE, "offset": WHOLE}
        columns += [
            select(setting, name, allowed_types).alias(setting)
            for setting, allowed_types in types.items()
            if (name := getattr(output, setting))
        ]
        if row_version:
            columns += [
                select("version", name, _VERSION).alias(f"version{at}")
                for at, name in enumerate(row_version.output.split(","))
            ]
        columns += [
            select("same", _name_column(rows, *field), ANY_TYPE).alias(name_field_column(at))
            for at, field in enumerate(same)
        ]
    return OpenedTable(
        output=output,
        by=by,
        row_version=row_version,
        rows=rows.select(columns),
        sql_name=source.sql_name,
        version=source.version,
        written_ms=source.written_ms,
    )


def _name_column(rows: DataFrame, part: str, name: str) -> str:
    """A job that parses the value often keeps it as a struct of that name."""
    return part if part.endswith(f".{name}") and _find_column(rows, part) else name


def read_key_forms(spark: SparkSession, entry: DeclaredApplication) -> list[KeyForm]:
    """Returns how the tables of a pipeline hold each part of `by`, if it has both. Raises `WrongTable`."""
    if not (entry.tables and entry.by):
        return []
    types = [dict(open_table(spark, table, entry.by).rows.dtypes) for table in entry.tables]
    names = (f"id{at}" for at in range(entry.by.input.count(",") + 1))
    return [_classify_key([own[name] for own in types]) for name in names]


def _classify_key(column_types: Sequence[str]) -> KeyForm:
    if all(re.fullmatch(TEXT.pattern, name) for name in column_types):
        return KeyForm.TEXT
    are_fractions = all(name.startswith(("decimal", "double")) for name in column_types)
    return KeyForm.FRACTION if are_fractions else KeyForm.OTHER


def open_source(
    spark: SparkSession, table: Location, *, is_query: bool, version: int | None = None
) -> TableSource:
    """Returns all columns of a table or a query. Call it inside `explain_failure`."""
    if table.target is None:
        raise WrongTable(
            table, "is not stored in the output. Give your settings to this step with --conf"
        )
    if is_query:
        source = _open_query(spark, table)
    elif "/" in table.target:
        source = _open_path(spark, table, version)
    else:
        source = _open_name(spark, table, version)
    if source.rows.isStreaming:
        raise WrongTable(table, "is a stream. Read it with spark.read instead of spark.readStream")
    return source


def _open_query(spark: SparkSession, query: Location) -> TableSource:
    try:
        # Spark runs a command as soon as it gets one. A subquery cannot be a command.
        rows = spark.sql(f"SELECT * FROM (\n{query.target}\n)")
    except ParseException as error:
        raise WrongTable(
            query, f"is not a valid SELECT statement ({name_cause(error)}), so it was not run"
        ) from None
    with register_view(rows) as name:
        spark.catalog.refreshTable(name)
    return TableSource(rows)


def _open_path(spark: SparkSession, table: Location, version: int | None) -> TableSource:
    name = f"delta.{quote_name(str(table.target))}"
    try:
        source = _pin_version(spark, name, version)
    except ParseException:  # Only Delta's parser knows the statement.
        raise WrongTable(
            table,
            "needs Delta Lake, which this Spark session lacks. If you start Spark yourself, configure it as "
            f"{cite_page('guides/publish.md')} shows. Otherwise download Delta's JARs with: {get_launcher()} set-up",
        ) from None
    except AnalysisException as error:
        raise WrongTable(
            table,
            f"does not exist, or is not a Delta table ({name_cause(error)}). Name the folder that holds "
            "_delta_log. For another format, write a query, or name a table of Spark's catalog",
        ) from None
    if _is_partition_folder(spark, name):
        raise WrongTable(
            table, "is only one partition of a Delta table. Name the folder that holds _delta_log"
        )
    return source


def _is_partition_folder(spark: SparkSession, name: str) -> bool:
    """Delta reads such a folder as a filter on its table. It describes it either as that table, or as plain files."""
    column, equals, _ = name.rpartition("/")[2].partition("=")
    if not equals:
        return False
    partition_columns = spark.sql(f"DESCRIBE DETAIL {name}").collect()[0]["partitionColumns"]
    return partition_columns is None or column in partition_columns


def _open_name(spark: SparkSession, table: Location, version: int | None) -> TableSource:
    try:
        name = quote_parts(str(table.target))
        is_in_catalog = spark.catalog.tableExists(name)
    except ValueError:
        is_in_catalog = False
    except AnalysisException as error:
        cause = name_cause(error)
        advice = _OF_DATABASE.get(cause, "Check the settings of its catalog")
        raise WrongTable(table, f"cannot be looked up ({cause}). {advice}") from None
    if not is_in_catalog:
        raise WrongTable(
            table,
            "is not in Spark's catalog. Check its name, and the settings of its database or catalog. If you mean "
            "the folder of a Delta table, write its path with a /",
        )
    try:
        return _pin_version(spark, name, version)
    except AnalysisException:  # It is a view, or has another format.
        if version is not None:
            raise
    # A session remembers the files of a table. The rows of newer files would seem lost.
    spark.catalog.refreshTable(name)
    return TableSource(spark.table(name))


def _pin_version(spark: SparkSession, name: str, version: int | None) -> TableSource:
    history = spark.sql(f"DESCRIBE HISTORY {name} LIMIT 1")
    ((newest, written_ms),) = history.select("version", F.unix_millis("timestamp")).collect()
    pinned = newest if version is None else version
    rows = spark.sql(f"SELECT * FROM {name} VERSION AS OF {pinned:d}")
    return TableSource(rows, name, pinned, written_ms)


def _find_column(rows: DataFrame, name: str) -> tuple[Column, str] | None:
    """Returns a column and its type. A dot is part of its name, or else leads into a struct or map."""
    for quote in (quote_name, quote_parts):
        with suppress(AnalysisException, ValueError):
            column = F.col(quote(name))
            return column, rows.select(column).schema[0].dataType.simpleString()
    return None


def select_column(
    table: Location, rows: DataFrame, setting: str, name: str, wanted: ColumnType
) -> Column:
    match = _find_column(rows, name)
    if match is None:
        problem = f"has no column {name}, which the setting {setting} names"
        if table.name == table.target and len(rows.columns) <= MAX_LISTED_COLUMNS:
            problem += f". Its columns are: {', '.join(rows.columns)}"
        if "_c0" in rows.columns:
            problem += f". {_CSV_HINT}"
        elif csv_file := _CSV_QUERY.match(table.target or ""):
            problem += _explain_csv(table, csv_file["name"], rows.columns, name)
        raise WrongTable(table, problem)
    column, actual = match
    if not re.fullmatch(wanted.pattern, actual):
        raise WrongTable(
            table,
            f"has the type {actual.partition('<')[0]} in its column {name}, but the setting {setting} needs "
            f"{wanted.description}. Name another column, or write a query that converts it",
        )
    return F.btrim(column, F.lit(_BLANKS)) if setting == "topic" else column


def _explain_csv(table: Location, file_name: str, found: Sequence[str], wanted: str) -> str:
    """Spark takes the first line for the header, and expects UTF-8 and commas without spaces."""
    source = "" if table.is_private else f". It reads the file {file_name}"
    separator = next((sign for sign in SEPARATORS if sign in found[0]), None) if found else None
    if any("\0" in column for column in found):
        return f"{source}. The file seems to be in UTF-16. Save it as UTF-8"
    # Unless the line has a declared name, it may be a row, which no message may quote.
    is_header = find_columns(wanted, split_names(found))
    listing = (
        f"{source}. {describe_columns(found)}" if is_header and not table.is_private else source
    )
    if find_columns(wanted, found):
        options = "ignoreLeadingWhiteSpace=true, ignoreTrailingWhiteSpace=true"
        return f"{listing}. The names have spaces around them, so add {options} to WITH (...)"
    if separator:
        return (
            f"{listing}. If {separator!r} separates the values, add sep={separator!r} to WITH (...)"
        )
    return f"{listing}. Check that its first line is a header with this name, and no title"


@contextmanager
def explain_failure(table: Location) -> Iterator[None]:
    """Turns an error of Spark into `WrongTable`, unless the cluster has failed."""
    try:
        with silence_query_log():
            yield
    except (PySparkException, Py4JJavaError) as error:
        if is_cluster_failure(error):
            raise
        if advice := explain_missing_connector(str(error)):
            raise WrongTable(table, f"cannot be read. {advice}") from error
        cause = name_cause(error)
        advice = _OF_DATABASE.get(cause, "Query it in Spark to see the details")
        raise WrongTable(table, f"cannot be read ({cause}). {advice}") from error


def name_cause(error: Exception) -> str:
    """Returns Spark's error condition, or else the class of the innermost exception. Their texts may quote a row."""
    conditions = re.findall(r"(?m)(?:^|Exception: )\[([A-Z_.]+)\]", str(error))
    classes = re.findall(r"(?m)^(?:Caused by)?: (?:\w+\.)+(\w+)", str(error))
    return str((conditions[:1] or classes or [type(error).__name__])[-1])


def read_offsets(
    tables: Sequence[OpenedTable], topics: Mapping[str, str], hash_key: bytes | None = None
) -> TableOffsets:
    """Reads the offset columns in full, and adds up the rows of the tables. Raises `WrongTable`.

    Args:
        topics: The real name of each input topic, with its name in the run, which may be a pseudonym.
        hash_key: Also read the column `key`, for `keyed_rows`.
    """
    location = name_together(tables)
    is_pinned = are_pinned(tables)
    with explain_failure(location):
        rows = unite([_place_rows(table, topics) for table in tables])
        if hash_key:
            rows = rows.withColumn("key", hash_kafka_key(hash_key))
            rows = keep_rows(rows, is_repeatable=is_pinned)
        blocks = reduce_to_blocks(rows, is_pinned=is_pinned)
    topic_name = F.get(F.array(*map(F.lit, ["", *topics.values()])), "topic")
    blocks = blocks.withColumn("topic", topic_name)
    partitions = measure_partitions(blocks).collect()
    extents = list_extents(partitions)
    unplaced = sum(row.row_count for row in partitions if row.partition is None and row.topic != "")
    if not extents and any(row.topic == "" for row in partitions):
        inputs = ", ".join(sorted(topics.values()))
        column = next(table.output.topic for table in tables if table.output.topic)
        raise WrongTable(
            location,
            f"has no row of {inputs}: its column {column} names only other topics. Check that "
            "this is the right table. If the writer renames the topic, leave out the setting topic",
            DeliveryObstacle.NO_MATCH,
        )
    keyed_rows = rows.withColumn("topic", topic_name) if hash_key else None
    return TableOffsets(blocks, extents, unplaced, keyed_rows)


def list_extents(partitions: Sequence[Row]) -> dict[Partition, Extent]:
    """Takes the rows of `measure_partitions`."""
    return {
        Partition(row.topic, row.partition): Extent(
            row.first_offset, row.last_offset, row.row_count
        )
        for row in partitions
        if row.partition is not None
    }


def hash_kafka_key(hash_key: bytes, column: str = "key") -> Column:
    """A number in a table is the same key as its digits in a record."""
    return F.unhex(F.sha2(F.concat(F.lit(hash_key.hex()), F.col(column).cast("string")), 256))


def has_text(column: str, texts: Iterable[bytes]) -> Column:
    """Whether a column, written as text, is one of these.

    A database may refuse the cast. Spark keeps it to itself, because it hands no `hex` to a database.
    """
    return F.hex(F.col(column).cast("string")).isin([text.hex().upper() for text in texts])


def name_together(tables: Sequence[OpenedTable]) -> Location:
    return Location(" or ".join(table.output.location.name for table in tables), None)


def _place_rows(table: OpenedTable, topics: Mapping[str, str]) -> DataFrame:
    """Numbers the topics, and makes the partition and the offset null unless the row can be that of an input."""
    location = table.output.location
    inputs = ", ".join(sorted(topics.values()))
    # Grouping by a number is much faster than by a name. 0 stands for all other topics.
    if table.output.topic:
        topic = F.when(F.col("topic").isNull(), F.lit(None))
        for number, real_name in enumerate(topics, 1):
            topic = topic.when(F.col("topic") == real_name, number)
        topic = topic.otherwise(0)
    elif len(topics) == 1:
        topic = F.lit(1)
    else:
        raise WrongTable(
            location,
            f"may hold rows of several topics: {inputs}. Name its column for them with the setting topic, "
            "or choose one with the setting inputs",
        )
    is_placed = f"topic > 0 AND partition BETWEEN 0 AND {_MAX_PARTITION} AND offset >= 0"
    return table.rows.withColumn("topic", topic).selectExpr(
        "topic",
        f"if({is_placed}, int(partition), NULL) AS partition",
        f"if({is_placed}, bigint(offset), NULL) AS offset",
        "string(key) AS key" if "key" in table.rows.columns else "NULL AS key",
        *{"version"}.intersection(table.rows.columns),
    )


def hash_rows(tables: Sequence[OpenedTable], hash_key: bytes) -> DataFrame:
    """Reads the ids now, and keeps their hashes on the executors. Raises `WrongTable`."""
    assert tables[0].by is not None
    hash_batches = partial(_hash_batches, tables[0].by.input, hash_key)
    with explain_failure(name_together(tables)):
        hashes = [table.rows.mapInArrow(hash_batches, _HASHES) for table in tables]
        return keep_rows(unite(hashes), is_repeatable=are_pinned(tables))


def _hash_batches(
    identity: str, hash_key: bytes, batches: Iterator[pa.RecordBatch]
) -> Iterator[pa.RecordBatch]:
    for batch in batches:
        columns = [column.to_pylist() for column in batch.columns[: identity.count(",") + 1]]
        hashes, reasons = hash_columns(columns, identity, hash_key)
        remarks = pa.array(map(reasons.get, range(len(batch))), pa.string())
        yield pa.record_batch(
            [*hashes.T, remarks, hash_field_columns(batch, hash_key)],
            names=[*HASH_COLUMNS, "remark", "field_hashes"],
        )
