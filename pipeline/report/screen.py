"""Prints lines on a terminal. Sentences are wrapped, commands stay whole, and no text is interpreted."""

import io
import os
import sys
import textwrap
from collections.abc import Iterable
from typing import TextIO

from rich.console import Console
from rich.text import Text

from pipeline.model.advice import Step
from pipeline.model.text import sanitise
from pipeline.report.words import COMMAND

WIDTH = 80
COLOURS = {
    **dict.fromkeys(("passed", "committed", "clear", "arrived", "resolved"), "green"),
    **dict.fromkeys(
        ("failed", "critical", "blocked", "lost", "repeated", "changed", "proven", "bad"), "red"
    ),
    **dict.fromkeys(("unknown", "major", "aborted", "open", "timeouts", "warning"), "yellow"),
    **dict.fromkeys(
        (
            "note",
            "unchecked",
            "partial",
            "not read",
            "gate",
            "suppress",
            "unproven",
            "look",
            "review",
        ),
        "yellow",
    ),
    **dict.fromkeys(("info", "not run"), "dim"),
    "minor": "cyan",
}
"""The colours of verdicts, severities, labels, and the states of applications and stores."""


class _Console(Console):
    def on_broken_pipe(self) -> None:
        """Lets the error through. Rich would end the process with exit code 1, which here means findings."""
        raise BrokenPipeError


def make_console(stream: TextIO | None = None) -> Console:
    """Returns a console that uses colours only on a terminal, and none with NO_COLOR.

    Text that is captured has none either, although Jupyter's kernel sets FORCE_COLOR.
    """
    stream = stream or sys.stdout
    is_captured = isinstance(stream, io.StringIO) and not stream.isatty()
    return _Console(
        file=stream,
        width=None if stream.isatty() else WIDTH,
        color_system=None if os.environ.get("NO_COLOR") or is_captured else "auto",
        markup=False,
        highlight=False,
        emoji=False,
        force_jupyter=False,
    )


def wrap_text(text: str, width: int) -> list[str]:
    """Words stay whole, so that they can be copied."""
    return textwrap.wrap(
        sanitise(text), max(width, 1), break_long_words=False, break_on_hyphens=False
    )


def print_line(target: Console, text: str, style: str = "", prefix: str = "") -> None:
    """Prints a text after a prefix and wraps it to that indent."""
    for row in wrap_text(text, target.width - len(prefix)):
        print_whole(target, prefix + row, style)
        prefix = " " * len(prefix)


def print_labelled(target: Console, lines: Iterable[tuple[str, str]]) -> None:
    """Prints texts beside their labels."""
    for label, text in lines:
        if label == COMMAND:
            print_whole(target, f"{label:9} {text}")
        else:
            print_line(target, text, COLOURS.get(label.lower(), ""), f"{label:9} ")


def print_step(target: Console, step: Step, prefix: str) -> None:
    """Prints a step of advice. Its command gets a line of its own, so that it can be copied whole."""
    prefix += step.mark
    indent = " " * len(prefix)
    print_line(target, step.text, prefix=prefix)
    if step.command:
        print_whole(target, f"{indent}  {step.command}")
    for case in step.cases:
        print_line(target, case, prefix=f"{indent}- ")


def print_whole(target: Console, text: str, style: str = "") -> None:
    """Prints one line without wrapping it, as a command needs."""
    target.print(Text(sanitise(text), style=style), overflow="ignore", no_wrap=True, crop=False)
