"""One run's handle on its tables and on what the driver knows, and the questions that every replay asks it."""

from __future__ import annotations

from functools import partial
from typing import NamedTuple

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from pipeline.coverage.replica_facts import ReplicaFacts
from pipeline.ingest import bronze
from pipeline.ingest.bronze import Ingested
from pipeline.inputs.plan import Plan
from pipeline.replay.coordinator.activity import CoordinatorActivity
from pipeline.replay.coverage import Coverage
from pipeline.settings.config import Config
from pipeline.silver.facts import Facts
from pipeline.silver.views import view
from pipeline.storage import stored, tables
from schemas.codes import OFFSETS_TOPIC
from schemas.table import Table

_MANY_BATCHES = 100_000
_TASKS_PER_CORE = 8
_BATCHES_PER_TASK = 2_000_000


class Run(NamedTuple):
    """One run's handle on its tables and on what the driver knows."""

    spark: SparkSession
    plan: Plan
    ingested: Ingested
    output: str
    run_id: str
    config: Config
    facts: list[ReplicaFacts]
    coverage: Coverage
    newest: dict[int, dict[int, CoordinatorActivity]]
    counts: dict[int, int | None]
    expired: tuple[str, ...]

    def bronze(self, table: Table) -> DataFrame:
        """A logical bronze table of this run."""
        return bronze.view(self.spark, table, self.output, self.run_id)

    def silver(self, table: Table) -> DataFrame:
        """A silver table of this run, whatever its physical table."""
        return view(self.spark, table, self.output, self.run_id)

    def to_facts(self) -> Facts:
        """The run as code without Spark reads it."""
        return Facts(
            plan=self.plan,
            config=self.config,
            replicas=self.facts,
            segments=self.ingested.segments,
            unreadable=self.ingested.unreadable,
            keep_from=self.ingested.keep_from,
            coverage=self.coverage,
            newest=self.newest,
            reader=partial(stored.read_pieces, output=self.output, run_id=self.run_id),
            divider=partial(stored.list_share_readers, output=self.output, run_id=self.run_id),
            aggregator=partial(stored.aggregate, output=self.output, run_id=self.run_id),
        )


def clear_table(run: Run, table: Table) -> None:
    """Leaves the run without rows in a table, and does not create the table for that."""
    if stored.exists(table, run.output):
        stored.replace_rows([], table, run.output, run.run_id, also=run.expired)


def select_replayed(run: Run, topic: str | None = None) -> DataFrame:
    """The replayed replicas, of one topic or of all."""
    rows = [
        (
            replica.replica_id,
            replica.copy,
            replica.topic,
            replica.partition,
            replica.history_start_offset,
            replica.topic == OFFSETS_TOPIC,
        )
        for replica in run.facts
        if replica.is_replayed and (topic is None or replica.topic == topic)
    ]
    ddl = "replica_id bigint, copy int, topic string, partition int, history_start_offset bigint, is_offsets boolean"
    return F.broadcast(tables.make_local_frame(run.spark, rows, ddl))


def drop_overlaps(run: Run, rows: DataFrame) -> DataFrame:
    """Drops offsets that a preceding segment of the replica holds already."""
    if not run.ingested.keep_from:
        return rows
    keep = tables.make_local_frame(
        run.spark, list(run.ingested.keep_from.items()), "segment_id bigint, keep_from bigint"
    )
    joined = rows.join(F.broadcast(keep), "segment_id", how="left")
    counts = F.col("keep_from").isNull() | (F.col("base_offset") >= F.col("keep_from"))
    return joined.filter(counts).drop("keep_from")


def count_tasks(run: Run) -> int:
    """Tasks for few keys of much work each: more than cores, so that two keys rarely wait for each other."""
    cores = run.spark.sparkContext.defaultParallelism
    batches = sum(segment["batch_count"] for segment in run.ingested.segments)
    if batches < _MANY_BATCHES:
        return cores
    return max(cores * _TASKS_PER_CORE, batches // _BATCHES_PER_TASK)
