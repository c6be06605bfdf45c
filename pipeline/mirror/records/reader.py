"""Reads one partition in a task: first its batch headers for the outcomes of transactions, and then its records."""

import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from itertools import chain
from typing import NamedTuple

import numpy as np
import pyarrow as pa

from pipeline.applications.by_id.read.topics.events import Uncommitted
from pipeline.bronze.ingest.read_file import scan_part
from pipeline.mirror.records.hashing import RecordHasher, add_timestamps
from pipeline.mirror.records.logs import HashedLog, MirrorLog, Outcome, UnreadableLog
from pipeline.mirror.records.sequences import Hashes, map_file, spill
from pipeline.replay.next_marker import (
    UNKNOWN,
    BatchHeaders,
    BatchOutcomes,
    Hole,
    OutcomeTracker,
    is_gap,
)
from pipeline.silver.record_reader import read_chunks
from pipeline.storage.files import open_input
from pipeline.wire.arrays import Array, BatchArrays, Chunk, LogExtent
from pipeline.wire.batch import CONTROL_ABORT, LOG_APPEND_TIME
from pipeline.wire.errors import WireError
from pipeline.wire.record_arrays import RecordArrays, locate_records

_COLUMNS = {
    "offsets": np.int64,
    "outcomes": np.int8,
    "hashes": np.uint64,
    "timed_hashes": np.uint64,
    "keys": np.uint64,
    "is_tombstone": np.bool_,
}


class LocatedRecords(NamedTuple):
    records: RecordArrays
    offsets: Array
    outcomes: Array
    timestamps_ms: Array


class MirrorLogReader:
    """Reads the batch headers of a log when it is made. Raises `UnreadableLog`."""

    def __init__(self, log: MirrorLog) -> None:
        self.log = log
        self._stable_offset_by_second: dict[int, int] = {}
        extent = LogExtent(log.copied_from)
        tracker = OutcomeTracker()
        aborted: list[tuple[int, int, int]] = []
        for segment_offset, batches in _read_headers(log):
            hole = Hole(extent.end_offset, batches.base_offset[0])
            is_lost = is_gap(hole, segment_offset, log.cleaned_below, has_unread_bytes=False)
            if is_lost and len(unknown := tracker.pass_gap().base_offset):
                raise UnreadableLog(
                    f"the copy of {log} lacks offsets before {hole.stop}, and the marker of the transaction at "
                    f"offset {unknown[0]} may be among them"
                )
            extent.add(batches)
            outcomes = tracker.add(BatchHeaders.from_arrays(batches))
            aborted += self._list_aborted(outcomes)
            self._note_stable_offsets(batches, outcomes)
        extent.finish(log.fetched_end or 0)
        if _find_unfetched(log) and log.live and not log.live.may_be_compacted:
            # Retention may have taken some of these batches since the fetch. They must not look compacted.
            first_offset = extent.end_offset if extent.first_offset is None else extent.first_offset
            if first_offset > log.copied_from:
                self.log = log = log._replace(deleted_below=first_offset, copied_from=first_offset)
        self.end_offset = extent.end_offset
        waiting = tracker.open_batches
        first_open_offset = int(waiting.base_offset.min(initial=self.end_offset))
        self.stable_offset = max(first_open_offset, log.copied_from)
        self._whole_from = extent.whole_from
        self._aborted = _index_transactions(aborted)
        _, firsts = np.unique(waiting.producer_id, return_index=True)
        self._open = _index_transactions(
            [(waiting.producer_id[at], waiting.base_offset[at], self.end_offset) for at in firsts]
        )
        has_holes = extent.whole_from > log.copied_from and not log.may_skip_offsets
        if has_holes and not log.is_compacted and not log.is_fetched:
            raise UnreadableLog(
                f"the copy of {log} lacks offsets before {extent.whole_from}, and does not show that the topic is "
                "compacted"
            )
        self.is_compacted = log.is_compacted or has_holes

    def _list_aborted(self, outcomes: BatchOutcomes) -> Iterator[tuple[int, int, int]]:
        """Returns the producer id, first offset and marker offset of each aborted transaction."""
        if len(markers := outcomes.ended_at[outcomes.outcome == UNKNOWN]):
            raise UnreadableLog(
                f"the marker at offset {markers[0]} of {self.log} is empty, so the outcome of its records is not known"
            )
        is_aborted = outcomes.outcome == CONTROL_ABORT
        batches = outcomes.batches.select(is_aborted)
        markers, firsts = np.unique(outcomes.ended_at[is_aborted], return_index=True)
        return zip(batches.producer_id[firsts], batches.base_offset[firsts], markers)

    def _note_stable_offsets(self, batches: BatchArrays, outcomes: BatchOutcomes) -> None:
        """Notes the last stable offset after each batch that has a time of the broker's clock."""
        has_broker_time = batches.is_control | (batches.timestamp_type == LOG_APPEND_TIME)
        has_broker_time &= batches.max_timestamp_ms >= 0
        ends = batches.last_offset[has_broker_time] + 1
        first_open = np.maximum.accumulate(outcomes.ended_at).searchsorted(ends)
        starts = np.append(outcomes.batches.base_offset, batches.last_offset[-1] + 1)
        stable_offsets = np.minimum(starts[first_open], ends)
        seconds = batches.max_timestamp_ms[has_broker_time] // 1000 + 1
        self._stable_offset_by_second.update(zip(seconds.tolist(), stable_offsets.tolist()))

    def find_readable_ms(self, offset: int) -> int | None:
        """Returns a time of the broker's clock by which read_committed consumers could read an offset."""
        seconds = self._stable_offset_by_second.items()
        return next((1000 * second for second, stable in seconds if stable > offset), None)

    def read_records(self) -> Iterator[LocatedRecords]:
        self._extent = LogExtent(self.log.copied_from)
        for chunk in chain(_read_unfetched(self.log), *map(read_chunks, self.log.tasks)):
            self._extent.add(chunk.arrays)
            yield from self._locate_records(chunk)
        self._extent.finish(self.end_offset)

    def _locate_records(self, chunk: Chunk) -> Iterator[LocatedRecords]:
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
            timestamps_ms = np.where(
                batches.timestamp_type[records.batch] == LOG_APPEND_TIME,
                batches.max_timestamp_ms[records.batch],
                batches.base_timestamp_ms[records.batch] + records.timestamp_delta,
            )
            yield LocatedRecords(records, offsets, outcomes[records.batch], timestamps_ms)
        if is_unread.any():
            raise UnreadableLog(
                f"the batch at offset {batches.base_offset[is_unread][0]} of {self.log} is malformed, or has a "
                "message format before 2"
            )

    def hash_records(self, hasher: RecordHasher, *, is_copy: bool, with_keys: bool) -> HashedLog:
        """Of the log that the mirror writes, only the records count that a read_committed consumer gets."""
        start_offset = self.log.copied_from
        end_offset = self.stable_offset if is_copy else self.end_offset
        with ExitStack() as stack:
            files = {name: stack.enter_context(tempfile.TemporaryFile()) for name in _COLUMNS}
            for records, offsets, outcomes, timestamps_ms in self.read_records():
                is_wanted = (offsets >= start_offset) & (offsets < end_offset)
                if is_copy:
                    is_wanted &= outcomes == Outcome.COMMITTED
                try:
                    hashes = hasher.hash_contents(records, is_copy=is_copy)
                except WireError as error:
                    raise UnreadableLog(f"a record of {self.log} is malformed: {error}") from None
                columns = {"offsets": offsets, "outcomes": outcomes, "hashes": hashes}
                if with_keys:
                    keys = hasher.hash_keys(records)
                    columns["keys"] = np.where(records.key_size < 0, hashes, keys)
                    columns["is_tombstone"] = records.value_size < 0
                else:
                    columns["timed_hashes"] = add_timestamps(hashes, timestamps_ms)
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
        if not (_find_unfetched(self.log) or any(task.fetch_payloads for task in self.log.tasks)):
            if has_shrunk:
                raise UnreadableLog(f"the files of {self.log} changed while they were read")
        elif has_shrunk and not self.is_compacted:
            return hashed.drop_before(extent.whole_from)
        elif self.log.has_retention and (extent.first_offset or 0) > hashed.start_offset:
            return hashed.drop_before(extent.first_offset or 0)
        return hashed


def read_later_keys(log: HashedLog, hasher: RecordHasher) -> Hashes | None:
    """Returns the keys that were written after the end of a log was fixed. Only a running cluster can tell."""
    if log.log.live is None:
        return None
    batches = (
        (index, chunk.batch_bytes(index))
        for chunk in log.log.live.read_to_end(log.end_offset)
        for index in np.flatnonzero(~chunk.arrays.is_control).tolist()
    )
    return Hashes(spill(map(hasher.hash_keys, locate_records(batches)), np.uint64))


def _find_unfetched(log: MirrorLog) -> range:
    """Returns the offsets that `MirrorLog.extend_back` has added."""
    return range(log.copied_from, log.tasks[0].base_offset if log.tasks else 0)


def _read_unfetched(log: MirrorLog) -> Iterator[Chunk]:
    if log.live and (offsets := _find_unfetched(log)):
        yield from log.live.read(offsets)


def _read_headers(log: MirrorLog) -> Iterator[tuple[int, BatchArrays]]:
    """Yields the batches, each time after the name of their segment."""
    yield from ((0, chunk.arrays) for chunk in _read_unfetched(log))
    for task in log.tasks:
        try:
            with open_input(task.path) as file:
                for piece in scan_part(task, file):
                    if not isinstance(piece, Chunk):
                        raise UnreadableLog(
                            f"{task.name} cannot be read at byte {piece.position}: {piece.detail}"
                        )
                    yield task.base_offset, piece.arrays
        except OSError as error:
            raise UnreadableLog(f"{task.name} cannot be read: {error.strerror or error}") from None


def _index_transactions(rows: Sequence[tuple[int, int, int]]) -> Uncommitted:
    columns = np.array(rows, np.int64).reshape(-1, 3).T
    return Uncommitted(pa.table(list(columns), ["producer_id", "first_offset", "last_offset"]))
