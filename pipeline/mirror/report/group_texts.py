"""The sentences and tables about groups and their resume files, for the screen and the page."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from pipeline.mirror.report.texts import Grid, format_counts
from pipeline.mirror.results.resume_files import ADMIN_LOGIN, FOLDER
from pipeline.mirror.stored_runs import StoredMirrorRun
from pipeline.model.advice import Step, number_steps
from pipeline.model.text import format_count, format_value
from pipeline.report.words import Row, join_some, spell_out
from pipeline.storage import store
from schemas.mirror import Placement

if TYPE_CHECKING:
    from pipeline.mirror.results.group_summary import GroupSummary
    from pipeline.mirror.results.summary import MirrorSummary

PLACEMENTS = {
    Placement.REPEATED_RECORDS: "The mirror has repeated or reordered records after its place, so it gets some again.",
    Placement.SOURCE_EMPTY: "Where the source has no record left, nothing tells old copies from new "
    "records, so it resumes at the start of the target.",
    Placement.TARGET_EMPTY: "Where the target has no record left, copies of processed records may still arrive.",
    Placement.FOREIGN_RECORDS: "Before its place, the target has records that the source lacks, so it "
    "resumes before them.",
    Placement.RAN_ON_TARGET: "It may have run on the target, and its file moves it back there. If it has already "
    "moved, do not apply the file.",
    Placement.IDENTICAL_RECORDS: "Identical records make its place uncertain, so it resumes before them.",
    Placement.COMPACTED: "Compaction makes its place uncertain, so it resumes early enough to skip nothing.",
    Placement.BEFORE_START: "Its place is older than the records that both sides have, so it resumes at the start of "
    "the target.",
    Placement.NOT_REACHED: "The mirror has not reached its place. If the mirror goes on, the group gets the records up "
    "to that place again.",
}
UNSAFE_FILE = "Release 1.5.0 wrote its file, which can skip or repeat records. Run mirror again, and use the new file."
_BEFORE_SINCE = (
    "If producers wrote directly to the target before --since, its file can skip those records."
)


def sort_groups(summary: MirrorSummary) -> list[GroupSummary]:
    return sorted(
        summary["groups"],
        key=lambda row: (-(row["counts"]["skipped_count"] or 0), bool(row["file"])),
    )


def tabulate_groups(summary: MirrorSummary) -> Grid:
    groups = sort_groups(summary)
    rows = []
    for group in groups:
        counts = group["counts"]
        is_placed = not group["unplaced_count"] and Placement.UNKNOWN not in group["placements"]
        skips = format_counts(counts, ["skipped_count"], is_complete=group["are_skips_known"])
        rows.append(
            [
                group["group_id"],
                *skips,
                _format_repeats(counts, is_placed=is_placed),
                describe_file(group),
            ]
        )
    file = (
        "With its resume file" if summary["source"]["is_live"] else "With its file, as of the copy"
    )
    notes = []
    for group in groups:
        is_bounded = group["file"] and summary["since_ms"] is not None
        notes.append(" ".join([*list_group_notes(group), *([_BEFORE_SINCE] if is_bounded else [])]))
    return Grid(["Group", "Would skip", "Would repeat", file], rows, range(1, 3), notes)


def _format_repeats(counts: Row, *, is_placed: bool = True) -> str:
    is_complete = is_placed and counts["max_repeated_count"] in (None, counts["repeated_count"])
    return format_counts(counts, ["repeated_count"], is_complete=is_complete)[0]


def describe_file(group: GroupSummary) -> str:
    most = group["counts"]["resume_max_repeated_count"]
    if not group["file"]:
        return "no file"
    if most is None:
        return "not safe"
    if group["unmirrored_topics"]:
        return "partial"
    kind = "exact: " if group["placements"] == [Placement.EXACT] and not most else ""
    return f"{kind}skips 0, {_describe_file_repeats(group)}"


def _describe_file_repeats(group: GroupSummary) -> str:
    counts = group["counts"]
    bound = "up to " if counts["resume_repeated_count"] is None else ""
    return f"repeats {bound}{counts['resume_max_repeated_count']:,}"


def tabulate_offsets(offsets: Iterable[Row]) -> Grid:

    rows = [
        [
            f"{row['target_topic']}-{row['partition']}",
            format_value(row["source_offset"]),
            format_value(row["target_offset"]),
            *format_counts(row, ["skipped_count"]),
            _format_repeats(row),
            format_value(row["resume_offset"]),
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
    if group["counts"]["resume_max_repeated_count"] is None or group["unmirrored_topics"]:
        return text
    return f"{text} With its resume file, it skips none that the target has, and {_describe_file_repeats(group)}."


def list_group_notes(group: GroupSummary) -> Iterator[str]:
    if count := group["counts"]["unavailable_count"]:
        yield f"The target lacks {format_count(count, 'record')} that it has not processed."
    if group["why_no_file"]:
        yield f"It has no resume file, because {group['why_no_file']}."
        yield from filter(None, [group["remedy"]])
    elif group["counts"]["resume_max_repeated_count"] is None:
        yield UNSAFE_FILE
    else:
        yield from _list_file_notes(group)


def _list_file_notes(group: GroupSummary) -> Iterator[str]:
    if topics := group["unmirrored_topics"]:
        yield (
            f"Its file is partial, because these topics were not compared: {join_some(topics)}. In the others, it "
            f"misses nothing that the target has, and {_describe_file_repeats(group)}."
        )
    yield from (text for placement, text in PLACEMENTS.items() if placement in group["placements"])
    if partitions := group["rewound_partitions"]:
        yield (
            f"In {join_some(partitions)}, its file can repeat more than its present offset. But the logs do not prove "
            "that this offset is safe."
        )
    if partitions := group["unused_partitions"]:
        yield f"It has no offset on the source for {join_some(partitions)}, so it reads that from the start."
    if group["has_state"] and group["counts"]["resume_max_repeated_count"]:
        yield "A Streams application adds each repeated record to its state again."
    if partitions := group["differing_changelogs"]:
        yield (
            f"{join_some(partitions)} may restore a state that does not fit these offsets. Do not start the "
            "application until its changelogs are the same on both sides."
        )
    if not group["are_members_known"]:
        yield "Whether it has members on the target could not be checked. Make sure that it has not moved yet."


def list_failover_steps(run: StoredMirrorRun) -> list[Step]:
    steps = [
        Step(
            "Stop the group's consumers on both clusters. If the group has last run on the target, do not go on."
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
    login = ""
    if any(ADMIN_LOGIN in (group["command"] or "") for group in run.summary["groups"]):
        login = f" For {ADMIN_LOGIN}, use a login with Read on the group and its topics."
    steps += [
        Step(f"Run the group's command below, first with --dry-run in place of --execute.{login}"),
        Step(
            "The tool exits with 0 even if it was refused. So run it with --describe for the group, and check that "
            "each CURRENT-OFFSET equals the file."
        ),
        Step(
            "Start the consumers on the target, with its topic names and isolation.level=read_committed."
        ),
    ]
    return list(number_steps(steps))
