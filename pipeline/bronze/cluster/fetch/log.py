"""Brings the folder of one replica up to date. This runs in threads or in Spark tasks.

A file is always written whole, and can only grow. `fetched.json` is written after it, and says how many bytes of which
files count. So a killed fetch loses nothing that an earlier one has stored. It also holds what the task has noticed, so
that a second attempt of the task has the same result.
"""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import google_crc32c
from pydantic import BaseModel, ValidationError

from pipeline.bronze.cluster.fetch.batches import (
    BatchReader,
    FetchedBatch,
    LogChanged,
    LogStartMoved,
    NotFetched,
    Piece,
)
from pipeline.bronze.cluster.fetch.own_files import PARTITION_FILES
from pipeline.bronze.cluster.fetch.segments import MAX_LOG_BYTES, SMALL_BYTES, join_segments
from pipeline.bronze.cluster.messages import PartitionInfo
from pipeline.bronze.inputs.fetch_notes import LOG_STATE, Change, Failure
from pipeline.bronze.inputs.metadata import PARTITION_METADATA
from pipeline.bronze.inputs.named_topics import read_named_topics
from pipeline.bronze.inputs.stripped import scan_file
from pipeline.collect import HEADERS_SUFFIX, Stripper, Unreadable
from pipeline.model.errors import StorageError
from pipeline.storage import store
from pipeline.wire import codecs
from pipeline.wire.arrays import Chunk
from pipeline.wire.batch import is_damage
from pipeline.wire.errors import WireError
from pipeline.wire.examine import read_from
from pipeline.wire.limits import MIB
from pipeline.wire.scan import scan
from pipeline.wire.sidecars import abort_lists
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

_STORED_BYTES = 16 * MIB
"""The fetched batches are written when what is kept of them has this size."""
_FIRST_WRITE_S, _LATER_WRITE_S = 1.0, 60.0
"""They are also written after a time, which doubles from the first of these to the second."""
_RESTARTS = 5
MIN_RENEWED_BYTES = MIB
"""A copy does not see what the cleaner removes. So above this size, it is fetched anew when it has doubled."""


class LogTask(NamedTuple):
    """The offsets to fetch of one replica. `end_offset` is exclusive.

    Attributes:
        readable_offset: The log start, or the local one if tiered storage is left alone.
        noted_offset: The high watermark when the fetch began. Only the coordinators' logs are fetched beyond it.
        is_compared: Other replicas are fetched too, so no other broker may stand in for this one.
        may_skip_offsets: See `FetchedLog`. Then a hole in the log does not show that the cleaner has run.
        planned_ms: The driver's time. It tells the responses of this fetch from those of earlier ones.
        plan_id: It tells another attempt of this task from a later task for the same replica.
    """

    partition: PartitionInfo
    broker: int
    log_start_offset: int
    readable_offset: int
    start_offset: int
    noted_offset: int
    end_offset: int
    has_payloads: bool
    is_compared: bool = False
    may_skip_offsets: bool = False
    may_be_compacted: bool = False
    planned_ms: int = 0
    plan_id: str = ""

    @property
    def topic_id(self) -> str | None:
        return self.partition.format_topic_id()

    def locate(self, root: str) -> str:
        return store.join(root, f"broker-{self.broker}", str(self.partition.key))


class FetchedSegment(NamedTuple):
    base_offset: int
    end_offset: int
    size_bytes: int


class TaskNotes(BaseModel):
    """What one `LogTask` has noticed in all its attempts.

    Attributes:
        first_new_ms: The time of the first batch from `noted_offset` on.
        has_new_hole: Offsets were missing in what this task has read.
        high_watermark: That of the last response.
        whole_from: Above this offset, a hole may have swallowed the markers or tombstones of batches that the copy
            has from an earlier task.
        inherits_truncation: An earlier task has noticed a truncation, but no finished fetch has reported it.
    """

    plan_id: str
    change: Change | None = None
    fetched_bytes: int = 0
    first_new_ms: int | None = None
    has_new_hole: bool = False
    is_throttled: bool = False
    high_watermark: int = 0
    whole_from: int | None = None
    is_leader: bool = False
    inherits_truncation: bool = False

    @property
    def must_report_truncation(self) -> bool:
        """A follower that lags looks truncated too, and it may be the leader at the next fetch."""
        return self.inherits_truncation or (self.is_leader and self.change == "truncated")


class LogState(BaseModel):
    """The content of `fetched.json`.

    Attributes:
        end_offset: Where the last fetch meant to end.
        named_topics: The topics that the records of an internal topic name, up to `searched_offset`.
        has_holes: Offsets were missing between the batches that were fetched. Format 1 did not note that, so the
            segments of a coordinator's log are searched once.
        first_bytes: The size of the segments after their first complete fetch. Earlier releases did not note it.
        open_offset: The segments that begin below this offset will not change. Earlier releases joined no segments, so
            all of theirs are open.
        abort_sizes: The size of each segment's `.aborts` file by its base offset. Only one with transactions has it.
        abort_checksums: The checksums of these files, from the responses themselves.
        may_have_transactions: Earlier releases did not note that a log has none.
        is_outdated: The next fetch reads the log from its start.
        may_miss_tombstones: Earlier releases continued a copy after a batch from which the cleaner had taken records.
        has_broker_damage: See `FetchedLog`.
        last_task: The notes of the task that has written this state, until `mark_reported` removes them.
    """

    topic_id: str | None
    has_payloads: bool
    end_offset: int
    segments: list[FetchedSegment] = []
    last_batch: FetchedBatch | None = None
    named_topics: list[str] = []
    searched_offset: int = 0
    has_holes: bool = False
    first_bytes: int | None = None
    open_offset: int = 0
    abort_sizes: dict[int, int] = {}
    abort_checksums: dict[int, int] = {}
    may_have_transactions: bool = True
    is_outdated: bool = False
    may_miss_tombstones: bool = True
    has_broker_damage: bool = False
    last_task: TaskNotes | None = None

    @property
    def size_bytes(self) -> int:
        return sum(segment.size_bytes for segment in self.segments)

    def name_file(self, segment: FetchedSegment) -> str:
        return f"{segment.base_offset:020d}.log{'' if self.has_payloads else HEADERS_SUFFIX}"

    def list_files(self) -> dict[str, int]:
        return dict(file for segment in self.segments for file in self._list_files_of(segment))

    def _list_files_of(self, segment: FetchedSegment) -> Iterator[tuple[str, int]]:
        yield self.name_file(segment), segment.size_bytes
        if size := self.abort_sizes.get(segment.base_offset):
            yield _name_abort_file(segment), size

    def is_open(self, segment: FetchedSegment) -> bool:
        return segment.base_offset >= self.open_offset

    def is_stored(self, segment: FetchedSegment, sizes: Mapping[str, int]) -> bool:
        """Whether its files have the right sizes. A fetch that was killed may have made those of an open one longer."""
        return all(
            sizes.get(name, -1) >= size if self.is_open(segment) else sizes.get(name) == size
            for name, size in self._list_files_of(segment)
        )


def _name_abort_file(segment: FetchedSegment) -> str:
    return f"{segment.base_offset:020d}.{abort_lists.KIND}"


def read_state(folder: str) -> LogState | None:
    """Returns None if the state is missing or damaged."""
    try:
        return LogState.model_validate_json(store.read_bytes(store.join(folder, LOG_STATE)))
    except FileNotFoundError, ValidationError:
        return None


def write_state(folder: str, state: LogState) -> None:
    store.write_bytes(store.join(folder, LOG_STATE), state.model_dump_json().encode())


@dataclass
class LogCopy:
    """A replica's folder before or after its fetch."""

    task: LogTask
    state: LogState
    noticed: TaskNotes
    failure: Failure | None = None

    @property
    def next_offset(self) -> int:
        if self.state.is_outdated or not self.state.segments:
            return self.task.start_offset
        return self.state.segments[-1].end_offset


def _begin_state(task: LogTask) -> LogState:
    return LogState(
        topic_id=task.topic_id,
        has_payloads=task.has_payloads,
        end_offset=task.end_offset,
        may_have_transactions=False,
        may_miss_tombstones=False,
    )


def read_log_copy(root: str, task: LogTask) -> LogCopy:
    """Returns what can be kept of an earlier fetch or attempt, as far as that shows without reading a batch."""
    folder = task.locate(root)
    stored = read_state(folder)
    if stored and stored.last_task and stored.last_task.plan_id == task.plan_id:
        # The first attempt has judged the earlier fetch. What it has added must not count as a change of the log.
        is_usable = not stored.segments or _can_continue(folder, stored, task)
        return LogCopy(task, stored if is_usable else _begin_state(task), stored.last_task)
    state, change = _judge_earlier_fetch(folder, stored, task)
    whole_from = None if task.may_skip_offsets else state.end_offset
    state.end_offset = task.end_offset
    noticed = TaskNotes(
        plan_id=task.plan_id,
        change=change,
        whole_from=whole_from,
        is_leader=task.broker == task.partition.leader,
    )
    if stored and stored.last_task and change != "re-created":
        noticed.inherits_truncation = stored.last_task.must_report_truncation
    return LogCopy(task, state, noticed)


def mark_reported(root: str, log: LogCopy) -> None:
    """Call this when all manifests are written, so that the next fetch does not report a truncation again."""
    if log.noticed.must_report_truncation:
        write_state(log.task.locate(root), log.state.model_copy(update={"last_task": None}))


def _judge_earlier_fetch(
    folder: str, state: LogState | None, task: LogTask
) -> tuple[LogState, Change | None]:
    empty = _begin_state(task)
    if state is None:
        return empty, None
    if state.topic_id != task.topic_id:
        return empty, "re-created"
    if state.last_batch and state.last_batch.last_offset >= task.end_offset:
        return empty, "truncated"
    state.segments = [file for file in state.segments if file.end_offset > task.readable_offset]
    if not _can_continue(folder, state, task):
        return empty, None
    if (
        task.may_be_compacted
        and state.first_bytes is not None
        and state.size_bytes > max(2 * state.first_bytes, MIN_RENEWED_BYTES)
    ):
        # The topics that the removed records named stay known.
        searched = state.model_dump(include={"named_topics", "searched_offset", "has_holes"})
        return empty.model_copy(update=searched), "doubled"
    if state.may_miss_tombstones and task.has_payloads and task.may_be_compacted:
        state.is_outdated = True
    return state, None


def _can_continue(folder: str, state: LogState, task: LogTask) -> bool:
    sizes = {entry.name: entry.size_bytes for entry in store.list_folder(folder)}
    return bool(
        state.last_batch
        and state.segments
        and state.segments[0].base_offset <= task.start_offset <= state.segments[-1].end_offset
        and state.segments[-1].end_offset == state.last_batch.last_offset + 1
        and state.has_payloads == task.has_payloads
        and all(state.is_stored(segment, sizes) for segment in state.segments)
    )


def fetch_log(
    reader: BatchReader, root: str, task: LogTask, on_piece: Callable[[int], None]
) -> LogCopy:
    """Fetches what the folder lacks. `on_piece` is called with the number of offsets in each answer."""
    log = read_log_copy(root, task)
    noticed = log.noticed
    discarded_bytes = 0
    for _ in range(_RESTARTS):
        try:
            _LogWriter(root, log).append_from(reader, on_piece)
            log.failure = None
            break
        except NotFetched as error:
            log.failure = error.to_failure(*task.partition.key)
            if isinstance(error, LogStartMoved):
                start = min(error.log_start_offset, task.end_offset)
                log.task = task._replace(
                    log_start_offset=start, readable_offset=start, start_offset=start
                )
            elif isinstance(error, LogChanged) and (
                # After a truncation in mid-fetch, the noted end and the visit are about another log.
                error.change == "compacted" or noticed.fetched_bytes == discarded_bytes
            ):
                if noticed.change != "truncated":  # No routine change may hide that.
                    noticed.change = error.change
            else:
                break
        log.state = _begin_state(log.task)
        discarded_bytes = noticed.fetched_bytes
    return log


class _LogWriter:
    def __init__(self, root: str, log: LogCopy) -> None:
        self._log = log
        self._folder = log.task.locate(root)
        if not log.state.segments:
            log.noticed.whole_from = None
        self._whole_from = log.noticed.whole_from
        self._last_batch = log.state.last_batch
        self._next_offset = log.next_offset
        self._interval_s = _FIRST_WRITE_S
        self._begin_segment()

    def append_from(self, reader: BatchReader, on_piece: Callable[[int], None]) -> None:
        log = self._log
        task = self._log.task
        follower = task.broker if task.is_compared else None
        if log.state.is_outdated:
            # An empty range only checks the last batch, so that a truncation is still noticed.
            list(reader.read(task.partition, 0, 0, after=self._last_batch, follower=follower))
            raise LogChanged("outdated")
        self._remove_unlisted()
        if task.partition.topic == TXN_TOPIC and "has_holes" not in log.state.model_fields_set:
            log.state.has_holes = any(map(self._has_stored_hole, log.state.segments))
        # While we read, the cleaner may drop a coordinator's record in favour of one beyond the end. So we catch up.
        end_offset = log.state.end_offset
        is_leader = task.broker == task.partition.leader
        for _ in range(2 if task.partition.topic == TXN_TOPIC and is_leader else 1):
            log.state.end_offset = end_offset
            for piece in reader.read(
                task.partition,
                self._next_offset,
                log.state.end_offset,
                after=self._last_batch,
                follower=follower,
                with_aborts=task.partition.topic != TXN_TOPIC,
            ):
                on_piece(piece.batches[-1].last_offset + 1 - self._next_offset)
                log.noticed.is_throttled |= reader.is_throttled
                self._add(piece)
            end_offset = log.noticed.high_watermark
            if end_offset <= log.state.end_offset:
                break
        self._check_hole(log.state.end_offset)
        if is_first := log.state.first_bytes is None:
            log.state.first_bytes = log.state.size_bytes + len(self._content)
        if self._content or not log.state.segments:
            self._write_segment()
        elif is_first:
            self._write_state()
        if task.partition.topic in (TXN_TOPIC, OFFSETS_TOPIC):
            self._note_named_topics()

    def _check_hole(self, next_offset: int) -> None:
        """Raises `LogChanged` if the log continues only at `next_offset`, and that makes the earlier copy useless."""
        self._log.noticed.has_new_hole |= next_offset > self._next_offset
        if self._whole_from is not None and next_offset > max(self._next_offset, self._whole_from):
            raise LogChanged("compacted")

    def _check_records(self, piece: Piece) -> None:
        """Notes damage. Raises `LogChanged` if a new batch has lost records, which may be tombstones for the copy."""
        for chunk in scan(read_from(bytes(piece.data)), len(piece.data)):
            if not isinstance(chunk, Chunk):
                self._log.state.has_broker_damage |= is_damage(chunk.reason)
            elif self._whole_from is not None:
                batches = chunk.arrays
                is_thinned = batches.records_count <= batches.last_offset - batches.base_offset
                is_new = batches.last_offset >= self._whole_from
                if (is_thinned & is_new & (batches.magic == 2)).any():
                    raise LogChanged("compacted")

    def _has_stored_hole(self, segment: FetchedSegment) -> bool:
        file = _LoadedFile(self._locate(segment))
        batches = (piece.arrays for piece in scan_file(file) if isinstance(piece, Chunk))
        offset_count = sum(int((each.last_offset - each.base_offset + 1).sum()) for each in batches)
        return offset_count < segment.end_offset - segment.base_offset

    def _note_named_topics(self) -> None:
        state = self._log.state
        topic = self._log.task.partition.topic
        paths = [
            self._locate(segment)
            for segment in state.segments
            if segment.size_bytes and segment.end_offset > state.searched_offset
        ]
        if paths:
            topics = (
                read_named_topics(topic, _LoadedFile(path), state.searched_offset) for path in paths
            )
            state.named_topics = sorted(set(state.named_topics).union(*topics))
            state.searched_offset = self._next_offset
            self._write_state()

    def _write_state(self) -> None:
        self._log.state.last_task = self._log.noticed
        write_state(self._folder, self._log.state)

    def _locate(self, segment: FetchedSegment) -> str:
        return store.join(self._folder, self._log.state.name_file(segment))

    def _remove_unlisted(self) -> None:
        """Removes the files, and the ends of files, that the state does not list."""
        sizes = self._log.state.list_files()
        kept = {*sizes, LOG_STATE, PARTITION_METADATA} if sizes else set()
        if not sizes and (self._log.noticed.change or self._log.noticed.inherits_truncation):
            self._write_state()  # Without the old files, another attempt could not notice the change.
            kept.add(LOG_STATE)
        # The state goes before its segments.
        for entry in reversed(store.list_folder(self._folder)):
            address = store.join(self._folder, entry.name)
            if entry.name in sizes and entry.size_bytes > sizes[entry.name]:
                store.write_bytes(address, store.read_bytes(address)[: sizes[entry.name]])
            elif entry.name not in kept and store.is_own_file(
                self._folder, entry.name, PARTITION_FILES
            ):
                store.remove(address)

    def _begin_segment(self) -> None:
        topic = self._log.task.partition.topic
        self._stripper = Stripper(topic, crc=google_crc32c.value, decompress=_decompress)
        self._content, self._base_offset = bytearray(), self._next_offset
        self._abort_lists = bytearray()
        self._abort_checksum = 0
        self._due = time.monotonic() + self._interval_s

    def _add(self, piece: Piece) -> None:
        log = self._log
        log.noticed.fetched_bytes += len(piece.data)
        log.noticed.high_watermark = piece.high_watermark
        self._base_offset = min(self._base_offset, piece.batches[0].base_offset)
        for batch in piece.batches:
            if batch.leader_epoch >= 0:
                self._check_hole(batch.base_offset)
                log.state.has_holes |= batch.base_offset > max(
                    self._next_offset, log.state.searched_offset
                )
            if log.noticed.first_new_ms is None and batch.base_offset >= log.task.noted_offset:
                log.noticed.first_new_ms = batch.timestamp_ms
            if self._last_batch and batch.base_offset <= self._last_batch.last_offset:
                log.state.has_broker_damage = True
            self._last_batch = batch
            self._next_offset = batch.last_offset + 1
        if log.task.has_payloads:
            self._check_records(piece)
            self._content += piece.data
        else:
            self._stripper.add_batches(piece.data, verify_all=True)
            self._content += self._stripper.take()
        if piece.has_transactions:
            log.state.may_have_transactions = True
            encoded_list = abort_lists.AbortList(
                broker_id=piece.broker,
                fetched_ms=log.task.planned_ms,
                first_offset=piece.batches[0].base_offset,
                last_offset=piece.batches[-1].last_offset,
                entries=piece.aborted_transactions,
            ).encode()
            self._abort_lists += encoded_list
            self._abort_checksum += abort_lists.get_checksum(encoded_list)
        kept_bytes = len(self._content) + len(self._abort_lists)
        is_full = kept_bytes >= _STORED_BYTES or self._stripper.position >= MAX_LOG_BYTES
        if is_full or time.monotonic() > self._due:
            self._write_segment()
            self._interval_s = min(2 * self._interval_s, _LATER_WRITE_S)
            self._begin_segment()

    def _write_segment(self) -> None:
        state = self._log.state
        if state.topic_id and not state.segments:
            metadata = f"version: 0\ntopic_id: {state.topic_id}".encode()
            store.write_bytes(store.join(self._folder, PARTITION_METADATA), metadata)
        earlier_names = state.list_files().keys()
        new = FetchedSegment(self._base_offset, self._next_offset, len(self._content))
        waiting = [*filter(state.is_open, state.segments), new]
        segments = [segment for segment in state.segments if not state.is_open(segment)]
        while waiting:
            segment, count = self._store_first(waiting)
            self._store_abort_lists(waiting[:count], new)
            segments.append(segment)
            del waiting[:count]
        state.segments = segments
        state.abort_sizes = {
            segment.base_offset: size
            for segment in segments
            if (size := state.abort_sizes.get(segment.base_offset))
        }
        state.abort_checksums = {
            base_offset: checksum
            for base_offset, checksum in state.abort_checksums.items()
            if base_offset in state.abort_sizes
        }
        state.open_offset = segments[-1].base_offset
        state.last_batch = self._last_batch
        self._write_state()
        for name in earlier_names - state.list_files().keys():
            store.remove(store.join(self._folder, name))

    def _store_abort_lists(self, joined: Sequence[FetchedSegment], new: FetchedSegment) -> None:
        """Stores the lists of segments that have become one. Those of `new` are in memory."""
        sizes = self._log.state.abort_sizes
        stored = [
            segment for segment in joined if segment is not new and segment.base_offset in sizes
        ]
        added = self._abort_lists if joined[-1] is new else b""
        if not added and all(segment is joined[0] for segment in stored):
            return
        earlier_lists = (
            _read_unchanged(
                store.join(self._folder, _name_abort_file(segment)), sizes[segment.base_offset]
            )
            for segment in stored
        )
        content = b"".join([*earlier_lists, added])
        store.write_bytes(store.join(self._folder, _name_abort_file(joined[0])), content)
        sizes[joined[0].base_offset] = len(content)
        checksums = self._log.state.abort_checksums
        stored_checksum = sum(checksums.get(segment.base_offset, 0) for segment in stored)
        checksums[joined[0].base_offset] = stored_checksum + (self._abort_checksum if added else 0)

    def _store_first(self, segments: Sequence[FetchedSegment]) -> tuple[FetchedSegment, int]:
        """Stores the first segment with those that can join it, and returns the result and their number.

        The last of `segments` is the one in memory.
        """
        *stored, new = segments
        if not stored:
            store.write_bytes(self._locate(new), bytes(self._content))
            return new, 1
        first = stored[0]
        # If a file kept growing after retention has reached it, it would never leave the copy.
        is_expiring = first.base_offset < self._log.task.readable_offset
        if is_expiring or first.size_bytes >= SMALL_BYTES:
            return first, 1
        contents = (
            bytes(self._content)
            if segment is new
            else _read_unchanged(self._locate(segment), segment.size_bytes)
            for segment in segments
        )
        content, count = join_segments(contents, has_payloads=self._log.state.has_payloads)
        if count < 2:
            return first, 1
        store.write_bytes(self._locate(first), content)
        end_offset = segments[count - 1].end_offset
        return FetchedSegment(first.base_offset, end_offset, len(content)), count


def _read_unchanged(address: str, size_bytes: int) -> bytes:
    """An executor that Spark has given up may still be writing. To append to its file would store batches twice."""
    content = store.read_bytes(address)
    if len(content) != size_bytes:
        # Spark logs this text, so it names nothing that `redact` hides.
        raise StorageError(
            "another process has changed a file of the copy during the fetch. Run the command again.",
            is_transient=True,
        )
    return content


class _LoadedFile:
    """A segment of the copy, which is small enough to be read at once."""

    version = None

    def __init__(self, address: str) -> None:
        self._content = store.read_bytes(address)
        self.size = len(self._content)

    def read_at(self, position: int, length: int) -> bytes:
        return self._content[position : position + length]


def _decompress(codec: int, data: bytes) -> bytes:
    try:
        return codecs.decompress(codec, data)
    except WireError as error:
        raise Unreadable(error.reason, str(error)) from None
