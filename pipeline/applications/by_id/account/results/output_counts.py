"""Puts each row or record that a run has read of a pipeline's output into exactly one count."""

from collections import Counter

from pipeline.applications.by_id.account.pipelines.judgement import PipelineJudgement
from pipeline.applications.by_id.fates import OutputFate
from schemas.delivery import OutputCount


def count_outputs(judgement: PipelineJudgement, earlier_arrivals: int) -> Counter[OutputCount]:
    """`earlier_arrivals` counts the arrived records that this run has not compared."""
    windows = judgement.windows
    if windows.selection and windows.selection.output_counts is not None:
        return windows.selection.output_counts
    counts = Counter({OutputCount.SURPLUS: judgement.count(OutputFate.SURPLUS)})
    counts[OutputCount.EARLIER] = judgement.count(OutputFate.EARLIER)
    if offsets := windows.offsets:
        counts[OutputCount.MATCHED] = judgement.count(OutputFate.MATCHED)
        row_count = sum(extent.row_count for extent in offsets.extents.values())
        counts[OutputCount.UNMATCHED] = row_count - counts.total()
        counts[OutputCount.UNCHECKED] = offsets.rows_without_offset
        return counts
    counts[OutputCount.UNMATCHED] = judgement.count(OutputFate.UNMATCHED)
    counts[OutputCount.UNCHECKED] = judgement.count(OutputFate.UNCHECKED)
    # The sieve has dropped most of these.
    counts[OutputCount.MATCHED] = judgement.count(OutputFate.ALL) - counts.total()
    if windows.tables:
        limits = windows.entry.outputs_per_input
        explained = earlier_arrivals * (limits.max or limits.min)
        counts[OutputCount.EARLIER] = min(counts[OutputCount.UNMATCHED], explained)
        counts[OutputCount.UNMATCHED] -= counts[OutputCount.EARLIER]
    return counts
