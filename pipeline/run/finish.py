"""Ends a step: writes the result of its run, and removes the runs that have expired."""

from typing import cast

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind, read_doubts, store_doubts
from pipeline.earlier_releases.layouts import SEGMENT_CACHE, SEGMENT_CACHE_FILES
from pipeline.gold.registry.detectors import DETECTORS
from pipeline.model.summary import Policy, Summary, count_findings
from pipeline.model.verdict import Verdict
from pipeline.run import expiry
from pipeline.run.latest import update_latest
from pipeline.run.steps.handover import TABLES, StepRecord
from pipeline.run.steps.second_read import describe_needs
from pipeline.run.steps.step import AuditStep
from pipeline.run.steps.step_text import StepResult
from pipeline.run.verdict.conclusion import AuditResult, write_files, write_result, write_summary
from pipeline.run.verdict.describe import describe_run
from pipeline.run.view_files import write_view_files
from pipeline.silver.run import ActiveRun
from pipeline.storage import store, unfinished
from pipeline.storage.tables.history_parts import write_history_parts
from pipeline.storage.tables.run_tables import RunTables


def finish_run(run: ActiveRun, result: AuditResult, step: AuditStep) -> AuditResult:
    """Writes the reports, the history views, and the row of `gold.run`, which makes the run complete."""
    step.begin_stage("writing the report")
    other_runs = [row for row in step.history if row["run_id"] != run.run_id]
    result.summary["timing"] = {
        **step.summarise_timing(),
        "kept_bytes": sum(segment.kept_bytes for segment in run.ingested.segments),
        "is_repeated": len(other_runs) < len(step.history),
    }
    keep_runs = expiry.count_kept_runs(run.config)
    retained_ids = expiry.list_retained_runs(run.output, run.run_id, keep_runs)
    write_files(
        run.tables, result, run.config, [row for row in other_runs if row["run_id"] in retained_ids]
    )
    write_history_parts(run.tables)
    write_view_files(run.output, is_private=run.config.redact)
    write_result(result, run.output, sequence=other_runs[-1]["sequence"] + 1 if other_runs else 1)
    update_latest(run.output, run.run_id)
    unfinished.clear(run.output)
    expired_ids = expiry.expire_runs(run.output, keep_runs, result.warnings.append)
    if "latest" in expired_ids:
        update_latest(run.output, run.run_id)  # A run of that name shared the folder.
    if not expired_ids.isdisjoint(run.tables.history.list_nights()):
        # Separate steps cannot know in advance which nights expire.
        write_history_parts(RunTables(run.output, run.run_id))
    if store.exists(old_cache := store.join(run.output, SEGMENT_CACHE)):
        store.remove_files(old_cache, SEGMENT_CACHE_FILES)
    return result


def stop_early(run: ActiveRun, record: StepRecord, step: AuditStep) -> StepResult:
    """Ends a step that stops before the detectors. Its summary says that it judged nothing."""
    reason = f"no detector ran, because the run was told to stop after {run.config.stage}"
    unmet_needs: dict[str, str | None] = {detector.code: reason for detector in DETECTORS}
    described = describe_run(run._replace(earlier_runs=()), record.origin, unmet_needs)
    summary: Summary = {
        **described,
        "verdict": Verdict.UNKNOWN.value,
        "exit_code": 0,
        "gate": {**cast(Policy, run.config.gate.model_dump(mode="json")), "failing": 0},
        "counts": count_findings([]),
        **store_doubts([Doubt(DoubtKind.NO_DETECTOR_RAN, reason), *read_doubts(described)]),
        "expectations": [],
        "suppressions": [],
        "timing": step.summarise_timing(),
    }
    names = (table.full_name for table in TABLES[run.config.stage])
    result = StepResult(
        run_id=run.run_id,
        verdict=Verdict.UNKNOWN,
        exit_code=0,
        summary=summary,
        findings=[],
        output_dir=store.join(run.output, "runs", run.run_id),
        step=run.config.stage,
        written_rows={name: record.rows[name] for name in names},
        notes=describe_needs(run),
    )
    if run.run_id in unfinished.list_runs(run.output):  # Otherwise its earlier verdict still holds.
        write_summary(result)
    return result
