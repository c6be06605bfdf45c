"""Finds the records that a topic must not have: further copies of a send, and sends that have failed."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pyspark.sql import DataFrame, Window
from pyspark.sql import functions as F

from pipeline.applications.by_id.account import ranges
from pipeline.applications.by_id.account.sends.cases import Case, list_readers, read_stored
from pipeline.applications.by_id.match.sends.joined_rows import JoinedRows, broadcast_rows
from pipeline.applications.by_id.match.sends.matching import (
    IS_FAILED_BUT_READABLE,
    IS_REPEATED,
    OWN_ID,
)
from pipeline.replay.log_coverage import ALWAYS
from pipeline.silver.run import ActiveRun
from pipeline.spark.unions import unite
from pipeline.storage.tables.kept_rows import keep_rows
from schemas.delivery import DELIVERY_RANGE
from schemas.gold import Effect

_LOG = ["reader", "topic", "partition"]


class Surplus(NamedTuple):
    """`counts` has the numbers of sends by `reader` and effect. `ranges` has `ranges.COLUMNS`."""

    counts: dict[int, Counter[str]]
    ranges: DataFrame | None


class _SourceEnd(NamedTuple):
    reader: int
    retry_from_ms: int
    has_other_records: bool


def find_surplus(
    run: ActiveRun, joined: JoinedRows, cases: Sequence[Case], changed: DataFrame | None
) -> Surplus:
    """Nothing takes a record out of a topic again, so earlier ranges stay even if the source lacks their rows."""
    counts: dict[int, Counter[str]] = defaultdict(Counter)
    parts = [] if changed is None else [changed]
    if own := [
        case for case in cases if case.match.count("repeated") and not case.match.has_shared_ids
    ]:
        repeats = _find_repeats(joined.select(list_readers(own)))
        parts.append(to_ranges(joined, repeats, Effect.REPEATED))
        # A send with three records counts once. Each copy of a send that has left the source counts as one.
        for reader, count in repeats.where("number > 2").groupBy("reader").count().collect():
            counts[reader][Effect.REPEATED] -= count
    if own := [case for case in cases if case.match.count("failed_but_readable")]:
        failed = _select_failed(joined.select(list_readers(own)), own)
        parts.append(to_ranges(joined, failed, Effect.ABORTED))
    if own := list(filter(_had_surplus, cases)):
        stored = read_stored(run, joined, own, DELIVERY_RANGE)
        parts.append(
            ranges.select_carried(stored, [part for case in own for part in _list_carried(case)])
        )
    if not parts:
        return Surplus(counts, None)
    merged = keep_rows(ranges.merge_ranges(unite(parts)))
    faults = ranges.count_faults(merged)
    if any(key.effect == Effect.CHANGED for key in faults):
        faults |= ranges.count_changed(merged)
    readers = {case.match.entry.key: case.reader for case in cases}
    for key, count in faults.items():
        counts[readers[key.group_id, key.output]][key.effect] += count
    return Surplus(counts, merged.select(ranges.COLUMNS))


def _had_surplus(case: Case) -> bool:
    row = case.earlier_row
    return bool(row and (row.repeated_count or row.aborted_count or row.changed_count))


def _list_carried(case: Case) -> Iterator[ranges.CarriedPart]:
    entry = case.match.entry
    allowed = [Effect.REPEATED] if entry.delivery == "at_least_once" else []
    for log in case.match.records.logs:
        if log.key in case.earlier.outputs:
            for effect in (Effect.REPEATED, Effect.ABORTED, Effect.CHANGED):
                yield ranges.CarriedPart(
                    *entry.key,
                    *log.key,
                    effect.value,
                    log_start=log.start if effect in allowed else 0,
                    stop=ALWAYS,
                    field_names=entry.field_names,
                )


def _find_repeats(joined: JoinedRows) -> DataFrame:
    """Returns all records of each repeated send but the first, with their `number` among its records.

    If a send was acknowledged once, a record before all acknowledged offsets of its partition is not one of its copies.
    It is older than the source, as after an earlier run of a producer that counts from 0 again.
    """
    is_told_once = "acknowledged_rows = 1 AND unknown_rows + failed_rows = 0 AND placed_rows = 1"
    number = F.row_number().over(Window.partitionBy(OWN_ID).orderBy("log", "offset"))
    return keep_rows(
        add_first_told(joined, _select_copies(joined, IS_REPEATED))
        .where(f"NOT ({is_told_once}) OR offset >= first_told")
        .withColumn("number", number)
        .where("number > 1")
    )


def _select_failed(joined: JoinedRows, cases: Sequence[Case]) -> DataFrame:
    """Returns the readable records of the sends that have failed.

    A source that was saved before the copy lacks the newest rows, so a record may be a retry that it does not show.
    That is possible if the send failed shortly before the last row, unless the record is at its own offset.
    """
    ends = (
        _SourceEnd(
            reader,
            retry_from_ms=max(match.list_times("last_ms"), default=ALWAYS) - match.entry.max_delay,
            has_other_records=match.count("other_records") > 0,
        )
        for reader, match, _, _ in cases
    )
    may_be_retry = "last_ms > retry_from_ms AND (aborted_copies > 0 OR has_other_records)"
    place = [*OWN_ID, "topic", "partition", "offset"]
    own_places = joined.sends.selectExpr(*place, "true AS is_own")
    return (
        _select_copies(joined, IS_FAILED_BUT_READABLE)
        .join(own_places.hint("merge"), place, "left")
        .join(broadcast_rows(joined.spark, _SourceEnd, ends), "reader")
        .where(f"is_own OR ({may_be_retry}) IS NOT TRUE")
    )


def add_first_told(joined: JoinedRows, copies: DataFrame) -> DataFrame:
    """Adds `first_told`, the lowest acknowledged offset of each record's partition."""
    first_told = joined.sends.groupBy(_LOG).agg(F.min("offset").alias("first_told"))
    return copies.join(F.broadcast(first_told), _LOG, "left")


def _select_copies(joined: JoinedRows, condition: str) -> DataFrame:
    certain = joined.records.where("is_certain")
    copies = certain.join(joined.ids.where(condition).hint("merge"), OWN_ID)
    return copies.join(joined.log_names, ["reader", "log"])


def to_ranges(joined: JoinedRows, copies: DataFrame, effect: Effect) -> DataFrame:
    """Takes records with their places. Those that are changed also have their `field`."""
    columns = {
        "effect": F.lit(effect.value),
        "cause": F.expr("string(NULL)"),
        "operations": F.expr("string(NULL)"),
        "topic_generation": F.expr("int(NULL)"),
        "field": F.expr("field" if effect is Effect.CHANGED else "string(NULL)"),
        "is_exact": F.lit(True),
        "first_offset": F.col("offset"),
        "last_offset": F.col("offset"),
    }
    return copies.join(joined.names, "reader").withColumns(columns).select(ranges.COLUMNS)
