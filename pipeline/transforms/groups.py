"""Runs Python on the rows of a DataFrame: a replay on each group, or a rule on each row."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

import pyarrow as pa
from pyspark.errors import PySparkTypeError
from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F
from pyspark.sql.types import DayTimeIntervalType, IntegralType, StructType

from pipeline.model.errors import UsageError
from pipeline.settings.values import quote_name
from pipeline.silver.array_rows import build_batches
from pipeline.silver.stateful import LogReplay, replay_steps, split_groups
from pipeline.spark_compat import convert_schema
from pipeline.storage.arrow import parse_ddl, to_arrow
from pipeline.storage.parquet import TableRows
from pipeline.transforms.layout import check_frame, find_name
from schemas.table import Table

Pieces = Iterator[pa.RecordBatch]
Replay = Callable[[tuple[Any, ...], Pieces], Iterable[pa.RecordBatch | pa.Table]]
_OTHER_KEY_TYPES = (
    "string",
    "binary",
    "boolean",
    "date",
    "time",
    "timestamp",
    "timestamp_ntz",
    "char",
    "varchar",
)
_BYTEWISE = "UTF8_BINARY"


def map_groups_with_state(
    rows: DataFrame,
    key: str | Sequence[str],
    order: str | Column | Sequence[str | Column],
    replay: Replay,
    schema: str | StructType,
) -> DataFrame:
    """Replays each group of rows in order, and returns what the replays yield.

    This is `flatMapGroupsWithState` for a batch job, which PySpark has only for streams. A group arrives in pieces, so
    it need not fit into memory. The state is whatever `replay` keeps between two pieces.

    Timestamps arrive in the session's time zone, or in UTC if Python does not know its name, such as GMT+2. If `replay`
    yields a time without a zone for a column of the type timestamp, it counts as UTC.

    Args:
        rows: Any DataFrame.
        key: The columns that identify a group. Null is a value like any other.
        order: The order of the rows within a group.
        replay: Is called once for each group, with the tuple of its key and an iterator over its rows as
            `pyarrow.RecordBatch`. It yields record batches or tables, which have at least the columns of `schema`.
        schema: The columns of the result, as DDL or as a `StructType`.

    Raises:
        UsageError: A column of the key is missing, or has a type that cannot be a key. Or Arrow cannot carry a type
            of `schema`.
    """
    check_frame(rows, "rows")
    names = [
        find_name(rows, name, rows.columns) or name
        for name in ([key] if isinstance(key, str) else key)
    ]
    _check_key(rows, names)
    # After a join on the key, Spark drops a repartition by that key as needless. If the join then becomes a broadcast,
    # a group stays in several tasks. No earlier step has distributed the rows by this hash.
    place = F.xxhash64(F.lit("map_groups_with_state"), *map(quote_name, names))
    return _replay_in_place(rows.repartition(place), names, order, replay, schema)


def replay_groups(rows: DataFrame, key: Sequence[str], replay: Replay, schema: str) -> DataFrame:
    """Replays each log in the order of its offsets. The rows come from a window over the key, so need no shuffle."""
    # Spark drops this repartition if the window has distributed the rows by the whole key, as it usually has.
    return _replay_in_place(rows.repartition(*key), key, "base_offset", replay, schema)


def _replay_in_place(
    rows: DataFrame,
    key: Sequence[str],
    order: str | Column | Sequence[str | Column],
    replay: Replay,
    schema: str | StructType,
) -> DataFrame:
    """Takes rows whose groups are each in one task, and returns what their replays yield."""
    try:
        result = convert_schema(rows.mapInArrow(_pass_on, schema).schema)
    except (NotImplementedError, PySparkTypeError) as error:
        raise UsageError(f"schema has a type that a replay cannot return: {error}") from None

    def replay_each(batches: Pieces) -> Pieces:
        for values, pieces in split_groups(map(_use_known_zones, batches), key):
            yield from conform_outputs(replay(values, pieces), result)

    # mypy does not know that the only sequences which callers pass are lists and tuples.
    order = order if isinstance(order, list | tuple) else [order]  # type: ignore[list-item]
    return rows.sortWithinPartitions(*map(quote_name, key), *order).mapInArrow(replay_each, schema)


def _use_known_zones(batch: pa.RecordBatch) -> pa.RecordBatch:
    """Returns the same rows, with UTC instead of a time zone that only Java knows."""
    schema = pa.schema(map(_replace_unknown_zone, batch.schema))
    if schema == batch.schema:
        return batch
    columns = [column.cast(field.type) for column, field in zip(batch.columns, schema)]
    return pa.RecordBatch.from_arrays(columns, schema=schema)


def _replace_unknown_zone(field: pa.Field) -> pa.Field:
    kind = field.type
    if pa.types.is_struct(kind):
        kind = pa.struct(map(_replace_unknown_zone, kind))
    elif pa.types.is_map(kind):
        kind = pa.map_(*map(_replace_unknown_zone, (kind.key_field, kind.item_field)))
    elif pa.types.is_list(kind):
        kind = pa.list_(_replace_unknown_zone(kind.value_field))
    elif pa.types.is_timestamp(kind):
        try:
            pa.scalar(0, kind).as_py()
        except KeyError, ValueError:
            kind = pa.timestamp(kind.unit, "UTC")
    return field.with_type(kind)


def _check_key(rows: DataFrame, names: Sequence[str]) -> None:
    if not names:
        raise UsageError("the key needs at least one column.")
    for name in names:
        if name not in rows.columns:
            raise UsageError(f"the DataFrame has no column {name!r}, which is part of the key.")
        kind = rows.schema[name].dataType
        # Spark sorts by the collation, but Arrow would compare the bytes.
        if (collation := getattr(kind, "collation", _BYTEWISE)) != _BYTEWISE:
            raise UsageError(
                f"the column {name!r} has the collation {collation}, so it cannot be part of the key. "
                f"Give it the collation {_BYTEWISE}. To ignore the case, apply lower() first."
            )
        is_whole_number = isinstance(kind, IntegralType | DayTimeIntervalType)
        if not is_whole_number and kind.typeName() not in _OTHER_KEY_TYPES:
            raise UsageError(
                f"the column {name!r} is {kind.simpleString()}, which cannot be part of the key. "
                "Use strings, whole numbers, booleans, dates or timestamps."
            )


def conform_outputs(outputs: object, schema: pa.Schema) -> Pieces:
    """Takes what the replay of one group returns, and yields its rows with the columns of the result."""
    if isinstance(outputs, pa.Table | pa.RecordBatch) or not isinstance(outputs, Iterable):
        raise UsageError(
            f"replay must yield its tables, but it has returned a {type(outputs).__name__}."
        )
    for output in outputs:
        if not isinstance(output, pa.Table | pa.RecordBatch):
            raise UsageError(
                f"replay must yield a pyarrow.Table or RecordBatch, not a {type(output).__name__}."
            )
        if missing := [name for name in schema.names if name not in output.schema.names]:
            raise UsageError(f"replay has yielded a table without the columns {missing} of schema.")
        yield from pa.table(output.select(schema.names)).cast(schema).to_batches()


def run_replay(replay: LogReplay, pieces: Iterable[pa.RecordBatch]) -> Iterator[TableRows]:
    """Gives one log to a replay of the audit, and yields the rows of all its tables."""
    return build_batches(replay_steps(replay, map(pa.table, pieces)))


def keep_table(rows: Iterable[TableRows], wanted: Table) -> Pieces:
    """Yields the rows of one table."""
    return (batch for table, batch in rows if table == wanted)


def apply_rule(
    rows: DataFrame, rule: Callable[[dict[str, Any]], Iterable[tuple[Any, ...]]], added: str
) -> DataFrame:
    """Returns each row once for each tuple that a rule yields for it. `added` has the columns of these tuples."""

    def apply(batches: Pieces) -> Pieces:
        for batch in batches:
            found = [(at, new) for at, row in enumerate(batch.to_pylist()) for new in rule(row)]
            if found:
                positions, values = zip(*found)
                result = batch.take(list(positions))
                (columns,) = to_arrow(values, parse_ddl(added)).to_batches()
                for field, column in zip(columns.schema, columns.columns):
                    result = result.append_column(field, column)
                yield result

    new_fields = rows.mapInArrow(_pass_on, added).schema.fields
    return rows.mapInArrow(apply, StructType([*rows.schema.fields, *new_fields]))


def _pass_on(batches: Pieces) -> Pieces:
    return batches
