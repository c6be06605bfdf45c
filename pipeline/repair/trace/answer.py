"""Says what each declared application did with an id. The worst result comes first, and then the places."""

from collections.abc import Iterator, Sequence

from pipeline.answers.answer import Fact, SubjectAnswer, Word
from pipeline.answers.questions import advise_on_finding
from pipeline.applications.by_id.delivery import LOST
from pipeline.model.finding import Finding
from pipeline.model.text import sanitise
from pipeline.repair.trace.logs import EventKey, format_id
from pipeline.repair.trace.pipelines import judge_pipeline
from pipeline.repair.trace.places import describe_topic, has_gaps, list_gaps
from pipeline.repair.trace.producers import describe_sends, judge_producer
from pipeline.repair.trace.search import Sightings, Sources
from pipeline.repair.trace.trail import MAX_IDS, Lead, Trail
from pipeline.report.words import join_some
from pipeline.settings.applications import DeclaredApplication
from schemas.gold import Effect

_ORDER = (
    Word.LOST,
    Word.REPEATED,
    Word.CHANGED,
    Word.REMOVED,
    Word.WARNING,
    Word.UNKNOWN,
    Word.UNSENT,
    Word.ABORTED,
    Word.OPEN,
    Word.PENDING,
    Word.ARRIVED,
    Word.CLEAR,
)


def answer_id(sources: Sources, trail: Trail, findings: Sequence[Finding]) -> list[SubjectAnswer]:
    """`findings` are the current ones of `delivery`, with their ranges."""
    entries = _sort_by_flow(sources)
    results: list[Fact] = []
    places: list[Fact] = []
    for event_key, sightings in trail.sightings.items():
        involved = []
        for entry in entries:
            if facts := _judge(sources, trail, Lead(event_key, entry), findings):
                involved.append(entry)
                results += facts
        if not trail.leads:
            places += _describe_places(sources, sightings, involved or entries)
            places += _describe_others(sources, sightings, involved or entries)
        elif own_places := list(_describe_places(sources, sightings, involved)):
            places += [Fact("Id", _format_key(event_key), "id"), *own_places]
    if trail.unfollowed:
        text = (
            f"It leads to more than {MAX_IDS} other ids, and these were not followed: "
            f"{join_some(list(map(_format_key, trail.unfollowed)))}. Trace them one by one."
        )
        results.append(Fact(Word.UNKNOWN, text, "unfollowed"))
    cited_ids = {fact.finding_id for fact in results}
    places = [fact for fact in places if not fact.finding_id or fact.finding_id not in cited_ids]
    results += _warn_of_other_findings(places)
    results.sort(key=lambda fact: _ORDER.index(fact.label))
    lead = SubjectAnswer(
        list(dict.fromkeys(results)) or [_describe_absence(sources, trail, findings)]
    )
    lead.add(advise_on_finding(fact.finding_id) for fact in results if fact.finding_id)
    return list(filter(None, [lead, SubjectAnswer(places)]))


def _format_key(event_key: EventKey) -> str:
    return format_id(event_key).replace("\t", " ")


def _judge(sources: Sources, trail: Trail, lead: Lead, findings: Sequence[Finding]) -> list[Fact]:
    """Returns nothing for an application that has no sign of the id, or to which nothing has led."""
    event_key, entry = lead
    sightings = trail.sightings[event_key]
    is_start = sightings is trail.start
    if not is_start and lead not in trail.leads:
        return []
    own_findings = [finding for finding in findings if finding.group_id == sanitise(entry.name)]
    if entry.producer:
        facts = judge_producer(sources, sightings, entry, own_findings)
    else:
        has_other_id = is_start and any(other.entry == entry for other in trail.leads)
        facts = judge_pipeline(sources, sightings, entry, own_findings, has_other_id=has_other_id)
    prefix = "" if is_start else f"Id {_format_key(event_key)}: "
    return [fact._replace(text=prefix + fact.text) for fact in facts]


def _describe_places(
    sources: Sources, sightings: Sightings, entries: Sequence[DeclaredApplication]
) -> Iterator[Fact]:
    """Describes the sources and topics of these applications, and the topics that have the id."""
    for entry in entries:
        yield from describe_sends(sightings, entry)
    for topic in _list_topics(sources, sightings, entries):
        yield from describe_topic(sources, sightings, topic)


def _list_topics(
    sources: Sources, sightings: Sightings, entries: Sequence[DeclaredApplication]
) -> list[str]:
    own_topics = (
        topic
        for entry in entries
        for topic in (*sources.list_inputs(entry), *entry.output_topics, *entry.dead_letters)
    )
    return list(dict.fromkeys([*own_topics, *(log.topic for log in sightings.logs if log.records)]))


def _describe_others(
    sources: Sources, sightings: Sightings, entries: Sequence[DeclaredApplication]
) -> Iterator[Fact]:
    """Names the places that `_describe_places` leaves out."""
    topics = _list_topics(sources, sightings, entries)
    keys = {entry.key for entry in entries}
    gaps = {
        topic: list_gaps(sources, sightings, topic)
        for topic in sources.identities
        if topic not in topics
    }
    others = [topic for topic in gaps if not gaps[topic]]
    others += [
        key[1] for key, rows in sightings.tables.items() if key not in keys and not rows.problem
    ]
    others += [
        f"the sends of {key[0]}"
        for key, source in sightings.sent.items()
        if key not in keys and not source.sends and not source.problem
    ]
    if others:
        text = f"These were searched too, and do not have it: {join_some(list(dict.fromkeys(others)), '; ')}."
        yield Fact("Elsewhere", text, "elsewhere")
    if partly_searched := [topic for topic in gaps if gaps[topic]]:
        text = f"These could not be searched in full, so they may have had it: {join_some(partly_searched, '; ')}."
        yield Fact("Elsewhere", " ".join([text, *gaps[partly_searched[0]]]), "partly_searched")


def _sort_by_flow(sources: Sources) -> list[DeclaredApplication]:
    """Puts each application after those that write its input. In a cycle, the declared order decides."""
    waiting = list(sources.declarations)
    ordered = []
    while waiting:
        written = {topic for entry in waiting for topic in entry.output_topics}
        ready = (entry for entry in waiting if written.isdisjoint(sources.list_inputs(entry)))
        ordered.append(next(ready, waiting[0]))
        waiting.remove(ordered[-1])
    return ordered


def _warn_of_other_findings(places: Sequence[Fact]) -> list[Fact]:
    """An application without a declaration may have skipped or repeated the record too."""
    by_id = {fact.finding_id: fact for fact in places if fact.kind in tuple(Effect)}
    return [fact._replace(label=Word.WARNING) for fact in by_id.values()]


def _list_searched(sources: Sources, trail: Trail) -> list[str]:
    places = [*trail.field_rows.places]
    places += [
        f"{field} of {log.topic}" for log in trail.start.logs for field in sorted(log.fields)
    ]
    for entry in sources.declarations:
        if entry.by:
            column = entry.by.input if entry.producer else entry.by.output
            places += [f"the column {column} of {location.name}" for location in entry.locations]
    places += [f"{' or '.join(own)} of {topic}" for topic, own in sources.identities.items()]
    return list(dict.fromkeys(places))


def _describe_absence(sources: Sources, trail: Trail, findings: Sequence[Finding]) -> Fact:
    sightings = trail.start
    text = f"This id was not found in {join_some(_list_searched(sources, trail), '; ')}."
    if any(log.records for log in sightings.logs):
        text = "No declared application has a committed record with this id."
    doubts = []
    if has_gaps(sources, sightings, sources.identities):
        doubts.append("Not all records could be searched.")
    producers = {sanitise(entry.name) for entry in sources.declarations if entry.producer}
    with_losses = producers.intersection(row.group_id for row in findings if row.is_of(LOST))
    if with_losses:
        doubts.append(
            f"Sends of {join_some(sorted(with_losses))} were lost, and a source may no longer have their rows."
        )
    advice = "Check its spelling. To look in another field or column, name that with --field."
    if not producers:
        advice += " Only the producer's own record shows whether it was sent."
    return Fact(Word.UNKNOWN if doubts else Word.ABSENT, " ".join([text, *doubts, advice]))
