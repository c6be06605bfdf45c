"""Judges a run and writes its files. They all show the same summary, and `summary.json` is written last.

A run fails if the gate refuses a finding (`pipeline/gate/policy.py`). Otherwise it passes only if it has no doubt.
`pipeline/report/terminal.py` prints the result.
"""

import hashlib
import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, cast

from pipeline.answers.overview import build_overview
from pipeline.applications.by_id.record_rules.suite import find_dropped_rules
from pipeline.bronze.coverage.doubts import (
    Doubt,
    list_messages,
    list_uncounted,
    list_unmet_requirements,
    make_lost_proof_doubt,
    read_doubts,
    select_for_groups,
    store_doubts,
)
from pipeline.bronze.inputs.plan import UNKNOWN_CLUSTER
from pipeline.gate.frames import Judged
from pipeline.gate.policy import find_idle_rules, is_failing, suppress
from pipeline.gate.result import decide
from pipeline.gate.unproven import drop_excused, list_unproven_doubts
from pipeline.gold import finding_lists
from pipeline.gold.cut_lists import list_note_doubts
from pipeline.gold.registry.detectors import get_detector
from pipeline.model.errors import LostTable
from pipeline.model.finding import INFO, PROVEN, Finding
from pipeline.model.summary import (
    Check,
    Policy,
    RunFacts,
    Summary,
    SuppressionUsage,
    count_findings,
    find_copy_time_ms,
    get_audit_time_ms,
    get_scope,
    read_detector_states,
)
from pipeline.model.verdict import Verdict
from pipeline.report.applications.deliveries import count_unchecked
from pipeline.report.applications.read import Applications, read_applications
from pipeline.report.causes import find_consequences, find_effects
from pipeline.report.examples import format_reference
from pipeline.report.files import format_finding_lines, write_json
from pipeline.report.junit import render_junit
from pipeline.report.markdown import render_markdown
from pipeline.report.page import render_page_files
from pipeline.report.problem_entries import list_problem_entries
from pipeline.report.problems import find_problems
from pipeline.report.suspicions import is_suspicion
from pipeline.report.uncompared import find_uncompared_pipelines
from pipeline.report.words import Row
from pipeline.run.verdict import open_metrics
from pipeline.run.verdict.main_judgement import (
    read_main_findings,
    restore_summary,
    select_findings,
    select_judged,
)
from pipeline.settings.config import Config
from pipeline.settings.patterns import fits
from pipeline.settings.sections import Gate
from pipeline.storage import store
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold, silver
from schemas.applications import GROUP_TOPIC
from schemas.groups import GROUP_INCIDENT


@dataclass(frozen=True)
class AuditResult:
    """The result of a run. `summary` is the content of `summary.json`, and `findings` are the selected ones."""

    run_id: str
    verdict: Verdict
    exit_code: int
    summary: Summary
    findings: list[Finding]
    output_dir: str
    warnings: list[str] = field(default_factory=list, kw_only=True)
    """What went wrong in the maintenance of the output, after the summary was written."""

    @property
    def examples(self) -> list[dict[str, Any]]:
        """The selected findings as the lines of `findings.jsonl`."""
        return [finding.to_row(self.run_id) for finding in self.findings]


def suppress_unseen(findings: Iterable[Finding], config: Config) -> list[Finding]:
    """Returns the findings that the run could not check again, each as either open or suppressed."""
    unseen = [replace(row, status="open") for row in findings if row.status == "not_seen"]
    judged, _ = suppress(unseen, config.suppressions, config.now_ms, find_consequences(unseen))
    return judged


def explain_unproved(
    findings: list[Finding], lost: Mapping[str, str], config: Config
) -> list[Doubt]:
    """Returns the `lost_proofs` of those earlier findings that would prevent a pass and are not suppressed."""
    return [
        make_lost_proof_doubt(finding, lost[finding.finding_id])
        for finding in suppress_unseen(findings, config)
        if finding.finding_id in lost
        and (is_failing(finding, config.gate) or list_unproven_doubts([finding], config.gate))
    ]


def digest_findings(findings: Iterable[Finding]) -> str:
    """Hashes which findings a run has and how grave they are. Suppressions do not change the result."""
    lines = sorted(
        f"{finding.finding_id} {finding.code} {finding.label} {finding.severity} {finding.certainty} "
        + (finding.status if finding.status in (*gold.ENDED, "not_seen") else "")
        for finding in findings
    )
    return hashlib.sha256("\n".join(lines).encode()).hexdigest()


def conclude(
    tables: RunTables,
    facts: RunFacts,
    config: Config,
    findings: list[Finding],
    suppressions: list[SuppressionUsage],
    earlier_checks: Sequence[Check] = (),
) -> AuditResult:
    """Judges a run whose tables are written.

    `facts` are the parts of the summary that do not depend on the gate, and `suppressions` is the usage of each entry.
    `earlier_checks` are the results of the last judgement, if the run is judged again.
    """
    shown = select_findings(findings, config.selection, facts.get("declared_applications", ()))
    doubts = [
        *read_doubts(facts),
        *explain_unproved(shown, facts.get("lost_proofs", {}), config),
        *list_unproven_doubts(shown, config.gate, facts.get("declared_applications", ())),
        *list_note_doubts(facts.get("finding_limit_notes", {}), config.gate),
        *list_unmet_requirements(config.gate.require, read_detector_states(facts)),
        *list_uncounted(config.applications, facts.get("declared_applications", ())),
    ]
    group_topics = _read_group_topics(tables, config)
    unexcused = drop_excused(doubts, findings, shown, config.gate)
    judged = Judged(
        tables=tables,
        findings=findings,
        shown=shown,
        doubts=list_messages(select_for_groups(unexcused, config.selection.group, group_topics)),
        as_of_ms=find_copy_time_ms(facts["coverage"]),
        now_ms=config.now_ms,
        name_finding=format_reference,
        duplicate_keys=facts["duplicate_keys"],
        records=facts.get("records"),
        earlier_checks=earlier_checks,
    )
    # This import takes seconds, so `jobs.run` starts it in the background.
    from pipeline.gate import checkpoint, data_docs, own_suites

    checks = checkpoint.judge(judged, config.gate)
    checks += own_suites.judge_suites(config.gate.suites, facts.get("suites", ()))
    verdict, exit_code = decide(checks)
    summary: Summary = {
        **facts,
        "selection": config.selection.model_dump(exclude_none=True),
        "verdict": verdict.value,
        "exit_code": exit_code,
        "gate": _summarise_policy(judged, config.gate),
        "counts": count_findings(shown),
        "findings_digest": digest_findings(findings),
        "doubts": store_doubts(doubts)["doubts"],
        "could_not_judge": judged.doubts,
        "expectations": [check.to_dict() for check in checks],
        "suppressions": suppressions,
    }
    summary.pop("group_topics", None)
    if group_topics:
        summary["group_topics"] = group_topics
    if uncompared := find_uncompared_pipelines(tables):
        summary["uncompared_pipelines"] = uncompared
    summary.pop("unchecked_records", None)
    if unchecked := count_unchecked(tables, summary):
        summary["unchecked_records"] = unchecked
    problems = find_problems(summary, shown)
    summary["problem_count"] = len(problems)
    summary["problems"] = list_problem_entries(tables, summary, problems)
    add_overview(tables, summary, findings, config, facts.get("selection", {}))
    directory = store.join(config.output, "runs", facts["run_id"])
    if config.gate.data_docs or "data_docs" in facts:  # Pages of an earlier verdict must not stay.
        summary["data_docs"] = data_docs.write_data_docs(
            checks, directory, facts["run_id"], judged.as_of_ms or 0
        )
    return AuditResult(facts["run_id"], verdict, exit_code, summary, shown, directory)


def _read_group_topics(tables: RunTables, config: Config) -> list[str]:
    """Returns the topics that the groups of `--group` read, write or declare. It is empty if they are not known."""
    patterns = config.selection.group
    if patterns is None:
        return []
    topics = {
        row["topic"]
        for table in (GROUP_TOPIC, GROUP_INCIDENT)
        for row in tables.allow_lost().read(table, ["group_id", "topic"]).to_pylist()
        if fits(row["group_id"], patterns)
    }
    for entry in config.applications:
        if topics and fits(entry.name, patterns):
            topics.update(entry.inputs or (), entry.output_topics, entry.dead_letters)
    return sorted(topics)


def _summarise_policy(run: Judged, gate: Gate) -> Policy:
    failing = [finding for finding in run.shown if is_failing(finding, gate)]
    without_rules = gate.model_copy(update={"rules": ()})
    excused = sum(
        is_failing(finding, without_rules) and not is_failing(finding, gate)
        for finding in run.shown
    )
    unproven = [
        finding for finding in run.shown if _is_unproven(finding) and not is_failing(finding, gate)
    ]
    suspicions = [row for row in run.shown if is_suspicion(row) and not is_failing(row, gate)]
    has_topics = silver.REPLICA not in run.tables.lost
    idle_rules = find_idle_rules(gate, read_topics(run.tables)) if has_topics else []
    return {
        **cast(Policy, gate.model_dump(mode="json")),
        "failing": len(failing),
        "effects": len(find_effects(failing)),
        "excused": excused,
        "unproven": len(unproven),
        "unproven_applications": len({finding.group_id for finding in unproven + suspicions}),
        "idle_rules": idle_rules + find_dropped_rules(gate.records, run.records or {}),
    }


def _is_unproven(finding: Finding) -> bool:
    """Whether a current finding says that an application may be at fault, without proving it."""
    return (
        get_detector(finding.code).is_about_applications
        and finding.status in gold.CURRENT
        and finding.severity != INFO
        and finding.certainty != PROVEN
    )


def read_topics(tables: RunTables) -> set[str]:
    """Returns the topics that a run replayed."""
    return set(tables.allow_lost().read(silver.REPLICA, ["topic"])["topic"].to_pylist())


def add_overview(
    tables: RunTables,
    summary: Summary,
    findings: list[Finding],
    config: Config,
    stored_selection: Mapping[str, Any],
) -> None:
    """Adds the lines about timeouts and waiting consumers, as far as the selection shows them.

    If they need a lost table, the stored lines stay, provided that they were made for the same selection.
    """
    is_selected = partial(finding_lists.is_selected, selection=config.selection)
    try:
        summary["overview"] = build_overview(tables, summary, findings, is_selected)
    except LostTable as error:
        is_same_selection = config.selection.model_dump(exclude_none=True) == stored_selection
        if not is_same_selection or "overview" not in summary:
            reason = f"the output has lost its table {error.folder}"
            summary["overview"] = {
                "waiting": f"It is not known whether consumers are blocked, because {reason}."
            }


def write_files(
    tables: RunTables, result: AuditResult, config: Config, earlier_runs: Sequence[Row] = ()
) -> None:
    """Writes all files of the run except `summary.json`. The page shows the trend over `earlier_runs`."""
    files = {
        "findings.jsonl": format_finding_lines(result.findings, result.run_id),
        **render_files(tables, result, config, result.findings, earlier_runs),
    }
    store.write_files(result.output_dir, files)


def render_files(
    tables: RunTables,
    result: AuditResult,
    config: Config,
    judged: list[Finding],
    earlier_runs: Sequence[Row],
) -> dict[str, Iterable[str]]:
    """Returns the reports. `junit.xml` is a verdict, so it holds the judged findings whichever are shown."""
    failing = [finding for finding in judged if is_failing(finding, config.gate)]
    applications = read_applications(tables, result.summary, result.findings)
    texts = {
        "junit.xml": render_junit(result.summary, failing, config.max_examples, judged),
        "summary.md": render_markdown(
            result.summary, result.findings, config.max_examples, config.output
        ),
        open_metrics.FILE_NAME: _format_main_metrics(tables, result.summary, judged, applications),
        **render_page_files(
            tables, result.summary, result.findings, config, earlier_runs, applications=applications
        ),
    }
    return {name: [text] for name, text in texts.items()}


def _format_main_metrics(
    tables: RunTables, summary: Summary, judged: list[Finding], shown: Applications
) -> str:
    """Operators alert on the metrics, so the verdict that one team has asked for does not change them."""
    if "main_judgement" in summary:
        summary = restore_summary(summary)
        judged = select_judged(read_main_findings(tables, summary), summary)
    elif not summary.get("shown"):  # The page shows what was judged.
        return open_metrics.format_metrics(tables, summary, judged, shown)
    return open_metrics.format_metrics(tables, summary, judged)


def write_summary(result: AuditResult) -> None:
    """Writes `summary.json`. It comes last, because its presence shows that the run is complete."""
    write_json(store.join(result.output_dir, "summary.json"), result.summary)


def write_result(result: AuditResult, output: str, sequence: int) -> None:
    """Writes the run's row and then `summary.json`."""
    stored.replace_rows([build_run_row(result, sequence)], gold.RUN, output, result.run_id)
    write_summary(result)


def build_run_row(result: AuditResult, sequence: int) -> tuple[object, ...]:
    """Returns the row of `gold.run`."""
    summary = result.summary
    return (
        result.run_id,
        sequence,
        summary["cluster_id"] or UNKNOWN_CLUSTER,
        result.verdict.value,
        result.exit_code,
        summary["coverage"]["last_broker_ms"],
        True,
        json.dumps(summary, sort_keys=True),
        get_scope(summary),
        get_audit_time_ms(summary),
    )
