"""Separates several copies of the same broker in one input. Each copy is a history of its own."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import combinations
from pathlib import Path

from pipeline.inputs.input_scanner import ListedPartition
from pipeline.inputs.inventory import LogDir
from pipeline.inputs.log_ends import read_newest_ms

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

    A broker holds a partition once, however many disks it has. If it lies in several log directories, these are several
    copies. A folder that holds no partition twice stays together, as the brokers of one night do. Folders beside it
    belong to the copy that is nearest in time.
    """
    duplicates = find_duplicates(partitions, log_dirs, topic_ids)
    conflicts = {frozenset(partition.log_dir for partition in group) for group in duplicates}
    folders = _group_by_folder(set(log_dirs), conflicts)
    if len(folders) == 1:
        return dict.fromkeys(log_dirs, 0)
    numbers = _join_folders(folders, conflicts, _read_folder_times(folders, partitions))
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


def _read_folder_times(folders: list[set[str]], partitions: Iterable[ListedPartition]) -> list[int]:
    """Returns the newest broker time in each folder, in ms. A folder without any counts as the newest."""
    logs = defaultdict(list)
    for partition in partitions:
        if not partition.suffix and (newest := partition.find_newest_log()):
            logs[partition.log_dir].append((partition.topic, newest[1].path))
    times = [read_newest_ms(log for path in folder for log in logs[path]) for folder in folders]
    latest = max((ms for ms in times if ms is not None), default=0)
    return [latest if ms is None else ms for ms in times]


def _join_folders(folders: list[set[str]], conflicts: Conflicts, times: Sequence[int]) -> list[int]:
    """Returns the copy of each folder. The nearest in time are joined first, and conflicting ones never.

    Two folders are joined only if they are clearly nearer to each other than to any folder that either conflicts with.
    """
    indices = range(len(folders))
    distances = {pair: abs(times[pair[0]] - times[pair[1]]) for pair in combinations(indices, 2)}
    apart = {
        (first, second)
        for first, second in distances
        if any(dirs & folders[first] and dirs & folders[second] for dirs in conflicts)
    }
    limits = [
        min((distances[pair] for pair in apart if index in pair), default=float("inf"))
        for index in indices
    ]
    copies = list(indices)
    for first, second in sorted(distances.keys() - apart, key=lambda pair: (distances[pair], pair)):
        is_near = distances[first, second] * 2 <= min(limits[first], limits[second])
        members = [index for index in indices if copies[index] in (copies[first], copies[second])]
        if is_near and apart.isdisjoint(combinations(members, 2)):
            for index in members:
                copies[index] = members[0]
    return list(map(sorted(set(copies)).index, copies))
