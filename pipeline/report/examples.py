"""Chooses and orders the findings that people are shown, and names their places and evidence."""

from collections import Counter, defaultdict
from collections.abc import Iterable
from typing import NamedTuple

from pipeline.applications.by_count.classes import WITHOUT_PLUS_ONE
from pipeline.applications.by_id import delivery
from pipeline.applications.streams import streams_state
from pipeline.detect.markers.classes import FIRST_ENDED
from pipeline.gold.registry.detectors import get_detector, get_offset_topic
from pipeline.model.finding import INFO, PROVEN, Evidence, Finding, format_certainty
from pipeline.model.text import format_bound, format_count
from pipeline.replay.application import application_name
from pipeline.report.causes import find_effects, is_other_damage
from pipeline.report.urgency import Urgency, rate_urgency
from pipeline.report.words import Row
from schemas.gold import CURRENT, SEVERITIES

_SEEN_BEFORE = "seen before"


class Examples(NamedTuple):
    """The findings to show, and how many more there are of each code and class."""

    shown: list[Finding]
    left_out: dict[tuple[str, str], int]


def pick_examples(findings: Iterable[Finding], limit: int) -> Examples:
    """Returns the first `limit` findings of each code and class, in the order of `sort_findings`."""
    counts: Counter[tuple[str, str]] = Counter()
    shown = []
    for finding in sort_findings(findings):
        key = (finding.code, finding.label)
        counts[key] += 1
        if counts[key] <= limit:
            shown.append(finding)
    return Examples(shown, {key: count - limit for key, count in counts.items() if count > limit})


def sort_findings(findings: Iterable[Finding]) -> list[Finding]:
    """Puts new and open findings first, then sorts by severity, then puts causes before their effects.

    Among equals, what is urgent comes first.
    """
    unordered = list(findings)
    effects = find_effects(unordered)
    urgent_ids = {
        effects.get(finding.finding_id, finding.finding_id)
        for finding in unordered
        if rate_urgency(finding) is not Urgency.NONE and finding.status in CURRENT
    }

    def rank(finding: Finding) -> tuple[bool, int, bool, bool]:
        return (
            finding.status not in CURRENT,
            SEVERITIES.index(finding.severity),
            finding.finding_id in effects,
            finding.finding_id not in urgent_ids,
        )

    return sorted(unordered, key=rank)


def group_by_cause(findings: list[Finding]) -> list[tuple[Finding, list[Finding]]]:
    """Returns each cause with its consequences, in the given order.

    A consequence that is more severe than its cause is an entry of its own, so that it is not overlooked. So is other
    damage at the same change of leader, which has its own advice.
    """
    cause_ids = find_effects(findings)
    rank = {finding.finding_id: SEVERITIES.index(finding.severity) for finding in findings}
    by_id = {finding.finding_id: finding for finding in findings}
    causes = []
    consequences = defaultdict(list)
    for finding in findings:
        cause_id = cause_ids.get(finding.finding_id)
        if (
            cause_id is None
            or rank[cause_id] > rank[finding.finding_id]
            or is_other_damage(finding, by_id[cause_id])
        ):
            causes.append(finding)
        else:
            consequences[cause_id].append(finding)
    return [(cause, consequences.pop(cause.finding_id, [])) for cause in causes]


def format_reference(finding: Finding) -> str:
    """Returns the code, class and place of a finding."""
    return f"{finding.code}/{finding.label} {format_location(finding)}".rstrip()


def covers(finding: Finding, topic: str, partition: int, offset: int) -> bool:
    """Whether a finding is about this offset of a partition."""
    first = finding.first_offset
    last = finding.last_offset
    if (finding.topic, finding.partition) != (topic, partition) or first is None:
        return False
    start = next((item.offset or 0 for item in finding.evidence if item.what == FIRST_ENDED), first)
    return get_offset_topic(finding) == topic and start <= offset <= (last or first)


def format_group(finding: Finding) -> str:
    """A path may be the checkpoint of a Spark job, so it is not called a group."""
    name = str(finding.group_id)
    if delivery.is_about_producer(finding):
        return f"producer {name}"
    return name if "/" in name else f"group {name}"


def format_location(finding: Finding) -> str:
    """Returns as much of `topic-partition offset N` as applies. An offset of another topic is marked as such.

    A finding about an application is placed by its group and partition.
    """
    place = finding.topic if finding.partition is None else finding.partition_name
    parts = [] if finding.topic is None else [str(place)]
    if get_detector(finding.code).is_about_applications:
        return " on ".join([format_group(finding), *parts])
    if finding.first_offset is not None:
        topic = get_offset_topic(finding)
        offset = f"offset {finding.first_offset}"
        parts.append(offset if topic == finding.topic else f"({topic} {offset})")
    return " ".join(parts)


def format_state(finding: Finding) -> str:
    """Returns the certainty and status of a finding.

    Two values are put in other words: `open` would seem to describe a transaction, and `proven` would make
    background information look like a fault.
    """
    is_note = finding.severity == INFO and finding.certainty == PROVEN
    certainty = "for information" if is_note else format_certainty(finding.certainty)
    return f"{certainty}, {_SEEN_BEFORE if finding.status == 'open' else finding.status}"


def list_affected(finding: Finding) -> list[str]:
    """Returns how many records a finding affects, if it affects any. In a store, these are keys."""
    unit = "key" if finding.code == streams_state.CODE else "record"
    if finding.is_of(WITHOUT_PLUS_ONE):  # Its title does not say what happened to the records.
        unit = "repeated record"
    if not finding.record_count:
        return []
    return [format_bound(format_count(finding.record_count, unit), finding.is_lower_bound)]


def name_application(finding: Finding, pattern: str | None) -> str:
    """Returns the application of the transactional id, if any. `pattern` is `health.application_pattern`."""
    return finding.application or application_name(
        finding.transactional_id or "", pattern, marks_guess=True
    )


def list_fields(finding: Finding, pattern: str | None) -> Row:
    """Returns the ids, offsets and application of a finding, as far as it has them."""
    names = ["finding_id", "status", "producer_id", "producer_epoch", "transactional_id"]
    names += ["group_id", "first_offset", "last_offset", "leader_change_offset"]
    names += ["record_outcome", "record_count", "extent", "end_reason"]
    fields = {name: finding.get_column(name) for name in names}
    if finding.is_lower_bound:
        fields["record_count"] = f"at least {finding.record_count}"
    if finding.status == "open":
        fields["status"] = f"open (the finding was {_SEEN_BEFORE})"
    if finding.proven_by:
        fields["proven_by"] = (
            f"run {finding.proven_by} (the texts and the evidence are from that run)"
        )
    fields["application"] = name_application(finding, pattern) or None
    return {name: value for name, value in fields.items() if value is not None}


def format_evidence(evidence: Evidence) -> str:
    """Returns one line with the offset, what is there, and its broker, file and byte."""
    broker = "" if evidence.broker is None else f"broker {evidence.broker}, "
    file = evidence.file or "no position in a file"
    position = (
        "" if evidence.position is None or not evidence.file else f" at byte {evidence.position}"
    )
    offset = "" if evidence.offset is None else f"offset {evidence.offset}: "
    return f"{offset}{evidence.what} ({broker}{file}{position})"
