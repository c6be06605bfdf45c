"""Has Spark read the groups of both sides, and then compare the partitions.

Kafka has already partitioned and sorted both logs alike. So one task takes both sides of a partition, as in a replay,
and no record or hash is shuffled.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property, partial

from pipeline.mirror.align.matching import CopyState
from pipeline.mirror.clusters.groups import SideGroups, read_side_groups
from pipeline.mirror.clusters.sides import MirrorSide
from pipeline.mirror.clusters.topics import TopicPairs
from pipeline.mirror.compare.pairs import LogPair, PairOptions
from pipeline.mirror.compare.partitions import PairResult, compare_pair
from pipeline.mirror.compare.resumes import GroupOffsets
from pipeline.mirror.records.logs import MirrorLog
from pipeline.mirror.tasks import run_balanced
from pipeline.model.errors import UsageError
from pipeline.model.text import sanitise
from pipeline.replay.application import has_repartition_name
from pipeline.settings.patterns import find_unmatched, suggest
from pipeline.silver.record_reader import make_hash_key

_RANGES_IN_ALL = 200_000
_MIN_RANGES = 20


@dataclass(frozen=True)
class MirrorComparison:
    """`vanished_topics` had a mirror in the previous run, and have none now."""

    source: MirrorSide
    target: MirrorSide
    topics: TopicPairs
    source_groups: SideGroups
    target_groups: SideGroups
    results: list[PairResult]
    group_patterns: str | None
    vanished_topics: set[str] = field(default_factory=set)

    @cached_property
    def foreign_topics(self) -> set[str]:
        """The target topics that have other writers."""
        return {
            row.pair.target.topic
            for row in self.results
            if row.target_counts[CopyState.FOREIGN] and not row.pair.is_reversed
        }

    @cached_property
    def selected_groups(self) -> list[str]:
        return self.source_groups.select(self.group_patterns)

    @property
    def share_groups(self) -> list[str]:
        return [
            name for name in self.selected_groups if self.source_groups.get(name).is_share_group
        ]

    @property
    def consumer_groups(self) -> list[str]:
        return [name for name in self.selected_groups if self.source_groups.get(name).offsets]


def is_source_current(source: MirrorSide, target: MirrorSide) -> bool:
    """Whether the source was read after the target."""
    if source.is_live or target.is_live or source.as_of_ms is None or target.as_of_ms is None:
        return source.is_live
    return source.as_of_ms >= target.as_of_ms


def compare_sides(
    source: MirrorSide, target: MirrorSide, topics: TopicPairs, groups: str | None, core_count: int
) -> MirrorComparison:
    """`groups` are the patterns of `--group`."""
    source_groups = read_side_groups(source, core_count)
    target_groups = read_side_groups(target, core_count)
    names = source_groups.by_id.keys()
    if groups and source_groups.is_complete and (unmatched := find_unmatched(groups, names)):
        problem = f"--group {unmatched} matches no group of the source{suggest(unmatched, names)}"
        raise UsageError(sanitise(problem))
    readers = defaultdict(list)
    for group_id in source_groups.select(groups):
        for topic in source_groups.get(group_id).topics:
            readers[topic].append(group_id)
    pairs = [
        _add_groups(pair, readers[pair.source.topic], source_groups, target_groups)
        for pair in _list_pairs(source, target, topics)
    ]
    options = PairOptions(
        hash_key=make_hash_key(),
        is_source_current=is_source_current(source, target),
        max_ranges=max(_RANGES_IN_ALL // len(pairs), _MIN_RANGES),
    )
    sizes = [pair.source.estimate_bytes() + pair.target.estimate_bytes() for pair in pairs]
    max_tasks = source.max_tasks or target.max_tasks
    results = run_balanced(
        partial(compare_pair, options=options), pairs, sizes, core_count, max_tasks
    )
    results.sort(key=lambda result: (result.pair.source.topic, result.pair.source.partition))
    topics = topics.drop_guesses(
        {row.pair.source.topic for row in results if row.has_match or row.failure}
    )
    results = [row for row in results if row.pair.source.topic in topics.targets]
    return MirrorComparison(
        source=source,
        target=target,
        topics=topics,
        source_groups=source_groups,
        target_groups=target_groups,
        results=results,
        group_patterns=groups,
    )


def _add_groups(
    pair: LogPair, group_ids: Sequence[str], source_groups: SideGroups, target_groups: SideGroups
) -> LogPair:
    """A group reads each partition of its topics on the target, even if it has no offset for it on the source."""
    groups = {}
    key = pair.source.topic, pair.source.partition
    for group_id in group_ids:
        on_source = source_groups.get(group_id)
        on_target = target_groups.get(group_id)
        if key in on_source.offsets or pair.failure or not pair.is_target_missing:
            groups[group_id] = GroupOffsets(
                source=on_source.offsets.get(key, 0),
                target=on_target.offsets.get((pair.target.topic, pair.target.partition)),
                is_committed=key in on_source.offsets,
                has_moved=on_target.has_members,
                has_run_on_target=target_groups.has_run(group_id),
                is_repartition=has_repartition_name(group_id, pair.source.topic),
            )
    return pair._replace(groups=groups)


def _list_pairs(source: MirrorSide, target: MirrorSide, topics: TopicPairs) -> Iterator[LogPair]:
    """A partition that only the target has is compared with an empty log, so its records are foreign."""
    for topic, name in topics.targets.items():
        count = max(source.partition_counts.get(topic, 1), target.partition_counts.get(name, 0))
        for partition in range(count):
            original = source.find_log(topic, partition)
            copy = target.find_log(name, partition)
            failures = (
                side.explain_absence(own_name, partition)
                for side, own_name, log in ((source, topic, original), (target, name, copy))
                if log is None and not side.lacks(own_name, partition)
            )
            yield LogPair(
                source=original or MirrorLog(topic, partition),
                target=copy or MirrorLog(name, partition),
                groups={},
                is_target_missing=copy is None,
                failure=next(failures, None),
                is_reversed=topic in topics.reversed_topics,
            )
