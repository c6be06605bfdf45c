"""Runs the detectors on the bronze and silver tables, and writes all gold tables but `gold.run`.

Spark selects the few rows that may show a fault, and each detector makes findings of them in plain Python.
`pipeline/gold/registry/detectors.py` lists the detectors, and `finding_passes.py` all that happens to their findings
afterwards. The next stage is `verdict.py`.
"""

from collections.abc import Callable, Mapping
from concurrent.futures import Future
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from pipeline.applications.by_count import application_offsets
from pipeline.applications.by_count.assessment import assess_applications
from pipeline.applications.by_count.inferred.plain_pairs import read_pairs
from pipeline.bronze.coverage.doubts import Doubt
from pipeline.bronze.coverage.report import summarise_coverage
from pipeline.gold import findings as finding_rows
from pipeline.gold import metrics
from pipeline.gold.affected_ranges import to_range_rows
from pipeline.gold.figure_queries import write_figures
from pipeline.gold.registry.extents import find_unmet_needs
from pipeline.gold.transaction_figures import measure_ids, measure_transactions
from pipeline.model.finding import Finding
from pipeline.model.summary import ProofFacts, SuppressionUsage
from pipeline.report.examples import format_reference
from pipeline.run.nights.earlier_logs import list_unseen_truncations
from pipeline.run.nights.last_reads import read_earlier_ends
from pipeline.run.stages import finding_passes
from pipeline.run.steps.handover import Origin
from pipeline.run.stored_proofs import StoredProofs
from pipeline.run.verdict import selection
from pipeline.silver.facts import Facts
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.job_names import JobThreads
from schemas import gold

_QUERIES_AT_ONCE = 6
"""Spark plans some queries while it runs the tasks of others."""


class Detected(NamedTuple):
    """The rows of `gold.finding`, and what the summary says about suppressions, detectors and proofs."""

    findings: list[Finding]
    suppressions: list[SuppressionUsage]
    unmet_needs: dict[str, str | None]
    proof_counts: ProofFacts
    lost_proofs: dict[str, str]
    doubts: list[Doubt]


def prepare_findings(run: ActiveRun) -> None:
    """Starts early on the queries that need only the coordinators' tables. `run.select` keeps their results."""
    if run.config.stage != "replay":
        measure_ids(run.select)
        measure_transactions(run.select)


def _start_counting(
    pool: JobThreads, facts: Facts, unmet_needs: Mapping[str, str | None]
) -> list[Future[object]]:
    """Starts the two longest series of queries side by side. Their detector would run one after the other."""
    if unmet_needs.get(application_offsets.DETECTOR.code):
        return []
    return [pool.submit(assess_applications, facts), pool.submit(read_pairs, facts)]


def detect_findings(run: ActiveRun, origin: Origin, begin_stage: Callable[[str], None]) -> Detected:
    """Finds the faults of a replayed run, and compares them with what the output has proven.

    Raises:
        UsageError: The selection matches nothing in the run.
    """
    config = run.config
    facts = replace(
        run.to_facts(),
        read_earlier_ends=partial(read_earlier_ends, config.output, run.earlier_runs),
    )
    unverified = selection.select_unverified(config, run.plan)
    selection.check(unverified, run.tables, summarise_coverage(facts))

    begin_stage("detecting")
    stored_proofs = StoredProofs(run.tables, origin, run.plan.cluster_id)
    unmet_needs = find_unmet_needs(facts)
    memory = stored_proofs.recall(run.earlier_runs)
    with JobThreads(_QUERIES_AT_ONCE) as pool:
        counting = _start_counting(pool, facts, unmet_needs)
        writing = pool.submit(metrics.write_metrics, run)
        drawing = pool.submit(write_figures, run, pool.map)
        followed = finding_passes.follow(facts, unmet_needs, memory, run.run_id, pool.map)
        writing.result()
        drawing.result()
        for work in counting:
            work.result()

    begin_stage("writing findings")
    # The proofs come first, because they may stem from the findings that a repeated run is about to replace.
    proof_counts = stored_proofs.write(followed.proofs)
    findings, suppressions = finding_passes.advise(facts, followed.findings)
    rows = finding_rows.to_stored_rows(findings, run.run_id)
    run.write_rows(rows, gold.FINDING)
    run.write_rows(to_range_rows(findings, run.run_id), gold.AFFECTED_RANGE)
    lost_proofs = {
        finding.finding_id: f"{format_reference(finding)} was found in an earlier run. It cannot be checked again, "
        f"because {followed.unchecked[finding.finding_id]}"
        for finding in findings
        if finding.finding_id in followed.unchecked
    }
    return Detected(
        findings,
        suppressions,
        unmet_needs,
        proof_counts=proof_counts,
        lost_proofs=lost_proofs,
        doubts=[*stored_proofs.doubts, *list_unseen_truncations(facts, run.earlier_runs)],
    )
