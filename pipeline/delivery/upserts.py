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
import re
from collections import Counter
from collections.abc import Collection, Sequence

from pyspark.sql import DataFrame, Row
from pyspark.sql import functions as F

from pipeline.delivery.earlier import EarlierRun
from pipeline.delivery.key_states import ENDS_ROW, HAS_OWN_VERSION, KeyState, add_states, join_keys
from pipeline.delivery.logs import Log
from pipeline.delivery.obstacles import NotComparable
from pipeline.delivery.selection import InputRecords, Selection
from pipeline.model.keys import Partition
from pipeline.model.text import format_count
from pipeline.records.changes import ChangeKind
from pipeline.records.offsets import reduce_to_blocks
from pipeline.records.request import LogWindow, Need
from pipeline.replay.log_coverage import ALWAYS
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.run import Run
from pipeline.tables.spark_reader import make_local_frame
from schemas.delivery import DELIVERY_RANGE, DeliveryObstacle, MissingCause, OutputCount

_LOG = ["topic", "partition"]
_PLACE = [*_LOG, "offset"]
_BOUNDS = (
    "topic string, partition int, due_start bigint, due_end bigint, complete_from bigint, stable_end bigint, "
    "may_hide_records boolean"
)
_IS_ORPHAN = (
    "has_record IS NULL AND row_offset >= due_start AND row_offset < least(complete_from, due_end)"
)
_MAY_BE_RESENT = "newest.has_source AND NOT newest.ends_row AND row_content IS NULL AND row_offset < complete_from"
"""The record of the row has left Kafka, and may have been the first copy of the newest change."""
_LOG_POSITION = re.compile(r"(?i)[._](source[._]|lsn$|scn$)")
_MIN_DISTINCT_VERSIONS = 10
_MAX_VERSION_GROWTH = 100
"""Records that are newer than the copy do not multiply the highest version of the whole input by more than this."""
_SMALL_VERSION = 10**8
"""A counter or the log of a new database can grow faster, so a lower version counts as this one."""
_CHECK_VERSION = (
    "Check that version names the same number, with the same unit and precision, on both sides"
)
_OUTPUT_COUNTS = {
    OutputCount.MATCHED: "count_if(has_record AND row_count > 0 AND NOT is_spread)",
    OutputCount.SURPLUS: "sum(if(has_record AND row_count > 0 AND NOT is_spread, row_count - 1, 0))",
    OutputCount.EARLIER: "sum(if(is_lone AND row_offset < complete_from, row_count, 0))",
    OutputCount.UNMATCHED: "sum(if(is_lone AND (row_offset < complete_from) IS NOT TRUE, row_count, 0))",
    OutputCount.UNCHECKED: "sum(if(key IS NULL OR is_spread, row_count, 0))",
}


def select_newest(
    entry: DeclaredApplication,
    records: InputRecords,
    rows: DataFrame,
    inputs: Sequence[tuple[Log, LogWindow]],
    *,
    outrun: Collection[Partition],
    earlier_losses: DataFrame | None,
    is_complete: bool,
    dead_letters: DataFrame | None,
    has_matched: bool,
) -> Selection:
    """Raises `NotComparable` if the rows have other keys or versions than their records.

    Args:
        rows: `TableOffsets.keyed_rows`.
        outrun: The partitions of which the pipeline may have applied records that are newer than the copy.
        earlier_losses: The places of records that were not applied already before the copy was made.
        is_complete: The copy lacks no partition or file of the input.
        dead_letters: `DeadLetters.places`.
        has_matched: An earlier run has compared the table under this declaration.
    """
    changes = _mark_dead_letters(records.rows, dead_letters)
    if entry.has_offset_columns:
        _require_same_keys(entry, changes, rows)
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
    keys = join_keys(changes, rows, bounds, entry).localCheckpoint()
    totals = _measure_keys(keys).crossJoin(_measure_records(changes)).collect()[0]
    if not (has_matched or totals.unread_count):
        _require_match(entry, totals)
    # If keys have changed their partition, the new one may have lost the tombstone of a key.
    has_moved_keys = totals.spread_count and any(log.start for log, _ in inputs)
    if (
        has_moved_keys
        or totals.truncate_count
        or (entry.by and totals.may_lack_ids)
        or not is_complete
    ):
        keys = keys.withColumn("may_hide_records", F.lit(True))
    elif outrun and earlier_losses is not None:
        keys = _confirm_losses(keys, earlier_losses)
    keys = add_states(
        keys.where("key IS NOT NULL"), entry, are_counters=_may_be_counters(entry, totals)
    )
    return Selection(
        needs=_list_needs(changes, keys),
        offset_blocks=reduce_to_blocks(_list_delivered(keys), is_pinned=False),
        doubt=_find_doubt(entry, totals, is_complete=is_complete) or records.doubt,
        keys=keys,
        excused=_list_excused(entry, keys, totals),
        output_counts=Counter({name: totals[name.column] or 0 for name in OutputCount}),
    )


def _mark_dead_letters(records: DataFrame, places: DataFrame | None) -> DataFrame:
    if places is None:
        return records.withColumn("is_dead_letter", F.lit(False))
    marked = places.withColumn("is_dead_letter", F.lit(True))
    return records.join(marked, _PLACE, "left").fillna({"is_dead_letter": False})


def _measure_keys(keys: DataFrame) -> DataFrame:
    is_lone = (
        "has_record IS NULL AND key IS NOT NULL AND NOT is_spread AND topic IS DISTINCT FROM ''"
    )
    has_both = "row_count > 0 AND NOT newest.ends_row AND newest.rank IS NOT NULL"
    is_impossible = "complete_from = 0 AND (row_rank < newest.rank OR row_rank > newest.rank AND NOT may_hide_records)"
    # A record outside the copy would have given the row its offset too.
    is_impossible += " OR version_at_row_offset < newest.rank AND row_rank > top_version"
    return keys.withColumn("is_lone", F.expr(is_lone)).selectExpr(
        "count_if(is_spread AND key IS NOT NULL) AS spread_count",
        f"count_if(key IS NOT NULL AND {_IS_ORPHAN}) AS orphan_count",
        f"min(if(key IS NOT NULL AND {_IS_ORPHAN}, struct(topic, partition, row_offset), NULL)) AS orphan",
        f"count_if({_MAY_BE_RESENT}) AS maybe_resent_count",
        "count_if(last_write < due_end AND last_write = last_offset) AS written_count",
        "count_if(has_record AND row_count > 0) AS paired_count",
        f"count_if({has_both}) AS compared_count",
        f"count_if({has_both} AND row_rank IS NULL) AS unversioned_count",
        "count_if(shown_offset IS NOT NULL OR row_offset = newest.offset) AS shown_count",
        f"count_if({HAS_OWN_VERSION} AND row_rank < newest.rank) AS lower_count",
        f"count_if({HAS_OWN_VERSION} AND ({is_impossible})) AS impossible_count",
        f"max(if({HAS_OWN_VERSION}, row_rank, NULL)) AS top_row_version",
        "max(top_version) AS top_record_version",
        "count_if(key IS NULL) > 0 AND count_if(row_count = 0 AND NOT newest.ends_row) > 0 AS may_lack_ids",
        "count(first_version) AS first_version_count",
        "count(DISTINCT first_version) AS distinct_version_count",
        *(f"{count} AS {name.column}" for name, count in _OUTPUT_COUNTS.items()),
    )


def _measure_records(records: DataFrame) -> DataFrame:
    is_truncate = f"kind = '{ChangeKind.TRUNCATE}'"
    is_unread = f"is_selected AND problem IS NOT NULL AND NOT (is_dead_letter OR {ENDS_ROW} OR {is_truncate})"
    # An incremental snapshot may have no place in the database's log.
    is_unread += f" AND (key IS NULL OR kind != '{ChangeKind.SNAPSHOT}')"
    return records.selectExpr(
        f"count_if(is_committed AND {is_truncate}) AS truncate_count",
        f"count_if({is_unread}) AS unread_count",
        f"min(if({is_unread}, struct(topic, partition, offset, problem), NULL)) AS unread",
    )


def _may_be_counters(entry: DeclaredApplication, totals: Row) -> bool:
    """Whether a key that is created again can get a version that it has had. A place in a database's log cannot."""
    if entry.version is None or totals.distinct_version_count < totals.first_version_count:
        return True
    has_many = totals.distinct_version_count >= _MIN_DISTINCT_VERSIONS
    return not (has_many or _LOG_POSITION.search(entry.version.input))


def _require_match(entry: DeclaredApplication, totals: Row) -> None:
    """If nothing fits, a wrong declaration is more likely than the loss of all."""
    if totals.written_count and not (totals.paired_count or entry.has_offset_columns):
        raise NotComparable(
            DeliveryObstacle.NO_MATCH,
            f"none of the keys that it has passed is in {entry.output_name}. Check that this is its output, and that "
            "by names the same id on both sides",
        )
    if entry.version and totals.compared_count and totals.shown_count < max(totals.lower_count, 1):
        raise NotComparable(
            DeliveryObstacle.NO_MATCH,
            f"most rows have a version that none of their records has. {_CHECK_VERSION}",
        )


def _has_unreachable_version(totals: Row) -> bool:
    """Snapshots alone do not show how large versions are, because they may have a placeholder such as 0."""
    if not (totals.top_row_version and totals.top_record_version and totals.first_version_count):
        return False
    limit = _MAX_VERSION_GROWTH * max(totals.top_record_version, _SMALL_VERSION)
    return bool(totals.top_row_version > limit)


def _find_doubt(entry: DeclaredApplication, totals: Row, *, is_complete: bool) -> str | None:
    if totals.unread_count:
        topic, partition, offset, problem = totals.unread
        return (
            f"the id or version of {format_count(totals.unread_count, 'record')} cannot be read (first at offset "
            f"{offset} of {topic}-{partition}): {problem}"
        )
    if entry.version and totals.unversioned_count:
        return (
            f"its table has {format_count(totals.unversioned_count, 'row')} without a valid version"
        )
    if entry.version and totals.impossible_count:
        rows = format_count(totals.impossible_count, "row")
        return f"its table has {rows} with a version that no record has. {_CHECK_VERSION}"
    if entry.version and _has_unreachable_version(totals):
        return (
            f"its table has a row whose version is more than {_MAX_VERSION_GROWTH} times that of any record, so that "
            f"row may have missed updates. {_CHECK_VERSION}"
        )
    if entry.by and totals.may_lack_ids:
        return "its table lacks keys, but also has rows without an id"
    applies_all = not (entry.where or entry.dead_letters) and entry.tombstones == "compare"
    if totals.orphan_count and applies_all and is_complete:
        topic, partition, offset = totals.orphan
        return (
            f"its table has rows for {format_count(totals.orphan_count, 'key')} of which compaction has left no "
            f"record, so it may have missed their tombstones. The first row has offset {offset} of {topic}-{partition}"
        )
    return None


def _list_excused(entry: DeclaredApplication, keys: DataFrame, totals: Row) -> DataFrame | None:
    if not entry.has_offset_columns:
        cause = MissingCause.MAYBE_NEWER_ROW
        may_be_new = f"state = '{KeyState.KEPT}'"
        if _may_be_counters(entry, totals):
            may_be_new += f" OR (state = '{KeyState.OUTDATED}' AND shown_offset IS NULL)"
        else:
            may_be_new += " AND (row_rank <= top_version) IS NOT TRUE"
        keys = keys.where(may_be_new).where("may_hide_records")
    elif totals.maybe_resent_count and not entry.version:
        cause = MissingCause.MAYBE_RESENT
        keys = keys.where(f"state = '{KeyState.OUTDATED}' AND {_MAY_BE_RESENT}")
    else:
        return None
    return keys.selectExpr(*_LOG, "newest.offset", f"'{cause}' AS cause")


def list_outdated(keys: DataFrame) -> DataFrame:
    """Returns as ranges the newest due records of the keys that have the row of an older record."""
    return keys.where(f"state IN ('{KeyState.OUTDATED}', '{KeyState.KEPT}')").selectExpr(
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
    lost = earlier.read(run, entry, DELIVERY_RANGE).where("effect = 'lost'")
    return lost.selectExpr(*_LOG, "explode(sequence(first_offset, last_offset)) AS offset")


def _require_same_keys(entry: DeclaredApplication, records: DataFrame, rows: DataFrame) -> None:
    pairs = records.join(rows.withColumnRenamed("key", "row_key"), _PLACE)
    differing = pairs.where("key IS NOT NULL AND key IS DISTINCT FROM row_key")
    ((first,),) = differing.select(F.min(F.struct(*_PLACE))).collect()
    if first:
        hint = "Check that by names the same id on both sides"
        if not entry.by:
            hint = "If the column key holds only a field of the Kafka key, name that field with by"
        raise NotComparable(
            DeliveryObstacle.NO_MATCH,
            f"the row for offset {first.offset} of {first.topic}-{first.partition} has another key than that record. "
            f"{hint}. Also check that the table is of this topic",
        )


def _confirm_losses(keys: DataFrame, earlier_losses: DataFrame) -> DataFrame:
    """If a row was wrong before the copy was made, a record that explains this would be in the copy."""
    return (
        keys.withColumn("offset", F.col("newest.offset"))
        .join(earlier_losses.withColumn("was_missing", F.lit(True)), _PLACE, "left")
        .withColumn("may_hide_records", F.expr("may_hide_records AND was_missing IS NULL"))
        .drop("offset")
    )


def _list_delivered(keys: DataFrame) -> DataFrame:
    """Returns the rows that an appending job would have, if it wrote only the records that need an output."""
    copies = f"CASE WHEN newest IS NULL OR state = '{KeyState.APPLIED}' THEN greatest(row_count, 1) ELSE 0 END"
    of_newest = f"array_repeat(coalesce(newest.offset, row_offset), int({copies}))"
    # A newer row also keeps its own offset, because that may be the offset of an aborted record.
    of_newer = "array(if(row_offset > newest.offset, row_offset, NULL))"
    offsets = f"explode(concat({of_newest}, {of_newer})) AS offset"
    checked = keys.where(f"state IS DISTINCT FROM '{KeyState.UNKNOWN}'")
    return checked.selectExpr(*_LOG, offsets).where("offset IS NOT NULL")


def _list_needs(records: DataFrame, keys: DataFrame) -> DataFrame:
    """The comparison leaves out the dead letters, and the records that are not due."""
    need = f"""CASE WHEN is_selected IS NOT TRUE THEN '{Need.EXCLUDED}'
        WHEN is_dead_letter THEN '{Need.OUTPUT}'
        WHEN key IS NULL OR is_spread THEN '{Need.UNKNOWN}'
        WHEN offset >= due_end THEN '{Need.OUTPUT}'
        WHEN offset < due_start AND offset = last_offset AND NOT ({ENDS_ROW} AND row_count = 0) THEN '{Need.OUTPUT}'
        WHEN offset IS DISTINCT FROM newest.offset OR state = '{KeyState.EXPLAINED}' THEN '{Need.SUPERSEDED}'
        WHEN state = '{KeyState.UNKNOWN}' THEN '{Need.UNKNOWN}'
        WHEN state = '{KeyState.MISSING}' AND may_hide_records THEN '{Need.OUTPUT_UNLESS_DELETED}'
        ELSE '{Need.OUTPUT}' END"""
    return (
        records.where("is_committed")
        .join(keys.drop(*_LOG), "key", "left")
        .selectExpr(*_PLACE, "is_tombstone", f"{need} AS need")
        .localCheckpoint(eager=False)
    )
