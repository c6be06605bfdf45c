"""Judges or renders a completed run again from its tables. This reads no log and needs neither Spark nor Java.

Only for a run that lacks the figures of its page is Spark started, if it can be.
"""

import tempfile
import traceback
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import schemas
from pipeline.bronze.coverage.doubts import (
    UNFINISHED_AUDIT,
    read_doubts,
    select_input_doubts,
    store_doubts,
)
from pipeline.bronze.ingest import redaction
from pipeline.earlier_releases.summaries import add_gate_facts, are_findings_intact
from pipeline.gate.policy import suppress
from pipeline.gold import finding_lists
from pipeline.gold import findings as finding_rows
from pipeline.gold.figures import read_figures, store_figures
from pipeline.model.credentials import sanitise_command_line
from pipeline.model.errors import LostTable, OutputChanged, UsageError
from pipeline.model.finding import Finding
from pipeline.model.summary import Summary, SuppressionUsage, parse_summary
from pipeline.model.text import sanitise
from pipeline.model.verdict import Verdict
from pipeline.report.causes import find_consequences
from pipeline.report.words import Row
from pipeline.run.latest import update_latest
from pipeline.run.stored_proofs import read_unended
from pipeline.run.verdict import conclusion
from pipeline.run.verdict.conclusion import AuditResult
from pipeline.run.verdict.main_judgement import read_findings, select_findings, set_aside
from pipeline.run.verdict.selection import check, check_read_topics, check_topics
from pipeline.settings.config import Config
from pipeline.settings.record_rules import RecordRules
from pipeline.settings.sections import Gate, Selection
from pipeline.storage import commits, store, unfinished
from pipeline.storage.latest_run import read_latest
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import bronze, gold

_VARYING_KEYS = ("timing", "judged_by", "has_unfinished_audit", "lost_tables")


class CompletedRun(NamedTuple):
    """A completed run as its tables hold it. `sequence` is its position among the runs of the output."""

    run_id: str
    sequence: int
    summary: Summary
    findings: list[Finding]
    tables: RunTables


def load(output: str, run_id: str | None) -> CompletedRun:
    """Reads a completed run, by default the newest. Raises `UsageError` if there is no such run with a verdict."""
    rows = stored.read_completed_runs(output)
    chosen = [row for row in rows if run_id is None or row["run_id"] == run_id]
    if not chosen:
        what = "no completed run" if run_id is None else f"no completed run {run_id}"
        raise UsageError(
            unfinished.describe_next_step(output, run_id)
            or f"{output} holds {what}: audit something first"
        )
    row = chosen[-1]
    tables = RunTables(output, row["run_id"])
    findings = read_findings(tables)
    if not all(map(_can_be_shown, findings)):
        raise _describe_changed_findings(output, row["run_id"])
    summary = parse_summary(row["summary"])
    if not summary.get("expectations"):
        raise UsageError(f"run {row['run_id']} was written by an earlier version: audit again")
    summary.pop("has_unfinished_audit", None)
    if unfinished.is_marked(output):
        summary["has_unfinished_audit"] = True
    summary.pop("lost_tables", None)
    if lost := tables.lost:
        summary["lost_tables"] = sorted(set(lost.values()))
    return CompletedRun(
        row["run_id"], row["sequence"], summary, finding_lists.sort_by_severity(findings), tables
    )


def load_intact(config: Config) -> CompletedRun:
    """Reads the run to judge. Raises `OutputChanged` if it is not as its audit left it."""
    run = load(config.output, config.run_id)
    if config.run_id is None:
        _check_is_newest(config.output)
    check_findings(config.output, run)
    return run


def read_gate(summary: Summary) -> Gate:
    """Returns the settings with which a run was last judged."""
    return Gate.model_validate(
        {key: value for key, value in summary["gate"].items() if key in Gate.model_fields}
    )


def suppress_again(
    config: Config, run: CompletedRun
) -> tuple[list[Finding], list[SuppressionUsage]]:
    """Applies the present suppressions in place of those of the last judgement."""
    earlier_ids = read_unended(run.tables, _read_earlier_runs(config.output, run))
    findings = [
        replace(finding, status="open" if finding.finding_id in earlier_ids else "new")
        if finding.status == "suppressed"
        else finding
        for finding in run.findings
    ]
    return suppress(findings, config.suppressions, config.now_ms, find_consequences(findings))


@commits.remember_listings()
def report(config: Config, spark_options: Sequence[str] = ()) -> AuditResult:
    """Renders the page, `junit.xml` and `summary.md` of a run again; nothing is judged."""
    stored.read_logs_ahead(schemas.TABLES, config.output)
    run = load(config.output, config.run_id)
    config = redaction.redact_policy_for_rejudge(config, run.summary)
    _check_selection(config, run)
    directory = store.join(config.output, "runs", run.run_id)
    verdict = Verdict(run.summary["verdict"])
    summary: Summary = {**run.summary, "shown": config.selection.model_dump(exclude_none=True)}
    judged_selection = Selection.model_construct(**summary.get("selection", {}))
    if not summary["shown"]:
        config = config.model_copy(update={"selection": judged_selection})
    declarations = run.summary.get("declared_applications", ())
    shown = select_findings(run.findings, config.selection, declarations)
    conclusion.add_overview(run.tables, summary, run.findings, config, summary.get("selection", {}))
    result = AuditResult(run.run_id, verdict, summary["exit_code"], summary, shown, directory)
    config = config.model_copy(update={"gate": read_gate(run.summary)})
    judged = select_findings(run.findings, judged_selection, declarations)
    _add_missing_figures(config.output, run, spark_options)
    earlier_runs = _read_earlier_runs(config.output, run)
    files = conclusion.render_files(run.tables, result, config, judged, earlier_runs)
    store.write_files(directory, files)
    return result


@commits.remember_listings()
def gate(config: Config, arguments: list[str], spark_options: Sequence[str] = ()) -> AuditResult:
    """Judges a run with the present settings, and updates its tables if the judgement changed."""
    stored.read_logs_ahead(schemas.TABLES, config.output)
    run = load_intact(config)
    summary = run.summary
    is_private = "redaction" in summary
    config = _keep_record_rules(redaction.redact_policy_for_rejudge(config, summary), summary)
    _check_selection(config, run)
    earlier_runs = _read_earlier_runs(config.output, run)
    findings, suppressions = suppress_again(config, run)
    facts = summary.copy()
    add_gate_facts(facts)
    facts.pop("main_judgement", None)
    if main := set_aside(summary, run.findings, config.selection, findings):
        facts["main_judgement"] = main
    doubts = select_input_doubts(read_doubts(summary))
    if summary.get("has_unfinished_audit") and (
        config.run_id is None or run.run_id in unfinished.list_runs(config.output)
    ):
        doubts.insert(0, UNFINISHED_AUDIT)
    facts = {**facts, **store_doubts(doubts)}
    # The table still holds the statuses of the last judgement, and the same number of rows.
    result = conclusion.conclude(
        run.tables, facts, config, findings, suppressions, summary["expectations"]
    )
    result.summary["judged_by"] = {
        "command_line": sanitise_command_line(arguments, is_private=is_private),
        "configuration": config.fingerprint(),
    }
    _add_missing_figures(config.output, run, spark_options)
    conclusion.write_files(run.tables, result, config, earlier_runs)
    has_other_statuses = findings != run.findings
    if has_other_statuses:
        if main:  # If the process is killed, the team's statuses must not pass for those of the whole run.
            conclusion.write_result(result, config.output, run.sequence)
        rows = finding_rows.to_stored_rows(findings, run.run_id)
        stored.replace_rows(rows, gold.FINDING, config.output, run.run_id)
    if has_other_statuses or _drop_varying_keys(result.summary) != _drop_varying_keys(summary):
        conclusion.write_result(result, config.output, run.sequence)
    else:
        conclusion.write_summary(result)
    update_latest(config.output, run.run_id)
    return result


def _add_missing_figures(output: str, run: CompletedRun, spark_options: Sequence[str]) -> None:
    """No verdict rests on figures. So after any failure the page goes without them, and `figures.log` says why."""
    if read_figures(run.tables) is not None:
        return
    with tempfile.TemporaryDirectory() as folder:
        log = Path(folder, "figures.log")
        try:
            _compute_figures(output, run, spark_options, log)
        except Exception:
            with log.open("a", encoding="utf-8", errors="backslashreplace") as sink:
                traceback.print_exc(file=sink)
            text = log.read_text(encoding="utf-8", errors="replace")
            store.write_files(store.join(output, "runs", run.run_id), {log.name: [text]})


def _compute_figures(
    output: str, run: CompletedRun, spark_options: Sequence[str], log: Path
) -> None:
    from pipeline.gold.figure_queries import compute_figures  # These import PySpark.
    from pipeline.spark import session
    from pipeline.storage.tables.queries import RunQueries

    size_bytes = run.summary["coverage"]["bytes"]
    spark = session.build(options=spark_options, log=log, input_bytes=size_bytes, with_delta=False)
    # Without bronze, only the count of records by kind is missing, and the page then says that it cannot tell.
    tables = run.tables.allow_lost(*bronze.TABLES)
    with closing(RunQueries(spark, tables)) as queries:
        store_figures(compute_figures(queries.select, tables), output, run.run_id)


def _check_is_newest(output: str) -> None:
    """Refuses to judge an earlier run in place of one that was deleted from `gold.run`."""
    latest = read_latest(output)
    if latest and latest not in {row["run_id"] for row in stored.read_completed_runs(output)}:
        raise OutputChanged(
            f"{output}: gold/run has lost the newest run, {sanitise(latest)}: audit again, or name an earlier run "
            "with --run-id"
        )


def check_findings(output: str, run: CompletedRun) -> None:
    """Refuses findings that are not those of the audit. The run's verdict and files stay as they are."""
    digest = conclusion.digest_findings(run.findings)
    if not are_findings_intact(run.summary, digest, len(run.findings)):
        raise _describe_changed_findings(output, run.run_id)


def _can_be_shown(finding: Finding) -> bool:
    """The gate's expectations check the other columns, but no report can sort or name a row that fails here."""
    is_rated = finding.severity in gold.SEVERITIES and finding.certainty in gold.CERTAINTIES
    return is_rated and finding.title is not None


def _describe_changed_findings(output: str, run_id: str) -> OutputChanged:
    if run_id in unfinished.list_runs(output):
        return OutputChanged(
            f"{output}: a later audit has begun to replace run {run_id}, and has not finished. Audit again"
        )
    return OutputChanged(
        f"{output}: rows of run {run_id} in gold/finding were deleted or changed after its audit: restore "
        "the table, or audit again. To accept a finding, suppress it"
    )


def _keep_record_rules(config: Config, summary: Summary) -> Config:
    """Gives settings without record rules those of the audit, whose names are already redacted."""
    if config.gate.records.rules or "records" not in summary:
        return config
    settings = summary["records"].get("settings")
    if settings is None:
        raise UsageError(
            f"run {summary['run_id']} was audited with gate.records, but does not hold these rules: "
            "give them with --conf"
        )
    rules = RecordRules.model_validate(settings)
    return config.model_copy(update={"gate": config.gate.model_copy(update={"records": rules})})


def _check_selection(config: Config, run: CompletedRun) -> None:
    """Refuses a selection of something that the run did not read, because it would always pass."""
    tables = run.tables
    summary = run.summary
    findings = run.findings
    topics = conclusion.read_topics(tables)
    selection = config.selection
    read_patterns = summary["input"].get("topics")
    try:
        check_topics(selection, config.gate, topics)
        check(selection, tables, summary["coverage"], findings)
        if read_patterns and selection != Selection():
            check_read_topics(selection, read_patterns, topics)
            in_read_topics = selection.model_copy(update={"topics": read_patterns})
            check(in_read_topics, tables, summary["coverage"], findings)
    except UsageError as error:
        if not read_patterns or isinstance(error, LostTable):
            raise
        raise UsageError(
            f"{error}; this run was audited with --topics {sanitise(read_patterns)}, other topics need a new audit"
        ) from None


def _drop_varying_keys(summary: Summary) -> dict[str, object]:
    return {key: value for key, value in summary.items() if key not in _VARYING_KEYS}


def _read_earlier_runs(output: str, run: CompletedRun) -> list[Row]:
    """Returns the rows of `gold.run` of the completed runs before this one, oldest first."""
    return [row for row in stored.read_completed_runs(output) if row["sequence"] < run.sequence]
