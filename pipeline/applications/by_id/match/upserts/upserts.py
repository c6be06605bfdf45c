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

import json
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from pyspark.sql import DataFrame, Row
from pyspark.sql import functions as F

from pipeline.applications.by_id.match.due.selection import DueSelection, InputRecords
from pipeline.applications.by_id.match.upserts import upsert_totals
from pipeline.applications.by_id.match.upserts.key_states import (
    HAS_OLDER_ROW,
    IS_UNDECIDED,
    KeyState,
    add_states,
)
from pipeline.applications.by_id.match.upserts.newest_records import (
    ENDS_ROW,
    IS_TRUNCATE,
    join_keys,
)
from pipeline.applications.by_id.match.upserts.truncate_events import TruncateEvents
from pipeline.applications.by_id.obstacles import NotComparable
from pipeline.applications.by_id.read.earlier import EarlierRun, list_stored_runs
from pipeline.applications.by_id.read.tables.offsets import reduce_kept_rows
from pipeline.applications.by_id.read.topics.logs import Log
from pipeline.applications.by_id.request import LogWindow, RecordNeed
from pipeline.model.keys import Partition
from pipeline.model.text import format_count
from pipeline.replay.log_coverage import ALWAYS
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.kept_rows import keep_rows
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas.delivery import DELIVERY_RANGE, DeliveryObstacle, OutputCount

_LOG = ["topic", "partition"]
_PLACE = [*_LOG, "offset"]
_BOUNDS = (
    "topic string, partition int, due_start bigint, due_end bigint, complete_from bigint, stable_end bigint, "
    "may_hide_records boolean"
)


class UpsertInput(NamedTuple):
    """What the copy has of the input of an upserted table.

    Attributes:
        outrun: The partitions of which the pipeline may have applied records that are newer than the copy.
        is_complete: The copy lacks no partition or file of the input.
        dead_letters: `DeadLetters.places`.
    """

    records: InputRecords
    windows: Sequence[tuple[Log, LogWindow]]
    outrun: Collection[Partition]
    is_complete: bool
    dead_letters: DataFrame | None


class EarlierComparison(NamedTuple):
    """What an earlier run has found out about the same table.

    Attributes:
        losses: The places of records that were not applied already before the copy was made.
        has_matched: That run has compared the table under this declaration.
    """

    losses: DataFrame | None
    has_matched: bool


class _Changes(NamedTuple):
    """The records with `is_dead_letter`, the `_BOUNDS` of their partitions, and the result of `measure_records`."""

    records: DataFrame
    bounds: DataFrame
    totals: Row


class _JudgedKeys(NamedTuple):
    """The parts of a `DueSelection`. `delivered` has the places for its blocks, and `totals` is from `measure_keys`."""

    keys: DataFrame
    totals: Row
    needs: DataFrame
    delivered: DataFrame
    doubt: str | None
    truncate_offsets: Mapping[Partition, int]


def select_newest(
    entry: DeclaredApplication, source: UpsertInput, rows: DataFrame, earlier: EarlierComparison
) -> DueSelection:
    """Says which records need an output, and which have one. `rows` is `TableOffsets.keyed_rows`.

    Raises `NotComparable` if the rows have other keys or versions than their records.
    """
    records = _mark_dead_letters(source.records.rows, source.dead_letters)
    if entry.has_offset_columns:
        _require_same_keys(entry, records, rows)
    bounds = _list_bounds(source)
    changes = _Changes(records, bounds, upsert_totals.measure_records(records))

    if changes.totals.has_truncates:
        truncates = TruncateEvents(records, bounds, entry)
        keys = join_keys(records.unionByName(truncates.copy_to_keys()), rows, bounds, entry)
        judged = _judge_keys(truncates.add_other_partitions(keys), entry, source, changes, earlier)
        judged = _add_truncates(judged, truncates, changes)
    else:
        keys = join_keys(records, rows, bounds, entry)
        judged = _judge_keys(keys, entry, source, changes, earlier)

    can_have_excuses = changes.totals.is_debezium or not entry.has_offset_columns
    return DueSelection(
        needs=keep_rows(judged.needs, is_lazy=True),
        offset_blocks=reduce_kept_rows(judged.delivered),
        doubt=judged.doubt or source.records.doubt,
        keys=judged.keys,
        excused=_list_excused(judged.keys) if can_have_excuses else None,
        output_counts=Counter({name: judged.totals[name.column] or 0 for name in OutputCount}),
        truncate_offsets=judged.truncate_offsets,
        is_debezium=changes.totals.is_debezium,
    )


def _list_bounds(source: UpsertInput) -> DataFrame:
    bounds = [
        (
            *log.key,
            window.due.start,
            window.due.stop,
            log.start,
            log.stable_end,
            log.key in source.outrun,
        )
        for log, window in source.windows
    ]
    return F.broadcast(make_local_frame(source.records.rows.sparkSession, bounds, _BOUNDS))


def _judge_keys(
    keys: DataFrame,
    entry: DeclaredApplication,
    source: UpsertInput,
    changes: _Changes,
    earlier: EarlierComparison,
) -> _JudgedKeys:
    """Gives each key its state, and each record other than a TRUNCATE event its need."""
    keys = keep_rows(keys)
    totals = upsert_totals.measure_keys(keys, has_truncates=changes.totals.has_truncates)
    if not (earlier.has_matched or changes.totals.unread_count):
        upsert_totals.require_match(entry, totals)

    if _may_any_key_hide_records(entry, source, totals):
        keys = keys.withColumn("may_hide_records", F.lit(True))
    elif source.outrun and earlier.losses is not None:
        keys = _confirm_losses(keys, earlier.losses)
    traits = upsert_totals.find_traits(entry, totals, has_truncates=changes.totals.has_truncates)
    keys = keep_rows(add_states(keys.where("key IS NOT NULL"), entry, traits))

    doubt = upsert_totals.find_doubt(entry, totals, changes.totals, is_complete=source.is_complete)
    can_have_doubtful_states = changes.totals.is_debezium or traits.has_truncates
    if can_have_doubtful_states and not doubt:
        doubt = upsert_totals.find_state_doubt(keys)
    return _JudgedKeys(
        keys=keys,
        totals=totals,
        needs=_list_needs(changes.records, keys),
        delivered=_list_delivered(keys),
        doubt=doubt,
        truncate_offsets={},
    )


def _may_any_key_hide_records(entry: DeclaredApplication, source: UpsertInput, totals: Row) -> bool:
    # If keys have changed their partition, the new one may have lost the tombstone of a key.
    has_moved_keys = totals.spread_count and any(log.start for log, _ in source.windows)
    return bool(has_moved_keys or (entry.by and totals.may_lack_ids) or not source.is_complete)


def _add_truncates(
    judged: _JudgedKeys, truncates: TruncateEvents, changes: _Changes
) -> _JudgedKeys:
    """Adds the events themselves. Each counts as one record, however many keys it deletes."""
    events = _judge_truncates(changes.records, judged.keys, changes.bounds)
    doubt = judged.doubt
    may_add_doubt = changes.totals.has_single_table and not doubt
    if may_add_doubt and (count := truncates.count_older_rows(judged.keys)):
        doubt = (
            f"its table has {format_count(count, 'row')} from before a TRUNCATE event, without a record in the copy. "
            "Compare the table with the source database"
        )
    return judged._replace(
        needs=judged.needs.union(events.select(judged.needs.columns)),
        delivered=judged.delivered.union(events.where("is_applied").select(_PLACE)),
        doubt=doubt,
        truncate_offsets=truncates.find_last_passed(),
    )


def _judge_truncates(records: DataFrame, keys: DataFrame, bounds: DataFrame) -> DataFrame:
    """Returns each TRUNCATE event with its `need`. It `is_applied` if no key has kept a row from before it."""
    of_keys = (
        keys.where("newest.is_truncate")
        .groupBy(*_LOG, F.col("newest.offset").alias("offset"))
        .agg(F.expr(f"NOT bool_or({HAS_OLDER_ROW}) AS is_applied"))
    )
    need = f"""CASE WHEN is_selected IS NOT TRUE THEN '{RecordNeed.EXCLUDED}'
        WHEN is_dead_letter OR offset >= due_end OR is_applied IS NOT NULL THEN '{RecordNeed.OUTPUT}'
        ELSE '{RecordNeed.SUPERSEDED}' END"""
    events = records.where(f"is_committed AND {IS_TRUNCATE}").join(bounds, _LOG)
    return events.join(of_keys, _PLACE, "left").withColumn("need", F.expr(need))


def _mark_dead_letters(records: DataFrame, places: DataFrame | None) -> DataFrame:
    if places is None:
        return records.withColumn("is_dead_letter", F.lit(False))
    marked = places.withColumn("is_dead_letter", F.lit(True))
    return records.join(marked, _PLACE, "left").fillna({"is_dead_letter": False})


def _list_excused(keys: DataFrame) -> DataFrame:
    """Keys share a TRUNCATE event, and one row without an excuse proves its loss."""
    return (
        keys.where(HAS_OLDER_ROW)
        .groupBy(*_LOG, F.col("newest.offset").alias("offset"))
        .agg(F.expr("if(count(excuse) = count(*), max(excuse), NULL) AS cause"))
        .where("cause IS NOT NULL")
    )


def list_outdated(keys: DataFrame) -> DataFrame:
    """Returns as ranges the newest due records of the keys that have the row of an older record."""
    return _to_ranges(keys.where(HAS_OLDER_ROW))


def list_unapplied(keys: DataFrame) -> DataFrame:
    """Returns the same, and those of the keys without a row."""
    return _to_ranges(keys.where(f"{HAS_OLDER_ROW} OR state = '{KeyState.MISSING}'"))


def _to_ranges(keys: DataFrame) -> DataFrame:
    return keys.selectExpr(*_LOG, "newest.offset AS first_offset", "newest.offset AS last_offset")


def read_earlier_comparison(
    run: ActiveRun, entry: DeclaredApplication, earlier: EarlierRun, copied_ms: int
) -> EarlierComparison:
    has_arrivals = any(row.arrived_count for row in earlier.all_inputs.values())
    return EarlierComparison(
        losses=_read_earlier_losses(run, entry, earlier, copied_ms),
        has_matched=earlier.has_declaration(entry) and has_arrivals,
    )


def _read_earlier_losses(
    run: ActiveRun, entry: DeclaredApplication, earlier: EarlierRun, copied_ms: int
) -> DataFrame | None:
    """Returns the place of each record that the earlier run has missed, if that run ended before the copy began."""
    has_losses = any(row.lost_count for row in earlier.inputs.values())
    has_other_input = earlier.has_truncated_input or earlier.recreated_topics
    if not (earlier.run_id and has_losses) or has_other_input:
        return None
    stored = next(row for row in list_stored_runs(run) if row["run_id"] == earlier.run_id)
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
            hint = "If the column key holds only a field of the Kafka key, name that field in the setting `by`"
        raise NotComparable(
            DeliveryObstacle.NO_MATCH,
            f"the row for offset {first.offset} of {first.topic}-{first.partition} has another key than that record. "
            f"{hint}. Also check that the table is of this topic",
        )


def _confirm_losses(keys: DataFrame, earlier_losses: DataFrame) -> DataFrame:
    """If a row was wrong before the copy was made, a record that explains this would be in the copy.

    The loss of a TRUNCATE event does not say which rows were wrong.
    """
    return (
        keys.withColumn("offset", F.expr("if(newest.is_truncate, NULL, newest.offset)"))
        .join(earlier_losses.withColumn("was_missing", F.lit(True)), _PLACE, "left")
        .withColumn("may_hide_records", F.expr("may_hide_records AND was_missing IS NULL"))
        .drop("offset")
    )


def _list_delivered(keys: DataFrame) -> DataFrame:
    """Returns the rows that an appending job would have, if it wrote only the records that need an output."""
    is_delivered = f"newest IS NULL OR state = '{KeyState.APPLIED}' AND NOT newest.is_truncate"
    copies = f"if({is_delivered}, greatest(row_count, 1), 0)"
    of_newest = f"array_repeat(coalesce(newest.offset, row_offset), int({copies}))"
    # A newer row also keeps its own offset, because that may be the offset of an aborted record.
    of_newer = "array(if(row_offset > newest.offset, row_offset, NULL))"
    offsets = f"explode(concat({of_newest}, {of_newer})) AS offset"
    checked = keys.where(f"({IS_UNDECIDED}) IS NOT TRUE")
    return checked.selectExpr(*_LOG, offsets).where("offset IS NOT NULL")


def _list_needs(records: DataFrame, keys: DataFrame) -> DataFrame:
    """The comparison leaves out the dead letters, and the records that are not due."""
    need = f"""CASE WHEN is_selected IS NOT TRUE THEN '{RecordNeed.EXCLUDED}'
        WHEN is_dead_letter THEN '{RecordNeed.OUTPUT}'
        WHEN key IS NULL OR is_spread THEN '{RecordNeed.UNKNOWN}'
        WHEN offset >= due_end THEN '{RecordNeed.OUTPUT}'
        WHEN offset < due_start AND offset = last_offset
            AND NOT ({ENDS_ROW} AND row_count = 0) THEN '{RecordNeed.OUTPUT}'
        WHEN offset IS DISTINCT FROM newest.offset OR state = '{KeyState.EXPLAINED}' THEN '{RecordNeed.SUPERSEDED}'
        WHEN {IS_UNDECIDED} THEN '{RecordNeed.UNKNOWN}'
        WHEN state = '{KeyState.MISSING}' AND may_hide_records THEN '{RecordNeed.OUTPUT_UNLESS_DELETED}'
        ELSE '{RecordNeed.OUTPUT}' END"""
    return (
        records.where(f"is_committed AND NOT {IS_TRUNCATE}")
        .join(keys.drop(*_LOG), "key", "left")
        .selectExpr(*_PLACE, "is_tombstone", f"{need} AS need")
    )
