"""Makes `silver.sequence_event`: runs the query of `history` on the producers that have irregular steps."""

from __future__ import annotations

from operator import attrgetter

import pyarrow.compute as pc
from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.silver import history
from pipeline.silver.run import Run, clear_table
from pipeline.storage import tables
from pipeline.storage.arrow import parse_ddl
from schemas import bronze, silver
from schemas.codes import OFFSETS_TOPIC

_MAX_BROADCAST_ROWS = 500_000
_REPLICA_DDL = (
    "replica_id bigint, copy int, topic string, partition int, history_start_offset bigint"
)


def write_events(run: Run) -> None:
    """Writes the table. Batches are read only if a partition transaction has an irregular step."""
    counts = run.to_facts().aggregate(
        lambda pieces: sum(map(len, pieces)),
        silver.PARTITION_TXN,
        ("irregular_count",),
        pc.field("irregular_count") > 0,
    )
    irregular_count = sum(counts)
    if not irregular_count:
        clear_table(run, silver.SEQUENCE_EVENT)
        return
    producers = (
        run.silver(silver.PARTITION_TXN)
        .filter(F.col("irregular_count") > 0)
        .select("replica_id", "producer_id")
        .distinct()
    )
    if irregular_count <= _MAX_BROADCAST_ROWS:
        producers = F.broadcast(producers)
    replicas = _select_replayed(run)
    batches = (
        _drop_overlaps(run, run.bronze(bronze.BATCH))
        .join(producers, producers.columns, how="left_semi")
        .join(replicas, "replica_id")
    )
    events = find_events(batches).join(replicas, "replica_id")
    tables.replace(events, silver.SEQUENCE_EVENT, run.output, run.run_id, also=run.expired)


def _select_replayed(run: Run) -> DataFrame:
    get_row = attrgetter(*parse_ddl(_REPLICA_DDL).names)
    rows = [get_row(replica) for replica in run.facts if replica.is_replayed]
    replicas = tables.make_local_frame(run.spark, rows, _REPLICA_DDL)
    return F.broadcast(replicas.withColumn("is_offsets", F.col("topic") == OFFSETS_TOPIC))


def _drop_overlaps(run: Run, batches: DataFrame) -> DataFrame:
    """Does for a DataFrame what `arrow_shuffle.drop_overlaps` does for an Arrow table."""
    if not run.ingested.keep_from:
        return batches
    starts = tables.make_local_frame(
        run.spark, list(run.ingested.keep_from.items()), "segment_id bigint, keep_from bigint"
    )
    joined = batches.join(F.broadcast(starts), "segment_id", how="left")
    return joined.filter("keep_from IS NULL OR base_offset >= keep_from")


def find_events(batches: DataFrame) -> DataFrame:
    """Runs `history.SEQUENCE_EVENTS` and collects what each step repeats into one list."""
    rows = batches.sparkSession.sql(
        history.SEQUENCE_EVENTS,
        batches=batches.select(*history.REPLICA_COLUMNS, *history.BATCH_COLUMNS),
    )
    repeat = F.struct(*(F.col(column).alias(field) for field, column in history.REPEATED.items()))
    repeats = F.collect_list(F.when(F.col("other_offset").isNotNull(), repeat))
    step_columns = [name for name in rows.columns if name not in history.REPEATED.values()]
    return rows.groupBy(*step_columns).agg(F.sort_array(repeats).alias("repeated"))
