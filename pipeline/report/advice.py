"""Shows the steps of a finding's advice, with the commands that are safe to copy apart from the words."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import replace

from pipeline.model.advice import Role, Step, number_steps
from pipeline.model.escaping import quote_words
from pipeline.model.finding import Finding
from pipeline.model.installation import LAUNCHER, get_launcher
from pipeline.model.summary import Summary
from pipeline.model.text import sanitise

EARLIER_ADVICE = {
    "resolved": "This finding is resolved. Its text describes the earlier state, and this advice no longer applies",
    "ended": "This finding has ended, and its text describes the earlier state",
    "not_seen": "This run could not check this finding, so this advice rests on an earlier run",
}
"""The heading of the advice for a finding of an earlier run. Its commands must not be run as they are."""


def hide_output(summary: Summary, output: str) -> str:
    """Returns the output root for a command in a file. A redacted run does not reveal the names of folders."""
    return "DIR" if "redaction" in summary else output


_is_for_python = ContextVar("is_for_python", default=False)


@contextmanager
def suggest_python_calls() -> Iterator[None]:
    """Inside the block, a next step is a call on a `Run` named `run` where there is one, and not a shell command."""
    token = _is_for_python.set(True)
    try:
        yield
    finally:
        _is_for_python.reset(token)


def is_for_python() -> bool:
    """Whether the caller is inside `suggest_python_calls`."""
    return _is_for_python.get()


def format_run_options(output: str, run_id: str | None) -> str:
    """Returns the options that choose a run. Without `run_id`, they choose the newest."""
    return quote_words("--output", output, *(["--run-id", run_id] if run_id else []))


def format_show_command(
    finding: Finding, output: str, launcher: str = LAUNCHER, run_id: str | None = None
) -> str:
    """Returns the shell command that prints the details of a finding."""
    return format_question(finding.finding_id[:12], output, run_id, launcher)


def format_question(
    question: str, output: str, run_id: str | None = None, launcher: str | None = None
) -> str:
    """Returns the shell command that asks `show`, by default about the newest run and as the user started us."""
    if is_for_python():
        return f"run.show({json.dumps(question)})"
    options = format_run_options(output, run_id)
    quoted = quote_words(question)
    words = f"{options} -- {quoted}" if question.startswith("-") else f"{quoted} {options}"
    return f"{launcher or get_launcher()} show {words}"


def lay_out_advice(finding: Finding) -> list[Step]:
    """Returns the notes and numbered steps, each with its cases. A command that is unsafe to copy joins the text."""
    can_copy = finding.status not in EARLIER_ADVICE and finding.has_plain_names
    advice = finding.advice.convert(sanitise)
    steps: list[Step] = []
    for step in number_steps(advice.paragraphs):
        if step.role is Role.RUNNING_TEXT:
            if not can_copy:
                return [Step(str(advice), role=Role.NOTE)]
            step = step._replace(text=_trim(step.text), role=Role.NOTE)
        if step.command and not can_copy:
            step = step._replace(text=f"{step.text} {step.command}", command=None)
        if step.role is Role.CASE and steps and not step.command:
            steps[-1] = steps[-1]._replace(cases=(*steps[-1].cases, step.text))
        elif step.text or step.command:
            steps.append(step)
    return steps


def _trim(words: str) -> str:
    """Removes the punctuation that separated words from a command. Matching parentheses stay."""
    words = words.lstrip(" ;.)").rstrip(" ;(")
    return words if words.count("(") == words.count(")") else words.strip("()")


def fill_address(finding: Finding, bootstrap_server: str, command_config: str | None) -> Finding:
    """Puts a cluster's address into the commands."""
    return replace(finding, advice=finding.advice.fill_address(bootstrap_server, command_config))
