"""Reads one partition in a task: first its batch headers for the outcomes of transactions, and then its records."""

from __future__ import annotations

import base64
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from enum import IntEnum
from functools import cached_property
from typing import NamedTuple

import numpy as np
import pyarrow as pa
from pandas.util import hash_array

from pipeline.ingest.read_file import scan_part
from pipeline.ingest.tasks import Task
from pipeline.mirror.sequences import Hashes, count_equal, find_last, map_file, select, spill, split
from pipeline.model.errors import AuditError
from pipeline.records.events import Uncommitted
from pipeline.silver.record_reader import read_chunks
from pipeline.storage.files import open_input
from pipeline.wire.arrays import Array, BatchArrays, Chunk
from pipeline.wire.batch import CONTROL_ABORT, CONTROL_COMMIT
from pipeline.wire.record_arrays import RecordArrays, locate_records

_COLUMNS = {
    "offsets": np.int64,
    "outcomes": np.int8,
    "hashes": np.uint64,
    "keys": np.uint64,
    "is_tombstone": np.bool_,
}


class UnreadableLog(AuditError):
    """A partition cannot be compared. The message is the cause."""


class Outcome(IntEnum):
    """A record outside a transaction counts as committed."""

    COMMITTED = 0
    OPEN = 1
    ABORTED = 2


class MirrorLog(NamedTuple):
    """One partition of one side.

    Attributes:
        deleted_below, copied_from: See `CopiedLog`.
        is_fetched: A fetch leaves out no batch, so a hole in the copy is one in the log.
        fetched_end: The high watermark, if a fetch has noted it.
        high_watermark: The one in the checkpoint of the copy, which may be older.
        has_grown, may_skip_offsets: See `FetchedLog`.
    """

    topic: str
    partition: int
    tasks: Sequence[Task] = ()
    deleted_below: int = 0
    copied_from: int = 0
    is_fetched: bool = False
    fetched_end: int | None = None
    high_watermark: int = 0
    is_compacted: bool = False
    has_retention: bool = True
    has_grown: bool = False
    may_skip_offsets: bool = False

    def __str__(self) -> str:
        return f"{self.topic}-{self.partition}"

    @property
    def cost(self) -> int:
        """The work for it: its offsets if their number is known, and otherwise its bytes."""
        if self.fetched_end is None:
            return sum(task.cost for task in self.tasks)
        return self.fetched_end - self.copied_from


class LogView(NamedTuple):
    """The records that a consumer gets with one isolation level, and their positions among all records."""

    hashes: Hashes
    positions: Array

    def locate(self, position: int) -> int:
        return int(self.positions.searchsorted(position))


@dataclass(frozen=True)
class HashedLog:
    """The records of a log from `start_offset` to before `end_offset`. Only a comparison by key has `keys`."""

    log: MirrorLog
    start_offset: int
    end_offset: int
    has_holes: bool
    offsets: Array
    outcomes: Array
    hashes: Hashes
    keys: Array
    is_tombstone: Array

    def __len__(self) -> int:
        return len(self.offsets)

    def locate(self, offset: int) -> int:
        return int(self.offsets.searchsorted(offset))

    def get_offset(self, position: int) -> int:
        return int(self.offsets[position]) if position < len(self) else self.end_offset

    @cached_property
    def unaborted(self) -> LogView:
        return self._select(Outcome.COMMITTED, Outcome.OPEN)

    @cached_property
    def aborted(self) -> Hashes:
        return self._select(Outcome.ABORTED).hashes

    @cached_property
    def views(self) -> list[LogView]:
        """What a mirror can have read: with read_committed and, if that differs, with read_uncommitted."""
        if len(self.unaborted.hashes) == len(self):
            return [self.unaborted]
        return [self.unaborted, self._select(*Outcome)]

    def _select(self, *outcomes: Outcome) -> LogView:
        positions = select(lambda block: np.isin(self.outcomes[block], outcomes), len(self))
        if len(positions) == len(self):
            return LogView(self.hashes, positions)
        values = (self.hashes.values[positions[block]] for block in split(len(positions)))
        return LogView(Hashes(spill(values, np.uint64)), positions)

    def find_last_aborted(self, start: int, stop: int) -> range:
        """Returns the last consecutive aborted records between two positions."""
        outcomes = self.outcomes[start:stop]
        end = find_last(lambda block: outcomes[block] == Outcome.ABORTED, len(outcomes)) + 1
        first = find_last(lambda block: outcomes[block] != Outcome.ABORTED, end) + 1
        return range(start + first, start + end)

    def drop_last_attempt(self) -> HashedLog:
        """Leaves out aborted records whose retry may go on after the end. Its copies would look like theirs."""
        aborted = self.find_last_aborted(0, len(self))
        attempt = self.hashes.values[aborted.start : aborted.stop]
        retry = self.hashes.values[aborted.stop :]
        return (
            self._drop(aborted)
            if count_equal(attempt, retry) == len(retry) < len(attempt)
            else self
        )

    def drop_before(self, offset: int) -> HashedLog:
        remainder = self._drop(range(self.locate(offset)))
        return replace(remainder, log=self.log._replace(deleted_below=offset), start_offset=offset)

    def _drop(self, positions: range) -> HashedLog:
        def keep(values: Array) -> Array:
            blocks = (*split(positions.start), *split(len(self), positions.stop))
            return spill((values[block] for block in blocks), values.dtype)

        return replace(
            self,
            offsets=keep(self.offsets),
            outcomes=keep(self.outcomes),
            hashes=Hashes(keep(self.hashes.values)),
            keys=keep(self.keys),
            is_tombstone=keep(self.is_tombstone),
        )


class _Extent:
    """Follows the batches of one pass. From `whole_from` on, no offset was missing."""

    def __init__(self, start_offset: int) -> None:
        self.first_offset: int | None = None
        self.whole_from = self.end_offset = start_offset

    def add(self, batches: BatchArrays) -> None:
        if self.first_offset is None:
            self.first_offset = int(batches.base_offset[0])
        ends = batches.last_offset + 1
        follows_hole = batches.base_offset > np.append(self.end_offset, ends[:-1])
        is_thinned = batches.records_count < ends - batches.base_offset
        hole_ends = np.append(batches.base_offset[follows_hole], ends[is_thinned])
        self.whole_from = int(hole_ends.max(initial=self.whole_from))
        self.end_offset = max(self.end_offset, int(ends[-1]))

    def finish(self, end_offset: int) -> None:
        if end_offset > self.end_offset:
            self.whole_from = self.end_offset = end_offset


class LogReader:
    """Reads the batch headers of a log when it is made. Raises `UnreadableLog`."""

    def __init__(self, log: MirrorLog) -> None:
        self.log = log
        self._first_open_offsets: dict[int, int] = {}
        self._stable_offset_by_second: dict[int, int] = {}
        extent = _Extent(log.copied_from)
        aborted: list[tuple[int, int, int]] = []
        for batches in _read_headers(log):
            extent.add(batches)
            aborted += self._follow_transactions(batches)
        extent.finish(log.fetched_end or 0)
        self.end_offset = extent.end_offset
        self.stable_offset = max(
            min(self._first_open_offsets.values(), default=self.end_offset), log.copied_from
        )
        self._whole_from = extent.whole_from
        self._aborted = _index_transactions(aborted)
        self._open = _index_transactions(
            [(*opened, self.end_offset) for opened in self._first_open_offsets.items()]
        )
        has_holes = extent.whole_from > log.copied_from and not log.may_skip_offsets
        if has_holes and not log.is_compacted and not log.is_fetched:
            raise UnreadableLog(
                f"the copy of {log} lacks offsets before {extent.whole_from}, and does not show that the topic is "
                "compacted"
            )
        self.is_compacted = log.is_compacted or has_holes

    def _follow_transactions(self, batches: BatchArrays) -> Iterator[tuple[int, int, int]]:
        """Yields the producer id, first offset and marker offset of each transaction that these batches abort."""
        opened = self._first_open_offsets
        has_broker_time = batches.is_control | (batches.timestamp_type == 1)
        is_wanted = batches.is_transactional | has_broker_time
        columns = (
            batches.producer_id,
            batches.base_offset,
            batches.last_offset,
            batches.control_type,
            batches.is_transactional & ~batches.is_control & (batches.records_count > 0),
            np.where(has_broker_time, batches.max_timestamp_ms, -1),
        )
        rows = zip(*(column[is_wanted].tolist() for column in columns))
        for producer_id, offset, last_offset, control_type, is_undecided, time_ms in rows:
            if is_undecided:
                opened.setdefault(producer_id, offset)
            elif control_type == CONTROL_COMMIT:
                opened.pop(producer_id, None)
            elif control_type == CONTROL_ABORT and producer_id in opened:
                yield producer_id, opened.pop(producer_id), offset
            if time_ms >= 0:
                stable_offset = next(iter(opened.values()), last_offset + 1)
                self._stable_offset_by_second[time_ms // 1000 + 1] = stable_offset

    def find_readable_ms(self, offset: int) -> int | None:
        """Returns a time of the broker's clock by which read_committed consumers could read an offset."""
        seconds = self._stable_offset_by_second.items()
        return next((1000 * second for second, stable in seconds if stable > offset), None)

    def read_records(self) -> Iterator[tuple[RecordArrays, Array, Array]]:
        """Yields records with their offsets and outcomes."""
        self._extent = _Extent(self.log.copied_from)
        for task in self.log.tasks:
            for chunk in read_chunks(task):
                self._extent.add(chunk.arrays)
                yield from self._locate_records(chunk)
        self._extent.finish(self.end_offset)

    def _locate_records(self, chunk: Chunk) -> Iterator[tuple[RecordArrays, Array, Array]]:
        batches = chunk.arrays
        outcomes = np.select(
            [self._aborted.contains(batches), self._open.contains(batches)],
            [Outcome.ABORTED, Outcome.OPEN],
            Outcome.COMMITTED,
        )
        is_unread = ~batches.is_control & (batches.records_count != 0)
        unread_batches = np.flatnonzero(is_unread).tolist()
        for records in locate_records(
            (index, chunk.batch_bytes(index)) for index in unread_batches
        ):
            is_unread[records.batch] = False
            offsets = batches.base_offset[records.batch] + records.offset_delta
            yield records, offsets, outcomes[records.batch]
        if is_unread.any():
            raise UnreadableLog(
                f"the batch at offset {batches.base_offset[is_unread][0]} of {self.log} is malformed, or has a "
                "message format before 2"
            )

    def hash_records(self, hash_key: bytes, *, read_committed: bool, with_keys: bool) -> HashedLog:
        """Hashes the key, value and headers of each record."""
        start_offset = self.log.copied_from
        end_offset = self.stable_offset if read_committed else self.end_offset
        with ExitStack() as stack:
            files = {name: stack.enter_context(tempfile.TemporaryFile()) for name in _COLUMNS}
            for records, offsets, outcomes in self.read_records():
                is_wanted = (offsets >= start_offset) & (offsets < end_offset)
                if read_committed:
                    is_wanted &= outcomes == Outcome.COMMITTED
                hashes = _hash_spans(records.data, records.content_at, records.end, hash_key)
                columns = {"offsets": offsets, "outcomes": outcomes, "hashes": hashes}
                if with_keys:
                    key_ends = records.key_at + records.key_size.clip(0)
                    keys = _hash_spans(records.data, records.key_at, key_ends, hash_key)
                    columns["keys"] = np.where(records.key_size < 0, hashes, keys)
                    columns["is_tombstone"] = records.value_size < 0
                for name, column in columns.items():
                    files[name].write(column[is_wanted].astype(_COLUMNS[name]).tobytes())
            arrays = {name: map_file(file, _COLUMNS[name]) for name, file in files.items()}
        hashed = HashedLog(
            log=self.log,
            start_offset=start_offset,
            end_offset=end_offset,
            has_holes=self.is_compacted and self._extent.whole_from > start_offset,
            hashes=Hashes(arrays.pop("hashes")),
            **arrays,
        )
        return self._follow_retention(hashed)

    def _follow_retention(self, hashed: HashedLog) -> HashedLog:
        """A broker can delete records between the two passes, or during the second. They must not look lost."""
        extent = self._extent
        has_shrunk = extent.whole_from > self._whole_from
        if not any(task.fetch_payloads for task in self.log.tasks):
            if has_shrunk:
                raise UnreadableLog(f"the files of {self.log} changed while they were read")
        elif has_shrunk and not self.is_compacted:
            return hashed.drop_before(extent.whole_from)
        elif self.log.has_retention and (extent.first_offset or 0) > hashed.start_offset:
            return hashed.drop_before(extent.first_offset or 0)
        return hashed


def _hash_spans(data: bytes, starts: Array, ends: Array, hash_key: bytes) -> Array:
    """Returns the keyed SipHash of ascending spans of bytes.

    `Identities` calls Python for each record, which would take as long as all else in the comparison. Its 128 bits are
    not needed, because a hash meets only those of one partition.
    """
    bounds = np.append(np.column_stack((starts, ends)), len(data))
    buffers = [None, pa.py_buffer(bounds), pa.py_buffer(data)]
    with_gaps = pa.Array.from_buffers(pa.large_binary(), len(bounds) - 1, buffers)
    spans = with_gaps.take(np.arange(0, len(with_gaps), 2)).to_numpy(zero_copy_only=False)
    key = base64.b85encode(hash_key).decode()[:16]
    return np.asarray(hash_array(spans, hash_key=key, categorize=False))


def _read_headers(log: MirrorLog) -> Iterator[BatchArrays]:
    for task in log.tasks:
        try:
            with open_input(task.path) as file:
                for piece in scan_part(task, file):
                    if not isinstance(piece, Chunk):
                        raise UnreadableLog(
                            f"{task.name} cannot be read at byte {piece.position}: {piece.detail}"
                        )
                    yield piece.arrays
        except OSError as error:
            raise UnreadableLog(f"{task.name} cannot be read: {error.strerror or error}") from None


def _index_transactions(rows: Sequence[tuple[int, int, int]]) -> Uncommitted:
    columns = np.array(rows, np.int64).reshape(-1, 3).T
    return Uncommitted(pa.table(list(columns), ["producer_id", "first_offset", "last_offset"]))
