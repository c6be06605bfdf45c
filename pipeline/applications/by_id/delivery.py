"""`delivery`: a record did not arrive exactly once in the topic or table that a pipeline writes.

Promise: You have [declared a pipeline](../guides/declared-applications.md) with `by` or with a table, or
[a producer](../guides/producers.md) with its sends.

Rule: The audit compares the readable input records with the output, one by one. It decides only the records whose
output [is due](../reference/pipelines.md#which-records-are-checked). There is one finding for each pipeline, class
and topic. Missing records that differ in severity or certainty get separate ones.
* `lost`: A due record has fewer outputs than declared. If an aborted transaction of an output topic has a record with
  its id, the finding names that transaction, and why it was aborted.
* `removed`: A record had arrived in a table, and
  [its rows are gone](../reference/pipeline-tables.md#why-a-row-is-missing). This is minor after
  a DELETE with a condition or a MERGE. With `deletes: allowed`, such rows are only counted. If another table has taken
  the place of the one that had records which have left Kafka, the finding is unproven, and the verdict is unknown.
* `repeated`: A record has more outputs than declared. With `delivery: at_least_once`, this is only a note. If such a
  repeat gets an output of its own from the next pipeline, that pipeline has repeated the record too.
* `changed`: A record has arrived, but with another value in
  [a field of `same`](../reference/pipelines.md#fields-that-must-be-equal). Each field has its own finding.
* `aborted`: A record of an aborted transaction is in the output.
* `unexpected`: An output belongs to no input record.
* `stalled`: Readable records have waited for longer than `max_pause`, and the position in their partition has not
  moved, or the pipeline has no position there. This is proven only if a broker's clock or an earlier run shows how
  long they have waited. Otherwise the verdict is unknown.

The times of a finding are the timestamps of its first and last records. The fault may be much later, so `--since` and
`--until` do not apply to them. For a Spark job, a finding names the micro-batches that passed its records, if
the checkpoint still has them.

The input of a producer is [its own record of its sends](../reference/producers.md). An acknowledged send without a
readable record is `lost`, and one with several is `repeated`. A failed send that is readable is `aborted`. Rows of an
outbox after the last one that has arrived are `stalled`. So is a source that has stopped while its topic went on.

Normal: Newer records are pending, and a later run decides them. Records from before the pipeline began are not expected
in its output. Nor are those in its `dead_letters`.
Each offset that retention or compaction has removed from the output
[excuses at most one missing record](../reference/pipelines.md#what-excuses-a-missing-record).

Refuted by: A declaration that does not describe the pipeline, such as one that leaves out a filter or a dead-letter
topic.
"""

# Tests: `tests/applications/by_id/pipelines/test_delivery_cases.py`,
# `tests/applications/by_id/pipelines/test_delivery_property.py`.

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.by_id.causes.missing_records import DELETABLE
from pipeline.applications.by_id.report import pipeline_findings, replaced_tables, send_findings
from pipeline.applications.by_id.report.changed_fields import find_changes
from pipeline.applications.by_id.report.delivery_rows import STALLED_NAME, list_ranges, list_rows
from pipeline.applications.by_id.report.pipeline_findings import OLDER_ROWS
from pipeline.applications.by_id.report.record_times import add_record_times
from pipeline.applications.by_position.consumers.classes import READS_UNCOMMITTED, SKIPPED
from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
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
from pipeline.model.delivery import Delivery
from pipeline.model.finding import INFO, MAJOR, MINOR, PROVEN, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.premises import Premise
from pipeline.model.query import Query
from pipeline.model.text import format_count, plural, sanitise
from pipeline.replay.log_coverage import ALWAYS
from pipeline.settings.applications import DeclaredApplication, is_continued_by
from pipeline.settings.config import Config
from pipeline.silver.facts import Facts
from schemas.delivery import FOLLOWED_CAUSES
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
    has_record_times=True,
    gate=ClassGate(prevents_pass=DoubtRule.MISSING_RECORDS),
)
REMOVED = FindingClass(
    CODE,
    "removed",
    (MAJOR, MINOR),
    PROVEN,
    "Rows that had arrived in a table are gone.",
    rests_on=(Premise.PARTITION_NAME,),
    has_record_times=True,
    gate=ClassGate(prevents_pass=DoubtRule.MISSING_RECORDS),
)
REPEATED = FindingClass(
    CODE,
    "repeated",
    (MAJOR, INFO),
    PROVEN,
    "Input records were delivered too often.",
    rests_on=(Premise.PARTITION_NAME,),
    has_record_times=True,
)
CHANGED = FindingClass(
    CODE,
    "changed",
    (MAJOR,),
    PROVEN,
    "Records have arrived with another value in a field.",
    rests_on=(Premise.PARTITION_NAME,),
    has_record_times=True,
)
ABORTED = FindingClass(
    CODE,
    "aborted",
    (MAJOR,),
    PROVEN,
    "Records of aborted transactions were delivered.",
    rests_on=(Premise.PARTITION_NAME,),
    has_record_times=True,
)
UNEXPECTED = FindingClass(
    CODE,
    "unexpected",
    (MAJOR,),
    PROVEN,
    "The output has records without an input.",
    rests_on=(Premise.LOG_END, Premise.PARTITION_NAME, Premise.COPY_AFTER_COMMIT),
    list_compared_logs=list_declared_outputs,
    has_record_times=True,
)
STALLED = FindingClass(
    CODE,
    STALLED_NAME,
    (MAJOR,),
    PROVEN,
    "Records wait, and the pipeline makes no progress.",
    rests_on=(Premise.LOG_END, Premise.PARTITION_NAME, Premise.COPY_AFTER_COMMIT),
    lifecycle=ClassLifecycle(lifetime=Lifetime.RUN),
    gate=ClassGate(prevents_pass=DoubtRule.LONG_PAUSE),
)
CLASSES = (LOST, REMOVED, REPEATED, CHANGED, ABORTED, UNEXPECTED, STALLED)
OLDER_ROWS_LIMIT = (
    "whether a table declared with `by` or `upserts` still has all rows whose input has left Kafka"
)
UNREAD_LOG_LIMIT = (
    "whether the commits of {output} did only what DESCRIBE HISTORY says, because Spark could not "
    "read all files in its _delta_log"
)
UNEXPECTED_LIMIT = (
    "whether {output} has records without an input, because it has several declared writers, or "
    "outputs_per_input has no max"
)
_SAME_FAULT = ((READS_UNCOMMITTED, ABORTED), (SKIPPED, LOST))
"""The classes of `consumer_history` that show the cause of one of these."""


class _OutputStart(NamedTuple):
    topic: str
    partition: int
    start_offset: int


_OUTPUT_STARTS = Query(
    _OutputStart,
    "SELECT topic, partition, max(start_offset) AS start_offset FROM {delivery_output} GROUP BY ALL",
    needs=("delivery_output",),
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields the findings of all pipelines.

    The id of a finding holds the place where its damage began. So a suppression does not cover a later incident.
    """
    get_subject = attrgetter("label", "topic")
    earlier = {
        (*get_subject(row), row.group_id, _drop_origin(row)): row
        for row in facts.earlier_findings
        if row.code == CODE
    }
    findings = list(_find_faults(facts))
    continued = [
        earlier.get((*get_subject(row), sanitise(row.group_id or ""), row.instance_names))
        for row in findings
    ]
    dated = add_record_times(facts, findings, continued)
    for finding, before in zip(dated, continued, strict=True):
        origin = (f"{place.partition}@{place.offset}" for place in finding.places)
        names = before.instance_names if before else (*finding.instance_names, *origin)
        yield replace(finding, instance_names=names)
    for entry in facts.config.pipelines:
        if entry.producer:
            yield from send_findings.find_missing_sends(facts, entry, list_rows(facts, entry)[0])


def is_about_producer(finding: Finding) -> bool:
    """The `group_id` of such a finding names a declared producer, and no group."""
    return finding.code == CODE and finding.application is not None


def is_about_lost_sends(finding: Finding) -> bool:
    return finding.is_of(LOST) and is_about_producer(finding)


def find_moves(facts: Facts) -> dict[tuple[str, ...], DeclaredApplication]:
    """Returns the pipelines whose checkpoint or table has moved since the last run, by their former names."""
    return {
        tuple(row.former_names): entry
        for entry in facts.config.pipelines
        for row in list_rows(facts, entry)
        if row.former_names
    }


def follow_move(moves: Mapping[tuple[str, ...], DeclaredApplication], finding: Finding) -> Finding:
    """Gives an earlier finding the present names of its pipeline. It keeps its id."""
    for (group_id, output), entry in moves.items():
        if finding.group_id != sanitise(group_id):
            continue
        if finding.code != CODE:
            return replace(finding, group_id=sanitise(entry.name))
        if finding.instance_names[:1] == (output,):
            names = (entry.output_name, *finding.instance_names[1:])
            return replace(finding, group_id=sanitise(entry.name), instance_names=names)
    return finding


def is_compared_otherwise(config: Config, finding: Finding, declaration: str | None) -> bool:
    """Takes the declaration that an earlier finding has broken. Its pipeline has begun anew if that has changed."""
    if finding.code != CODE or not declaration:
        return False
    present = _format_declaration(config, finding)
    return bool(present) and not is_continued_by(declaration, present or "")


def outlives_records(finding: Finding) -> bool:
    """Retention repairs nothing. Only a note and a stall end when their records have left Kafka."""
    if finding.code != CODE or finding.is_of(STALLED):
        return False
    return finding.is_of(LOST, REMOVED) or finding.severity != INFO


def has_compared_again(facts: Facts, finding: Finding, declaration: str) -> bool:
    """Whether the run has checked the records of a finding that `is_compared_otherwise`."""
    entry = find_entry(facts.config, finding)
    assert entry
    if finding.is_of(STALLED) or is_about_lost_sends(finding):
        return _is_repaired(facts, finding)
    rows = list_rows(facts, entry)
    if any(row.obstacle for row in rows):
        return False
    if not finding.ranges:
        return finding.is_of(UNEXPECTED) and _is_repaired(facts, finding)
    if finding.topic in entry.output_topics:
        return _has_matched_outputs(facts, rows, finding)
    start = "covered_offset" if entry.has_given_up_start(declaration) else "compared_offset"
    return _covers_ranges(rows, finding, attrgetter(start))


def _has_matched_outputs(facts: Facts, rows: Sequence[Delivery], finding: Finding) -> bool:
    """Whether the output still has the finding's records, and none of them can belong to input that is gone."""
    starts = {(log.topic, log.partition): log.start_offset for log in facts.select(_OUTPUT_STARTS)}
    if any(
        span.first_offset < starts.get((span.topic, span.partition), span.last_offset + 1)
        for span in finding.ranges
    ):
        return False
    has_all_input = all(row.compared_offset == 0 for row in rows)
    return has_all_input or not (rows[0].output_unmatched_count or rows[0].output_earlier_count)


def _drop_origin(finding: Finding) -> tuple[str, ...]:
    """A finding with ranges has its output, its field or the parts of its `Variant`, and then its origin."""
    if OLDER_ROWS in finding.instance_names[1:] or replaced_tables.is_about_one(finding):
        return finding.instance_names
    return finding.instance_names[:-1] or finding.instance_names


def _find_faults(facts: Facts) -> Iterator[Finding]:
    ranges = group_rows(list_ranges(facts), attrgetter("group_id", "output"))
    for entry in facts.config.pipelines:
        rows = list_rows(facts, entry)
        changed = [row for row in ranges[entry.key] if row.effect == Effect.CHANGED]
        others = [row for row in ranges[entry.key] if row.effect != Effect.CHANGED]
        yield from find_changes(entry, changed)
        if entry.producer:
            spans = [row.to_affected_range() for row in others]
            yield from send_findings.find_surplus(entry, rows[0], spans)
        else:
            yield from pipeline_findings.find_faults(facts, entry, rows, others)
            yield from replaced_tables.find_replacement(entry, rows[0])


def find_entry(config: Config, finding: Finding) -> DeclaredApplication | None:
    entries = (
        entry
        for entry in config.pipelines
        if sanitise(entry.name) == finding.group_id
        and finding.instance_names[:1] in ((), (entry.output_name,))
    )
    return next(entries, None)


def _format_declaration(config: Config, finding: Finding) -> str | None:
    """Settings without any application may just be those of another audit, so they withdraw no declaration."""
    if entry := find_entry(config, finding):
        if finding.is_of(CHANGED) and set(entry.field_names).isdisjoint(finding.instance_names[1:]):
            return ""
        if finding.is_of(REPEATED):
            return entry.format_declaration(entry.delivery)
        if finding.is_of(REMOVED) and DELETABLE in finding.instance_names[1:]:
            return entry.format_declaration(entry.deletes)
        return entry.format_declaration()
    return "" if config.applications else None


def _is_repaired(facts: Facts, finding: Finding) -> bool:
    entry = find_entry(facts.config, finding)
    if entry is None:
        return False
    if entry.producer:
        return _is_producer_repaired(facts, entry, finding)
    return _is_pipeline_repaired(facts, entry, finding)


def _is_producer_repaired(facts: Facts, entry: DeclaredApplication, finding: Finding) -> bool:
    """A proven loss ends when its sends arrive, and an unproven one when a run without a doubt has checked its time."""
    if finding.is_of(LOST) and not finding.assumes:
        return send_findings.has_arrived(facts, entry, finding)
    rows = list_rows(facts, entry)
    if any(row.obstacle for row in rows):
        return False
    if finding.is_of(STALLED):
        return not send_findings.has_left_source(facts, entry, finding)
    may_be_excused = (finding.first_timestamp_ms or ALWAYS) < (rows[0].checked_since_ms or 0)
    return finding.is_of(LOST) and not may_be_excused


def _is_pipeline_repaired(facts: Facts, entry: DeclaredApplication, finding: Finding) -> bool:
    """A late output repairs a loss. Surplus or changed rows can be mended in a table, but not in a topic."""
    rows = list_rows(facts, entry)
    if any(row.obstacle for row in rows) or replaced_tables.is_about_one(finding):
        return False
    if finding.is_of(STALLED) or (finding.is_of(REPEATED) and entry.has_offset_columns):
        return True
    if finding.is_of(UNEXPECTED):
        return bool(entry.tables) and rows[0].unexpected_count == 0
    if finding.is_of(LOST, REMOVED):
        is_decided = _covers_ranges(rows, finding, attrgetter("followed_start_offset"))
        effect = Effect.LOST if finding.is_of(LOST) else Effect.REMOVED
        return is_decided and not has_ranges(facts, entry, finding, effect)
    if entry.tables:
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


def has_ranges(
    facts: Facts, entry: DeclaredApplication, finding: Finding, *effects: Effect
) -> bool:
    """Whether this run has one of some effects, or an open candidate of a loss, at an offset of an earlier finding."""
    missing = group_rows(
        (
            row
            for row in list_ranges(facts)
            if row.effect in effects or row.cause in FOLLOWED_CAUSES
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
        by_obstacle = group_rows(list_rows(facts, entry), attrgetter("obstacle"))
        for obstacle, rows in by_obstacle.items():
            if obstacle:
                text = f"the declared application {entry.name} could not be fully checked: {rows[0].obstacle_text}"
                yield Doubt(
                    DoubtKind.UNCOUNTED_APPLICATION, sanitise(text), group_id=sanitise(entry.name)
                )


def _list_exceptions(facts: Facts) -> Iterator[str]:
    rows = [row for entry in facts.config.pipelines for row in list_rows(facts, entry)]
    yield from _count_left_out(rows)
    if any(row.older_rows_removed is not None for row in rows):
        yield OLDER_ROWS_LIMIT
    for entry in facts.config.pipelines:
        yield from map(sanitise, _list_pipeline_exceptions(entry, list_rows(facts, entry)))
    shared = {
        entry.output_name
        for entry in facts.config.pipelines
        if entry.compares_ids
        and not entry.producer
        and not entry.is_only_writer(facts.config.applications)
    }
    for output in sorted(shared):
        yield sanitise(UNEXPECTED_LIMIT.format(output=output))


def _count_left_out(rows: Sequence[Delivery]) -> Iterator[str]:
    """Says how many records and sends were not checked, and why."""
    if count := sum(row.pending_count or 0 for row in rows if not row.is_producer):
        yield f"{format_count(count, 'record')} that {plural(count, 'is', 'are')} not due yet"
    producers = [row for row in rows if row.is_producer]
    if count := sum(row.pending_count or 0 for row in producers):
        stalled = "stalled or " if any(row.waiting_since_ms for row in producers) else ""
        yield f"{format_count(count, 'send')} that {plural(count, 'is', 'are')} {stalled}not due yet (see max_delay)"
    if count := sum(row.input_unchecked_count or 0 for row in rows if row.is_producer):
        sends = format_count(count, "send")
        yield f"{sends} that retention or compaction may have removed, or that could not be compared"
    if count := sum(row.unchecked_count or 0 for row in rows if not row.is_producer):
        yield (
            f"{format_count(count, 'offset')} that retention or compaction may have cut, that a former topic has "
            "used, or without a usable id or version"
        )
    if count := sum(row.input_before_start_count or 0 for row in rows):
        yield f"{format_count(count, 'record')} before the start of a pipeline"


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
    lifecycle=DetectorLifecycle(is_repaired=_is_repaired, get_declaration=_format_declaration),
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
