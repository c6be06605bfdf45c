"""The tables of an output as Spark writes and reads them.

A table is partitioned by `run_id` and replaced by run, so a run that is killed and started again with the same id ends
in the same tables. Tasks write the Parquet files (`parquet`), and `commits` adds them to the table.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from typing import Any

import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession

from pipeline.spark_compat import collect_arrow, create_frame
from pipeline.storage import commits, parquet, store, stored
from pipeline.storage.arrow import build_arrow_schema, parse_ddl, to_arrow
from pipeline.storage.parquet import KIND, File, Function
from pipeline.storage.parquet import RUN as RUN
from pipeline.storage.search import Search
from schemas.table import Table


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


def read(
    spark: SparkSession,
    table: Table,
    output: str,
    run_id: str | None = None,
    columns: Sequence[str] = (),
) -> DataFrame:
    """Reads a logical or physical table, or one run of it, with the declared columns or some of them."""
    names = columns or table.names
    return read_runs(spark, table, output, run_id, names).selectExpr(
        *(f"`{name}`" for name in names)
    )


def read_runs(
    spark: SparkSession,
    table: Table,
    output: str,
    run_id: str | None = None,
    columns: Sequence[str] = (),
) -> DataFrame:
    """Reads a table's rows as they are now, with these columns, or with `run_id` and all of the physical table.

    Spark's own Parquet reader takes local files. Python tasks read the rest, so the session needs neither Delta's nor
    an object store's JARs.
    """
    files = stored.list_files(table, output, run_id)
    declared = parquet.with_run(stored.get_physical_table(table))
    if columns:
        declared = declared._replace(
            columns=tuple(column for column in declared.columns if column.name in columns)
        )
    if not files:
        return create_frame(spark, build_arrow_schema(declared).empty_table(), declared.ddl())
    is_shared = stored.list_shared_files(table, output, run_id)
    folder = stored.locate(stored.MADE_TOGETHER[table] if is_shared else table, output)
    if not store.is_remote(folder) and all(_is_plain(file, folder) for file in files):
        # Without the scheme, a Hadoop cluster would look in its default file system.
        source = spark.read.schema(declared.ddl()).option("basePath", to_hadoop_address(folder))
        return source.parquet(*(_escape_glob(to_hadoop_address(file.address)) for file in files))
    search = Search(build_arrow_schema(declared), declared.names)

    def read_files(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        for batch in batches:
            for number in batch.column(0).to_pylist():
                for piece in search.read([files[number]]):
                    yield from piece.to_batches()

    return spark.range(0, len(files), 1, len(files)).mapInArrow(read_files, declared.ddl())


def has_delta(spark: SparkSession) -> bool:
    """Whether a session reads the format `delta`."""
    return "DeltaSparkSessionExtension" in (spark.conf.get("spark.sql.extensions", None) or "")


def read_with_delta(
    spark: SparkSession, table: Table, output: str, run_id: str | None
) -> DataFrame | None:
    """Does what `read_runs` does with Delta's own reader, which skips files by their statistics.

    Returns None if the session lacks it, if there are no rows in a table of today's layout, and on an object store,
    where Hadoop would need JARs and credentials of its own.
    """
    if (
        store.is_remote(output)
        or not has_delta(spark)
        or not stored.list_files(table, output, run_id)
        or stored.list_shared_files(table, output, run_id)
    ):
        return None
    folder, physical = stored.locate(table, output), stored.get_physical_table(table)
    with commits.open_table(folder) as delta:
        reader = spark.read.format("delta").option("versionAsOf", delta.version())
    rows = reader.load(to_hadoop_address(folder))
    if physical is not table:
        rows = rows.filter(rows[KIND] == table.name)
    if run_id is not None:
        rows = rows.filter(rows[RUN] == run_id)
    absent = [column for column in physical.columns if column.name not in rows.columns]
    return rows.selectExpr(
        "*", *(f"CAST(NULL AS {column.type}) AS {column.name}" for column in absent)
    )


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
