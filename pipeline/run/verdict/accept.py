"""Chooses the findings of a completed run that the command `accept` adds to the suppressions."""

import re
from collections.abc import Sequence
from typing import NamedTuple

from pipeline.bronze.ingest import redaction
from pipeline.model.errors import OutputChanged, UsageError
from pipeline.model.finding import MIN_ID_LENGTH, Finding, match_id
from pipeline.model.text import sanitise
from pipeline.model.verdict import BROKEN_TABLES
from pipeline.report.acceptance import list_whole_problems
from pipeline.report.problems import Problem, find_problems
from pipeline.report.urgency import is_still_harmful
from pipeline.run.verdict import rejudge
from pipeline.run.verdict.conclusion import suppress_unseen
from pipeline.run.verdict.main_judgement import select_judged
from pipeline.run.verdict.rejudge import CompletedRun
from pipeline.settings.config import Config
from pipeline.settings.sections import Selection
from schemas.gold import ENDED

_ID = re.compile(rf"[0-9a-fA-F]{{{MIN_ID_LENGTH},64}}")
_KEPT_SETTINGS = ("severity", "certainty", "require", "rules", "max_copy_age_ms")


class Choice(NamedTuple):
    """What to accept.

    Attributes:
        harmful: The failing problems that `--all` leaves out, because their harm goes on.
        suppressed: The named findings that the file already accepts.
    """

    findings: Sequence[Finding]
    harmful: Sequence[Problem] = ()
    suppressed: Sequence[Finding] = ()


def keep_policy(config: Config, run: CompletedRun) -> Config:
    """Takes the thresholds and the selection from the run, so that only suppressions can change its verdict."""
    stored_gate = rejudge.read_gate(run.summary)
    kept = {name: getattr(stored_gate, name) for name in _KEPT_SETTINGS}
    return config.model_copy(
        update={
            "gate": config.gate.model_copy(update=kept),
            "selection": Selection.model_construct(**run.summary.get("selection", {})),
        }
    )


def choose_findings(config: Config, run: CompletedRun, ids: Sequence[str]) -> Choice:
    """Chooses the problems with these ids, or else those of `--all`, as far as the suppressions leave them open."""
    if run.summary["exit_code"] == BROKEN_TABLES:
        raise OutputChanged(
            f"the tables of run {run.run_id} failed their checks, so its findings may be wrong. Audit again "
            "before you accept any."
        )
    findings = _apply_suppressions(redaction.redact_policy_for_rejudge(config, run.summary), run)
    judged = select_judged(findings, run.summary)
    if ids:
        named = [_find_by_id(findings, prefix, run.run_id) for prefix in dict.fromkeys(ids)]
        unaccepted = [row for row in named if row.status != "suppressed"]
        return Choice(
            list_whole_problems(run.summary, judged, unaccepted),
            suppressed=[row for row in named if row.status == "suppressed"],
        )
    chosen = []
    harmful = []
    for problem in find_problems(run.summary, judged):
        if problem.is_failing and any(map(is_still_harmful, problem.findings)):
            harmful.append(problem)
        elif problem.is_failing:
            chosen += problem.findings
    return Choice(chosen, harmful)


def _apply_suppressions(config: Config, run: CompletedRun) -> list[Finding]:
    """Here, a finding that the run could not check again also shows by its status that an entry accepts it."""
    findings, _ = rejudge.suppress_again(config, run)
    unseen = suppress_unseen(findings, config)
    accepted = {row.finding_id: row for row in unseen if row.status == "suppressed"}
    return [accepted.get(row.finding_id, row) for row in findings]


def _find_by_id(findings: Sequence[Finding], prefix: str, run_id: str) -> Finding:
    if not _ID.fullmatch(prefix):
        raise UsageError(
            f"{sanitise(prefix)!r} is not the id of a problem. Give at least {MIN_ID_LENGTH} characters from the "
            "column PROBLEM, which the command report prints."
        )
    matches = match_id(findings, prefix)
    if not matches:
        raise UsageError(
            f"run {run_id} has no problem {prefix}. The command report lists its problems. For another run, add "
            "--run-id."
        )
    if len(matches) > 1:
        raise UsageError(f"{len(matches)} findings begin with {prefix}. Give more characters.")
    if matches[0].status in ENDED:
        raise UsageError(f"finding {prefix} has ended, so it needs no suppression. Leave it out.")
    return matches[0]
