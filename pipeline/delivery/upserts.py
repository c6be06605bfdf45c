"""Restates a table with one row for each key, so that the comparison of offsets can check it.

Only the newest due record of a key needs an output. It counts as delivered if the table shows its effect, or that of a
newer record. Here the offsets 0 to 7 are due:

    key   records                    row    needs an output   delivered
    a     0, 1                       1      1                 1
    b     2, 8                       8      2                 2
    c     3, 4                       3      4                           The update is lost.
    d     5, tombstone 6             none   6                 6
    e     7, tombstone 9             none                               The pending tombstone explains it.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Sequence

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.delivery.earlier import EarlierRun
from pipeline.delivery.logs import Log
from pipeline.delivery.obstacles import NotComparable
from pipeline.delivery.selection import InputRecords, Selection
from pipeline.model.keys import Partition
from pipeline.model.text import format_count
from pipeline.records.offsets import reduce_to_blocks
from pipeline.records.request import LogWindow, Need
from pipeline.replay.log_coverage import ALWAYS
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.run import Run
from pipeline.tables.spark_reader import make_local_frame, to_frame
from schemas.delivery import DELIVERY_RANGE, DeliveryObstacle

_LOG = ["topic", "partition"]
_PLACE = [*_LOG, "offset"]
_BOUNDS = (
    "topic string, partition int, due_start bigint, due_end bigint, complete_from bigint, stable_end bigint, "
    "may_hide_tombstone boolean"
)


def select_newest(
    records: InputRecords,
    rows: DataFrame,
    inputs: Sequence[tuple[Log, LogWindow]],
    *,
    outrun: Collection[Partition],
    earlier_losses: DataFrame | None,
    is_complete: bool,
    applies_all: bool,
) -> Selection:
    """Raises `NotComparable` if the rows have other keys than their records.

    Args:
        rows: `TableOffsets.keyed_rows`.
        outrun: The partitions of which the pipeline may have applied records that are newer than the copy.
        earlier_losses: The places of records whose rows were missing already before the copy was made.
        is_complete: The copy lacks no partition or file of the input.
        applies_all: The pipeline drops neither records nor tombstones.
    """
    _require_same_keys(records.rows, rows)
    limits = [
        (
            *log.key,
            window.due.start,
            window.due.stop,
            log.start,
            log.stable_end,
            log.key in outrun,
        )
        for log, window in inputs
    ]
    bounds = F.broadcast(make_local_frame(rows.sparkSession, limits, _BOUNDS))
    keys = _join_keys(records.rows, rows, bounds).localCheckpoint()
    is_orphan = "has_record IS NULL AND row_offset >= due_start AND row_offset < least(complete_from, due_end)"
    (totals,) = keys.selectExpr(
        "count_if(is_spread) AS spread_count",
        f"count_if({is_orphan}) AS orphan_count",
        f"min(if({is_orphan}, struct(topic, partition, row_offset), NULL)) AS orphan",
    ).collect()
    # If keys have changed their partition, the new one may have lost the tombstone of a key.
    has_moved_keys = totals.spread_count and any(log.start for log, _ in inputs)
    if has_moved_keys or not is_complete:
        keys = keys.withColumn("may_hide_tombstone", F.lit(True))
    elif outrun and earlier_losses is not None:
        keys = _confirm_losses(keys, earlier_losses)
    doubt = records.doubt
    if totals.orphan_count and applies_all and is_complete:
        topic, partition, offset = totals.orphan
        doubt = (
            f"its table has rows for {format_count(totals.orphan_count, 'key')} of which compaction has left no "
            f"record, so it may have missed their tombstones. The first row has offset {offset} of {topic}-{partition}"
        )
    checked = keys.where("NOT is_spread")
    blocks = reduce_to_blocks(_list_delivered(checked), is_pinned=False)
    return Selection(_list_needs(records.rows, checked), blocks, doubt, keys)


def list_outdated(keys: DataFrame) -> DataFrame:
    """Returns as ranges the newest due records of the keys that have the row of an older record."""
    return keys.where("row_offset < newest.offset AND NOT is_spread").selectExpr(
        *_LOG, "newest.offset AS first_offset", "newest.offset AS last_offset"
    )


def read_earlier_losses(
    run: Run, entry: DeclaredApplication, earlier: EarlierRun, copied_ms: int
) -> DataFrame | None:
    """Returns the place of each record that the earlier run has missed, if that run ended before the copy began."""
    has_losses = any(row.lost_count for row in earlier.inputs.values())
    has_other_input = earlier.has_truncated_input or earlier.recreated_topics
    if not (earlier.run_id and has_losses) or has_other_input:
        return None
    stored = next(row for row in run.earlier_runs if row["run_id"] == earlier.run_id)
    timing = json.loads(stored["summary"]).get("timing", {})
    ended_ms = (timing.get("now_ms") or ALWAYS) + timing.get("elapsed_s", 0) * 1000
    if ended_ms + run.config.clock_skew_ms > copied_ms:
        return None
    ranges = to_frame(run.spark, run.tables.open_other(earlier.run_id).scan(DELIVERY_RANGE))
    is_own = (F.col("group_id") == entry.name) & (F.col("output") == entry.output_name)
    lost = ranges.where(is_own).where("effect = 'lost'")
    return lost.selectExpr(*_LOG, "explode(sequence(first_offset, last_offset)) AS offset")


def _require_same_keys(records: DataFrame, rows: DataFrame) -> None:
    pairs = records.join(rows.withColumnRenamed("key", "row_key"), _PLACE)
    differing = pairs.where("key IS NOT NULL AND key IS DISTINCT FROM row_key")
    ((first,),) = differing.select(F.min(F.struct(*_PLACE))).collect()
    if first:
        raise NotComparable(
            DeliveryObstacle.NO_MATCH,
            f"the row for offset {first.offset} of {first.topic}-{first.partition} has another key than that record. "
            "The column that key names must hold the Kafka key as it is. Also check that the table is of this topic",
        )


def _join_keys(records: DataFrame, rows: DataFrame, bounds: DataFrame) -> DataFrame:
    """Returns each key with its `newest` due record and its rows. `is_spread` says that it has several partitions."""
    is_due = "is_selected AND offset >= due_start AND offset < due_end"
    of_records = (
        records.join(bounds, _LOG)
        # A transaction that is open in the copy may have committed since.
        .where("is_committed OR offset >= stable_end")
        .selectExpr(
            "key",
            "struct(topic, partition) AS log",
            "true AS has_record",
            f"if({is_due}, struct(offset, is_tombstone), NULL) AS newest",
            "if(is_tombstone, offset, NULL) AS tombstone_offset",
        )
    )
    of_rows = rows.selectExpr(
        "key",
        "if(offset IS NOT NULL OR topic = '', struct(topic, partition), NULL) AS log",
        "offset AS row_offset",
    )
    latest = ("log", "has_record", "newest", "tombstone_offset", "row_offset")
    return (
        of_records.unionByName(of_rows, allowMissingColumns=True)
        .where("key IS NOT NULL")
        .groupBy("key")
        .agg(
            *(F.max(name).alias(name) for name in latest),
            F.expr("min(log) != max(log) AS is_spread"),
            F.expr("count_if(has_record IS NULL) AS row_count"),
        )
        .select("*", "log.*")
        .join(bounds, _LOG)
    )


def _confirm_losses(keys: DataFrame, earlier_losses: DataFrame) -> DataFrame:
    """If a row was missing before the copy was made, a tombstone that explains this would be in the copy."""
    return (
        keys.withColumn("offset", F.col("newest.offset"))
        .join(earlier_losses.withColumn("was_missing", F.lit(True)), _PLACE, "left")
        .withColumn("may_hide_tombstone", F.expr("may_hide_tombstone AND was_missing IS NULL"))
        .drop("offset")
    )


def _list_delivered(keys: DataFrame) -> DataFrame:
    """Returns the rows that an appending job would have, if it wrote only the records that need an output."""
    copies = """CASE WHEN newest IS NULL OR row_offset > newest.offset THEN row_count
        WHEN newest.is_tombstone THEN if(row_count = 0, 1, 0)
        WHEN row_offset = newest.offset THEN row_count ELSE 0 END"""
    of_newest = f"array_repeat(coalesce(newest.offset, row_offset), int({copies}))"
    # A newer row also keeps its own offset, because that may be the offset of an aborted record.
    of_newer = "array(if(row_offset > newest.offset, row_offset, NULL))"
    offsets = f"explode(concat({of_newest}, {of_newer})) AS offset"
    return keys.selectExpr(*_LOG, offsets).where("offset IS NOT NULL")


def _list_needs(records: DataFrame, keys: DataFrame) -> DataFrame:
    need = f"""CASE WHEN is_selected IS NOT TRUE THEN '{Need.EXCLUDED}'
        WHEN offset >= due_end THEN '{Need.OUTPUT}'
        WHEN offset IS DISTINCT FROM newest.offset THEN '{Need.SUPERSEDED}'
        WHEN row_count > 0 OR is_tombstone THEN '{Need.OUTPUT}'
        WHEN tombstone_offset > offset THEN '{Need.SUPERSEDED}'
        WHEN may_hide_tombstone THEN '{Need.OUTPUT_UNLESS_DELETED}'
        ELSE '{Need.OUTPUT}' END"""
    return (
        records.where("is_committed")
        .join(keys.drop(*_LOG), "key")
        .selectExpr(*_PLACE, f"{need} AS need")
    )
