"""Turns the advice that earlier releases stored as text into steps, when a finding is read."""

import re
from collections.abc import Mapping
from typing import Any

from pipeline.model.advice import (
    ANY_CLUSTER,
    READ_COMMITTED_IN_SPARK,
    Advice,
    Role,
    Step,
    are_plain,
)

_SHELL_WORD = r"""(?:[\w@%+=:,./-]|'[^']*'|"'")+"""
_COMMAND = re.compile(
    rf"kafka-[a-z-]+\.sh (?:{ANY_CLUSTER}|--bootstrap-server {_SHELL_WORD}(?: --command-config {_SHELL_WORD})?)"
    r"(?: [A-Za-z0-9._:/=@-]+)+(?=$|[;.)]|:? [A-Za-z(])"
)
_CHANGE_ISOLATION_AT_ONCE = (
    "Set the option kafka.isolation.level of the source to read_committed. Keep the checkpoint."
)


def recover_advice(row: Mapping[str, Any]) -> Advice:
    """Finds the commands in a finding that has only the text of its advice, and no `advice_steps`."""
    text = row["advice"] or ""
    if not are_plain(row["topic"], row["transactional_id"], row["group_id"]):
        # Such a name could pass for a command.
        return Advice(Step(text, role=Role.RUNNING_TEXT))
    steps = []
    end = 0
    for match in _COMMAND.finditer(text):
        command = match[0].rstrip(".:")
        steps.append(Step(text[end : match.start()], command, role=Role.RUNNING_TEXT))
        end = match.start() + len(command)
    return Advice(*steps, Step(text[end:], role=Role.RUNNING_TEXT))


_IRREVERSIBLE_WORDS = frozenset(
    ("abort", "forceTerminateTransaction", "--reset-offsets", "--delete-offsets")
)
_IRREVERSIBLE_TEXT = re.compile(
    r"Rebuild the replica on |Of the rows of each |Compare the rows of each repeated |Before the group reads again, "
)


def guess_marks(advice: Advice) -> Advice:
    """Releases up to 1.9.0 stored no `advice_marks`, so the commands and the first words of the steps have to tell."""

    def mark(step: Step) -> Step:
        words = (step.command or "").split()
        if _IRREVERSIBLE_WORDS.intersection(words) or _IRREVERSIBLE_TEXT.match(step.text):
            return step._replace(is_irreversible=True)
        if "describe" in words or "--describe" in words:
            return step._replace(settles=())
        return step._replace(saves_records=step.text.startswith(("Save the ", "Back up the ")))

    return Advice(*(Advice(mark(step)) for step in advice.paragraphs))


def correct_advice(advice: Advice) -> Advice:
    """Replaces a step of releases up to 1.8.0 that stops a Spark job if a transaction is open in its input."""
    if not any(_CHANGE_ISOLATION_AT_ONCE in step.text for step in advice.paragraphs):
        return advice
    return advice.convert(
        lambda text: text.replace(_CHANGE_ISOLATION_AT_ONCE, READ_COMMITTED_IN_SPARK)
    )
