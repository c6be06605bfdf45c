"""Holds the missing sends without an offset against the offsets that their topics have lost.

`account/accounting.py` has the rules. A send with an offset needs none of this, because its offset is gone or not.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account.accounting import (
    Allowance,
    find_shortfall,
    list_allowances,
)
from pipeline.applications.by_id.account.sends.cases import Case
from pipeline.applications.by_id.account.sends.states import SendState
from pipeline.applications.by_id.match.sends.joined_rows import broadcast_rows
from pipeline.replay.log_coverage import ALWAYS
from schemas.sends import SendCause

_ANY_TOPIC = ""
"""A send without a topic may be in any of the outputs."""
_IS_LOST = f"state = '{SendState.LOST}'"
_KEY = ["reader", "wanted_topic"]
_Counts = dict[tuple[int, str], dict[Allowance, int]]


class _TopicAllowance(NamedTuple):
    reader: int
    wanted_topic: str
    after_ms: int
    allowed_count: int


class _Decision(NamedTuple):
    """A lost send is excused up to `lost_after_ms`, and any other up to `doubted_after_ms`."""

    reader: int
    wanted_topic: str
    excused_state: str
    doubted_after_ms: int
    lost_after_ms: int
    allowed_count: int


def excuse_removed(judged: DataFrame, cases: Sequence[Case]) -> DataFrame:
    """Takes the rows of `judge_missing`, and gives `MAYBE_REMOVED` to those that the removed offsets can explain.

    If they cannot explain all, the others keep their state. The lost ones among them are then only candidates, and
    `excused_count` says how many of these may have arrived. If the times of the source are wrong, nothing shows that
    a send is as old as a removed offset, so it is `UNDATED_AND_CUT` instead.
    """
    spark = judged.sparkSession
    judged = judged.selectExpr("*", f"coalesce(locator.topic, '{_ANY_TOPIC}') AS wanted_topic")
    totals = (
        judged.where("is_removable")
        .join(broadcast_rows(spark, _TopicAllowance, _list_allowances(cases)), _KEY)
        .where("locator.sent_ms > after_ms")
        .groupBy(*_KEY, "after_ms", "allowed_count")
        .agg(F.count("*"), F.count_if(F.expr(_IS_LOST)))
    )
    missing: _Counts = defaultdict(dict)
    lost: _Counts = defaultdict(dict)
    for reader, topic, after_ms, allowed_count, missing_count, lost_count in totals.collect():
        missing[reader, topic][Allowance(after_ms, allowed_count)] = missing_count
        lost[reader, topic][Allowance(after_ms, allowed_count)] = lost_count
    decisions = (
        _Decision(
            case.reader,
            topic,
            _choose_state(case).value,
            *_decide(missing[case.reader, topic], lost[case.reader, topic]),
        )
        for case in cases
        for topic in _list_topics(case)
    )

    is_excused = (
        f"is_removable AND locator.sent_ms <= if({_IS_LOST}, lost_after_ms, doubted_after_ms)"
    )
    is_candidate = f"is_removable AND {_IS_LOST} AND allowed_count > 0"
    return (
        judged.join(broadcast_rows(spark, _Decision, decisions), _KEY)
        .withColumn("state", F.expr(f"if({is_excused}, excused_state, state)"))
        .withColumn("cause", F.expr(f"if({is_candidate}, '{SendCause.BEYOND_REMOVED}', cause)"))
        .withColumn("excused_count", F.expr(f"if({is_candidate}, allowed_count, 0)"))
    )


def _list_topics(case: Case) -> list[str]:
    return [_ANY_TOPIC, *dict.fromkeys(case.match.entry.output_topics)]


def _list_allowances(cases: Sequence[Case]) -> Iterator[_TopicAllowance]:
    for case in cases:
        for topic in _list_topics(case):
            removed = [own for own in case.moments.removed if topic in (_ANY_TOPIC, own.topic)]
            for allowance in list_allowances(removed):
                yield _TopicAllowance(case.reader, topic, *allowance)


def _choose_state(case: Case) -> SendState:
    return SendState.UNDATED_AND_CUT if case.moments.has_wrong_times else SendState.MAYBE_REMOVED


def _decide(missing: dict[Allowance, int], lost: dict[Allowance, int]) -> tuple[int, int, int]:
    """Returns the last values of `_Decision`."""
    of_all, of_lost = find_shortfall(missing), find_shortfall(lost)
    if of_all is None:
        return ALWAYS, ALWAYS, 0
    if of_lost is None:
        return of_all.allowance.after_ms, ALWAYS, 0
    # Older sends in other states are doubted only if the loss does not explain the whole shortfall.
    doubted = of_all if of_all.lost_count > of_lost.lost_count else of_lost
    return doubted.allowance.after_ms, *of_lost.allowance
