"""What accepts a problem: which findings belong to it, and their entries. `show` and `accept` share this."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from operator import attrgetter

from pipeline.gate.policy import find_extent
from pipeline.model.finding import Finding
from pipeline.model.grouping import group_rows
from pipeline.model.summary import Summary
from pipeline.report.problems import find_problems
from pipeline.report.urgency import is_still_harmful
from pipeline.settings.suppression_text import ListedFinding, NewEntry
from pipeline.settings.suppressions import SHORT_ID_LENGTH


def list_whole_problems(
    summary: Summary, findings: Sequence[Finding], named: Iterable[Finding]
) -> list[Finding]:
    """Returns the findings of the problems that some findings belong to.

    The id of past damage does not stand for the hang that leads its problem. Findings that the run could not check
    again form problems of their own.
    """
    unseen = [replace(row, status="open") for row in findings if row.status == "not_seen"]
    problems = [*find_problems(summary, findings), *find_problems(summary, unseen)]
    by_member = {
        row.finding_id: problem.findings for problem in problems for row in problem.findings
    }
    chosen = {}
    for finding in named:
        members = by_member.get(finding.finding_id, [finding])
        is_whole = members[0].finding_id == finding.finding_id or is_still_harmful(finding)
        chosen.update(
            {row.finding_id: row for row in members if is_whole or not is_still_harmful(row)}
        )
    return list(chosen.values())


def draft_entries(findings: Iterable[Finding]) -> list[NewEntry]:
    """Returns one entry for each detector. They accept exactly these findings, at their present size."""
    by_code = group_rows(findings, attrgetter("code"))
    return [NewEntry(code, list(map(_list_finding, rows))) for code, rows in by_code.items()]


def name_finding(finding: Finding) -> str:
    place = finding.topic if finding.partition is None else finding.partition_name
    name = f"{finding.label} in {place}" if place else finding.label
    return f"{name} for {finding.group_id}" if finding.group_id else name


def _list_finding(finding: Finding) -> ListedFinding:
    return ListedFinding(
        finding.finding_id[:SHORT_ID_LENGTH], find_extent(finding), name_finding(finding)
    )
