"""The content of `summary.json`, from which the screen and the page are made."""

from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import TypedDict

from pipeline.mirror.align.matching import CopyState
from pipeline.mirror.clusters.sides import MirrorSide
from pipeline.mirror.compare.comparison import MirrorComparison
from pipeline.mirror.results.group_summary import GroupSummary
from pipeline.mirror.results.rows import COUNTS, Counts, add_up
from pipeline.model.grouping import group_rows
from pipeline.model.summary import SuppressionUsage
from pipeline.report.words import Row
from schemas.mirror import PairStatus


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


class Failover(TypedDict):
    """What a failover would cost. A record counts once for each group that would miss or repeat it.

    `missing_start` is the part of `lost` that lies before the first copy.
    """

    lost: int
    missing_start: int
    lag: int
    missed_by_groups: int
    repeated: int
    repeated_by_groups: int
    aborted: int


class MirrorSummary(TypedDict):
    """A run.

    Attributes:
        since_ms: The time of `--since`, if that has left records unread.
        seen_group_count: The groups of the source with offsets, if a side may hide others.
        failing: The ids of the findings that fail the run.
    """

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
    share_groups: list[str]
    seen_group_count: int | None
    since_ms: int | None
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
        lost=0,
        missing_start=0,
        lag=0,
        missed_by_groups=0,
        repeated=0,
        repeated_by_groups=0,
        aborted=0,
    )
    for result in comparison.results:
        resumes = result.resumes.values()
        repeats = [row.present_repeats.least for row in resumes if row.present_repeats]
        totals["lost"] += result.source_counts[CopyState.LOST] + result.unbegun_count
        totals["repeated_by_groups"] += sum(repeats)
        totals["missing_start"] += result.unbegun_count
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
            counts=add_up(rows, COUNTS),
        )
