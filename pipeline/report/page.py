"""`report.html`: one page for people, which is also readable without its style sheet and script."""

import re
from collections.abc import Sequence
from functools import cache
from itertools import accumulate
from pathlib import Path
from typing import Any

from jinja2 import Environment, FileSystemLoader, StrictUndefined, Template
from markupsafe import Markup

from pipeline.gold.affected_ranges import load_ranges
from pipeline.model.finding import PROVEN, Finding
from pipeline.model.installation import LAUNCHER
from pipeline.model.summary import Summary, describe_loss
from pipeline.model.text import format_count, sanitise
from pipeline.report import advice, defect_text, examples, health, limit_text, run_text, words
from pipeline.report.applications import picture
from pipeline.report.applications.read import Applications, read_applications
from pipeline.report.applications.view import (
    STATE_TEXTS,
    describe_finding,
    format_total,
    name_by_state,
)
from pipeline.report.fault_kinds import sum_up_kinds
from pipeline.report.figures.connections import draw_connections
from pipeline.report.figures.facts import ReportTables
from pipeline.report.figures.pictures import draw_pictures
from pipeline.report.figures.trend_chart import MAX_BARS, draw_trend
from pipeline.report.problems import (
    MAX_ROWS,
    ProblemRow,
    build_rows,
    describe_folded,
    describe_rest,
    describe_result,
    find_problems,
    is_first_step,
)
from pipeline.report.range_text import list_first_ranges
from pipeline.report.suspicions import list_suspected
from pipeline.report.timeline.build import build_timelines
from pipeline.report.timeline.plot import plot
from pipeline.report.trend import build_trend
from pipeline.report.uncompared import name_uncompared
from pipeline.settings.config import Config
from pipeline.storage.tables.run_tables import RunTables
from schemas.gold import CURRENT

TEMPLATES = Path(__file__).with_name("templates")
MAX_TIMELINES = 200
MAX_FULL = 500
"""How many findings are shown with all details. Each further one gets a line."""
MAX_APPLICATIONS, MAX_LISTED = 100, 10
"""How many applications are shown, and how many findings and stores of each."""
MAX_PROBLEM_LINES = 11
"""So many lines of problems leave room for the applications on a screen of 1280 by 800. The rest is folded."""
MAX_OPEN_RUNS = 10
"""How many runs the table of the trend shows at first. The earlier ones are folded."""


def render_page_files(
    run_tables: RunTables,
    summary: Summary,
    findings: list[Finding],
    config: Config,
    earlier_runs: Sequence[words.Row] = (),
    *,
    applications: Applications | None = None,
) -> dict[str, str]:
    """Returns the text of `report.html` by its name, with the style sheet and script if they are separate files.

    `earlier_runs` are the rows of `gold.run` of the kept runs before this one, oldest first. A caller that has the
    result of `read_applications` for this summary and these findings passes it on.
    """
    assets = read_assets()
    is_inline = config.report.html_assets == "inline"
    continued_from = summary["night"]["continued_from"] if "night" in summary else None
    tables = ReportTables(run_tables.allow_lost(), is_continued=bool(continued_from))
    shown, left_out = examples.pick_examples(findings, config.max_examples)
    current = [finding for finding in shown if finding.status in CURRENT]
    timelines = build_timelines(run_tables, current[:MAX_TIMELINES])
    problems = find_problems(summary, findings)
    rows = build_rows(run_tables, summary, problems[:MAX_ROWS])
    kinds = sum_up_kinds(run_tables, problems)
    applications = applications or read_applications(run_tables, summary, findings)
    charts = draw_pictures(
        tables, config.report, summary["coverage"]["last_broker_ms"], config.clock_skew_ms
    )
    page = load_template("page.html.j2").render(
        summary=summary,
        output=advice.hide_output(summary, run_tables.output),
        assets={name: Markup(text) for name, text in assets.items() if is_inline},
        loss=describe_loss(summary["lost_tables"]) if "lost_tables" in summary else None,
        continued_from=continued_from,
        shown=shown,
        left_out=left_out,
        ranks={finding.finding_id: rank for rank, finding in enumerate(shown)},
        short_ids={finding.finding_id[:12] for finding in shown},
        timelines={finding.finding_id: timeline for finding, timeline in zip(current, timelines)},
        ranges={
            finding.finding_id: list_first_ranges(
                finding.ranges, is_proven=finding.certainty == PROVEN
            )
            for finding in load_ranges(run_tables.allow_lost(), shown[:MAX_FULL])
        },
        headline=describe_result(summary, problems),
        problems=problems,
        problem_rows=rows,
        kinds=kinds,
        warnings=[*run_text.list_warnings(summary), *list_suspected(findings)],
        first_folded=sum(not problem.is_folded for problem in problems),
        max_open_problems=_count_open_rows(rows, MAX_PROBLEM_LINES - 2 * len(kinds)),
        applications=applications,
        connections=draw_connections(applications.views, problems),
        pictures=charts if tables.figures is None or any(chart.svg for chart in charts) else [],
        trend=build_trend(summary, earlier_runs),
        health=health.check_health(tables, findings, config),
        cannot_see=health.CANNOT_SEE,
        application_pattern=config.health.application_pattern or summary.get("application_pattern"),
        docs_url=config.report.docs_url,
    )
    return ({} if is_inline else assets) | {"report.html": page}


def read_assets() -> dict[str, str]:
    """Returns the style sheet and the script by the names of their files in a run."""
    return {
        f"report.{kind}": (TEMPLATES / f"page.{kind}").read_text(encoding="utf-8")
        for kind in ("css", "js")
    }


def has_passed_with_remarks(summary: Summary) -> bool:
    """Whether a run has passed, but must not look clean."""
    has_remarks = run_text.describe_unproven(summary) or name_uncompared(summary)
    return summary["verdict"] == "passed" and bool(has_remarks)


@cache
def load_template(name: str) -> Template:
    environment = Environment(
        loader=FileSystemLoader(TEMPLATES),
        autoescape=True,
        undefined=StrictUndefined,
        finalize=_sanitise_value,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    environment.filters.update(spell_out=words.spell_out, counted=format_count)
    environment.filters.update(split_at=lambda text, pattern: re.split(pattern, text))
    environment.globals.update(advice=advice, examples=examples, run_text=run_text, words=words)
    environment.globals.update(
        plot=plot, launcher=LAUNCHER, max_full=MAX_FULL, is_first_step=is_first_step
    )
    environment.globals.update(
        flow=picture,
        state_texts=STATE_TEXTS,
        describe_finding=describe_finding,
        format_total=format_total,
        name_by_state=name_by_state,
    )
    environment.globals.update(max_applications=MAX_APPLICATIONS, max_listed=MAX_LISTED)
    environment.globals.update(
        draw_trend=draw_trend, max_bars=MAX_BARS, max_open_runs=MAX_OPEN_RUNS
    )
    environment.globals.update(
        defect_text=defect_text,
        limit_text=limit_text,
        has_passed_with_remarks=has_passed_with_remarks,
        describe_rest=describe_rest,
        describe_folded=describe_folded,
    )
    return environment.get_template(name)


def _count_open_rows(rows: Sequence[ProblemRow], room: int) -> int:
    """Estimates the lines of each row from the characters that fit into its columns."""
    lines = (1 + max(len(row.title + row.consumers) // 95, len(row.where) // 24) for row in rows)
    return max(sum(total <= room for total in accumulate(lines)), 1)


def _sanitise_value(value: Any) -> Any:
    """Sanitises every text that goes into the page, except the markup that this package made."""
    return sanitise(value) if isinstance(value, str) and not isinstance(value, Markup) else value
