"""Collects the parts of a run's summary that do not depend on the verdict."""

from __future__ import annotations

import sys

from pipeline.gold import coverage_report as coverage
from pipeline.model.summary import Coverage, RunFacts, parse_summary
from pipeline.model.text import sanitise_command_line
from pipeline.model.version import VERSION
from pipeline.run.step import Origin
from pipeline.silver.run import Run


def describe_run(run: Run, origin: Origin, unmet_needs: dict[str, str | None]) -> RunFacts:
    """Says what the run read and what it could check. `unmet_needs` says why each detector did not run, if so."""
    facts, topics = run.to_facts(), run.config.selection.topics
    states = coverage.describe_detectors(facts, unmet_needs)
    described: RunFacts = {
        "run_id": run.run_id,
        "version": VERSION,
        "cluster_id": run.plan.cluster_id,
        "could_not_judge": coverage.list_doubts(facts),
        "detectors": {code: state.text for code, state in states.items()},
        "detector_extents": {code: state.extent.value for code, state in states.items()},
        "coverage": _add_lost_brokers(coverage.summarise_coverage(facts), run),
        "configuration": origin.settings_hash,
        "application_pattern": run.config.health.application_pattern,
        "input": {
            "paths": list(run.plan.roots),
            "bytes": list(run.plan.input_bytes),
            "fingerprint": origin.input_fingerprint,
            "only_some_topics": topics is not None,
            "topics": topics,
        },
        "previous_run": run.earlier_runs[-1]["run_id"] if run.earlier_runs else None,
        "command_line": sanitise_command_line(sys.argv[1:], is_private=run.config.redact),
    }
    if origin.redaction is not None:
        described["redaction"] = origin.redaction
    return described


def _add_lost_brokers(read: Coverage, run: Run) -> Coverage:
    """Adds the brokers that the last run with logs had to those that the metadata log shows to be missing."""
    brokers = {log_dir.broker_id for log_dir in run.plan.log_dirs}
    for row in reversed(run.earlier_runs):
        earlier_coverage = parse_summary(row["summary"])["coverage"]
        if earlier_coverage["replicas"]:
            lost = set(earlier_coverage["brokers"]) - brokers
            missing = lost.union(read["missing_brokers"])
            return {
                **read,
                "missing_brokers": sorted(missing),
                "missing_since_run": row["run_id"] if lost and lost == missing else None,
            }
    return read
