"""Hands the repeats of a producer, and those that `at_least_once` allows a pipeline, to the pipelines that read them.

A relay sends an order twice, which its declaration allows. If the next service then writes two payments, it has
repeated the order, although each input record has exactly one output.
"""

from collections.abc import Iterable, Sequence

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account import ranges
from pipeline.applications.by_id.account.pipelines.judgement import PipelineJudgement
from pipeline.applications.by_id.fates import RecordFault
from pipeline.applications.by_id.match.due.due_offsets import PipelineWindows
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.run import ActiveRun
from pipeline.spark.unions import unite
from pipeline.storage.tables.kept_rows import keep_rows
from schemas.delivery import DELIVERY_RANGE
from schemas.gold import Effect


def _reads_from(reader: PipelineWindows, writer: DeclaredApplication) -> bool:
    topics = (log.topic for log in reader.inputs)
    return (
        writer != reader.entry and reader.entry.passes_on_repeats and writer.may_repeat_into(topics)
    )


def list_turns(pipelines: Sequence[PipelineWindows]) -> list[list[PipelineWindows]]:
    """Divides them so that each needs only the results of earlier turns. Those of a circle share a turn."""
    turns = []
    waiting = list(pipelines)
    while waiting:
        ready = [
            own for own in waiting if not any(_reads_from(own, other.entry) for other in waiting)
        ]
        turns.append(ready or waiting)
        waiting = [own for own in waiting if own not in turns[-1]]
    return turns


def select_own_repeats(
    run: ActiveRun, judgement: PipelineJudgement, result: DataFrame
) -> DataFrame | None:
    """Returns the faults that this run and the earlier ones have found, if they include allowed repeats in a topic."""
    windows = judgement.windows
    if not windows.entry.may_repeat_into(windows.entry.output_topics):
        return None
    parts = []
    if found := [part for part in judgement.proven if part.total.fate == RecordFault.REPEATED]:
        parts.append(ranges.select_proven(result, [(*windows.entry.key, part) for part in found]))
    if any(row.repeated_count for row in windows.earlier.inputs.values()):
        stored = windows.earlier.read(run, windows.entry, DELIVERY_RANGE)
        parts.append(ranges.select_carried(stored, list(judgement.list_carried())))
    return unite(parts) if parts else None


def hand_on_repeats(
    reader: PipelineWindows, faults: Iterable[tuple[DeclaredApplication, DataFrame]]
) -> None:
    """Takes the applications that have repeated records, each with rows of `silver.delivery_range`."""
    parts = [
        rows.where((F.col("group_id") == writer.name) & (F.col("output") == writer.output_name))
        for writer, rows in faults
        if _reads_from(reader, writer)
    ]
    if not parts:
        return
    is_in_input = F.col("topic").isin(sorted({log.topic for log in reader.inputs}))
    places = (
        unite(parts)
        .where(is_in_input & F.col("is_exact") & (F.col("effect") == Effect.REPEATED.value))
        .selectExpr("topic", "partition", "explode(sequence(first_offset, last_offset)) AS offset")
    )
    reader.expect_repeats(keep_rows(places.distinct()))
