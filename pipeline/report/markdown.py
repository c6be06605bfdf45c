"""`summary.md`, for the job pages of CI systems. It is short and always under 1 MB.

All text from the logs is in code spans or blocks, where Markdown, HTML, links and mentions are not interpreted.
"""

import re
import textwrap
from collections.abc import Iterable, Iterator

from pipeline.model.finding import Finding
from pipeline.model.summary import Summary, describe_loss
from pipeline.model.text import sanitise
from pipeline.report import defect_text, limit_text, run_text
from pipeline.report.advice import format_show_command, hide_output, lay_out_advice
from pipeline.report.examples import (
    format_reference,
    format_state,
    group_by_cause,
    name_application,
    pick_examples,
)
from pipeline.report.problems import describe_result, find_problems, list_changes
from pipeline.report.suspicions import list_suspected
from pipeline.report.words import Line, join_some, mention_rest, shorten, spell_out
from schemas.gold import CURRENT

MAX_BYTES = 900_000
MAX_FINDINGS = 100
MAX_ITEMS = 20
"""How many items each of the other lists has."""
_EARLIER = {
    "resolved": "Resolved",
    "ended": "Ended without a repair",
    "not_seen": "Earlier findings that this run could not check",
}


def render_markdown(summary: Summary, findings: list[Finding], limit: int, output: str) -> str:
    """Returns the file's text, with at most `limit` findings of each code and class."""
    lines = []
    size_bytes = 0
    for line in _render_lines(summary, findings, limit, output):
        size_bytes += len(line.encode("utf-8", "backslashreplace")) + 1
        if size_bytes > MAX_BYTES:
            lines.append(
                "\n_This summary was cut here. findings.jsonl and summary.json have everything._"
            )
            break
        lines.append(line)
    return "\n".join(lines) + "\n"


def _quote(text: str) -> str:
    """Returns a code span for any text. Its fence is longer than every run of backticks in the text."""
    text = sanitise(text)
    if not text.strip():
        return "` `"
    fence = "`" * (1 + max(map(len, re.findall("`+", text)), default=0))
    pad = " " if "`" in (text[0], text[-1]) or (text[0] == text[-1] == " ") else ""
    return f"{fence}{pad}{text}{pad}{fence}"


def _format_advice(finding: Finding) -> Iterator[str]:
    """Yields the notes as paragraphs, and the steps as a numbered list inside the finding's list item."""
    for step in lay_out_advice(finding):
        indent = " " * len(step.mark)
        if step.text:
            yield f"\n  {step.mark}{_quote(step.text)}"
        if step.command:
            yield textwrap.indent(_format_command(step.command), indent)
        yield from (f"  {indent}- {_quote(case)}" for case in step.cases)


def _format_command(command: str) -> str:
    """Returns a code block for a list item. A sanitised command is one line, so it cannot close the fence."""
    return f"  ```\n  {sanitise(command)}\n  ```"


def _render_lines(
    summary: Summary, findings: list[Finding], limit: int, output: str
) -> Iterator[str]:
    yield f"## Kafka transaction audit: {run_text.format_title(summary)}\n"
    problems = find_problems(summary, findings)
    yield f"{describe_result(summary, problems, _quote)}\n"
    if not summary["gate"]["failing"]:
        yield f"{run_text.describe_threshold(summary)}\n"
    yield from (f"{_quote(line.text)}\n" for line in run_text.list_rule_lines(summary))
    if selection := run_text.describe_selection(summary):
        yield f"The verdict covers only {_quote(selection)}.\n"
    yield from _render_labelled(run_text.list_first_lines(summary))
    yield from _render_labelled(list_suspected(findings))
    if "lost_tables" in summary:
        yield from _render_labelled([Line("Note", describe_loss(summary["lost_tables"]))])
    yield from _render_labelled(list_changes(summary, problems))
    yield from _render_labelled(run_text.list_suppressed(summary))
    sections = [
        _render_findings(summary, findings, limit, hide_output(summary, output)),
        _render_list("What could not be checked", summary["could_not_judge"]),
    ]
    for section in reversed(sections) if summary["verdict"] == "unknown" else sections:
        yield from section
    if checks := run_text.list_unmet_expectations(summary):
        yield "### Checks that did not pass\n"
        for check in checks:
            yield f"- **{check['outcome']}** {_quote(check['name'])}: {check['promise']}"
            yield from (f"  - {_quote(line)}" for line in check["evidence"])
        yield ""
    for status, title in _EARLIER.items():
        earlier = [finding for finding in findings if finding.status == status]
        items = map("{0.severity} {0.code}/{0.label}: {0.title}".format, earlier)
        yield from _render_list(title, items, "findings.jsonl")
    yield from _render_list(
        "Detectors that checked only a part", run_text.list_partly_checked(summary)
    )
    limits = limit_text.list_not_checked(summary)
    yield from _render_list("Limits of this run", limits, max_items=len(limits))
    yield from _render_list("Detectors that did not run", run_text.list_not_attempted(summary))
    yield from _render_list(
        "Suppressions that have no effect", run_text.list_idle_suppressions(summary)
    )
    if release := defect_text.describe_release(summary):
        yield f"### Known defects of this release\n\n{_quote(release)}\n"
        yield from (f"- {_quote(text)}" for text in defect_text.list_defects(summary))
        yield ""
    yield "### What was read\n"
    yield from _render_labelled(run_text.describe_coverage(summary))
    yield (
        f"Run {_quote(summary['run_id'])}, version {summary['version']}, "
        f"cluster {_quote(str(summary['cluster_id']))}, configuration {_quote(summary['configuration'][:12])}."
    )


def _render_labelled(lines: Iterable[Line]) -> list[str]:
    return [f"{label}: {_quote(text)}\n" for label, text in lines]


def _render_list(
    title: str, texts: Iterable[str], source: str = "summary.json", max_items: int = MAX_ITEMS
) -> Iterator[str]:
    if items := shorten(list(map(_quote, texts)), max_items, _quote(source)):
        yield f"### {title}\n"
        yield from (f"- {item}" for item in items)
        yield ""


def _render_findings(
    summary: Summary, findings: list[Finding], limit: int, output: str
) -> Iterator[str]:
    current = [finding for finding in findings if finding.status in CURRENT]
    if not current:
        return
    shown = pick_examples(current, limit).shown[:MAX_FINDINGS]
    yield "### Findings\n"
    for finding, consequences in group_by_cause(shown):
        state = spell_out(format_state(finding))
        yield f"- **{finding.severity.upper()}** {_quote(format_reference(finding))} ({state})"
        yield f"  {_quote(finding.title)}"
        if application := name_application(finding, summary.get("application_pattern")):
            yield f"  Application: {_quote(application)}"
        if consequences:
            names = join_some([_quote(format_reference(row)) for row in consequences])
            yield f"\n  Other findings of this problem: {names}"
        if finding.advice:
            yield "\n  What to do:"
            yield from _format_advice(finding)
        yield "\n  To see the evidence:"
        yield _format_command(format_show_command(finding, output, run_id=summary["run_id"]))
    yield from (f"- {line}" for line in mention_rest(len(current) - len(shown), "`findings.jsonl`"))
    yield ""
