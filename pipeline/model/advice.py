"""What to do about a finding: instructions, and the commands that carry them out."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

ANY_CLUSTER = "--bootstrap-server <host:port>"
"""Commands hold this where the cluster's address is not known."""
CONSOLE_CONSUMER = "kafka-console-consumer.sh"
END_OF_PARAGRAPH = ""
"""In the place of a command, this keeps the words of a step apart from those of the next."""
_PLAIN_NAME = re.compile(r"[A-Za-z0-9._-]*")


class Step(NamedTuple):
    """Words, and the command that follows them. The words hold the spaces and punctuation of the running text."""

    instruction: str
    command: str | None = None


@dataclass(frozen=True, init=False)
class Advice:
    """Steps in their order. It is made of texts, steps and other advice, and `str` gives it as one text."""

    steps: tuple[Step, ...]

    def __init__(self, *parts: str | Step | Advice) -> None:
        steps: list[Step] = []
        for part in parts:
            step = Step(part) if isinstance(part, str) else part
            for instruction, command in step.steps if isinstance(step, Advice) else [step]:
                if steps and steps[-1].command is None:
                    instruction = steps.pop().instruction + instruction
                if instruction or command:
                    steps.append(Step(instruction, command))
        object.__setattr__(self, "steps", tuple(steps))

    def __str__(self) -> str:
        return "".join(step.instruction + (step.command or "") for step in self.steps)

    def __bool__(self) -> bool:
        return bool(self.steps)

    def convert(self, change: Callable[[str], str]) -> Advice:
        """Applies a function to each instruction and each command."""
        return Advice(
            *(Step(change(words), command and change(command)) for words, command in self.steps)
        )

    def fill_address(self, bootstrap_server: str, command_config: str | None = None) -> Advice:
        """Puts the options that reach a cluster into the commands. Words and names stay as they are."""
        return Advice(
            *(
                Step(words, command and fill_command(command, bootstrap_server, command_config))
                for words, command in self.steps
            )
        )


def fill_command(command: str, bootstrap_server: str, command_config: str | None) -> str:
    """Does for one command what `Advice.fill_address` does."""
    tool, _, arguments = command.partition(" ")
    if not arguments.startswith(ANY_CLUSTER):
        return command
    options = ["--bootstrap-server", bootstrap_server]
    if command_config:
        # The console consumer takes --command-config only from Kafka 4.2 on.
        flag = "--consumer.config" if tool == CONSOLE_CONSUMER else "--command-config"
        options += [flag, command_config]
    return f"{tool} {shlex.join(options)}{arguments.removeprefix(ANY_CLUSTER)}"


def are_plain(*names: str | None) -> bool:
    """Whether neither a shell nor a reader could misread these names in a command."""
    return all(_PLAIN_NAME.fullmatch(name or "") for name in names)


def make_command(tool: str, *arguments: str) -> Step:
    """Returns a call of one of Kafka's tools. Names belong in `format_option`."""
    return Step("", " ".join((tool, ANY_CLUSTER, *arguments)))


def format_option(option: str, value: str) -> str:
    """Quotes a value wherever a shell would act on it.

    A value with a leading dash is joined to its option by `=`, because Kafka's tools would take it for another option.
    """
    return option + ("=" if value.startswith("-") else " ") + shlex.quote(value)
