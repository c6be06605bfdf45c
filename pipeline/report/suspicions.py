"""Findings that are only info, and so no problems, although an application's results may be wrong."""

from collections.abc import Iterable, Iterator

from pipeline.gold.registry.detectors import get_class
from pipeline.model.finding import INFO, Finding
from pipeline.model.grouping import group_rows
from pipeline.report.words import Line, join_some
from schemas.gold import CURRENT


def is_suspicion(finding: Finding) -> bool:
    is_note = finding.severity == INFO and finding.status in CURRENT
    if not is_note or finding.group_id is None:
        return False
    report = get_class(finding).report
    return report.needs_review and (finding.record_count or 0) >= report.review_from


def list_suspected(findings: Iterable[Finding]) -> Iterator[Line]:
    """Names the applications, because they have no row in the table of problems."""
    by_group = group_rows(filter(is_suspicion, findings), lambda finding: finding.group_id)
    names = [f"{group} (finding {rows[0].finding_id[:12]})" for group, rows in by_group.items()]
    if names:
        text = f"The results of {join_some(names)} may be wrong. There can also be a harmless explanation."
        yield Line("Review", text)
