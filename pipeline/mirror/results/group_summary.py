"""Decides whether a group gets a resume file, and what the report must say beside it.

A place in a repartition topic has to be exact. If the source has purged the whole topic, its end is exact, provided
that the source is current and the application has never run on the target.
"""

from collections.abc import Iterable, Iterator, Sequence
from operator import itemgetter
from typing import NamedTuple, TypedDict

from pipeline.bronze.inputs.store_folder import CHANGELOG_SUFFIX
from pipeline.mirror.align.matching import CopyState
from pipeline.mirror.compare.comparison import MirrorComparison, is_source_current
from pipeline.mirror.compare.partitions import PairResult
from pipeline.mirror.results import resume_files
from pipeline.mirror.results.rows import Counts, add_up
from pipeline.model.grouping import group_rows
from pipeline.replay.application import has_repartition_name
from pipeline.report.words import Row, join_some
from pipeline.settings.sections import Mirror
from pipeline.storage import store
from schemas.mirror import PairStatus, Placement

_COUNTS = ("skipped_count", "repeated_count", "max_repeated_count", "unavailable_count")
_FILE_COUNTS = ("resume_repeated_count", "resume_max_repeated_count")
_HARMLESS_TO_STATE = {CopyState.MIRRORED, CopyState.SUPERSEDED, CopyState.REPEATED, CopyState.OLDER}
_REBUILD = "let the application build its state anew from its inputs on the target, under a new application.id"


class GroupSummary(TypedDict):
    """A consumer group.

    Attributes:
        counts: Those of the file are None unless it exists, and each partition has a number.
        unplaced_count: The number of partitions in which `auto.offset.reset` would decide.
        are_skips_known: `skipped_count` covers all partitions in which it has an offset on the source.
        unmirrored_topics: Its topics that were not compared. They make its file partial.
        unused_partitions: They belong to its topics, but it has no offset for them on the source.
        rewound_partitions: Its file repeats more there than its present offset, for which no skip was found.
        has_state: It has the changelogs or repartition topics of a Streams application.
        differing_changelogs: From these partitions, the target may restore another state than the source.
        remedy: What to do about `why_no_file`.
    """

    group_id: str
    counts: Counts
    placements: list[str]
    unplaced_count: int
    are_skips_known: bool
    unmirrored_topics: list[str]
    unused_partitions: list[str]
    rewound_partitions: list[str]
    has_state: bool
    differing_changelogs: list[str]
    are_members_known: bool
    file: str | None
    command: str | None
    why_no_file: str | None
    remedy: str | None


class _NoFile(NamedTuple):
    cause: str
    remedy: str


def summarise_groups(
    comparison: MirrorComparison, offsets: Sequence[Row], run_folder: str, settings: Mirror
) -> Iterator[GroupSummary]:
    by_group = group_rows(offsets, itemgetter("group_id"))
    by_topic = group_rows(comparison.results, lambda result: result.pair.source.topic)
    all_changelogs = group_rows(
        (topic for topic in comparison.topics.on_source if topic.endswith(CHANGELOG_SUFFIX)),
        lambda topic: _find_owner(topic, comparison.source_groups.by_id),
    )
    for group_id, name in sorted(resume_files.name_files(by_group).items()):
        rows = by_group[group_id]
        on_source = comparison.source_groups.get(group_id)
        committed = [row for row in rows if (row["topic"], row["partition"]) in on_source.offsets]
        changelogs = sorted(all_changelogs.get(group_id, ()))
        obstacle = _find_obstacle(comparison, group_id, rows)
        file = store.join(run_folder, resume_files.FOLDER, name)
        placements = {row["placement"] for row in rows}
        has_moved = comparison.target_groups.get(group_id).has_members
        yield GroupSummary(
            group_id=group_id,
            counts=add_up(rows, _COUNTS) | _add_up_file([] if obstacle else rows),
            placements=[placement.value for placement in Placement if placement in placements],
            unplaced_count=0 if has_moved else sum(map(_is_unplaced, committed)),
            are_skips_known=has_moved or all(row["skipped_count"] is not None for row in committed),
            unmirrored_topics=sorted({*on_source.topics, *changelogs} - by_topic.keys()),
            unused_partitions=[
                f"{row['topic']}-{row['partition']}"
                for row in rows
                if (row["topic"], row["partition"]) not in on_source.offsets
            ],
            rewound_partitions=_name_on_target(filter(_is_rewound, rows)),
            has_state=bool(changelogs)
            or any(has_repartition_name(group_id, topic) for topic in on_source.topics),
            differing_changelogs=[
                str(result.pair.target)
                for topic in changelogs
                for result in by_topic.get(topic, ())
                if not _restores_same_state(result)
            ],
            are_members_known=comparison.target_groups.has_run(group_id) is not None,
            file=None if obstacle else name,
            command=None if obstacle else resume_files.format_reset(group_id, file, settings),
            why_no_file=obstacle.cause if obstacle else None,
            remedy=obstacle.remedy if obstacle else None,
        )


def _find_owner(changelog: str, group_ids: Iterable[str]) -> str:
    """Streams begins the name of a changelog with the application's id, which is also its group."""
    return max(
        (name for name in group_ids if changelog.startswith(f"{name}-")), key=len, default=""
    )


def _restores_same_state(result: PairResult) -> bool:
    states = {*result.target_counts, *(result.source_counts.keys() - {CopyState.UNCOMMITTED})}
    return (
        result.status is PairStatus.COMPARED
        and states <= _HARMLESS_TO_STATE
        and not result.unbegun_count
    )


def _add_up_file(rows: Sequence[Row]) -> Counts:
    counts = add_up(rows, _FILE_COUNTS)
    if any(row["resume_repeated_count"] is None for row in rows):
        counts["resume_repeated_count"] = None
    return counts


def _is_unplaced(row: Row) -> bool:
    return row["placement"] != Placement.UNKNOWN and row.get("max_repeated_count") is None


def _is_rewound(row: Row) -> bool:
    if (
        row["skipped_count"]
        or row["resume_offset"] is None
        or row.get("max_repeated_count") is None
    ):
        return False
    return bool(row["resume_max_repeated_count"] > row["max_repeated_count"])


def _name_on_target(rows: Iterable[Row]) -> list[str]:
    return ["{target_topic}-{partition}".format_map(row) for row in rows]


def _find_obstacle(
    comparison: MirrorComparison, group_id: str, rows: Sequence[Row]
) -> _NoFile | None:
    """A file for only some partitions would leave the others to chance."""
    if comparison.target_groups.get(group_id).has_members:
        return _NoFile(
            "it has members on the target",
            "If it has not moved yet, stop them and run mirror again.",
        )
    if names := _name_on_target(row for row in rows if row["placement"] == Placement.UNKNOWN):
        return _NoFile(
            f"its place in {join_some(names)} is not known",
            "Resolve what this run reports about that, and run mirror again. Or leave that topic out with --topics, "
            "and choose its offsets yourself: --to-earliest skips nothing.",
        )
    topics = comparison.topics
    left_out = sorted(comparison.source_groups.get(group_id).topics - topics.targets.keys())
    if names := [
        topic
        for topic in left_out
        if has_repartition_name(group_id, topic) and topic in topics.on_target
    ]:
        return _NoFile(
            f"its repartition topic {join_some(names)} was not compared",
            "Name all topics of the application in --topics, and run mirror again.",
        )
    placed = {row["target_topic"] for row in rows}
    if names := sorted(set(left_out).intersection(topics.namesakes) - placed):
        return _NoFile(
            f"it also reads {join_some(names)}, which the target has, but not as a known mirror",
            "To compare such a topic, name it in --topics, without --target-prefix. For a partial file, leave it out "
            "of --topics.",
        )
    if inexact := [row for row in rows if row["resume_offset"] is None]:
        return _NoFile(
            f"its place in {join_some(_name_on_target(inexact))} is not exact, and a repeat in a repartition topic "
            "corrupts the state",
            _advise_streams(comparison),
        )
    return None


def _advise_streams(comparison: MirrorComparison) -> str:
    if not is_source_current(comparison.source, comparison.target):
        return f"Run mirror again with the running source. If that is lost, {_REBUILD}."
    return (
        "Let the application finish its input and stop it, let the mirror catch up, and run mirror again. If that "
        f"gives no file either, {_REBUILD}."
    )
