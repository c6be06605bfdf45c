"""Joins the sends of all producers with the records of their topics, in one plan."""

from collections.abc import Mapping
from operator import attrgetter
from typing import Any, NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.match.sends.joined_rows import JoinedRows
from pipeline.applications.by_id.match.sends.matching import (
    HAS_ROW,
    ID,
    IS_ACKNOWLEDGED,
    IS_EARLIER,
    IS_FAILED_BUT_READABLE,
    IS_MISSING,
    IS_REPEATED,
    LACKS_COPIES,
    IdTotals,
    RowTotals,
    SendMatch,
    SendTotals,
)
from pipeline.applications.by_id.match.sends.sieve import IS_RECORD, IS_SEND, RECORD, sift_sends
from pipeline.applications.by_id.match.sends.topic_records import (
    TopicReadings,
    collect_signs,
    describe_records,
    describe_topics,
    place_events,
)
from pipeline.applications.by_id.read.sends.hashing import SEND
from pipeline.applications.by_id.read.sends.packed_sends import PackedSends
from pipeline.applications.by_id.read.sends.sources import SendOutcome
from pipeline.bronze.ingest.shares import count_cores
from pipeline.model.grouping import group_rows
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.kept_rows import keep_rows
from pipeline.storage.tables.spark_reader import make_local_frame

_OF_ID = {
    "acknowledged_rows": f"count_if({IS_ACKNOWLEDGED})",
    "unknown_rows": f"count_if(outcome = '{SendOutcome.UNKNOWN}')",
    "failed_rows": f"count_if(outcome = '{SendOutcome.FAILED}')",
    "settled_rows": "count_if(is_settled)",
    "placed_rows": "count(told_offset)",
    "told_offset": "max(told_offset)",
    "first_ms": f"min(if({IS_ACKNOWLEDGED}, sent_ms, NULL))",
    "last_ms": "max(sent_ms)",
    "copies": "count_if(is_readable)",
    "certain_copies": "count_if(is_certain)",
    "open_copies": "count_if(is_open)",
    "aborted_copies": "count_if(is_aborted)",
    "new_copies": "count_if(is_new AND (is_readable OR is_open))",
    "copy_log": "min(if(is_readable, log, NULL))",
    "copy_offset": "min(if(is_readable, offset, NULL))",
}
"""The last two are the place of its record if it has exactly one."""
_HAS_ARRIVED = "acknowledged_rows > 0 AND copies > 0"
_TOTALS = {
    "arrived": f"count_if({_HAS_ARRIVED})",
    "missing": f"count_if({IS_MISSING})",
    "unacknowledged": f"count_if({HAS_ROW} AND acknowledged_rows = 0 AND copies > 0)",
    "dropped": f"count_if({HAS_ROW} AND acknowledged_rows = 0 AND copies = 0)",
    "repeated": f"count_if({IS_REPEATED})",
    "lacking_copies": f"count_if({LACKS_COPIES})",
    "failed_but_readable": f"count_if({IS_FAILED_BUT_READABLE})",
    "shared": "count_if(acknowledged_rows > 1 AND copies > 1)",
    "misplaced": "count_if(acknowledged_rows = 1 AND copies = 1 AND told_offset != copy_offset)",
    "matched": f"count_if({HAS_ROW} AND copies + open_copies + aborted_copies > 0)",
    "reopened": """count_if(settled_rows > 0
        AND (new_copies > 0 OR settled_rows < acknowledged_rows + unknown_rows + failed_rows))""",
    "own_records": f"sum(if({HAS_ROW}, copies, 0))",
    "other_records": f"sum(if({HAS_ROW}, 0, copies))",
    "new_other_records": f"sum(if({HAS_ROW}, 0, new_copies))",
    "first_arrived_ms": "min(if(copies > 0, first_ms, NULL))",
    "last_arrived_ms": "max(if(copies > 0, first_ms, NULL))",
    "last_ms": "max(last_ms)",
    "first_offset": f"min(if({_HAS_ARRIVED}, copy_offset, NULL))",
    "last_offset": f"max(if({_HAS_ARRIVED}, copy_offset, NULL))",
    "first_offset_ms": f"min_by(first_ms, if({_HAS_ARRIVED}, copy_offset, NULL))",
}
_HAS_OUTCOME = f"(outcome IN {tuple(map(str, SendOutcome))}) IS TRUE"
_LACKS_ID = f"is_of_output AND {_HAS_OUTCOME} AND hash_high IS NULL"
_IS_COMPARABLE = f"is_of_output AND {_HAS_OUTCOME} AND hash_high IS NOT NULL"
_ROW_TOTALS = {
    "all": f"count_if({IS_SEND}) + sum(dropped_sends) + sum(dropped_earlier)",
    "of_other_topics": "count_if(NOT is_of_output)",
    "without_outcome": f"count_if(is_of_output AND NOT {_HAS_OUTCOME})",
    "without_id": f"count_if({_LACKS_ID})",
    "in_other_case": "count_if(NOT is_of_output AND array_contains(lower_topics, lower(topic)))",
    "first_line_without_id": f"min(if({_LACKS_ID}, line, NULL))",
}
_PRODUCERS = "reader int, lower_topics array<string>, settled_start bigint, settled_end bigint"


class _Dropped(NamedTuple):
    """The counts of the sieve."""

    dropped_sends: int = 0
    dropped_earlier: int = 0
    dropped_others: int = 0
    dropped_new_others: int = 0


def sift_parcels(
    producers: Mapping[int, TopicReadings],
    send_parcels: DataFrame,
    record_parcels: DataFrame,
    task_count: int,
) -> DataFrame:
    """Takes producers by their numbers. The parcels may also be of other readers."""
    parcels = send_parcels.unionByName(record_parcels).where(F.col("reader").isin(*producers))
    settled = {number: own.settled_times for number, own in producers.items()}
    sifted = keep_rows(sift_sends(parcels, settled, task_count))
    return sifted.coalesce(count_cores(parcels.sparkSession))


def match_sends(
    run: ActiveRun,
    producers: Mapping[int, TopicReadings],
    packed: PackedSends,
    record_parcels: DataFrame,
    sifted: DataFrame,
) -> tuple[dict[int, SendMatch], JoinedRows]:
    """`sifted` is the result of `sift_parcels`."""
    events = place_events(sifted.where(IS_RECORD).select("reader", *RECORD.names), producers)
    records = describe_records(events)
    described = sifted.join(_describe_producers(run, producers), "reader")
    sends = described.where(_IS_COMPARABLE).selectExpr(
        "reader", *SEND.names, "sent_ms >= settled_start AND sent_ms < settled_end AS is_settled"
    )
    ids = keep_rows(_join_ids(sends, records), is_lazy=True)
    signs = collect_signs(events)
    totals = _collect_totals(described, ids, producers)
    matches = {
        number: SendMatch(
            describe_topics(run, own, signs[number]), packed.sources[number], totals[number]
        )
        for number, own in producers.items()
    }
    return matches, JoinedRows(
        producers,
        sends=sifted.where(_IS_COMPARABLE).select("reader", *SEND.names),
        records=records,
        ids=ids.where(f"NOT ({IS_EARLIER})"),
        send_parcels=packed.parcels,
        record_parcels=record_parcels,
    )


def _describe_producers(run: ActiveRun, producers: Mapping[int, TopicReadings]) -> DataFrame:
    rows = [
        (
            number,
            [topic.lower() for topic in own.entry.output_topics],
            own.settled_times.start,
            own.settled_times.stop,
        )
        for number, own in producers.items()
    ]
    return F.broadcast(make_local_frame(run.spark, rows, _PRODUCERS))


def _join_ids(sends: DataFrame, records: DataFrame) -> DataFrame:
    """A full outer join that counts both sides. As a union with one aggregate, it needs no sort."""
    sides = sends.selectExpr(
        "reader", *ID, "outcome", "sent_ms", "is_settled", "offset AS told_offset"
    ).unionByName(records.where("hash_high IS NOT NULL"), allowMissingColumns=True)
    return sides.groupBy("reader", *ID).agg(*_name_figures(_OF_ID))


def _name_figures(figures: Mapping[str, str]) -> list[Any]:
    return [F.expr(f"{sql} AS `{name}`") for name, sql in figures.items()]


def _collect_totals(
    sifted: DataFrame, ids: DataFrame, producers: Mapping[int, TopicReadings]
) -> dict[int, SendTotals]:
    dropped_sums = {name: f"sum({name})" for name in _Dropped._fields}
    of_rows = (
        sifted.fillna(0, _Dropped._fields)
        .groupBy("reader")
        .agg(*_name_figures(_ROW_TOTALS | dropped_sums))
    )
    row_totals = {row.reader: row for row in of_rows.collect()}
    keys = F.expr("if(copies = 1, copy_log, NULL) AS log"), F.expr(f"{IS_EARLIER} AS is_earlier")
    of_ids = ids.groupBy("reader", *keys).agg(*_name_figures(_TOTALS))
    id_totals = group_rows(of_ids.collect(), attrgetter("reader"))
    return {
        number: _add_up(row_totals.get(number), id_totals[number], own.settled_times)
        for number, own in producers.items()
    }


def _add_up(of_rows: Any, of_ids: list[Any], settled_times: range) -> SendTotals:
    """Takes one producer's rows of `_collect_totals`. Without a send or a record, it has none."""
    rows, dropped = RowTotals(), _Dropped()
    if of_rows:
        rows = RowTotals._make(of_rows[name] for name in RowTotals._fields)
        dropped = _Dropped._make(of_rows[name] for name in _Dropped._fields)
    earlier = [own for own in of_ids if own.is_earlier]
    compared = [
        IdTotals._make(own[name] for name in IdTotals._fields)
        for own in of_ids
        if not own.is_earlier
    ]
    # The settled times reach at most to the last row of the source.
    of_dropped = _total_dropped(dropped)._replace(
        last_ms=settled_times[-1] if settled_times else None
    )
    return SendTotals(
        rows,
        ids=[*compared, of_dropped],
        earlier_acknowledged=dropped.dropped_earlier + sum(own.missing for own in earlier),
        earlier_unacknowledged=sum(own.dropped for own in earlier),
    )


def _total_dropped(dropped: _Dropped) -> IdTotals:
    """They set no first or last time or offset, because the sieve keeps those ids."""
    counts = dict.fromkeys(("arrived", "matched", "own_records"), dropped.dropped_sends)
    counts["other_records"] = dropped.dropped_others
    counts["new_other_records"] = dropped.dropped_new_others
    columns: dict[str, Any] = {
        name: None if name.startswith(("first_", "last_")) else counts.get(name, 0)
        for name in _TOTALS
    }
    return IdTotals(log=None, **columns)
