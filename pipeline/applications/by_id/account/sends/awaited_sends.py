"""Decides about the rows that were pending or waiting in the earlier run, and that their source has deleted since.

For example, a relay has died, and 20 rows wait. Then a job deletes all old rows. If the topic has got only 3 records
that belong to no row, at least 17 of the 20 were never sent.
"""

from collections.abc import Sequence
from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account.accounting import count_unkept
from pipeline.applications.by_id.account.sends.cases import Case
from pipeline.applications.by_id.account.sends.moments import SendMoments
from pipeline.applications.by_id.match.sends.joined_rows import (
    JoinedRows,
    broadcast_rows,
    select_readers,
)
from pipeline.applications.by_id.match.sends.matching import ID
from pipeline.applications.by_id.read.sends.sources import LOCATOR
from pipeline.applications.by_id.read.topics.logs import PipelineLogs
from pipeline.storage.tables.kept_rows import keep_rows
from schemas.sends import SendCause

_TIME = ["reader", "sent_ms"]
_CAUSE = f"""CASE WHEN sent_ms > due_ms OR NOT is_whole THEN cause
    WHEN were_all_gone OR gone_count > 0 AND were_earlier_gone THEN '{SendCause.LEFT_SOURCE}'
    ELSE '{SendCause.WAITING}' END"""
_BEFORE = "sum(send_count) OVER (PARTITION BY reader ORDER BY sent_ms, topic, partition, offset) - send_count"


class _Unkept(NamedTuple):
    """At least so many of a producer's deleted rows have no record.

    The relay may still have sent a row that left its source only after the copy.

    Attributes:
        were_all_gone: All of them had left before the copy.
        were_earlier_gone: That holds for those which the earlier run has missed in the source too.
    """

    reader: int
    unkept_count: int
    due_ms: int
    is_whole: bool
    were_all_gone: bool
    were_earlier_gone: bool


def follow_awaited(
    joined: JoinedRows, cases: Sequence[Case], stored: DataFrame, all_logs: PipelineLogs
) -> DataFrame | None:
    """Takes the earlier rows of `silver.missing_send`, and returns rows like those of `carry_losses`.

    If only the number of such sends is known, the oldest ones stand in for them.
    """
    wanted = {case.reader: case for case in cases if _can_follow(case)}
    if not wanted:
        return None
    awaited = select_readers(stored, wanted).where(
        F.col("cause").isin(SendCause.PENDING.value, SendCause.WAITING.value)
        & F.col("sent_ms").isNotNull()
    )
    # Only the time counts, because a relay may add the offset to a row.
    present = (
        joined.read_sends(awaited.select(_TIME))
        .groupBy(_TIME)
        .agg(F.count_distinct(*ID).alias("present_count"))
    )
    deleted = keep_rows(
        awaited.join(present, _TIME, "left")
        .withColumn("send_count", F.expr("send_count - coalesce(present_count, 0)"))
        .where("send_count > 0")
    )
    totals = deleted.groupBy("reader").agg(F.sum("send_count"), F.min("sent_ms")).collect()
    unkept = [
        _describe_unkept(wanted[reader], count, all_logs)
        for reader, gone_count, first_ms in totals
        if (count := _count_unkept(wanted[reader], gone_count, first_ms))
    ]
    if not unkept:
        return None
    return (
        deleted.join(broadcast_rows(joined.spark, _Unkept, unkept), "reader")
        .selectExpr(
            "reader",
            f"{LOCATOR} AS locator",
            f"{_CAUSE} AS cause",
            "string(NULL) AS origin",
            f"least(send_count, unkept_count - ({_BEFORE})) AS send_count",
            "0L AS other_count",
            "0L AS excused_count",
            "aborted_records",
        )
        .where("send_count > 0")
    )


def _can_follow(case: Case) -> bool:
    earlier, records = case.earlier_row, case.match.records
    has_all_ids = not (records.undecoded or records.has_tombstones)
    return bool(earlier and earlier.has_awaited) and has_all_ids


def _count_unkept(case: Case, gone_count: int, first_ms: int) -> int:
    """Takes the number of the deleted rows, and the time of the oldest."""
    _, match, earlier, moments = case
    # If ids repeat, the record of a deleted row looks like a further copy of another send.
    surplus_count = (
        match.count("own_records") - match.count("arrived") - match.count("unacknowledged")
    )
    # An earlier run with a doubt or another id may have had the record, and not have recognised it.
    is_earlier_firm = earlier.undecided_output_count is not None
    other_count = match.count("new_other_records" if is_earlier_firm else "other_records")
    since_ms = earlier.copied_ms - match.entry.max_delay if is_earlier_firm else first_ms
    return count_unkept(
        gone_count,
        unpaired_count=other_count + surplus_count,
        unread_count=_count_unread(moments, since_ms),
    )


def _count_unread(moments: SendMoments, since_ms: int) -> int:
    """Counts the removed offsets that can have held one of the sends."""
    return sum(
        own.offset_count for own in moments.removed if not own.is_seen or own.until_ms >= since_ms
    )


def _describe_unkept(case: Case, unkept_count: int, all_logs: PipelineLogs) -> _Unkept:
    reader, match, earlier, moments = case
    assert match.entry.sent
    is_newer_copy = earlier.copied_ms < all_logs.copied_ms
    is_live = not match.entry.sent.file and match.source.written_ms is None
    written_ms = max([match.source.written_ms or 0, *match.list_times("last_ms")])
    return _Unkept(
        reader=reader,
        unkept_count=unkept_count,
        due_ms=moments.due_ms,
        is_whole=all(map(all_logs.is_whole, match.records.logs)),
        were_all_gone=is_newer_copy and not is_live and written_ms <= all_logs.copied_ms,
        were_earlier_gone=is_newer_copy and earlier.source_end_ms <= moments.due_ms,
    )
