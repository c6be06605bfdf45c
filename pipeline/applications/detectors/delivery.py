"""`delivery`: a record did not arrive exactly once in the topic or table that a pipeline writes.

Promise: You have [declared a pipeline](../guides/declared-applications.md) with `by` or with a table.

Rule: The audit compares the readable input records with the output, one by one. It decides only the records whose
output [is due](../reference/pipelines.md#which-records-are-checked). There is one finding for each pipeline, class
and topic. Missing records that differ in severity or certainty get separate ones.
* `lost`: A due record has fewer outputs than declared. If an aborted transaction of an output topic has a record with
  its id, the finding names that transaction, and why it was aborted.
* `removed`: A record had arrived in a table, and
  [its rows are gone](../reference/pipeline-tables.md#why-a-row-is-missing). This is minor after
  a DELETE with a condition or a MERGE. With `deletes: allowed`, such rows are only counted.
* `repeated`: A record has more outputs than declared. With `delivery: at_least_once`, this is only a note.
* `aborted`: A record of an aborted transaction is in the output.
* `unexpected`: An output belongs to no input record.
* `stalled`: Readable records have waited for longer than `max_pause`, and the position in their partition has not
  moved, or the pipeline has no position there. This is proven only if a broker's clock or an earlier run shows how
  long they have waited. Otherwise it keeps the run from passing only if you have set `max_pause`.

For a Spark job, a finding names the micro-batches that passed its records, if the checkpoint still has them.

Normal: Newer records are pending, and a later run decides them. Records from before the pipeline began are not expected
in its output, unless it has `starts: earliest`. Nor are those in its `dead_letters`.
Records that retention or compaction may have cut on either side are not checked.

Refuted by: A declaration that does not describe the pipeline, such as one that leaves out a filter or a dead-letter
topic.
"""

# Tests: `tests/applications/delivery/test_delivery_cases.py`, `tests/applications/delivery/test_delivery_property.py`.

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.consumers.classes import READS_UNCOMMITTED, SKIPPED
from pipeline.applications.declared.aborted_losses import find_aborted_loss
from pipeline.applications.declared.batch_causes import BatchesAtRanges, find_batches
from pipeline.applications.declared.candidates import (
    IDS_REPEAT,
    NARROW_CANDIDATES,
    select_covered,
)
from pipeline.applications.declared.delivery_advice import advise, advise_on_older_rows
from pipeline.applications.declared.delivery_causes import (
    EventAtRange,
    PipelineEvent,
    find_events,
)
from pipeline.applications.declared.missing_records import DELETABLE, Variant, explain_causes
from pipeline.coverage.doubts import Doubt, DoubtKind
from pipeline.detect.common.declarations import list_declared_outputs
from pipeline.detect.common.detector import (
    CausedBy,
    ClassGate,
    ClassLifecycle,
    Detector,
    DetectorCoverage,
    DetectorIdentity,
    DetectorLifecycle,
    DetectorReport,
    DoubtRule,
    FindingClass,
    Lifetime,
)
from pipeline.model.advice import Advice
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.delivery import Delivery
from pipeline.model.finding import INFO, MAJOR, MINOR, PROVEN, Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.premises import Premise
from pipeline.model.query import Query
from pipeline.model.text import format_count, format_span, format_utc, plural, sanitise
from pipeline.settings.applications import DeclaredApplication
from pipeline.settings.config import Config
from pipeline.silver.facts import Facts
from schemas.delivery import CANDIDATE_EFFECTS, MissingCause
from schemas.gold import Effect

CODE = "delivery"
LOST = FindingClass(
    CODE,
    "lost",
    (MAJOR,),
    PROVEN,
    "Input records are missing from the output.",
    rests_on=(Premise.PARTITION_NAME, Premise.COPY_AFTER_COMMIT),
    list_compared_logs=list_declared_outputs,
)
REMOVED = FindingClass(
    CODE,
    "removed",
    (MAJOR, MINOR),
    PROVEN,
    "Rows that had arrived in a table are gone.",
    rests_on=(Premise.PARTITION_NAME,),
)
REPEATED = FindingClass(
    CODE,
    "repeated",
    (MAJOR, INFO),
    PROVEN,
    "Input records were delivered too often.",
    rests_on=(Premise.PARTITION_NAME,),
)
ABORTED = FindingClass(
    CODE,
    "aborted",
    (MAJOR,),
    PROVEN,
    "Records of aborted transactions were delivered.",
    rests_on=(Premise.PARTITION_NAME,),
)
UNEXPECTED = FindingClass(
    CODE,
    "unexpected",
    (MAJOR,),
    PROVEN,
    "The output has records without an input.",
    rests_on=(Premise.LOG_END, Premise.PARTITION_NAME, Premise.COPY_AFTER_COMMIT),
    list_compared_logs=list_declared_outputs,
)
STALLED = FindingClass(
    CODE,
    "stalled",
    (MAJOR,),
    PROVEN,
    "Records wait, and the pipeline makes no progress.",
    rests_on=(Premise.LOG_END, Premise.PARTITION_NAME, Premise.COPY_AFTER_COMMIT),
    lifecycle=ClassLifecycle(lifetime=Lifetime.RUN),
    gate=ClassGate(prevents_pass=DoubtRule.LONG_PAUSE),
)
CLASSES = (LOST, REMOVED, REPEATED, ABORTED, UNEXPECTED, STALLED)
MAX_RANGES = 10_000
"""The further ranges of a finding become one for each partition, so that the driver's memory is bounded."""
OLDER_ROWS_LIMIT = (
    "whether a table declared with `by` or `upserts` still has all rows whose input has left Kafka"
)
UNREAD_LOG_LIMIT = (
    "whether the commits of {output} did only what DESCRIBE HISTORY says, because Spark could not "
    "read all files in its _delta_log"
)
_OLDER_ROWS = "older rows"
_TITLES = {
    Effect.LOST: "{owner} is missing {records} of {topic} in its output {output}",
    Effect.REMOVED: "{owner} had delivered {records} of {topic} that {output} no longer has",
    Effect.REPEATED: "{owner} repeated {records} in {output}",
    Effect.ABORTED: "{owner} delivered {records} of aborted transactions from {topic} to {output}",
    Effect.UNEXPECTED: "{owner} has no input for {records} in {output}",
}
_LOST_UPSERTS = "{owner} has not applied {records} of {topic}, so rows of {output} are missing, outdated or not deleted"
_SAME_FAULT = ((READS_UNCOMMITTED, ABORTED), (SKIPPED, LOST))
"""The classes of `consumer_history` that show the cause of one of these."""


class _Range(NamedTuple):
    group_id: str
    output: str
    effect: str
    topic: str
    partition: int
    first_offset: int
    last_offset: int
    record_count: int
    is_exact: bool
    cause: str
    operations: str
    topic_generation: int
    has_stand_ins: bool

    @property
    def variant(self) -> Variant:
        return Variant.from_cause(MissingCause(self.cause), self.topic_generation)

    def to_affected_range(self) -> AffectedRange:
        return AffectedRange(
            topic=self.topic,
            partition=self.partition,
            first_offset=self.first_offset,
            last_offset=self.last_offset,
            effect=Effect(self.effect),
            record_count=self.record_count,
            is_exact=self.is_exact,
        )

    def to_candidate(self, effect: str) -> AffectedRange:
        return self._replace(effect=effect).to_affected_range()._replace(record_count=None)


_ROWS = Query(Delivery, "SELECT * FROM {delivery}", needs=("delivery",))
_RANGES = Query(
    _Range,
    f"""SELECT group_id, output, effect, topic, partition, min(first_offset) AS first_offset,
        max(last_offset) AS last_offset, sum(record_count) AS record_count,
        count(*) = 1 AND bool_and(is_exact) AS is_exact, coalesce(cause, '{MissingCause.NEVER_ARRIVED}') AS cause,
        coalesce(max_by(operations, first_offset), '') AS operations, coalesce(topic_generation, 0) AS topic_generation,
        NOT bool_and(is_exact) AS has_stand_ins
    FROM (SELECT *, least(:most + 1, row_number() OVER (
            PARTITION BY group_id, output, effect, topic, cause ORDER BY partition, first_offset)) AS number
        FROM {{delivery_range}} WHERE effect != 'unchecked')
    GROUP BY group_id, output, effect, topic, partition, cause, topic_generation, number""",
    needs=("delivery_range",),
)


def _list_rows(facts: Facts, entry: DeclaredApplication) -> list[Delivery]:
    rows = (row for row in facts.select(_ROWS) if (row.group_id, row.output) == entry.key)
    return sorted(rows, key=attrgetter("topic", "partition"))


def find(facts: Facts) -> Iterator[Finding]:
    """Yields the findings of all pipelines.

    The id of a finding holds the place where its damage began. So a suppression does not cover a later incident.
    """
    get_subject = attrgetter("label", "topic")
    earlier = {
        (*get_subject(row), row.group_id, _drop_origin(row)): row.instance_names
        for row in facts.earlier_findings
        if row.code == CODE
    }
    for finding in _find_faults(facts):
        key = *get_subject(finding), sanitise(finding.group_id or ""), finding.instance_names
        origin = (f"{place.partition}@{place.offset}" for place in finding.places)
        yield replace(finding, instance_names=earlier.get(key, (*finding.instance_names, *origin)))


def _drop_origin(finding: Finding) -> tuple[str, ...]:
    """A finding with ranges has its output, the parts of its `Variant`, and then its origin."""
    if _OLDER_ROWS in finding.instance_names[1:]:
        return finding.instance_names
    return finding.instance_names[:-1] or finding.instance_names


def _find_faults(facts: Facts) -> Iterator[Finding]:
    ranges = group_rows(
        sorted(facts.select(_RANGES, most=MAX_RANGES)), attrgetter("group_id", "output")
    )
    for entry in facts.config.pipelines:
        rows = _list_rows(facts, entry)
        yield from _find_faulty_ranges(facts, entry, rows, ranges[entry.key])
        if entry.tables and (count := rows[0].unexpected_count):
            yield _describe(entry, rows, Effect.UNEXPECTED, rows[0].topic, count)
        with_older_rows = max(rows, key=lambda row: row.older_rows_removed or 0)
        if with_older_rows.older_rows_removed:
            yield _describe_older_rows(entry, with_older_rows)
        yield from _find_stalls(facts, entry, rows)


def _find_faulty_ranges(
    facts: Facts, entry: DeclaredApplication, rows: Sequence[Delivery], ranges: Sequence[_Range]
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
        finding = _describe_ranges(entry, rows, own, events, batches)
        if not is_former and any(row.has_stand_ins for row in own):
            finding = _name_candidates(entry, finding, own, ranges)
        yield finding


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
    for of_topic in group_rows(stalled, attrgetter("topic")).values():
        yield _describe_stall(
            entry,
            of_topic,
            has_unmatched_letters=any(row.unmatched_dead_letter_count for row in rows),
        )


def _name_candidates(
    entry: DeclaredApplication,
    finding: Finding,
    own: Sequence[_Range],
    of_pipeline: Sequence[_Range],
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
    if covered := select_covered(stand_ins, candidates):
        finding = replace(
            finding,
            explanation=f"{finding.explanation} {IDS_REPEAT}",
            advice=Advice(NARROW_CANDIDATES, finding.advice),
        )
    else:
        candidates = []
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


def _is_allowed(entry: DeclaredApplication, span: _Range) -> bool:
    return entry.deletes == "allowed" and MissingCause(span.cause).can_be_allowed


def _is_former(span: _Range, rows: Sequence[Delivery]) -> bool:
    """Whether it names missing records of a topic that has since been created again."""
    return span.effect in (Effect.LOST, Effect.REMOVED) and any(
        (row.topic_generation or 0) > span.topic_generation
        for row in rows
        if row.topic == span.topic and row.partition == span.partition
    )


def _name_owner(entry: DeclaredApplication) -> str:
    return f"Group {entry.name}" if entry.group else f"Spark job {entry.name}"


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
            owner=_name_owner(entry),
            records=format_count(count, "record"),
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
        instance_names=(entry.output_name,),
    )


def _describe_ranges(
    entry: DeclaredApplication,
    rows: Sequence[Delivery],
    ranges: Sequence[_Range],
    events: Sequence[EventAtRange],
    batches: BatchesAtRanges,
) -> Finding:
    first = ranges[0]
    variant = first.variant
    spans = [row.to_affected_range() for row in ranges]
    causes = {MissingCause(row.cause) for row in ranges}
    operations = list(dict.fromkeys(row.operations for row in ranges if row.operations))
    count = sum(row.record_count for row in ranges)
    finding = _describe(entry, rows, Effect(first.effect), first.topic, count)
    restarts = [row for row in events if PipelineEvent[row.event] is PipelineEvent.NEW_CHECKPOINT]
    title = finding.title
    if MissingCause.MAYBE_REMOVED in causes:
        title += "; their rows may have been deleted"
    if restarts:
        title += f"; it began with a new checkpoint at {restarts[0].place}"
    sentences = [finding.explanation, *explain_causes(causes, operations)]
    sentences += [event.describe() for event in events]
    sentences += batches.describe()
    is_former = _is_former(first, rows)
    is_plain_loss = first.effect == Effect.LOST and causes == {MissingCause.NEVER_ARRIVED}
    aborted = find_aborted_loss(rows, spans) if is_plain_loss and not is_former else None
    if aborted:
        title += f"; {aborted.summarise()}"
        sentences[:0] = aborted.describe()
    if summary := batches.summarise():
        title += f"; {summary}"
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
        title=title,
        explanation=" ".join(sentences),
        advice=advise(
            entry,
            finding.label,
            causes=causes,
            has_new_checkpoint=bool(restarts),
            has_merged_updates=any(row.has_merged_updates for row in rows),
            has_history=rows[0].table_written_ms is not None,
            is_former_topic=is_former,
            has_truncate=bool(truncates),
            aborted=aborted,
            batches=batches,
            has_added_partition=any(
                row.event == PipelineEvent.ADDED_PARTITION.name for row in events
            ),
        ),
        places=[Place(first.topic, first.partition, first.first_offset, role)],
        ranges=spans,
        instance_names=(*finding.instance_names, *variant.list_id_parts()),
    )


def _list_truncates(rows: Sequence[Delivery], ranges: Sequence[_Range]) -> list[Delivery]:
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
        label=REMOVED.name,
        severity=MAJOR,
        title=f"{entry.output_name} no longer has {format_count(count, 'row')} whose input has left Kafka",
        explanation=f"{_name_owner(entry)} writes this table. An older version had rows for these "
        f"{'keys' if entry.upserts else 'ids'}. The last of them were removed by {row.older_rows_operations}.",
        advice=advise_on_older_rows(),
        assumes=[*Assumption.NO_UNSEEN_TOMBSTONE.unless(bool(row.is_older_removal_proven))],
        topic=row.topic,
        group_id=entry.name,
        record_count=count,
        instance_names=(entry.output_name, _OLDER_ROWS),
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
        label=STALLED.name,
        title=f"{_name_owner(entry)} makes no progress in {format_count(len(rows), 'partition')} of {oldest.topic}",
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


def _find_entry(config: Config, finding: Finding) -> DeclaredApplication | None:
    entries = (
        entry
        for entry in config.pipelines
        if sanitise(entry.name) == finding.group_id
        and finding.instance_names[:1] in ((), (entry.output_name,))
    )
    return next(entries, None)


def _format_declaration(config: Config, finding: Finding) -> str | None:
    """Settings without any application may just be those of another audit, so they withdraw no declaration."""
    if entry := _find_entry(config, finding):
        if finding.is_of(REPEATED):
            return entry.format_declaration(entry.delivery)
        if finding.is_of(REMOVED) and DELETABLE in finding.instance_names[1:]:
            return entry.format_declaration(entry.deletes)
        return entry.format_declaration()
    return "" if config.applications else None


def _is_repaired(facts: Facts, finding: Finding) -> bool:
    """A late output repairs a loss. Surplus rows can be deleted from a table, but not from a topic."""
    entry = _find_entry(facts.config, finding)
    rows = _list_rows(facts, entry) if entry else []
    if not entry or any(row.obstacle for row in rows):
        return False
    if finding.is_of(STALLED) or (finding.is_of(REPEATED) and entry.has_offset_columns):
        return True
    if finding.is_of(UNEXPECTED):
        return bool(entry.tables) and rows[0].unexpected_count == 0
    if entry.tables and finding.is_of(LOST, REMOVED):
        return _covers_ranges(rows, finding, attrgetter("decided_start_offset"))
    if entry.tables or finding.is_of(LOST):
        return _covers_ranges(rows, finding, attrgetter("compared_offset"))
    return False


def _covers_ranges(
    rows: Sequence[Delivery], finding: Finding, get_start: Callable[[Delivery], int | None]
) -> bool:
    """Whether each range of a finding lies between the given start and the due offset of its partition."""
    compared = {
        (row.topic, row.partition): range(get_start(row) or 0, row.due_offset or 0) for row in rows
    }
    return all(
        offset in compared.get((span.topic, span.partition), ())
        for span in finding.ranges
        for offset in (span.first_offset, span.last_offset)
    )


def _is_corrected(facts: Facts, finding: Finding) -> bool:
    """Whether the table still lacks its rows, but for another cause, or its versions no longer prove a loss."""
    entry = _find_entry(facts.config, finding)
    if not (entry and entry.tables and finding.is_of(LOST, REMOVED)):
        return False
    rows = _list_rows(facts, entry)
    if _OLDER_ROWS in finding.instance_names[1:]:
        return all(row.older_rows_removed == 0 for row in rows)
    # A comparison with a doubt repairs nothing, so only `excuse_losses` can have withdrawn the ranges.
    is_doubtful = all(row.obstacle and row.lost_count is not None for row in rows)
    if entry.version and finding.is_of(LOST) and is_doubtful:
        return True
    missing = group_rows(
        (
            row
            for row in facts.select(_RANGES, most=MAX_RANGES)
            if row.effect in (Effect.LOST, Effect.REMOVED)
        ),
        attrgetter("group_id", "output", "topic", "partition"),
    )
    return any(
        row.first_offset <= span.last_offset and span.first_offset <= row.last_offset
        for span in finding.ranges
        for row in missing[*entry.key, span.topic, span.partition]
    )


def _list_doubts(facts: Facts) -> Iterator[Doubt]:
    for entry in facts.config.pipelines:
        by_obstacle = group_rows(_list_rows(facts, entry), attrgetter("obstacle"))
        for obstacle, rows in by_obstacle.items():
            if obstacle:
                text = f"the declared application {entry.name} could not be fully checked: {rows[0].obstacle_text}"
                yield Doubt(
                    DoubtKind.UNCOUNTED_APPLICATION, sanitise(text), group_id=sanitise(entry.name)
                )


def _list_exceptions(facts: Facts) -> Iterator[str]:
    rows = list(facts.select(_ROWS))
    if count := sum(row.pending_count or 0 for row in rows):
        yield f"{format_count(count, 'record')} that {plural(count, 'is', 'are')} not due yet"
    if count := sum(row.unchecked_count or 0 for row in rows):
        yield (
            f"{format_count(count, 'offset')} that retention or compaction may have cut, that a former topic has "
            "used, or without a usable id or version"
        )
    if count := sum(row.input_before_start_count or 0 for row in rows):
        yield f"{format_count(count, 'record')} before the start of a pipeline"
    if any(row.older_rows_removed is not None for row in rows):
        yield OLDER_ROWS_LIMIT
    for entry in facts.config.pipelines:
        yield from map(sanitise, _list_pipeline_exceptions(entry, _list_rows(facts, entry)))


def _list_pipeline_exceptions(
    entry: DeclaredApplication, rows: Sequence[Delivery]
) -> Iterator[str]:
    if any(row.is_log_unread for row in rows):
        yield UNREAD_LOG_LIMIT.format(output=entry.output_name)
    if count := sum(row.unexplained_row_count for row in rows):
        yield f"{format_count(count, 'row')} of {entry.output_name} without a record in the copy"
    if entry.upserts and not entry.compares_updates:
        yield f"the updates of {entry.name}, whose table has neither version nor offsets"
    if any(row.dropped_count and row.has_merged_updates for row in rows):
        yield (
            f"lost updates in {entry.output_name}, which a MERGE writes (if it has one row for each Kafka key, "
            "declare upserts: true)"
        )
    if entry.where and _has_selected_nothing(rows):
        yield f"the output of {entry.name}, because no due record meets its setting where"


def _has_selected_nothing(rows: Sequence[Delivery]) -> bool:
    return not any(
        row.obstacle
        or row.pending_count
        or row.arrived_count
        or row.dropped_count
        or row.has_faults
        for row in rows
    )


def _explains(cause: Finding, finding: Finding) -> bool:
    return (
        any(cause.is_of(other) and finding.is_of(own) for other, own in _SAME_FAULT)
        and (cause.group_id, cause.topic, cause.severity)
        == (finding.group_id, finding.topic, MAJOR)
        and cause.record_count == finding.record_count
    )


DETECTOR = Detector(
    CODE,
    (),
    find,
    refuted_by="a declaration that does not describe the pipeline",
    classes=CLASSES,
    is_about_applications=True,
    identity=DetectorIdentity(also_in_id=("instance_names",)),
    lifecycle=DetectorLifecycle(
        is_repaired=_is_repaired, is_corrected=_is_corrected, get_declaration=_format_declaration
    ),
    coverage=DetectorCoverage(
        explain_skip=lambda facts: (
            None
            if facts.config.pipelines
            else "needs a declared application with a record id (`by`) or an output table"
        ),
        list_exceptions=_list_exceptions,
        list_doubts=_list_doubts,
    ),
    report=DetectorReport(cause_rank=101, caused_by=CausedBy("consumer_history", _explains)),
)
