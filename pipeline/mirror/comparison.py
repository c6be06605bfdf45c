"""Has Spark read the groups of both sides, and then compare the partitions.

Kafka has already partitioned and sorted both logs alike. So one task takes both sides of a partition, as in a replay,
and no record or hash is shuffled.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import NamedTuple

from pipeline.coverage.fetched_copies import list_notes
from pipeline.inputs.served_offsets import NO_OFFSET
from pipeline.mirror.groups import MirrorGroup, read_groups
from pipeline.mirror.logs import MirrorLog, UnreadableLog
from pipeline.mirror.matching import CopyState
from pipeline.mirror.partitions import GroupOffsets, LogPair, PairOptions, PairResult, compare_pair
from pipeline.mirror.sides import MirrorSide
from pipeline.mirror.topics import TopicPairs
from pipeline.model.errors import UsageError
from pipeline.model.text import sanitise
from pipeline.settings.patterns import find_unmatched, fits, suggest
from pipeline.silver.record_reader import make_hash_key
from pipeline.storage import workers
from pipeline.storage.workers import Item, Result
from schemas.codes import OFFSETS_TOPIC

_SHARES_PER_CORE = 3
_RANGES_IN_ALL = 200_000
_MIN_RANGES = 20


class SideGroups(NamedTuple):
    """`failures` says why groups, offsets or members may be missing."""

    by_id: dict[str, MirrorGroup]
    failures: list[str]

    def get(self, group_id: str) -> MirrorGroup:
        return self.by_id.get(group_id) or MirrorGroup()


@dataclass(frozen=True)
class MirrorComparison:
    """`vanished_topics` had a mirror in the previous run, and have none now."""

    source: MirrorSide
    target: MirrorSide
    topics: TopicPairs
    source_groups: SideGroups
    target_groups: SideGroups
    results: list[PairResult]
    vanished_topics: set[str] = field(default_factory=set)

    @cached_property
    def foreign_topics(self) -> set[str]:
        """The target topics that have other writers."""
        return {
            row.pair.target.topic for row in self.results if row.target_counts[CopyState.FOREIGN]
        }


def is_source_current(source: MirrorSide, target: MirrorSide) -> bool:
    """Whether the source was read after the target."""
    if source.is_live or target.is_live or source.as_of_ms is None or target.as_of_ms is None:
        return source.is_live
    return source.as_of_ms >= target.as_of_ms


def compare_sides(
    source: MirrorSide, target: MirrorSide, topics: TopicPairs, groups: str | None, core_count: int
) -> MirrorComparison:
    """`groups` are the patterns of `--group`."""
    source_groups = _read_side_groups(source, core_count)
    target_groups = _read_side_groups(target, core_count)
    names = source_groups.by_id.keys()
    if groups and not source_groups.failures and (unmatched := find_unmatched(groups, names)):
        problem = f"--group {unmatched} matches no group of the source{suggest(unmatched, names)}"
        raise UsageError(sanitise(problem))
    offsets: dict[tuple[str, int], dict[str, GroupOffsets]] = defaultdict(dict)
    for group_id in sorted(name for name in names if fits(name, groups or "*")):
        on_target = target_groups.get(group_id)
        for (topic, partition), offset in source_groups.by_id[group_id].offsets.items():
            there = on_target.offsets.get((topics.targets.get(topic, ""), partition))
            offsets[topic, partition][group_id] = GroupOffsets(offset, there, on_target.has_members)
    pairs = list(_list_pairs(source, target, topics, offsets))
    options = PairOptions(
        hash_key=make_hash_key(),
        is_source_current=is_source_current(source, target),
        max_ranges=max(_RANGES_IN_ALL // len(pairs), _MIN_RANGES),
    )
    costs = [pair.source.cost + pair.target.cost for pair in pairs]
    results = _run_tasks(partial(compare_pair, options=options), pairs, costs, core_count)
    results.sort(key=lambda result: (result.pair.source.topic, result.pair.source.partition))
    return MirrorComparison(source, target, topics, source_groups, target_groups, results)


def _run_tasks(
    function: Callable[[Item], Result], items: Sequence[Item], costs: Sequence[int], core_count: int
) -> list[Result]:
    shares = workers.balance(items, costs, core_count * _SHARES_PER_CORE)
    if len(shares) == 1:
        shares.append([])  # A single share would stay in the driver.
    by_share = workers.run_tasks(lambda share: list(map(function, share)), shares)
    return [result for results in by_share for result in results]


def _list_pairs(
    source: MirrorSide,
    target: MirrorSide,
    topics: TopicPairs,
    offsets: Mapping[tuple[str, int], Mapping[str, GroupOffsets]],
) -> Iterator[LogPair]:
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
                groups=offsets.get((topic, partition), {}),
                is_target_missing=copy is None,
                failure=next(failures, None),
            )


def _read_side_groups(side: MirrorSide, core_count: int) -> SideGroups:
    groups = SideGroups({}, [])
    logs = []
    for partition in range(side.partition_counts.get(OFFSETS_TOPIC, 0)):
        if (log := side.find_log(OFFSETS_TOPIC, partition)) is None:
            groups.failures.append(side.explain_absence(OFFSETS_TOPIC, partition))
        elif any(task.size for task in log.tasks):
            logs.append(log._replace(is_compacted=True))
    for log_groups in _run_tasks(_try_groups, logs, [log.cost for log in logs], core_count):
        groups.by_id.update(log_groups.by_id)
        groups.failures.extend(log_groups.failures)
    _add_served_offsets(side, groups.by_id)
    return groups


def _try_groups(log: MirrorLog) -> SideGroups:
    try:
        return SideGroups(read_groups(log), [])
    except UnreadableLog as error:
        return SideGroups({}, [str(error)])


def _add_served_offsets(side: MirrorSide, groups: dict[str, MirrorGroup]) -> None:
    """During a fetch, the cleaner can remove a commit for one beyond the end. The coordinator had served it before."""
    served = (
        (group_id, (topic, partition), answers.first if answers.second is None else answers.second)
        for notes in list_notes(side.plan)
        for coordinator in notes.served_offsets.values()
        for group_id, topics in coordinator.groups.items()
        for topic, partitions in topics.items()
        for partition, answers in partitions.items()
    )
    for group_id, key, offset in served:
        if offset != NO_OFFSET:
            groups.setdefault(group_id, MirrorGroup()).offsets.setdefault(key, offset)
