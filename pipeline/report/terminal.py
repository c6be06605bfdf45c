"""The screen at the end of a run: the verdict, the problems, what could not be checked, and what to do next.

It decides nothing about a finding: the summary has the verdict, and `problems.py` groups the findings.
"""

import io
import json
import os
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import chain
from typing import NamedTuple, Protocol

from rich.console import Console

from pipeline.bronze.coverage.doubts import DoubtKind, list_messages, read_doubts
from pipeline.gold.registry.detectors import get_detector
from pipeline.model.advice import ANY_CLUSTER, Step
from pipeline.model.escaping import quote_words
from pipeline.model.finding import CRITICAL, INFO, MAJOR, Finding
from pipeline.model.installation import get_launcher
from pipeline.model.summary import Summary
from pipeline.report import run_text
from pipeline.report.advice import (
    format_question,
    format_run_options,
    format_show_command,
    is_for_python,
)
from pipeline.report.applications.deliveries import (
    count_extra_copies,
    describe_uncounted,
    sum_deliveries,
    warn_of_wrong_reads,
)
from pipeline.report.doubt_text import ONE_CAUSE, summarise_doubts
from pipeline.report.examples import group_by_cause
from pipeline.report.fault_kinds import FaultKind, list_kind_lines, sum_up_kinds
from pipeline.report.finding_text import MAX_LISTED, print_list_entry
from pipeline.report.problem_table import USUAL_LINES, ProblemTable
from pipeline.report.problems import (
    MAX_ROWS,
    Problem,
    ProblemRow,
    build_rows,
    describe_folded,
    describe_remarks,
    describe_rest,
    describe_result,
    find_problems,
    is_first_step,
)
from pipeline.report.same_limits import SameLimits, drop_same_limits, read_same_limits
from pipeline.report.screen import (
    COLOURS,
    make_console,
    print_labelled,
    print_line,
    print_step,
    print_whole,
)
from pipeline.report.screen_lines import Brevity, is_flink_timeout, list_lines, shows_waiting
from pipeline.report.suspicions import is_suspicion, list_suspected
from pipeline.report.urgency import list_open_transactions
from pipeline.report.words import COMMAND, Line, shorten
from pipeline.storage import store
from pipeline.storage.tables.run_tables import RunTables
from pipeline.wire.dump_text.shortened import DUMP_COMMAND

MAX_SHOWN = 5
"""How many things that could not be checked the screen shows."""
HEALTHY_LINES = 20
"""The height of the screen if no problem is serious. Only what must not give way can make it longer."""
NIGHT_LINES = 10
"""The same for a run that follows another one, passes, and has at most minor remarks."""
INCIDENT_LINES = 40
_REST_LINES = 2
"""The room for the line that sums up the problems without a row."""


class Result(Protocol):
    """What the screen needs of `pipeline.run.verdict.conclusion.AuditResult`, which is in a higher layer."""

    @property
    def summary(self) -> Summary: ...
    @property
    def findings(self) -> list[Finding]: ...
    @property
    def output_dir(self) -> str: ...


class _Content(NamedTuple):
    """What is read once, however often the screen is laid out. Only the first problems have `rows`."""

    result: Result
    output: str
    run_id: str | None
    problems: list[Problem]
    rows: list[ProblemRow]
    kinds: list[FaultKind]
    pipelines: str
    same_limits: SameLimits

    def get_counted_limits(self, brevity: Brevity) -> SameLimits:
        """Returns the limits that a screen of this brevity does not name."""
        return self.same_limits if brevity >= Brevity.NO_ROUTINE else SameLimits()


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
    if run_text.has_no_log(summary):
        reason, *others = summary["could_not_judge"]
        _print_verdict(target, summary, reason)
        print_labelled(target, _list_unchecked(others))
        _print_steps(target, _list_steps_for_text(summary))
        return
    problems = find_problems(summary, result.findings)
    output = store.parent(store.parent(result.output_dir))
    tables = RunTables(output, summary["run_id"])
    listed = problems[: MAX_ROWS if with_details else _count_possible_rows(problems)]
    content = _Content(
        result=result,
        output=output,
        run_id=run_id,
        problems=problems,
        rows=build_rows(tables, summary, listed),
        kinds=sum_up_kinds(tables, problems),
        pipelines=_describe_pipelines(tables, result),
        same_limits=read_same_limits(summary, output),
    )
    brevity = Brevity.DETAILS if with_details else _choose_brevity(content, target.width)
    _print_screen(target, content, brevity)


def _count_possible_rows(problems: list[Problem]) -> int:
    """A full row takes at least two lines, and only pressing problems get short ones."""
    pressing = sum(problem.is_pressing for problem in problems[:INCIDENT_LINES])
    return max(pressing, USUAL_LINES // 2 + 1)


def _describe_pipelines(tables: RunTables, result: Result) -> str:
    if not (delivered := sum_deliveries(tables, result.summary)):
        return ""
    text = delivered.describe(count_extra_copies(result.findings))
    text += describe_uncounted(delivered, result.findings)
    return ". ".join([text, *warn_of_wrong_reads(result.findings, delivered.topics)])


def _choose_height(summary: Summary, problems: list[Problem]) -> int:
    if summary["verdict"] == "failed" or any(row.severity in (CRITICAL, MAJOR) for row in problems):
        return INCIDENT_LINES
    is_healthy = summary["verdict"] == "passed" and all(row.is_remark for row in problems)
    return NIGHT_LINES if is_healthy and summary["previous_run"] else HEALTHY_LINES


def _choose_brevity(content: _Content, width: int) -> Brevity:
    """Returns the fullest form that fits, or else the shortest."""
    height = _choose_height(content.result.summary, content.problems)
    for brevity in (
        Brevity.USUAL,
        Brevity.NO_ROUTINE,
        Brevity.SHORT,
        Brevity.NO_REMARKS,
        Brevity.BARE,
    ):
        count = _count_lines(partial(_print_screen, content=content, brevity=brevity), width)
        if count <= height:
            return brevity
    return Brevity.CROWDED if any(row.is_pressing for row in content.problems) else Brevity.BARE


def _count_lines(print_to: Callable[[Console], None], width: int) -> int:
    draft = make_console(text := io.StringIO())
    draft.width = width
    print_to(draft)
    return text.getvalue().count("\n")


def _print_screen(target: Console, content: _Content, brevity: Brevity) -> None:
    remarks = _select_remarks(content) if brevity >= Brevity.NO_REMARKS else []
    remark_ids = {problem.first.finding_id for problem in remarks}
    problems = [row for row in content.problems if row.first.finding_id not in remark_ids]
    print_top = partial(_print_top, content=content, brevity=brevity)
    print_bottom = partial(
        _print_bottom, content=content, problems=problems, remarks=remarks, brevity=brevity
    )
    print_top(target)
    if problems:
        room = None
        if brevity is Brevity.CROWDED:
            taken = _count_lines(print_top, target.width) + _count_lines(print_bottom, target.width)
            room = INCIDENT_LINES - taken - 2  # An empty line and the headings.
        _print_problems(
            target, problems, content.rows, room, with_details=brevity is Brevity.DETAILS
        )
    print_bottom(target)


def _print_top(target: Console, content: _Content, brevity: Brevity) -> None:
    summary = content.result.summary
    headline = describe_result(summary, content.problems)
    if selection := run_text.describe_selection(summary):
        headline += f" The verdict covers only {selection}."
    _print_verdict(target, summary, headline)
    print_labelled(target, list_kind_lines(content.kinds))
    print_labelled(target, run_text.list_rule_lines(summary))
    if content.pipelines:
        print_labelled(target, [Line("Pipelines", content.pipelines)])
    same = content.get_counted_limits(brevity)
    warnings = run_text.list_warnings(
        drop_same_limits(summary, same), with_hangs=False, with_scope=not same.has_same_topics
    )
    print_labelled(target, warnings)
    print_labelled(target, list_suspected(content.result.findings))
    print_labelled(target, [Line("Gate", text) for text in run_text.describe_unmet_checks(summary)])


def _print_bottom(
    target: Console,
    content: _Content,
    problems: list[Problem],
    remarks: list[Problem],
    brevity: Brevity,
) -> None:
    result = content.result
    summary = result.summary
    if problems:
        print_whole(target, "")
    if remarks:
        print_labelled(target, [Line("Minor", describe_remarks(remarks))])
    print_labelled(target, _list_doubts(summary, brevity))
    if not problems and brevity < Brevity.BARE:
        print_whole(target, "")
    same = content.get_counted_limits(brevity)
    print_labelled(target, list_lines(summary, result.findings, content.problems, brevity, same))
    print_whole(target, f"Report    {result.output_dir}/report.html")
    if summary.get("data_docs"):
        print_whole(target, f"Data Docs {result.output_dir}/{summary['data_docs']}")
    steps = [
        *_list_steps(content, problems, brevity),
        *_list_steps_for_text(summary),
        *_list_steps_for_more(content, brevity),
    ]
    _print_steps(target, steps)


def _print_verdict(target: Console, summary: Summary, reason: str) -> None:
    verdict = summary["verdict"]
    print_line(target, f"{verdict.upper()}: {reason}", f"bold {COLOURS[verdict]}")


def _select_remarks(content: _Content) -> list[Problem]:
    return [
        problem
        for problem in content.problems
        if problem.is_remark and not is_flink_timeout(content.result.summary, problem.first)
    ]


def _print_problems(
    target: Console,
    problems: list[Problem],
    rows: list[ProblemRow],
    room: int | None,
    *,
    with_details: bool,
) -> None:
    """`room` is the number of lines for the rows, if the screen is too short for them."""
    single = [problem for problem in problems if with_details or not problem.is_folded]
    folded = problems[len(single) :]
    listed = [row for row in rows if row.problem in single[: len(rows)]]
    table = ProblemTable(listed, target.width)
    if with_details:
        formatted = table.format_all()
    elif room is None:
        formatted = table.format_usual()
    else:
        formatted = table.format_within(room)
        if len(formatted) < len(problems):
            formatted = table.format_within(room - _REST_LINES)
    print_whole(target, "")
    for line in chain(table.format_heading(), *formatted) if formatted else ():
        print_whole(target, line.text, line.style)
    if rest := single[len(formatted) :]:
        source = "findings.jsonl" if with_details else "--details"
        if is_for_python():
            source = "run.problems"
        print_line(target, f"... and {describe_rest(rest)}. See {source}.")
    if folded:
        print_line(target, f"{describe_folded(folded)}.")
    if with_details:
        _print_advice(target, [row.problem for row in listed])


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


def _list_doubts(summary: Summary, brevity: Brevity) -> Iterator[Line]:
    yield from run_text.list_possible_hangs(summary)
    doubts = run_text.select_other_doubts(summary)
    if brevity is Brevity.DETAILS:
        joined = [doubt for doubt in doubts if doubt.kind in ONE_CAUSE]
        yield from (Line("Unchecked", text) for text in list_messages(joined))
        doubts = [doubt for doubt in doubts if doubt.kind not in ONE_CAUSE]
    yield from _list_unchecked(summarise_doubts(doubts))


def _list_unchecked(reasons: list[str]) -> list[Line]:
    return [Line("Unchecked", text) for text in shorten(reasons, MAX_SHOWN, "summary.json")]


def _list_doubted_first(summary: Summary, open_txns: list[Finding]) -> list[Finding]:
    """Takes the findings about open transactions, and puts those that may hang before the ordinary ones."""
    doubts = (doubt for doubt in read_doubts(summary) if doubt.kind is DoubtKind.MAY_HANG)
    doubted = {partition for doubt in doubts for partition in doubt.partitions}
    return sorted(
        open_txns,
        key=lambda row: row.severity == INFO and (row.topic, row.partition) not in doubted,
    )


def _list_steps(content: _Content, problems: list[Problem], brevity: Brevity) -> Iterator[Step]:
    """Yields the commands that tell more about the first rule, finding and application that need attention."""
    result, output, run_id = content.result, content.output, content.run_id
    summary = result.summary
    launcher = get_launcher()
    if summary["verdict"] != "passed":
        for rule in run_text.select_rules(summary, summary["verdict"])[:1]:
            yield Step(
                "To see more about the first rule:", format_question(rule["name"], output, run_id)
            )
    findings = [problem.first for problem in problems]
    purpose = "To see the first problem:"
    if not problems and shows_waiting(summary, brevity):
        findings = _list_doubted_first(summary, list_open_transactions(result.findings))
        purpose = "To see the open transaction:"
    elif problems and is_first_step(summary, problems[0]):
        purpose = "Start with the first problem. To see what to do, and the evidence:"
    for finding in findings[:1]:
        yield Step(purpose, format_show_command(finding, output, launcher, run_id))
    findings += filter(is_suspicion, result.findings)
    accused = (finding.group_id for finding in findings if _can_show_application(finding))
    if group_id := next(accused, None):
        yield Step(
            "To see what the application read and wrote:", format_question(group_id, output, run_id)
        )
    if run_text.list_possible_hangs(summary) and "fetched" not in summary["coverage"]:
        command = f"{launcher} blocked {ANY_CLUSTER}"
        yield Step("To ask the running cluster whether a transaction hangs:", command)


def _list_steps_for_more(content: _Content, brevity: Brevity) -> Iterator[Step]:
    if content.pipelines and brevity < Brevity.NO_ROUTINE:
        command = format_question("applications", content.output, content.run_id)
        yield Step("To see the counts of each pipeline:", command)
    if is_for_python():
        if content.problems:
            yield Step("To list all problems:", "run.problems")
    elif brevity is not Brevity.DETAILS:
        options = format_run_options(content.output, content.run_id)
        subject = "all problems with their advice," if content.problems else "counts, timings"
        yield Step(
            f"To see {subject} and what did not run:",
            f"{get_launcher()} report --details {options}",
        )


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
        yield Step(
            "To look up the rows that Kafka's tool printed:", f"{get_launcher()} show --from={file}"
        )
