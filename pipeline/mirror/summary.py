"""The content of `summary.json`, from which the screen and the page are made."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import TypedDict

from pipeline.mirror import resume_files
from pipeline.mirror.comparison import MirrorComparison
from pipeline.mirror.matching import CopyState
from pipeline.mirror.rows import COUNTS
from pipeline.mirror.sides import MirrorSide
from pipeline.model.summary import SuppressionUsage
from pipeline.report.words import Row, join_some
from pipeline.settings.sections import Mirror
from pipeline.silver.facts import group_rows
from pipeline.storage import store
from schemas.codes import OFFSETS_TOPIC
from schemas.mirror import PairStatus, Placement

_GROUP_COUNTS = ("skipped_count", "repeated_count", "resume_repeated_count", "unavailable_count")
Counts = dict[str, int | None]
"""The sums of a table's columns. A sum is None if no partition has a value."""


class SideSummary(TypedDict):
    name: str
    cluster_id: str
    is_live: bool
    as_of_ms: int | None


class TopicSummary(TypedDict):
    topic: str
    target_topic: str
    is_complete: bool
    is_by_key: bool
    counts: Counts


class GroupSummary(TypedDict):
    """`unplaced_count` is the number of partitions in which `auto.offset.reset` would decide.

    `unused_partitions` belong to its topics, but it has no offset for them on the source.
    """

    group_id: str
    counts: Counts
    placements: list[str]
    unplaced_count: int
    unmirrored_topics: list[str]
    unused_partitions: list[str]
    are_members_known: bool
    file: str | None
    command: str | None
    why_no_file: str | None


class Failover(TypedDict):
    """What a failover would cost. A record counts once for each group that would miss or repeat it."""

    lost: int
    lag: int
    missed_by_groups: int
    repeated: int
    repeated_by_groups: int
    aborted: int


class MirrorSummary(TypedDict):
    """`failing` has the ids of the findings that fail the run."""

    version: str
    run_id: str
    now_ms: int
    verdict: str
    exit_code: int
    source: SideSummary
    target: SideSummary
    failover: Failover | None
    topics: list[TopicSummary]
    unmirrored_topics: list[str]
    groups: list[GroupSummary]
    failing: list[str]
    has_unproven: bool
    could_not_judge: list[str]
    not_checked: list[str]
    suppressions: list[SuppressionUsage]
    rows: dict[str, int]


def summarise_side(side: MirrorSide) -> SideSummary:
    return SideSummary(
        name=side.name, cluster_id=side.cluster_id, is_live=side.is_live, as_of_ms=side.as_of_ms
    )


def summarise_failover(comparison: MirrorComparison) -> Failover | None:
    """In a partition in which no group has an offset on the target, the repeats are the further copies there."""
    if all(row.status in (PairStatus.UNREAD, PairStatus.NO_MATCH) for row in comparison.results):
        return None
    totals = Failover(
        lost=0, lag=0, missed_by_groups=0, repeated=0, repeated_by_groups=0, aborted=0
    )
    for result in comparison.results:
        resumes = result.resumes.values()
        repeats = [resume.repeated_count for resume in resumes if resume.repeated_count is not None]
        totals["lost"] += result.source_counts[CopyState.LOST] + result.unbegun_count
        totals["repeated_by_groups"] += sum(repeats)
        totals["lag"] += result.source_counts[CopyState.LAG]
        totals["repeated"] += sum(repeats) if repeats else result.target_counts[CopyState.REPEATED]
        totals["aborted"] += result.target_counts[CopyState.ABORTED]
        for resume in resumes:
            older = () if result.unbegun_count else resume.older
            older_count = sum(span.record_count or 0 for span in older)
            totals["missed_by_groups"] += (resume.skipped_count or 0) + older_count
    return totals


def summarise_topics(partitions: Sequence[Row]) -> Iterator[TopicSummary]:
    for topic, rows in group_rows(partitions, itemgetter("topic")).items():
        statuses = {row["status"] for row in rows}
        yield TopicSummary(
            topic=topic,
            target_topic=rows[0]["target_topic"],
            is_complete=statuses <= {PairStatus.COMPARED, PairStatus.MISSING}
            and not any(row["unchecked_count"] for row in rows),
            is_by_key=any(row["is_by_key"] for row in rows),
            counts=_add_up(rows, COUNTS),
        )


def summarise_groups(
    comparison: MirrorComparison, offsets: Sequence[Row], run_folder: str, settings: Mirror
) -> Iterator[GroupSummary]:
    are_members_known = (
        OFFSETS_TOPIC in comparison.target.partition_counts
        and not comparison.target_groups.failures
    )
    by_group = group_rows(offsets, itemgetter("group_id"))
    for group_id, name in sorted(resume_files.name_files(by_group).items()):
        rows = by_group[group_id]
        obstacle = _explain_no_file(comparison, group_id, rows)
        file = store.join(run_folder, resume_files.FOLDER, name)
        placements = {row["placement"] for row in rows}
        on_source = comparison.source_groups.get(group_id).offsets
        topics = {topic for topic, _ in on_source}
        yield GroupSummary(
            group_id=group_id,
            counts=_add_up(rows, _GROUP_COUNTS),
            placements=[placement.value for placement in Placement if placement in placements],
            unplaced_count=0 if obstacle else sum(row["skipped_count"] is None for row in rows),
            unmirrored_topics=sorted(topics - comparison.topics.targets.keys()),
            unused_partitions=[
                f"{topic}-{partition}"
                for topic in sorted(topics & comparison.topics.targets.keys())
                for partition in range(comparison.source.partition_counts.get(topic, 0))
                if (topic, partition) not in on_source
            ],
            are_members_known=are_members_known,
            file=None if obstacle else name,
            command=None if obstacle else resume_files.format_reset(group_id, file, settings),
            why_no_file=obstacle,
        )


def _explain_no_file(
    comparison: MirrorComparison, group_id: str, rows: Sequence[Row]
) -> str | None:
    """A file for only some partitions would leave the others to chance."""
    if comparison.target_groups.get(group_id).has_members:
        return "it has members on the target"
    if foreign := sorted({row["target_topic"] for row in rows} & comparison.foreign_topics):
        return f"{join_some(foreign)} may have other writers"
    if all(row["placement"] == Placement.SOURCE_EMPTY for row in rows):
        return "the source has no record left that shows the target to be its mirror"
    names = ["{target_topic}-{partition}".format_map(r) for r in rows if r["resume_offset"] is None]
    return f"its place in {join_some(names)} is not known" if names else None


def _add_up(rows: Sequence[Row], names: Sequence[str]) -> Counts:
    counts_by_column = {
        name: [row[name] for row in rows if row.get(name) is not None] for name in names
    }
    return {name: sum(values) if values else None for name, values in counts_by_column.items()}
