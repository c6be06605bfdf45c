"""A run of `mirror` from beginning to end: fetch both sides, compare them, give a verdict, and store it."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from operator import itemgetter

from pipeline.gate.policy import is_failing, suppress
from pipeline.gate.unproven import fails_if_proven
from pipeline.gold.registry.mirror import CODE
from pipeline.mirror.clusters.opening import BeginStage, OpenedSides, fetch_sides, remove_scratch
from pipeline.mirror.compare.comparison import MirrorComparison, compare_sides
from pipeline.mirror.compare.previous_run import note_changes
from pipeline.mirror.report.metrics import format_mirror_metrics
from pipeline.mirror.report.page import render_page_files
from pipeline.mirror.results import findings as rules
from pipeline.mirror.results import limits, resume_files, summary
from pipeline.mirror.results.group_summary import summarise_groups
from pipeline.mirror.results.rows import list_offset_rows, to_partition_row
from pipeline.mirror.stored_runs import StoredMirrorRun, list_stored_runs
from pipeline.model.finding import Finding
from pipeline.model.grouping import group_rows
from pipeline.model.text import sanitise
from pipeline.model.verdict import Verdict
from pipeline.model.version import VERSION
from pipeline.report.files import format_finding_lines
from pipeline.report.words import Row
from pipeline.run import expiry
from pipeline.run.latest import update_latest
from pipeline.run.run_folders import REPORTS, check_run_name
from pipeline.run.verdict import open_metrics
from pipeline.settings.config import Config
from pipeline.storage import store, unfinished
from pipeline.storage.tables import stored
from schemas import gold
from schemas.mirror import MIRROR_OFFSET, MIRROR_PARTITION
from schemas.table import Table

TableRows = Mapping[Table, Sequence[Row]]


def audit_mirror(
    config: Config, opened: OpenedSides, core_count: int, begin_stage: BeginStage
) -> StoredMirrorRun:
    """The caller holds the output's lock, and has given `workers` its engine."""
    remove_scratch(config.output)  # A killed run leaves it behind.
    try:
        groups = config.selection.group
        source, target = fetch_sides(opened, groups, core_count, begin_stage)
        begin_stage("comparing the records", 0)
        comparison = compare_sides(source, target, opened.topics, groups, core_count)
    finally:
        remove_scratch(config.output)
    begin_stage("writing the report", 0)
    run, tables = _conclude(config, comparison, _find(config, comparison))
    _store(run, tables, config)
    return run


def _find(config: Config, comparison: MirrorComparison) -> list[Finding]:
    """Returns the findings with their status. The previous run for the same target says which ones are new."""
    run_ids = [
        run.run_id
        for run in list_stored_runs(config.output)
        if run.summary["target"]["cluster_id"] == comparison.target.cluster_id
    ]

    def read_previous(table: Table) -> list[Row]:
        return stored.read_small_table(table, config.output, run_ids[-1]) if run_ids else []

    note_changes(comparison, read_previous(MIRROR_PARTITION), config.mirror.given_prefix)
    previous_ids = {row["finding_id"] for row in read_previous(gold.FINDING)}
    return [
        replace(finding, status="open" if finding.finding_id in previous_ids else "new")
        for finding in rules.find(comparison, config.mirror)
    ]


def _conclude(
    config: Config, comparison: MirrorComparison, findings: list[Finding]
) -> tuple[StoredMirrorRun, TableRows]:
    now_ms = config.now_ms or 0
    moment = datetime.fromtimestamp(now_ms // 1000, UTC)
    run_id = config.run_id or f"{moment:%Y%m%dT%H%M%SZ}-{now_ms % 1000:03d}"
    suppressions = [entry for entry in config.suppressions if entry.code == CODE]
    findings, usage = suppress(findings, suppressions, now_ms)
    failing = [finding.finding_id for finding in findings if is_failing(finding, config.gate)]
    serious = [finding for finding in findings if fails_if_proven(finding, config.gate)]
    doubts = list(map(sanitise, limits.list_doubts(comparison, serious)))
    verdict = Verdict.FAILED if failing else Verdict.UNKNOWN if doubts else Verdict.PASSED
    partitions = list(map(to_partition_row, comparison.results))
    offsets = list(list_offset_rows(comparison))
    tables = {
        MIRROR_PARTITION: partitions,
        MIRROR_OFFSET: offsets,
        gold.FINDING: [finding.to_row() for finding in findings],
        gold.AFFECTED_RANGE: [
            span.to_row() | {"finding_id": finding.finding_id}
            for finding in findings
            for span in finding.ranges
        ],
    }
    folder = store.join(config.output, "runs", run_id)
    has_all_groups = comparison.source_groups.has_log and not comparison.target.asked_groups
    is_cut = any(row.pair.can_read_earlier for row in comparison.results)
    content = summary.MirrorSummary(
        version=VERSION,
        run_id=run_id,
        now_ms=now_ms,
        verdict=verdict.value,
        exit_code=verdict.exit_code,
        source=summary.summarise_side(comparison.source),
        target=summary.summarise_side(comparison.target),
        failover=summary.summarise_failover(comparison),
        topics=list(summary.summarise_topics(partitions)),
        unmirrored_topics=comparison.topics.unmirrored,
        groups=list(summarise_groups(comparison, offsets, folder, config.mirror)),
        share_groups=comparison.share_groups,
        seen_group_count=None if has_all_groups else len(comparison.consumer_groups),
        since_ms=config.selection.since_ms if is_cut else None,
        failing=failing,
        has_unproven=any(finding.assumes for finding in findings),
        could_not_judge=doubts,
        not_checked=list(limits.list_limits(comparison)),
        suppressions=usage,
        rows={table.full_name: len(rows) for table, rows in tables.items()},
    )
    return StoredMirrorRun(config.output, content), tables


def _store(run: StoredMirrorRun, tables: TableRows, config: Config) -> None:
    """The row of `gold.run` comes last, and makes the run complete."""
    check_run_name(run.output, run.run_id)
    # No resume file of a killed run with this name may stay.
    expiry.remove_results(run.output, run.run_id)
    REPORTS.remove(run.output, run.run_id)
    for table, rows in tables.items():
        _write_table(run, table, rows)
    offsets = group_rows(tables[MIRROR_OFFSET], itemgetter("group_id"))
    lines = {
        group["file"]: resume_files.format_lines(offsets[group["group_id"]])
        for group in run.summary["groups"]
        if group["file"]
    }
    if lines:
        store.write_files(store.join(run.folder, resume_files.FOLDER), lines)
    summary_text = json.dumps(run.summary, indent=1, sort_keys=True)
    store.write_files(
        run.folder,
        {
            **{name: [text] for name, text in render_page_files(run, config).items()},
            "findings.jsonl": format_finding_lines(run.findings, run.run_id),
            open_metrics.FILE_NAME: [format_mirror_metrics(run)],
            "summary.json": [summary_text, "\n"],
        },
    )
    sequences = (row["sequence"] for row in stored.read_completed_runs(run.output))
    completion = {
        "sequence": max(sequences, default=0) + 1,
        "cluster_id": run.summary["source"]["cluster_id"],
        "verdict": run.summary["verdict"],
        "exit_code": run.summary["exit_code"],
        "as_of_ms": run.summary["source"]["as_of_ms"],
        "is_completed": True,
        "summary": summary_text,
        "audited_ms": config.now_ms,
    }
    _write_table(run, gold.RUN, [completion])
    update_latest(run.output, run.run_id)
    unfinished.clear(run.output)
    expiry.expire_runs(run.output, config.keep_runs)


def _write_table(run: StoredMirrorRun, table: Table, rows: Sequence[Row]) -> None:
    values = [tuple(map((row | {"run_id": run.run_id}).get, table.names)) for row in rows]
    stored.replace_rows(values, table, run.output, run.run_id)
