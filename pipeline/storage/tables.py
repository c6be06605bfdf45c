"""The tables of an output as Spark writes and reads them.

A table is partitioned by `run_id` and replaced by run, so a run that is killed and started again with the same id ends
in the same tables. Tasks write the Parquet files (`parquet`), and `commits` adds them to the table.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from pipeline.model.query import format_list
from pipeline.model.replica_ids import is_further
from pipeline.spark_compat import collect_arrow, create_frame
from pipeline.storage import commits, parquet, store, stored
from pipeline.storage.arrow import build_arrow_schema, parse_ddl, to_arrow
from pipeline.storage.nights import LOG_COLUMNS, OF_NEWEST_RUN, History, list_excluding_flags
from pipeline.storage.parquet import KIND, File, Function, TableRows
from pipeline.storage.parquet import RUN as RUN
from pipeline.storage.search import Search
from schemas.table import Table

_LOGS = "run_id string, topic string, partition int, replica_id bigint, new_id bigint"
_MAX_LISTED = 500
"""With more replicas than this, hardly a row group can be skipped."""
_ROWS_PER_TASK = 500_000
_FEW_ROWS = 20_000
"""A smaller table is read as one partition, which Spark aggregates and sorts without a shuffle."""


def replace(
    rows: DataFrame,
    table: Table,
    output: str,
    run_id: str,
    function: Function | None = None,
) -> list[File]:
    """Replaces one run's rows of a table in one commit; the tasks write the files.

    Args:
        rows: The table's columns by name, `run_id` excepted; or the input of `function`.
        table: Declaration.
        output: Output root.
        run_id: Run whose rows are replaced.
        function: Makes the rows from `rows` in Arrow, as for `mapInArrow`.

    Returns:
        The files that hold the rows.
    """
    commits.call_hook("before", table)
    if function is None:
        rows = rows.select(*(name for name in table.names if name != RUN))
    folder = stored.locate(table, output)
    write = parquet.make_writer(table, folder, f"{RUN}={run_id}", function)
    written = collect_arrow(rows.mapInArrow(write, parquet.WRITTEN)).to_pylist()
    files = [File(**row) for row in written]
    stored.commit_files(files, table, output, run_id)
    return files


class TaskRows(NamedTuple):
    """Rows of several tables, which exist only in the tasks that make them of their part of `source`.

    Without a source there are no rows, and no job is started.
    """

    source: DataFrame | None
    make: Callable[[Iterator[pa.RecordBatch]], Iterable[TableRows]]


def replace_all(rows: TaskRows, written: Sequence[Table], output: str, run_id: str) -> None:
    """Does what `replace` does for several tables, with one Spark job and one commit for each table."""
    commits.call_hook("before", written[0])
    folders, make = {table.name: stored.locate(table, output) for table in written}, rows.make
    files = []
    if rows.source is not None:
        reports = rows.source.mapInArrow(
            lambda batches: parquet.write_tables(make(batches), folders, f"{RUN}={run_id}"),
            parquet.WRITTEN,
        )
        files = [File(**row) for row in collect_arrow(reports).to_pylist()]
    for table in written:
        if table is not written[0]:
            commits.call_hook("before", table)
        own = [file for file in files if file.kind == table.name]
        stored.commit_files(own, table, output, run_id)


def map_files(
    spark: SparkSession,
    files: Sequence[commits.DataFile],
    function: Callable[[Iterator[tuple[int, commits.DataFile]]], Iterator[pa.RecordBatch]],
    ddl: str,
) -> DataFrame:
    """Returns the rows that tasks make of files. The function gets the files of one task, each with its number."""

    def run_task(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        numbers = (number for batch in batches for number in batch.column(0).to_pylist())
        yield from function((number, files[number]) for number in numbers)

    return spark.range(0, len(files), 1, count_file_tasks(files)).mapInArrow(run_task, ddl)


def count_file_tasks(files: Sequence[commits.DataFile]) -> int:
    """Returns how many tasks should read some files."""
    return max(min(len(files), sum(file.row_count for file in files) // _ROWS_PER_TASK + 1), 1)


def read(
    spark: SparkSession,
    table: Table,
    output: str,
    run_id: str | None = None,
    columns: Sequence[str] = (),
) -> DataFrame:
    """Reads a logical or physical table as it is now, or one run of it.

    Spark's own Parquet reader takes local files. Python tasks read the rest, so the session needs neither Delta's nor
    an object store's JARs.

    Args:
        columns: Any of `run_id` and the columns of the physical table. By default they are the declared ones.
    """
    return _read_files(spark, table, output, stored.list_files(table, output, run_id), columns)


def read_history(
    spark: SparkSession,
    table: Table,
    history: History,
    columns: Sequence[str] = (),
    replica_ids: Collection[int] | None = None,
) -> DataFrame:
    """Does what `read` does for one run, but adds the rows of its earlier nights, of all replicas or of some."""
    columns, output = columns or table.names, history.output
    if not (by_run := history.list_logs(table, replica_ids)):
        return read(spark, table, output, history.run_id, columns)
    column = LOG_COLUMNS[table][1]
    keys = {"partition": ["topic", column], "copy": []}.get(column, [column])

    def read_runs(run_ids: Iterable[str], *, is_earlier: bool) -> DataFrame:
        flags = list_excluding_flags(table, is_earlier=is_earlier)
        files = [file for run_id in run_ids for file in stored.list_files(table, output, run_id)]
        names = list(dict.fromkeys([*columns, *keys, *flags, RUN]))
        rows = _read_files(spark, table, output, files, names)
        return rows.where(" AND ".join(["true", *(f"{flag} IS NOT TRUE" for flag in flags)]))

    logs = [
        (run_id, *log.progress[:2], log.progress.replica_id, log.replica_id)
        for run_id, own in by_run.items()
        for log in own
    ]
    valid = make_local_frame(spark, logs, _LOGS)
    earlier = read_runs(by_run, is_earlier=True)
    if column == "replica_id":
        earlier = (
            earlier.where(format_replica_filter({log[3] for log in logs}))
            .join(valid.select(RUN, column, "new_id").hint("broadcast"), [RUN, column])
            .withColumn(column, F.col("new_id"))
        )
    else:
        valid = valid.withColumnRenamed("partition", column).select(RUN, *keys)
        earlier = earlier.join(valid.hint("broadcast"), [RUN, *keys], "left_semi")
    for name, value in OF_NEWEST_RUN.get(table, {}).items():
        if name in columns:
            earlier = earlier.withColumn(name, F.lit(value).cast(earlier.schema[name].dataType))
    newest = read_runs([history.run_id], is_earlier=False)
    return earlier.select(*columns).union(newest.select(*columns))


def format_replica_filter(replica_ids: Collection[int]) -> str:
    """Returns a condition by which Spark skips the row groups of other replicas. It may keep their rows."""
    if 0 < len(replica_ids) <= _MAX_LISTED:
        return f"replica_id IN {format_list(sorted(replica_ids))}"
    further = list(filter(is_further, replica_ids))
    if len(further) > _MAX_LISTED:
        return "true"
    return (
        f"(replica_id >= 0 OR {format_replica_filter(further)})" if further else "replica_id >= 0"
    )


def _read_files(
    spark: SparkSession,
    table: Table,
    output: str,
    files: Sequence[commits.DataFile],
    columns: Sequence[str],
) -> DataFrame:
    physical = parquet.with_run(stored.get_physical_table(table))
    by_name = {column.name: column for column in physical.columns}
    declared = physical._replace(columns=tuple(by_name[name] for name in columns or table.names))
    if not files:
        return create_frame(spark, build_arrow_schema(declared).empty_table(), declared.ddl())
    for folder in stored.list_folders(table, output):
        if not store.is_remote(folder) and all(_is_plain(file, folder) for file in files):
            # Without the scheme, a Hadoop cluster would look in its default file system.
            source = spark.read.schema(declared.ddl()).option("basePath", to_hadoop_address(folder))
            rows = source.parquet(
                *(_escape_glob(to_hadoop_address(file.address)) for file in files)
            )
            if sum(file.row_count or _FEW_ROWS for file in files) < _FEW_ROWS:
                rows = rows.coalesce(1)
            # Spark appends the columns of the partitions.
            return rows.selectExpr(*(f"`{name}`" for name in declared.names))
    search = Search(build_arrow_schema(declared), declared.names)

    def read_files(own: Iterator[tuple[int, commits.DataFile]]) -> Iterator[pa.RecordBatch]:
        for piece in search.read(file for _, file in own):
            yield from piece.to_batches()

    return map_files(spark, files, read_files, declared.ddl())


def _is_plain(file: commits.DataFile, folder: str) -> bool:
    """Whether all rows of a file count, and the names of its folders tell its partition."""
    names = [f"{name}={file.partition[name]}" for name in (RUN, KIND) if name in file.partition]
    return file.live_rows is None and store.parent(file.address) == store.join(folder, *names)


def to_hadoop_address(path: str) -> str:
    """Returns the address under which Spark finds a folder or file."""
    if store.is_remote(path):
        return re.sub("^s3:", "s3a:", path)
    return f"file://{os.path.abspath(path)}"


def _escape_glob(path: str) -> str:
    """Returns a path in which Spark sees no pattern (Hadoop: `GlobPattern`)."""
    return re.sub(r"([{}\[\]*?\\])", r"\\\1", path)


def make_local_frame(spark: SparkSession, rows: Sequence[Sequence[Any]], ddl: str) -> DataFrame:
    """Makes a local relation, on which Spark evaluates simple steps while it plans, without a job."""
    return create_frame(spark, to_arrow(rows, parse_ddl(ddl)), ddl)
