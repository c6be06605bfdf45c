"""The whole flow on one page: plan, ingest, replay, detect, judge, write."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import partial
from typing import Any, Protocol, cast

from pyspark.sql import DataFrame, SparkSession

from pipeline.coverage.fetched_copies import list_notes
from pipeline.detect import DETECTORS
from pipeline.gate.keys import count_duplicate_keys
from pipeline.gate.policy import suppress
from pipeline.gate.result import Validation
from pipeline.gold import coverage_report as coverage
from pipeline.gold import findings as finding_rows
from pipeline.gold import lifecycle, metrics
from pipeline.gold.figure_queries import write_figures
from pipeline.ingest import bronze, redaction, segment_cache
from pipeline.ingest.shares import count_cores
from pipeline.inputs.plan import UNKNOWN_CLUSTER, Plan, build_plan
from pipeline.model.errors import InputReadError, UsageError
from pipeline.model.finding import Finding
from pipeline.model.summary import Coverage, Policy, RunFacts, Summary, Timing, parse_summary
from pipeline.model.text import sanitise_command_line
from pipeline.model.verdict import Verdict
from pipeline.model.version import VERSION
from pipeline.records.formats import load_decoder
from pipeline.records.measure import measure_records
from pipeline.report.advice import fill_address
from pipeline.report.causes import find_consequences
from pipeline.run.latest import update_latest
from pipeline.run.open_questions import find_lost_proofs, list_questions
from pipeline.run.publish import (
    AuditResult,
    build_run_row,
    conclude,
    read_findings,
    write_files,
    write_result,
    write_summary,
)
from pipeline.run.run_name import run_name
from pipeline.run.selection import check, check_topics
from pipeline.settings.config import Config
from pipeline.settings.patterns import fits
from pipeline.silver import build, views
from pipeline.silver.run import Run
from pipeline.spark.tasks import SparkTasks
from pipeline.storage import commits, expiry, store, stored, tables, unfinished, workers
from pipeline.storage.queries import RunQueries
from schemas import gold
from schemas.codes import INTERNAL_TOPICS
from schemas.table import Table

__all__ = ["VERSION", "AuditResult", "run"]

_QUERIES_AT_ONCE = 6
"""Spark plans some queries while it runs the tasks of others."""


class Progress(Protocol):
    """Is called when a stage begins, with its name and the number of bytes that it will read."""

    def __call__(self, stage: str, size_bytes: int = 0, /) -> None:
        """Begin a stage."""


def _ignore_progress(stage: str, size_bytes: int = 0, /) -> None:
    """Reports no progress."""


def run(spark: SparkSession, config: Config, progress: Progress = _ignore_progress) -> AuditResult:
    """Audits the input and writes all tables and files.

    Raises:
        UsageError: Input that cannot be used, or an output root of another cluster.
    """
    _check_gate_files(config)
    with commits.remember_listings(), workers.use_engine(SparkTasks(spark)):
        try:
            with ExitStack() as cleanup:
                return _run(spark, config, progress, cleanup)
        except InputReadError as error:
            raise (error if config.redact else error.name_file(error.path)) from None


def _run(
    spark: SparkSession, config: Config, progress: Progress, cleanup: ExitStack
) -> AuditResult:
    started = time.monotonic()
    laps: dict[str, float] = {}

    def begin_stage(name: str, size_bytes: int = 0) -> None:
        laps[name] = round(time.monotonic() - started, 1)
        progress(name, size_bytes)

    history = stored.read_completed_runs(config.output)
    if config.cluster.bootstrap_server is None:
        begin_stage("finding files")
        plan = build_plan(config.inputs, cluster_id=config.cluster_id)
    else:
        from pipeline.cluster import fetch_input  # Kafka's protocol is slow to import.

        _check_same_cluster(history, fetch_input.check_cluster(config))
        redaction.claim(config.output, config.redact)
        plan = cleanup.enter_context(
            fetch_input.fetch_input(config, count_cores(spark), begin_stage)
        )
    plan = _filter_plan_by_topics(plan, config)
    redacting = redaction.prepare_redaction(config, plan)
    settings_hash = redaction.hash_settings(config, redacting, plan)
    if redacting is not None:
        config = redaction.redact_settings(config, redacting.names, plan)
        plan = redaction.redact_plan(plan, redacting.names)
    if plan.replicas:
        _check_same_cluster(history, plan.cluster_id)
    redaction.claim(config.output, config.redact)
    comparable = redaction.find_comparable_runs(history, redacting)
    run_id = config.run_id or run_name(plan, config)

    size = sum(file.size for file in plan.files)
    begin_stage(f"reading {len(plan.files)} files, {size >> 20} MiB", size)
    if config.stage in ("detect", "audit"):
        unfinished.mark(config.output, run_id)
    cache = _open_segment_cache(config, history)
    ingested = bronze.ingest(
        spark, plan, config.output, run_id, redacting and redacting.names, cache
    )

    begin_stage("replaying coordinators and offsets")
    earlier_runs = [row for row in comparable if row["run_id"] != run_id]
    select = cleanup.enter_context(closing(RunQueries(spark, config.output, run_id))).select
    current_run = build.prepare_run(spark, plan, ingested, config, run_id, select, earlier_runs)
    if config.stage == "ingest":
        bronze.write_segments(ingested, config.output, run_id)
        return _conclude_partial_run(current_run, redacting, settings_hash, laps, started)
    build.build(current_run, begin_stage)
    if config.stage == "replay":
        return _conclude_partial_run(current_run, redacting, settings_hash, laps, started)
    result = _detect_and_judge(current_run, earlier_runs, redacting, settings_hash, begin_stage)

    begin_stage("writing the report")
    other_runs = [row for row in history if row["run_id"] != run_id]
    result.summary["timing"] = {
        **_summarise_timing(laps, started, config),
        "kept_bytes": sum(segment.kept_bytes for segment in ingested.segments),
        "is_repeated": len(other_runs) < len(history),
    }
    write_files(result, config)
    sequence = other_runs[-1]["sequence"] + 1 if other_runs else 1
    write_result(result, config.output, sequence=sequence)
    update_latest(config.output, run_id)
    unfinished.clear(config.output)
    if "latest" in expiry.expire_runs(config.output, config.keep_runs):
        update_latest(config.output, run_id)  # A run of that name shared the folder.
    if cache is not None:
        cache.forget()
    return result


def _detect_and_judge(
    current_run: Run,
    earlier_runs: list[dict[str, Any]],
    redacting: redaction.Redaction | None,
    settings_hash: str,
    begin_stage: Progress,
) -> AuditResult:
    """Runs the detectors on the replayed run, stores their findings, and returns the verdict."""
    config, facts = current_run.config, current_run.to_facts()
    check(config.selection, config.output, current_run.run_id, coverage.summarise_coverage(facts))

    begin_stage("detecting")
    unmet_needs = coverage.find_unmet_needs(facts)
    with ThreadPoolExecutor(_QUERIES_AT_ONCE) as pool:
        writing = pool.submit(metrics.write_metrics, current_run)
        drawing = pool.submit(write_figures, current_run)
        detected = finding_rows.detect(facts, unmet_needs, pool.map)
        writing.result()
        drawing.result()
    findings = finding_rows.assign_statuses(
        detected,
        _read_previous_findings(config.output, earlier_runs),
        lambda absent: lifecycle.find_resolved(facts, unmet_needs, absent),
    )

    begin_stage("writing findings")
    if config.cluster.bootstrap_server and not config.redact:
        address = current_run.plan.roots[0]
        findings = [
            fill_address(finding, address, config.cluster.command_config) for finding in findings
        ]
    findings, suppressions = suppress(
        findings, config.suppressions, config.now_ms, find_consequences(findings)
    )
    _write_findings(findings, current_run)

    begin_stage("judging")
    summary = _collect_summary_facts(
        current_run, unmet_needs, earlier_runs, redacting, settings_hash
    )
    summary["duplicate_keys"] = count_duplicate_keys(current_run.select)
    if config.gate.records.rules:
        summary["records"] = measure_records(current_run)
    retained_ids = expiry.list_retained_runs(config.output, current_run.run_id, config.keep_runs)
    retained_runs = [row for row in earlier_runs if row["run_id"] in retained_ids]
    as_of_ms = summary["coverage"]["last_broker_ms"]
    summary["could_not_judge"] += list_questions(current_run, retained_runs, as_of_ms)
    summary["lost_proofs"] = find_lost_proofs(current_run, findings)
    judge = partial(conclude, summary, findings=findings, suppressions=suppressions)
    if config.gate.suites:
        summary["suites"] = _run_own_suites(current_run, judge)
    return judge(config)


def _check_gate_files(config: Config) -> None:
    """Refuses a schema or suite that cannot be used, before anything is read."""
    for entry in config.gate.records.formats:
        load_decoder(entry)
    if config.gate.suites:
        from pipeline.gate import own_suites  # This import takes seconds.

        own_suites.load_suites(config.gate.suites, is_redacted=config.redact)


def _run_own_suites(current_run: Run, judge: Callable[[Config], AuditResult]) -> list[Validation]:
    """The row of `gold.run` is not yet written, so a suite gets it with the verdict of all other checks."""
    from pipeline.gate import own_suites

    spark, config, run_id = current_run.spark, current_run.config, current_run.run_id

    def read_table(table: Table) -> DataFrame:
        if table is not gold.RUN:
            return views.view(spark, table, config.output, run_id)
        gate = config.gate.model_copy(update={"suites": (), "data_docs": False})
        runs = stored.read_completed_runs(config.output)
        last = max((row["sequence"] for row in runs if row["run_id"] != run_id), default=0)
        row = build_run_row(judge(config.model_copy(update={"gate": gate})), last + 1)
        return tables.make_local_frame(spark, [row], table.ddl())

    return own_suites.run_suites(own_suites.load_suites(config.gate.suites), read_table)


def _filter_plan_by_topics(plan: Plan, config: Config) -> Plan:
    """`--topics` leaves out user partitions; the internal topics are always needed.

    Raises:
        UsageError: See `pipeline.run.selection.check_topics`.
    """
    patterns = config.selection.topics
    refused = {failure.topic for notes in list_notes(plan) for failure in notes.failures}
    check_topics(
        config.selection, config.gate, {replica.topic for replica in plan.replicas} | refused
    )
    if patterns is None:
        return plan
    files = tuple(
        file for file in plan.files if file.topic in INTERNAL_TOPICS or fits(file.topic, patterns)
    )
    return replace(plan, files=files)


def _open_segment_cache(
    config: Config, history: list[dict[str, Any]]
) -> segment_cache.SegmentCache | None:
    """Open the cache of segments that earlier runs read. File names in it are not redacted."""
    if config.read_all or config.redact or config.now_ms is None:
        return None
    turn = history[-1]["sequence"] + 1 if history else 1
    return segment_cache.open_cache(config.output, turn, config.now_ms)


def _conclude_partial_run(
    current_run: Run,
    redacting: redaction.Redaction | None,
    settings_hash: str,
    laps: dict[str, float],
    started: float,
) -> AuditResult:
    """Ends a job that stops before the detectors. Its summary says that it judged nothing."""
    reason = f"only {current_run.config.stage} was asked for: no detector ran"
    unmet_needs: dict[str, str | None] = {
        detector.code: f"not attempted: {reason}" for detector in DETECTORS
    }
    facts = _collect_summary_facts(current_run, unmet_needs, [], redacting, settings_hash)
    summary: Summary = {
        **facts,
        "verdict": Verdict.UNKNOWN.value,
        "exit_code": 0,
        "gate": {**cast(Policy, current_run.config.gate.model_dump(mode="json")), "failing": 0},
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


def _check_same_cluster(history: list[dict[str, Any]], cluster_id: str) -> None:
    """Refuse an input of another cluster. Runs without a cluster id, such as pasted texts, bind no output.

    Raises:
        UsageError: The output is of another cluster.
    """
    cluster_ids = {row["cluster_id"] for row in history} - {UNKNOWN_CLUSTER}
    if cluster_ids and cluster_id not in cluster_ids:
        raise UsageError(
            f"the output root belongs to cluster {sorted(cluster_ids)[0]}, the input to {cluster_id}: "
            "use another --output"
        )


def _read_previous_findings(output: str, earlier: list[dict[str, Any]]) -> list[Finding]:
    """Reads the previous run's findings that were not resolved."""
    if not earlier:
        return []
    unresolved = ("new", "open", "not_seen", "suppressed")
    findings = read_findings(output, earlier[-1]["run_id"])
    return [finding for finding in findings if finding.status in unresolved]


def _write_findings(findings: list[Finding], current_run: Run) -> None:
    rows = finding_rows.to_stored_rows(findings, current_run.run_id)
    stored.replace_rows(rows, gold.FINDING, current_run.output, current_run.run_id)


def _collect_summary_facts(
    current_run: Run,
    unmet_needs: dict[str, str | None],
    earlier: list[dict[str, Any]],
    redacting: redaction.Redaction | None,
    settings_hash: str,
) -> RunFacts:
    """Returns the parts of the summary that do not depend on the verdict."""
    replayed = current_run.to_facts()
    states = coverage.describe_detectors(replayed, unmet_needs)
    facts: RunFacts = {
        "run_id": current_run.run_id,
        "version": VERSION,
        "cluster_id": current_run.plan.cluster_id,
        "could_not_judge": coverage.list_doubts(replayed),
        "detectors": {code: state.text for code, state in states.items()},
        "detector_extents": {code: state.extent.value for code, state in states.items()},
        "coverage": _add_lost_brokers(coverage.summarise_coverage(replayed), current_run, earlier),
        "configuration": settings_hash,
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
    if redacting is not None:
        facts["redaction"] = redacting.summarise()
    return facts


def _add_lost_brokers(read: Coverage, current_run: Run, earlier: list[dict[str, Any]]) -> Coverage:
    """Adds the brokers that the last run with logs had to those that the metadata log shows to be missing."""
    brokers = {log_dir.broker_id for log_dir in current_run.plan.log_dirs}
    for row in reversed(earlier):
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


def _summarise_timing(laps: dict[str, float], started: float, config: Config) -> Timing:
    elapsed = round(time.monotonic() - started, 1)
    return {"elapsed_s": elapsed, "stages": laps, "now_ms": config.now_ms}
