"""Checks the tables and the findings of a run against the gate.

Spark counts duplicate keys, measures the record rules and runs the user's own suites. The results go into the summary,
so that `gate` can judge the run again without Spark.

`pipeline/run/verdict/conclusion.py` decides the verdict. Then `pipeline/run/finish.py` stores it and writes the report.
"""

from collections.abc import Callable
from functools import partial

from pyspark.sql import DataFrame

from pipeline.applications.by_id.record_rules.measure import measure_records
from pipeline.bronze.coverage.doubts import read_doubts, store_doubts
from pipeline.bronze.coverage.open_questions import list_questions
from pipeline.detect.common.rows import UNUSUAL_MARKERS
from pipeline.gate.keys import count_duplicate_keys
from pipeline.gate.result import Validation
from pipeline.gold.cut_lists import count_cut_lists, list_cut_doubts, list_cut_notes
from pipeline.gold.group_gaps import count_group_gaps, find_steady_ratios
from pipeline.model.query import Span
from pipeline.run import expiry
from pipeline.run.stages.findings import Detected
from pipeline.run.steps.handover import Origin
from pipeline.run.steps.second_read import hide_payloads
from pipeline.run.verdict.changes import list_changed_findings
from pipeline.run.verdict.conclusion import AuditResult, build_run_row, conclude
from pipeline.run.verdict.describe import describe_run
from pipeline.settings.config import Config
from pipeline.silver import views
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables import stored
from pipeline.storage.tables.job_names import name_subject
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas import gold
from schemas.table import Table


def reach_verdict(run: ActiveRun, origin: Origin, detected: Detected) -> AuditResult:
    """Returns the verdict with its summary. Every table except `gold.run` has to be written."""
    config = run.config
    findings = detected.findings
    summary = describe_run(run, origin, detected.unmet_needs, findings)
    summary["duplicate_keys"] = count_duplicate_keys(run.select, run.tables)
    if config.gate.records.rules:
        with name_subject("gate.records"):
            summary["records"] = measure_records(hide_payloads(run, origin.lost_for_rules))
    retained_ids = expiry.list_retained_runs(run.output, run.run_id, config.keep_runs)
    retained_runs = [row for row in run.earlier_runs if row["run_id"] in retained_ids]
    facts = run.to_facts()
    questions = list_questions(facts, facts.select(UNUSUAL_MARKERS), retained_runs)
    if cut_lists := count_cut_lists(facts):
        summary["finding_limit"] = {
            subject: [count._asdict() for count in counts] for subject, counts in cut_lists.items()
        }
        summary["finding_limit_notes"] = list_cut_notes(facts)
    # The terminal shows only the first doubts.
    doubts = [
        *list_cut_doubts(facts, cut_lists),
        *detected.doubts,
        *read_doubts(summary),
        *questions,
    ]
    summary = {**summary, **store_doubts(doubts)}
    summary["proofs"] = detected.proof_counts
    summary["lost_proofs"] = detected.lost_proofs
    if previous_id := summary["previous_run"]:
        previous = run.tables.open_other(previous_id)
        summary["changed_findings"] = list_changed_findings(previous, findings)
    summary["group_gaps"] = count_group_gaps(facts, detected.unmet_needs)
    if ratios := find_steady_ratios(facts, detected.unmet_needs):
        summary["steady_ratios"] = ratios
    judge = partial(
        conclude, run.tables, summary, findings=findings, suppressions=detected.suppressions
    )
    if config.gate.suites:
        with name_subject("gate.suites"):
            summary["suites"] = _run_own_suites(run, judge)
    return judge(config)


def _run_own_suites(run: ActiveRun, judge: Callable[[Config], AuditResult]) -> list[Validation]:
    """The row of `gold.run` is not yet written, so a suite gets it with the verdict of all other checks."""
    from pipeline.gate import own_suites

    spark = run.spark
    config = run.config
    run_id = run.run_id

    def read_table(table: Table) -> DataFrame:
        if table is not gold.RUN:
            return views.view(spark, table, run.tables, Span.RUN)
        gate = config.gate.model_copy(update={"suites": (), "data_docs": False})
        runs = stored.read_completed_runs(config.output)
        last = max((row["sequence"] for row in runs if row["run_id"] != run_id), default=0)
        row = build_run_row(judge(config.model_copy(update={"gate": gate})), last + 1)
        return make_local_frame(spark, [row], table.ddl())

    return own_suites.run_suites(own_suites.load_suites(config.gate.suites), read_table)
