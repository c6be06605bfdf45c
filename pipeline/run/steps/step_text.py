"""The screen at the end of `ingest` and `replay`: what the step wrote, and which command comes next."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from rich.console import Console

from pipeline.bronze.coverage.doubts import DoubtKind, read_doubts
from pipeline.model.text import format_count
from pipeline.report import run_text
from pipeline.report.doubt_text import summarise_doubts
from pipeline.report.screen import print_labelled, print_line, print_whole
from pipeline.report.terminal import MAX_SHOWN
from pipeline.report.words import Line, shorten
from pipeline.run.verdict.conclusion import AuditResult
from pipeline.storage import store, unfinished

_NEXT_STEPS = {"ingest": "replay", "replay": "detect"}


@dataclass(frozen=True)
class StepResult(AuditResult):
    """The result of a step that reaches no verdict.

    Attributes:
        written_rows: The number of rows in each table that the step wrote.
        notes: What the later steps need.
    """

    step: str
    written_rows: Mapping[str, int]
    notes: Sequence[str]


def print_step_result(result: StepResult, target: Console) -> None:
    """Prints the screen."""
    headline = f"{result.step} has finished. The verdict comes from detect."
    print_line(target, headline, "bold")
    tables = [
        f"{name}: {format_count(count, 'row')}"
        for name, count in result.written_rows.items()
        if count
    ]
    doubts = [
        doubt
        for doubt in read_doubts(result.summary)
        if doubt.kind is not DoubtKind.NO_DETECTOR_RAN
    ]
    unchecked = shorten(summarise_doubts(doubts), MAX_SHOWN, "summary.json")
    print_labelled(
        target,
        [
            *run_text.describe_coverage(result.summary),
            *(Line("Wrote", text) for text in tables or ["no rows"]),
            *(Line("Unchecked", text) for text in unchecked),
            *(Line("Note", text) for text in result.notes),
            Line("Run", f"{result.run_id}, {run_text.describe_timing(result.summary)}"),
        ],
    )
    output = store.parent(store.parent(result.output_dir))
    command = unfinished.format_step_command(_NEXT_STEPS[result.step], output, result.run_id)
    print_whole(target, f"{'Next':9} {command}")
