"""Separates the commands in a finding's advice from its words, so that they can be copied."""

from __future__ import annotations

import re
import shlex
from typing import Any, NamedTuple

from pipeline.gold.findings import Finding
from pipeline.model.installation import LAUNCHER
from pipeline.model.text import sanitise
from pipeline.report.words import Row

ANY_CLUSTER = "--bootstrap-server <host:port>"
"""Commands hold this where the cluster's address is not known."""
_SHELL_WORD = r"""(?:[\w@%+=:,./-]|'[^']*'|"'")+"""
_COMMAND = re.compile(
    rf"kafka-[a-z-]+\.sh (?:{ANY_CLUSTER}|--bootstrap-server {_SHELL_WORD}(?: --command-config {_SHELL_WORD})?)"
    r"(?: [A-Za-z0-9._:/=@-]+)+(?=$|[;.)]|:? [A-Za-z(])"
)
_PLAIN_ID = re.compile(r"[A-Za-z0-9._-]*")
EARLIER_ADVICE = {
    "resolved": "This is resolved. The earlier advice was",
    "not_seen": "This run could not check it. The earlier advice was",
}
"""The heading of the advice for a finding of an earlier run. Its commands must not be run as they are."""


class Piece(NamedTuple):
    is_command: bool
    text: str


def hide_output(summary: Row, output: str) -> str:
    """Returns the output root for a command in a file. A redacted run does not reveal the names of folders."""
    return "DIR" if "redaction" in summary else output


def format_show_command(finding: Finding, output: str, launcher: str = LAUNCHER) -> str:
    """Returns the shell command that prints the details of a finding."""
    return f"{launcher} show {finding['finding_id'][:12]} --output {shlex.quote(output)}"


def extract_commands(finding: Finding) -> list[str]:
    """Returns the commands of the advice. There are none if a shell or a reader could misread one of the names."""
    ids = (finding[name] or "" for name in ("topic", "transactional_id", "group_id"))
    if not all(_PLAIN_ID.fullmatch(identifier) for identifier in ids):
        return []
    return [match[0].rstrip(".:") for match in _COMMAND.finditer(finding["advice"])]


def split_advice(finding: Finding) -> list[Piece]:
    """Returns the commands of the advice, and the words between them."""
    pieces, rest = [], sanitise(finding["advice"])
    for command in () if finding["status"] in EARLIER_ADVICE else extract_commands(finding):
        words, _, rest = rest.partition(command)
        pieces += [Piece(False, _trim(words)), Piece(True, command)]
    pieces.append(Piece(False, _trim(rest) if pieces else rest))
    return [piece for piece in pieces if piece.text]


def _trim(words: str) -> str:
    """Removes the punctuation that separated words from a command. Matching parentheses stay."""
    words = words.lstrip(" ;.)").rstrip(" ;.(")
    return words if words.count("(") == words.count(")") else words.strip("()")


def fill_address(finding: Row, bootstrap_server: str, command_config: str | None) -> dict[str, Any]:
    """Puts a cluster's address into the commands, unless an id holds the placeholder's text itself."""
    options = ["--bootstrap-server", bootstrap_server]
    options += ["--command-config", command_config] if command_config else []
    advice, steps = finding["advice"], finding.get("advice_steps")
    if advice and not any(
        ANY_CLUSTER in (finding[name] or "") for name in ("transactional_id", "group_id")
    ):
        advice = advice.replace(ANY_CLUSTER, shlex.join(options))
        steps = steps and [
            step
            | {
                "command": step["command"]
                and step["command"].replace(ANY_CLUSTER, shlex.join(options))
            }
            for step in steps
        ]
    return {**finding, "advice": advice, "advice_steps": steps}
