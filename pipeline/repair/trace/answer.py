"""Says what each declared application did with an id. The worst result comes first, and then the places."""

from collections.abc import Iterator, Sequence

from pipeline.answers.answer import Fact, SubjectAnswer, Word
from pipeline.answers.questions import advise_on_finding
from pipeline.applications.by_id.delivery import LOST
from pipeline.model.finding import Finding
from pipeline.model.text import sanitise
from pipeline.repair.trace.pipelines import judge_pipeline
from pipeline.repair.trace.places import describe_topic, has_gaps, list_gaps
from pipeline.repair.trace.producers import describe_sends, judge_producer
from pipeline.repair.trace.search import Sightings, Sources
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


def answer_id(
    sources: Sources, sightings: Sightings, findings: Sequence[Finding]
) -> list[SubjectAnswer]:
    """`findings` are the current ones of `delivery`, with their ranges."""
    entries = _sort_by_flow(sources)
    by_entry = {entry.key: _judge(sources, sightings, entry, findings) for entry in entries}
    results = [fact for facts in by_entry.values() for fact in facts]
    involved = [entry for entry in entries if by_entry[entry.key]]
    places = list(_describe_places(sources, sightings, involved or entries))
    cited_ids = {fact.finding_id for fact in results}
    places = [fact for fact in places if not fact.finding_id or fact.finding_id not in cited_ids]
    results += _warn_of_other_findings(places)
    results.sort(key=lambda fact: _ORDER.index(fact.label))
    lead = SubjectAnswer(
        list(dict.fromkeys(results)) or [_describe_absence(sources, sightings, findings)]
    )
    lead.add(advise_on_finding(fact.finding_id) for fact in results if fact.finding_id)
    return list(filter(None, [lead, SubjectAnswer(places)]))


def _judge(
    sources: Sources, sightings: Sightings, entry: DeclaredApplication, findings: Sequence[Finding]
) -> list[Fact]:
    """Returns nothing for an application that has no sign of the id."""
    judge = judge_producer if entry.producer else judge_pipeline
    own_findings = [finding for finding in findings if finding.group_id == sanitise(entry.name)]
    return list(judge(sources, sightings, entry, own_findings))


def _describe_places(
    sources: Sources, sightings: Sightings, entries: Sequence[DeclaredApplication]
) -> Iterator[Fact]:
    """Describes the sources and topics of these applications. All other places are only named."""
    own_topics = (
        topic
        for entry in entries
        for topic in (*sources.list_inputs(entry), *entry.output_topics, *entry.dead_letters)
    )
    topics = dict.fromkeys([*own_topics, *(log.topic for log in sightings.logs if log.records)])
    for entry in entries:
        yield from describe_sends(sightings, entry)
    for topic in topics:
        yield from describe_topic(sources, sightings, topic)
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


def _describe_absence(sources: Sources, sightings: Sightings, findings: Sequence[Finding]) -> Fact:
    text = "No declared topic, table or file has this id."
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
    advice = "Check its spelling, and the field in which it was looked for."
    if not producers:
        advice += " Only the producer's own record shows whether it was sent."
    return Fact(Word.UNKNOWN if doubts else Word.ABSENT, " ".join([text, *doubts, advice]))
