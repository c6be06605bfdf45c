"""The tables of an output as Spark writes and reads them.

A table is partitioned by `run_id` and replaced by run, so a run that is killed and started again with the same id ends
in the same tables. Tasks write the Parquet files (`parquet`), and `commits` adds them to the table.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession

from pipeline.spark_compat import collect_arrow, create_frame
from pipeline.storage import commits, parquet, store, stored
from pipeline.storage.arrow import build_arrow_schema, parse_ddl, to_arrow
from pipeline.storage.parquet import KIND, File, Function, TableRows
from pipeline.storage.parquet import RUN as RUN
from pipeline.storage.search import Search
from schemas.table import Table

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
    physical = parquet.with_run(stored.get_physical_table(table))
    by_name = {column.name: column for column in physical.columns}
    declared = physical._replace(columns=tuple(by_name[name] for name in columns or table.names))
    files = stored.list_files(table, output, run_id)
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
