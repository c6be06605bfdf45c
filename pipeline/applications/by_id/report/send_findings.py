"""The findings of the detector `delivery` about a declared producer."""

from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.by_id.causes.aborted_losses import describe_abort
from pipeline.applications.by_id.report import send_advice
from pipeline.applications.by_id.report.delivery_rows import STALLED_NAME
from pipeline.detect.common.rows import SEQUENCE_EVENTS
from pipeline.model.advice import Advice, Step
from pipeline.model.affected_range import AffectedRange, count_offsets
from pipeline.model.assumptions import Assumption
from pipeline.model.delivery import AbortedOutput, Delivery
from pipeline.model.finding import INFO, MAJOR, Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query
from pipeline.model.text import (
    format_bound,
    format_count,
    format_span,
    format_utc,
    plural,
    sanitise,
)
from pipeline.replay.log_coverage import ALWAYS
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.facts import Facts
from schemas.gold import Effect
from schemas.sends import SendCause

_MAX_RANGES = 1_000
"""Of each finding. `silver.missing_send` has all offsets."""
_MAX_NAMED = 3
_STOPPED_SOURCE = "stopped_source"
_GAP_KINDS = ("gap", "first", "bump_not_zero")
_CAUSES = {
    SendCause.ABORTED: "A transaction with these ids was aborted, so read_committed consumers never see them.",
    SendCause.TAKEN_FOR_RETRY: "The broker took them for retries: it acknowledged each with the offset of an earlier "
    "send, whose record is there, and wrote nothing.",
    SendCause.LOG_CUT: "The log was cut after they were acknowledged, at a change of leader or after a crash. Their "
    "offsets now hold later sends, or lie beyond the end of the log.",
    SendCause.OFFSET_TAKEN: "Their acknowledged offsets hold other records. Either the log was cut and later records "
    "took these offsets, or the broker took the sends for retries of earlier ones.",
    SendCause.NOT_IN_LOG: "The logs do not show why they are missing.",
    SendCause.BEYOND_REMOVED: "Retention or compaction has removed some records, but fewer than are missing. Nothing "
    "shows which ones.",
    SendCause.LEFT_SOURCE: "An earlier run saw these rows wait. The source has since deleted them, and the topic has "
    "got too few records without a row to hold them.",
    SendCause.MAYBE_SAME_ID: "Other records have got their acknowledged offsets. Earlier rows have the same ids, and "
    "are not known to be lost.",
    SendCause.SHARED_OFFSET: "A later send was acknowledged with the same offset as each of them. These offsets have "
    "been removed since, so nothing shows which of the two they held.",
    SendCause.UNDATED: "Nothing shows that they were sent before the copy.",
    SendCause.MAYBE_FORMER_TOPIC: "Nothing shows that the present topic existed when they were sent.",
    SendCause.MAYBE_OTHER_SPELLING: "Records that belong to no send may be these, with another spelling of their ids. "
    "Such records are at the acknowledged offsets, or their ids differ only in that.",
}
_TITLE_ENDS = {
    SendCause.ABORTED: "; a transaction was aborted",
    SendCause.TAKEN_FOR_RETRY: "; the broker took each for a retry",
    SendCause.LOG_CUT: "; the log was cut",
    SendCause.OFFSET_TAKEN: "; each offset holds another record",
}
_ASSUMPTIONS = {
    SendCause.MAYBE_SAME_ID: Assumption.ROWS_ARE_OTHER_EVENTS,
    SendCause.SHARED_OFFSET: Assumption.OFFSET_HELD_LATER_SEND,
    SendCause.UNDATED: Assumption.SENT_BEFORE_COPY,
    SendCause.MAYBE_FORMER_TOPIC: Assumption.SENT_TO_PRESENT_TOPIC,
    SendCause.MAYBE_OTHER_SPELLING: Assumption.IDS_ARE_SPELLED_ALIKE,
}


class SendInstance(NamedTuple):
    """The `instance_names` of a finding, which select its rows of `silver.missing_send`. `topic` is empty for null."""

    output: str
    cause: str
    origin: str
    topic: str


class _MissingSends(NamedTuple):
    """The rows of `silver.missing_send` that make one finding."""

    group_id: str
    output: str
    topic: str | None
    cause: str
    origin: str
    send_count: int
    excused_count: int
    gone_count: int
    first_ms: int | None
    last_ms: int | None
    first_line: int | None
    last_line: int | None


class _MissingRange(NamedTuple):
    """Consecutive offsets of such sends. If they were aborted, these are the offsets of their aborted records."""

    group_id: str
    output: str
    topic: str | None
    cause: str
    origin: str
    place_topic: str
    place_partition: int
    first_offset: int
    last_offset: int


_FINDING = "group_id, output, topic, cause, origin"
_get_finding = attrgetter(*_FINDING.split(", "))
_MISSING = Query(
    _MissingSends,
    f"""SELECT {_FINDING}, sum(send_count) AS send_count, sum(gone_count) AS gone_count,
        coalesce(max(excused_count), 0) AS excused_count,
        min(if(send_count > 0, sent_ms, NULL)) AS first_ms, max(if(send_count > 0, sent_ms, NULL)) AS last_ms,
        min(first_line) AS first_line, max(last_line) AS last_line
    FROM {{missing_send}} GROUP BY ALL""",
    needs=("missing_send",),
)
_PLACES = f"""SELECT DISTINCT {_FINDING}, place.topic AS place_topic, place.partition AS place_partition,
        place.offset AS place_offset
    FROM (SELECT *, explode(
            if(cause = '{SendCause.ABORTED}', aborted_records, array(struct(topic, partition, offset)))) AS place
        FROM {{missing_send}} WHERE send_count > 0)
    WHERE place.offset IS NOT NULL"""
_RUNS = f"""SELECT {_FINDING}, place_topic, place_partition,
        min(place_offset) AS first_offset, max(place_offset) AS last_offset
    FROM (SELECT *, place_offset - row_number() OVER (
            PARTITION BY {_FINDING}, place_topic, place_partition ORDER BY place_offset) AS run FROM {{places}})
    GROUP BY {_FINDING}, place_topic, place_partition, run"""
_RANGES = Query(
    _MissingRange,
    f"""SELECT * FROM (SELECT *, row_number() OVER (
            PARTITION BY {_FINDING} ORDER BY place_topic, place_partition, first_offset) AS number FROM {{runs}})
    WHERE number <= {_MAX_RANGES}""",
    views={"places": _PLACES, "runs": _RUNS},
    needs=("missing_send",),
)


def find_missing_sends(
    facts: Facts, entry: DeclaredApplication, row: Delivery
) -> Iterator[Finding]:
    """Yields the findings `lost` and `stalled` of a producer. Their ids need no further origin."""
    ranges = group_rows(facts.select(_RANGES), _get_finding)
    limit_ms = entry.pause_limit_ms + facts.config.clock_skew_ms
    for sends in sorted(_list_missing(facts, entry), key=str):
        # Candidates prove a loss only while they are more than may have been removed.
        if sends.send_count <= sends.excused_count or sends.cause == SendCause.PENDING:
            continue
        if sends.cause != SendCause.WAITING:
            yield _describe_loss(facts, entry, row, sends, ranges[_get_finding(sends)])
        elif row.copied_ms - (sends.first_ms or row.copied_ms) > limit_ms:
            yield _describe_stall(entry, row, sends)
    if row.after_source_count:
        yield _describe_stopped_source(entry, row)


def has_arrived(facts: Facts, entry: DeclaredApplication, finding: Finding) -> bool:
    """Whether this run has seen the records of all sends of an earlier loss."""
    return any(
        not sends.send_count and _name_instance(entry, sends) == finding.instance_names
        for sends in _list_missing(facts, entry)
    )


def has_left_source(facts: Facts, entry: DeclaredApplication, stall: Finding) -> bool:
    """Whether rows of an earlier stall have been deleted instead of sent."""
    return any(
        sends.cause == SendCause.LEFT_SOURCE
        and sends.send_count
        and (sends.last_ms or 0) >= (stall.first_timestamp_ms or 0)
        for sends in _list_missing(facts, entry)
    )


def _list_missing(facts: Facts, entry: DeclaredApplication) -> list[_MissingSends]:
    return [
        sends for sends in facts.select(_MISSING) if (sends.group_id, sends.output) == entry.key
    ]


def _name_instance(entry: DeclaredApplication, sends: _MissingSends) -> tuple[str, ...]:
    return tuple(SendInstance(entry.output_name, sends.cause, sends.origin, sends.topic or ""))


def _describe_loss(
    facts: Facts,
    entry: DeclaredApplication,
    row: Delivery,
    sends: _MissingSends,
    ranges: Sequence[_MissingRange],
) -> Finding:
    cause = SendCause(sends.cause)
    is_aborted = cause is SendCause.ABORTED
    spans = [
        AffectedRange.from_offsets(
            span.place_topic, span.place_partition, span.first_offset, span.last_offset, Effect.LOST
        )._replace(is_readable=None if is_aborted else False)
        for span in ranges
    ]
    aborts = _select_aborts(row, spans) if is_aborted else []
    sentences = [_CAUSES[cause]]
    if aborts:
        sentences.append(
            f"They are in {'; and in '.join(map(describe_abort, aborts[:_MAX_NAMED]))}."
        )
    if cause is SendCause.NOT_IN_LOG:
        sentences += _name_gaps(facts, entry, sends)
    sentences += _locate(entry, sends)
    sentences.append(_describe_comparison(entry, row))
    count = sends.send_count - sends.excused_count
    if sends.excused_count:
        sentences.insert(1, f"There are {sends.send_count:,} candidates.")
    is_lower_bound = bool(sends.excused_count) or cause is SendCause.LEFT_SOURCE
    amount = format_count(count, "send")
    if spans and count_offsets(spans) != count:
        spans = []  # A part of the offsets would pass for the whole loss.
        sentences.append("The table silver.missing_send has their offsets.")
    return Finding(
        label=Effect.LOST.value,
        title=f"{format_bound(amount, is_lower_bound).capitalize()} of producer {entry.name} "
        f"{plural(count, 'is', 'are')} not in "
        f"{sends.topic or entry.output_name}{_TITLE_ENDS.get(cause, '')}",
        explanation=" ".join(sentences),
        advice=send_advice.advise_on_loss(entry, cause, aborts),
        assumes=[_ASSUMPTIONS[cause]] if cause in _ASSUMPTIONS else [],
        refuted_by="a source with rows that were never meant for this topic",
        topic=sends.topic or entry.output_topics[0],
        group_id=entry.name,
        application=sanitise(entry.name),
        record_count=count,
        is_lower_bound=is_lower_bound or None,
        first_timestamp_ms=sends.first_ms,
        last_timestamp_ms=sends.last_ms,
        places=[
            Place(abort.topic, abort.partition, abort.first_offset, "first aborted record")
            for abort in aborts[:1]
        ],
        ranges=spans,
        instance_names=_name_instance(entry, sends),
    )


def _name_gaps(facts: Facts, entry: DeclaredApplication, sends: _MissingSends) -> Iterator[str]:
    """A gap is only a hint, because a send does not show its producer id or its sequence number."""
    topics = [sends.topic] if sends.topic else entry.output_topics
    gaps = sorted(
        (event.topic, event.partition, event.offset, event.producer_id)
        for event in facts.select(SEQUENCE_EVENTS)
        if event.topic in topics and event.kind in _GAP_KINDS
        if (event.timestamp_ms or ALWAYS) >= (sends.first_ms or 0) - entry.max_delay
    )
    names = [
        f"of producer id {producer_id} before offset {offset} of {topic}-{partition}"
        for topic, partition, offset, producer_id in gaps[:_MAX_NAMED]
    ]
    if names:
        yield f"They may be in a gap: the log lacks sequence numbers {', and '.join(names)}."


def _select_aborts(row: Delivery, spans: Sequence[AffectedRange]) -> list[AbortedOutput]:
    return [
        abort
        for abort in row.aborted_outputs or ()
        if any(
            (span.topic, span.partition) == (abort.topic, abort.partition)
            and span.first_offset <= abort.last_offset
            and abort.first_offset <= span.last_offset
            for span in spans
        )
    ]


def _locate(entry: DeclaredApplication, sends: _MissingSends) -> Iterator[str]:
    """Yields the sentences that say where the source has the sends."""
    assert entry.sent
    source = entry.sent.location.name
    if sends.first_ms and sends.last_ms:
        first, last = format_utc(sends.first_ms), format_utc(sends.last_ms)
        yield (
            f"Their time is {first}."
            if first == last
            else f"Their times go from {first} to {last}."
        )
    if sends.first_line and sends.first_line == sends.last_line:
        yield f"See line {sends.first_line} of {source}."
    elif sends.first_line:
        yield f"The first is in line {sends.first_line} of {source}, and the last in line {sends.last_line}."
    if sends.gone_count:
        yield f"An earlier run found them, and {source} no longer shows {sends.gone_count:,} of them."


def _describe_comparison(entry: DeclaredApplication, row: Delivery) -> str:
    assert entry.sent
    assert entry.by
    source = entry.sent.location.name
    if row.table_version is not None:
        source = f"version {row.table_version} of {source}"
    return (
        f"The audit compared {source} with {entry.output_name} by {entry.by.output}, and found "
        f"{format_count(row.arrived_count or 0, 'send')} there."
    )


def _describe_stall(entry: DeclaredApplication, row: Delivery, sends: _MissingSends) -> Finding:
    since_ms = sends.first_ms or 0
    count = sends.send_count
    sentences = [
        "The relay has stopped or is behind.",
        f"The oldest row has waited for {format_span(row.copied_ms - since_ms)} before the "
        f"copy, and max_pause is {format_span(entry.pause_limit_ms)}.",
        *_locate(entry, sends),
    ]
    return Finding(
        label=STALLED_NAME,
        title=f"{format_count(count, 'row')} of producer {entry.name} {plural(count, 'waits', 'wait')} to be sent to "
        f"{sends.topic or entry.output_name}",
        explanation=" ".join(sentences),
        advice=send_advice.advise_on_stall(),
        refuted_by="a declaration whose max_pause is shorter than the pause between two runs of the relay",
        topic=sends.topic or entry.output_topics[0],
        group_id=entry.name,
        application=sanitise(entry.name),
        record_count=count,
        first_timestamp_ms=since_ms,
        last_timestamp_ms=row.copied_ms,
        instance_names=_name_instance(entry, sends),
    )


def _describe_stopped_source(entry: DeclaredApplication, row: Delivery) -> Finding:
    """It has no count, so that an accepted one does not come back with each further record."""
    assert entry.sent
    source = entry.sent.location.name
    records = format_count(row.after_source_count or 0, "record")
    return Finding(
        label=STALLED_NAME,
        title=f"The source of producer {entry.name} has stopped, while {entry.output_name} went on",
        explanation=f"The newest row of {source} is from {format_utc(row.source_end_ms or 0)}. Since then, "
        f"{entry.output_name} has got {records} without a row, although each record before had one. So nothing shows "
        "whether the newer sends have arrived.",
        advice=Advice(Step(Assumption.IS_ONLY_WRITER.value.how_to_settle)),
        assumes=[Assumption.IS_ONLY_WRITER],
        topic=entry.output_topics[0],
        group_id=entry.name,
        application=sanitise(entry.name),
        first_timestamp_ms=row.source_end_ms,
        last_timestamp_ms=row.copied_ms,
        instance_names=tuple(SendInstance(entry.output_name, _STOPPED_SOURCE, "", "")),
    )


def find_surplus(
    entry: DeclaredApplication, row: Delivery, ranges: Sequence[AffectedRange]
) -> Iterator[Finding]:
    """Takes the producer's rows of `silver.delivery_range`, and yields the findings `repeated` and `aborted`."""
    for (effect, topic), spans in group_rows(ranges, attrgetter("effect", "topic")).items():
        count = sum(span.record_count or 0 for span in spans)
        records = format_count(count, "record")
        if effect is Effect.REPEATED:
            title = f"Producer {entry.name} repeated {records} in {topic}"
            meaning = "Each of these records has the id of another readable one."
        else:
            title = f"{topic} has {records} whose send has failed for producer {entry.name}"
            meaning = "Consumers can read these records, although the producer was told that they were not written."
        is_allowed = effect is Effect.REPEATED and entry.delivery == "at_least_once"
        first = spans[0]
        yield Finding(
            label=effect.value,
            severity=INFO if is_allowed else MAJOR,
            title=title,
            explanation=f"{meaning} {_describe_comparison(entry, row)}",
            advice=send_advice.advise_on_surplus(entry, effect),
            refuted_by="another producer that writes records with the same ids",
            topic=topic,
            group_id=entry.name,
            application=sanitise(entry.name),
            record_count=count,
            places=[Place(topic, first.partition, first.first_offset, f"first {effect} record")],
            ranges=spans,
            instance_names=(entry.output_name,),
        )
