"""Reads how far a Structured Streaming query has read its Kafka topics. Nothing here writes.

    metadata      {"id": QUERY}
    sources/N/0   a zero byte, `v1`, and a line with the offsets at which source N began
    offsets/B     `v1`, a line of metadata, and a line for each source: its offsets at the end of batch B, or `-`
                  In `v2`, each source's line begins with its id and a colon.
    commits/B     a version and a line of metadata. Batch B is finished.

Offsets look like {"orders":{"0":23}}, and name the next record to read. See Spark's `OffsetSeqLog` and `JsonUtils`.
"""

import json
import re
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from enum import Enum
from itertools import pairwise
from typing import Any, NamedTuple

from pyarrow import ArrowException, fs

from pipeline.model.address import Store, parse_address
from pipeline.model.errors import UsageError
from pipeline.model.manual import cite_page
from pipeline.storage.files import list_entries, open_file_system

Offsets = dict[tuple[str, int], int]
"""The next offset to read, by topic and partition."""

_STORE_SKEW_MS = 5_000
"""The clock that dates the files may be so far ahead of the driver's."""
_MAX_BATCHES = 200
"""Spark keeps about 100 by default."""
_MAX_FILE_BYTES = 16 << 20
_START_FILES = "sources/*/0"
_OFFSET_VERSIONS = ("v1", "v2")
_COMMIT_VERSIONS = ("v1", "v2", "v3")


class CheckpointProblem(Enum):
    """Why a checkpoint is not checked. No text has a private name."""

    NOT_FOUND = "the folder is missing, or is not the checkpointLocation of a streaming query"
    UNREADABLE = "the folder cannot be read. Check its address and your permissions"
    UNKNOWN_SCHEME = (
        "the audit cannot read addresses with its scheme. Use a folder, or an address that "
        f"{cite_page('guides/storage.md')} lists"
    )
    NO_CLIENT = f"the client for its store is not set up. See {cite_page('guides/storage.md')}"
    TOO_LARGE = f"its file {{file}} is larger than the limit of {_MAX_FILE_BYTES >> 20} MiB"
    UNKNOWN_VERSION = "its file {file} has a format version that this release does not know"
    INCOMPLETE = "its file {file} is missing, half written or damaged"
    ASYNCHRONOUS = "it does not record every batch, as with asynchronous progress tracking"
    NO_KAFKA_SOURCE = "it holds no offsets of a Kafka source"
    SHARED_PARTITION = "two of its sources read a partition of the same name"


class UnreadableCheckpoint(Exception):
    """The progress of a query is not known. The message continues "The checkpoint was not checked: "."""

    def __init__(self, problem: CheckpointProblem, file: str = "") -> None:
        super().__init__(problem.value.format(file=file))
        self.problem = problem


class MicroBatch(NamedTuple):
    """One batch of a query.

    Attributes:
        planned_ms: When it began.
        reached_ms: The logs had reached `end_offsets` by then. In real-time mode, Spark writes these offsets only at
            the end of the batch (Spark: `MicroBatchExecution.markMicroBatchEnd`), and no file names the mode.
        committed_ms: It was finished at this time or earlier. None if it is not finished.
        has_empty_source: The offsets of a source are `{}`. It saw no partition at all, as in SPARK-41375.
    """

    batch_id: int
    end_offsets: Offsets
    planned_ms: int
    reached_ms: int
    committed_ms: int | None
    has_empty_source: bool = False


class SparkCheckpoint(NamedTuple):
    """The progress of a query. It may be newer than the copy of the logs.

    Attributes:
        query_id: It changes when the checkpoint is deleted.
        start_offsets: Where the query began. It lacks the partitions that were added later.
        committed: The finished batches that Spark has kept, oldest first.
        unfinished: The batch that is running or has failed. Its output may already be written.
        has_times_of_copy: The files have lost the times at which Spark wrote them.
    """

    query_id: str
    start_offsets: Offsets
    committed: tuple[MicroBatch, ...]
    unfinished: MicroBatch | None
    has_times_of_copy: bool = False

    @property
    def position(self) -> Offsets:
        """Where a restart would continue."""
        return self.committed[-1].end_offsets if self.committed else self.start_offsets

    @property
    def lost_offsets(self) -> Offsets:
        """The last offsets of the partitions that a source without any offsets has lost, and not got back."""
        lost: Offsets = {}
        for earlier, batch in pairwise(self.committed):
            if batch.has_empty_source and not earlier.has_empty_source:
                lost |= earlier.end_offsets
            elif not batch.has_empty_source:
                lost = {}  # The source sees partitions again, so those that it lacks are no longer its own.
            lost = {key: offset for key, offset in lost.items() if key not in batch.end_offsets}
        return lost

    @property
    def topics(self) -> set[str]:
        """The topics that a restart would read."""
        return {topic for topic, _ in (*self.position, *self.lost_offsets)}


def read_checkpoint(location: str) -> SparkCheckpoint:
    """Reads a checkpoint from a local folder or an object store, also while its query runs.

    Raises:
        UnreadableCheckpoint: For every reason for which the progress is not known.
    """
    try:
        return _Folder(location).read()
    except UsageError:
        raise UnreadableCheckpoint(CheckpointProblem.NO_CLIENT) from None
    except ArrowException, OSError:
        if parse_address(location).store is Store.OTHER:
            raise UnreadableCheckpoint(CheckpointProblem.UNKNOWN_SCHEME) from None
        # The storage's own message may hold credentials.
        raise UnreadableCheckpoint(CheckpointProblem.UNREADABLE) from None


def parse_offsets(value: object) -> Offsets:
    """Returns the offsets in the decoded JSON of a source, or none if the source is not Kafka."""
    if not isinstance(value, dict) or not all(isinstance(part, dict) for part in value.values()):
        return {}
    offsets = {}
    for topic, partitions in value.items():
        for partition, offset in partitions.items():
            is_partition = re.fullmatch(r"[A-Za-z0-9._-]+ [0-9]{1,9}", f"{topic} {partition}")
            if not is_partition or not _is_long(offset):
                return {}
            offsets[topic, int(partition)] = offset
    return offsets


def _is_long(value: object) -> bool:
    return type(value) is int and 0 <= value < 1 << 63


def _decode(line: str, file: str) -> Any:
    try:
        return json.loads(line)
    except ValueError, RecursionError:
        raise UnreadableCheckpoint(CheckpointProblem.INCOMPLETE, file) from None


def _merge_sources(lines: Sequence[str], file: str, source_count: int) -> Offsets:
    """Spark writes a line for each use of a source, so a stream that is united with itself has equal lines.

    Two sources can have equal lines too, and may read different clusters. But each has its own folder in `sources`.
    """
    parsed = {line: parse_offsets(_decode(line, file)) for line in lines if line != "-"}
    of_kafka = [line for line in lines if parsed.get(line)]
    if len(set(of_kafka)) == source_count:
        of_kafka = list(dict.fromkeys(of_kafka))
    merged: Offsets = {}
    for line in of_kafka:
        if merged.keys() & parsed[line].keys():
            raise UnreadableCheckpoint(CheckpointProblem.SHARED_PARTITION)
        merged |= parsed[line]
    return merged


def _has_invalid_offset(lines: Sequence[str], starts: Sequence[str], file: str) -> bool:
    """Whether a line has partitions of a topic at which a Kafka source began, but not Kafka's offsets for them."""
    sources = (_decode(line, file) for line in lines if line != "-")
    others = [value for value in sources if isinstance(value, dict) and not parse_offsets(value)]
    topics = (topic for line in starts if others for topic in _decode(line, _START_FILES))
    return any(
        isinstance(value.get(topic), dict) and value[topic] for topic in topics for value in others
    )


def _merge_starts(lines: Sequence[str], *, has_batches: bool) -> Offsets:
    """A renamed source leaves its folder behind. Only a batch shows that the two never ran side by side."""
    if not has_batches:
        return _merge_sources(lines, _START_FILES, len(lines))
    starts: Offsets = {}
    for line in lines:
        for key, offset in parse_offsets(_decode(line, _START_FILES)).items():
            starts[key] = min(offset, starts.get(key, offset))
    return starts


def _remove_version(lines: list[str], versions: tuple[str, ...], file: str) -> list[str]:
    if lines[0] not in versions and re.fullmatch("v[0-9]+", lines[0]):
        raise UnreadableCheckpoint(CheckpointProblem.UNKNOWN_VERSION, file)
    if lines[0] not in versions or len(lines) < 2:
        raise UnreadableCheckpoint(CheckpointProblem.INCOMPLETE, file)
    return lines[1:]


class _Folder:
    def __init__(self, location: str) -> None:
        self._system, root = open_file_system(location)
        self._root = root.rstrip("/")

    def read(self) -> SparkCheckpoint:
        # Spark writes offsets/B before commits/B, so in this order each listed commit has its offsets.
        commit_times = self._list_batches("commits")
        offset_times = self._list_batches("offsets")
        if not commit_times and len(offset_times) > 1:
            # The first batch may have ended between the two listings.
            commit_times = self._list_batches("commits")
            offset_times = self._list_batches("offsets")
        query_id = self._read_query_id(offset_times)
        last_id = self._find_last_commit(commit_times, offset_times)
        ids = sorted(number for number in offset_times if number <= last_id + 1)[-_MAX_BATCHES:]
        starts = self._read_starts()
        with ThreadPoolExecutor(8) as pool:
            files = pool.map(
                lambda number: self._read_batch(number, offset_times[number], starts), ids
            )
            batches = {batch.batch_id: batch for batch in files if batch}
        if commit_times and last_id not in batches:
            raise UnreadableCheckpoint(CheckpointProblem.INCOMPLETE, f"offsets/{last_id}")
        committed = []
        # A batch before the last commit has finished, even if its own commit is missing.
        for number in sorted(batches.keys() - {last_id + 1}):
            # A copied file has a later time, but the next batch was planned after this commit.
            time_ms = commit_times.get(number, commit_times[last_id])
            if number + 1 in batches:
                time_ms = min(time_ms, batches[number + 1].planned_ms)
            batch = batches[number]
            time_ms = max(time_ms, batch.planned_ms)
            committed.append(
                batch._replace(reached_ms=min(batch.reached_ms, time_ms), committed_ms=time_ms)
            )
        checkpoint = SparkCheckpoint(
            query_id,
            _merge_starts(starts, has_batches=bool(committed)),
            tuple(committed),
            batches.get(last_id + 1),
            has_times_of_copy=self._has_times_of_copy(batches.values()),
        )
        if not checkpoint.topics:
            raise UnreadableCheckpoint(CheckpointProblem.NO_KAFKA_SOURCE)
        return checkpoint

    def _has_times_of_copy(self, batches: Iterable[MicroBatch]) -> bool:
        """Spark writes the file `metadata` once, before the first batch."""
        created_ns = self._system.get_file_info(f"{self._root}/metadata").mtime_ns or 0
        created_ms = created_ns // 1_000_000
        return any(batch.planned_ms + _STORE_SKEW_MS < created_ms for batch in batches)

    def _read_query_id(self, offset_times: dict[int, int]) -> str:
        metadata = self._read_lines("metadata")
        if metadata is None and not offset_times:
            raise UnreadableCheckpoint(CheckpointProblem.NOT_FOUND)
        query = _decode("".join(metadata or ()), "metadata")
        if not isinstance(query, dict) or not isinstance(query.get("id"), str):
            raise UnreadableCheckpoint(CheckpointProblem.INCOMPLETE, "metadata")
        return str(query["id"])

    def _find_last_commit(self, commit_times: dict[int, int], offset_times: dict[int, int]) -> int:
        """Returns the id of the last committed batch, or -1. Raises if the commits do not show where the job stands."""
        last_id = max(commit_times, default=-1)
        if commit_times:
            file = f"commits/{last_id}"
            lines = self._read_lines(file) or [""]
            _decode(_remove_version(lines, _COMMIT_VERSIONS, file)[0], file)
        elif max(offset_times, default=0) > 0:
            raise UnreadableCheckpoint(CheckpointProblem.INCOMPLETE, f"commits/{min(offset_times)}")
        if len(commit_times) > 1 and last_id - 1 not in commit_times:
            raise UnreadableCheckpoint(CheckpointProblem.ASYNCHRONOUS)
        return last_id

    def _read_batch(
        self, batch_id: int, written_ms: int, starts: Sequence[str]
    ) -> MicroBatch | None:
        """Takes the start lines of the Kafka sources too. Returns None if Spark has just removed the batch."""
        file = f"offsets/{batch_id}"
        lines = self._read_lines(file)
        if lines is None:
            return None
        header, *sources = _remove_version(lines, _OFFSET_VERSIONS, file)
        metadata = _decode(header or "{}", file)
        # Only in v2 can a query drop a source.
        is_cut = lines[0] == "v1" and len(sources) < len(starts)
        if is_cut or not sources or not isinstance(metadata, dict):
            raise UnreadableCheckpoint(CheckpointProblem.INCOMPLETE, file)
        if lines[0] == "v2":
            sources = [line.partition(":")[2] for line in dict.fromkeys(sources)]
        if _has_invalid_offset(sources, starts, file):
            raise UnreadableCheckpoint(CheckpointProblem.INCOMPLETE, file)
        time_ms = metadata.get("batchTimestampMs", 0)
        planned_ms = time_ms if _is_long(time_ms) and time_ms else written_ms
        return MicroBatch(
            batch_id,
            _merge_sources(sources, file, len(starts)),
            planned_ms,
            reached_ms=max(planned_ms, written_ms),
            committed_ms=None,
            has_empty_source="{}" in sources,
        )

    def _read_starts(self) -> list[str]:
        sources = []
        # For Google Cloud Storage, Arrow lists no folders.
        for entry in self._list("sources", is_recursive=True):
            start_file = re.search(r"sources/[^/]+/0\Z", entry.path)
            lines = self._read_lines(start_file[0]) if start_file and entry.is_file else None
            # Other kinds of sources keep files here too, but without the zero byte.
            if lines and lines[0][:1] in ("", "\0"):
                sources += _remove_version([lines[0][1:], *lines[1:]], ("v1",), _START_FILES)
        return [line for line in sources if parse_offsets(_decode(line, _START_FILES))]

    def _list(self, folder: str, *, is_recursive: bool = False) -> list[fs.FileInfo]:
        return list_entries(self._system, f"{self._root}/{folder}", is_recursive=is_recursive)

    def _list_batches(self, folder: str) -> dict[int, int]:
        """Returns when each batch's file was written. Checksums and temporary files have other names."""
        return {
            int(entry.base_name): (entry.mtime_ns or 0) // 1_000_000
            for entry in self._list(folder)
            if re.fullmatch("[0-9]{1,18}", entry.base_name)
        }

    def _read_lines(self, file: str) -> list[str] | None:
        try:
            with self._system.open_input_file(f"{self._root}/{file}") as source:
                # A file source lists its input in `sources`, and that list may have any size.
                if source.size() > _MAX_FILE_BYTES and not file.startswith("sources/"):
                    raise UnreadableCheckpoint(CheckpointProblem.TOO_LARGE, file)
                content: bytes = source.read(min(source.size(), _MAX_FILE_BYTES))
        except FileNotFoundError:
            return None
        return re.split(r"\r\n?|\n", content.decode(errors="replace").rstrip("\r\n"))
