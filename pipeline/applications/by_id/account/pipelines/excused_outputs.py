"""Holds the outputs that a pipeline lacks against the offsets that its output topics have lost.

`accounting.py` has the rules. This module turns their times into offsets of the input.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from itertools import pairwise
from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account import accounting
from pipeline.applications.by_id.account.accounting import Allowance, RemovedOffsets
from pipeline.applications.by_id.account.overlay import Zone, make_zones
from pipeline.applications.by_id.account.pipelines.judgement import PipelineJudgement
from pipeline.applications.by_id.account.stand_ins import describe_shortfall, split_count
from pipeline.applications.by_id.fates import (
    HOLE_SIGNS,
    ComparisonSign,
    FaultCandidate,
    InputFate,
    OutputFate,
)
from pipeline.applications.by_id.read.topics.hole_times import Holes, date_holes
from pipeline.applications.by_id.read.topics.logs import Log
from pipeline.applications.by_id.request import LogWindow
from pipeline.model.keys import Partition
from pipeline.replay.log_coverage import ALWAYS, NEVER
from schemas.delivery import MissingCause

_LOG = ["topic", "partition"]


class UnexcusedLoss(NamedTuple):
    """`ranges` has `ranges.COLUMNS`, and `counts` divides the least number of lost records among the partitions."""

    ranges: DataFrame
    counts: Mapping[Partition, int]


def list_all_removed(
    judgement: PipelineJudgement, *, trusts_client: bool = False
) -> list[RemovedOffsets]:
    """With `trusts_client`, the pipeline's own timestamps date the holes. They may be old times of its events."""
    windows = judgement.windows
    written_ms = None
    if trusts_client:
        written_ms = max(
            (own.position_ms or 0 for own in windows.timeline.progress.values()), default=0
        )
    return accounting.list_removed(
        windows.outputs,
        {log.key: _count_holes(judgement, log) for log in windows.outputs},
        windows.earlier,
        copied_ms=windows.logs.copied_ms,
        date_first_records=partial(
            windows.timeline.date_first_records, trusts_client=trusts_client
        ),
        date_holes=partial(
            date_holes, windows.logs, written_ms=written_ms, delay_ms=windows.entry.max_delay
        ),
    )


def _list_spare(judgement: PipelineJudgement) -> list[RemovedOffsets]:
    """Returns the removed offsets that are left as excuses, unless a clock is wrong or an excused record is lost."""
    removed = list_all_removed(judgement, trusts_client=True)
    return accounting.leave_out_decided(removed, judgement.windows.earlier.spare_output_count)


def _count_holes(judgement: PipelineJudgement, log: Log) -> Holes:
    if judgement.is_whole:
        return Holes(*(judgement.count_in_output(sign, log.key) for sign in HOLE_SIGNS))
    # The compacted part was not read, so each of its offsets may be a hole.
    borders = judgement.windows.earlier.get_borders(log)
    inner = (min(max(border, log.readable_start), log.start) for border in borders)
    return Holes(*(end - start for start, end in pairwise([log.readable_start, *inner, log.start])))


def count_undecided_outputs(judgement: PipelineJudgement) -> tuple[int, int]:
    """Returns `undecided_output_count` and `spare_output_count` of `silver.delivery`."""
    earlier = judgement.windows.earlier
    unmatched_count = 0 if judgement.is_only_writer else judgement.count(OutputFate.UNMATCHED)
    if not judgement.windows.timeline.is_output_cut:
        return unmatched_count, unmatched_count
    removed = accounting.leave_out_decided(
        list_all_removed(judgement), earlier.undecided_output_count
    )
    spare = _list_spare(judgement)
    left_count = sum(own.offset_count for own in spare) - judgement.count(InputFate.MAYBE_REMOVED)
    return (
        unmatched_count + _count_maybe_pending(judgement, removed),
        unmatched_count + min(_count_maybe_pending(judgement, spare), max(left_count, 0)),
    )


def _count_maybe_pending(judgement: PipelineJudgement, removed: Sequence[RemovedOffsets]) -> int:
    """The output of a pending record may be gone already, or may have gone since the earlier run."""
    windows = judgement.windows
    is_still_awaited = any(
        awaited.start < (row.end_offset or 0)
        for key, row in windows.earlier.inputs.items()
        for fate in (InputFate.AWAITED, InputFate.MAYBE_AWAITED)
        if (awaited := judgement.find_extent(fate, key))
    )
    return sum(
        own.offset_count
        for own in removed
        if windows.timeline.may_hold_pending(own.until_ms) or is_still_awaited
    )


def find_unexcused_loss(judgement: PipelineJudgement, result: DataFrame) -> UnexcusedLoss | None:
    """Takes the pipeline's rows of the comparison. It starts no Spark job unless outputs may have been removed.

    If it proves no loss, it looks for one that only an unlikely excuse covers. That one is reported as not proven.
    """
    if not (judgement.count(InputFate.MAYBE_REMOVED) and judgement.can_prove_loss):
        return None
    earlier = judgement.windows.earlier
    all_removed = list_all_removed(judgement)
    removed = accounting.leave_out_decided(all_removed, earlier.undecided_output_count)
    spare = _list_spare(judgement)
    unproven_cause = MissingCause.MAYBE_OUTPUT_REMOVED
    if judgement.may_repeat_removed_ids:
        # The output of a duplicate is that of its first copy, which may be of any age.
        removed = [own._replace(until_ms=ALWAYS) for own in all_removed]
        unproven_cause = MissingCause.MAYBE_DUPLICATE
    if proven := _find_loss(judgement, result, removed, MissingCause.BEYOND_REMOVED):
        return proven
    if sorted(spare) == sorted(removed) and not any(
        map(_begins_after_cut, judgement.request.inputs)
    ):
        return None
    return _find_loss(judgement, result, spare, unproven_cause)


def _begins_after_cut(window: LogWindow) -> bool:
    """If the first records of such an input lack their output, only a wrong clock can make the cut explain that."""
    return window.needs_first_output and window.uncut_from == window.read.start


def _find_loss(
    judgement: PipelineJudgement,
    result: DataFrame,
    removed: Sequence[RemovedOffsets],
    cause: MissingCause,
) -> UnexcusedLoss | None:
    missing_count = judgement.count(InputFate.MAYBE_REMOVED)
    other_count = _count_otherwise_explained(judgement)
    allowances = [
        Allowance(own.after_ms, own.excused_count + other_count)
        for own in accounting.list_allowances(removed, missing_count - other_count)
    ]
    zones = {
        own: _find_covered(judgement, own, is_proof=cause is MissingCause.BEYOND_REMOVED)
        for own in allowances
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
        fault_count=shortfall.lost_count,
        is_exact=with_same_id is None and not shortfall.allowance.excused_count,
        further_candidates=with_same_id,
    )
    return UnexcusedLoss(ranges, split_count(shortfall.lost_count, counts[shortfall.allowance]))


def _count_otherwise_explained(judgement: PipelineJudgement) -> int:
    """Counts the missing records that may have a dead letter, or that an earlier run has reported already."""
    letters = judgement.windows.dead_letters
    count = letters.unmatched_count + letters.expired_count if letters else 0
    rows = judgement.windows.earlier.inputs
    # After a doubt, this run decides the same records again.
    is_decided_again = any(
        missing.start < (row.due_offset or 0)
        for key, row in rows.items()
        if (missing := judgement.find_extent(InputFate.MAYBE_REMOVED, key))
    )
    return count + is_decided_again * sum(row.lost_count or 0 for row in rows.values())


def _find_covered(judgement: PipelineJudgement, allowance: Allowance, *, is_proof: bool) -> Zone:
    """Returns the input whose output was written after the time of an allowance, and certainly before the copy."""
    windows = judgement.windows
    starts = dict.fromkeys((log.key for log in windows.inputs), 0)
    if allowance.after_ms != NEVER:
        starts = windows.timeline.find_written_after(allowance.after_ms)
        for window in judgement.request.inputs:
            if window.needs_first_output and (is_proof or not _begins_after_cut(window)):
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
