"""Takes the missing sends of all producers from their judgement to the rows of `silver.missing_send`, in one plan."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account.pipelines.aborted_outputs import MAX_TRANSACTIONS
from pipeline.applications.by_id.account.sends import missing_sends, nights
from pipeline.applications.by_id.account.sends.awaited_sends import follow_awaited
from pipeline.applications.by_id.account.sends.cases import Case, list_readers, read_stored
from pipeline.applications.by_id.account.sends.excused_sends import excuse_removed
from pipeline.applications.by_id.account.sends.judgement import judge_missing
from pipeline.applications.by_id.account.sends.missing_sends import MissingCounts
from pipeline.applications.by_id.account.sends.states import SendState
from pipeline.applications.by_id.match.sends.joined_rows import JoinedRows
from pipeline.applications.by_id.read.topics.logs import PipelineLogs
from pipeline.model.delivery import AbortedOutput
from pipeline.replay.log_coverage import NEVER
from pipeline.silver.run import ActiveRun
from pipeline.spark.unions import unite
from pipeline.storage.tables.kept_rows import keep_rows
from schemas.sends import MISSING_SEND, SendCause


class StateTotal(NamedTuple):
    """The missing sends of a producer that have one state."""

    send_count: int
    first_ms: int | None
    last_ms: int | None
    aborted_count: int
    unread_count: int


class MissingSummary(NamedTuple):
    """`states` has the sends that this run has missed, and `counts` also the losses of earlier runs."""

    states: Mapping[SendState, StateTotal]
    counts: MissingCounts
    aborted_outputs: list[AbortedOutput]


class MissingSends(NamedTuple):
    """`rows` has the columns of `silver.missing_send`, and `reader`."""

    summaries: dict[int, MissingSummary]
    rows: DataFrame | None


def follow_missing(
    run: ActiveRun, all_logs: PipelineLogs, joined: JoinedRows, cases: Sequence[Case]
) -> MissingSends:
    """It starts no Spark job unless a send is missing, or an earlier run has left one open."""
    states: dict[int, dict[SendState, StateTotal]] = defaultdict(dict)
    counts: dict[int, MissingCounts] = defaultdict(MissingCounts)
    aborts: dict[int, list[AbortedOutput]] = defaultdict(list)
    rows = None
    if wanted := list(filter(_may_miss_sends, cases)):
        joined = joined.select(list_readers(wanted))
        judged, carried = _judge(run, all_logs, joined, wanted)
        for reader, state, *figures in _total_states(judged).collect():
            states[reader][SendState(state)] = StateTotal(*figures)
        has_listed = any(
            state in own for own in states.values() for state in missing_sends.LISTED_STATES
        )
        if carried is not None or has_listed:
            copies = missing_sends.find_aborted_copies(joined, judged)
            rows = keep_rows(missing_sends.tabulate_missing(joined, judged, copies, carried))
            counts |= missing_sends.count_missing(rows)
            for case in wanted:
                lost = states[case.reader].get(SendState.LOST)
                if lost and lost.aborted_count and counts[case.reader].lost_count:
                    aborts[case.reader] = missing_sends.list_aborted_outputs(run, case, copies)
    summaries = {
        case.reader: MissingSummary(
            states[case.reader], counts[case.reader], _add_earlier_aborts(case, aborts[case.reader])
        )
        for case in cases
    }
    return MissingSends(summaries, rows)


def _may_miss_sends(case: Case) -> bool:
    earlier = case.earlier_row
    has_earlier_rows = case.earlier.may_have_losses or (earlier and earlier.has_awaited)
    return bool(case.match.count("missing") or case.match.may_lack_copies or has_earlier_rows)


def _judge(
    run: ActiveRun, all_logs: PipelineLogs, joined: JoinedRows, cases: Sequence[Case]
) -> tuple[DataFrame, DataFrame | None]:
    """Returns the sends that are missing now, and the losses that only earlier runs show."""
    stored = read_stored(run, joined, cases, MISSING_SEND)
    undecided = stored.where(f"NOT {nights.IS_PROVEN}").select("reader", "sent_ms")
    judged = judge_missing(joined, cases, all_logs, undecided)
    judged = judged.selectExpr("*", "false AS is_unread", "0L AS excused_count")
    carried = []
    if any(case.earlier.may_have_losses for case in cases):
        losses = keep_rows(nights.carry_losses(joined, stored))
        judged = nights.keep_lost(judged, losses)
        carried.append(losses)
    if (unkept := follow_awaited(joined, cases, stored, all_logs)) is not None:
        carried.append(unkept)
    judged = keep_rows(judged)
    if any(case.moments.clear_ms != NEVER for case in cases):
        judged = keep_rows(excuse_removed(judged, cases))
    return judged, unite(carried) if carried else None


def _total_states(judged: DataFrame) -> DataFrame:
    return judged.groupBy("reader", "state").agg(
        F.count("*"),
        F.min("locator.sent_ms"),
        F.max("locator.sent_ms"),
        F.count_if(F.col("cause") == SendCause.ABORTED.value),
        F.count_if("is_unread"),
    )


def _add_earlier_aborts(case: Case, found: list[AbortedOutput]) -> list[AbortedOutput]:
    """Retention or the cleaner may have removed those of the earlier run since."""
    earlier = case.earlier_row.aborted_outputs if case.earlier_row else None
    markers = {(row.topic, row.partition, row.marker_offset) for row in found}
    others = [
        row for row in earlier or () if (row.topic, row.partition, row.marker_offset) not in markers
    ]
    return [*found, *others][:MAX_TRANSACTIONS]
