"""Every command of ours that the manual prints is accepted by the command line. Nothing is run."""

import re
import shlex
from itertools import takewhile

import click
import pytest

from jobs.cli import SPARK, cli
from pipeline import collect
from tests.architecture.test_docs import PAGES

COMMAND = re.compile(
    r"(spark-submit\.sh|(?<![\w/-])kafka-transaction-audit|jobs/main\.py|python3 (?:collect\.py|-)) +"
    r'((?:"[^"]*"|[^`\n])*)'
)
MANUAL = "\n".join(page.read_text(encoding="utf-8") for page in PAGES).replace("\\\n", " ")
FORMAT_NAME = "kafka-transaction-audit copy"
COMMANDS = {
    f"collect {rest}" if program.startswith("python3") else rest
    for program, rest in COMMAND.findall(MANUAL)
    if f"{program} {rest}" != FORMAT_NAME
}


def _parse(command: str) -> None:
    words = shlex.split(re.sub(r"\[(--.*?)\]", r"\1", command), comments=True)
    words = list(takewhile(lambda word: word not in (SPARK, "|", "<", ">"), words))
    job = words.pop(0) if words and words[0] in cli.commands else "audit"
    if job == "collect":
        collect.build_parser("collect.py").parse_args(words)
    elif words not in (["--help"], ["--version"]):
        cli.commands[job].make_context(job, words)


@pytest.mark.parametrize("command", sorted(COMMANDS))
def test_a_command_of_the_manual_parses(command: str) -> None:
    _parse(command)


def test_the_commands_are_found() -> None:
    assert {"blocked", "collect", "--input"} <= {command.partition(" ")[0] for command in COMMANDS}


@pytest.mark.parametrize("command", ["blokced", "show --input x", "gate --format prose", "sql 1 2"])
def test_a_wrong_command_is_noticed(command: str) -> None:
    with pytest.raises(click.UsageError):
        _parse(command)
