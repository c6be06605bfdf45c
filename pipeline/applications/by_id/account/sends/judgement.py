"""Decides what it means that an acknowledged send has no readable record, and why a lost one is missing.

`_list_conditions` gives each such send one of the states in `states.py`, and the last of them is "lost". Three steps of
`check.py` can still change that: a removed offset may excuse it (`excused_sends.py`), a loss of an earlier run stays
lost (`nights.py`), and so does a waiting row that its source has deleted (`awaited_sends.py`).

Tests: `tests/applications/by_id/sends/test_send_cases.py`.
"""

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account.sends.moments import SendMoments
from pipeline.applications.by_id.account.sends.nights import find_decided_times, has_ever_matched
from pipeline.applications.by_id.account.sends.states import SendState
from pipeline.applications.by_id.match.sends.matching import (
    HAS_ROW,
    ID,
    IS_ACKNOWLEDGED,
    IS_MISSING,
    LACKS_COPIES,
    SendMatch,
)
from pipeline.applications.by_id.read.earlier import EarlierRun
from pipeline.applications.by_id.read.sends.sources import LOCATOR
from pipeline.applications.by_id.read.topics.logs import Log, PipelineLogs
from pipeline.replay.log_coverage import ALWAYS, NEVER
from pipeline.storage.tables.kept_rows import keep_rows
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas.sends import SendCause

_RANKS = {state: rank for rank, state in enumerate(SendState)}
_LOGS = (
    "log int, topic string, partition int, log_start bigint, replicated_end bigint, log_end bigint, "
    "is_whole boolean, is_final boolean, decided_start bigint, decided_end bigint"
)
_FAR_AHEAD_MS = 31 * 86_400_000
"""A time that is so far after the copy is probably wrong, and would keep its send pending for too long."""
_CAUSE = f"""CASE
    WHEN aborted_copies > 0 THEN '{SendCause.ABORTED}'
    WHEN has_wrong_offsets THEN '{SendCause.NOT_IN_LOG}'
    WHEN holder_ms < sent_ms THEN '{SendCause.TAKEN_FOR_RETRY}'
    WHEN holder_ms > sent_ms OR is_final AND offset >= log_end THEN '{SendCause.LOG_CUT}'
    WHEN offset < log_end THEN '{SendCause.OFFSET_TAKEN}'
    ELSE '{SendCause.NOT_IN_LOG}' END"""
"""`holder_ms` is the time of another send that was acknowledged with the same offset, and whose record is there."""


def judge_missing(
    match: SendMatch,
    moments: SendMoments,
    all_logs: PipelineLogs,
    earlier: EarlierRun,
    undecided: DataFrame,
) -> DataFrame:
    """Returns a row for each missing send, with its `state`, and the `locator` and `line` of its first row.

    `cause` is the `SendCause` that it has if it is lost. With `is_removable`, its state holds only if no removed
    offset excuses it.

    Args:
        undecided: The `sent_ms` of the sends that the earlier run has missed, and has not called lost.
    """
    spark = match.sends.sparkSession
    logs = [
        _describe_log(number, log, all_logs, earlier)
        for number, log in enumerate(match.records.logs)
    ]
    are_all_whole = all(map(all_logs.is_whole, match.records.logs)) and not any(
        map(all_logs.may_lack_partitions, match.entry.output_topics)
    )
    was_undecided = undecided.distinct().withColumn("was_undecided", F.lit(True))
    rows = (
        _select_rows(match)
        .join(F.broadcast(make_local_frame(spark, logs, _LOGS)), ["topic", "partition"], "left")
        .join(was_undecided, "sent_ms", "left")
        .transform(lambda rows: _add_holders(rows, match))
    )
    is_displaced = f"""(holder_high != hash_high OR is_final AND offset >= log_end)
        AND (sent_ms < {moments.begun_ms}) IS NOT TRUE"""
    rows = rows.where(f"copies = 0 OR {is_displaced}")
    rows = rows.withColumn("has_later_claim", F.expr(_format_has_later_claim(match)))
    rows = rows.withColumn("has_wrong_offsets", F.lit(match.has_wrong_offsets))
    conditions = _list_conditions(match, moments, earlier, are_all_whole=are_all_whole)
    cases = " ".join(f"WHEN {sql} THEN {_RANKS[state]}" for state, sql in conditions.items())
    # Of several acknowledged rows with one id, the one that proves least decides.
    sends = rows.groupBy(ID).agg(
        F.expr(f"min(CASE {cases} END) AS rank"),
        F.expr(f"any({_format_is_before_cut(moments)}) AS is_before_cut"),
        F.expr(f"min(struct({LOCATOR} AS locator, line, {_CAUSE} AS cause)) AS first"),
    )
    state = F.get(F.array(*(F.lit(state.value) for state in SendState)), "rank")
    is_removable = F.expr(f"is_before_cut AND rank > {_RANKS[SendState.BEFORE_TOPIC]}")
    return sends.select(*ID, state.alias("state"), is_removable.alias("is_removable"), "first.*")


def _select_rows(match: SendMatch) -> DataFrame:
    """Returns the acknowledged rows of the ids without a record, and the last one of an id with too few records.

    An earlier row of such an id is no loss, because a later one has sent it again.
    """
    is_wanted = f"({IS_MISSING}) OR ({LACKS_COPIES})" if match.may_lack_copies else IS_MISSING
    ids = match.ids.selectExpr(
        "*", f"any(NOT ({HAS_ROW}) AND copies > 0) OVER (PARTITION BY hash_high) AS has_alike"
    )
    ids = ids.where(is_wanted).select(*ID, "copies", "open_copies", "aborted_copies", "has_alike")
    rows = match.sends.where(IS_ACKNOWLEDGED).join(ids.hint("merge"), ID)
    if not match.may_lack_copies:
        return rows
    later_rows = (
        f"count(*) OVER (PARTITION BY {', '.join(ID)} ORDER BY sent_ms DESC, line DESC) - 1"
    )
    return rows.selectExpr("*", f"{later_rows} AS later_rows").where("copies = 0 OR later_rows = 0")


def _describe_log(
    number: int, log: Log, all_logs: PipelineLogs, earlier: EarlierRun
) -> tuple[object, ...]:
    state = earlier.outputs.get(log.key)
    decided = (state.resume_offset, state.due_offset) if state else (0, 0)
    bounds = log.start, all_logs.find_replicated_end(log), log.end
    return number, *log.key, *bounds, all_logs.is_whole(log), log.is_final, *decided


def _add_holders(rows: DataFrame, match: SendMatch) -> DataFrame:
    """Adds what the log has at the acknowledged offset of each row."""
    assert match.entry.sent
    place = ["log", "offset"]
    if "offset" not in match.entry.sent.columns:
        return rows.selectExpr(
            "*",
            *(f"false AS {name}" for name in ("holds_tombstone", "holds_no_id", "holds_unlisted")),
            "boolean(NULL) AS holds_record",
            *(f"bigint(NULL) AS {name}" for name in ("holder_ms", "holder_high")),
        )
    offsets = keep_rows(rows.where("offset < log_end").select("offset"))
    held = match.records.read_candidates(offsets).join(rows.select(place), place, "left_semi")
    held = keep_rows(held)
    listed = (
        match.read_candidates(held.select("hash_high"))
        .join(match.log_names, ["topic", "partition"], "left")
        .selectExpr(*ID, "log AS told_log", "offset AS told_offset", "outcome", "sent_ms")
    )
    is_told_here = f"{IS_ACKNOWLEDGED} AND told_log = log AND told_offset = offset"
    holders = (
        held.join(listed.hint("merge"), ID, "left")
        .groupBy(place)
        .agg(
            F.expr("true AS holds_record"),
            F.expr("any(hash_high IS NULL AND is_tombstone) AS holds_tombstone"),
            F.expr("any(hash_high IS NULL AND NOT is_tombstone) AS holds_no_id"),
            F.expr("any(hash_high IS NOT NULL AND outcome IS NULL) AS holds_unlisted"),
            F.expr(f"min(if({is_told_here}, sent_ms, NULL)) AS holder_ms"),
            F.expr("min(hash_high) AS holder_high"),
        )
    )
    return rows.join(holders, place, "left")


def _format_has_later_claim(match: SendMatch) -> str:
    """Whether a later send without a record was acknowledged with the same offset."""
    assert match.entry.sent
    if "offset" not in match.entry.sent.columns:
        return "false"
    # The rows without an offset must not all meet in one task.
    of_offset = "PARTITION BY log, offset, if(offset IS NULL, hash_high, 0)"
    return f"first(hash_high) OVER ({of_offset} ORDER BY sent_ms DESC, line DESC, hash_high) != hash_high"


def _format_is_outbox_row(match: SendMatch) -> str:
    """Such a row does not say that anybody has sent it."""
    assert match.entry.sent
    is_told = "outcome" in match.entry.sent.columns or match.entry.sent.before is not None
    return f"(offset IS NULL AND {not is_told})"


def _find_relay_position(match: SendMatch, moments: SendMoments) -> int:
    """Returns the time from which the rows of an outbox may still wait for their relay.

    That is the time of the last row that has arrived. But if the relay works off a backlog during the copy, then even
    much older rows can be on their way.
    """
    last_arrived_ms = max(match.list_times("last_arrived_ms"), default=NEVER)
    if all(log.is_final for log in match.records.logs):
        return last_arrived_ms
    backlog = match.sends.where(
        f"{_format_is_outbox_row(match)} AND sent_ms > {last_arrived_ms} AND sent_ms <= {moments.due_ms}"
    )
    return last_arrived_ms if backlog.isEmpty() else NEVER


def _format_is_before_cut(moments: SendMoments) -> str:
    """Such a send has no offset, and retention or the cleaner has removed records of its time."""
    return f"(offset IS NULL AND {moments.clear_ms != NEVER} AND (sent_ms > {moments.clear_ms}) IS NOT TRUE)"


def _list_conditions(
    match: SendMatch, moments: SendMoments, earlier: EarlierRun, *, are_all_whole: bool
) -> dict[SendState, str]:
    """Returns the SQL for each state of a row. The first one that is true applies."""
    records = match.records
    logs = records.logs
    is_outbox_row = _format_is_outbox_row(match)
    # Stopped brokers have all that they have acknowledged before another send.
    stopped_ms = NEVER
    if all(log.is_final for log in logs):
        stopped_ms = max(match.list_times("last_arrived_ms"), default=NEVER)
    is_due = f"""(
        offset < replicated_end AND (sent_ms > {moments.latest_ms}) IS NOT TRUE
        OR sent_ms <= {moments.due_ms}
        OR sent_ms < {stopped_ms} AND NOT {is_outbox_row}
        OR {moments.is_table_due} AND (sent_ms IS NOT NULL OR NOT {is_outbox_row})) IS TRUE"""
    # A log that still grows will pass the offset of a send, and a later run can then decide it.
    is_undated = f"""NOT {is_due} AND if(sent_ms IS NULL,
        offset IS NULL OR is_final IS NOT FALSE,
        {moments.has_wrong_times or not match.source.has_time_zone} OR sent_ms > {moments.latest_ms + _FAR_AHEAD_MS})"""
    is_before_cut = _format_is_before_cut(moments)
    # The cleaner never puts another record at an offset.
    is_offset_gone = "offset < log_start AND holds_record IS NULL"
    was_seen = f"sent_ms <= {moments.seen_ms} AND was_undecided IS NULL"
    decided = find_decided_times(earlier)
    was_decided = f"""offset >= decided_start AND offset < decided_end
        OR sent_ms >= {decided.start} AND sent_ms < {decided.stop}"""
    may_be_recreated = any(log.created_ms != NEVER for log in logs)
    has_matched = match.count("matched") > 0 or has_ever_matched(earlier)
    return {
        SendState.MAYBE_SAME_ID: "copies > 0",
        SendState.BEYOND_END: f"""open_copies = 0 AND offset >= log_end AND NOT is_final
            AND sent_ms <= {moments.probably_due_ms}""",
        SendState.PENDING: f"""open_copies > 0 OR offset >= replicated_end AND NOT is_final
            OR NOT {is_due} AND NOT ({is_undated}) AND coalesce(sent_ms, {ALWAYS}) > {moments.probably_due_ms}""",
        SendState.CONFIRMED: f"""({is_before_cut} OR offset < log_start OR sent_ms < {moments.begun_ms})
            AND ({was_decided}) AND was_undecided IS NULL""",
        SendState.UNDATED_AND_CUT: f"{is_before_cut} AND (sent_ms IS NULL OR {is_undated})",
        SendState.MAYBE_REMOVED: f"{is_offset_gone} AND NOT has_later_claim OR {is_before_cut} AND {was_seen}",
        SendState.BEFORE_TOPIC: f"aborted_copies = 0 AND sent_ms < {moments.before_topic_ms}",
        SendState.SHARED_OFFSET: is_offset_gone,
        SendState.NOT_WHOLE: f"if(offset IS NULL, {not are_all_whole}, is_whole IS NOT TRUE)",
        SendState.UNDECODED: f"if(offset IS NULL, {records.undecoded is not None}, holds_no_id)",
        SendState.MAYBE_TOMBSTONE: f"offset IS NULL AND {records.has_tombstones}",
        SendState.TOMBSTONE: "holds_tombstone",
        SendState.HALF_WRITTEN: f"line = {match.source.unfinished_line or 'NULL'}",
        SendState.UNMATCHED: f"{not has_matched}",
        SendState.UNDATED: is_undated,
        SendState.COPIED_EARLY: f"NOT {is_due}",
        SendState.MAYBE_FORMER_TOPIC: f"""aborted_copies = 0 AND NOT has_alike
            AND coalesce(sent_ms < {moments.begun_ms}, {may_be_recreated})""",
        SendState.WAITING: f"{is_outbox_row} AND NOT has_alike AND sent_ms >= {_find_relay_position(match, moments)}",
        SendState.MAYBE_OTHER_SPELLING: "aborted_copies = 0 AND (has_alike OR holds_unlisted)",
        SendState.LOST: "true",
    }
