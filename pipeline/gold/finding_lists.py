"""Sorts and selects complete findings."""

from typing import Any

from pipeline.detect.common.detector import Ending
from pipeline.gold.registry.detectors import get_detector, get_fault_times
from pipeline.model.finding import Coordinates, Finding
from pipeline.settings.patterns import fits
from pipeline.settings.sections import Selection
from schemas import gold


def rank_finding(finding: Finding) -> tuple[Any, ...]:
    return (
        gold.SEVERITIES.index(finding.severity),
        gold.CERTAINTIES.index(finding.certainty),
        finding.code,
        finding.label,
        finding.topic or "",
        -1 if finding.partition is None else finding.partition,
        -1 if finding.first_offset is None else finding.first_offset,
        finding.finding_id,
    )


def sort_by_severity(findings: list[Finding]) -> list[Finding]:
    """Sorts the most severe findings first. The same input gives the same order."""
    return sorted(findings, key=rank_finding)


def is_ongoing(finding: Finding) -> bool:
    """Whether it is a state that can end, such as an open transaction, and no run has seen its end."""
    lifetime = get_detector(finding.code).get_lifetime(finding.label)
    return isinstance(lifetime, Ending) and finding.status not in gold.ENDED


def is_selected(subject: Finding | Coordinates, selection: Selection) -> bool:
    """Whether its own names and times fit the selection."""
    globs = (
        (selection.topics, subject.topic),
        (selection.transactional_id, subject.transactional_id),
        (selection.group, subject.group_id),
    )
    if any(patterns is not None and not fits(value, patterns) for patterns, value in globs):
        return False
    if selection.producer_id is not None and subject.producer_id != selection.producer_id:
        return False
    if isinstance(subject, Finding):
        first, last = get_fault_times(subject)
    else:
        first = subject.first_timestamp_ms or subject.last_timestamp_ms
        last = subject.last_timestamp_ms or subject.first_timestamp_ms
    if selection.since_ms is not None and last is not None and last < selection.since_ms:
        return False
    return not (selection.until_ms is not None and first is not None and first > selection.until_ms)
