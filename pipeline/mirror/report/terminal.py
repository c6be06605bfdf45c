"""Prints a run of `mirror`, and the answers of `show` about it."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import zip_longest
from typing import TYPE_CHECKING

from rich.cells import cell_len
from rich.console import Console
from rich.text import Text

from pipeline.mirror.report import group_texts, texts
from pipeline.mirror.stored_runs import StoredMirrorRun
from pipeline.model.advice import Step
from pipeline.model.errors import UsageError
from pipeline.model.finding import Finding, match_id
from pipeline.model.text import sanitise, suggest_nearest
from pipeline.report import finding_text
from pipeline.report.advice import format_question
from pipeline.report.run_text import describe_idle_suppressions
from pipeline.report.screen import COLOURS, print_labelled, print_line, print_step, print_whole
from pipeline.report.words import Row, mention_rest, shorten
from pipeline.storage import store
from schemas.mirror import MIRROR_OFFSET, MIRROR_PARTITION

if TYPE_CHECKING:
    from pipeline.mirror.results.group_summary import GroupSummary

MAX_ROWS = 6
_REST = "the output of show"


def print_run(console: Console, run: StoredMirrorRun, limit: int = MAX_ROWS) -> None:
    """`limit` applies to each table and list."""
    summary = run.summary
    verdict = summary["verdict"]
    print_line(console, f"{verdict.upper()}: {texts.describe_answer(summary)}", COLOURS[verdict])
    print_line(console, " ".join(texts.explain_answer(summary)))
    _print_grid(console, texts.tabulate_topics(summary), limit)
    groups = group_texts.sort_groups(summary)
    _print_grid(console, group_texts.tabulate_groups(summary), limit)
    _print_findings(console, run, run.findings, limit)
    console.print()
    idle = list(describe_idle_suppressions(summary["suppressions"]))
    print_labelled(console, [("Suppress", line) for line in shorten(idle, limit, _REST)])
    _print_coverage(console, run, limit)
    print_whole(console, f"Report    {store.join(run.folder, 'report.html')}")
    subjects = [finding.finding_id[:12] for finding in run.findings[:1]]
    subjects += [group["group_id"] for group in groups[:1]]
    if subjects:
        command = format_question(subjects[0], run.output)
        print_step(console, Step("To see a problem, a group or a topic:", command), "Next      ")
    _print_failover(console, run, groups[:limit])


def print_answer(console: Console, run: StoredMirrorRun, question: str) -> None:
    """Raises `UsageError` unless the question is a group, a topic, a partition or the id of a finding."""
    groups = [group for group in run.summary["groups"] if group["group_id"] == question]
    partitions = _find_partitions(run, question)
    findings = match_id(run.findings, question)
    is_unmirrored = question in run.summary["unmirrored_topics"]
    is_share_group = question in run.summary["share_groups"]
    if not (groups or partitions or findings or is_unmirrored or is_share_group):
        raise UsageError(_describe_unknown_question(run, question))
    for finding in findings:
        finding_text.print_details(console, finding, run.output, cause=None, pattern=None)
    _print_coverage(console, run, MAX_ROWS)
    if is_share_group:
        print_line(console, f"{question} is a share group, so it has no resume file.")
    if is_unmirrored:
        print_line(console, f"No mirror was found for {question}.")
    _print_partitions(console, run, partitions)
    for group in groups:
        _print_group(console, run, group)
    _print_failover(console, run, groups)


def _find_partitions(run: StoredMirrorRun, question: str) -> list[Row]:
    """The question can name a topic or a partition, as either side calls it."""
    return [
        row
        for row in run.read(MIRROR_PARTITION)
        if question.removesuffix(f"-{row['partition']}") in (row["topic"], row["target_topic"])
        or question in (row["topic"], row["target_topic"])
    ]


def _describe_unknown_question(run: StoredMirrorRun, question: str) -> str:
    names = [row["group_id"] for row in run.summary["groups"]]
    names += [row["topic"] for row in run.summary["topics"]]
    return (
        f"run {run.run_id} of mirror has no finding, group, topic or partition {question[:80]!r}"
        f"{suggest_nearest(question[:80], names)}. For other questions, run an audit of that cluster."
    )


def _print_partitions(console: Console, run: StoredMirrorRun, partitions: Sequence[Row]) -> None:
    _print_grid(console, texts.tabulate_partitions(partitions))
    keys = {(row["topic"], row["partition"]) for row in partitions}
    findings = [row for row in run.findings if (row.topic, row.partition) in keys]
    _print_findings(console, run, findings)


def _print_group(console: Console, run: StoredMirrorRun, group: GroupSummary) -> None:
    group_id = group["group_id"]
    offsets = (row for row in run.read(MIRROR_OFFSET) if row["group_id"] == group_id)
    console.print()
    print_line(console, group_texts.describe_offsets(group))
    _print_grid(console, group_texts.tabulate_offsets(offsets))
    print_line(console, " ".join(group_texts.list_group_notes(group)))
    findings = [row for row in run.findings if row.group_id == sanitise(group_id)]
    _print_findings(console, run, findings)


def _print_coverage(console: Console, run: StoredMirrorRun, limit: int) -> None:
    summary = run.summary
    for label, lines in (
        ("Unknown", summary["could_not_judge"]),
        ("Unchecked", summary["not_checked"]),
    ):
        print_labelled(console, [(label, line) for line in shorten(lines, limit, _REST)])
    print_labelled(console, texts.describe_sides(summary))


def _print_findings(
    console: Console, run: StoredMirrorRun, findings: Sequence[Finding], limit: int | None = None
) -> None:
    failing = set(run.summary["failing"])
    findings = sorted(findings, key=lambda finding: finding.finding_id not in failing)
    rows = [
        [
            row.finding_id[:12],
            row.severity,
            row.partition_name,
            texts.describe_failing(run.summary, row),
        ]
        for row in findings
    ]
    titles = [f"{finding.title}." for finding in findings]
    grid = texts.Grid(["Problem", "Severity", "Where", "Fails the run"], rows, notes=titles)
    _print_grid(console, grid, limit)


def _print_failover(console: Console, run: StoredMirrorRun, groups: Sequence[GroupSummary]) -> None:
    if commands := [group["command"] for group in groups if group["command"]]:
        console.print()
        print_line(console, "To fail a group over:")
        for step in group_texts.list_failover_steps(run):
            print_step(console, step, "")
        console.print()
        for command in commands:
            print_whole(console, f"  {command}")


def _print_grid(console: Console, grid: texts.Grid, limit: int | None = None) -> None:
    """Prints each note below its row. Names that do not fit continue on the next line, and numbers stay whole."""
    if not grid.rows:
        return
    rows = [list(map(sanitise, row)) for row in (map(str.upper, grid.headings), *grid.rows[:limit])]
    widths = [max(map(cell_len, column)) for column in zip(*rows)]
    names = [column for column in range(len(widths)) if column not in grid.numbers]
    for _ in range(sum(widths) + 2 * (len(widths) - 1) - console.width):
        widest = max(names, key=widths.__getitem__)
        widths[widest] = max(widths[widest] - 1, 2)
    console.print()
    for row, note in zip_longest(rows, ["", *grid.notes][: len(rows)], fillvalue=""):
        wrapped = (Text(cell).wrap(console, width) for cell, width in zip(row, widths))
        for lines in zip_longest(*wrapped, fillvalue=Text()):
            pieces = [line.plain.rstrip() for line in lines]
            cells = (
                text.rjust(width)
                if column in grid.numbers
                else text + " " * (width - cell_len(text))
                for column, (text, width) in enumerate(zip(pieces, widths))
            )
            print_whole(console, "  ".join(cells).rstrip(), "bold" if row is rows[0] else "")
        print_line(console, note, prefix="  ")
    for line in mention_rest(len(grid.rows) + 1 - len(rows), _REST):
        print_line(console, line)
