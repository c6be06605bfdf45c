"""Has Spark write the tables of a run.

A table is partitioned by `run_id` and replaced by run, so a run that is killed and started again with the same id ends
in the same tables. Tasks write the Parquet files (`parquet`), and `commits` adds them to the table.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import repeat
from typing import NamedTuple

import pyarrow as pa
from pyspark.sql import DataFrame

from pipeline.spark_compat import collect_arrow
from pipeline.storage import commits, parquet, threads
from pipeline.storage.parquet import RUN, File, Function, TableRows
from pipeline.tables import stored
from pipeline.tables.job_names import name_subject
from schemas.table import Table


def replace(
    rows: DataFrame, table: Table, output: str, run_id: str, function: Function | None = None
) -> None:
    """Replaces one run's rows of a table in one commit. A function makes them from `rows`, as in `mapInArrow`."""
    source = rows if function else rows.select(*(name for name in table.names if name != RUN))
    made = TaskRows(
        source, lambda batches: zip(repeat(table), function(batches) if function else batches)
    )
    replace_all(made, [table], output, run_id)


class TaskRows(NamedTuple):
    """Rows of several tables, which exist only in the tasks that make them of their part of `source`.

    Without a source there are no rows, and no job is started.
    """

    source: DataFrame | None
    make: Callable[[Iterator[pa.RecordBatch]], Iterable[TableRows]]


def replace_all(rows: TaskRows, written: Sequence[Table], output: str, run_id: str) -> None:
    """Does what `replace` does for several tables, with one Spark job and one commit for each table."""
    commits.call_hook("before", written[0])
    folders = {table.name: stored.locate(table, output) for table in written}
    make = rows.make
    files = []
    if rows.source is not None:
        reports = rows.source.mapInArrow(
            lambda batches: parquet.write_in_task(make(batches), folders, f"{RUN}={run_id}"),
            parquet.WRITTEN,
        )
        with name_subject(f"writing {', '.join(table.full_name for table in written)}"):
            files = [File(**row) for row in collect_arrow(reports).to_pylist()]

    def commit(table: Table) -> None:
        if table is not written[0]:
            commits.call_hook("before", table)
        own = [file for file in files if file.kind in (table.name, *dict(table.parts))]
        stored.commit_files(own, table, output, run_id)

    threads.map_requests(commit, written, output)
