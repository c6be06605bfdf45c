"""Says whether a declared pipeline has delivered the event with an id."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pipeline.answers.answer import Fact, Word
from pipeline.answers.logs.partitions import cite_finding
from pipeline.applications.by_id import delivery
from pipeline.model.affected_range import AffectedRange
from pipeline.model.delivery import Delivery
from pipeline.model.finding import PROVEN, Finding
from pipeline.model.text import format_count
from pipeline.repair.trace.exclusions import Exclusions
from pipeline.repair.trace.logs import FoundRecord, format_id, select_committed, select_unknown
from pipeline.repair.trace.places import describe_uncommitted, has_gaps
from pipeline.repair.trace.search import Sightings, Sources
from pipeline.replay.next_marker import OPEN
from pipeline.report.words import join_some
from pipeline.settings.applications import DeclaredApplication
from schemas.codes import ControlType
from schemas.delivery import CANDIDATE_EFFECTS, DELIVERY_RANGE
from schemas.gold import Effect

_FAULTS = {
    Effect.LOST: (Word.LOST, "lost it on the way to"),
    Effect.REPEATED: (Word.REPEATED, "repeated it in"),
    Effect.CHANGED: (Word.CHANGED, "delivered it with another value to"),
    Effect.REMOVED: (Word.REMOVED, "delivered it, and it was later removed from"),
    Effect.ABORTED: (Word.WARNING, "delivered an aborted record of it to"),
    Effect.UNEXPECTED: (Word.WARNING, "had no input for its record in"),
}
"""The word for a proven fault, and what follows the name of the application and "has"."""
_AUDIT_AGAIN = "If that has changed since the audit, audit again."


class _Passage(NamedTuple):
    """What one pipeline has of an id.

    Attributes:
        inputs: The records of its input topics, also the aborted ones.
        output_count: Its rows or committed records. None if its tables could not be asked.
    """

    entry: DeclaredApplication
    inputs: Sequence[FoundRecord]
    outputs: Sequence[FoundRecord]
    output_count: int | None
    exclusions: Exclusions

    @property
    def excluded_inputs(self) -> list[FoundRecord]:
        return [record for record in self.inputs if record.place in self.exclusions.places]

    @property
    def selected_inputs(self) -> list[FoundRecord]:
        """The committed records that the declaration does not exclude."""
        committed = select_committed(self.inputs)
        return [record for record in committed if record.place not in self.exclusions.places]

    @property
    def owed_count(self) -> int:
        """How many input records need their own output."""
        count = len(self.selected_inputs)
        return min(count, 1) if self.entry.deduplicates or self.entry.upserts else count

    @property
    def has_enough(self) -> bool:
        least = self.owed_count * self.entry.outputs_per_input.min
        return (self.output_count or 0) >= max(least, 1)

    @property
    def has_surplus(self) -> bool:
        most = self.entry.outputs_per_input.max
        return most is not None and (self.output_count or 0) > max(self.owed_count, 1) * most

    @property
    def is_single_delivery(self) -> bool:
        """Whether one input has its output. Had `where` excluded that input, the audit would have a finding."""
        return len(self.selected_inputs) == 1 and self.has_enough

    def describe_output(self) -> str:
        if self.output_count is None:
            return f"{self.entry.output_name} could not be searched for it."
        noun = "row" if self.entry.tables else "committed record"
        count = format_count(self.output_count, noun) if self.output_count else f"no {noun}"
        text = f"{self.entry.output_name} now has {count} for it."
        if excluded := join_some(list(map(str, self.excluded_inputs))):
            text += f" The declaration of {self.entry.name} excludes {excluded}."
        return text


def judge_pipeline(
    sources: Sources,
    sightings: Sightings,
    entry: DeclaredApplication,
    findings: Sequence[Finding],
    *,
    has_other_id: bool,
) -> Iterator[Fact]:
    """`findings` are those that name this pipeline. With `has_other_id`, it is judged under another id too."""
    topics = sources.list_inputs(entry)
    inputs = sightings.list_records(topics, entry.by and entry.by.input)
    outputs = sightings.list_records(entry.output_topics, entry.by and entry.by.output)
    rows = sightings.tables.get(entry.key)
    count = (rows and rows.row_count) if entry.tables else len(select_committed(outputs))
    passage = _Passage(entry, inputs, outputs, count, sightings.exclusions[entry.key])
    inputs_by_other_id = [] if inputs or has_other_id else sightings.list_records(topics)
    if inputs_by_other_id:
        passage = passage._replace(inputs=inputs_by_other_id, output_count=None)

    if faults := list(_cite_faults(sources, passage, findings)):
        yield from faults
    elif rows and rows.problem:
        text = f"It is not known whether it reached the output of {entry.name}: {rows.problem}."
        yield Fact(Word.UNKNOWN, text, "no_table")
    elif inputs_by_other_id:
        yield _refer_to_other_id(passage)
    elif unknown := select_unknown([*inputs, *outputs]):
        yield describe_uncommitted(unknown)
    elif (problem := passage.exclusions.problem) and not passage.is_single_delivery:
        text = f"{passage.describe_output()} It is not known which input of {entry.name} needs an output: {problem}."
        yield Fact(Word.UNKNOWN, text, "no_condition")
    elif passage.selected_inputs:
        yield _judge_without_finding(sources, sightings, passage, findings)
    elif passage.excluded_inputs:
        yield _judge_excluded(passage)
    elif count:
        text = (
            f"{passage.describe_output()} No committed record of {join_some(topics)} has this id."
        )
        is_fine = not inputs and has_gaps(sources, sightings, topics) and not passage.has_surplus
        yield Fact(Word.ARRIVED if is_fine else Word.WARNING, text, "without_input")
    elif inputs:
        yield describe_uncommitted(inputs)


def _judge_excluded(passage: _Passage) -> Fact:
    """Takes an id whose committed input is all excluded."""
    if any(record.outcome == OPEN for record in passage.inputs):
        return describe_uncommitted(passage.inputs)
    text = f"{passage.entry.name} should write nothing for it. {passage.describe_output()}"
    return Fact(Word.WARNING if passage.output_count else Word.CLEAR, text, "excluded")


def _cite_faults(
    sources: Sources, passage: _Passage, findings: Sequence[Finding]
) -> Iterator[Fact]:
    for finding in findings:
        covered = [
            (span, record)
            for span in finding.ranges
            for record in (*passage.inputs, *passage.outputs)
            if _covers(span, record) and _is_of_output(sources, passage.entry, span, record)
        ]
        if covered:
            span, record = max(covered, key=lambda pair: pair[0].is_exact)
            yield _describe_fault(passage, finding, span, record)


def _covers(span: AffectedRange, record: FoundRecord) -> bool:
    """A range can span aborted records between those that a group has lost or repeated."""
    fits_outcome = (record.outcome == ControlType.COMMIT) != (span.effect is Effect.ABORTED)
    return record.is_in(span) and fits_outcome and span.effect in _FAULTS


def _is_of_output(
    sources: Sources, entry: DeclaredApplication, span: AffectedRange, record: FoundRecord
) -> bool:
    """A stored finding names its group, which may be declared once for each of several outputs."""
    if sum(other.name == entry.name for other in sources.declarations) == 1:
        return True
    rows = sources.copy.read(
        DELIVERY_RANGE,
        group_id=[entry.name],
        output=[entry.output_name],
        topic=[record.topic],
        partition=[record.partition],
        effect={span.effect.value, CANDIDATE_EFFECTS.get(span.effect, span.effect.value)},
    )
    return any(row["first_offset"] <= record.offset <= row["last_offset"] for row in rows)


def _describe_fault(
    passage: _Passage, finding: Finding, span: AffectedRange, record: FoundRecord
) -> Fact:
    word, deed = _FAULTS[span.effect]
    # If the log has lost the records of a range, others may have their offsets now.
    is_certain = span.is_exact and span.is_readable is not False and finding.certainty == PROVEN
    text = (
        f"{passage.entry.name} {'has' if is_certain else 'may have'} {deed} {passage.entry.output_name}. Finding "
        f"{finding.finding_id[:12]} covers {record}. {passage.describe_output()}"
    )
    if span.effect is Effect.CHANGED:
        text += f" {finding.title.rstrip('.')}."
    is_missing = span.effect in (Effect.LOST, Effect.REMOVED)
    has_arrived = is_missing and passage.has_enough and not passage.entry.upserts
    has_no_surplus = (
        span.effect is Effect.REPEATED
        and passage.output_count is not None
        and not passage.has_surplus
    )
    if has_arrived or has_no_surplus:
        return Fact(Word.WARNING, f"{text} {_AUDIT_AGAIN}", "changed_since", finding.finding_id)
    return Fact(word if is_certain else Word.UNKNOWN, text, span.effect, finding.finding_id)


def _refer_to_other_id(passage: _Passage) -> Fact:
    if passage.excluded_inputs and not passage.selected_inputs:
        places = join_some(list(map(str, passage.excluded_inputs)))
        text = f"The declaration of {passage.entry.name} excludes {places}, which needs no output."
        return Fact(Word.CLEAR, text, "excluded")
    record = (passage.selected_inputs or passage.inputs)[0]
    identity = passage.entry.by.input if passage.entry.by else ""
    text = f"{passage.entry.name} identifies {record} by its {identity}"
    if other := record.ids.get(identity):
        parts = format_id(other).replace("\t", " ")
        text += f". To see whether it reached {passage.entry.output_name}, trace that id: {parts}"
        return Fact(Word.UNKNOWN, text, "other_id")
    return Fact(Word.UNKNOWN, f"{text}, which this record lacks.", "other_id")


def _judge_without_finding(
    sources: Sources, sightings: Sightings, passage: _Passage, findings: Sequence[Finding]
) -> Fact:
    entry = passage.entry
    state = passage.describe_output()
    rows = {
        (row.topic, row.partition): row
        for row in sources.copy.deliveries
        if (row.group_id, row.output) == entry.key
    }
    inputs = [
        (record, rows.get((record.topic, record.partition))) for record in passage.selected_inputs
    ]
    pending = [record for record, row in inputs if _is_pending(record, row)]
    if passage.has_surplus:
        text = f"{state} That is more than {entry.name} should write, but the audit has no finding. {_AUDIT_AGAIN}"
        return Fact(Word.WARNING, text, "surplus")
    if passage.has_enough and passage.owed_count > 1:
        places = join_some(list(map(str, passage.selected_inputs)))
        text = f"The input of {entry.name} has this id more than once, at {places}. {state}"
        return Fact(Word.WARNING, text, "repeated_input")
    # The row of an upserted key may be that of an older record.
    if passage.has_enough and not (entry.upserts and (pending or not entry.compares_updates)):
        return Fact(Word.ARRIVED, f"{passage.entry.name} has delivered it. {state}")
    if letters := select_committed(sightings.list_records(entry.dead_letters)):
        return Fact(
            Word.WARNING,
            f"It is a dead letter of {entry.name}, at {letters[0]}. {state}",
            "dead_letter",
        )
    if obstacles := [row.obstacle_text for _, row in inputs if row and row.obstacle_text]:
        text = f"{state} The audit could not fully check {entry.name}: {obstacles[0].rstrip('.')}."
        return Fact(Word.UNKNOWN, text, "obstacle")
    if pending:
        return _describe_pending(passage, pending[0], findings)
    return Fact(
        Word.UNKNOWN,
        f"{state} The audit reports no loss of {entry.name}. {_explain_silence(entry)}",
        "no_finding",
    )


def _is_pending(record: FoundRecord, row: Delivery | None) -> bool:
    return row is not None and row.due_offset is not None and record.offset >= row.due_offset


def _describe_pending(passage: _Passage, record: FoundRecord, findings: Sequence[Finding]) -> Fact:
    text = f"{passage.describe_output()} When the audit ran, {record} was not yet due for {passage.entry.name}."
    for finding in findings:
        if finding.is_of(delivery.STALLED):
            stall = cite_finding(Word.WARNING, finding)
            return stall._replace(text=f"{text} {stall.text}")
    return Fact(Word.PENDING, text)


def _explain_silence(entry: DeclaredApplication) -> str:
    if entry.upserts:
        return "With upserts, a row does not always show which record wrote it, and a delete leaves none."
    if not entry.outputs_per_input.min:
        return f"The declaration allows {entry.name} to drop records."
    return (
        "The record may lie before the start of the pipeline. Or retention, compaction or a delete has removed its "
        "output, or the output has changed since the audit."
    )
