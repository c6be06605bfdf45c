"""Compares the open findings of a run with their rows in the previous run."""

from collections.abc import Iterable

from pipeline.model.finding import INFO, Finding
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold

_COLUMNS = ("finding_id", "severity", "certainty", "extent", "record_count")


def list_changed_findings(previous: RunTables, findings: Iterable[Finding]) -> list[str]:
    """Returns the ids of the open findings above `info` whose severity, certainty or size has changed."""
    rows = {row["finding_id"]: row for row in previous.read(gold.FINDING, _COLUMNS).to_pylist()}
    changed = []
    for finding in findings:
        if finding.status not in ("open", "suppressed") or finding.severity == INFO:
            continue
        if rows.get(finding.finding_id) != {name: finding.get_column(name) for name in _COLUMNS}:
            changed.append(finding.finding_id)
    return sorted(changed)
