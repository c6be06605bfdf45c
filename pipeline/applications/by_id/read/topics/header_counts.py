"""Counts the readable records among some offsets by the headers of their batches."""

from collections.abc import Collection
from typing import NamedTuple

from pyspark.sql import functions as F

from pipeline.applications.by_id.read.tables.offsets import (
    join_uncommitted,
    list_uncommitted,
    read_batches,
)
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.spark_reader import make_local_frame


class LogSpan(NamedTuple):
    replica_id: int
    start: int
    stop: int


class HeaderCount(NamedTuple):
    """The records of a `LogSpan` that are in no aborted or open transaction.

    Attributes:
        compacted_count: Those of them whose batch has lost other records.
        is_exact: False if such a batch crosses an end of the span, a header has no count, or batches overlap.
    """

    record_count: int = 0
    compacted_count: int = 0
    is_exact: bool = True


def count_by_headers(run: ActiveRun, spans: Collection[LogSpan]) -> dict[LogSpan, HeaderCount]:
    """Counts all in one query. A span without a readable batch is left out."""
    filled = [span for span in spans if span.start < span.stop]
    if not filled:
        return {}
    batches, transactions = read_batches(run, {span.replica_id for span in filled})
    wanted = make_local_frame(run.spark, filled, "replica_id bigint, start bigint, stop bigint")
    inside = "least(last_offset + 1, stop) - greatest(base_offset, start)"
    count = f"greatest(least(records_count, {inside}), 0)"
    is_gapless = "records_count <=> last_offset - base_offset + 1"
    is_whole = "base_offset >= start AND last_offset < stop AND records_count >= 0"
    totals = (
        join_uncommitted(batches, list_uncommitted(transactions))
        .join(F.broadcast(wanted), "replica_id")
        .where(f"is_control IS NOT TRUE AND bucket IS NULL AND {inside} > 0")
        .groupBy(*LogSpan._fields)
        .agg(
            F.expr(f"sum({count}) AS record_count"),
            F.expr(f"sum(if({is_gapless}, 0, {count})) AS compacted_count"),
            F.expr(f"bool_and({is_gapless} OR ({is_whole}) IS TRUE) AS is_exact"),
        )
    )
    ingested = run.ingested
    overlapping = {
        segment.replica_id
        for segment in ingested.segments
        if segment.segment_id in ingested.keep_from
    }
    return {
        LogSpan(row.replica_id, row.start, row.stop): HeaderCount(
            row.record_count,
            row.compacted_count,
            row.is_exact and row.replica_id not in overlapping,
        )
        for row in totals.collect()
    }
