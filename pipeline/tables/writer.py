"""Has Spark write the tables of a run.

A table is partitioned by `run_id` and replaced by run, so a run that is killed and started again with the same id ends
in the same tables. Tasks write the Parquet files (`parquet`), and `commits` adds them to the table.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

import pyarrow as pa
from pyspark.sql import DataFrame

from pipeline.spark_compat import collect_arrow
from pipeline.storage import commits, parquet
from pipeline.storage.parquet import RUN, File, Function, TableRows
from pipeline.tables import stored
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
