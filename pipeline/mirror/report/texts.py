"""The sentences and tables that the screen and the page share."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from pipeline.model.finding import Finding
from pipeline.model.text import format_count, format_span, format_utc, plural
from pipeline.report.words import Line, Row, join_some, spell_out
from schemas.gold import CURRENT
from schemas.mirror import PairStatus, Placement

if TYPE_CHECKING:
    from pipeline.mirror.results.group_summary import GroupSummary
    from pipeline.mirror.results.summary import MirrorSummary

_TOPIC_COLUMNS = {
    "Mirrored": "mirrored_count",
    "Lag": "lag_count",
    "Lost": "lost_count",
    "Repeated": "repeated_count",
    "Aborted": "aborted_count",
}
_CANNOT_TELL = "the audit cannot tell what a failover would lose or repeat."
_FURTHER_COLUMNS = {
    "Foreign": "foreign_count",
    "Older, only on source": "older_count",
    "Older, only on target": "target_older_count",
    "Superseded": "superseded_count",
    "Not compared": "unchecked_count",
}


class Grid(NamedTuple):
    """A table. `numbers` are the columns that are aligned to the right. Each note belongs to a row."""

    headings: list[str]
    rows: list[list[str]]
    numbers: range = range(0)
    notes: Sequence[str] = ()


def describe_answer(summary: MirrorSummary) -> str:
    """The first line. It begins with what it covers, unless that is everything."""
    bounds = []
    if (count := summary["seen_group_count"]) is not None:
        bounds.append(f"with {format_count(count, 'group')} seen")
    if (since_ms := summary["since_ms"]) is not None:
        bounds.append(f"by the records since {format_utc(since_ms)}")
    sentence = ", ".join([*bounds, _describe_cost(summary)])
    return sentence[0].upper() + sentence[1:]


def _describe_cost(summary: MirrorSummary) -> str:
    if (totals := summary["failover"]) is None:
        return _CANNOT_TELL
    lost_count = totals["lost"] + totals["lag"] + totals["missed_by_groups"]
    lost = format_count(lost_count, "record")
    is_open = (
        summary["could_not_judge"]
        or summary["share_groups"]
        or any(map(_may_miss_more, summary["groups"]))
    )
    when = " now" if summary["source"]["is_live"] and summary["target"]["is_live"] else ""
    rest = ", or more" if is_open else ""
    if summary["could_not_judge"] and not (lost_count or totals["repeated"]):
        return _CANNOT_TELL
    verb = "may" if summary["has_unproven"] else "would"
    return f"a failover{when} {verb} lose {lost} and repeat {totals['repeated']:,}{rest}."


def _may_miss_more(group: GroupSummary) -> bool:
    counts = group["counts"]
    return (
        not group["are_skips_known"]
        or counts["repeated_count"] != counts["max_repeated_count"]
        or bool(group["unmirrored_topics"] or group["unused_partitions"])
        or Placement.BEFORE_START in group["placements"]
    )


def explain_answer(summary: MirrorSummary) -> Iterator[str]:
    totals: Mapping[str, Any] = summary["failover"] or {}
    if totals and (unmirrored := summary["unmirrored_topics"]):
        yield f"That leaves out {format_count(len(unmirrored), 'topic')} without a mirror."
    if names := summary["share_groups"]:
        yield f"It does not cover {format_count(len(names), 'share group')}: {join_some(names)}."
    if totals and (count := totals["lost"] - totals["missing_start"]):
        verb = "seems to have" if summary["has_unproven"] else "has"
        yield f"The target {verb} no copy of {format_count(count, 'record')} that the mirror has passed."
    for name, sentence in (
        (
            "missing_start",
            "The target lacks {} from before the first copy. The column Lost leaves them out.",
        ),
        ("lag", "The mirror has not reached {} yet."),
        ("missed_by_groups", "Groups would miss {} because of their offsets."),
        ("aborted", "The target also has {} that the source has aborted."),
    ):
        if count := totals.get(name):
            yield sentence.format(format_count(count, "record"))
    if 0 < (by_groups := totals.get("repeated_by_groups", 0)) < totals["repeated"]:
        yield (
            f"Of the repeats, groups would get {by_groups:,}. The rest are in partitions where no group has an offset "
            "on the target."
        )
    if failing := len(summary["failing"]):
        yield f"{format_count(failing, 'problem')} below {plural(failing, 'fails', 'fail')} the run."
    if count := sum(group["unplaced_count"] > 0 for group in summary["groups"]):
        yield (
            f"{format_count(count, 'group')} {plural(count, 'lacks', 'lack')} valid offsets on the target, so "
            "auto.offset.reset would decide what is skipped or repeated."
        )


def describe_sides(summary: MirrorSummary) -> Iterator[Line]:
    for label, side in (("Source", summary["source"]), ("Target", summary["target"])):
        if (as_of_ms := side["as_of_ms"]) is None:
            yield Line(label, f"A copy of unknown age: {side['name']}")
        elif side["is_live"]:
            yield Line(label, f"{side['name']} at {format_utc(as_of_ms)}")
        else:
            age = format_span(max(summary["now_ms"] - as_of_ms, 0))
            yield Line(label, f"A copy from {format_utc(as_of_ms)}, {age} old: {side['name']}")


def describe_failing(summary: MirrorSummary, finding: Finding) -> str:
    if finding.finding_id in summary["failing"]:
        return "yes"
    if finding.status not in CURRENT:
        return f"no ({finding.status})"
    return "no (unproven)" if finding.assumes else "no"


def format_counts(
    counts: Mapping[str, Any], names: Iterable[str], *, is_complete: bool = True
) -> list[str]:
    """A count of only some partitions is a lower bound."""
    values = map(counts.get, names)
    if is_complete:
        return ["?" if value is None else f"{value:,}" for value in values]
    return [f"{value:,}+" if value else "?" for value in values]


def tabulate_topics(summary: MirrorSummary, *, is_wide: bool = False) -> Grid:
    """The topics with the worst differences come first."""
    columns = _TOPIC_COLUMNS | (_FURTHER_COLUMNS if is_wide else {})
    worst = ("lost_count", "aborted_count", "lag_count", "repeated_count")
    topics = sorted(
        summary["topics"],
        key=lambda row: (row["is_complete"], [-(row["counts"][name] or 0) for name in worst]),
    )
    rows = [
        [
            row["topic"] + (" (by key)" if row["is_by_key"] else ""),
            row["target_topic"],
            *format_counts(row["counts"], columns.values(), is_complete=row["is_complete"]),
        ]
        for row in topics
    ]
    return Grid(["Topic", "On the target", *columns], rows, range(2, 2 + len(columns)))


def tabulate_partitions(partitions: Iterable[Row]) -> Grid:
    rows = []
    for row in partitions:
        is_complete = row["status"] in (PairStatus.COMPARED, PairStatus.MISSING)
        counts = format_counts(row, _TOPIC_COLUMNS.values(), is_complete=is_complete)
        rows.append([f"{row['topic']}-{row['partition']}", spell_out(row["status"]), *counts])
    return Grid(["Partition", "Status", *_TOPIC_COLUMNS], rows, range(2, 7))
