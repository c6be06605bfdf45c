"""The findings of the detector `delivery` about a pipeline that reads a topic."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from operator import attrgetter

from pipeline.applications.by_id.causes.aborted_losses import find_aborted_loss
from pipeline.applications.by_id.causes.batch_causes import BatchesAtRanges, find_batches
from pipeline.applications.by_id.causes.delivery_causes import (
    EventAtRange,
    PipelineEvent,
    find_events,
)
from pipeline.applications.by_id.causes.missing_records import explain_causes
from pipeline.applications.by_id.report.candidates import (
    CHECK_CANDIDATES,
    CHECK_REPEATS,
    IDS_REPEAT,
    NARROW_CANDIDATES,
    select_covered,
)
from pipeline.applications.by_id.report.delivery_advice import advise, advise_on_older_rows
from pipeline.applications.by_id.report.delivery_rows import (
    MAX_RANGES,
    STALLED_NAME,
    FaultRange,
    list_ranges,
)
from pipeline.model.advice import Advice
from pipeline.model.assumptions import Assumption
from pipeline.model.delivery import Delivery
from pipeline.model.finding import INFO, MAJOR, MINOR, Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_bound, format_count, format_span, format_utc
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.facts import Facts
from schemas.delivery import CANDIDATE_EFFECTS, MissingCause
from schemas.gold import Effect

OLDER_ROWS = "older rows"
_LEAST_COUNTS = (
    MissingCause.BEYOND_REMOVED,
    MissingCause.BEYOND_COMPACTED,
    MissingCause.LEFT_INPUT,
    MissingCause.MAYBE_OUTPUT_REMOVED,
    MissingCause.MAYBE_COMPACTED,
    MissingCause.MAYBE_DUPLICATE,
)
"""A range with one of these causes that is not exact gives only the least number of records."""
_TITLES = {
    Effect.LOST: "{owner} is missing {records} of {topic} in its output {output}",
    Effect.REMOVED: "{owner} had delivered {records} of {topic} that {output} no longer has",
    Effect.REPEATED: "{owner} repeated {records} in {output}",
    Effect.ABORTED: "{owner} delivered {records} of aborted transactions from {topic} to {output}",
    Effect.UNEXPECTED: "{owner} has no input for {records} in {output}",
}
_LOST_UPSERTS = "{owner} has not applied {records} of {topic}, so rows of {output} are missing, outdated or not deleted"


def find_faults(
    facts: Facts, entry: DeclaredApplication, rows: Sequence[Delivery], ranges: Sequence[FaultRange]
) -> Iterator[Finding]:
    """Takes the rows and the ranges of one pipeline."""
    yield from _find_faulty_ranges(facts, entry, rows, ranges)
    if entry.tables and (count := rows[0].unexpected_count):
        yield _describe(entry, rows, Effect.UNEXPECTED, rows[0].topic, count)
    with_older_rows = max(rows, key=lambda row: row.older_rows_removed or 0)
    if with_older_rows.older_rows_removed:
        yield _describe_older_rows(entry, with_older_rows)
    yield from _find_stalls(facts, entry, rows)


def _find_faulty_ranges(
    facts: Facts, entry: DeclaredApplication, rows: Sequence[Delivery], ranges: Sequence[FaultRange]
) -> Iterator[Finding]:
    """Yields one finding for each effect, topic and variant among the ranges of a pipeline."""
    reported = [
        row
        for row in ranges
        if row.effect not in CANDIDATE_EFFECTS.values() and not _is_allowed(entry, row)
    ]
    subjects = group_rows(reported, attrgetter("effect", "topic", "variant"))
    for (effect, topic, _), own in subjects.items():
        sources = own
        if effect == Effect.REPEATED and not entry.tables:
            # The finding names the copies in the output, but their causes show at the offsets of the input.
            if topic not in entry.output_topics:
                continue
            of_input = (row for row in reported if row.topic not in entry.output_topics)
            sources = [row for row in of_input if row.effect == effect]
        is_former = _is_former(own[0], rows)
        spans = [] if is_former else [row.to_affected_range() for row in sources]
        events = find_events(facts, entry, rows, spans)
        batches = find_batches(facts, entry, rows, spans)
        finding = _describe_ranges(
            entry,
            rows,
            own,
            events,
            batches,
            has_repeated_input=effect == Effect.REPEATED
            and _has_repeated_input(facts, entry, rows),
        )
        if not is_former and any(row.has_stand_ins for row in own):
            finding = _name_candidates(entry, finding, own, ranges)
        yield finding


def _has_repeated_input(facts: Facts, entry: DeclaredApplication, rows: Sequence[Delivery]) -> bool:
    topics = {row.topic for row in rows}
    writers = {other.key for other in facts.config.pipelines if other.may_repeat_into(topics)}
    return bool(writers and entry.passes_on_repeats) and any(
        (span.group_id, span.output) in writers
        and span.effect == Effect.REPEATED
        and span.topic in topics
        for span in list_ranges(facts)
    )


def _find_stalls(
    facts: Facts, entry: DeclaredApplication, rows: Sequence[Delivery]
) -> Iterator[Finding]:
    """Yields the finding `stalled` for the rows of a pipeline, if its records have waited too long.

    Records in a partition that a checkpoint does not list count as waiting, unless another declared job reads them into
    the same output.
    """
    limit_ms = entry.pause_limit_ms + facts.config.clock_skew_ms
    stalled = (
        row for row in rows if row.copied_ms - (row.waiting_since_ms or row.copied_ms) > limit_ms
    )
    has_unmatched_letters = any(row.unmatched_dead_letter_count for row in rows)
    for of_topic in group_rows(stalled, attrgetter("topic")).values():
        yield _describe_stall(entry, of_topic, has_unmatched_letters=has_unmatched_letters)


def _name_candidates(
    entry: DeclaredApplication,
    finding: Finding,
    own: Sequence[FaultRange],
    of_pipeline: Sequence[FaultRange],
) -> Finding:
    """Replaces the stand-ins among the ranges of a finding with all records that they may stand for."""
    effect = finding.label
    is_output = finding.topic in entry.output_topics
    candidates = [
        row.to_candidate(effect)
        for row in of_pipeline
        if row.effect == CANDIDATE_EFFECTS[effect]
        and (row.topic in entry.output_topics) == is_output
    ]
    stand_ins = {row.to_affected_range() for row in own if row.has_stand_ins}
    covered = select_covered(stand_ins, candidates)
    if not covered:
        candidates = []
    elif finding.is_lower_bound:
        check = CHECK_REPEATS if effect == Effect.REPEATED else CHECK_CANDIDATES
        finding = replace(finding, advice=Advice(check, finding.advice))
    else:
        finding = replace(
            finding,
            explanation=f"{finding.explanation} {IDS_REPEAT}",
            advice=Advice(NARROW_CANDIDATES, finding.advice),
        )
    if entry.dead_letters and effect == Effect.LOST and not finding.assumes:
        # An unmatched letter may belong to any missing record, and not only to the one that it has excused.
        excused = [
            row.to_candidate(effect)
            for row in of_pipeline
            if row.cause == MissingCause.MAYBE_DEAD_LETTER
            and row.topic_generation == own[0].topic_generation
        ]
        candidates += excused
        if excused or not entry.compares_ids:
            covered = stand_ins
    spans = [
        span._replace(record_count=None) if span in covered else span for span in finding.ranges
    ]
    return replace(finding, ranges=[*spans, *candidates])


def _is_allowed(entry: DeclaredApplication, span: FaultRange) -> bool:
    return entry.deletes == "allowed" and MissingCause(span.cause).can_be_allowed


def _is_former(span: FaultRange, rows: Sequence[Delivery]) -> bool:
    """Whether it names missing records of a topic that has since been created again."""
    return span.effect in (Effect.LOST, Effect.REMOVED) and any(
        (row.topic_generation or 0) > span.topic_generation
        for row in rows
        if row.topic == span.topic and row.partition == span.partition
    )


def _name_identity(entry: DeclaredApplication) -> str:
    if entry.by:
        return entry.by.input
    return "offset" if entry.has_offset_columns else "key"


def _name_owed(entry: DeclaredApplication) -> str:
    if entry.upserts:
        return "the newest record of each key. A delete has arrived if the row is gone"
    unit = "each id" if entry.deduplicates else "each input"
    return f"{unit} that meets its condition" if entry.where else unit


def _describe(
    entry: DeclaredApplication,
    rows: Sequence[Delivery],
    effect: Effect,
    topic: str | None,
    count: int,
    *,
    is_lower_bound: bool = False,
) -> Finding:
    version = rows[0].table_version
    arrived = sum(row.arrived_count or 0 for row in rows)
    output = entry.output_name if version is None else f"version {version} of {entry.output_name}"
    is_allowed = effect is Effect.REPEATED and entry.delivery == "at_least_once"
    title = _LOST_UPSERTS if entry.upserts and effect is Effect.LOST else _TITLES[effect]
    return Finding(
        label=effect.value,
        severity=INFO if is_allowed else MAJOR,
        title=title.format(
            owner=entry.title,
            records=format_bound(format_count(count, "record"), is_lower_bound),
            topic=topic,
            output=topic if topic in entry.output_topics else entry.output_name,
        ),
        explanation=f"The audit compared the input with {output} by {_name_identity(entry)}, and "
        f"found {format_count(arrived, 'due record')} there. The declaration asks for {entry.outputs_per_input} for "
        f"{_name_owed(entry)}.",
        advice=advise(entry, effect.value),
        topic=topic,
        group_id=entry.name,
        record_count=count,
        is_lower_bound=is_lower_bound or None,
        instance_names=(entry.output_name,),
    )


def _describe_ranges(
    entry: DeclaredApplication,
    rows: Sequence[Delivery],
    ranges: Sequence[FaultRange],
    events: Sequence[EventAtRange],
    batches: BatchesAtRanges,
    *,
    has_repeated_input: bool,
) -> Finding:
    first = ranges[0]
    variant = first.variant
    spans = [row.to_affected_range() for row in ranges]
    causes = {MissingCause(row.cause) for row in ranges}
    operations = list(dict.fromkeys(row.operations for row in ranges if row.operations))
    count = sum(row.record_count for row in ranges)
    is_lower_bound = any(row.has_stand_ins and row.cause in _LEAST_COUNTS for row in ranges)
    finding = _describe(
        entry, rows, Effect(first.effect), first.topic, count, is_lower_bound=is_lower_bound
    )
    by_event = {PipelineEvent[row.event]: row for row in events}
    restart = by_event.get(PipelineEvent.NEW_CHECKPOINT)
    is_former = _is_former(first, rows)
    is_plain_loss = first.effect == Effect.LOST and causes == {MissingCause.NEVER_ARRIVED}
    aborted = find_aborted_loss(rows, spans) if is_plain_loss and not is_former else None
    title_parts = [
        finding.title,
        "their rows may have been deleted" if MissingCause.MAYBE_REMOVED in causes else "",
        f"it began with a new checkpoint at {restart.place}" if restart else "",
        aborted.summarise() if aborted else "",
        batches.summarise(),
    ]
    sentences = list(aborted.describe()) if aborted else []
    sentences += [finding.explanation, *explain_causes(causes, operations)]
    sentences += [event.describe() for event in events]
    sentences += batches.describe()
    if is_former:
        sentences.append("These are offsets of a former topic of this name.")
        spans = [span._replace(is_readable=False) for span in spans]
    truncates = [] if is_former else _list_truncates(rows, ranges)
    sentences += [
        f"Offset {row.truncate_offset} of {row.topic}-{row.partition} is a TRUNCATE event, and the table has rows of "
        "keys that it deleted. It counts as one record."
        for row in truncates
    ]
    if len(spans) > MAX_RANGES:
        sentences.append("The table silver.delivery_range has all ranges exactly.")
    role = (
        f"record that may be {first.effect}"
        if first.has_stand_ins
        else f"first {first.effect} record"
    )
    return replace(
        finding,
        severity=MINOR if variant.is_minor else finding.severity,
        assumes=[variant.assumption] if variant.assumption else [],
        title="; ".join(filter(None, title_parts)),
        explanation=" ".join(sentences),
        advice=advise(
            entry,
            finding.label,
            causes=causes,
            has_new_checkpoint=restart is not None,
            has_merged_updates=any(row.has_merged_updates for row in rows),
            has_history=rows[0].table_written_ms is not None,
            is_former_topic=is_former,
            has_truncate=bool(truncates),
            aborted=aborted,
            batches=batches,
            has_added_partition=PipelineEvent.ADDED_PARTITION in by_event,
            has_repeated_input=has_repeated_input,
        ),
        places=[Place(first.topic, first.partition, first.first_offset, role)],
        ranges=spans,
        instance_names=(*finding.instance_names, *variant.list_id_parts()),
    )


def _list_truncates(rows: Sequence[Delivery], ranges: Sequence[FaultRange]) -> list[Delivery]:
    """Returns the partitions whose TRUNCATE event is in one of the ranges."""
    return [
        row
        for row in rows
        if row.truncate_offset is not None
        for span in ranges
        if (span.topic, span.partition) == (row.topic, row.partition)
        and span.first_offset <= row.truncate_offset <= span.last_offset
    ]


def _describe_older_rows(entry: DeclaredApplication, row: Delivery) -> Finding:
    count = row.older_rows_removed or 0
    return Finding(
        label=Effect.REMOVED.value,
        severity=MAJOR,
        title=f"{entry.output_name} no longer has {format_count(count, 'row')} whose input has left Kafka",
        explanation=f"{entry.title} writes this table. An older version had rows for these "
        f"{'keys' if entry.upserts else 'ids'}. The last of them were removed by {row.older_rows_operations}.",
        advice=advise_on_older_rows(),
        assumes=[*Assumption.NO_UNSEEN_TOMBSTONE.unless(bool(row.is_older_removal_proven))],
        topic=row.topic,
        group_id=entry.name,
        record_count=count,
        instance_names=(entry.output_name, OLDER_ROWS),
    )


def _describe_stall(
    entry: DeclaredApplication, rows: Sequence[Delivery], *, has_unmatched_letters: bool
) -> Finding:
    oldest = min(rows, key=lambda row: (not row.is_wait_proven, row.waiting_since_ms))
    since_ms = oldest.waiting_since_ms or 0
    where = (
        "has committed no offset" if oldest.position is None else f"is at offset {oldest.position}"
    )
    return Finding(
        label=STALLED_NAME,
        title=f"{entry.title} makes no progress in {format_count(len(rows), 'partition')} of {oldest.topic}",
        explanation=f"It {where} in {oldest.topic}-{oldest.partition}, where readable records have waited since "
        f"{format_utc(since_ms)}. That is {format_span(oldest.copied_ms - since_ms)} before the copy, and max_pause is "
        f"{format_span(entry.pause_limit_ms)}.",
        advice=advise(entry, "stalled"),
        assumes=[
            *Assumption.TIMESTAMP_IS_ARRIVAL.unless(bool(oldest.is_wait_proven)),
            *Assumption.NO_DEAD_LETTER.unless(oldest.is_wait_proven or not has_unmatched_letters),
            *Assumption.STARTS_AT_BEGINNING.unless(
                oldest.position is not None or entry.starts == "earliest"
            ),
        ],
        refuted_by="a declaration whose max_pause is shorter than the pause between the pipeline's commits",
        topic=oldest.topic,
        group_id=entry.name,
        first_timestamp_ms=since_ms,
        last_timestamp_ms=oldest.copied_ms,
        places=[
            Place(oldest.topic or "", oldest.partition, oldest.position, "position of the pipeline")
        ],
        instance_names=(entry.output_name,),
    )
