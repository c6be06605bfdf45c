"""Tells the history of a group in the order of time: when it had members, and where it did not simply read on."""

from collections.abc import Sequence
from typing import NamedTuple

from pipeline.applications.by_position import consumer_history
from pipeline.model.finding import INFO, Finding
from pipeline.model.text import format_count, format_span, format_utc
from pipeline.report.words import Row
from schemas.gold import CURRENT

_MAX_FINDINGS = 10


class Remark(NamedTuple):
    """A sentence about a store or a group. `level` is good, neutral, look (somebody should look into it) or bad."""

    level: str
    text: str


def tell_history(periods: Sequence[Row], findings: Sequence[Finding]) -> list[Remark]:
    """Takes a group's rows of `silver.group_period`, and its findings."""
    own = [
        row
        for row in findings
        if row.code == consumer_history.DETECTOR.code and row.status in CURRENT
    ]
    stretches: list[list[Row]] = []
    for row in sorted(periods, key=lambda row: row["number"]):
        if stretches and _is_idle(row) and _is_idle(stretches[-1][-1]):
            stretches[-1].append(row)
        else:
            stretches.append([row])
    events = [(rows[0]["start_ms"], _describe_periods(rows)) for rows in stretches]
    for finding in own[:_MAX_FINDINGS]:
        remark = Remark("neutral" if finding.severity == INFO else "look", finding.explanation)
        events.append((finding.first_timestamp_ms or finding.last_timestamp_ms or 0, remark))
    remarks = [
        Remark(level, f"{format_utc(time_ms)}: {text}" if time_ms else text)
        for time_ms, (level, text) in sorted(events, key=lambda event: event[0])
    ]
    if stretches and (count := stretches[0][0]["number"] - 1):
        text = f"This leaves out {format_count(count, 'earlier period')} with members."
        remarks.append(Remark("neutral", text))
    return remarks


def _is_idle(period: Row) -> bool:
    return bool(period["is_whole"] and period["end_ms"] and not period["advance_count"])


def _describe_periods(rows: Sequence[Row]) -> Remark:
    first = rows[0]
    end_ms = rows[-1]["end_ms"]
    length = None if end_ms is None else format_span(max(end_ms - first["start_ms"], 0))
    if rows[1:]:
        text = (
            f"The group started and stopped {len(rows)} times within {length}, and no offset moved."
        )
        return Remark("neutral", text)
    text = f"The group had members {f'for {length}' if length else 'until the end of the logs'}. "
    if first["is_whole"]:
        count = first["advance_count"]
        moves = f"offsets moved {format_count(count, 'time')}" if count else "no offset moved"
        text += f"{format_count(first['join_count'], 'member')} joined, and {moves}."
    else:
        text += "Some of its records from that time and before may have been compacted or not read."
    return Remark("neutral", text)
