"""Holds the missing sends without an offset against the offsets that their topics have lost.

`account/accounting.py` has the rules. A send with an offset needs none of this, because its offset is gone or not.
"""

from collections import defaultdict
from collections.abc import Sequence

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account.accounting import (
    Allowance,
    find_shortfall,
    list_allowances,
)
from pipeline.applications.by_id.account.sends.moments import SendMoments
from pipeline.applications.by_id.account.sends.states import SendState
from pipeline.replay.log_coverage import ALWAYS
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas.sends import SendCause

_TOPIC = "coalesce(locator.topic, '') AS wanted_topic"
"""A send without a topic may be in any of the outputs."""
_IS_LOST = f"state = '{SendState.LOST}'"
_ALLOWANCES = "wanted_topic string, after_ms bigint, allowed_count bigint"
_DECISIONS = (
    "wanted_topic string, doubted_after_ms bigint, lost_after_ms bigint, allowed_count bigint"
)


def excuse_removed(judged: DataFrame, moments: SendMoments, topics: Sequence[str]) -> DataFrame:
    """Takes the rows of `judge_missing`, and gives `MAYBE_REMOVED` to those that the removed offsets can explain.

    If they cannot explain all, the others keep their state. The lost ones among them are then only candidates, and
    `excused_count` says how many of these may have arrived. If the times of the source are wrong, nothing shows that
    a send is as old as a removed offset, so it is `UNDATED_AND_CUT` instead.
    """
    spark = judged.sparkSession
    removed = moments.removed
    excused = SendState.UNDATED_AND_CUT if moments.has_wrong_times else SendState.MAYBE_REMOVED
    judged = judged.selectExpr("*", _TOPIC)
    allowances = [
        (topic, *allowance)
        for topic in ("", *topics)
        for allowance in list_allowances([own for own in removed if topic in ("", own.topic)])
    ]
    totals = (
        judged.where("is_removable")
        .join(F.broadcast(make_local_frame(spark, allowances, _ALLOWANCES)), "wanted_topic")
        .where("locator.sent_ms > after_ms")
        .groupBy("wanted_topic", "after_ms", "allowed_count")
        .agg(F.count("*"), F.count_if(F.expr(_IS_LOST)))
    )
    missing: dict[str, dict[Allowance, int]] = defaultdict(dict)
    lost: dict[str, dict[Allowance, int]] = defaultdict(dict)
    for topic, after_ms, allowed_count, missing_count, lost_count in totals.collect():
        missing[topic][Allowance(after_ms, allowed_count)] = missing_count
        lost[topic][Allowance(after_ms, allowed_count)] = lost_count
    decisions = [(topic, *_decide(missing[topic], lost[topic])) for topic in ("", *topics)]

    is_excused = (
        f"is_removable AND locator.sent_ms <= if({_IS_LOST}, lost_after_ms, doubted_after_ms)"
    )
    is_candidate = f"is_removable AND {_IS_LOST} AND allowed_count > 0"
    return (
        judged.join(F.broadcast(make_local_frame(spark, decisions, _DECISIONS)), "wanted_topic")
        .withColumn("state", F.expr(f"if({is_excused}, '{excused}', state)"))
        .withColumn("cause", F.expr(f"if({is_candidate}, '{SendCause.BEYOND_REMOVED}', cause)"))
        .withColumn("excused_count", F.expr(f"if({is_candidate}, allowed_count, 0)"))
    )


def _decide(missing: dict[Allowance, int], lost: dict[Allowance, int]) -> tuple[int, int, int]:
    """Returns the values of `_DECISIONS`."""
    of_all, of_lost = find_shortfall(missing), find_shortfall(lost)
    if of_all is None:
        return ALWAYS, ALWAYS, 0
    if of_lost is None:
        return of_all.allowance.after_ms, ALWAYS, 0
    # Older sends in other states are doubted only if the loss does not explain the whole shortfall.
    doubted = of_all if of_all.lost_count > of_lost.lost_count else of_lost
    return doubted.allowance.after_ms, *of_lost.allowance
