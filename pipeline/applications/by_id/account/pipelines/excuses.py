"""Takes the proof from the losses that a delete, a repeated change or an unknown dead letter may explain.

This comes after `missing_rows`, so it also corrects the causes that earlier runs have stored.
"""

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account import ranges
from pipeline.applications.by_id.account.overlay import Zone, overlay
from pipeline.applications.by_id.match.due.due_offsets import PipelineWindows
from pipeline.applications.by_id.match.upserts.newest_records import ENDS_ROW
from pipeline.applications.by_id.match.upserts.upsert_totals import names_log_position
from pipeline.applications.by_id.match.upserts.upserts import list_unapplied
from pipeline.applications.by_id.read.topics.logs import Log
from pipeline.earlier_releases.stored_causes import has_losses_by_highest_version
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.kept_rows import keep_rows
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas.delivery import DELIVERY_RANGE, MissingCause

_LOG = ["topic", "partition"]
_RANGE = [*_LOG, "first_offset", "last_offset"]
_NOTE = [name for name in ranges.COLUMNS if name not in _RANGE]
_IS_PROVEN = f"cause = '{MissingCause.NEVER_ARRIVED}'"


def may_have_excuses(windows: PipelineWindows) -> bool:
    has_excused = windows.selection is not None and windows.selection.excused is not None
    return bool(
        has_excused
        or windows.dead_letters
        or _may_apply_deletes(windows)
        or _list_misjudged(windows)
    )


def _list_misjudged(windows: PipelineWindows) -> list[Log]:
    """Returns the inputs in which release 1.5 may have called an outdated change of Debezium lost."""
    entry = windows.entry
    if not (windows.selection and (windows.selection.is_debezium or names_log_position(entry))):
        return []
    return [
        log
        for log in windows.inputs
        if (row := windows.earlier.inputs.get(log.key))
        and has_losses_by_highest_version(row, entry)
    ]


def _may_apply_deletes(windows: PipelineWindows) -> bool:
    return bool(windows.tables) and windows.entry.compares_ids


def excuse_losses(run: ActiveRun, windows: PipelineWindows, missing: DataFrame) -> DataFrame:
    """Takes and returns rows for `ranges.merge_ranges`. Raises `NotComparable` or `WrongTable`."""
    generations = [(*key, former.generation) for key, former in windows.formers.items()]
    ddl = "topic string, partition int, generation int"
    missing = missing.join(F.broadcast(make_local_frame(run.spark, generations, ddl)), _LOG, "left")
    is_former = F.expr("(coalesce(topic_generation, 0) < generation) IS TRUE")
    present = missing.where(~is_former).select(*_RANGE, F.struct(*_NOTE).alias("note"))
    layers = {"missing": present, **_list_layers(run, windows)}
    # After its record has left Kafka, a dead letter looks like any other gap of the table.
    pieces = overlay(run.spark, layers).where("missing AND NOT dead_letter")
    pieces = pieces.select("*", "missing_note.*")
    if "misjudged" in layers:
        is_unconfirmed = f"{_IS_PROVEN} AND misjudged AND NOT unapplied"
        pieces = pieces.where(f"({is_unconfirmed} AND judged_again) IS NOT TRUE")
        pieces = _set_cause(pieces, is_unconfirmed, f"'{MissingCause.MAYBE_SUPERSEDED}'")
    if "excused" in layers:
        pieces = _set_cause(
            pieces, f"{_IS_PROVEN} AND excused AND NOT settled", "excused_note.cause"
        )
    if "deleted" in layers:
        is_accused = _IS_PROVEN
        if windows.entry.deletes != "allowed":
            is_accused += f" OR cause = '{MissingCause.VANISHED}'"
        is_excused = f"({is_accused}) AND (deleted OR unexamined)"
        pieces = _set_cause(pieces, is_excused, f"'{MissingCause.KEY_DELETED}'")
    if letters := windows.dead_letters:
        pieces = _excuse_first(pieces, letters.expired_count, "before_expiry")
        pieces = _excuse_first(pieces, letters.unmatched_count, "true")
    of_former_topics = missing.where(is_former).select(ranges.COLUMNS)
    return keep_rows(pieces.select(ranges.COLUMNS).union(of_former_topics))


def _list_layers(run: ActiveRun, windows: PipelineWindows) -> dict[str, DataFrame | Zone]:
    """`settled` has what the earlier run has proven by the same rules, when it may have had more evidence."""
    entry = windows.entry
    earlier = windows.earlier
    layers: dict[str, DataFrame | Zone] = {"dead_letter": {}, "settled": {}}
    if misjudged := _list_misjudged(windows):
        assert windows.selection
        assert windows.selection.keys is not None
        layers["misjudged"] = {log.key: range(log.end) for log in misjudged}
        layers["judged_again"] = {
            log.key: range(log.start, log.end) for log in misjudged if log.is_intact
        }
        layers["unapplied"] = list_unapplied(windows.selection.keys)
    if earlier.has_same_rules(entry) and not (windows.formers or earlier.has_truncated_input):
        proven = earlier.read(run, entry, DELIVERY_RANGE).where(_IS_PROVEN)
        layers["settled"] = proven.select(_RANGE)
    if letters := windows.dead_letters:
        layers["dead_letter"] = _to_ranges(letters.places)
        layers["before_expiry"] = {key: range(end) for key, end in letters.expired_ends.items()}
    if windows.selection and windows.selection.excused is not None:
        layers["excused"] = _to_ranges(windows.selection.excused, "struct(cause) AS note")
    if _may_apply_deletes(windows):
        layers["deleted"] = _to_ranges(_list_deleted(windows))
        # Release 1.4 had only this way to declare a table with deletes, and did not look for them.
        was_blind = earlier.is_before_1_5 and entry.deduplicates and entry.tombstones == "ignore"
        layers["unexamined"] = {log.key: range(log.start) for log in windows.inputs if was_blind}
    return layers


def _to_ranges(places: DataFrame, *others: str) -> DataFrame:
    return places.selectExpr(*_LOG, "offset AS first_offset", "offset AS last_offset", *others)


def _list_deleted(windows: PipelineWindows) -> DataFrame:
    """Returns the records whose Kafka key was deleted later, unless the table has kept a row from before that."""
    of_key = "PARTITION BY topic, partition, kafka_key"
    records = windows.read_records().rows.where("is_committed AND kafka_key IS NOT NULL")
    deleted = keep_rows(
        records.selectExpr(
            *(*_LOG, "offset", "kafka_key", "key"),
            f"max(if({ENDS_ROW}, offset, NULL)) OVER ({of_key}) AS last_delete",
            f"max(offset) OVER ({of_key}, key) AS last_of_id",
        ).where("offset <= last_delete")
    )
    if deleted.isEmpty():
        return deleted
    never_again = deleted.where("last_of_id <= last_delete")
    still_in_table = never_again.join(windows.read_keys(), "key", "left_semi")
    excused = never_again if windows.entry.deduplicates else deleted
    return excused.join(still_in_table, [*_LOG, "kafka_key"], "left_anti")


def _set_cause(pieces: DataFrame, condition: str, cause: str) -> DataFrame:
    changes = {"cause": cause, "effect": "'lost'"}
    return pieces.withColumns(
        {name: F.expr(f"if({condition}, {value}, {name})") for name, value in changes.items()}
    )


def _excuse_first(pieces: DataFrame, letter_count: int, condition: str) -> DataFrame:
    """Gives one proven loss to each letter. Any of them may be its record, so none of their ranges is exact."""
    if not letter_count:
        return pieces
    is_candidate = f"{_IS_PROVEN} AND NOT settled AND {condition}"
    size = f"if({is_candidate}, last_offset - first_offset + 1, 0)"
    before = (
        f"sum({size}) OVER (PARTITION BY group_id ORDER BY topic, partition, first_offset) - {size}"
    )
    border = f"first_offset + least(greatest({letter_count:d} - ({before}), 0), {size})"
    halves = f"""stack(2, first_offset, border - 1, '{MissingCause.MAYBE_DEAD_LETTER}', border, last_offset, cause)
        AS (first_offset, last_offset, cause)"""
    others = [
        name for name in pieces.columns if name not in ("first_offset", "last_offset", "cause")
    ]
    return (
        pieces.withColumn("border", F.expr(border))
        .withColumn("is_exact", F.expr(f"is_exact AND NOT ({is_candidate})"))
        .selectExpr(*others, halves)
        .where("first_offset <= last_offset")
    )
