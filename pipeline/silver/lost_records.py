"""Finds the records that a truncation has taken, in the bronze rows of earlier runs."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pyspark.sql import DataFrame, Window
from pyspark.sql import functions as F

from pipeline.replay.next_marker import format_next_marker
from pipeline.silver.truncations import Divergence, LostRange
from pipeline.wire.batch import CONTROL_ABORT, CONTROL_COMMIT

MAX_RANGES = 1_000
"""So many ranges of a truncation are listed one by one. One more spans all others."""
_PRODUCERS_KEPT = 10
PARTS = "number int, run_id string, replica_id bigint, start_offset bigint, end_offset bigint"
TRUNCATED_LOGS = "number int, replica_id bigint, start_offset bigint, high_watermark bigint"
_IDENTITY = """struct(
    producer_id, producer_epoch, if(producer_id >= 0, base_sequence, base_offset) AS position,
    if(producer_id >= 0 AND timestamp_type = 1, size_bytes, crc) AS content
)"""
"""What stays the same if a producer sends a batch again. LogAppendTime changes the checksum."""


class StoredPart(NamedTuple):
    """A row of `PARTS`: offsets of a truncated log whose rows a run has. `number` identifies the truncation."""

    number: int
    run_id: str
    replica_id: int
    start_offset: int
    end_offset: int

    def intersect(self, offsets: range) -> range:
        return range(max(offsets.start, self.start_offset), min(offsets.stop, self.end_offset))


def unite_entries(
    *, batch: DataFrame, txn_state: DataFrame, offset_commit: DataFrame, group_metadata: DataFrame
) -> DataFrame:
    """Adds to the batches a row for each record of the internal topics whose batch has none."""
    entries = batch
    for records in (txn_state, offset_commit.where("producer_id < 0"), group_metadata):
        as_batches = records.selectExpr(
            "run_id",
            "replica_id",
            "base_offset",
            "base_offset AS last_offset",
            "max_timestamp_ms",
            "1 AS records_count",
        )
        entries = entries.unionByName(as_batches, allowMissingColumns=True)
    return entries


def derive_lost_ranges(
    *, entries: DataFrame, parts: DataFrame, present_batch: DataFrame, logs: DataFrame
) -> DataFrame:
    """Returns `number` and the fields of `LostRange`. `logs` has the columns `TRUNCATED_LOGS`."""
    earlier = entries.join(F.broadcast(_number_stretches(parts)), ["run_id", "replica_id"]).where(
        "base_offset < end_offset AND last_offset >= start_offset"
    )
    resent = (
        present_batch.join(F.broadcast(logs), "replica_id")
        .where("last_offset >= start_offset AND NOT is_control")
        .selectExpr("number", f"{_IDENTITY} AS identity", "true AS is_resent")
        .distinct()
    )
    data = (
        _add_outcomes(earlier)
        .join(F.broadcast(logs.select("number", "high_watermark")), "number")
        .where("is_control IS NOT TRUE AND records_count > 0 AND base_offset < high_watermark")
        .withColumn("identity", F.expr(_IDENTITY))
        .join(resent, ["number", "identity"], "left")
    )
    fate = f"""CASE WHEN is_resent OR (is_transactional AND outcome = {CONTROL_ABORT:d}) THEN 'unharmed'
        WHEN is_transactional IS NOT TRUE OR outcome = {CONTROL_COMMIT:d} THEN 'lost'
        ELSE 'undecided' END"""
    return _sum_ranges(data.withColumn("fate", F.expr(fate)))


def _add_outcomes(batches: DataFrame) -> DataFrame:
    """The outcome of a batch is the next marker of its producer, unless the rows between the two are gone."""
    return batches.withColumn("outcome", F.expr(format_next_marker("number, stretch"))["type"])


def _number_stretches(parts: DataFrame) -> DataFrame:
    """Gives the same `stretch` to parts that follow each other without a gap."""
    in_order = Window.partitionBy("number").orderBy("start_offset")
    follows_gap = F.col("start_offset") > F.lag("end_offset").over(in_order)
    return parts.withColumn("follows_gap", follows_gap).withColumn(
        "stretch", F.expr("count_if(follows_gap)").over(in_order)
    )


def _sum_ranges(batches: DataFrame) -> DataFrame:
    """Makes one range of consecutive batches with the same fate."""
    in_order = Window.partitionBy("number").orderBy("first_offset")
    kind = F.struct("stretch", "fate")
    # DeleteRecords can move the start of a log into a batch.
    clipped = batches.withColumn("first_offset", F.greatest("base_offset", "start_offset"))
    numbered = (
        clipped.withColumn("is_first", ~kind.eqNullSafe(F.lag(kind).over(in_order)))
        .where("fate <> 'unharmed'")
        .withColumn("place", F.expr("count_if(is_first)").over(in_order))
    )
    aggregates = (
        "min(first_offset) AS first_offset",
        "max(last_offset) AS last_offset",
        "sum(if(fate = 'lost', least(records_count, last_offset - first_offset + 1), NULL)) AS record_count",
        "bool_and(fate = 'lost') AND min(place) = max(place) AS is_exact",
        "bool_or(fate = 'lost') AS is_certain",
        f"slice(sort_array(collect_set(nullif(producer_id, -1))), 1, {_PRODUCERS_KEPT}) AS producer_ids",
        "min(coalesce(base_timestamp_ms, max_timestamp_ms)) AS first_ms",
        "max(max_timestamp_ms) AS last_ms",
    )
    listed = F.least("place", F.lit(MAX_RANGES + 1)).alias("listed")
    return numbered.groupBy("number", listed).agg(*map(F.expr, aggregates))


def describe_unstored(divergence: Divergence, unstored: Iterable[range]) -> Iterator[LostRange]:
    """Yields the lost offsets whose rows no kept run has."""
    earlier = divergence.earlier
    for offsets in unstored:
        end = min(offsets.stop, earlier.high_watermark)
        if offsets.start < end:
            yield LostRange(
                offsets.start, end - 1, None, is_exact=False, is_certain=not earlier.has_markers
            )
