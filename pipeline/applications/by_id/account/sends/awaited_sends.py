"""Decides about the rows that were pending or waiting in the earlier run, and that their source has deleted since.

For example, a relay has died, and 20 rows wait. Then a job deletes all old rows. If the topic has got only 3 records
that belong to no row, at least 17 of the 20 were never sent.
"""

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account.accounting import count_unkept
from pipeline.applications.by_id.account.sends.moments import SendMoments
from pipeline.applications.by_id.match.sends.matching import ID, SendMatch
from pipeline.applications.by_id.read.earlier import EarlierRun
from pipeline.applications.by_id.read.sends.sources import LOCATOR
from pipeline.applications.by_id.read.topics.logs import PipelineLogs
from pipeline.storage.tables.kept_rows import keep_rows
from schemas.sends import SendCause


def follow_awaited(
    match: SendMatch,
    stored: DataFrame,
    moments: SendMoments,
    all_logs: PipelineLogs,
    earlier: EarlierRun,
) -> DataFrame | None:
    """Takes the earlier rows of `silver.missing_send`, and returns rows like those of `carry_losses`.

    If only the number of such sends is known, the oldest ones stand in for them.
    """
    records = match.records
    if records.undecoded or records.has_tombstones:
        return None
    awaited = stored.where(
        F.col("cause").isin(SendCause.PENDING.value, SendCause.WAITING.value)
        & F.col("sent_ms").isNotNull()
    )
    # Only the time counts, because a relay may add the offset to a row.
    present = (
        match.read_candidates(awaited.select("sent_ms"))
        .groupBy("sent_ms")
        .agg(F.count_distinct(*ID).alias("present_count"))
    )
    deleted = keep_rows(
        awaited.join(present, "sent_ms", "left")
        .withColumn("send_count", F.expr("send_count - coalesce(present_count, 0)"))
        .where("send_count > 0")
    )
    ((gone_count, first_ms),) = deleted.agg(F.sum("send_count"), F.min("sent_ms")).collect()
    if not gone_count:
        return None
    # If ids repeat, the record of a deleted row looks like a further copy of another send.
    surplus_count = (
        match.count("own_records") - match.count("arrived") - match.count("unacknowledged")
    )
    # An earlier run with a doubt or another id may have had the record, and not have recognised it.
    is_earlier_firm = earlier.undecided_output_count is not None
    other_count = match.count("new_other_records" if is_earlier_firm else "other_records")
    since_ms = earlier.copied_ms - match.entry.max_delay if is_earlier_firm else first_ms
    unkept_count = count_unkept(
        gone_count,
        unpaired_count=other_count + surplus_count,
        unread_count=_count_unread(moments, since_ms),
    )
    if not unkept_count:
        return None
    before = "sum(send_count) OVER (PARTITION BY group_id ORDER BY sent_ms, topic, partition, offset) - send_count"
    is_whole = all(map(all_logs.is_whole, records.logs))
    cause = f"""CASE WHEN sent_ms > {moments.due_ms} OR {not is_whole} THEN cause
        WHEN {_format_was_gone(match, moments, all_logs, earlier)} THEN '{SendCause.LEFT_SOURCE}'
        ELSE '{SendCause.WAITING}' END"""
    return deleted.selectExpr(
        f"{LOCATOR} AS locator",
        f"{cause} AS cause",
        "string(NULL) AS origin",
        f"least(send_count, {unkept_count} - ({before})) AS send_count",
        "0L AS other_count",
        "0L AS excused_count",
        "aborted_records",
    ).where("send_count > 0")


def _count_unread(moments: SendMoments, since_ms: int) -> int:
    """Counts the removed offsets that can have held one of the sends."""
    return sum(
        own.offset_count for own in moments.removed if not own.is_seen or own.until_ms >= since_ms
    )


def _format_was_gone(
    match: SendMatch, moments: SendMoments, all_logs: PipelineLogs, earlier: EarlierRun
) -> str:
    """Returns the SQL for whether a row had left before the copy. Otherwise the relay may have sent it since."""
    assert match.entry.sent
    if earlier.copied_ms >= all_logs.copied_ms:
        return "false"
    source = match.source
    is_live = not match.entry.sent.file and source.written_ms is None
    written_ms = max([source.written_ms or 0, *match.list_times("last_ms")])
    if not is_live and written_ms <= all_logs.copied_ms:
        return "true"
    earlier_end_ms = max(row.source_end_ms or 0 for row in earlier.all_inputs.values())
    return f"gone_count > 0 AND {earlier_end_ms <= moments.due_ms}"
