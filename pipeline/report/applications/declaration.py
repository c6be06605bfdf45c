"""Drafts the entry of the setting `applications` that would check the records of a group."""

from collections.abc import Collection, Sequence
from typing import NamedTuple

import yaml
from rich.console import Console

from pipeline.model.manual import cite_page
from pipeline.report.screen import print_labelled, print_whole
from pipeline.settings.applications import PLACEHOLDERS

_INSTRUCTION = (
    "To check for lost and repeated records, put this into a file, replace each <...>, and audit with --conf FILE. "
    "That needs the running cluster, or a copy with payloads. Leave out topics that hold only state. For filters "
    f"and tables, see {cite_page('guides/declared-applications.md')}."
)


class Draft(NamedTuple):
    """What a declaration is made from. Writing YAML is slow, so it waits until the lines are shown.

    `can_be_counted` says that transactions link its input to its output, so that it needs no id.
    """

    group_id: str | None
    inputs: Collection[str]
    outputs: Collection[str]
    steady_ratio: int | None = None
    can_be_counted: bool = False

    def format_lines(self) -> list[str]:
        """Returns lines of YAML. The ratio is always a placeholder, because the logs do not show what was intended.

        A topic that the group both writes and reads is a step inside the application, so it is left out.
        """
        loops = set(self.inputs) & set(self.outputs)
        entry: dict[str, str | list[str]] = {"group": self.group_id or PLACEHOLDERS["group"]}
        if sources := sorted(set(self.inputs) - loops):
            entry["inputs"] = sources if sources[1:] else sources[0]
        targets = sorted(set(self.outputs) - loops) or [PLACEHOLDERS["outputs"]]
        entry["outputs"] = targets if targets[1:] else targets[0]
        lines = yaml.safe_dump([entry], sort_keys=False).splitlines()
        hint = "in all these outputs together" if targets[1:] else "such as 1"
        if self.steady_ratio and not loops:
            hint = f"the logs show {self.steady_ratio}" + (
                " in all these outputs" if targets[1:] else ""
            )
        draft = [
            "applications:",
            *(f"  {line}" for line in lines),
            f"    outputs_per_input: {PLACEHOLDERS['outputs_per_input']}  # {hint}",
            f"    by: {PLACEHOLDERS['by']}  # unique for each event: value.id, header.event-id, ...",
            "    # Use key as the id only if no two events have the same key.",
        ]
        if self.can_be_counted and not loops:
            draft.append(
                "    # Without an id on both sides, delete by and inputs to compare only counts."
            )
        return draft


def print_declaration(target: Console, lines: Sequence[str]) -> None:
    """Prints the lines without an indent, so that they can be copied."""
    if lines:
        print_labelled(target, [("Declare", _INSTRUCTION)])
    for line in lines:
        print_whole(target, line)
