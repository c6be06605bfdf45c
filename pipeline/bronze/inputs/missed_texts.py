"""Searches the files that gave no dump, so that a run cannot pass without a part of its dump."""

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import NamedTuple

from pipeline.bronze.inputs.inventory import ListedFile
from pipeline.bronze.inputs.text_flaws import Flaw, describe_failed_command, read_line_starts
from pipeline.bronze.inputs.text_folders import DumpedFile
from pipeline.bronze.inputs.text_input import FailedIndex, map_texts
from pipeline.bronze.inputs.text_stream import SNIFFED_BYTES, has_gzip_name, is_gzip, unpack_blocks
from pipeline.storage.files import Opened, describe_error, open_input
from pipeline.wire.dump_text.failures import find_failed_command
from pipeline.wire.dump_text.garbled import BATCH_FIELDS_BYTES, find_batch_fields
from pipeline.wire.errors import WireError
from pipeline.wire.log_dir import parse_name

_COMPRESSED = re.compile(rb"\x1f\x8b|\x28\xb5\x2f\xfd|\xfd7zXZ|BZh[1-9]1AY|\x04\x22\x4d\x18")
"""The first bytes of gzip, zstd, xz, bzip2 and lz4."""
_SEGMENT_NAME = re.compile(r"\d{20}")
_BLOCKS_WITH_ERRORS = 4
"""So many blocks of a file are searched for the errors of a dump command."""
_SAMPLED_FILES = 100
"""An input without any dump cannot pass anyway. To explain it, only the first block of so many files is searched."""


class UnusedFile(NamedTuple):
    """A file that gave no dump. If it `is_parsed`, all its lines were read, so its errors are known."""

    file: ListedFile
    is_parsed: bool = False


class DumpedLogs:
    """The logs that all texts of an input show."""

    def __init__(self, files: Iterable[DumpedFile]) -> None:
        self._segments: set[tuple[str | None, str]] = set()
        self._partitions: set[str] = set()
        self._name_patterns: set[tuple[str, str]] = set()
        for _, dump in files:
            if dump.is_log:
                self._partitions.add(dump.partition)
                self._segments |= {(dump.partition, dump.base_name), (None, dump.base_name)}

    def __bool__(self) -> bool:
        return bool(self._partitions)

    def add_text(self, name: str, partitions: Collection[str]) -> None:
        """Notes how a text is named, if it shows only one partition and is named after it."""
        if len(partitions) == 1:
            before, partition, after = name.rpartition(next(iter(partitions)))
            if partition and not _SEGMENT_NAME.search(after):
                self._name_patterns.add((before, after))

    def find_missing_partition(self, name: str) -> str | None:
        """Returns the partition after which a file is named in the way of the texts, if no text shows it."""
        for before, after in self._name_patterns:
            if name.startswith(before) and name.endswith(after):
                partition = name.removeprefix(before).removesuffix(after)
                if parse_name(partition) and partition not in self._partitions:
                    return partition
        return None

    def list_failures(self, indexes: Iterable[FailedIndex]) -> list[Flaw]:
        """Describes the exceptions in the dump of an index that may have kept the tool from dumping a log.

        The tool also fails on the healthy index of a running broker, which the audit does not need. But it then skips
        the rest of `--files`. Only a later or a separate dump of its log shows that logs had their own commands.
        """
        lines = [
            index.line
            for index in indexes
            if index.follows_log or (index.partition, index.log_name) not in self._segments
        ]
        if not lines:
            return []
        flaw = describe_failed_command(lines, len(lines))
        advice = "The tool failed at an index, so leave the indexes out of --files"
        return [flaw._replace(detail=f"{flaw.detail}. {advice}")]


def find_missed_texts(
    unused: Sequence[UnusedFile], logs: DumpedLogs
) -> Iterator[tuple[ListedFile, Flaw]]:
    """Yields each file that may be a part of the dump, or shows that a part is missing, with the reason."""
    searched = unused if logs else unused[:_SAMPLED_FILES]
    parsed = {file.path for file, is_parsed in searched if is_parsed}
    search = partial(_try_search, parsed=parsed, block_count=None if logs else 1)
    files = [file for file, _ in searched]
    for file, flaw in zip(files, map_texts(search, files), strict=True):
        if flaw:
            yield file, flaw
        elif file.path not in parsed and (partition := logs.find_missing_partition(file.name)):
            why = (
                f"it is named like the other dumps, but holds no dump of {partition}. Its dump command may have "
                "failed. Dump that partition again, or move this file out of the input"
            )
            yield file, Flaw("io", why)


def _try_search(file: ListedFile, parsed: Collection[str], block_count: int | None) -> Flaw | None:
    try:
        with open_input(file.path) as opened:
            if has_gzip_name(file.name) and file.path not in parsed and not is_gzip(opened):
                state = "has another format or is damaged" if opened.size else "is empty"
                return Flaw("io", f"the gzip file {state}. Copy it again")
            failure = None if file.path in parsed else _find_failure(opened, block_count)
            return _find_batches(opened, block_count) or failure
    except (OSError, WireError) as error:
        return Flaw(*describe_error(error))


def _find_failure(file: Opened, block_count: int | None) -> Flaw | None:
    text = b"".join(islice(unpack_blocks(file), block_count or _BLOCKS_WITH_ERRORS))
    line = find_failed_command(
        read_line_starts(text if block_count is None else text[:SNIFFED_BYTES])
    )
    if line is None:
        return None
    flaw = describe_failed_command([line], 1)
    advice = "If the error is about something else, move this file out of the input"
    return flaw._replace(detail=f"{flaw.detail}. {advice}")


def _find_batches(file: Opened, block_count: int | None) -> Flaw | None:
    line = 1
    data = b""
    for block in islice(unpack_blocks(file), block_count):
        if not data and _COMPRESSED.match(block):
            return Flaw(
                "io",
                "it is compressed in a form that the audit does not read, and may hold a dump or a log. "
                "Unpack it, or move it out of the input",
            )
        line += data[:-BATCH_FIELDS_BYTES].count(b"\n")
        data = data[-BATCH_FIELDS_BYTES:] + block
        if (count := find_batch_fields(data)) is not None:
            return Flaw(
                "io",
                f"line {line + count} shows a batch, but no dump was recognised in the first {SNIFFED_BYTES >> 10} "
                "KiB. Remove what stands before the dump, and any prefix in front of its lines",
            )
    return None
