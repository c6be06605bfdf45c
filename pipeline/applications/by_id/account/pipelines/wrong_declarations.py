"""Notices a declaration that does not describe its pipeline, so that its records are not all called lost.

If not one record has ever arrived, a wrong declaration is more likely than the loss of all. For example, `by` may name
the order's id in the input, and the invoice's id in the output.
"""

from pipeline.applications.by_id.account.pipelines.judgement import LACKS_OUTPUT, PipelineJudgement
from pipeline.applications.by_id.fates import ComparisonSign, InputFate, RecordFault
from pipeline.applications.by_id.obstacles import NotComparable
from schemas.delivery import DeliveryObstacle


def require_match(judgement: PipelineJudgement) -> None:
    """Raises `NotComparable` if the output seems to be that of something else."""
    entry = judgement.windows.entry
    _require_each_topic(judgement)
    if judgement.has_ever_matched or not judgement.can_prove_loss:
        return
    is_wrong = _has_other_ids if entry.compares_ids else _has_other_offsets
    if is_wrong(judgement):
        raise NotComparable(
            DeliveryObstacle.NO_MATCH,
            f"none of the records that it has passed is in {entry.output_name}. Check that this is its output"
            + (", and that by names the same id on both sides" if entry.by else ""),
        )
    if _may_be_shorter_topic(judgement):
        raise NotComparable(
            DeliveryObstacle.NO_MATCH,
            f"{entry.output_name} lacks the newest due records of every partition. They may be lost, or "
            "this is the table of another topic. If it is the right table, name its column for the topic with the "
            "setting topic, or audit again after the pipeline has written more rows",
        )


def _require_each_topic(judgement: PipelineJudgement) -> None:
    """A connector often reads several topics, and writes a table for each."""
    windows = judgement.windows
    entry = windows.entry
    topics = {log.topic for log in windows.inputs}
    has_plain_start = any(
        row.started_by is None and row.moved_from is not None
        for row in windows.timeline.progress.values()
    )
    if not (entry.starts == "earliest" or has_plain_start) or entry.inputs or len(topics) == 1:
        return
    matched = {log.topic for log in windows.inputs if judgement.find_first_row(log.key) is not None}
    matched |= {key.topic for key, row in windows.earlier.all_inputs.items() if row.arrived_count}
    with_losses = {total.topic for total in judgement.list_totals(RecordFault.LOST)}
    if unmatched := with_losses - matched:
        raise NotComparable(
            DeliveryObstacle.NO_MATCH,
            f"no record of {min(unmatched)} is in {entry.output_name}. Name the topics that go there with inputs",
        )


def _may_be_shorter_topic(judgement: PipelineJudgement) -> bool:
    """Whether a table without a topic column may hold another, shorter topic, instead of having lost its end.

    That is ruled out if a partition's rows reach past every loss, or have gaps only where the log has them.
    """
    windows = judgement.windows
    entry = windows.entry
    lost_count = judgement.count(RecordFault.LOST)
    if not (windows.offsets and lost_count) or windows.has_topic_column:
        return False
    if entry.upserts and (judgement.count_arrived() or not entry.has_offset_columns):
        return False  # Its rows have the keys of the records.
    if windows.dead_letters and lost_count <= windows.dead_letters.unmatched_count:
        return False
    for key, extent in windows.offsets.extents.items():
        if not judgement.count_arrived(key):
            continue
        lost = judgement.list_totals(RecordFault.LOST, key)
        has_gaps = extent.row_count <= extent.last_offset - extent.first_offset
        if all(total.last_offset < extent.last_offset for total in lost) or (
            has_gaps and all(total.first_offset > extent.last_offset for total in lost)
        ):
            return False
    return True


def _has_other_offsets(judgement: PipelineJudgement) -> bool:
    windows = judgement.windows
    assert windows.offsets
    inputs = judgement.request.inputs
    begun = [
        (extent, window.read)
        for window in inputs
        if (extent := windows.offsets.extents.get(window.key))
        and extent.first_offset < window.read.stop
    ]
    if judgement.count(RecordFault.LOST):
        return all(extent.last_offset < read.start for extent, read in begun)
    if windows.selection:
        return False  # It may owe no row for what it has passed.
    has_passed = any(window.due.stop > window.read.start for window in inputs)
    owes_rows = windows.entry.outputs_per_input.min > 0
    return has_passed and owes_rows and not begun and _is_idle_group(judgement)


def _has_other_ids(judgement: PipelineJudgement) -> bool:
    if judgement.count(ComparisonSign.DELIVERED) or not judgement.count(InputFate.DUE):
        return False
    if not judgement.windows.entry.outputs_per_input.min:
        return _has_only_unexpected_output(judgement)
    return _lacks_all_output(judgement)


def _has_only_unexpected_output(judgement: PipelineJudgement) -> bool:
    """For a filter, which may have dropped all input that is left."""
    if _is_input_cut(judgement) or judgement.doubt or judgement.count(ComparisonSign.SHARED_ID):
        return False
    return judgement.count(RecordFault.UNEXPECTED) > 0 and judgement.is_only_writer


def _lacks_all_output(judgement: PipelineJudgement) -> bool:
    if judgement.count_arrived():
        return False
    if judgement.count(RecordFault.LOST) or judgement.unexcused_counts:
        return True
    if not any(map(judgement.count, LACKS_OUTPUT)):
        return False
    if _is_idle_group(judgement) and not judgement.windows.timeline.is_output_cut:
        return True
    # Retention may have left other records on each side.
    are_both_cut = _is_input_cut(judgement) and judgement.count(InputFate.MAYBE_REMOVED)
    return judgement.count(RecordFault.UNEXPECTED) > 0 and not are_both_cut


def _is_input_cut(judgement: PipelineJudgement) -> bool:
    return bool(judgement.windows.absent) or any(log.start for log in judgement.windows.inputs)


def _is_idle_group(judgement: PipelineJudgement) -> bool:
    return not (judgement.windows.checkpoint or judgement.count(InputFate.PENDING))
