"""Leaves out the rows of a topic that was deleted and created again, because the new topic has the same offsets.

The last run that saw the former topic has stored the job's position, say 20, and the version of the table:

* Below offset 20, the rows of that version are those of the former topic. They are subtracted.
* The job may have read more of the former topic after that run. So from 20 up to the highest offset that the table had
  when the new topic was noticed, the offsets are *shared*: each may have a row of either topic, or of both.
* If that version cannot be read, or rows were removed since, the offsets below 20 are shared too.

A single row of a shared offset counts as one of the new topic, unless the checkpoint has skipped that offset there.
"""

from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import NamedTuple

from pyspark.sql import Column, DataFrame, Window
from pyspark.sql import functions as F

from pipeline.applications.by_id.read.earlier import EarlierRun
from pipeline.applications.by_id.read.tables.table_history import Versions, is_only_appended
from pipeline.applications.by_id.read.tables.tables import OpenedTable, open_table
from pipeline.applications.by_id.read.topics.logs import Log, PipelineLogs
from pipeline.bronze.inputs.spark_checkpoint import SparkCheckpoint
from pipeline.model.delivery import Delivery
from pipeline.model.keys import Partition
from pipeline.settings.applications import OutputsPerInput
from pipeline.spark.unions import unite
from pipeline.storage.tables.spark_reader import make_local_frame

NO_END = 2**62
_BOUNDS = (
    "former_topic string, former_partition int, shared_start bigint, shared_end bigint, "
    "skipped_end bigint, generation int"
)


class FormerLog(NamedTuple):
    """The predecessor of an input partition. All but the last attribute are stored in `silver.delivery`.

    Attributes:
        generation: How many predecessors the runs have seen.
        position, versions, written_ms: The job and its tables in the last run that saw the predecessor.
        skipped_end: The job seems to have begun the new log at this offset.
        shared_end: No row of a predecessor has this offset or a higher one.
        is_subtracted: This run can tell its rows below `position` by their version.
    """

    generation: int
    position: int
    versions: Versions
    written_ms: int
    skipped_end: int
    shared_end: int = NO_END
    is_subtracted: bool = False

    @classmethod
    def from_row(cls, row: Delivery) -> FormerLog:
        return cls(
            generation=row.topic_generation or 0,
            position=row.former_position or 0,
            versions=row.former_versions or [],
            written_ms=row.former_written_ms or 0,
            skipped_end=row.skipped_end_offset or 0,
            shared_end=row.shared_end_offset or 0,
        )

    def add_to(self, row: Delivery) -> Delivery:
        return row._replace(
            topic_generation=self.generation,
            former_position=self.position,
            former_versions=self.versions,
            former_written_ms=self.written_ms,
            skipped_end_offset=self.skipped_end,
            shared_end_offset=self.shared_end,
        )

    @property
    def shared(self) -> range:
        return range(self.position if self.is_subtracted else 0, self.shared_end)


FormerLogs = Mapping[Partition, FormerLog]


def find_former_logs(
    logs: PipelineLogs, earlier: EarlierRun, checkpoint: SparkCheckpoint | None
) -> dict[Partition, FormerLog]:
    """Returns what the earlier run knew, and adds the topics that were created again since."""
    formers = {}
    for key, row in earlier.all_inputs.items():
        if key.topic in earlier.recreated_topics:
            former = FormerLog(
                generation=(row.topic_generation or 0) + 1,
                position=row.position or 0,
                versions=row.table_versions or [row.table_version],
                written_ms=max(row.table_written_ms or 0, row.copied_ms),
                skipped_end=_find_skipped_end(logs, logs.get(key), row, checkpoint),
            )
        elif row.topic_generation:
            former = FormerLog.from_row(row)
            if not row.lost_count and (row.decided_end_offset or 0) >= former.skipped_end:
                former = former._replace(skipped_end=0)
        else:
            continue
        if checkpoint and checkpoint.query_id != row.query_id:
            began = checkpoint.start_offsets.get(key, 0)
            former = former._replace(skipped_end=min(former.skipped_end, began))
        formers[key] = former
    return formers


def _find_skipped_end(
    logs: PipelineLogs, log: Log | None, earlier: Delivery, checkpoint: SparkCheckpoint | None
) -> int:
    """Kafka deletes the offsets of a group with the topic. A checkpoint keeps them."""
    position = earlier.position or 0
    if checkpoint is None or log is None:
        return 0
    if checkpoint.query_id != earlier.query_id:
        return position
    batches = [batch for batch in checkpoint.committed if log.key in batch.end_offsets]
    ends = [batch.end_offsets[log.key] for batch in batches]
    if not ends or ends[-1] < position or any(new < old for old, new in pairwise(ends)):
        return 0  # Spark has noticed the lower end of the log, and went back.
    first = logs.find_first_writes([] if log.start else [log]).get(log.replica_id)
    created_ms = first.time_ms - logs.facts.config.clock_skew_ms if first else 0
    older = (batch.end_offsets[log.key] for batch in batches if batch.planned_ms < created_ms)
    return max([position, *older])


def mark_subtracted(tables: Sequence[OpenedTable], formers: FormerLogs) -> FormerLogs:
    """Finds out whether the tables still have all rows of the stored versions. Raises `WrongTable`."""
    states = {(tuple(former.versions), former.written_ms) for former in formers.values()}
    is_kept = {state: is_only_appended(tables, *state) for state in states}
    return {
        key: former._replace(is_subtracted=is_kept[tuple(former.versions), former.written_ms])
        for key, former in formers.items()
    }


def leave_out_former_rows(
    tables: Sequence[OpenedTable], formers: FormerLogs, limits: OutputsPerInput
) -> list[OpenedTable]:
    """Returns the rows of the present topics as one table. Raises `WrongTable`."""
    if not formers:
        return list(tables)
    only_topic = next(iter(formers)).topic
    parts = []
    for number, table in enumerate(tables):
        rows = _select_places(table, only_topic)
        subtracted = {key: former for key, former in formers.items() if former.is_subtracted}
        for version in {former.versions[number] for former in subtracted.values()}:
            older = open_table(rows.sparkSession, table.output, version=version)
            own = {key: log for key, log in subtracted.items() if log.versions[number] == version}
            former_rows = _add_bounds(_select_places(older, only_topic), own)
            rows = rows.exceptAll(former_rows.where("offset < shared_start").select(rows.columns))
        parts.append(rows)
    # If a table has no topic column, `read_offsets` must still refuse several inputs.
    first = min(tables, key=lambda table: bool(table.output.topic))
    return [first._replace(rows=_thin_out_shared(unite(parts), formers, limits), version=None)]


def _select_places(table: OpenedTable, only_topic: str) -> DataFrame:
    topic: Column = F.col("topic") if table.output.topic else F.lit(only_topic)
    return table.rows.select(topic.alias("topic"), "partition", "offset")


def _add_bounds(rows: DataFrame, formers: FormerLogs) -> DataFrame:
    bounds = [
        (*key, former.shared.start, former.shared.stop, former.skipped_end, former.generation)
        for key, former in formers.items()
    ]
    return rows.join(
        F.broadcast(make_local_frame(rows.sparkSession, bounds, _BOUNDS)),
        F.expr("topic = former_topic AND partition = former_partition"),
        "left",
    )


def _thin_out_shared(rows: DataFrame, formers: FormerLogs, limits: OutputsPerInput) -> DataFrame:
    """Drops as many rows of each shared offset as the former topics can explain."""
    bounded = _add_bounds(rows, formers)
    is_shared = F.expr("(offset >= shared_start AND offset < shared_end) IS TRUE")
    number = F.row_number().over(Window.partitionBy(*rows.columns).orderBy("offset"))
    skipped = f"if(offset < skipped_end, {limits.min:d}, 0)"
    is_kept = f"number > {skipped}"
    if limits.max is not None:
        is_kept += f" AND number NOT BETWEEN {skipped} + {limits.max:d} + 1 AND {limits.max:d} * (generation + 1)"
    shared = bounded.where(is_shared).withColumn("number", number).where(is_kept)
    return bounded.where(~is_shared).select(rows.columns).union(shared.select(rows.columns))
