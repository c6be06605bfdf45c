"""Says what a declared producer was told about the send with an id, and whether its topic has that send."""

from collections.abc import Iterator, Sequence

from pipeline.answers.answer import Fact, Word
from pipeline.applications.by_id.delivery import LOST, STALLED
from pipeline.applications.by_id.read.sends.sources import SendOutcome
from pipeline.applications.by_id.report.send_findings import SendInstance
from pipeline.model.delivery import Delivery
from pipeline.model.finding import PROVEN, Finding
from pipeline.model.text import format_count, format_utc
from pipeline.repair.sends import read_instance
from pipeline.repair.trace.logs import FoundRecord, select_committed, select_unknown
from pipeline.repair.trace.places import describe_uncommitted, has_gaps
from pipeline.repair.trace.search import Sightings, Sources
from pipeline.repair.trace.sent_rows import Send, SourceRows
from pipeline.replay.next_marker import OPEN, UNKNOWN
from pipeline.report.words import MAX_NAMED, Row, join_some
from pipeline.settings.applications import DeclaredApplication
from schemas.gold import Effect
from schemas.sends import MISSING_SEND, SendCause

_ANSWERS = {
    SendOutcome.ACKNOWLEDGED: "was acknowledged",
    SendOutcome.FAILED: "has failed",
    SendOutcome.UNKNOWN: "got no answer",
}


def describe_sends(sightings: Sightings, entry: DeclaredApplication) -> Iterator[Fact]:
    """Yields a line for each row of a producer's source."""
    if entry.sent is None or sightings.sent[entry.key].problem:
        return
    source = sightings.sent[entry.key]
    name = entry.sent.location.name
    if not source.sends:
        yield Fact("Sent", f"Producer {entry.name} has no send with this id in {name}.", "not_sent")
    for send in source.sends[:MAX_NAMED]:
        text = (
            f"Producer {entry.name} has it in {f'line {send.line} of ' if send.line else ''}{name}"
        )
        if send.sent_ms is not None:
            time = format_utc(send.sent_ms)
            text += f", with the time {time if source.has_time_zone else time.removesuffix('Z')}"
        if send.offset is not None:
            text += f". The broker answered with {send.topic}-{send.partition}@{send.offset}"
        if "outcome" in entry.sent.columns and send.outcome in _ANSWERS:
            text += f". The send {_ANSWERS[SendOutcome(send.outcome)]}"
        yield Fact("Sent", f"{text}.", "sent")
    if rest := source.sends[MAX_NAMED:]:
        yield Fact("Sent", f"{name} has {format_count(len(rest), 'more row')} with this id.")


def judge_producer(
    sources: Sources, sightings: Sightings, entry: DeclaredApplication, findings: Sequence[Finding]
) -> Iterator[Fact]:
    """`findings` are those that name this producer."""
    assert entry.by
    source = sightings.sent[entry.key]
    records = sightings.list_records(entry.output_topics, entry.by.output)
    outcomes = {send.outcome for send in source.sends}
    if source.problem:
        text = f"It is not known whether {entry.name} has sent it: {source.problem}."
        yield Fact(Word.UNKNOWN, text, "no_source")
    if committed := select_committed(records):
        if faults := list(_cite_surplus(entry, committed, findings)):
            yield from faults
        elif unknown := select_unknown(records):
            yield describe_uncommitted(unknown)
        elif outcomes or not _has_other_sender(sources, sightings, entry):
            yield _judge_present(entry, source, committed)
    elif any(record.outcome in (OPEN, UNKNOWN) for record in records):
        yield describe_uncommitted(records)
    elif SendOutcome.ACKNOWLEDGED in outcomes:
        yield _judge_missing(sources, sightings, entry, findings)
    elif outcomes:
        yield _judge_unacknowledged(sources, sightings, entry)
    elif records:
        yield from list(_cite_aborted(entry, records, findings)) or [describe_uncommitted(records)]


def _has_other_sender(sources: Sources, sightings: Sightings, entry: DeclaredApplication) -> bool:
    """Whether another producer of the same topic has a send with this id."""
    return any(
        sightings.sent[other.key].sends
        for other in sources.declarations
        if other.producer and set(other.output_topics) & set(entry.output_topics)
    )


def _cite_surplus(
    entry: DeclaredApplication, committed: Sequence[FoundRecord], findings: Sequence[Finding]
) -> Iterator[Fact]:
    places = join_some(list(map(str, committed)))
    for finding in findings:
        effects = {
            span.effect
            for span in finding.ranges
            if span.is_exact and span.is_readable is not False
            if any(record.is_in(span) for record in committed)
        }
        if Effect.REPEATED in effects:
            yield _cite(
                Word.REPEATED, f"Producer {entry.name} has repeated it, at {places}.", finding
            )
        elif Effect.CHANGED in effects:
            yield _cite(Word.CHANGED, f"Its record at {places} differs from its row.", finding)
        elif Effect.ABORTED in effects:
            yield _cite(Word.WARNING, _describe_failed(entry, places), finding)


def _describe_failed(entry: DeclaredApplication, places: str) -> str:
    return f"It is readable at {places}, although its send has failed for {entry.name}."


def _cite_aborted(
    entry: DeclaredApplication, records: Sequence[FoundRecord], findings: Sequence[Finding]
) -> Iterator[Fact]:
    """An aborted record still shows the id of a lost send after the outbox has deleted its row."""
    for finding in findings:
        spans = (span for span in finding.ranges if span.is_readable is not False)
        if finding.is_of(LOST) and any(record.is_in(span) for span in spans for record in records):
            yield _cite(Word.LOST, _describe_loss(entry), finding)


def _cite(word: Word, text: str, finding: Finding) -> Fact:
    text = f"{text} Finding {finding.finding_id[:12]}: {finding.title.rstrip('.')}."
    if finding.certainty != PROVEN:
        word, text = Word.UNKNOWN, f"{text} That finding is not proven."
    return Fact(word, text, finding.label, finding.finding_id)


def _describe_loss(entry: DeclaredApplication) -> str:
    return f"It is a send of producer {entry.name}, but {entry.output_name} has no committed record of it."


def _judge_present(
    entry: DeclaredApplication, source: SourceRows, committed: Sequence[FoundRecord]
) -> Fact:
    places = join_some(list(map(str, committed)))
    outcomes = {send.outcome for send in source.sends}
    if committed[1:]:
        text = (
            f"It is at {places}, but the audit has no finding about a repeat of {entry.name} there."
        )
        return Fact(Word.WARNING, text, "surplus")
    if outcomes == {SendOutcome.FAILED}:
        return Fact(Word.WARNING, _describe_failed(entry, places), "failed")
    if not outcomes:
        return Fact(Word.ARRIVED, f"It is at {places}.")
    text = f"The send of producer {entry.name} is at {places}."
    if SendOutcome.ACKNOWLEDGED not in outcomes:
        text += " It was not acknowledged, but sending it again would repeat it."
    return Fact(Word.ARRIVED, text)


def _judge_unacknowledged(
    sources: Sources, sightings: Sightings, entry: DeclaredApplication
) -> Fact:
    text = (
        f"Producer {entry.name} got no acknowledgement for it, and {entry.output_name} has no committed record of "
        "it."
    )
    source = sightings.sent[entry.key]
    if any(send.outcome not in _ANSWERS for send in source.sends):
        text = f"The outcome of its row is none of {', '.join(_ANSWERS)}, and {entry.output_name} does not have it."
        return Fact(Word.UNKNOWN, text, "no_outcome")
    unanswered = [send for send in source.sends if send.outcome == SendOutcome.UNKNOWN]
    if unanswered and has_gaps(sources, sightings, entry.output_topics):
        return Fact(Word.UNKNOWN, f"{text} But not all records could be searched.", "gaps")
    delivery = _find_delivery(sources, entry)
    is_settled = (
        source.has_time_zone
        and delivery is not None
        and all(
            send.sent_ms and send.sent_ms <= delivery.copied_ms - entry.max_delay
            for send in unanswered
        )
    )
    if unanswered and not is_settled:
        return Fact(
            Word.UNKNOWN, f"{text} But it may have arrived after the logs were read.", "not_due"
        )
    return Fact(Word.UNSENT, text)


def _find_delivery(sources: Sources, entry: DeclaredApplication) -> Delivery | None:
    rows = (row for row in sources.copy.deliveries if (row.group_id, row.output) == entry.key)
    return next(rows, None)


def _judge_missing(
    sources: Sources, sightings: Sightings, entry: DeclaredApplication, findings: Sequence[Finding]
) -> Fact:
    source = sightings.sent[entry.key]
    sends = [send for send in source.sends if send.outcome == SendOutcome.ACKNOWLEDGED]
    text = _describe_loss(entry)
    delivery = _find_delivery(sources, entry)
    is_waiting = False
    for send, missing in _find_missing(sources, entry, sends):
        is_waiting |= missing["cause"] == SendCause.WAITING
        finding = _find_finding(sources, missing, findings)
        if finding is None:
            continue
        if finding.is_of(STALLED):
            return _cite(Word.WARNING, text, finding)
        if missing["excused_count"]:
            doubt = "It is only a candidate, because retention or compaction may have removed it."
            return _cite(Word.UNKNOWN, f"{text} {doubt}", finding)
        # Another send with the same time and place may have arrived, and been removed since.
        is_shared = missing["other_count"] and has_gaps(sources, sightings, entry.output_topics)
        if is_shared or not _was_audited(send, source, missing, delivery):
            doubt = (
                "The output stores no ids, so this may be another send than those of the finding."
            )
            return _cite(Word.UNKNOWN, f"{text} {doubt}", finding)
        return _cite(Word.LOST, text, finding)
    if delivery is None or delivery.obstacle_text:
        reason = (
            f": {delivery.obstacle_text.rstrip('.')}" if delivery and delivery.obstacle_text else ""
        )
        text += f" The audit could not fully check {entry.name}{reason}."
        return Fact(Word.UNKNOWN, text, "obstacle")
    if is_waiting:
        return Fact(Word.PENDING, f"{text} When the audit ran, its relay had not yet reached it.")
    due_ms = delivery.copied_ms - entry.max_delay
    reason = "It may not have been due, or be older than the topic, or newer than the audit."
    if has_gaps(sources, sightings, entry.output_topics):
        reason = "Not all records could be searched, so it may have arrived."
    elif source.has_time_zone and all((send.sent_ms or 0) > due_ms for send in sends):
        return Fact(Word.PENDING, f"{text} When the audit ran, it was not yet due.")
    return Fact(Word.UNKNOWN, f"{text} The audit reports no loss. {reason}", "no_finding")


def _find_finding(sources: Sources, missing: Row, findings: Sequence[Finding]) -> Finding | None:
    """Returns the finding that counts a row of `silver.missing_send`."""
    instance = SendInstance(
        missing["output"], missing["cause"], missing["origin"], missing["topic"] or ""
    )
    about_sends = (finding for finding in findings if finding.is_of(LOST, STALLED))
    return next(
        (row for row in about_sends if read_instance(sources.tables, row) == instance), None
    )


def _find_missing(
    sources: Sources, entry: DeclaredApplication, sends: Sequence[Send]
) -> Iterator[tuple[Send, Row]]:
    """Yields the rows of `silver.missing_send` that have the time and the place of a send."""
    for send in sends[:MAX_NAMED]:
        locator = {
            name: getattr(send, name) for name in ("sent_ms", "topic", "partition", "offset")
        }
        only = {name: [value] for name, value in locator.items() if value is not None}
        only |= {"group_id": [entry.name], "output": [entry.output_name]}
        for row in sources.tables.read(MISSING_SEND, only=only).to_pylist():
            if row["send_count"] and locator.items() <= row.items():
                yield send, row


def _was_audited(send: Send, source: SourceRows, missing: Row, delivery: Delivery | None) -> bool:
    """Without a time and an offset, a row that was added since the audit looks like a lost one."""
    if send.sent_ms is not None or send.offset is not None:
        return True
    if send.line is not None:
        return bool(
            missing["first_line"] and missing["first_line"] <= send.line <= missing["last_line"]
        )
    return (
        delivery is not None
        and source.version is not None
        and source.version == delivery.table_version
    )
