"""`report.html`: one page for a person, readable without its style sheet and without its script."""

from __future__ import annotations

from collections import Counter
from pathlib import Path
from typing import Any, NamedTuple

from jinja2 import Environment, FileSystemLoader, StrictUndefined
from markupsafe import Markup

from pipeline.installation import LAUNCHER
from pipeline.report import health as checklist
from pipeline.report.advice import format_show_command, split_advice
from pipeline.report.causes import CURRENT, Finding, find_effects
from pipeline.report.examples import format_evidence, format_location, group_by_cause, pick_examples
from pipeline.report.figures.facts import ReportTables
from pipeline.report.figures.pictures import draw_pictures
from pipeline.report.record_answers import list_record_answers
from pipeline.report.timeline.build import Timeline, build_timelines
from pipeline.report.timeline.plot import plot
from pipeline.report.words import (
    OVER,
    SEVERITIES,
    describe_application,
    describe_failing,
    describe_limits,
    describe_not_read,
    describe_selection,
    describe_verdict,
    find_unmet_expectations,
    format_instant,
    format_run_time,
    format_utc,
    group_not_attempted,
    list_overview,
)
from pipeline.settings.config import Config
from pipeline.text import plural, sanitise
from schemas.gold import SEVERITIES as ORDER

TEMPLATES = Path(__file__).with_name("templates")
PLOTS = 200
"""Findings that get a timeline plot: the first ones."""
CHANGES = 8
"""New, open, resolved and not seen findings that are named at the top, of each."""
BEGIN = 3
"""Findings whose advice stands beside the verdict."""
FULL = 500
"""Findings that are shown with all they have; further ones get a line each."""


_HEADINGS = {
    "new": "New",
    "open": "Open before and now",
    "resolved": "Resolved",
    "not_seen": "Not seen",
}


class FindingView(NamedTuple):
    """A finding as the page shows it.

    Attributes:
        finding: The finding, every text sanitised.
        where: Topic, partition and offset.
        times: First and last time in UTC.
        command: What prints it on a terminal.
        advice: The advice in pieces: whether it is a command that is safe to copy into a shell, and its text.
        evidence: Its evidence, a line each.
        plot: Its timeline as a picture.
        events: Its timeline in words, a line each.
        left_out: Further events of the same producer, transactional id or group.
        is_full: With all it has, or one line.
        number: Its place in the order of severity.
    """

    finding: Finding
    where: str
    times: str
    command: str
    advice: list[tuple[bool, str]]
    evidence: list[str]
    plot: Markup | None
    events: list[tuple[str, str, bool]]
    left_out: int
    is_full: bool
    number: int


def render_page_files(
    output: str, summary: dict[str, Any], findings: list[Finding], config: Config
) -> dict[str, str]:
    """`report.html`, and its style and script beside it where the settings ask for that: name -> text.

    Args:
        output: Output root, which holds the tables.
        summary: The content of `summary.json`.
        findings: All that are shown, most severe first.
        config: The settings.
    """
    style = (TEMPLATES / "page.css").read_text(encoding="utf-8")
    script = (TEMPLATES / "page.js").read_text(encoding="utf-8")
    is_inline = config.report.html_assets == "inline"
    facts = ReportTables(output, summary["run_id"])
    page = render(
        summary, findings, facts, config, style if is_inline else "", script if is_inline else ""
    )
    beside = {} if is_inline else {"report.css": style, "report.js": script}
    return {**beside, "report.html": page}


def render(
    summary: dict[str, Any],
    findings: list[Finding],
    facts: ReportTables,
    config: Config,
    style: str,
    script: str,
) -> str:
    """The page's text; without style and script it names the files beside it."""
    chosen = pick_examples(findings, config.max_examples)
    with_plot = [finding for finding in chosen.shown if finding["status"] in CURRENT][:PLOTS]
    plotted = [finding["finding_id"] for finding in with_plot]
    timelines = dict(zip(plotted, build_timelines(facts.output, summary["run_id"], with_plot)))
    shown = [
        _build_view(
            number,
            finding,
            timelines.get(finding["finding_id"], Timeline()),
            format_show_command(finding, facts.output, is_private="redaction" in summary),
        )
        for number, finding in enumerate(chosen.shown)
    ]
    environment = Environment(
        loader=FileSystemLoader(TEMPLATES),
        autoescape=True,
        undefined=StrictUndefined,
        finalize=_make_visible,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    environment.filters |= {
        "utc": format_utc,
        "spaced": _replace_underscores,
        "took": format_run_time,
    }
    pattern = config.health.application_pattern
    environment.filters["application"] = lambda finding: describe_application(finding, pattern)
    environment.globals["launcher"] = LAUNCHER
    template = environment.get_template("page.html.j2")
    return template.render(
        summary=summary,
        verdict=describe_verdict(summary),
        above=describe_failing(summary["gate"]),
        selection=describe_selection(summary),
        limits=describe_limits(summary),
        severities=[(name, SEVERITIES[name]) for name in ORDER],
        shown=shown,
        entries=_nest_consequences(shown),
        left_out=sorted((code, name, count) for (code, name), count in chosen.left_out.items()),
        facets=_count_facets(shown),
        over=OVER,
        record_answers=list_record_answers(summary),
        checks=[
            expectation["name"] for expectation in find_unmet_expectations(summary["expectations"])
        ],
        begin=_pick_first_causes(
            shown, summary["gate"]["failing"] - summary["gate"].get("effects", 0)
        ),
        changes=_list_changes(shown, summary),
        total=len(findings),
        pictures=draw_pictures(
            facts, config.report, summary["coverage"]["last_broker_ms"], config.clock_skew_ms
        ),
        health=checklist.check_health(facts, findings, config),
        cannot_see=checklist.CANNOT_SEE,
        not_read=describe_not_read(summary["coverage"]),
        not_attempted=group_not_attempted(summary["detectors"]).items(),
        overview=list_overview(summary),
        style=Markup(style),
        script=Markup(script),
        docs=config.report.docs_url,
        plural=plural,
    )


def _nest_consequences(shown: list[FindingView]) -> list[tuple[FindingView, list[FindingView]]]:
    """Returns the entries of the list: each cause with its consequences."""
    by_id = {item.finding["finding_id"]: item for item in shown}
    return [
        (by_id[cause["finding_id"]], [by_id[other["finding_id"]] for other in consequences])
        for cause, consequences in group_by_cause([item.finding for item in shown])
    ]


def _build_view(
    number: int,
    finding: Finding,
    timeline: Timeline,
    command: str,
) -> FindingView:
    is_full = number < FULL
    events, left_out = timeline
    times = [
        format_utc(finding[name])
        for name in ("first_timestamp_ms", "last_timestamp_ms")
        if finding[name] is not None
    ]
    return FindingView(
        finding,
        format_location(finding),
        " to ".join(dict.fromkeys(times)),
        command,
        split_advice(finding, with_commands=finding["status"] not in OVER),
        [format_evidence(evidence) for evidence in finding["evidence"]] if is_full else [],
        plot(events, finding["code"]),
        [(format_instant(event.time_ms), event.text, event.is_subject) for event in events],
        left_out,
        is_full,
        number,
    )


def _pick_first_causes(shown: list[FindingView], causes: int) -> list[FindingView]:
    """Where a reader in a hurry begins: the worst causes, each with its advice; effects end with them."""
    consequences = find_effects([item.finding for item in shown])
    current = [
        item for item in shown if item.finding["status"] in CURRENT and item.finding["advice"]
    ]
    first = [item for item in current if item.finding["finding_id"] not in consequences]
    return first[: min(BEGIN, causes)]


def _list_changes(
    shown: list[FindingView], summary: dict[str, Any]
) -> list[tuple[str, list[tuple[Finding, str]], int]]:
    """What is different from the run before: heading, the first findings, and how many more there are."""
    changes: list[tuple[str, list[tuple[Finding, str]], int]] = []
    if not summary["previous_run"]:
        return changes
    counted = summary["counts"]["by_status"]
    for status, heading in _HEADINGS.items():
        matching = [
            (item.finding, item.where) for item in shown if item.finding["status"] == status
        ]
        if matching:
            first = matching[:CHANGES]
            changes.append((heading, first, max(counted.get(status, 0) - len(first), 0)))
    return changes


def _count_facets(shown: list[FindingView]) -> dict[str, list[tuple[str, int]]]:
    """Values to filter by, with how many findings have each."""
    return {
        name: sorted(
            Counter(
                str(item.finding[name]) for item in shown if item.finding[name] is not None
            ).items()
        )
        for name in ("code", "severity", "status", "topic")
    }


def _make_visible(value: Any) -> Any:
    """Every text that goes into the page, but for what this package made as markup."""
    return sanitise(value) if isinstance(value, str) and not isinstance(value, Markup) else value


def _replace_underscores(word: str) -> str:
    return word.replace("_", " ")
