"""Decides which findings fail a run, by thresholds and suppressions.

`pipeline/run/verdict/conclusion.py` combines that with the doubts of the run, which gives the verdict.

Tests: `tests/gate/test_accept.py`, `tests/settings/test_suppressions.py`, `tests/gate/test_unproven_verdicts.py`.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from types import MappingProxyType
from typing import Literal

from pipeline.gold.findings import measure_extent
from pipeline.gold.registry.detectors import get_class
from pipeline.gold.registry.pages import describe_unknown_class
from pipeline.model.finding import Finding
from pipeline.model.grouping import group_rows
from pipeline.model.summary import GrownFinding, SuppressionUsage
from pipeline.model.text import sanitise
from pipeline.settings.patterns import find_unmatched, fits, suggest
from pipeline.settings.sections import Gate
from pipeline.settings.suppressions import SHORT_ID_LENGTH, Suppression
from schemas.gold import CERTAINTIES, CURRENT, SEVERITIES


def is_failing(finding: Finding, gate: Gate) -> bool:
    """Whether a finding is new or open, and at or above the thresholds that hold for it."""
    if finding.status not in CURRENT:
        return False
    severity, certainty = find_thresholds(finding, gate)
    return (
        severity != "none"
        and SEVERITIES.index(finding.severity) <= SEVERITIES.index(severity)
        and CERTAINTIES.index(finding.certainty) <= CERTAINTIES.index(certainty)
    )


def find_thresholds(finding: Finding, gate: Gate) -> tuple[str, str]:
    """Returns the lowest severity and certainty at which a finding fails. The severity `none` never fails."""
    for rule in gate.rules:
        has_topic = rule.topic is None or (
            finding.topic is not None and fits(finding.topic, rule.topic)
        )
        if has_topic and fits(finding.code, rule.code):
            return rule.severity or gate.severity, rule.certainty or gate.certainty
    return gate.severity, gate.certainty


def can_fail(code: str, topic: str | None, gate: Gate) -> bool:
    """Whether a proven critical finding of a detector would fail in a topic. None means in any topic."""
    for rule in gate.rules:
        if fits(code, rule.code):
            fails = rule.severity != "none"
            if rule.topic is None or (fails if topic is None else fits(topic, rule.topic)):
                return fails
    return True


def find_idle_rules(gate: Gate, topics: Collection[str]) -> list[str]:
    """Describes the rules whose topics are not in the run."""
    return [
        f"rule for {sanitise(unmatched)} matches no topic"
        for rule in gate.rules
        if rule.topic is not None and (unmatched := find_unmatched(rule.topic, topics)) is not None
    ]


def find_extent(finding: Finding) -> int | None:
    """Returns the size at which the scope `findings` accepts a finding. Early releases did not store it."""
    return measure_extent(finding) if finding.extent is None else finding.extent


def is_accepted_by(entry: Suppression, finding: Finding) -> bool:
    """Whether an entry matches a finding, or the class that a proof would give it. The entry may have expired."""
    declared = get_class(finding)
    forms = [finding]
    if declared.gate.name_if_proven:
        forms.append(replace(finding, label=declared.gate.name_if_proven))
    return (
        any(entry.is_about(form, shows_unread_input=declared.shows_unread_input) for form in forms)
        and not _exceeds_max_extent(entry, finding)
        and not _exceeds_listed_extent(entry, finding)
    )


def _exceeds_max_extent(entry: Suppression, finding: Finding) -> bool:
    limit = entry.max_extent
    return limit is not None and (finding.extent is None or finding.extent > limit)


def _exceeds_listed_extent(entry: Suppression, finding: Finding) -> bool:
    """A size that has become known, or unknown, is not the one that was accepted."""
    if entry.scope.findings is None:
        return False
    limit = entry.scope.findings[finding.finding_id[:SHORT_ID_LENGTH]]
    extent = find_extent(finding)
    return extent != limit if extent is None or limit is None else extent > limit


def _list_candidates(
    findings: Sequence[Finding], suppressions: Sequence[Suppression]
) -> Iterator[Sequence[Finding]]:
    """Yields for each entry the findings that it can match. Ids are looked up, because both lists can be long."""
    by_id = group_rows(findings, lambda finding: finding.finding_id[:SHORT_ID_LENGTH])
    for entry in suppressions:
        if entry.scope.findings is not None:
            yield [finding for short_id in entry.scope.findings for finding in by_id[short_id]]
        elif entry.scope.finding_id is not None:
            yield by_id[entry.scope.finding_id[:SHORT_ID_LENGTH]]
        else:
            yield findings


def suppress(
    findings: Sequence[Finding],
    suppressions: Sequence[Suppression],
    now_ms: int | None,
    causes: Mapping[str, str] = MappingProxyType({}),
) -> tuple[list[Finding], list[SuppressionUsage]]:
    """Gives new and open findings the status `suppressed` if an entry matches them or their cause.

    `causes` maps the id of a consequence to that of its cause. A consequence that is more severe is not suppressed.
    An entry with the scope `findings` covers no consequence, because that could be further damage.

    Returns:
        The findings in the same order, and the usage of each entry.
    """
    by_id = {finding.finding_id: finding for finding in findings}
    candidates = list(_list_candidates(findings, suppressions))
    statuses = (*CURRENT, "not_seen")
    matches = [
        [row.finding_id for row in rows if row.status in statuses and is_accepted_by(entry, row)]
        for entry, rows in zip(suppressions, candidates, strict=True)
    ]
    entry_by_id: dict[str, int] = {}
    entry_by_cause: dict[str, int] = {}
    for number, entry in enumerate(suppressions):
        for finding_id in () if entry.is_expired(now_ms) else matches[number]:
            entry_by_id.setdefault(finding_id, number)
            if entry.scope.findings is None:
                entry_by_cause.setdefault(finding_id, number)

    def find_entry(finding: Finding) -> int | None:
        if finding.finding_id in entry_by_id:
            return entry_by_id[finding.finding_id]
        severity = SEVERITIES.index(finding.severity)
        cause_id = causes.get(finding.finding_id)
        while cause_id is not None and SEVERITIES.index(by_id[cause_id].severity) <= severity:
            if cause_id in entry_by_cause:
                return entry_by_cause[cause_id]
            cause_id = causes.get(cause_id)
        return None

    numbers = list(map(find_entry, findings))
    counts = Counter(numbers)
    judged = [
        replace(finding, status="suppressed")
        if number is not None and finding.status in CURRENT
        else finding
        for finding, number in zip(findings, numbers, strict=True)
    ]
    usage = [
        _describe_usage(
            entry, candidates[number], now_ms, counts[number], has_match=bool(matches[number])
        )
        for number, entry in enumerate(suppressions)
    ]
    # A finding that an entry matches has not grown, even if that entry has expired.
    open_ids = {row.finding_id for row in judged if row.status in CURRENT}.difference(*matches)
    for entry, rows, entry_usage in zip(suppressions, candidates, usage, strict=True):
        if grown := list(_list_grown(entry, (row for row in rows if row.finding_id in open_ids))):
            entry_usage["grown"] = grown
    return judged, usage


def _list_grown(entry: Suppression, findings: Iterable[Finding]) -> Iterator[GrownFinding]:
    """An expired entry counts too, because it still shows what somebody has dealt with."""
    if entry.scope.findings is None:
        return
    for finding in filter(entry.is_about, findings):
        short_id = finding.finding_id[:SHORT_ID_LENGTH]
        accepted, extent = entry.scope.findings[short_id], find_extent(finding)
        if accepted is not None and extent is not None and extent > accepted:
            yield {"finding_id": short_id, "accepted_extent": accepted, "extent": extent}


def _describe_usage(
    entry: Suppression,
    findings: Sequence[Finding],
    now_ms: int | None,
    count: int,
    *,
    has_match: bool,
) -> SuppressionUsage:
    """`count` is the number of findings that the entry accepts. An earlier entry may have taken all its matches."""
    state: Literal["expired", "used", "shadowed", "unused"]
    if entry.is_expired(now_ms):
        state = "expired"
    elif count:
        state = "used"
    elif has_match:
        state = "shadowed"
    else:
        state = "unused"
    return {
        "code": sanitise(entry.code),
        "line": entry.line,
        "state": state,
        "count": count,
        "hint": "" if has_match else _explain_unused(entry, findings),
        "reason": sanitise(entry.reason),
        "owner": sanitise(entry.owner),
        "expires": f"{datetime.fromtimestamp(entry.expires_ms / 1000 - 1, UTC):%Y-%m-%d}",
    }


def _explain_unused(suppression: Suppression, findings: Iterable[Finding]) -> str:
    """Names a part of the scope that matches no finding but is close to one, which suggests a typing mistake."""
    same = [finding for finding in findings if finding.code == suppression.code]
    for finding in filter(suppression.is_about, same):
        if _exceeds_listed_extent(suppression, finding):
            return (
                f"the size of finding {finding.finding_id[:12]} has changed since it was accepted"
            )
        if _exceeds_max_extent(suppression, finding):
            extent = "no extent" if finding.extent is None else f"the extent {finding.extent}"
            return f"max_extent is {suppression.max_extent}, but finding {finding.finding_id[:12]} has {extent}"
    scope = suppression.scope.model_dump(by_alias=True)
    for name in filter(scope.get, ("class", "topic", "transactional_id", "group_id")):
        values = {finding.get_column(name) for finding in same} - {None}
        unmatched = find_unmatched(scope[name], values)
        if unmatched is not None and (hint := suggest(unmatched, values)):
            return f"{name} {sanitise(unmatched)}{hint}"
    return describe_unknown_class(suppression.code, suppression.scope.class_)
