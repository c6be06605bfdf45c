"""Separates several copies of the same broker in one input. Each copy is a history of its own."""

import os
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import combinations, permutations
from pathlib import Path

from pipeline.bronze.inputs.input_scanner import ListedPartition
from pipeline.bronze.inputs.inventory import LogDir
from pipeline.bronze.inputs.log_ends import read_newest_ms

Conflicts = set[frozenset[str]]
"""Sets of log directories that hold the same partition of the same broker."""


def find_duplicates(
    partitions: Iterable[ListedPartition],
    log_dirs: Mapping[str, LogDir],
    topic_ids: Mapping[str, str | None],
) -> list[list[ListedPartition]]:
    """Returns the groups of current directories that hold the same partition of the same broker."""
    groups = defaultdict(list)
    for folder in partitions:
        broker_id = log_dirs[folder.log_dir].broker_id
        if broker_id is not None and not folder.suffix:
            groups[broker_id, folder.topic, topic_ids[folder.path], folder.partition].append(folder)
    return [group for group in groups.values() if len(group) > 1]


def assign_numbers(
    partitions: Collection[ListedPartition],
    log_dirs: Mapping[str, LogDir],
    topic_ids: Mapping[str, str | None],
) -> dict[str, int]:
    """Returns the number of the copy for the path of each log directory.

    A broker stores a partition only once, however many disks it has. So log directories of one broker that share a
    partition belong to different copies. A folder in which no partition occurs twice is never split: it may hold all
    brokers of one night. Any other folder joins the copy that is clearly nearest in time, or else the newest copy.
    """
    duplicates = find_duplicates(partitions, log_dirs, topic_ids)
    conflicts = {frozenset(partition.log_dir for partition in group) for group in duplicates}
    folders = _group_by_folder(set(log_dirs), conflicts)
    if len(folders) == 1:
        return dict.fromkeys(log_dirs, 0)
    times = _read_folder_times(folders, partitions)
    disks = [{log_dirs[path].directory_id for path in folder} - {None} for folder in folders]
    numbers = _join_folders(_order_conflicting(folders, duplicates, times), times, disks)
    return {path: number for folder, number in zip(folders, numbers) for path in folder}


def _group_by_folder(paths: set[str], conflicts: Conflicts) -> list[set[str]]:
    """Groups log directories by the largest folders that hold no partition twice, in the order of their paths."""
    conflicting = [path for dirs in conflicts if len(dirs & paths) > 1 for path in dirs & paths]
    if not conflicting:
        return [paths]
    common = Path(os.path.commonpath(conflicting))
    children = defaultdict(set)
    for path in paths:
        # A path that is not below the common folder forms a group of its own.
        depth = len(common.parts) + 1 if common in Path(path).parents else None
        children[Path(path).parts[:depth]].add(path)
    return [dirs for key in sorted(children) for dirs in _group_by_folder(children[key], conflicts)]


def _read_folder_times(
    folders: list[set[str]], partitions: Iterable[ListedPartition]
) -> list[int | None]:
    """Returns the newest broker time in each folder, in ms."""
    logs = defaultdict(list)
    for partition in partitions:
        if not partition.suffix and (newest := partition.find_newest_log()):
            logs[partition.log_dir].append((partition.topic, newest[1].path))
    return [read_newest_ms(log for path in folder for log in logs[path]) for folder in folders]


def _order_conflicting(
    folders: list[set[str]], duplicates: list[list[ListedPartition]], times: Sequence[int | None]
) -> set[tuple[int, int]]:
    """Returns (older, newer) for each pair of folders that share a partition. Without times, longer logs are newer."""
    index_by_dir = {path: index for index, folder in enumerate(folders) for path in folder}
    longer: Counter[tuple[int, int]] = Counter()
    for group in duplicates:
        ends = {index_by_dir[partition.log_dir]: _measure_log(partition) for partition in group}
        for first, second in permutations(ends, 2):
            longer[first, second] += ends[first] > ends[second]

    def rank(index: int, other: int) -> tuple[int, int, int]:
        return (times[other] and times[index]) or 0, longer[index, other], index

    return {(older, newer) for older, newer in longer if rank(older, newer) < rank(newer, older)}


def _measure_log(partition: ListedPartition) -> tuple[int, int]:
    newest = partition.find_newest_log()
    return (newest[0], newest[1].size) if newest else (0, 0)


def _join_folders(
    successions: set[tuple[int, int]], times: Sequence[int | None], disks: Sequence[set[str | None]]
) -> list[int]:
    """Returns the copy of each folder. Those that share a partition are never joined.

    First, folders are joined that are clearly nearer in time to each other than to their own older or newer states.
    Then all copies without an outdated folder are joined, as they would be if the old folders were not there.
    One disk at two distant times stays two copies, even if it holds other partitions by then.
    """
    indices = range(len(times))
    copies = list(indices)
    newer_counts = Counter(older for older, _ in successions)

    def list_members(first: int, second: int) -> list[int]:
        return [index for index in indices if copies[index] in (copies[first], copies[second])]

    def join(members: list[int]) -> None:
        if successions.isdisjoint(permutations(members, 2)):
            for index in members:
                copies[index] = members[0]

    times_ms = {index: ms for index, ms in enumerate(times) if ms is not None}
    limits_ms = [_measure_to_nearest_state(index, successions, times_ms) for index in indices]
    for first, second in _list_near_pairs(times_ms, limits_ms, newer_counts):
        join(list_members(first, second))
    dated = {index for index in times_ms if limits_ms[index]}
    for first, second in combinations(indices, 2):
        are_dated = {first, second} <= dated
        if are_dated and disks[first] & disks[second]:
            continue
        members = list_members(first, second)
        ages = {newer_counts[index] for index in members}
        are_all_newest = ages == {0}
        are_equally_old = len(ages) == 1
        if are_all_newest or (are_equally_old and not are_dated):
            join(members)
    return list(map(sorted(set(copies)).index, copies))


def _measure_to_nearest_state(
    index: int, successions: set[tuple[int, int]], times_ms: Mapping[int, int]
) -> float:
    """Returns the time from a folder to its nearest older or newer state. It is 0 if one of them has no time."""
    distances_ms = (
        abs(times_ms[newer] - times_ms[older]) if older in times_ms and newer in times_ms else 0
        for older, newer in successions
        if index in (older, newer)
    )
    return min(distances_ms, default=float("inf"))


def _list_near_pairs(
    times_ms: Mapping[int, int], limits_ms: Sequence[float], newer_counts: Counter[int]
) -> Iterator[tuple[int, int]]:
    """Yields the folders that are clearly nearer to each other than their limits, the nearest first."""
    distances_ms = {
        (first, second): abs(times_ms[first] - times_ms[second])
        for first, second in combinations(times_ms, 2)
    }
    for pair in sorted(distances_ms, key=distances_ms.__getitem__):
        earlier, later = sorted(pair, key=times_ms.__getitem__)
        # A broker that merely lags must not be taken for a part of an old copy.
        factor = 10 if newer_counts[earlier] and not newer_counts[later] else 2
        if max(distances_ms[pair] * factor, 1) <= min(limits_ms[earlier], limits_ms[later]):
            yield pair
