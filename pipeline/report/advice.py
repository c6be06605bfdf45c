"""Shows the steps of a finding's advice, with the commands that are safe to copy apart from the words."""

from __future__ import annotations

import shlex
from dataclasses import replace
from typing import NamedTuple

from pipeline.model.finding import Finding
from pipeline.model.installation import LAUNCHER, get_launcher
from pipeline.model.summary import Summary
from pipeline.model.text import sanitise

EARLIER_ADVICE = {
    "resolved": "This is resolved. The earlier advice was",
    "not_seen": "This run could not check it. The earlier advice was",
}
"""The heading of the advice for a finding of an earlier run. Its commands must not be run as they are."""


class Piece(NamedTuple):
    is_command: bool
    text: str


def hide_output(summary: Summary, output: str) -> str:
    """Returns the output root for a command in a file. A redacted run does not reveal the names of folders."""
    return "DIR" if "redaction" in summary else output


def format_show_command(finding: Finding, output: str, launcher: str = LAUNCHER) -> str:
    """Returns the shell command that prints the details of a finding."""
    return f"{launcher} show {finding.finding_id[:12]} --output {shlex.quote(output)}"


def format_question(
    question: str, output: str, run_id: str | None = None, launcher: str | None = None
) -> str:
    """Returns the shell command that asks `show`, by default about the newest run and as the user started us."""
    options = ["--output", output, *(["--run-id", run_id] if run_id else [])]
    words = [*options, "--", question] if question.startswith("-") else [question, *options]
    return f"{launcher or get_launcher()} show {shlex.join(words)}"


def extract_commands(finding: Finding) -> list[str]:
    """Returns the commands of the advice. There are none if a shell or a reader could misread one of the names."""
    steps = finding.advice.steps if finding.has_plain_names else ()
    return [sanitise(step.command) for step in steps if step.command]


def split_advice(finding: Finding) -> list[Piece]:
    """Returns the commands of the advice and the words between them, or one text if no command may be copied."""
    if finding.status in EARLIER_ADVICE or not extract_commands(finding):
        pieces = [Piece(False, str(finding.advice))]
    else:
        pieces = []
        for instruction, command in finding.advice.steps:
            pieces += [Piece(False, _trim(instruction)), Piece(True, command or "")]
    return [Piece(is_command, sanitise(text)) for is_command, text in pieces if text]


def _trim(words: str) -> str:
    """Removes the punctuation that separated words from a command. Matching parentheses stay."""
    words = words.lstrip(" ;.)").rstrip(" ;(")
    return words if words.count("(") == words.count(")") else words.strip("()")


def fill_address(finding: Finding, bootstrap_server: str, command_config: str | None) -> Finding:
    """Puts a cluster's address into the commands."""
    return replace(finding, advice=finding.advice.fill_address(bootstrap_server, command_config))
