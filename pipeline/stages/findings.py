"""Runs the detectors on the bronze and silver tables, and writes `gold.finding`, `gold.metric` and `gold.figure`.

Spark selects the few rows that may show a fault, and each detector makes findings of them in plain Python.
"""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import NamedTuple

from pipeline.coverage.report import summarise_coverage
from pipeline.detect.extents import find_unmet_needs
from pipeline.gate.policy import suppress
from pipeline.gold import findings as finding_rows
from pipeline.gold import lifecycle, metrics
from pipeline.gold.figure_queries import write_figures
from pipeline.gold.transaction_figures import measure_transactions
from pipeline.model.finding import Finding
from pipeline.model.summary import SuppressionUsage
from pipeline.report.advice import fill_address
from pipeline.report.causes import find_consequences
from pipeline.run import selection
from pipeline.run.main_judgement import read_findings
from pipeline.silver.run import Run
from schemas import gold

_QUERIES_AT_ONCE = 6
"""Spark plans some queries while it runs the tasks of others."""


class Detected(NamedTuple):
    """The rows of `gold.finding`, what each suppression did, and why some detectors could not run."""

    findings: list[Finding]
    suppressions: list[SuppressionUsage]
    unmet_needs: dict[str, str | None]


def prepare_findings(run: Run) -> None:
    """Starts early on the queries that need only the coordinators' tables. `run.select` keeps their results."""
    if run.config.stage != "replay":
        measure_transactions(run.select)


def detect_findings(run: Run, begin_stage: Callable[[str], None]) -> Detected:
    """Finds the faults of a replayed run, and compares them with those of the previous run.

    Raises:
        UsageError: The selection matches nothing in the run.
    """
    config, facts = run.config, run.to_facts()
    selection.check(config.selection, run.tables, summarise_coverage(facts))

    begin_stage("detecting")
    unmet_needs, previous = find_unmet_needs(facts), _read_previous_findings(run)
    with ThreadPoolExecutor(_QUERIES_AT_ONCE) as pool:
        writing = pool.submit(metrics.write_metrics, run)
        drawing = pool.submit(write_figures, run, pool.map)
        findings = finding_rows.detect(facts, unmet_needs, pool.map, previous)
        findings += list(lifecycle.find_lasting(facts, previous, findings))
        find_resolved = partial(lifecycle.find_resolved, facts, unmet_needs)
        findings = finding_rows.assign_statuses(findings, previous, find_resolved)
        writing.result()
        drawing.result()

    begin_stage("writing findings")
    if config.cluster.bootstrap_server and not config.redact:
        address, login_file = run.plan.roots[0], config.cluster.command_config
        findings = [fill_address(finding, address, login_file) for finding in findings]
    findings, suppressions = suppress(
        findings, config.suppressions, config.now_ms, find_consequences(findings)
    )
    rows = finding_rows.to_stored_rows(findings, run.run_id)
    run.write_rows(rows, gold.FINDING)
    return Detected(findings, suppressions, unmet_needs)


def _read_previous_findings(run: Run) -> list[Finding]:
    """Reads the previous run's findings that were not resolved."""
    if not run.earlier_runs:
        return []
    unresolved = ("new", "open", "not_seen", "suppressed")
    findings = read_findings(run.tables.open_other(run.earlier_runs[-1]["run_id"]))
    return [finding for finding in findings if finding.status in unresolved]
