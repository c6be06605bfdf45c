"""Has Spark answer a `Query` over the tables of one run."""

import re
import secrets
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from typing import Any

import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.types import ArrayType, DataType, StructType

import schemas
from pipeline.model import row_limit
from pipeline.model.memo import Memo
from pipeline.model.query import PARAMETER, Argument, Cuts, Query, build_row
from pipeline.model.row_limit import RowCount, RowLimit
from pipeline.storage import store
from pipeline.storage.arrow import parse_ddl
from pipeline.storage.tables.cluster_failures import needs_new_rows
from pipeline.storage.tables.job_names import name_code, name_subject
from pipeline.storage.tables.kept_rows import keep_rows
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.search import Search
from pipeline.storage.tables.spark_reader import format_replica_filter, make_local_frame, to_frame
from schemas.table import Table

TABLES = {table.name: table for table in schemas.TABLES}
Arguments = Mapping[str, Any]

_MAX_REPEATS = 3
_PYTHON_ROWS = 10_000
"""How many rows are converted to Python objects at a time."""


class RunQueries:
    """Answers the queries of any thread, each once. A table has to be committed before a query names it."""

    def __init__(self, spark: SparkSession, tables: RunTables, cuts: Cuts | None = None) -> None:
        self._spark = spark
        self._tables = tables
        self._views = ExitStack()
        self._memo = Memo()
        self._sources = Memo()
        self._cuts = {} if cuts is None else cuts

    def close(self) -> None:
        """Removes its views from the session, which may be the user's."""
        self._views.close()

    def select[RowT: tuple[Any, ...]](
        self, query: Query[RowT], /, **arguments: Argument
    ) -> Iterator[RowT]:
        """See `Select`."""
        frozen = freeze_arguments(query, arguments)
        if lacks_rows(
            query, frozen, lambda table: bool(self._tables.scan(table, query.span).files)
        ):
            return iter(())
        key = query, *sorted(frozen.items())
        return iterate_rows(
            query, self._memo.compute_once(key, partial(self._fetch_with_repeats, query, frozen))
        )

    def _fetch_with_repeats(self, query: Query[Any], arguments: Arguments) -> pa.Table:
        """Starts again from the tables if Spark has lost the kept rows of a source, and cannot restore them."""
        for _ in range(_MAX_REPEATS):
            sources = self._sources
            try:
                return self._fetch(query, arguments)
            except Exception as error:
                if not needs_new_rows(error):
                    raise
            if self._sources is sources:  # Otherwise another thread has noticed the same loss.
                self._sources = Memo()
        return self._fetch(query, arguments)

    def _fetch(self, query: Query[Any], arguments: Arguments) -> pa.Table:
        if query.limit:
            return self._fetch_limited(query, query.limit, arguments)
        return fetch_rows(self._spark, query, self._open_views(query, arguments), arguments)

    def _open_views(self, query: Query[Any], arguments: Arguments) -> dict[str, str]:
        views = {
            name: self._open_view(TABLES[name], query, arguments) for name in query.table_names
        }
        for name, source in query.sources.items():
            inputs = {input_name: arguments[input_name] for input_name in source.inputs}
            key = source, *inputs.values()
            views[name] = self._sources.compute_once(
                key, partial(self._keep_result, source, inputs)
            )
        return views

    def _keep_result(self, query: Query[Any], inputs: Arguments) -> str:
        """Returns a view of the result."""
        with _plan_query(self._spark, query, self._open_views(query, inputs), inputs) as rows:
            return self._views.enter_context(register_view(keep_rows(rows)))

    def _fetch_limited(self, query: Query[Any], limit: RowLimit, arguments: Arguments) -> pa.Table:
        def fetch(sql: str, row_type: type = query.row_type) -> pa.Table:
            return self._fetch(replace(query, sql=sql, row_type=row_type, limit=None), arguments)

        source = f"({query.sql}\n)"
        rows = fetch(f"SELECT * FROM {source} LIMIT {row_limit.MAX_ROWS + 1}")
        if len(rows) <= row_limit.MAX_ROWS:
            return rows
        if "copy" not in query.columns:
            source += " JOIN (SELECT replica_id, copy, topic, partition FROM {replica}) USING (replica_id)"
        source = f"(SELECT *, if({limit.unless}, NULL, array_compact(array({limit.kinds}))) AS kinds FROM {source})"
        group = "copy, topic, partition, kinds"
        groups = fetch(
            f"SELECT {group}, count(*) AS total, 0 AS omitted FROM {source} WHERE kinds IS NOT NULL GROUP BY {group}",
            RowCount,
        ).to_pylist()
        quota = row_limit.choose_quota([row["total"] for row in groups])
        counts = [RowCount(**row | {"omitted": max(row["total"] - quota, 0)}) for row in groups]
        if any(count.omitted for count in counts):
            self._cuts[query] = sorted(counts)
        number = f"row_number() OVER (PARTITION BY {group} ORDER BY {limit.order})"
        return fetch(
            f"SELECT * FROM (SELECT *, {number} AS number FROM {source}) WHERE kinds IS NULL OR number <= {quota}"
        )

    def _open_view(self, table: Table, query: Query[Any], arguments: Arguments) -> str:
        columns = table.names
        replica_ids = _list_replica_ids(query, arguments)
        needed_ids = None
        if store.is_remote(self._tables.output):
            # Python tasks read an object store, and Spark cannot tell them which columns and rows it needs.
            words = {*re.findall(r"\w+", query.full_sql), *query.columns}
            columns = tuple(name for name in columns if name in words) or columns[:1]
            if query.is_by_replica and "replica_id" in table.names:
                needed_ids = frozenset(replica_ids or ())
        scan = self._tables.plan(Search(table, columns), query.span, replica_ids)

        def register() -> str:
            return self._views.enter_context(register_view(to_frame(self._spark, scan, needed_ids)))

        is_one_run = [part.run_id for part in scan.parts] == [self._tables.run_id]
        if is_one_run:
            return self._memo.compute_once((table.name, columns, needed_ids), register)
        return register()


def _list_replica_ids(query: Query[Any], arguments: Arguments) -> set[int] | None:
    """Returns the replicas that the inputs of a query name, or None if they have no such column."""
    positions = {
        name: position
        for name, ddl in query.inputs.items()
        if (position := parse_ddl(ddl).get_field_index("replica_id")) >= 0
    }
    ids = {row[position] for name, position in positions.items() for row in arguments[name]}
    return ids if positions else None


def freeze_arguments(query: Query[Any], arguments: Mapping[str, Any]) -> Arguments:
    """Reads each input into a tuple of rows."""
    return {
        name: tuple(value) if name in query.inputs else value for name, value in arguments.items()
    }


def lacks_rows(query: Query[Any], arguments: Arguments, has_rows: Callable[[Table], bool]) -> bool:
    """Whether something that a query needs is empty."""
    return not all(
        arguments[name] if name in query.inputs else has_rows(TABLES[name]) for name in query.needs
    )


@contextmanager
def register_view(rows: DataFrame) -> Iterator[str]:
    """Yields a name for the rows in SQL, which no other audit in the session uses."""
    name = f"audit_{secrets.token_hex(8)}"
    rows.createTempView(name)
    try:
        yield name
    finally:
        rows.sparkSession.catalog.dropTempView(name)


def select_from_frames[RowT: tuple[Any, ...]](
    query: Query[RowT], spark: SparkSession, frames: Mapping[str, DataFrame], arguments: Arguments
) -> Iterator[RowT]:
    """Runs a query on tables that are not stored."""
    with ExitStack() as stack:
        views = {
            name: stack.enter_context(register_view(frames[name])) for name in query.table_names
        }
        return iterate_rows(query, fetch_rows(spark, query, views, arguments))


def fetch_rows(
    spark: SparkSession, query: Query[Any], views: Mapping[str, str], arguments: Arguments
) -> pa.Table:
    """Runs a query, given the view of each table and source that it reads."""
    with _plan_query(spark, query, views, arguments) as rows:
        if any(_holds_struct(field.dataType) for field in rows.schema):
            # Arrow refuses a null struct whose fields are declared not null.
            fields = rows.schema.toNullable()
            rows = rows.select(*(rows[field.name].cast(field.dataType) for field in fields))
        if query.keep is not None:
            rows = rows.mapInArrow(partial(_filter_batches, query), rows.schema)
        return rows.toArrow()


@contextmanager
def _plan_query(
    spark: SparkSession, query: Query[Any], views: Mapping[str, str], arguments: Arguments
) -> Iterator[DataFrame]:

    def bind(sql: str) -> str:
        # Spark's own parameters stay unbound in a session with Delta's parser.
        return PARAMETER.sub(lambda name: _format_argument(query, name[1], arguments), sql).format(
            **views, **inputs
        )

    with name_subject(_name_query(query)), ExitStack() as stack:
        inputs = {
            name: stack.enter_context(register_view(make_local_frame(spark, arguments[name], ddl)))
            for name, ddl in query.inputs.items()
            if f"{{{name}}}" in query.full_sql
        }
        if labelled := query.labelled:
            rows = add_labels(
                spark.sql(labelled.sql.format(**views)), labelled.column, labelled.compute_label
            )
            inputs["labelled"] = stack.enter_context(register_view(rows))
        for name, sql in query.views.items():
            inputs[name] = stack.enter_context(register_view(spark.sql(bind(sql))))
        columns = ", ".join(f"`{name}`" for name in query.columns)
        yield spark.sql(f"SELECT {columns} FROM ({bind(query.sql)}\n)")


def _name_query(query: Query[Any]) -> str:
    """Several queries may share a type of row, so the name also has what the query reads."""
    sources = sorted({*query.table_names, *query.sources} or query.inputs)
    return f"query {name_code(query.row_type)} on {', '.join(sources)}"


def chain_views(views: Mapping[str, str], **frames: DataFrame) -> DataFrame:
    """Returns the last of some views, which are written like `Query.views` and read these frames."""
    spark = next(iter(frames.values())).sparkSession
    for name, sql in views.items():
        used = {key: frame for key, frame in frames.items() if f"{{{key}}}" in sql}
        frames[name] = spark.sql(sql, args=None, **used)
    return frames[name]


def join_views(views: Mapping[str, str]) -> dict[str, str]:
    """Returns the same views of `chain_views` as one, which is a single statement."""
    sql = "WITH " + ", ".join(f"{name} AS ({text}\n)" for name, text in views.items())
    for name in views:
        sql = sql.replace(f"{{{name}}}", name)
    return {name: f"{sql} SELECT * FROM {name}"}


def add_labels(rows: DataFrame, column: str, compute_label: Callable[[str], str]) -> DataFrame:
    """Adds the column `label`. This is for rules that SQL cannot express, such as a user's Python pattern."""

    def label(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        for batch in batches:
            yield batch.append_column(
                "label", pa.array(map(compute_label, batch[column].to_pylist()), pa.string())
            )

    return rows.mapInArrow(label, StructType(list(rows.schema)).add("label", "string"))


def _holds_struct(kind: DataType) -> bool:
    return isinstance(kind.elementType if isinstance(kind, ArrayType) else kind, StructType)


def _format_argument(query: Query[Any], name: str, arguments: Arguments) -> str:
    value = arguments[name]
    if name not in query.inputs:
        return f"double('{value!r}')" if isinstance(value, float) else f"bigint({value:d})"
    position = parse_ddl(query.inputs[name]).get_field_index("replica_id")
    return format_replica_filter({row[position] for row in value})


def _filter_batches(
    query: Query[Any], batches: Iterator[pa.RecordBatch]
) -> Iterator[pa.RecordBatch]:
    assert query.keep is not None
    for batch in batches:
        is_kept = map(query.keep, iterate_rows(query, pa.table(batch)))
        yield batch.filter(pa.array(is_kept, pa.bool_()))


def iterate_rows[RowT: tuple[Any, ...]](query: Query[RowT], rows: pa.Table) -> Iterator[RowT]:
    """Converts the result of a query, a few rows at a time."""
    batches: Sequence[pa.RecordBatch] = rows.to_batches(_PYTHON_ROWS)
    return (build_row(query.row_type, row) for batch in batches for row in batch.to_pylist())
