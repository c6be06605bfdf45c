"""The screen at the end of a run: the verdict, the problems, what could not be checked, and what to do next."""

from __future__ import annotations

import json
import os
import textwrap
from collections.abc import Iterable, Iterator
from itertools import zip_longest
from typing import Protocol

from rich.cells import cell_len, chop_cells, set_cell_size
from rich.console import Console

from pipeline.coverage.doubts import DoubtKind, read_doubts
from pipeline.detect import application_offsets, get_detector, lso_pinned
from pipeline.model.advice import ANY_CLUSTER, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.detector_state import Extent
from pipeline.model.escaping import quote_words
from pipeline.model.finding import PROVEN, Finding
from pipeline.model.installation import get_launcher
from pipeline.model.summary import Summary
from pipeline.model.text import format_count, sanitise
from pipeline.report import defect_text, limit_text, run_text
from pipeline.report.advice import format_question, format_run_options, format_show_command
from pipeline.report.applications.deliveries import (
    describe_uncounted,
    sum_deliveries,
    warn_of_wrong_reads,
)
from pipeline.report.examples import format_reference, group_by_cause
from pipeline.report.finding_text import MAX_LISTED, print_list_entry
from pipeline.report.problems import (
    MAX_ROWS,
    Problem,
    ProblemRow,
    build_rows,
    describe_folded,
    describe_rest,
    describe_result,
    find_problems,
    is_first_step,
    list_changes,
)
from pipeline.report.screen import (
    COLOURS,
    make_console,
    print_labelled,
    print_line,
    print_step,
    print_whole,
)
from pipeline.report.words import COMMAND, Line, join_some, shorten
from pipeline.storage import store
from pipeline.tables.run_tables import RunTables
from pipeline.wire.dump_text.shortened import DUMP_COMMAND
from schemas.gold import CURRENT, END_REASONS

MAX_SHOWN = 5
"""How many things that could not be checked the screen shows."""
MAX_TABLE_LINES = 19
"""Without `--details`, no further row begins after so many lines, so that the verdict stays on the screen."""
_MAX_CELL_LINES = 6
_HEADINGS = ("PROBLEM", "SEVERITY", "WHERE", "RECORDS", "FAILS THE RUN")
_HOW_TO_PROVE = (
    "To prove that an application loses or repeats records, declare it as "
    "docs/guides/declared-applications.md shows."
)


class Result(Protocol):
    """What the screen needs of `pipeline.run.verdict.conclusion.AuditResult`, which is in a higher layer."""

    @property
    def summary(self) -> Summary: ...
    @property
    def findings(self) -> list[Finding]: ...
    @property
    def output_dir(self) -> str: ...


def show(
    result: Result, style: str, *, with_details: bool = False, run_id: str | None = None
) -> None:
    """Prints the screen for the style `text`, and the content of `summary.json` for `json`."""
    if style == "json":
        print(json.dumps(result.summary, indent=1, sort_keys=True))
    else:
        render(result, make_console(), with_details=with_details, run_id=run_id)


def render(
    result: Result, target: Console, *, with_details: bool = False, run_id: str | None = None
) -> None:
    """Prints the screen.

    Args:
        with_details: Adds the advice, counts, timings and the names of the detectors that did not run.
        run_id: The run that the user named. The printed commands then name it too.
    """
    summary = result.summary
    verdict = summary["verdict"].upper()
    style = f"bold {COLOURS[summary['verdict']]}"
    if run_text.has_no_log(summary):
        reason, *others = summary["could_not_judge"]
        print_line(target, f"{verdict}: {reason}", style)
        print_labelled(target, _list_unchecked(others))
        _print_steps(target, _list_steps_for_text(summary))
        return
    problems = find_problems(summary, result.findings)
    output = store.parent(store.parent(result.output_dir))
    tables = RunTables(output, summary["run_id"])
    headline = describe_result(summary, problems)
    if selection := run_text.describe_selection(summary):
        headline += f" The verdict covers only {selection}."
    print_line(target, f"{verdict}: {headline}", style)
    print_labelled(target, run_text.list_rule_lines(summary))
    if delivered := sum_deliveries(tables, summary):
        text = delivered.describe() + describe_uncounted(delivered, result.findings)
        text = ". ".join([text, *warn_of_wrong_reads(result.findings, delivered.topics)])
        print_labelled(target, [Line("Pipelines", text)])
    print_labelled(target, run_text.list_warnings(summary))
    print_labelled(target, _list_open_checks(summary))
    is_crowded = _print_problems(target, tables, summary, problems, with_details=with_details)
    print_whole(target, "")
    print_labelled(target, _list_results(result, problems, is_crowded=is_crowded))
    print_labelled(target, _list_limits(summary, with_details=with_details, is_crowded=is_crowded))
    print_labelled(target, _list_defects(summary, with_details=with_details, is_crowded=is_crowded))
    if with_details:
        print_labelled(target, _list_details(summary))
    print_whole(target, f"Report    {result.output_dir}/report.html")
    if summary.get("data_docs"):
        print_whole(target, f"Data Docs {result.output_dir}/{summary['data_docs']}")
    steps = [
        *_list_steps(result, problems, output, run_id),
        *_list_steps_for_text(summary),
    ]
    if delivered and not is_crowded:
        command = format_question("applications", output, run_id)
        steps.append(Step("To see the counts of each pipeline:", command))
    if not with_details:
        command = f"{get_launcher()} report --details {format_run_options(output, run_id)}"
        subject = "all problems with their advice," if problems else "counts, timings"
        steps.append(Step(f"To see {subject} and what did not run:", command))
    _print_steps(target, steps)


def _print_problems(
    target: Console,
    tables: RunTables,
    summary: Summary,
    problems: list[Problem],
    *,
    with_details: bool,
) -> bool:
    """Returns whether the table has filled the screen."""
    single = [problem for problem in problems if with_details or not problem.is_folded]
    folded = problems[len(single) :]
    listed = single[: MAX_ROWS if with_details else MAX_TABLE_LINES // 2 + 1]
    row_count = 0
    if problems:
        print_whole(target, "")
    if listed:
        row_count = _print_table(
            target, build_rows(tables, summary, listed), with_details=with_details
        )
    if rest := single[row_count:]:
        source = "findings.jsonl" if with_details else "--details"
        print_line(target, f"... and {describe_rest(rest)}. See {source}.")
    if folded:
        print_line(target, f"{describe_folded(folded)}.")
    if with_details:
        _print_advice(target, listed)
    return bool(rest) and not with_details


def _print_table(target: Console, rows: list[ProblemRow], *, with_details: bool) -> int:
    """Prints the cells of each problem, and below them what happened. Returns for how many there was room."""
    cells = [
        (
            row.problem.first.finding_id[:12],
            row.problem.severity,
            sanitise(row.where),
            row.records,
            row.fails,
        )
        for row in rows
    ]
    widths = [max(map(cell_len, column)) for column in zip(_HEADINGS, *cells)]
    widths[3] = min(widths[3], 16)
    excess = max(sum(widths) + 2 * (len(widths) - 1) - target.width, 0)
    widths[2] = max(widths[2] - excess, 12)
    _print_cells(target, _HEADINGS, widths, "bold")
    line_count = 0
    for number, (row, texts) in enumerate(zip(rows, cells)):
        if line_count >= MAX_TABLE_LINES and not with_details:
            return number
        line_count += _print_cells(target, texts, widths, COLOURS[row.problem.severity])
        text = f"{row.title} {row.consumers}"
        print_line(target, text, prefix="  ")
        line_count += len(textwrap.wrap(text, max(target.width - 2, 1)))
    return len(rows)


def _print_cells(target: Console, cells: Iterable[str], widths: list[int], style: str) -> int:
    """Wraps each cell within its column, and returns the number of lines."""
    lines = list(zip_longest(*map(_wrap_cell, cells, widths), fillvalue=""))
    for line in lines:
        print_whole(target, "  ".join(map(set_cell_size, line, widths)).rstrip(), style)
    return len(lines)


def _wrap_cell(text: str, width: int) -> list[str]:
    """Wraps a cell by terminal columns, of which some characters take two, and cuts a very long text."""
    lines = textwrap.wrap(text, width, max_lines=_MAX_CELL_LINES)
    return [part for line in lines for part in chop_cells(line, width)]


def _print_advice(target: Console, problems: list[Problem]) -> None:
    advice_above = None
    for problem in problems:
        for finding, consequences in group_by_cause(problem.findings):
            print_whole(target, "")
            print_list_entry(target, finding, consequences, advice_above)
            advice_above = finding.advice
            for other in consequences[:MAX_LISTED]:
                if other.code == finding.code and other.advice != advice_above:
                    print_list_entry(target, other)
                    advice_above = other.advice


def _print_steps(target: Console, steps: Iterable[Step]) -> None:
    for number, step in enumerate(steps):
        print_step(target, step, prefix=f"{'' if number else COMMAND:9} ")


def _list_open_checks(summary: Summary) -> Iterator[Line]:
    """Yields what keeps the run from passing, besides problems and rules."""
    for check in run_text.list_unmet_expectations(summary):
        if not run_text.is_rule(check):
            yield Line("Gate", run_text.describe_unmet(check))
    yield from _list_unchecked(run_text.list_other_doubts(summary))


def _list_results(result: Result, problems: list[Problem], *, is_crowded: bool) -> Iterator[Line]:
    """Yields what the run found besides the problems above."""
    summary = result.summary
    yield from run_text.list_overview(summary, with_timeouts=not is_crowded)
    yield from list_changes(summary, problems)
    resolved = [finding for finding in result.findings if finding.status == "resolved"]
    if any(finding.severity != "info" for finding in resolved):
        yield Line("Resolved", join_some(list(map(format_reference, resolved)), "; "))
    ended = [
        finding
        for finding in result.findings
        if finding.status == "ended" and finding.severity != "info"
    ]
    for reason, sentence in END_REASONS.items():
        if names := [
            format_reference(finding) for finding in ended if finding.end_reason == reason
        ]:
            yield Line("Ended", f"{join_some(names, '; ')}. {sentence}")
    yield from run_text.list_suppressed(summary)
    yield from (Line("Suppress", text) for text in run_text.list_idle_suppressions(summary))
    declared = {entry.get("group") for entry in summary.get("declared_applications", ())}
    if any(
        (
            row.code == application_offsets.DETECTOR.code
            or Assumption.COMMITS_ARE_POSITION in row.assumes
        )
        and row.certainty != PROVEN
        and row.group_id not in declared
        for row in (problem.first for problem in problems)
    ):
        yield Line("Unproven", _HOW_TO_PROVE)


def _list_limits(summary: Summary, *, with_details: bool, is_crowded: bool) -> Iterator[Line]:
    """Yields what the run left out, and what it read. None of this may depend on a request."""
    extents = list(summary["detector_extents"].values())
    if not is_crowded:
        yield from (
            Line("Partial", text) for text in run_text.list_partly_checked(summary, with_noun=True)
        )
    elif count := extents.count(Extent.PART) + extents.count(Extent.WITH_EXCEPTIONS):
        yield Line(
            "Partial", f"{format_count(count, 'detector')} checked only a part of the input."
        )
    if with_details:
        yield from (Line("Not run", text) for text in run_text.list_not_attempted(summary))
    elif count := extents.count(Extent.NOT_ATTEMPTED):
        detectors = f"{count} of {format_count(len(extents), 'detector')}"
        yield Line("Not run", f"{detectors} did not run with this input and these settings.")
    if with_details:
        yield from (Line("Limits", text) for text in limit_text.list_not_checked(summary))
    elif not is_crowded and (text := limit_text.summarise_not_checked(summary)):
        yield Line("Limits", text)
    yield from run_text.describe_coverage(summary, with_sizes=with_details)


def _list_defects(summary: Summary, *, with_details: bool, is_crowded: bool) -> Iterator[Line]:
    if not (release := defect_text.describe_release(summary)):
        return
    yield Line("Defects", release)
    if with_details:
        yield from (Line("", text) for text in defect_text.list_defects(summary))
    elif not is_crowded:
        yield Line("", defect_text.summarise_fixes(summary))


def _list_unchecked(reasons: list[str]) -> list[Line]:
    return [Line("Unchecked", text) for text in shorten(reasons, MAX_SHOWN, "summary.json")]


def _list_details(summary: Summary) -> Iterator[Line]:
    yield Line("Threshold", run_text.describe_threshold(summary))
    yield Line("Findings", run_text.describe_counts(summary))
    yield Line("Run", f"{summary['run_id']} took {run_text.describe_timing(summary)}")
    yield Line("Version", f"{summary['version']}, configuration {summary['configuration'][:12]}")


def _list_steps(
    result: Result, problems: list[Problem], output: str, run_id: str | None
) -> Iterator[Step]:
    """Yields the commands that tell more about the first rule, finding and application that need attention."""
    summary = result.summary
    launcher = get_launcher()
    if summary["verdict"] != "passed":
        for rule in run_text.select_rules(summary, summary["verdict"])[:1]:
            yield Step(
                "To see more about the first rule:", format_question(rule["name"], output, run_id)
            )
    findings = [problem.first for problem in problems]
    purpose = "To see the first problem:"
    if not problems:
        findings = [
            row for row in result.findings if row.code == lso_pinned.CODE and row.status in CURRENT
        ]
        purpose = "To see the open transaction:"
    elif is_first_step(summary, problems[0]):
        purpose = "Start with the first problem. To see what to do, and the evidence:"
    for finding in findings[:1]:
        yield Step(purpose, format_show_command(finding, output, launcher, run_id))
    accused = (finding.group_id for finding in findings if _can_show_application(finding))
    if group_id := next(accused, None):
        yield Step(
            "To see what the application read and wrote:", format_question(group_id, output, run_id)
        )
    if run_text.list_possible_hangs(summary) and not summary["coverage"].get("fetched"):
        command = f"{launcher} blocked {ANY_CLUSTER}"
        yield Step("To ask the running cluster whether a transaction hangs:", command)


def _can_show_application(finding: Finding) -> bool:
    return get_detector(finding.code).is_about_applications and finding.has_plain_names


def _list_steps_for_text(summary: Summary) -> Iterator[Step]:
    """Yields the next command where the input was a shortened dump or the table of a tool."""
    kinds = {doubt.kind for doubt in read_doubts(summary)}
    if DoubtKind.NEEDS_DUMP in kinds:
        yield Step("To make a complete dump that the audit can check:", DUMP_COMMAND)
    elif DoubtKind.TOOL_TABLE in kinds:
        path, *others = summary["input"]["paths"]
        file = quote_words(path) if not others and os.path.isfile(path) else "FILE"
        yield Step("To look up the rows of the table:", f"{get_launcher()} show --from={file}")
