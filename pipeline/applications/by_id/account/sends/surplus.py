"""Finds the records that a topic must not have: further copies of a send, and sends that have failed."""

from pyspark.sql import DataFrame, Window
from pyspark.sql import functions as F

from pipeline.applications.by_id.account import ranges
from pipeline.applications.by_id.match.sends.matching import (
    ID,
    IS_FAILED_BUT_READABLE,
    IS_REPEATED,
    SendMatch,
)
from pipeline.replay.log_coverage import ALWAYS
from pipeline.storage.tables.kept_rows import keep_rows
from schemas.gold import Effect


def find_repeats(match: SendMatch) -> tuple[DataFrame, int]:
    """Returns `ranges.COLUMNS` for all records of each repeated send but the first, and how many are after the second.

    If a send was acknowledged once, a record before all acknowledged offsets of its partition is not one of its copies.
    It is older than the source, as after an earlier run of a producer that counts from 0 again.
    """
    is_told_once = "acknowledged_rows = 1 AND unknown_rows + failed_rows = 0 AND placed_rows = 1"
    number = F.row_number().over(Window.partitionBy(ID).orderBy("log", "offset"))
    repeats = keep_rows(
        add_first_told(match, _select_copies(match, IS_REPEATED))
        .where(f"NOT ({is_told_once}) OR offset >= first_told")
        .withColumn("number", number)
        .where("number > 1")
    )
    return to_ranges(match, repeats, Effect.REPEATED), repeats.where("number > 2").count()


def select_failed(match: SendMatch) -> DataFrame:
    """Returns `ranges.COLUMNS` for the readable records of the sends that have failed.

    A source that was saved before the copy lacks the newest rows, so a record may be a retry that it does not show.
    That is possible if the send failed shortly before the last row, unless the record is at its own offset.
    """
    last_ms = max(match.list_times("last_ms"), default=ALWAYS)
    may_be_older = f"aborted_copies > 0 OR {match.count('other_records') > 0}"
    may_be_retry = f"last_ms + {match.entry.max_delay} > {last_ms} AND ({may_be_older})"
    own_places = match.sends.select(*ID, "topic", "partition", "offset").withColumn(
        "is_own", F.lit(True)
    )
    copies = (
        _select_copies(match, IS_FAILED_BUT_READABLE)
        .join(own_places.hint("merge"), [*ID, "topic", "partition", "offset"], "left")
        .where(f"is_own OR ({may_be_retry}) IS NOT TRUE")
    )
    return to_ranges(match, copies, Effect.ABORTED)


def add_first_told(match: SendMatch, copies: DataFrame) -> DataFrame:
    """Adds `first_told`, the lowest acknowledged offset of each record's partition."""
    first_told = match.sends.groupBy("topic", "partition").agg(F.min("offset").alias("first_told"))
    return copies.join(F.broadcast(first_told), ["topic", "partition"], "left")


def _select_copies(match: SendMatch, condition: str) -> DataFrame:
    certain = match.records.rows.where("is_certain")
    return certain.join(match.ids.where(condition).hint("merge"), ID).join(match.log_names, "log")


def to_ranges(
    match: SendMatch, copies: DataFrame, effect: Effect, field_name: str | None = None
) -> DataFrame:
    columns = {
        "group_id": F.lit(match.entry.name),
        "output": F.lit(match.entry.output_name),
        "effect": F.lit(effect.value),
        "cause": F.expr("string(NULL)"),
        "operations": F.expr("string(NULL)"),
        "topic_generation": F.expr("int(NULL)"),
        "field": F.lit(field_name).cast("string"),
        "is_exact": F.lit(True),
        "first_offset": F.col("offset"),
        "last_offset": F.col("offset"),
    }
    return copies.withColumns(columns).select(ranges.COLUMNS)
