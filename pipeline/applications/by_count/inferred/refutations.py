"""Decides which findings a declaration takes away: only those that its own check has refuted, or has proven itself.

A check that could not decide takes nothing away. Neither does a range such as `{max: 1}`, which can find no loss. It
only confirms the filter or timer that a note of severity info has suggested.
"""

from collections.abc import Sequence
from typing import NamedTuple

from pipeline.applications.by_count.assessment import Assessment
from pipeline.applications.by_count.counting.balance import DeviatingTxn
from pipeline.applications.by_count.counting.imbalances import Imbalance, Occasion
from pipeline.applications.by_count.declared.count_proofs import CheckedCount
from pipeline.applications.by_count.declared.counts import list_absent_outputs
from pipeline.applications.by_count.declared.stretch_counts import measure_deviation
from pipeline.applications.by_count.inferred.output_without_offsets import OutputWithoutOffsets
from pipeline.model.query import Query
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.facts import Facts


class _Compared(NamedTuple):
    """The offsets of an input or output partition that a pipeline has decided."""

    group_id: str
    output: str
    topic: str
    partition: int
    start_offset: int
    due_offset: int


_COMPARED = Query(
    _Compared,
    """
    SELECT * FROM (
        SELECT group_id, output, topic, partition,
            if(unchecked_count > 0, compared_offset, start_offset) AS start_offset, due_offset
        FROM {delivery}
        UNION ALL
        SELECT group_id, output, topic, partition, start_offset, due_offset FROM {delivery_output}
    ) LEFT ANTI JOIN (SELECT * FROM {delivery} WHERE obstacle IS NOT NULL) USING (group_id, output)
    WHERE start_offset < due_offset""",
    needs=("delivery",),
)


def is_settled(facts: Facts, assessment: Assessment, imbalance: Imbalance) -> bool:
    """Whether the declarations of a group have decided about an imbalance that was inferred without them."""
    counts = [
        checked for checked in assessment.counts if not list_absent_outputs(facts, checked.declared)
    ]
    if any(_is_proven(assessment, checked, imbalance) for checked in counts):
        return True
    if counts and all(_is_refuted(checked, imbalance) for checked in counts):
        return True
    spans = [
        (part.topic, part.partition, part.start_offset, part.committed_offset)
        for txn in imbalance.transactions
        for part in txn.inputs
    ]
    return any(
        _has_compared(facts, entry, spans)
        if _can_find(entry, imbalance)
        else not imbalance.is_alarming
        for entry in _list_pipelines(facts, assessment.profile.group_id)
    )


def is_checked_for_loss(facts: Facts, group_id: str, span: tuple[str, int, int, int]) -> bool:
    """Whether a pipeline would have found a loss in a topic and partition, from an offset to before another."""
    return any(
        entry.outputs_per_input.min and _has_compared(facts, entry, [span])
        for entry in _list_pipelines(facts, group_id)
    )


def is_output_compared(facts: Facts, surplus: OutputWithoutOffsets) -> bool:
    """Whether a pipeline has decided about the output that an instance committed without offsets."""
    for entry in _list_pipelines(facts, surplus.profile.group_id):
        spans = [
            (part.topic, part.partition, part.first_offset, part.last_offset + 1)
            for part in surplus.outputs
            if part.topic in entry.output_topics
        ]
        if spans and entry.outputs_per_input.max is not None and _has_compared(facts, entry, spans):
            return True
    return False


def _is_proven(assessment: Assessment, checked: CheckedCount, imbalance: Imbalance) -> bool:
    """Whether `declared_application` reports the same damage."""
    has_proof = any(
        deviation.behaviour is None and deviation.is_missing == imbalance.is_loss
        for deviation in checked.deviations
    )
    deviating_offsets = {
        txn.record_offset
        for declared in assessment.list_imbalances(checked.declared.account.number)
        if declared.is_loss == imbalance.is_loss
        for txn in declared.transactions
    }
    return has_proof and any(
        txn.record_offset in deviating_offsets for txn in imbalance.transactions
    )


def _is_refuted(checked: CheckedCount, imbalance: Imbalance) -> bool:
    """Whether each transaction wrote what was declared, so that it deviates only in other topics."""
    declaration = checked.declared.declaration
    limits = declaration.outputs_per_input
    if imbalance.is_alarming and limits.min != limits.max:
        return False

    def fits(txn: DeviatingTxn) -> bool:
        written = sum(
            part.record_count for part in txn.outputs if part.topic in declaration.outputs
        )
        return not measure_deviation(declaration, txn.input_records, written, looped=0)

    return all(map(fits, imbalance.transactions))


def _list_pipelines(facts: Facts, group: str) -> list[DeclaredApplication]:
    return [entry for entry in facts.config.pipelines if entry.group == group]


def _can_find(entry: DeclaredApplication, imbalance: Imbalance) -> bool:
    limits = entry.outputs_per_input
    if imbalance.is_loss:
        return limits.min > 0
    return limits.max is not None or imbalance.occasion is Occasion.ABORTED_INPUT


def _has_compared(
    facts: Facts, entry: DeclaredApplication, spans: Sequence[tuple[str, int, int, int]]
) -> bool:
    """A span is a topic, a partition, a first offset and an exclusive end."""
    rows = {
        (row.topic, row.partition): row
        for row in facts.select(_COMPARED)
        if (row.group_id, row.output) == entry.key
    }
    return all(
        (row := rows.get((topic, partition)))
        and row.start_offset <= start
        and end <= row.due_offset
        for topic, partition, start, end in spans
    )
