"""Holds the outputs that a pipeline lacks against the offsets that its output topics have lost.

`accounting.py` has the rules. This module turns their times into offsets of the input.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.delivery import accounting
from pipeline.applications.delivery.accounting import Allowance, Holes, RemovedOffsets
from pipeline.applications.delivery.judgement import PipelineJudgement
from pipeline.applications.delivery.overlay import Zone, make_zones
from pipeline.applications.delivery.results.stand_ins import describe_shortfall, split_count
from pipeline.applications.records.fates import (
    ComparisonSign,
    FaultCandidate,
    InputFate,
    OutputFate,
)
from pipeline.model.keys import Partition
from pipeline.replay.log_coverage import ALWAYS, NEVER
from schemas.delivery import MissingCause

_LOG = ["topic", "partition"]


class UnexcusedLoss(NamedTuple):
    """`ranges` has `ranges.COLUMNS`, and `counts` divides the least number of lost records among the partitions."""

    ranges: DataFrame
    counts: Mapping[Partition, int]


def list_removed_outputs(judgement: PipelineJudgement) -> list[RemovedOffsets]:
    """Returns the removed offsets that can have held the output of a record that no earlier run has decided."""
    undecided_count = judgement.windows.earlier.undecided_output_count
    return accounting.leave_out_decided(list_all_removed(judgement), undecided_count)


def list_all_removed(judgement: PipelineJudgement) -> list[RemovedOffsets]:
    windows = judgement.windows
    holes = {}
    for log in windows.outputs:
        if judgement.is_whole:
            holes[log.key] = Holes(
                judgement.count_in_output(ComparisonSign.SEEN_HOLE, log.key),
                judgement.count_in_output(ComparisonSign.UNSEEN_HOLE, log.key),
            )
        else:
            # The compacted part was not read, so each of its offsets may be a hole.
            border = min(max(windows.earlier.get_seen_end(log), log.readable_start), log.start)
            holes[log.key] = Holes(border - log.readable_start, log.start - border)
    return accounting.list_removed(
        windows.outputs,
        holes,
        windows.earlier,
        copied_ms=windows.logs.copied_ms,
        date_first_records=windows.timeline.date_first_records,
    )


def count_undecided_outputs(judgement: PipelineJudgement) -> int:
    """Returns `undecided_output_count` of `silver.delivery`."""
    windows = judgement.windows
    count = 0
    for state in judgement.list_output_states():
        ahead = judgement.find_first_ahead(Partition(state.topic, state.partition))
        count += state.end_offset - min(state.due_offset, ALWAYS if ahead is None else ahead)
    if not judgement.is_only_writer:
        count += judgement.count(OutputFate.UNMATCHED)
    if not windows.timeline.is_output_cut:
        return count
    # The output of a pending record may be gone already, or may have gone since the earlier run.
    is_still_awaited = any(
        awaited.start < (row.end_offset or 0)
        for key, row in windows.earlier.inputs.items()
        if (awaited := judgement.find_extent(InputFate.AWAITED, key))
    )
    return count + sum(
        own.offset_count
        for own in list_removed_outputs(judgement)
        if windows.timeline.may_hold_pending(own.until_ms) or is_still_awaited
    )


def find_unexcused_loss(judgement: PipelineJudgement, result: DataFrame) -> UnexcusedLoss | None:
    """Takes the pipeline's rows of the comparison. It starts no Spark job unless outputs may have been removed."""
    if not (judgement.count(InputFate.MAYBE_REMOVED) and judgement.can_prove_loss):
        return None
    removed = list_removed_outputs(judgement)
    if not judgement.may_repeat_removed_ids:
        return _find_loss(judgement, result, removed, MissingCause.BEYOND_REMOVED)
    # The output of a duplicate is that of its first copy, which may be of any age.
    of_any_age = [own._replace(until_ms=ALWAYS) for own in list_all_removed(judgement)]
    proven = _find_loss(judgement, result, of_any_age, MissingCause.BEYOND_REMOVED)
    return proven or _find_loss(judgement, result, removed, MissingCause.MAYBE_DUPLICATE)


def _find_loss(
    judgement: PipelineJudgement,
    result: DataFrame,
    removed: Sequence[RemovedOffsets],
    cause: MissingCause,
) -> UnexcusedLoss | None:
    missing_count = judgement.count(InputFate.MAYBE_REMOVED)
    letters = judgement.windows.dead_letters
    letter_count = letters.unmatched_count + letters.expired_count if letters else 0
    allowances = [
        Allowance(own.after_ms, own.excused_count + letter_count)
        for own in accounting.list_allowances(removed)
    ]
    zones = {
        own: _find_covered(judgement, own)
        for own in allowances
        if own.excused_count < missing_count
    }
    missing = result.where(F.col("fate") == InputFate.MAYBE_REMOVED.value)
    counts = _count_covered(missing, zones)
    shortfall = accounting.find_shortfall({own: sum(counts[own].values()) for own in zones})
    if shortfall is None:
        return None
    candidates = _select_covered(missing, {"": zones[shortfall.allowance]})
    # If ids repeat, the comparison has picked stand-ins already.
    with_same_id = None
    if judgement.has_stand_ins(InputFate.MAYBE_REMOVED):
        with_same_id = result.where(F.col("fate") == FaultCandidate.LOST.value)
    ranges = describe_shortfall(
        judgement.windows.entry,
        candidates,
        cause,
        lost_count=shortfall.lost_count,
        is_exact=with_same_id is None and not shortfall.allowance.excused_count,
        further_candidates=with_same_id,
    )
    return UnexcusedLoss(ranges, split_count(shortfall.lost_count, counts[shortfall.allowance]))


def _find_covered(judgement: PipelineJudgement, allowance: Allowance) -> Zone:
    """Returns the input whose output was written after the time of an allowance, and certainly before the copy."""
    windows = judgement.windows
    starts = dict.fromkeys((log.key for log in windows.inputs), 0)
    if allowance.after_ms != NEVER:
        starts = windows.timeline.find_written_after(allowance.after_ms)
        for window in judgement.request.inputs:
            if window.needs_first_output:
                first = judgement.find_extent(ComparisonSign.DELIVERED, window.key)
                starts[window.key] = max(starts[window.key], first.start if first else ALWAYS)
    return {
        log.key: range(starts[log.key], judgement.find_proven_end(log)) for log in windows.inputs
    }


def _select_covered(missing: DataFrame, zones: Mapping[str, Zone]) -> DataFrame:
    """Cuts runs of offsets to each of some zones, whose name is in the column `layer`."""
    bounds = make_zones(missing.sparkSession, zones).toDF("layer", *_LOG, "low", "high")
    return (
        missing.join(F.broadcast(bounds), _LOG)
        .selectExpr(
            "layer",
            *_LOG,
            "greatest(first_offset, low) AS first_offset",
            "least(last_offset, high) AS last_offset",
        )
        .where("first_offset <= last_offset")
    )


def _count_covered(
    missing: DataFrame, zones: Mapping[Allowance, Zone]
) -> dict[Allowance, dict[Partition, int]]:
    counts: dict[Allowance, dict[Partition, int]] = {allowance: {} for allowance in zones}
    if not zones:
        return counts
    by_name = {str(allowance.after_ms): allowance for allowance in zones}
    covered = _select_covered(missing, {name: zones[own] for name, own in by_name.items()})
    totals = covered.groupBy("layer", *_LOG).agg(F.expr("sum(last_offset - first_offset + 1)"))
    for name, topic, partition, count in totals.collect():
        counts[by_name[name]][Partition(topic, partition)] = count
    return counts
