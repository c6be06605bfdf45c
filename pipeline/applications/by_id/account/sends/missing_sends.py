"""Makes the rows of `silver.missing_send`, and finds the aborted transactions that hold lost sends."""

from typing import NamedTuple

from pyspark.sql import DataFrame, Window
from pyspark.sql import functions as F

from pipeline.applications.by_id.account.pipelines.aborted_outputs import (
    MAX_TRANSACTIONS,
    describe_aborts,
    join_ranges,
)
from pipeline.applications.by_id.account.sends.cases import Case
from pipeline.applications.by_id.account.sends.nights import IS_PROVEN, OWN_LOCATOR, count_at
from pipeline.applications.by_id.account.sends.states import SendState
from pipeline.applications.by_id.match.sends.joined_rows import JoinedRows, select_readers
from pipeline.applications.by_id.match.sends.matching import OWN_ID
from pipeline.applications.by_id.read.topics.log_shares import read_transactions
from pipeline.model.delivery import AbortedOutput
from pipeline.model.query import Span
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.kept_rows import keep_rows
from pipeline.wire.batch import CONTROL_ABORT
from schemas.sends import MISSING_SEND, UNPROVEN_CAUSES, SendCause

_MAY_STILL_ARRIVE = (SendState.BEYOND_END, SendState.UNMATCHED, SendState.COPIED_EARLY)
"""These are stored as pending, so that a later run notices if they leave the source without a record."""
LISTED_STATES = (
    SendState.LOST,
    *(SendState(cause.value) for cause in UNPROVEN_CAUSES),
    *_MAY_STILL_ARRIVE,
)
_IS_LOST = f"state = '{SendState.LOST}'"
_KEY = [*OWN_LOCATOR, "is_lost"]


class MissingCounts(NamedTuple):
    """`excused_count` is the number of candidates for a loss that may have arrived."""

    lost_count: int = 0
    candidate_count: int = 0
    excused_count: int = 0
    awaited_count: int = 0
    waiting_since_ms: int | None = None


def find_aborted_copies(joined: JoinedRows, missing: DataFrame) -> DataFrame:
    """Returns for each lost send that has aborted records the last one, as the struct `aborted`."""
    lost = missing.where(f"{_IS_LOST} AND cause = '{SendCause.ABORTED}'").select(OWN_ID)
    return (
        joined.records.where("is_aborted")
        .join(lost, OWN_ID, "left_semi")
        .join(joined.log_names, ["reader", "log"])
        .groupBy(OWN_ID)
        .agg(F.expr("max(struct(topic, partition, offset, replica_id, producer_id)) AS aborted"))
    )


def list_aborted_outputs(run: ActiveRun, case: Case, copies: DataFrame) -> list[AbortedOutput]:
    """Takes the rows of `find_aborted_copies`. A send has no input offsets, so those of the result are its own."""
    copies = select_readers(copies, [case.reader])
    transactions = read_transactions(run, case.match.records.read.readings, Span.HISTORY)
    aborted = transactions.where(F.col("marker_type") == CONTROL_ABORT)
    marker = ["replica_id", "marker_offset"]
    spans = aborted.select(*marker, "producer_id", "first_offset", "last_offset")
    matches = (
        join_ranges(copies.select("aborted.*"), "offset", spans, ["replica_id", "producer_id"])
        .groupBy(marker)
        .agg(
            F.count("*").alias("record_count"),
            *(F.min("offset").alias(f"first_{side}_offset") for side in ("input", "output")),
            *(F.max("offset").alias(f"last_{side}_offset") for side in ("input", "output")),
        )
        .orderBy(F.desc("record_count"), *marker)
        .limit(MAX_TRANSACTIONS)
    )
    outputs = [output for _, output in describe_aborts(run, matches, aborted)]
    return sorted(outputs, key=lambda output: (-output.record_count, output.marker_offset))


def tabulate_missing(
    joined: JoinedRows, missing: DataFrame, copies: DataFrame, carried: DataFrame | None
) -> DataFrame:
    """Takes the rows of `excuse_removed`, `find_aborted_copies` and `carry_losses`."""
    rows = _group_by_locator(missing.join(copies, OWN_ID, "left"))
    rows = rows.selectExpr(
        "*", "found_count AS send_count", "string(NULL) AS origin", "0L AS other_count"
    )
    if carried is not None:
        rows = _add_carried(rows, carried.withColumn("is_lost", F.expr(IS_PROVEN)))
    rows = keep_rows(rows)
    rows = rows.join(count_at(joined, rows), OWN_LOCATOR, "left").join(joined.names, "reader")
    # The losses that a run finds anew are a new finding, so that a suppression of earlier ones does not cover them.
    of_finding = Window.partitionBy("reader", "cause", "origin", "locator.topic")
    first = F.min("locator").over(of_finding)
    new_origin = F.when(
        F.col("is_lost"),
        F.concat_ws("@", *(first[name] for name in ("sent_ms", "partition", "offset"))),
    )
    return rows.select(
        *("reader", "group_id", "output"),
        "locator.*",
        "cause",
        F.coalesce("origin", new_origin, F.lit("")).alias("origin"),
        "send_count",
        F.expr("send_count - found_count AS gone_count"),
        F.expr("greatest(other_count, coalesce(present_count, 0) - send_count) AS other_count"),
        "first_line",
        "last_line",
        "aborted_records",
        "excused_count",
    ).select("reader", *MISSING_SEND.names)


def count_missing(missing: DataFrame) -> dict[int, MissingCounts]:
    """Takes the rows of `tabulate_missing`, and counts those of each `reader`."""
    findings = (
        missing.where("send_count > 0")
        .groupBy("reader", "cause", "origin", "topic")
        .agg(
            F.sum("send_count").alias("send_count"),
            F.max("excused_count").alias("excused_count"),
            F.min("sent_ms").alias("first_ms"),
        )
    )
    is_waiting = f"cause = '{SendCause.WAITING}'"
    figures = (
        f"coalesce(sum(if({IS_PROVEN}, greatest(send_count - excused_count, 0), 0)), 0)",
        "coalesce(sum(if(excused_count > 0, send_count, 0)), 0)",
        "coalesce(sum(least(excused_count, send_count)), 0)",
        f"coalesce(sum(if({is_waiting} OR cause = '{SendCause.PENDING}', send_count, 0)), 0)",
        f"min(if({is_waiting}, first_ms, NULL))",
    )
    totals = findings.groupBy("reader").agg(*map(F.expr, figures))
    return {reader: MissingCounts(*counts) for reader, *counts in totals.collect()}


def _group_by_locator(missing: DataFrame) -> DataFrame:
    """Sends that share a locator but not a cause get the cause that claims least."""
    cause = f"""CASE WHEN NOT is_lost THEN min(state) WHEN min(cause) = max(cause) THEN min(cause)
        ELSE '{SendCause.NOT_IN_LOG}' END"""
    place = F.struct("aborted.topic", "aborted.partition", "aborted.offset")
    aborted = F.when(F.col("aborted").isNotNull(), place)
    return (
        missing.where(F.col("state").isin(*map(str, LISTED_STATES)))
        .replace(list(map(str, _MAY_STILL_ARRIVE)), SendState.PENDING.value, ["state"])
        .withColumn("is_lost", F.expr(_IS_LOST))
        .groupBy(_KEY)
        .agg(
            F.expr(f"{cause} AS cause"),
            F.count("*").alias("found_count"),
            F.max("excused_count").alias("excused_count"),
            F.min("line").alias("first_line"),
            F.max("line").alias("last_line"),
            F.array_sort(F.collect_list(aborted)).alias("aborted_records"),
        )
    )


def _add_carried(found: DataFrame, carried: DataFrame) -> DataFrame:
    """A loss keeps the cause of the run that found it, because the log may no longer show that."""
    return (
        found.alias("found")
        .join(carried.alias("carried"), _KEY, "full")
        .selectExpr(
            *_KEY,
            "if(is_lost, coalesce(carried.cause, found.cause), coalesce(found.cause, carried.cause)) AS cause",
            "carried.origin",
            "coalesce(found_count, 0) AS found_count",
            "greatest(found.send_count, carried.send_count) AS send_count",
            "coalesce(carried.other_count, 0) AS other_count",
            "coalesce(carried.excused_count, found.excused_count) AS excused_count",
            "first_line",
            "last_line",
            "if(size(found.aborted_records) >= coalesce(carried.send_count, 0), found.aborted_records, "
            "carried.aborted_records) AS aborted_records",
        )
    )
