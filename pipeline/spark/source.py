"""`spark.read.format("kafka_segments").option("view", ...).load(root)`: Kafka's files as tables.

It has the bronze rows of all replicas, with their topic and partition and with the names of their codes. Nothing is
written, and every action reads the files again. `read_logs` gives each batch once.

Options:
    view: One of `VIEWS`; `batches` by default.
    clusterId: Cluster of an input without `meta.properties`.

Damage is in the view `unreadable`; the other views give what could be read. Filters are not pushed
down: Spark 4.2 keeps those of one query for the next on the same DataFrame.
"""

from collections.abc import Iterator
from itertools import chain
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import SparkSession
from pyspark.sql.datasource import DataSource, DataSourceReader, InputPartition
from pyspark.sql.types import StructType

from pipeline.bronze.ingest.entry import get_row_kind, parse_details, to_logical_schema
from pipeline.bronze.ingest.plan_rows import PlanItem, build_plan_batches, list_plan_items
from pipeline.bronze.ingest.read_file import read_task
from pipeline.bronze.ingest.segment_stats import merge_parts, resolve_overlaps
from pipeline.bronze.ingest.tasks import (
    PART_BYTES,
    READ_KINDS,
    Task,
    balance_tasks,
    list_tasks,
    sum_costs,
)
from pipeline.bronze.inputs.inventory import Plan
from pipeline.bronze.inputs.plan import build_plan
from pipeline.model.errors import UsageError
from pipeline.model.grouping import group_rows
from pipeline.model.text import sanitise, suggest_nearest
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.arrow_arrays import build_batch
from pipeline.storage.derived_columns import name_codes
from schemas import bronze
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.table import NAME_SUFFIX, Column, Table

FORMAT = "kafka_segments"
_LogNames = dict[int, tuple[str, int]]
"""The topic and the partition of some replicas."""


class View(NamedTuple):
    """The table of a view, the kinds of files that are read for it, and the only topic that has such rows."""

    table: Table
    files: tuple[str, ...]
    topic: str | None = None
    has_plan_rows: bool = False

    @property
    def partition_column(self) -> str:
        """The column for the partition of a row's log. In an offset commit, `partition` is the consumed one."""
        return "offsets_partition" if self.table == bronze.OFFSET_COMMIT else "partition"

    @property
    def result(self) -> Table:
        """The table with the columns that the view adds at its end."""
        added = (
            Column("topic", "string", "The topic of the log.", True),
            Column(self.partition_column, "int", "The partition of the log.", True),
            *self.table.add_code_names().columns,
        )
        new = (column for column in added if column.name not in self.table.names)
        return self.table._replace(columns=(*self.table.columns, *new))


VIEWS = {
    "segments": View(bronze.SEGMENT, ("log",)),
    "batches": View(bronze.BATCH, ("log",)),
    "txn_state": View(bronze.TXN_STATE, ("log",), TXN_TOPIC),
    "offset_commits": View(bronze.OFFSET_COMMIT, ("log",), OFFSETS_TOPIC),
    "group_metadata": View(bronze.GROUP_METADATA, ("log",), OFFSETS_TOPIC),
    "producer_snapshots": View(bronze.SIDECAR, ("snapshot",)),
    "aborted_txns": View(bronze.SIDECAR, ("txnindex",)),
    "checkpoints": View(bronze.SIDECAR, (), has_plan_rows=True),
    "unreadable": View(bronze.UNREADABLE, READ_KINDS, has_plan_rows=True),
}


def register(spark: SparkSession) -> None:
    """Makes the format known to a session."""
    spark.dataSource.register(KafkaSegments)


class KafkaSegments(DataSource):
    """The data source that this module describes."""

    @classmethod
    def name(cls) -> str:
        return FORMAT

    def schema(self) -> str:
        return self._get_view().result.ddl()

    def reader(self, schema: StructType) -> DataSourceReader:
        """Plans the input. A missing path or an input with two clusters is a `UsageError`."""
        path = self.options.get("path")
        if not path:
            raise UsageError(f"the format {FORMAT} needs a path. Pass it to load().")
        plan = build_plan((path,), cluster_id=self.options.get("clusterId"))
        return _Reader(self._get_view(), plan)

    def _get_view(self) -> View:
        name = self.options.get("view", "batches")
        if name not in VIEWS:
            view_names = ", ".join(VIEWS)
            hint = suggest_nearest(name, list(VIEWS))
            raise UsageError(
                f"there is no view {sanitise(name)!r}{hint}. The views are: {view_names}"
            )
        return VIEWS[name]


class _Reader(DataSourceReader):
    def __init__(self, view: View, plan: Plan) -> None:
        self._view = view
        self._plan = plan

    def __getstate__(self) -> dict[str, Any]:
        """Leaves the plan behind, because each task gets what it reads with its partition."""
        return {"_view": self._view}

    def partitions(self) -> list[InputPartition]:
        """Returns at least one partition, because Spark answers an empty list with `read(None)`."""
        first, *others = self._divide_tasks() or [[]]
        items = list_plan_items(self._plan) if self._view.has_plan_rows else []
        names = {log.replica_id: (log.topic, log.partition) for log in self._plan.replicas}

        def name_logs(tasks: list[Task]) -> _LogNames:
            return {task.replica_id: names[task.replica_id] for task in tasks}

        return [
            InputPartition((first, items, names)),
            *(InputPartition((tasks, [], name_logs(tasks))) for tasks in others),
        ]

    def _divide_tasks(self) -> list[list[Task]]:
        if self._view.table == bronze.SEGMENT:
            # Overlaps can be found only among all segments of a replica.
            whole = {file.segment_id for file in self._plan.files}
            tasks = list_tasks(self._plan, self._view.files, whole)
            return list(group_rows(tasks, lambda task: task.replica_id).values())
        tasks = list_tasks(self._plan, self._view.files)
        tasks = [task for task in tasks if self._view.topic in (task.topic, None)]
        return balance_tasks(tasks, 1 + sum_costs(tasks) // PART_BYTES)

    def read(self, partition: InputPartition) -> Iterator[pa.RecordBatch]:
        tasks, plan_items, names = partition.value
        for rows in self._read_rows(tasks, plan_items):
            yield _add_names(self._view, rows, names)

    def _read_rows(self, tasks: list[Task], plan_items: list[PlanItem]) -> Iterator[pa.RecordBatch]:
        table = self._view.table
        headers_only = table in (bronze.BATCH, bronze.SEGMENT)
        decoded = (batch for task in tasks for batch in read_task(task, headers_only=headers_only))
        scans = []
        for batch in chain(build_plan_batches(plan_items), decoded):
            if get_row_kind(batch) == table.name:
                yield to_logical_schema(batch, table)
            elif get_row_kind(batch) == "scan" and table == bronze.SEGMENT:
                scans += parse_details(batch)
        if scans:
            segments, _ = resolve_overlaps(merge_parts(scans))
            rows = [segment._asdict() for segment in segments]
            yield pa.RecordBatch.from_pylist(rows, schema=build_arrow_schema(table))


def _add_names(view: View, rows: pa.RecordBatch, names: _LogNames) -> pa.RecordBatch:
    """Returns the rows of `View.result`. A topic and a partition that a row already has stay as they are."""
    columns = dict(zip(rows.schema.names, rows.columns, strict=True))
    replicas = rows["replica_id"].dictionary_encode()
    logs = [names.get(replica_id, (None, None)) for replica_id in replicas.dictionary.to_pylist()]
    for name, values in (
        ("topic", pa.array([topic for topic, _ in logs], pa.string())),
        (view.partition_column, pa.array([number for _, number in logs], pa.int32())),
    ):
        of_log = values.take(replicas.indices)
        columns[name] = pc.coalesce(columns.get(name, of_log), of_log)
    for name in view.table.coded_names:
        columns[name + NAME_SUFFIX] = name_codes(name, rows[name])
    return build_batch(build_arrow_schema(view.result), columns, len(rows))
