"""Carries what earlier runs have decided about a producer's sends, although no run stores an id.

A lost send is known by its *locator*: its time and its acknowledged place. It stays lost until more sends with that
locator have a record than could before. So neither retention nor an outbox that deletes its rows ends a loss. A send
without a time and an offset cannot be recognised, so only a suppression ends its loss.

Tests: `tests/applications/by_id/sends/test_send_nights.py`.
"""

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account.sends.states import SendState
from pipeline.applications.by_id.match.sends.joined_rows import JoinedRows
from pipeline.applications.by_id.match.sends.matching import IS_ACKNOWLEDGED, OWN_ID
from pipeline.applications.by_id.read.earlier import EarlierRun
from pipeline.applications.by_id.read.sends.sources import LOCATOR
from schemas.sends import SendCause

OWN_LOCATOR = ["reader", "locator"]
IS_PROVEN = f"cause IN {tuple(cause.value for cause in SendCause if cause.is_proven_loss)}"
_IS_RECOGNISABLE = "(locator.sent_ms IS NOT NULL OR locator.offset IS NOT NULL)"
_HAS_TAKEN_PLACE = "locator.sent_ms IS NULL AND copy_offset = locator.offset"
"""Without a time, a send has the same locator as the lost one whose offset it has taken."""
_WITH_SIFTED_OUT = (
    "coalesce(copies, 1) AS copies",
    "if(copies IS NULL, locator.offset, copy_offset) AS copy_offset",
)
"""A send that the sieve has dropped has one record, at its own offset."""
_IS_REPAIR = f"copies > 0 AND {_IS_RECOGNISABLE}"


def find_decided_times(earlier: EarlierRun) -> range:
    """Returns the times in which each send had arrived in the earlier run, or was found to be lost."""
    for row in earlier.all_inputs.values():
        if row.decided_start_ms is not None and row.decided_end_ms is not None:
            return range(row.decided_start_ms, row.decided_end_ms)
    return range(0)


def has_ever_matched(earlier: EarlierRun) -> bool:
    """Whether an earlier run has found a send in the topics, which shows that the declaration fits."""
    return any(state.due_offset for state in earlier.outputs.values()) or any(
        row.arrived_count or row.has_faults for row in earlier.all_inputs.values()
    )


def extend_decided(earlier: range, present: range) -> range:
    """Takes the times or offsets that two runs have decided, and returns the newest stretch without a gap."""
    if not present:
        return earlier
    if earlier and present.start <= earlier.stop:
        return range(min(earlier.start, present.start), max(earlier.stop, present.stop))
    return present


def count_at(joined: JoinedRows, locators: DataFrame) -> DataFrame:
    """Returns for each of some locators how many acknowledged sends have it, and how many of these have arrived."""
    return (
        joined.read_sends(locators.select("reader", "locator.sent_ms", "locator.offset"))
        .where(IS_ACKNOWLEDGED)
        .selectExpr(*OWN_ID, f"{LOCATOR} AS locator")
        .join(locators.select(OWN_LOCATOR), OWN_LOCATOR, "left_semi")
        .distinct()
        .join(joined.ids.hint("merge"), OWN_ID, "left")
        .selectExpr(*OWN_LOCATOR, *_WITH_SIFTED_OUT)
        .where(f"({_HAS_TAKEN_PLACE}) IS NOT TRUE")
        .groupBy(OWN_LOCATOR)
        .agg(
            F.count("*").alias("present_count"),
            F.count_if(F.expr(_IS_REPAIR)).alias("arrived_count"),
        )
    )


def carry_losses(joined: JoinedRows, stored: DataFrame) -> DataFrame:
    """Takes an earlier run's rows of `silver.missing_send`. Returns its losses, with the number that is left."""
    losses = stored.where(f"{IS_PROVEN} AND send_count > 0")
    losses = losses.withColumn("locator", F.expr(LOCATOR))
    repaired = "greatest(coalesce(arrived_count, 0) - other_count, 0)"
    left = losses.join(count_at(joined, losses), OWN_LOCATOR, "left").withColumn(
        "send_count", F.expr(f"greatest(send_count - {repaired}, 0)")
    )
    return left.selectExpr(
        *OWN_LOCATOR,
        "cause",
        "origin",
        "send_count",
        "other_count",
        "coalesce(excused_count, 0) AS excused_count",
        "aborted_records",
    )


def keep_lost(missing: DataFrame, carried: DataFrame) -> DataFrame:
    """Takes the rows of `judge_missing`. A send that an earlier run has proven to be lost stays so in this one.

    With `is_unread`, this run has not seen that itself, because the copy lacks a part of the log.
    """
    counts = carried.where(_IS_RECOGNISABLE).select(*OWN_LOCATOR, "send_count")
    is_same_send = "count(*) OVER (PARTITION BY reader, locator) <= send_count"
    return (
        missing.join(counts, OWN_LOCATOR, "left")
        .withColumn("was_lost", F.expr(f"({is_same_send}) IS TRUE"))
        .withColumn("is_unread", F.expr(f"was_lost AND state = '{SendState.NOT_WHOLE}'"))
        .withColumn("state", F.expr(f"if(was_lost, '{SendState.LOST}', state)"))
        .withColumn("is_removable", F.expr("is_removable AND NOT was_lost"))
        .drop("send_count", "was_lost")
    )
