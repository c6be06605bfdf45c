"""Decides what it means that an acknowledged send has no readable record, and why a lost one is missing.

`_CONDITIONS` gives each such send one of the states in `states.py`, and the last of them is "lost". Three steps of
`follow_missing.py` can still change that: a removed offset may excuse it (`excused_sends.py`), a loss of an earlier run
stays lost (`nights.py`), and so does a waiting row that its source has deleted (`awaited_sends.py`).

Tests: `tests/applications/by_id/sends/test_send_cases.py`.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account.sends.cases import Case
from pipeline.applications.by_id.account.sends.nights import find_decided_times, has_ever_matched
from pipeline.applications.by_id.account.sends.states import SendState
from pipeline.applications.by_id.match.sends.joined_rows import JoinedRows, broadcast_rows
from pipeline.applications.by_id.match.sends.matching import (
    HAS_ROW,
    IS_ACKNOWLEDGED,
    IS_MISSING,
    LACKS_COPIES,
    OWN_ID,
)
from pipeline.applications.by_id.read.sends.sources import LOCATOR
from pipeline.applications.by_id.read.topics.logs import PipelineLogs
from pipeline.replay.log_coverage import ALWAYS, NEVER
from pipeline.storage.tables.kept_rows import keep_rows
from schemas.sends import SendCause


class _Evidence(NamedTuple):
    """What holds for all sends of a producer. `SendMoments` explains most of the times.

    Attributes:
        is_told: Its source says that its rows were sent.
        may_share_ids: Its offsets can show that two rows with one id are two events.
        has_matched: This run or an earlier one has found one of its sends.
        has_doubtful_times: The times of its source are wrong, or have no zone.
    """

    reader: int
    is_told: bool
    has_matched: bool
    may_lack_copies: bool
    may_share_ids: bool
    has_wrong_offsets: bool
    has_doubtful_times: bool
    has_undecoded: bool
    has_tombstones: bool
    are_all_whole: bool
    are_all_final: bool
    may_be_recreated: bool
    is_table_due: bool
    unfinished_line: int | None
    last_arrived_ms: int
    before_topic_ms: int
    begun_ms: int
    clear_ms: int
    seen_ms: int
    due_ms: int
    probably_due_ms: int
    latest_ms: int
    decided_start_ms: int
    decided_end_ms: int


class _LogBounds(NamedTuple):
    """What holds for the sends that were acknowledged with an offset of one log."""

    reader: int
    log: int
    topic: str
    partition: int
    readable_start: int
    log_start: int
    replicated_end: int
    log_end: int
    is_whole: bool
    is_final: bool
    decided_start: int
    decided_end: int


_FAR_AHEAD_MS = 31 * 86_400_000
"""A time that is so far after the copy is probably wrong, and would keep its send pending for too long."""
_IS_OUTBOX_ROW = "(offset IS NULL AND NOT is_told)"
"""Such a row does not say that anybody has sent it."""
_IS_BEFORE_CUT = f"(offset IS NULL AND clear_ms != {NEVER} AND (sent_ms > clear_ms) IS NOT TRUE)"
"""Such a send has no offset, and retention or the cleaner has removed records of its time."""
_IS_OFFSET_GONE = "offset < log_start AND holds_record IS NULL"
"""The cleaner never puts another record at an offset."""
_IS_DUE = f"""(
    offset < replicated_end AND (sent_ms > latest_ms) IS NOT TRUE
    OR sent_ms <= due_ms
    OR are_all_final AND sent_ms < last_arrived_ms AND NOT {_IS_OUTBOX_ROW}
    OR is_table_due AND (sent_ms IS NOT NULL OR NOT {_IS_OUTBOX_ROW})) IS TRUE"""
"""Stopped brokers have all that they have acknowledged before another send."""
_IS_UNDATED = f"""NOT is_due AND if(sent_ms IS NULL,
    offset IS NULL OR is_final IS NOT FALSE,
    has_doubtful_times OR sent_ms > latest_ms + {_FAR_AHEAD_MS})"""
"""A log that still grows will pass the offset of a send, and a later run can then decide it."""
_WAS_SEEN = "sent_ms <= seen_ms AND was_undecided IS NULL"
_WAS_DECIDED = """offset >= decided_start AND offset < decided_end
    OR sent_ms >= decided_start_ms AND sent_ms < decided_end_ms"""

_CONDITIONS = {
    SendState.MAYBE_SAME_ID: "copies > 0",
    SendState.BEYOND_END: "open_copies = 0 AND offset >= log_end AND NOT is_final AND sent_ms <= probably_due_ms",
    SendState.PENDING: f"""open_copies > 0 OR offset >= replicated_end AND NOT is_final
        OR NOT is_due AND NOT is_undated AND coalesce(sent_ms, {ALWAYS}) > probably_due_ms""",
    SendState.CONFIRMED: f"""(is_before_cut OR offset < log_start OR sent_ms < begun_ms)
        AND ({_WAS_DECIDED}) AND was_undecided IS NULL""",
    SendState.UNDATED_AND_CUT: "is_before_cut AND (sent_ms IS NULL OR is_undated)",
    SendState.MAYBE_REMOVED: f"{_IS_OFFSET_GONE} AND NOT has_later_claim OR is_before_cut AND {_WAS_SEEN}",
    SendState.BEFORE_TOPIC: "aborted_copies = 0 AND sent_ms < before_topic_ms",
    SendState.SHARED_OFFSET: _IS_OFFSET_GONE,
    SendState.NOT_WHOLE: "if(offset IS NULL, NOT are_all_whole, is_whole IS NOT TRUE)",
    SendState.UNDECODED: "if(offset IS NULL, has_undecoded, holds_no_id)",
    SendState.MAYBE_TOMBSTONE: "offset IS NULL AND has_tombstones",
    SendState.TOMBSTONE: "holds_tombstone",
    SendState.HALF_WRITTEN: "line = unfinished_line",
    SendState.UNMATCHED: "NOT has_matched",
    SendState.UNDATED: "is_undated",
    SendState.COPIED_EARLY: "NOT is_due",
    SendState.MAYBE_FORMER_TOPIC: """aborted_copies = 0 AND NOT has_alike
        AND coalesce(sent_ms < begun_ms, may_be_recreated)""",
    # The rows after the last one that has arrived may wait for their relay. With a backlog, much older ones may too.
    SendState.WAITING: f"""{_IS_OUTBOX_ROW} AND NOT has_alike
        AND sent_ms >= if(has_backlog, {NEVER}, last_arrived_ms)""",
    SendState.MAYBE_OTHER_SPELLING: """aborted_copies = 0
        AND (has_alike OR holds_unlisted OR holder_high = hash_high)""",
    SendState.LOST: "true",
}
"""The SQL for each state of a row. The first one that is true applies."""
_RANKS = {state: rank for rank, state in enumerate(SendState)}
_CAUSE = f"""CASE
    WHEN aborted_copies > 0 THEN '{SendCause.ABORTED}'
    WHEN has_wrong_offsets THEN '{SendCause.NOT_IN_LOG}'
    WHEN holder_ms < sent_ms THEN '{SendCause.TAKEN_FOR_RETRY}'
    WHEN holder_ms > sent_ms OR is_final AND offset >= log_end THEN '{SendCause.LOG_CUT}'
    WHEN offset < log_end THEN '{SendCause.OFFSET_TAKEN}'
    ELSE '{SendCause.NOT_IN_LOG}' END"""
"""`holder_ms` is the time of another send that was acknowledged with the same offset, and whose record is there."""
_IS_DISPLACED = """(holder_high != hash_high OR is_final AND offset >= log_end)
    AND (sent_ms < begun_ms) IS NOT TRUE"""
# The rows without an offset must not all meet in one task.
_HAS_LATER_CLAIM = """first(hash_high) OVER (
    PARTITION BY reader, log, offset, if(offset IS NULL, hash_high, 0) ORDER BY sent_ms DESC, line DESC, hash_high
) != hash_high"""
"""A later send without a record was acknowledged with the same offset."""
_HAS_LOST_ITS_OFFSET = f"({_IS_DISPLACED} OR {_IS_OFFSET_GONE} AND has_later_claim) IS TRUE"
_OF_ID = f"PARTITION BY {', '.join(OWN_ID)}"
_IS_LAST_ROW = f"count(*) OVER ({_OF_ID} ORDER BY sent_ms DESC, line DESC) = 1"
_EXCUSES = SendState.CONFIRMED, SendState.MAYBE_REMOVED, SendState.BEFORE_TOPIC
_IS_OTHER_EVENT = f"""may_share_ids AND has_lost_its_offset AND {_IS_LAST_ROW}
    AND rank > {_RANKS[SendState.BEFORE_TOPIC]}
    AND min(rank) OVER ({_OF_ID}) IN {tuple(_RANKS[state] for state in _EXCUSES)}"""
"""What excuses an earlier row does not excuse the last one with its id, if another send has got the offset of that."""


def judge_missing(
    joined: JoinedRows, cases: Sequence[Case], all_logs: PipelineLogs, undecided: DataFrame
) -> DataFrame:
    """Returns a row for each missing send, with its `state`, and the `locator` and `line` of its first row.

    `cause` is the `SendCause` that it has if it is lost. With `is_removable`, its state holds only if no removed
    offset excuses it.

    Args:
        undecided: The `reader` and `sent_ms` of the sends that the earlier run has missed, and has not called lost.
    """
    spark = joined.spark
    evidence = broadcast_rows(spark, _Evidence, (_gather_evidence(own, all_logs) for own in cases))
    logs = (log for case in cases for log in _describe_logs(case, all_logs))
    was_undecided = undecided.distinct().withColumn("was_undecided", F.lit(True))
    rows = (
        _select_rows(joined, cases, evidence)
        .join(broadcast_rows(spark, _LogBounds, logs), ["reader", "topic", "partition"], "left")
        .join(was_undecided, ["reader", "sent_ms"], "left")
        .join(F.broadcast(_find_backlogs(joined, evidence)), "reader", "left")
    )
    has_offsets = any(case.match.has_offsets for case in cases)
    rows = (
        (_add_holders(rows, joined) if has_offsets else _add_no_holders(rows))
        .selectExpr(
            "*",
            f"{_HAS_LATER_CLAIM if has_offsets else 'false'} AS has_later_claim",
            f"{_IS_BEFORE_CUT} AS is_before_cut",
            f"{_IS_DUE} AS is_due",
        )
        .selectExpr(
            "*", f"{_IS_UNDATED} AS is_undated", f"{_HAS_LOST_ITS_OFFSET} AS has_lost_its_offset"
        )
        .where("copies = 0 OR has_lost_its_offset")
    )
    ranks = " ".join(f"WHEN {sql} THEN {_RANKS[state]}" for state, sql in _CONDITIONS.items())
    rows = rows.selectExpr("*", f"CASE {ranks} END AS rank").selectExpr(
        "*", f"{_IS_OTHER_EVENT if has_offsets else 'false'} AS is_other_event"
    )
    # Of several acknowledged rows with one id, the one that proves least decides.
    sends = rows.groupBy(*OWN_ID, "is_other_event").agg(
        F.expr(f"min(if(is_other_event, {_RANKS[SendState.MAYBE_SAME_ID]}, rank)) AS rank"),
        F.expr("any(is_before_cut) AS is_before_cut"),
        F.expr(f"min(struct({LOCATOR} AS locator, line, {_CAUSE} AS cause)) AS first"),
    )
    return sends.selectExpr(
        *OWN_ID,
        f"get(array{tuple(map(str, SendState))}, rank) AS state",
        f"is_before_cut AND rank > {_RANKS[SendState.BEFORE_TOPIC]} AS is_removable",
        "first.*",
    )


def _gather_evidence(case: Case, all_logs: PipelineLogs) -> _Evidence:
    reader, match, earlier, moments = case
    assert match.entry.sent
    logs = match.records.logs
    may_lack_partitions = any(map(all_logs.may_lack_partitions, match.entry.output_topics))
    decided = find_decided_times(earlier)
    return _Evidence(
        reader=reader,
        is_told="outcome" in match.entry.sent.columns or match.entry.sent.before is not None,
        has_matched=match.count("matched") > 0 or has_ever_matched(earlier),
        may_lack_copies=match.may_lack_copies,
        may_share_ids=match.may_share_ids,
        has_wrong_offsets=match.has_wrong_offsets,
        has_doubtful_times=moments.has_wrong_times or not match.source.has_time_zone,
        has_undecoded=match.records.undecoded is not None,
        has_tombstones=match.records.has_tombstones,
        are_all_whole=all(map(all_logs.is_whole, logs)) and not may_lack_partitions,
        are_all_final=all(log.is_final for log in logs),
        may_be_recreated=any(log.created_ms != NEVER for log in logs),
        is_table_due=moments.is_table_due,
        unfinished_line=match.source.unfinished_line,
        last_arrived_ms=max(match.list_times("last_arrived_ms"), default=NEVER),
        before_topic_ms=moments.before_topic_ms,
        begun_ms=moments.begun_ms,
        clear_ms=moments.clear_ms,
        seen_ms=moments.seen_ms,
        due_ms=moments.due_ms,
        probably_due_ms=moments.probably_due_ms,
        latest_ms=moments.latest_ms,
        decided_start_ms=decided.start,
        decided_end_ms=decided.stop,
    )


def _describe_logs(case: Case, all_logs: PipelineLogs) -> Iterator[_LogBounds]:
    for number, log in enumerate(case.match.records.logs):
        state = case.earlier.outputs.get(log.key)
        yield _LogBounds(
            reader=case.reader,
            log=number,
            topic=log.topic,
            partition=log.partition,
            readable_start=min(log.readable_start, log.start),
            log_start=log.start,
            replicated_end=all_logs.find_replicated_end(log),
            log_end=log.end,
            is_whole=all_logs.is_whole(log),
            is_final=log.is_final,
            decided_start=state.resume_offset if state else 0,
            decided_end=state.due_offset if state else 0,
        )


def _select_rows(joined: JoinedRows, cases: Sequence[Case], evidence: DataFrame) -> DataFrame:
    """Returns the acknowledged rows of the ids without a record, and the last one of an id with too few records.

    An earlier row of such an id is no loss, because a later one has sent it again.
    """
    has_alike = f"any(NOT ({HAS_ROW}) AND copies > 0) OVER (PARTITION BY reader, hash_high)"
    ids = joined.ids.selectExpr(
        *OWN_ID,
        *("acknowledged_rows", "copies", "open_copies", "aborted_copies"),
        f"{has_alike} AS has_alike",
    ).where(f"({IS_MISSING}) OR ({LACKS_COPIES})")
    rows = (
        joined.sends.where(IS_ACKNOWLEDGED)
        .join(ids.hint("merge"), OWN_ID)
        .join(evidence, "reader")
        .where("copies = 0 OR may_lack_copies")
    )
    if not any(case.match.may_lack_copies for case in cases):
        return rows
    return rows.selectExpr("*", f"{_IS_LAST_ROW} AS is_last").where("copies = 0 OR is_last")


def _find_backlogs(joined: JoinedRows, evidence: DataFrame) -> DataFrame:
    """Returns the producers whose relay may have been working off old rows while running brokers were copied."""
    is_behind = "NOT are_all_final AND sent_ms > last_arrived_ms AND sent_ms <= due_ms"
    return (
        joined.sends.join(evidence, "reader")
        .where(f"{_IS_OUTBOX_ROW} AND {is_behind}")
        .selectExpr("reader", "true AS has_backlog")
        .distinct()
    )


def _add_no_holders(rows: DataFrame) -> DataFrame:
    flags = "holds_record", "holds_tombstone", "holds_no_id", "holds_unlisted"
    return rows.selectExpr(
        "*",
        *(f"boolean(NULL) AS {name}" for name in flags),
        *(f"bigint(NULL) AS {name}" for name in ("holder_ms", "holder_high")),
    )


def _add_holders(rows: DataFrame, joined: JoinedRows) -> DataFrame:
    """Adds what the log has at the acknowledged offset of each row."""
    place = ["reader", "log", "offset"]
    rows = keep_rows(rows)
    in_log = rows.where("offset >= readable_start AND offset < log_end")
    held = joined.read_records(in_log.select("reader", "offset"))
    held = keep_rows(held.join(in_log.select(place), place, "left_semi"))
    listed = (
        joined.read_sends(held.select("reader", "hash_high"))
        .join(joined.log_names, ["reader", "topic", "partition"], "left")
        .selectExpr(*OWN_ID, "log AS told_log", "offset AS told_offset", "outcome", "sent_ms")
    )
    is_told_here = f"{IS_ACKNOWLEDGED} AND told_log = log AND told_offset = offset"
    holders = (
        held.join(listed.hint("merge"), OWN_ID, "left")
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
