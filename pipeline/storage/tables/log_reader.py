"""Finds the rows of each replica in bronze, and lets a task read them in the order of their offsets.

Kafka has already partitioned and sorted its logs, and ingest keeps that order. So Spark does not shuffle the rows. It
shuffles only their places, one for each replica in each row group of Parquet. The result does not depend on the stored
order, which a user's `OPTIMIZE` may change; only the speed does.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import copy
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from pipeline.replay.columns import HIGH, group_row_numbers
from pipeline.storage import data_files
from pipeline.storage.arrow import parse_ddl, to_arrow
from pipeline.storage.commits import DataFile
from pipeline.storage.tables.packed import PackedList
from pipeline.storage.tables.scan import Scan
from pipeline.storage.tables.search import Search, may_hold

OFFSET = "base_offset"
PLACES = "replica_id bigint, first_offset bigint, file_number int, row_group int"
"""A row group that holds rows of a replica. None of these rows has an offset below `first_offset`."""
READER_COLUMNS = ("replica_id", "segment_id", OFFSET)
"""The columns that `LogReader` itself needs."""

STEP_ROWS = 1 << 17
_STEP_BYTES = 32 << 20
"""A replay gets about so many rows at a time. The bytes matter where records list thousands of partitions."""


class BronzeFile(NamedTuple):
    """A file of a bronze table, and the search that gives the wanted columns and rows of it."""

    file: DataFile
    search: Search


def find_places(
    replica_ids: Sequence[int],
    files: Iterable[tuple[int, DataFile]],
    from_offsets: Mapping[int, int] | None = None,
) -> Iterator[pa.RecordBatch]:
    """Yields the `PLACES` of some replicas, whose ids are sorted, in some numbered files.

    `from_offsets` has an offset for each of these replicas. Then it leaves out the row groups of `bronze.batch` whose
    batches all end before that offset.
    """
    by_number = dict(files)
    lowest_offset = min(from_offsets.values()) if from_offsets else 0
    for number, file in zip(by_number, data_files.read_ahead(by_number.values()), strict=True):
        with data_files.open_file(file) as source:
            places = []
            for group in range(source.num_row_groups):
                last_offset = _find_last_offset(source, group) if from_offsets else HIGH
                if last_offset >= lowest_offset:
                    places += [
                        (replica_id, first_offset, number, group)
                        for replica_id, first_offset in _find_first_offsets(
                            source, group, replica_ids
                        )
                        if not from_offsets or last_offset >= from_offsets[replica_id]
                    ]
        yield from to_arrow(places, parse_ddl(PLACES)).to_batches()


def read_earlier_batches(scan: Scan, offsets: Mapping[int, int]) -> Iterator[tuple[int, pa.Table]]:
    """Takes an offset for each of some replicas, and yields the batches that earlier nights stored, with the replica.

    The batches of a replica come in their order. The first one holds the offset, or precedes it.
    """
    for part in scan.parts:
        new_ids = {
            log.replica_id: replica_id
            for replica_id, offset in offsets.items()
            if (log := part.logs.get(replica_id)) and log.end_offset > offset
        }
        old_ids = sorted(new_ids)
        files = [file for file in part.files if old_ids and may_hold(old_ids, *file.replica_bounds)]
        from_offsets = {old_id: offsets[new_id] for old_id, new_id in new_ids.items()}
        found = list(find_places(old_ids, enumerate(files), from_offsets))
        places = pa.Table.from_batches(found, parse_ddl(PLACES))
        reader = LogReader([BronzeFile(file, scan.search) for file in files], {})
        for old_id, own in _split_by_replica(places).items() if len(places) else ():
            yield from ((new_ids[old_id], rows) for rows in reader.read(old_id, own))


def _find_first_offsets(
    source: pq.ParquetFile, group: int, replica_ids: Sequence[int]
) -> list[tuple[int, int]]:
    """Most row groups hold a single replica, or none that is wanted. Their statistics then give the answer."""
    ids, offsets = (_get_bounds(source, group, name) for name in ("replica_id", OFFSET))
    if ids and offsets:
        if not may_hold(replica_ids, *ids):
            return []
        if ids[0] == ids[1]:
            return [(ids[0], offsets[0])]
    rows = source.read_row_group(group, ["replica_id", OFFSET], use_threads=False)
    first = rows.group_by("replica_id", use_threads=False).aggregate([(OFFSET, "min")])
    pairs = zip(first["replica_id"].to_pylist(), first[f"{OFFSET}_min"].to_pylist())
    return [(key, offset) for key, offset in pairs if may_hold(replica_ids, key, key)]


def _find_last_offset(source: pq.ParquetFile, group: int) -> int:
    """Returns an offset after which no batch of a row group ends."""
    bounds = _get_bounds(source, group, "last_offset")
    return HIGH if bounds is None else bounds[1]


def _get_bounds(source: pq.ParquetFile, group: int, name: str) -> tuple[int, int] | None:
    index = [column.path for column in source.schema].index(name)
    statistics = source.metadata.row_group(group).column(index).statistics
    return (statistics.min, statistics.max) if statistics and statistics.has_min_max else None


class LogReader:
    """Reads the replicas of one task, one after the other.

    Args:
        files: The files that the places refer to by number.
        keep_from: The first offset that counts, for each segment that overlaps the one before it.
    """

    def __init__(self, files: Sequence[BronzeFile], keep_from: Mapping[int, int]) -> None:
        self._files = PackedList([source.file for source in files])
        self._searches = [source.search for source in files]
        self._keep_from = keep_from
        self._footers: dict[int, pq.FileMetaData] = {}
        self._last_read: dict[Search, tuple[tuple[int, int], dict[int, pa.Table]]] = {}

    def copy(self) -> LogReader:
        """Returns a reader of the same files that has read nothing yet."""
        reader = copy(self)
        reader._last_read = {}
        return reader

    def read(self, replica_id: int, places: pa.Table) -> Iterator[pa.Table]:
        """Yields the rows of a replica in the order of their offsets. A column that a table lacks is null."""
        columns = (places[name].to_pylist() for name in parse_ddl(PLACES).names[1:])
        pieces = (
            (first_offset, drop_overlaps(rows, self._keep_from))
            for first_offset, *place in sorted(zip(*columns))
            if (rows := self._read_row_group(*place).get(replica_id))
        )
        return join_into_steps(merge_by_offset(pieces))

    def _read_row_group(self, number: int, group: int) -> dict[int, pa.Table]:
        """Returns the rows by replica. Small replicas share a row group, so the last one of each table is kept."""
        file = self._files[number]
        search = self._searches[number]
        if search not in self._last_read or self._last_read[search][0] != (number, group):
            with data_files.open_file(file, self._footers.get(number)) as source:
                self._footers = {number: source.metadata}
                pieces = list(search.read_row_group(file, source, group))
            by_replica = _split_by_replica(pa.concat_tables(pieces)) if pieces else {}
            self._last_read[search] = (number, group), by_replica
        return self._last_read[search][1]


def _split_by_replica(rows: pa.Table) -> dict[int, pa.Table]:
    ids = rows["replica_id"].to_numpy()
    if ids.min() == ids.max():
        return {int(ids[0]): rows}
    return {
        int(ids[own[0]]): rows.slice(own[0], len(own))
        if own[-1] - own[0] < len(own)
        else rows.take(own)
        for own in group_row_numbers(ids)
    }


def drop_overlaps(rows: pa.Table, keep_from: Mapping[int, int]) -> pa.Table:
    """Drops the offsets that an earlier segment of the replica holds already."""
    for segment_id in rows["segment_id"].unique().to_pylist() if keep_from else ():
        if segment_id in keep_from:
            is_other = pc.not_equal(rows["segment_id"], segment_id)
            is_new = pc.greater_equal(rows[OFFSET], keep_from[segment_id])
            rows = rows.filter(pc.or_(is_other, is_new))
    return rows


def merge_by_offset(pieces: Iterable[tuple[int, pa.Table]]) -> Iterator[pa.Table]:
    """Yields rows in the order of their offsets, and holds only the pieces whose offsets overlap.

    Args:
        pieces: Rows in any order, each with a lower bound of their offsets. The bounds ascend.
    """
    waiting: list[pa.Table] = []
    for first_offset, piece in pieces:
        ends = [int(rows[OFFSET].to_numpy().searchsorted(first_offset)) for rows in waiting]
        if ready := [rows.slice(0, end) for rows, end in zip(waiting, ends) if end]:
            yield _sort(ready)
        waiting = [rows.slice(end) for rows, end in zip(waiting, ends) if end < len(rows)]
        if len(piece):
            waiting.append(_sort([piece]))
    if waiting:
        yield _sort(waiting)


def _sort(pieces: list[pa.Table]) -> pa.Table:
    rows = _concatenate(pieces)
    offsets = rows[OFFSET].to_numpy()
    is_sorted = (offsets[1:] >= offsets[:-1]).all()
    return rows if is_sorted else rows.take(np.argsort(offsets, kind="stable"))


def join_into_steps(pieces: Iterable[pa.Table]) -> Iterator[pa.Table]:
    """Joins small pieces and cuts large ones, so that a replay takes few steps and little memory."""
    step: list[pa.Table] = []
    row_count = size_bytes = 0
    for piece in pieces:
        # This includes the whole buffers of a slice. `nbytes` would take longer than a small log's replay.
        piece_bytes = max(piece.get_total_buffer_size(), 1)
        size = max(min(STEP_ROWS, len(piece) * _STEP_BYTES // piece_bytes), 1)
        for start in range(0, len(piece), size):
            rows = piece.slice(start, size)
            if step and (row_count + len(rows) > STEP_ROWS or size_bytes > _STEP_BYTES // 2):
                yield _concatenate(step)
                step = []
                row_count = size_bytes = 0
            step.append(rows)
            row_count += len(rows)
            size_bytes += piece_bytes * len(rows) // len(piece)
    if step:
        yield _concatenate(step)


def _concatenate(pieces: list[pa.Table]) -> pa.Table:
    return pieces[0] if len(pieces) == 1 else pa.concat_tables(pieces, promote_options="default")
