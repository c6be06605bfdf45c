"""Decides which dumped files belong to the same broker, so that a folder with one text for each file is one dump.

The texts of a folder belong together, also from subfolders that are named like their partitions. If two of them show
the same file, they may be from different brokers, and each stays a dump of its own.
"""

from __future__ import annotations

import os
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pipeline.inputs.text_input import Dump
from pipeline.model.grouping import group_rows


class DumpedFile(NamedTuple):
    """A section of the text with this `path`."""

    path: str
    dump: Dump

    @property
    def is_in_partition_folder(self) -> bool:
        return os.path.basename(os.path.dirname(self.path)) == self.dump.partition

    @property
    def depth(self) -> int:
        """How many levels the folder of its broker lies above the text."""
        return 2 if self.is_in_partition_folder else 1


class DumpedDir(NamedTuple):
    """What stands for a log directory: the text itself, or the folder `depth` levels above it.

    Dumps of the same file differ in `number`, and each is a replica of its own.
    """

    depth: int
    number: int


def climb(path: str, depth: int) -> str:
    """Returns the folder so many levels above a path."""
    for _ in range(depth):
        path = os.path.dirname(path)
    return path


def assign_log_dirs(files: Iterable[DumpedFile]) -> Iterator[tuple[DumpedFile, DumpedDir]]:
    """Yields each file with its log directory."""
    for group in group_rows(files, lambda file: climb(file.path, file.depth)).values():
        if _is_one_dump(group):
            # Of two dumps of a file, the longer one gets the snapshots.
            numbered = _number_repeats(sorted(group, key=lambda file: -file.dump.place.size))
            yield from ((file, DumpedDir(file.depth, number)) for file, number in numbered)
            continue
        for own in group_rows(group, lambda file: file.path).values():
            yield from ((file, DumpedDir(0, number)) for file, number in _number_repeats(own))


def _is_one_dump(files: list[DumpedFile]) -> bool:
    if all(file.is_in_partition_folder for file in files):
        return True
    has_several_texts = len({file.path for file in files}) > 1
    return has_several_texts and not any(number for _, number in _number_repeats(files))


def _number_repeats(files: list[DumpedFile]) -> Iterator[tuple[DumpedFile, int]]:
    """A partition in another printed directory is another replica, and so is a file that was dumped before."""
    first_dirs = {
        dump.partition: dump.printed_dir for _, dump in reversed(files) if dump.printed_dir
    }
    repeats: Counter[tuple[str, str, str]] = Counter()
    replicas: dict[str, dict[tuple[str, int], int]] = defaultdict(dict)
    for file in files:
        dump = file.dump
        printed_dir = dump.printed_dir or first_dirs.get(dump.partition, "")
        key = (printed_dir, dump.partition, dump.base_name)
        numbers = replicas[dump.partition]
        yield file, numbers.setdefault((printed_dir, repeats[key]), len(numbers))
        repeats[key] += 1
