"""Has Spark write the tables of a run.

A table is partitioned by `run_id` and replaced by run, so a run that is killed and started again with the same id ends
in the same tables. Tasks write the Parquet files (`parquet`), and `commits` adds them to the table.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import repeat
from typing import NamedTuple

import pyarrow as pa
from pyspark.sql import DataFrame

from pipeline.model.errors import NodeError
from pipeline.storage import commits, nodes, parquet, threads
from pipeline.storage.arrow import parse_ddl, to_arrow
from pipeline.storage.parquet import RUN, File, Function, TableRows
from pipeline.storage.tables import stored
from pipeline.storage.tables.job_names import name_subject
from schemas.table import Table

_NODE_ERROR = "node error"
"""The `kind` of a report that holds the message of a `NodeError` in place of a path."""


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

    def write(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        return parquet.write_in_task(make(batches), folders, f"{RUN}={run_id}")

    files = []
    if rows.source is not None:
        run_task = partial(_report_node_error, nodes.watch_task(write))
        reports = rows.source.mapInArrow(run_task, parquet.WRITTEN)
        with name_subject(f"writing {', '.join(table.full_name for table in written)}"):
            files = [File(**row) for row in reports.toArrow().to_pylist()]
    for file in files:
        if file.kind == _NODE_ERROR:
            raise NodeError(file.path)

    def commit(table: Table) -> None:
        if table is not written[0]:
            commits.call_hook("before", table)
        own = [file for file in files if file.kind in (table.name, *dict(table.parts))]
        stored.commit_files(own, table, output, run_id)

    threads.map_requests(commit, written, output)


def _report_node_error(
    write: Function, batches: Iterator[pa.RecordBatch]
) -> Iterator[pa.RecordBatch]:
    """If the task failed, Spark might repeat it on another node. Chance would then decide whether the run ends."""
    try:
        yield from write(batches)
    except NodeError as error:
        if error.is_transient:
            raise
        report = File(str(error), _NODE_ERROR, 0, "")
        yield from to_arrow([report], parse_ddl(parquet.WRITTEN)).to_batches()
