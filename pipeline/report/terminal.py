"""The screen at the end of a run: the verdict, findings with what to do, the coverage, and where the rest is."""

from __future__ import annotations

import json
import os
import shlex
from collections.abc import Iterator
from typing import Protocol

from rich.console import Console

from pipeline.coverage.doubts import (
    DoubtKind,
    list_messages,
    read_doubts,
)
from pipeline.detect import get_detector, lso_pinned
from pipeline.model.advice import ANY_CLUSTER
from pipeline.model.finding import Finding
from pipeline.model.installation import get_launcher
from pipeline.model.summary import Summary
from pipeline.report import run_text
from pipeline.report.advice import format_question, format_show_command
from pipeline.report.examples import format_reference, group_by_cause, sort_findings
from pipeline.report.finding_text import print_list_entry
from pipeline.report.screen import COLOURS, make_console, print_labelled, print_line, print_whole
from pipeline.report.words import COMMAND, Line, join_some, mention_rest, shorten
from pipeline.storage import store
from pipeline.wire.dump_text.shortened import DUMP_COMMAND
from schemas.gold import CURRENT

MAX_SHOWN = 5
"""How many causes the screen shows, and how many things that could not be judged."""


class Result(Protocol):
    """What the screen needs of `pipeline.run.publish.AuditResult`, which is in a higher layer."""

    @property
    def summary(self) -> Summary: ...
    @property
    def findings(self) -> list[Finding]: ...
    @property
    def output_dir(self) -> str: ...


def show(result: Result, style: str) -> None:
    """Prints the screen for the style `text`, and the content of `summary.json` for `json`."""
    if style == "json":
        print(json.dumps(result.summary, indent=1, sort_keys=True))
    else:
        render(result, make_console())


def render(result: Result, target: Console) -> None:
    summary = result.summary
    verdict, style = summary["verdict"].upper(), f"bold {COLOURS[summary['verdict']]}"
    if run_text.has_no_log(summary):
        reason, *others = summary["could_not_judge"]
        print_line(target, f"{verdict}: {reason}", style)
        print_labelled(target, [*_list_unchecked(others), *_list_steps_for_text(summary)])
        return
    headline = run_text.describe_verdict(summary)
    if selection := run_text.describe_selection(summary):
        headline += f"; only {selection} was judged"
    print_line(target, f"{verdict}: {headline[0].lower()}{headline[1:]}", style)
    print_labelled(target, run_text.list_rule_lines(summary))
    print_labelled(target, run_text.list_first_lines(summary))
    current = [finding for finding in sort_findings(result.findings) if finding.status in CURRENT]
    do_notes_fail = summary["gate"]["severity"] == "info"
    faults = [finding for finding in current if do_notes_fail or finding.severity != "info"]
    causes, advice_above = group_by_cause(faults), None
    for finding, consequences in causes[:MAX_SHOWN]:
        print_list_entry(target, finding, consequences, advice_above)
        advice_above = finding.advice
    for line in mention_rest(len(causes) - MAX_SHOWN):
        print_line(target, line, "dim")
    print_labelled(target, _list_last_lines(result))
    print_whole(target, f"Report    {result.output_dir}/report.html")
    if summary.get("data_docs"):
        print_whole(target, f"Data Docs {result.output_dir}/{summary['data_docs']}")
    output, launcher = store.parent(store.parent(result.output_dir)), get_launcher()
    rules = (
        run_text.select_rules(summary, summary["verdict"]) if summary["verdict"] != "passed" else []
    )
    commands = [format_question(rule["name"], output) for rule in rules[:1]]
    if notable := faults or [finding for finding in current if finding.code == lso_pinned.CODE]:
        commands += [
            format_show_command(notable[0], output, launcher),
            f"{launcher} explain {notable[0].code}",
        ]
    accused = (finding.group_id for finding in faults if _can_show_application(finding))
    if group_id := next(accused, None):
        commands.append(format_question(group_id, output))
    if run_text.list_possible_hangs(summary) and not summary["coverage"].get("fetched"):
        commands.append(f"{launcher} blocked {ANY_CLUSTER}")
    for number, command in enumerate(commands):
        print_whole(target, f"{'' if number else 'Next':9} {command}")
    print_labelled(target, _list_steps_for_text(summary))


def _can_show_application(finding: Finding) -> bool:
    return get_detector(finding.code).is_about_applications and finding.has_plain_names


def _list_steps_for_text(summary: Summary) -> Iterator[Line]:
    """Yields the next command where the input was a shortened dump or the table of a tool."""
    kinds = {doubt.kind for doubt in read_doubts(summary)}
    if DoubtKind.NEEDS_DUMP in kinds:
        yield Line(COMMAND, DUMP_COMMAND)
    elif DoubtKind.TOOL_TABLE in kinds:
        path, *others = summary["input"]["paths"]
        file = shlex.quote(path) if not others and os.path.isfile(path) else "FILE"
        yield Line(COMMAND, f"{get_launcher()} show --from={file}")


def _list_unchecked(reasons: list[str]) -> list[Line]:
    return [Line("Unchecked", text) for text in shorten(reasons, MAX_SHOWN, "summary.json")]


def _list_last_lines(result: Result) -> Iterator[Line]:
    summary = result.summary
    yield from run_text.describe_counts(summary)
    if resolved := [finding for finding in result.findings if finding.status == "resolved"]:
        yield Line("Resolved", join_some(list(map(format_reference, resolved)), "; "))
    doubts = [doubt for doubt in read_doubts(summary) if doubt.kind is not DoubtKind.MAY_HANG]
    yield from _list_unchecked(list_messages(doubts))
    if not_attempted := run_text.list_not_attempted(summary):
        yield Line("Not tried", "; ".join(not_attempted))
    for check in run_text.list_unmet_expectations(summary):
        if not run_text.is_rule(check):
            outcome = f"{check['name']} {check['outcome']}"
            yield Line("Gate", ": ".join([outcome, *check["evidence"][:1]]))
    yield from (Line("Suppress", text) for text in run_text.list_idle_suppressions(summary))
    yield from run_text.describe_coverage(summary)
    yield Line("Run", f"{summary['run_id']}, {run_text.describe_timing(summary)}")
    yield Line("Version", f"{summary['version']}, configuration {summary['configuration'][:12]}")
