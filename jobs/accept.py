"""`accept`: adds problems of a finished run to a file of suppressions, and judges the run again."""

import sys
from collections.abc import Iterator, Sequence

from pydantic import ValidationError

from jobs import publish
from jobs import run as job
from pipeline.gate.policy import find_extent
from pipeline.gold.registry import pages
from pipeline.model.errors import UsageError
from pipeline.model.finding import Finding
from pipeline.model.text import format_count, sanitise
from pipeline.report import screen
from pipeline.report.acceptance import draft_entries, name_finding
from pipeline.report.urgency import is_still_harmful
from pipeline.report.words import Line, join_some
from pipeline.run.verdict import rejudge
from pipeline.run.verdict.accept import Choice, choose_findings, keep_policy
from pipeline.settings import suppression_file
from pipeline.settings.config import Config
from pipeline.settings.suppression_text import Terms
from pipeline.settings.suppressions import Suppression
from pipeline.storage import commits, mirror_output

_NO_KEY = (
    "This run was redacted without a key, so later audits can give its findings other ids, and fail again. "
    "To keep the ids, set redact_key_file."
)
_NO_SIZE = (
    "The audit has no size for this, so the entry also accepts its growth. Prefer an early expiry."
)
_HARM = "This still blocks consumers or puts records at risk"


def run(config: Config, ids: Sequence[str], terms: Terms, file_name: str, wait_s: float) -> int:
    """Accepts the problems with these ids, or else those of `--all`. Returns the exit code of the new verdict."""
    _check_terms(terms, config.now_ms)
    if mirror_output.is_claimed(config.output):
        raise UsageError(
            f"{sanitise(config.output)} holds runs of the command mirror, which cannot be judged again. Add the "
            "entry that `show FINDING_ID` prints to your suppressions, and run mirror again."
        )
    with job.hold_finished_output(config, wait_s):
        with commits.remember_listings():
            completed = rejudge.load_intact(config)
        config = keep_policy(config, completed)
        with suppression_file.open_file(file_name, list(pages.PAGES)) as file:
            config = config.model_copy(update={"suppressions": file.entries})
            choice = choose_findings(config, completed, ids)
            if choice.findings:
                file.add(draft_entries(choice.findings), terms)
        with job.allow_closed_pipe():
            screen.print_labelled(screen.make_console(), _describe(choice, file_name, terms))
            if not completed.summary.get("redaction", {}).get("is_key_given", True):
                screen.print_labelled(screen.make_console(), [Line("Warning", _NO_KEY)])
            print()
        config = config.model_copy(update={"suppressions": file.entries})
        result = rejudge.gate(config, sys.argv[1:])
    job.show_revisited(result, "text", config.run_id)
    publish.warn_of_outdated_targets(config.output, result.run_id)
    return result.exit_code


def _check_terms(terms: Terms, now_ms: int | None) -> None:
    """Holds the options to the rules of the file."""
    try:
        entry = Suppression.model_validate(
            {"code": "any", "scope": {"topic": "*"}, **terms._asdict()}
        )
    except ValidationError as error:
        mistake = error.errors()[0]
        reason = mistake["msg"].removeprefix("Value error, ")
        raise UsageError(f"--{mistake['loc'][0]}: {reason}") from None
    if entry.is_expired(now_ms):
        raise UsageError(
            f"--expires {sanitise(terms.expires)} has passed in UTC, so the entries would accept nothing."
        )


def _describe(choice: Choice, file_name: str, terms: Terms) -> Iterator[Line]:
    if choice.findings:
        count = format_count(len(choice.findings), "finding")
        yield Line("Accepted", f"{count} until {terms.expires}: {_name_some(choice.findings)}.")
        yield Line(
            "File",
            f"The entries are in {file_name}. Later audits need that file in --suppressions, or in the setting "
            "suppressions.",
        )
    else:
        yield Line("File", f"Nothing was added to {file_name}.")
    if choice.suppressed:
        yield Line(
            "Note",
            f"The file already accepts {_name_some(choice.suppressed)}. To change a date or a reason, edit the file.",
        )
    if harmful := list(filter(is_still_harmful, choice.findings)):
        yield Line("Warning", f"{_name_some(harmful)}. {_HARM}, and accepting does not end it.")
    if sizeless := [
        row for row in choice.findings if find_extent(row) is None and not is_still_harmful(row)
    ]:
        yield Line("Warning", f"{_name_some(sizeless)}. {_NO_SIZE}")
    if choice.harmful:
        names = _name_some([problem.first for problem in choice.harmful])
        yield Line("Left out", f"{names}. {_HARM}. Repair it, or accept it by its id.")


def _name_some(findings: Sequence[Finding]) -> str:
    return join_some([f"{row.finding_id[:12]} ({name_finding(row)})" for row in findings])
