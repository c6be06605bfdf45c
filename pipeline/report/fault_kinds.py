"""Sums up a large incident by kind of fault, because the first rows of its table show only a corner of it."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pipeline.gold.affected_ranges import load_ranges
from pipeline.gold.registry.detectors import get_class
from pipeline.model.finding import CRITICAL, MAJOR, PROVEN, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_count
from pipeline.report.problems import Problem
from pipeline.report.record_counts import format_total_records
from pipeline.report.words import MAX_NAMED, Line, format_period
from pipeline.storage.tables.run_tables import RunTables
from schemas.gold import SEVERITIES

MAX_FITTING = 10
"""A first screen has room for at most so many problems with their titles."""


class FaultKind(NamedTuple):
    """The problems that begin with the same class of finding. `extent` has their numbers and their time span."""

    severity: str
    name: str
    extent: str
    meaning: str


def sum_up_kinds(tables: RunTables, problems: Sequence[Problem]) -> list[FaultKind]:
    """Returns the pressing kinds and the frequent ones in the order of the table, or nothing if their problems fit."""
    by_kind = group_rows(
        filter(_is_serious, problems),
        lambda row: (row.first.code, row.first.label, row.first.certainty == PROVEN),
    )
    kinds = [
        rows
        for rows in by_kind.values()
        if len(rows) > MAX_FITTING or any(row.is_pressing for row in rows)
    ]
    if sum(map(len, kinds)) <= MAX_FITTING:
        return []
    findings = [finding for rows in kinds for problem in rows for finding in problem.findings]
    by_id = {row.finding_id: row for row in load_ranges(tables.allow_lost(), findings)}

    def add_ranges(problem: Problem) -> Problem:
        return problem._replace(findings=[by_id[row.finding_id] for row in problem.findings])

    return [_sum_up(list(map(add_ranges, rows))) for rows in kinds]


def list_kind_lines(kinds: Sequence[FaultKind]) -> Iterator[Line]:
    """A terminal has room to explain only the first kinds."""
    for number, kind in enumerate(kinds):
        meaning = kind.meaning if number < MAX_NAMED else ""
        yield Line(kind.severity.capitalize(), f"{kind.name}: {kind.extent}. {meaning}")


def _is_serious(problem: Problem) -> bool:
    return problem.is_pressing or (problem.severity in (CRITICAL, MAJOR) and not problem.is_folded)


def _sum_up(problems: Sequence[Problem]) -> FaultKind:
    first = problems[0].first
    findings = [row for problem in problems for row in problem.findings if row.code == first.code]
    noun = "problem" if first.certainty == PROVEN else "unproven problem"
    parts = [
        format_count(len(problems), noun) + _count_places(findings),
        _describe_time_span(findings),
    ]
    records = format_total_records([problem.findings for problem in problems])
    return FaultKind(
        severity=min((problem.severity for problem in problems), key=SEVERITIES.index),
        name=f"{first.code}/{first.label}",
        extent=f"{', '.join(filter(None, parts))}. Records: {records}",
        meaning=get_class(first).meaning.replace("`", ""),
    )


def _count_places(findings: Sequence[Finding]) -> str:
    """Counts where the affected records are. A finding without ranges counts with its own place."""
    places = {(row.topic, row.partition) for row in findings if row.topic and not row.ranges}
    places.update((span.topic, span.partition) for row in findings for span in row.ranges)
    if not places:
        return ""
    topics = format_count(len({topic for topic, _ in places}), "topic")
    if any(partition is None for _, partition in places):
        return f" in {topics}"
    return f" in {format_count(len(places), 'partition')} of {topics}"


def _describe_time_span(findings: Sequence[Finding]) -> str:
    spans = [(row.first_timestamp_ms, row.last_timestamp_ms) for row in findings]
    times_ms = [time_ms for span in spans for time_ms in span if time_ms is not None]
    if not times_ms:
        return ""
    period = format_period(min(times_ms), max(times_ms))
    return f"{period} and at unknown times" if (None, None) in spans else period
