"""Divides the logs of some readings among Spark's tasks."""

from collections.abc import Sequence

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.read.topics.events import LogPart, Reading
from pipeline.bronze.ingest.shares import count_cores, divide_tasks, pickle_as_rows, send_to_shares
from pipeline.bronze.ingest.tasks import Task
from pipeline.model.grouping import group_rows
from pipeline.model.query import Span
from pipeline.silver.record_reader import list_record_tasks, share_rate
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.spark_reader import make_local_frame
from pipeline.wire.batch import CONTROL_COMMIT
from schemas import silver


def read_transactions(run: ActiveRun, readings: Sequence[Reading], span: Span) -> DataFrame:
    """Returns the partition transactions with records in the topics of the readings."""
    topics = sorted({reading.window.topic for reading in readings})
    return run.read(silver.PARTITION_TXN, span=span).filter(
        F.col("topic").isin(topics) & F.col("is_transactional") & F.col("first_offset").isNotNull()
    )


def _divide_logs(run: ActiveRun, readings: Sequence[Reading]) -> list[list[LogPart]]:
    """Readings of the same offsets share one pass over a file. A file outside all windows is not read."""
    by_replica = group_rows(readings, lambda reading: reading.window.replica_id)
    replicas = [replica for replica in run.replicas if replica.replica_id in by_replica]
    tasks, starts = list_record_tasks(run.to_facts(), replicas, run.ingested.whole)
    segments = {segment.segment_id: segment for segment in run.ingested.segments}

    def list_parts(task: Task) -> list[LogPart]:
        segment = segments[task.segment_id]
        if segment.first_offset is None or segment.last_offset is None:
            return []
        by_offsets = group_rows(by_replica[task.replica_id], lambda reading: reading.window.read)
        copied = range(segment.first_offset, segment.last_offset + 1)
        return [
            LogPart(
                task,
                range(max(starts[task.segment_id], offsets.start), offsets.stop),
                sharing,
                copied,
            )
            for offsets, sharing in by_offsets.items()
            if max(offsets.start, copied.start) < min(offsets.stop, copied.stop)
        ]

    shares = divide_tasks(run.spark, list(filter(list_parts, tasks)))
    shares = share_rate(shares, run.config, count_cores(run.spark))
    return [[part for task in share for part in list_parts(task)] for share in shares]


def _list_uncommitted(transactions: DataFrame) -> DataFrame:
    """Returns the offsets of each producer that are aborted or open, and with `is_unknown` those that may be."""
    before_gap = """struct(first_offset, least(last_offset, unknown_below_offset - 1) AS last_offset,
        true AS is_unknown)"""
    rest = """struct(greatest(first_offset, unknown_below_offset) AS first_offset, last_offset,
        marker_type IS NULL AND NOT is_open AS is_unknown)"""
    parts = f"""array(if(unknown_below_offset > 0, {before_gap}, NULL),
        if(marker_type <=> {CONTROL_COMMIT:d}, NULL, {rest}))"""
    return transactions.selectExpr("replica_id", "producer_id", f"inline({parts})").where(
        "first_offset <= last_offset"
    )


def share_logs(run: ActiveRun, readings: Sequence[Reading], transactions: DataFrame) -> DataFrame:
    """Gives each task its files and the uncommitted transactions in them, so that no record waits for its outcome."""
    shares = _divide_logs(run, readings)
    segments = {segment.segment_id: segment for segment in run.ingested.segments}
    spans = {
        (number, segment.replica_id, segment.first_offset, segment.last_offset)
        for number, share in enumerate(shares)
        for segment in (segments[part.task.segment_id] for part in share)
    }
    ddl = "share int, replica_id bigint, span_first bigint, span_last bigint"
    uncommitted = (
        _list_uncommitted(transactions)
        .join(F.broadcast(make_local_frame(run.spark, list(spans), ddl)), "replica_id")
        .filter("first_offset <= span_last AND last_offset >= span_first")
        .select("share", "replica_id", "producer_id", "first_offset", "last_offset", "is_unknown")
    )
    rows = pickle_as_rows(run.spark, shares).unionByName(uncommitted, allowMissingColumns=True)
    return send_to_shares(rows, len(shares))
