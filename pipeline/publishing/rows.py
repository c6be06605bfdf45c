"""Reads what is published of a stored run. This happens on the driver, so executors need no access to the output."""

import json
from collections.abc import Iterator, Sequence
from itertools import dropwhile
from typing import Any, NamedTuple

from pipeline.bronze.inputs.plan import UNKNOWN_CLUSTER
from pipeline.model.errors import UnknownCluster
from pipeline.model.finding import INFO, Finding
from pipeline.model.summary import get_audit_time_ms, parse_summary
from pipeline.run.verdict import rejudge
from pipeline.run.verdict.main_judgement import read_main_findings, restore_summary
from pipeline.storage import commits
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.stored import read_runs_ahead
from schemas import gold

Row = dict[str, Any]
PRESENT = ("open", "note", "suppressed")
"""The published statuses of the findings that the newest run still has."""


class Publication(NamedTuple):
    """The rows of one run. `kept_runs` are all runs of its output, the oldest first."""

    cluster_id: str
    run: Row
    findings: list[Row]
    ranges: list[Row]
    metrics: list[Row]
    kept_runs: list[Row]

    def is_older_than(self, other: Row) -> bool:
        """Compares with a published run: by their order in the output, or else by the age of their logs."""
        identity = ("run_id", "sequence", "as_of_ms", "audited_ms")
        is_kept = any(all(run[name] == other[name] for name in identity) for run in self.kept_runs)
        order = ("sequence",) if is_kept else ("as_of_ms", "audited_ms", "sequence")
        names = [name for name in order if None not in (self.run[name], other[name])]
        return [self.run[name] for name in names] < [other[name] for name in names]


@commits.remember_listings()
def read_publication(output: str, run_id: str | None) -> Publication:
    """Reads a completed run, by default the newest.

    Raises:
        UsageError: There is no such run, its cluster is unknown, or it has lost a table.
        OutputChanged: Its findings are not those of its audit.
    """
    run = rejudge.load(output, run_id)
    rejudge.check_findings(output, run)
    kept_runs = list(map(_describe_run, stored.read_completed_runs(output)))
    # The first run with a cluster id binds the output. A later run lacks the id only if its input was empty.
    bound_runs = dropwhile(lambda row: row["cluster_id"] == UNKNOWN_CLUSTER, kept_runs)
    series = [row for row in bound_runs if row["sequence"] <= run.sequence]
    if not series:
        raise UnknownCluster
    return Publication(
        cluster_id=series[0]["cluster_id"],
        run=series[-1],
        findings=_follow_findings(run.tables, series),
        ranges=list(_read_last_ranges(run.tables, series)),
        metrics=[row | {"run_id": run.run_id} for row in run.tables.read(gold.METRIC).to_pylist()],
        kept_runs=kept_runs,
    )


def _describe_run(row: Row) -> Row:
    """The verdict that one team has asked `gate` for must not pass for that of the cluster."""
    summary = restore_summary(parse_summary(row["summary"]))
    return row | {
        "verdict": summary["verdict"],
        "exit_code": summary["exit_code"],
        "summary": json.dumps(summary, sort_keys=True),
        "audited_ms": get_audit_time_ms(summary) or row["as_of_ms"],
    }


def _read_last_ranges(tables: RunTables, series: Sequence[Row]) -> Iterator[Row]:
    """Yields the ranges of each finding from the last run that has the finding."""
    read_runs_ahead(gold.FINDING, tables.output)
    read_runs_ahead(gold.AFFECTED_RANGE, tables.output)
    later_ids: set[str] = set()
    for run in reversed(series):
        of_run = tables.open_other(run["run_id"])
        ids = set(of_run.read(gold.FINDING, ["finding_id"])["finding_id"].to_pylist()) - later_ids
        later_ids |= ids
        for row in of_run.read(gold.AFFECTED_RANGE, only={"finding_id": ids}).to_pylist():
            yield row | {"run_id": run["run_id"]}


def _follow_findings(tables: RunTables, series: Sequence[Row]) -> list[Row]:
    """Returns the last state of each finding. Only one run reports its end, and that run may be unpublished."""
    read_runs_ahead(gold.FINDING, tables.output)
    rows: dict[str, Row] = {}
    for run in series:
        run_id = run["run_id"]
        audited_ms = run["audited_ms"]
        for row in rows.values():
            if row["status"] in PRESENT:
                row.update(status="not_seen", run_id=run_id)
        for finding in read_main_findings(tables.open_other(run_id), parse_summary(run["summary"])):
            status = _choose_status(finding)
            rows[finding.finding_id] = finding.to_row(run_id) | {
                "status": status,
                "first_seen_ms": rows.get(finding.finding_id, {}).get("first_seen_ms", audited_ms),
                "ended_ms": audited_ms if status in gold.ENDED else None,
            }
    return list(rows.values())


def _choose_status(finding: Finding) -> str:
    """A note is no problem, so a query for open findings must not return it."""
    if finding.status not in gold.CURRENT:
        return finding.status
    return "note" if finding.severity == INFO else "open"
