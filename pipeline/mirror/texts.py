"""The sentences and tables that the screen and the page share."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from pipeline.mirror.resume_files import FOLDER
from pipeline.mirror.stored_runs import StoredMirrorRun
from pipeline.model.advice import Step, number_steps
from pipeline.model.finding import Finding
from pipeline.model.text import format_count, format_span, format_utc, plural
from pipeline.report.words import Line, Row, join_some, spell_out
from pipeline.storage import store
from schemas.gold import CURRENT
from schemas.mirror import PairStatus, Placement

if TYPE_CHECKING:
    from pipeline.mirror.summary import GroupSummary, MirrorSummary

PLACEMENTS = {
    Placement.REPEATED_RECORDS: "The mirror has repeated or reordered records after its place, so it gets some again.",
    Placement.SOURCE_EMPTY: "Where the source has no record left, it resumes at the end of the target.",
    Placement.IDENTICAL_RECORDS: "Identical records make its place uncertain, so it resumes before them.",
    Placement.COMPACTED: "Compaction makes its place uncertain, so it resumes early enough to skip nothing.",
    Placement.BEFORE_START: "Its place is older than the records that both sides have, so it resumes at the start of "
    "the target.",
    Placement.NOT_REACHED: "The mirror has not reached its place. If the mirror goes on, the group gets the records up "
    "to that place again.",
}
_TOPIC_COLUMNS = {
    "Mirrored": "mirrored_count",
    "Lag": "lag_count",
    "Lost": "lost_count",
    "Repeated": "repeated_count",
    "Aborted": "aborted_count",
}
_FURTHER_COLUMNS = {
    "Foreign": "foreign_count",
    "Older, only on source": "older_count",
    "Older, only on target": "target_older_count",
    "Superseded": "superseded_count",
    "Not compared": "unchecked_count",
}


class Grid(NamedTuple):
    """A table. `numbers` are the columns that are aligned to the right."""

    headings: list[str]
    rows: list[list[str]]
    numbers: range = range(0)


def describe_answer(summary: MirrorSummary) -> str:
    if (totals := summary["failover"]) is None:
        return "The audit cannot tell what a failover would lose or repeat."
    lost = format_count(totals["lost"] + totals["lag"] + totals["missed_by_groups"], "record")
    is_open = summary["could_not_judge"] or any(map(_may_miss_more, summary["groups"]))
    when = " now" if summary["source"]["is_live"] and summary["target"]["is_live"] else ""
    rest = ", or more" if is_open else ""
    verb = "may" if summary["has_unproven"] else "would"
    return f"A failover{when} {verb} lose {lost} and repeat {totals['repeated']:,}{rest}."


def _may_miss_more(group: GroupSummary) -> bool:
    is_left_out = (
        group["unplaced_count"] or group["unmirrored_topics"] or group["unused_partitions"]
    )
    return bool(is_left_out) or Placement.BEFORE_START in group["placements"]


def explain_answer(summary: MirrorSummary) -> Iterator[str]:
    totals: Mapping[str, Any] = summary["failover"] or {}
    if totals and (unmirrored := summary["unmirrored_topics"]):
        yield f"That leaves out {format_count(len(unmirrored), 'topic')} without a mirror."
    for name, sentence in (
        ("lost", "The target has no copy of {} that the mirror has passed."),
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


def _format_counts(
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
            *_format_counts(row["counts"], columns.values(), is_complete=row["is_complete"]),
        ]
        for row in topics
    ]
    return Grid(["Topic", "On the target", *columns], rows, range(2, 2 + len(columns)))


def tabulate_partitions(partitions: Iterable[Row]) -> Grid:
    rows = []
    for row in partitions:
        is_complete = row["status"] in (PairStatus.COMPARED, PairStatus.MISSING)
        counts = _format_counts(row, _TOPIC_COLUMNS.values(), is_complete=is_complete)
        rows.append([f"{row['topic']}-{row['partition']}", spell_out(row["status"]), *counts])
    return Grid(["Partition", "Status", *_TOPIC_COLUMNS], rows, range(2, 7))


def sort_groups(summary: MirrorSummary) -> list[GroupSummary]:
    return sorted(
        summary["groups"],
        key=lambda row: (-(row["counts"]["skipped_count"] or 0), bool(row["file"])),
    )


def tabulate_groups(summary: MirrorSummary) -> Grid:
    rows = []
    for group in sort_groups(summary):
        counts = group["counts"]
        placements = group["placements"]
        is_complete = not group["unplaced_count"] and Placement.UNKNOWN not in placements
        now = _format_counts(counts, ("skipped_count", "repeated_count"), is_complete=is_complete)
        if group["file"]:
            kind = "exact" if placements == [Placement.EXACT] else "not exact"
            outcome = f"{kind}: skips 0, repeats {counts['resume_repeated_count']:,}"
            if not summary["source"]["is_live"]:
                outcome += " (as of the copy)"
        else:
            outcome = "no file"
        rows.append([group["group_id"], *now, outcome])
    return Grid(["Group", "Would skip", "Would repeat", "With its resume file"], rows, range(1, 3))


def tabulate_offsets(offsets: Iterable[Row]) -> Grid:
    def format_offset(offset: int | None) -> str:
        return "none" if offset is None else str(offset)

    rows = [
        [
            f"{row['target_topic']}-{row['partition']}",
            format_offset(row["source_offset"]),
            format_offset(row["target_offset"]),
            *_format_counts(row, ("skipped_count", "repeated_count")),
            format_offset(row["resume_offset"]),
            spell_out(row["placement"]),
        ]
        for row in offsets
    ]
    headings = ["Partition", "Source", "Target", "Skips", "Repeats", "Resume at", "Place"]
    return Grid(headings, rows, range(1, 6))


def describe_offsets(group: GroupSummary) -> str:
    """Introduces the table of `tabulate_offsets`."""
    text = (
        "Source and Target are the group's committed offsets. It would skip and repeat these records from its present "
        "offsets on the target."
    )
    if not group["file"]:
        return text
    return f"{text} With its resume file, it skips none and repeats {group['counts']['resume_repeated_count']:,}."


def list_group_notes(group: GroupSummary) -> Iterator[str]:
    if group["why_no_file"]:
        yield f"It has no resume file, because {group['why_no_file']}."
        return
    yield from (text for placement, text in PLACEMENTS.items() if placement in group["placements"])
    if count := group["counts"]["unavailable_count"]:
        yield f"The target lacks {format_count(count, 'record')} that it has not processed."
    if not group["are_members_known"]:
        yield "Whether it has members on the target could not be checked. Make sure that it has never run there."
    if partitions := group["unused_partitions"]:
        yield f"Its file leaves out {join_some(partitions)}, where it has no offset on the source."
    if topics := group["unmirrored_topics"]:
        yield f"Its file leaves out topics that were not compared: {join_some(topics)}."


def list_failover_steps(run: StoredMirrorRun) -> list[Step]:
    steps = [
        Step(
            "Stop the group's consumers on both clusters. If the group has already run on the target, do not go on."
        ),
        Step(
            "Stop whatever copies its offsets to the target, such as MirrorMaker's sync.group.offsets.enabled."
        ),
        Step(
            "If the source is up, let the mirror catch up. Then run mirror again, and use its new command."
        ),
    ]
    if store.is_remote(run.output):
        steps.append(Step(f"Download the group's file from {store.join(run.folder, FOLDER)}."))
    steps.append(
        Step(
            "Run the group's command, first with --dry-run in place of --execute. Then start the consumers on the "
            "target, with its topic names and isolation.level=read_committed."
        )
    )
    return list(number_steps(steps))
