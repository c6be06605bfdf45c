"""The whole flow on one page: plan, ingest, replay, detect, judge, write."""

from __future__ import annotations

import json
import sys
import time
from dataclasses import replace
from typing import Any, Protocol

from pyspark.sql import SparkSession

from pipeline import coverage_report as coverage
from pipeline import findings as finding_rows
from pipeline import lifecycle, workers
from pipeline.detect import DETECTORS
from pipeline.errors import UsageError
from pipeline.gate.policy import suppress
from pipeline.gate.records.measure import measure_records
from pipeline.ingest import bronze, redaction, segment_cache
from pipeline.inputs.plan import UNKNOWN_CLUSTER, Plan, build_plan
from pipeline.open_questions import find_lost_proofs, list_questions
from pipeline.publish import AuditResult, conclude, write_files, write_result, write_summary
from pipeline.report.causes import find_consequences
from pipeline.report.latest import update_latest
from pipeline.run_name import run_name
from pipeline.selection import check, check_topics
from pipeline.settings.config import Config
from pipeline.settings.patterns import fits
from pipeline.silver import build, metrics
from pipeline.silver.run import Run
from pipeline.storage import commits, store, stored, unfinished
from pipeline.text import sanitise_command_line
from pipeline.verdict import Verdict
from pipeline.version import VERSION
from schemas import gold
from schemas.codes import INTERNAL_TOPICS

__all__ = ["VERSION", "AuditResult", "run"]


class Progress(Protocol):
    """Is called when a stage begins, with its name and the number of bytes that it will read."""

    def __call__(self, stage: str, size_bytes: int = 0, /) -> None:
        """Begin a stage."""


def _ignore_progress(stage: str, size_bytes: int = 0, /) -> None:
    """Says nothing."""


def run(spark: SparkSession, config: Config, progress: Progress = _ignore_progress) -> AuditResult:
    """Audits the input and writes all tables and files.

    Raises:
        UsageError: Input that cannot be used, or an output root of another cluster.
    """
    with commits.remember_listings(), workers.use_spark(spark.sparkContext):
        return _run(spark, config, progress)


def _run(spark: SparkSession, config: Config, progress: Progress) -> AuditResult:
    started = time.monotonic()
    laps: dict[str, float] = {}

    def begin_stage(name: str, size_bytes: int = 0) -> None:
        laps[name] = round(time.monotonic() - started, 1)
        progress(name, size_bytes)

    begin_stage("finding files")
    planned = _filter_plan_by_topics(
        build_plan(config.inputs, cluster_id=config.cluster_id), config
    )
    hidden = redaction.prepare_redaction(config, planned)
    if hidden is not None:
        config = redaction.redact_settings(config, hidden.names, planned)
        planned = redaction.redact_plan(planned, hidden.names)
    history = stored.read_completed_runs(config.output)
    _check_same_cluster(history, planned)
    redaction.claim(config.output, hidden)
    comparable = redaction.find_comparable_runs(history, hidden)
    redaction_facts = {} if hidden is None else {"redaction": hidden.summarise()}
    run_id = config.run_id or run_name(planned, config)
    size = sum(file.size for file in planned.files)
    begin_stage(f"reading {len(planned.files)} files, {size >> 20} MiB", size)
    expired = _find_expired_runs(history, run_id, config.keep_runs)
    read = _open_segment_cache(config, history)
    ingested = bronze.ingest(
        spark, planned, config.output, run_id, expired, hidden and hidden.names, read
    )
    kept_bytes = sum(segment["kept_bytes"] for segment in ingested.segments)
    begin_stage("replaying coordinators and offsets")
    before = [row for row in comparable if row["run_id"] != run_id]
    current_run = build.prepare_run(spark, planned, ingested, config, run_id, expired, before)
    if config.stage == "ingest":
        bronze.write_segments(spark, ingested, config.output, run_id)
        return _conclude_partial_run(current_run, redaction_facts, laps, started)
    build.build(current_run, begin_stage)
    if config.stage == "replay":
        return _conclude_partial_run(current_run, redaction_facts, laps, started)
    replayed = current_run.to_facts()
    check(config.selection, config.output, run_id, coverage.summarise_coverage(replayed))
    begin_stage("detecting")
    attempted = coverage.find_unmet_needs(replayed)
    with metrics.write_in_background(current_run):
        detected = finding_rows.detect(replayed, attempted)
    earlier = [row for row in history if row["run_id"] != run_id]
    previous = _read_previous_findings(config.output, before)
    current = finding_rows.assign_statuses(
        detected, previous, lambda absent: lifecycle.find_resolved(replayed, attempted, absent)
    )
    begin_stage("writing findings")
    current, suppressions = suppress(
        current, config.suppressions, config.now_ms, find_consequences(current)
    )
    _write_findings(current, current_run)
    begin_stage("judging")
    facts = (
        _collect_summary_facts(current_run, attempted, before)
        | redaction_facts
        | measure_records(current_run)
    )
    kept = [row for row in before if row["run_id"] not in expired]
    as_of_ms = facts["coverage"]["last_broker_ms"]
    facts["could_not_judge"] += list_questions(current_run, kept, as_of_ms)
    facts["lost_proofs"] = find_lost_proofs(current_run, current)
    result = conclude(facts, config, current, suppressions)
    begin_stage("writing the report")
    is_repeated = len(earlier) < len(history)
    result.summary["timing"] = _summarise_timing(laps, started, config) | {
        "kept_bytes": kept_bytes,
        "is_repeated": is_repeated,
    }
    write_files(result, config)
    write_result(
        result, config.output, sequence=earlier[-1]["sequence"] + 1 if earlier else 1, also=expired
    )
    _forget(current_run)
    update_latest(config.output, run_id)
    unfinished.clear(config.output)
    if read is not None:
        read.forget()
    return result


def _filter_plan_by_topics(planned: Plan, config: Config) -> Plan:
    """`--topics` leaves out user partitions; the internal topics are always needed.

    Raises:
        UsageError: See `pipeline.selection.check_topics`.
    """
    patterns = config.selection.topics
    check_topics(config.selection, config.gate, {replica.topic for replica in planned.replicas})
    if patterns is None:
        return planned
    files = tuple(
        file
        for file in planned.files
        if file.topic in INTERNAL_TOPICS or fits(file.topic, patterns)
    )
    return replace(planned, files=files)


def _open_segment_cache(
    config: Config, history: list[dict[str, Any]]
) -> segment_cache.SegmentCache | None:
    """Open the cache of segments that earlier runs read. File names in it are not redacted."""
    if config.read_all or config.redact or config.now_ms is None:
        return None
    turn = history[-1]["sequence"] + 1 if history else 1
    return segment_cache.open_cache(config.output, turn, config.now_ms)


def _find_expired_runs(
    history: list[dict[str, Any]], run_id: str, keep_runs: int
) -> tuple[str, ...]:
    """Completed runs beyond the newest `keep_runs`, this one counted."""
    others = [row["run_id"] for row in history if row["run_id"] != run_id]
    return tuple(others[: max(len(others) - keep_runs + 1, 0)])


def _forget(current_run: Run) -> None:
    """Removes the folders of expired runs and the files that Delta no longer needs."""
    for run_id in current_run.expired:
        store.remove_folder(store.join(current_run.output, "runs", run_id))
    if current_run.expired:
        stored.vacuum(current_run.output)


def _conclude_partial_run(
    current_run: Run, redaction_facts: dict[str, Any], laps: dict[str, float], started: float
) -> AuditResult:
    """A job that stops before the detectors: it judged nothing, and says so."""
    reason = f"only {current_run.config.stage} was asked for: no detector ran"
    attempted: dict[str, str | None] = {
        detector.code: f"not attempted: {reason}" for detector in DETECTORS
    }
    facts = _collect_summary_facts(current_run, attempted, []) | redaction_facts
    summary = {
        **facts,
        "verdict": Verdict.UNKNOWN.value,
        "exit_code": 0,
        "gate": {**current_run.config.gate.model_dump(mode="json"), "failing": 0},
        "counts": coverage.count_findings([]),
        "could_not_judge": [reason, *facts["could_not_judge"]],
        "expectations": [],
        "suppressions": [],
        "timing": _summarise_timing(laps, started, current_run.config),
    }
    directory = store.join(current_run.output, "runs", current_run.run_id)
    result = AuditResult(current_run.run_id, Verdict.UNKNOWN, 0, summary, [], directory)
    write_summary(result)
    return result


def _check_same_cluster(history: list[dict[str, Any]], planned: Plan) -> None:
    """Refuse an input of another cluster. Runs without a cluster id, such as pasted texts, bind no output.

    Raises:
        UsageError: The output is of another cluster.
    """
    cluster_ids = {row["cluster_id"] for row in history} - {UNKNOWN_CLUSTER}
    if cluster_ids and planned.replicas and planned.cluster_id not in cluster_ids:
        raise UsageError(
            f"the output root belongs to cluster {sorted(cluster_ids)[0]}, the input to {planned.cluster_id}: "
            "use another --output"
        )


def _read_previous_findings(output: str, earlier: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Findings of the newest other completed run that are not over."""
    if not earlier:
        return []
    rows = stored.read_rows(gold.FINDING, output, earlier[-1]["run_id"]).to_pylist()
    return [row for row in rows if row["status"] in ("new", "open", "not_seen", "suppressed")]


def _write_findings(current: list[dict[str, Any]], current_run: Run) -> None:
    rows = finding_rows.to_stored_rows(current, current_run.run_id)
    stored.replace_rows(
        rows, gold.FINDING, current_run.output, current_run.run_id, also=current_run.expired
    )


def _collect_summary_facts(
    current_run: Run, attempted: dict[str, str | None], earlier: list[dict[str, Any]]
) -> dict[str, Any]:
    """What the summary says but for the verdict."""
    replayed = current_run.to_facts()
    return {
        "run_id": current_run.run_id,
        "version": VERSION,
        "cluster_id": current_run.plan.cluster_id,
        "could_not_judge": coverage.list_doubts(replayed),
        "detectors": coverage.describe_detectors(replayed, attempted),
        "coverage": coverage.summarise_coverage(replayed)
        | _find_missing_brokers(current_run, earlier),
        "configuration": current_run.config.fingerprint(),
        "application_pattern": current_run.config.health.application_pattern,
        "input": {
            "paths": list(current_run.plan.roots),
            "bytes": list(current_run.plan.input_bytes),
            "fingerprint": current_run.plan.fingerprint(),
            "only_some_topics": current_run.config.selection.topics is not None,
            "topics": current_run.config.selection.topics,
        },
        "previous_run": earlier[-1]["run_id"] if earlier else None,
        "command_line": sanitise_command_line(sys.argv[1:], is_private=current_run.config.redact),
    }


def _find_missing_brokers(current_run: Run, earlier: list[dict[str, Any]]) -> dict[str, Any]:
    """Brokers that the run before had, of those that read a log, and this one has not."""
    brokers = {log_dir.broker_id for log_dir in current_run.plan.log_dirs}
    for row in reversed(earlier):
        before = json.loads(row["summary"])["coverage"]
        if before["replicas"]:
            missing = sorted(set(before["brokers"]) - brokers)
            return {
                "missing_brokers": missing,
                "missing_since_run": row["run_id"] if missing else None,
            }
    return {"missing_brokers": [], "missing_since_run": None}


def _summarise_timing(laps: dict[str, float], started: float, config: Config) -> dict[str, Any]:
    """What differs between two runs on the same input."""
    elapsed = round(time.monotonic() - started, 1)
    return {"elapsed_s": elapsed, "stages": laps, "now_ms": config.now_ms}
