"""Keeps the judgement of a whole run while its reports show the verdict that one team has asked for.

The *main judgement* is that of the audit, or of the last `gate` that did not bring a selection of its own. `show` and
`metrics.prom` follow it. A `gate` with its own selection replaces the reports, and stores the main judgement in the
summary.

Tests: `tests/gate/test_selection.py`.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, cast

from pipeline.gold import finding_lists
from pipeline.gold.declared_outputs import select_by_output
from pipeline.model.finding import Finding
from pipeline.model.summary import MainJudgement, Summary
from pipeline.report.causes import find_consequences
from pipeline.settings.sections import Selection
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold

_JUDGED_KEYS = (
    "selection", "verdict", "exit_code", "gate", "counts", "doubts", "could_not_judge", "expectations",
    "problem_count", "problems",
)  # fmt: skip


def read_findings(tables: RunTables) -> list[Finding]:
    """Returns a run's rows of `gold.finding`."""
    return list(map(Finding.from_row, tables.read(gold.FINDING).to_pylist()))


def select_findings(
    findings: list[Finding], selection: Selection, declarations: Sequence[Mapping[str, Any]] = ()
) -> list[Finding]:
    """Applies a selection. `--since` keeps the faults that have not ended, and their consequences."""
    ongoing_ids = set()
    if selection.since_ms is not None:
        unresolved = [
            replace(finding, status="open")
            for finding in findings
            if finding.status not in gold.ENDED
        ]
        ongoing_ids = {
            finding.finding_id for finding in findings if finding_lists.is_ongoing(finding)
        }
        for consequence_id, cause_id in find_consequences(unresolved).items():
            if cause_id in ongoing_ids:
                ongoing_ids.add(consequence_id)
    losses = select_by_output(findings, declarations, selection.topics) if selection.topics else []
    wider = dict.fromkeys(ongoing_ids, selection.model_copy(update={"since_ms": None}))
    wider |= {loss.finding_id: selection.model_copy(update={"topics": None}) for loss in losses}
    return [
        finding
        for finding in findings
        if finding_lists.is_selected(finding, wider.get(finding.finding_id, selection))
    ]


def select_judged(findings: list[Finding], summary: Summary) -> list[Finding]:
    """Returns the findings that the verdict of a summary is about."""
    selection = Selection.model_construct(**summary.get("selection", {}))
    return select_findings(findings, selection, summary.get("declared_applications", ()))


def set_aside(
    summary: Summary, findings: list[Finding], selection: Selection, new_findings: list[Finding]
) -> MainJudgement | None:
    """Returns what a new judgement has to keep of a stored run, or None if it becomes the main judgement itself.

    Args:
        summary: The stored summary.
        findings: The stored findings.
        selection: What the new judgement is about.
        new_findings: The same findings in the same order, with the statuses of the new judgement.
    """
    main = restore_summary(summary)
    if not _is_own_selection(selection, main):
        return None
    values: dict[str, Any] = {"selection": {}, **main}
    return MainJudgement(
        summary={key: values[key] for key in _JUDGED_KEYS if key in values},
        statuses=_find_statuses_to_keep(summary, findings, new_findings),
    )


def _is_own_selection(selection: Selection, main: Summary) -> bool:
    """Returns whether a selection asks about something else than the main judgement or the whole run."""
    selected = selection.model_dump(exclude_none=True)
    is_everything = not selected
    is_as_before = selected == main.get("selection")
    is_whole_input = selected == {"topics": main["input"].get("topics")}
    return not (is_everything or is_as_before or is_whole_input)


def _find_statuses_to_keep(
    summary: Summary, findings: list[Finding], new_findings: list[Finding]
) -> dict[str, str]:
    """Returns, by finding id, the statuses of the main judgement that `gold.finding` may not show.

    The table has the stored statuses until the reports are written, and the new ones after that. A reader can meet
    either, so only a status that both have can be left out. For a finding that is open in the main judgement:

    | Stored     | New        | Case                                           | Kept |
    |------------|------------|------------------------------------------------|------|
    | open       | open       | No team suppresses it.                         | no   |
    | open       | suppressed | This team suppresses it.                       | yes  |
    | suppressed | open       | The team of the previous `gate` suppressed it. | yes  |
    | suppressed | suppressed | Both teams suppress it.                        | yes  |
    """
    statuses = {}
    main_findings = _restore_statuses(findings, summary)
    for main, stored, new in zip(main_findings, findings, new_findings, strict=True):
        if stored.status != main.status or new.status != main.status:
            statuses[main.finding_id] = main.status
    return statuses


def restore_summary(summary: Summary) -> Summary:
    """Returns the summary of the main judgement."""
    if "main_judgement" not in summary:
        return summary
    return cast(Summary, {**summary, **summary["main_judgement"]["summary"]})


def read_main_findings(tables: RunTables, summary: Summary) -> list[Finding]:
    """Returns all findings of a run with their statuses of the main judgement, the most severe first."""
    findings = read_findings(tables)
    return finding_lists.sort_by_severity(_restore_statuses(findings, summary))


def _restore_statuses(findings: list[Finding], summary: Summary) -> list[Finding]:
    """`gold.finding` has the statuses of the last judgement, and a team may have used other suppressions."""
    statuses = summary["main_judgement"]["statuses"] if "main_judgement" in summary else {}
    return [
        replace(finding, status=status) if (status := statuses.get(finding.finding_id)) else finding
        for finding in findings
    ]
