"""Leads from an answer about a group to `init`, which drafts the settings that check its records."""

from rich.console import Console

from pipeline.model.advice import ANY_CLUSTER, Step, are_plain, format_option
from pipeline.model.installation import get_launcher
from pipeline.report.screen import print_step


def advise_init(group_id: str | None) -> Step:
    """Without a name that is safe in a command, `init` drafts for all groups."""
    option = f" {format_option('--group', group_id)}" if group_id and are_plain(group_id) else ""
    return Step(
        "To check for lost and repeated records, draft the settings with this command, and audit with --conf. It "
        "also takes --input with a copy that has payloads.",
        f"{get_launcher()} init {ANY_CLUSTER}{option}",
        kind="init",
    )


def print_declaration(target: Console, step: Step | None) -> None:
    if step:
        print_step(target, step, "Declare   ")
