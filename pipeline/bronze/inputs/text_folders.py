"""Decides which dumped files belong to the same broker, so that a folder with one text for each file is one dump.

The texts of a folder belong together, also from subfolders that are named like their partitions. If two of them show
the same file, they may be from different brokers, and each stays a dump of its own. The exception is a log that was
dumped in parts while it grew.
"""

import os
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from pipeline.bronze.inputs.text_input import Dump
from pipeline.bronze.inputs.text_repeats import list_superseded
from pipeline.model.grouping import group_rows, group_values


class DumpedFile(NamedTuple):
    """A section of the text with this `path`."""

    path: str
    dump: Dump

    @property
    def is_in_partition_folder(self) -> bool:
        return _is_in_folder(self.path, self.dump.partition)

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


def _is_in_folder(path: str, name: str) -> bool:
    return os.path.basename(os.path.dirname(path)) == name


def identify_log(path: str, printed_dir: str, partition: str) -> tuple[str, str, str]:
    """Takes the path of a text and the names of one of its sections. All files of one log get the same result."""
    return climb(path, 2 if _is_in_folder(path, partition) else 1), printed_dir, partition


def assign_log_dirs(files: Iterable[DumpedFile]) -> Iterator[tuple[DumpedFile, DumpedDir]]:
    """Yields each file with its log directory."""
    for group in group_rows(files, lambda file: climb(file.path, file.depth)).values():
        if _is_one_dump(group):
            yield from _join_texts(_drop_superseded(group, _is_dumped_evenly))
        elif _is_dumped_in_parts(group) and _is_one_dump(rest := _drop_superseded(group)):
            yield from _join_texts(rest)
        else:
            for own in group_rows(group, lambda file: file.path).values():
                yield from _split_text(_drop_superseded(own, _is_dumped_evenly))


def _join_texts(files: list[DumpedFile]) -> Iterator[tuple[DumpedFile, DumpedDir]]:
    # Of two dumps of a file, the longer one gets the snapshots.
    numbered = _number_repeats(sorted(files, key=lambda file: -file.dump.place.size))
    return ((file, DumpedDir(file.depth, number)) for file, number in numbered)


def _split_text(files: list[DumpedFile]) -> Iterator[tuple[DumpedFile, DumpedDir]]:
    return ((file, DumpedDir(0, number)) for file, number in _number_repeats(files))


def _is_one_dump(files: list[DumpedFile]) -> bool:
    if all(file.is_in_partition_folder for file in files):
        return True
    has_several_texts = len({file.path for file in files}) > 1
    return has_several_texts and not any(number for _, number in _number_repeats(files))


def _list_log_keys(files: list[DumpedFile]) -> list[tuple[str, str]]:
    """Returns the printed directory and the partition of each file. A path without a directory means the first one."""
    first_dirs = {
        dump.partition: dump.printed_dir for _, dump in reversed(files) if dump.printed_dir
    }
    return [
        (dump.printed_dir or first_dirs.get(dump.partition, ""), dump.partition)
        for _, dump in files
    ]


def _group_by_log(files: list[DumpedFile]) -> dict[tuple[str, str], list[DumpedFile]]:
    return group_values(zip(_list_log_keys(files), files, strict=True))


def _list_segment_ends(files: list[DumpedFile]) -> list[list[int]]:
    """Returns for each segment of a log, oldest first, the last offset in each of its dumps."""
    segments = group_rows((dump for _, dump in files if dump.is_log), lambda dump: dump.base_name)
    return [[dump.last_offset for dump in segments[name]] for name in sorted(segments)]


def _has_equal_counts(files: list[DumpedFile]) -> bool:
    return len(set(map(len, _list_segment_ends(files)))) <= 1


def _is_dumped_evenly(files: list[DumpedFile]) -> bool:
    """Whether the dumps of a log form whole replicas, which differ at most in the length of their last segment."""
    older_segments = _list_segment_ends(files)[:-1]
    return _has_equal_counts(files) and all(len(set(ends)) == 1 for ends in older_segments)


def _is_dumped_in_parts(files: list[DumpedFile]) -> bool:
    """Whether two texts show different segments of one log."""
    for log in _group_by_log(files).values():
        texts = group_rows((file for file in log if file.dump.is_log), lambda file: file.path)
        if len({frozenset(dump.base_name for _, dump in own) for own in texts.values()}) > 1:
            return True
    return False


def _drop_superseded(
    files: list[DumpedFile], is_kept: Callable[[list[DumpedFile]], bool] | None = None
) -> list[DumpedFile]:
    """Returns the files without the earlier dumps of a segment. A log for which `is_kept` holds keeps all its files."""
    logs = [log for log in _group_by_log(files).values() if not (is_kept and is_kept(log))]
    superseded = list_superseded([dump for _, dump in log] for log in logs)
    places = {dump.place.encode() for dump in superseded}
    return [file for file in files if file.dump.place.encode() not in places]


def _number_repeats(files: list[DumpedFile]) -> Iterator[tuple[DumpedFile, int]]:
    """A partition in another printed directory is another replica, and so is a file that was dumped before."""
    repeats = {key: iter(_count_repeats(log)) for key, log in _group_by_log(files).items()}
    replicas: dict[str, dict[tuple[str, int], int]] = defaultdict(dict)
    for file, key in zip(files, _list_log_keys(files), strict=True):
        printed_dir, partition = key
        numbers = replicas[partition]
        yield file, numbers.setdefault((printed_dir, next(repeats[key])), len(numbers))


def _count_repeats(files: list[DumpedFile]) -> Iterator[int]:
    """Yields for each file of one log how many replicas were dumped before its own.

    If one text shows replicas with different segments, each repeated segment begins the next replica.
    """
    is_in_turns = len({file.path for file in files}) == 1 and not _has_equal_counts(files)
    turn = 0
    counts: Counter[str] = Counter()
    for _, dump in files:
        if is_in_turns and dump.is_log:
            turn = max(turn, counts[dump.base_name])
        number = max(turn, counts[dump.base_name])
        counts[dump.base_name] = number + 1
        yield number
