"""Parses the names of directories and files in a log directory.

Source: `LogFileUtils`, `UnifiedLog.parseTopicPartitionName`, `Utils.abs`,
`TransactionStateManager.partitionFor`.
"""

import re
from collections.abc import Iterable
from functools import lru_cache
from typing import NamedTuple

MAX_INT32 = 2**31 - 1
MAX_INT64 = 2**63 - 1
TOPIC_NAME = re.compile(r"[a-zA-Z0-9._-]{1,249}")
"""The names that Kafka allows."""

_DIRECTORY = re.compile(
    rf"(?P<topic>{TOPIC_NAME.pattern})-(?P<partition>[0-9]{{1,10}})"
    r"(?:\.[0-9a-f]{32}-(?P<suffix>future|delete|stray))?"
)
_FILE = re.compile(
    r"(?P<offset>[0-9]{20})(?:-[0-9]{10})?\.(?P<kind>log|index|timeindex|snapshot|txnindex|checkpoint|aborts)"
    r"(?:\.(?P<suffix>deleted|cleaned|swap))?"
)


_RENAMED_TOGETHER = ("log", "index", "timeindex", "txnindex")
"""The files of a segment (Kafka: `LogSegment.changeFileSuffixes`)."""
_REMOTE_INDEXES = "remote-log-index-cache"
_REMOTE_METADATA = frozenset({"_rlmm_committed_offsets", "remote_log_snapshot"})


class PartitionDir(NamedTuple):
    """A partition directory. `suffix` is empty, `future`, `delete` or `stray`."""

    topic: str
    partition: int
    suffix: str


class SegmentFile(NamedTuple):
    """A file of one segment.

    Attributes:
        base_offset: The number in the name. For a snapshot it is the exclusive end offset.
        kind: log, index, timeindex, snapshot, txnindex, checkpoint (a KRaft snapshot) or aborts (from `fetch`).
        suffix: Empty, deleted, cleaned or swap.
    """

    base_offset: int
    kind: str
    suffix: str


def parse_name(name: str) -> PartitionDir | None:
    """Parses the name of a partition directory. Returns None for any other name."""
    match = _DIRECTORY.fullmatch(name)
    if match is None or match["topic"] in (".", ".."):
        return None
    partition = int(match["partition"])
    if partition > MAX_INT32 or str(partition) != match["partition"]:
        return None
    return PartitionDir(match["topic"], partition, match["suffix"] or "")


@lru_cache(maxsize=1024)  # The planning asks several times about each name.
def parse_file(name: str) -> SegmentFile | None:
    """Parses the name of a segment's file. Returns None for any other name."""
    match = _FILE.fullmatch(name)
    if match is None or ("-" in name) != (match["kind"] == "checkpoint"):
        return None
    base_offset = int(match["offset"])
    if base_offset > MAX_INT64:
        return None
    return SegmentFile(base_offset, match["kind"], match["suffix"] or "")


def complete_swaps(names: Iterable[str]) -> dict[str, SegmentFile]:
    """Returns the files of a partition directory that its broker would use after a start, by their present names.

    To replace segments, a broker writes `.cleaned` files and renames them to `.swap`. It then renames the old segments
    to `.deleted`, the first one first, and removes the suffix `.swap`. At its start it completes an interrupted swap,
    unless a `.cleaned` file with a lower offset shows that not all new segments were written. As long as the first old
    segment exists, the old segments hold everything that the new one holds.

    Source: `LocalLog.replaceSegments`, `LogLoader.removeTempFilesAndCollectSwapFiles`.
    """
    files = {name: file for name in names if (file := parse_file(name)) is not None}
    current = {name: file for name, file in files.items() if not file.suffix}
    new = _select_swapped(files)
    replaced = _list_log_offsets(new.values()) - _list_log_offsets(current.values())
    current = {
        name: file
        for name, file in current.items()
        if file.base_offset not in replaced or file.kind not in _RENAMED_TOGETHER
    }
    present = set(current.values())
    for name, file in new.items():
        # The names of a segment's files change one after the other, that of the log first.
        is_renamed_later = file.kind == "txnindex" and file not in present
        if file.base_offset in replaced or is_renamed_later:
            current[name] = file
    return current


def _select_swapped(files: dict[str, SegmentFile]) -> dict[str, SegmentFile]:
    """Returns the `.swap` files that lie below every `.cleaned` file, as they would be without their suffix."""
    cleaned = [file.base_offset for file in files.values() if file.suffix == "cleaned"]
    return {
        name: file._replace(suffix="")
        for name, file in files.items()
        if file.suffix == "swap" and file.base_offset < min(cleaned, default=MAX_INT64)
    }


def _list_log_offsets(files: Iterable[SegmentFile]) -> set[int]:
    return {file.base_offset for file in files if file.kind == "log"}


def is_of_remote_storage(folder: str, name: str) -> bool:
    """Whether a file, named without `.tmp`, is a cached index or a bookmark of tiered storage.

    Source: `RemoteIndexCache`; `ConsumerManager` and `RemoteLogMetadataSnapshotFile` up to 3.7.
    """
    return folder == _REMOTE_INDEXES or name in _REMOTE_METADATA


def compute_java_hash(text: str) -> int:
    """Computes `String.hashCode`, a signed 32-bit hash of the UTF-16 code units."""
    value = 0
    for unit in memoryview(text.encode("utf-16", "surrogatepass")).cast("H")[1:]:
        value = (31 * value + unit) & 0xFFFFFFFF
    return value - (1 << 32) if value & 0x80000000 else value


def partition_for(key: str, partition_count: int) -> int:
    """Returns the partition of an internal topic that holds a transactional id or group id.

    Kafka's `Utils.abs` maps the smallest int to 0.
    """
    value = compute_java_hash(key)
    return (0 if value == -(2**31) else abs(value)) % partition_count
