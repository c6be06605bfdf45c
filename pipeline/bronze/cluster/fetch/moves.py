"""Moves the folders of partitions to the brokers that they are now fetched from.

A folder counts only while it has `fetched.json`. That file is copied last and removed first, so at every moment one
folder is complete, and the next fetch finishes a move that was killed.
"""

import shutil
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from pipeline.bronze.cluster.fetch.own_files import PARTITION_FILES
from pipeline.bronze.inputs.fetch_notes import LOG_STATE
from pipeline.storage import store, workers

_THREADS = 16
_MOVES_PER_SHARE = 4 * _THREADS


class Move(NamedTuple):
    """The folders that one partition leaves. Without a `target`, they are only removed."""

    former_folders: list[str]
    target: str | None


def move_partitions(root: str, moves: Sequence[Move]) -> None:
    """Renames local folders. An object store has to copy each file, so during an audit Spark's tasks do that."""
    if not store.is_remote(root) or workers.has_speculation():
        _move_share(moves)
        return
    shares = [moves[at : at + _MOVES_PER_SHARE] for at in range(0, len(moves), _MOVES_PER_SHARE)]
    # An empty share is added, because a single one would stay in the driver.
    workers.collect_tasks(_move_share, [*shares, []])


def _move_share(moves: Sequence[Move]) -> None:
    with ThreadPoolExecutor(_THREADS) as pool:
        list(pool.map(_move_partition, moves))


def _move_partition(move: Move) -> None:
    for folder in move.former_folders:
        if move.target and _is_complete(folder) and not _is_complete(move.target):
            _fill_target(folder, move.target)
        store.remove(store.join(folder, LOG_STATE))
        store.remove_files(folder, PARTITION_FILES)


def _is_complete(folder: str) -> bool:
    return store.exists(store.join(folder, LOG_STATE))


def _fill_target(folder: str, target: str) -> None:
    store.remove_files(target, PARTITION_FILES)
    names = set(store.list_tree(folder))
    own = {name for name in names if store.is_own_file(folder, name, PARTITION_FILES)}
    if not store.is_remote(folder) and own == names and not store.exists(target):
        shutil.move(folder, target)
        return
    for name in (*sorted(own - {LOG_STATE}), LOG_STATE):
        store.copy_file(store.join(folder, name), store.join(target, name))
