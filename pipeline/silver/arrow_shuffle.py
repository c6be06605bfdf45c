"""Shuffles rows from Parquet files to Python tasks as packs, each a serialised Arrow table.

The JVM only has to bring the rows together. It would decode, hash, sort and encode single rows one by one, whereas a
million packed rows are a few hundred binaries.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from operator import itemgetter
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame
from pyspark.sql import functions as F
from pyspark.sql.pandas.types import from_arrow_schema

from pipeline.coverage.replica_facts import ReplicaFacts
from pipeline.ingest.shares import (
    count_cores,
    pack_shares,
    pickle_as_rows,
    send_to_shares,
    unpack_shares,
    unpickle_share,
)
from pipeline.replay.columns import Longs, group_row_numbers
from pipeline.silver.run import Run
from pipeline.storage import stored
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.parquet import Function
from pipeline.storage.search import Search
from pipeline.storage.workers import balance
from schemas.table import Table

SHARE_ROWS = 200_000
"""Rows for a task that holds its whole share in memory; some tens of megabytes."""
STEP_ROWS = 1 << 15
"""Rows that a task replays together."""
_ORDER = ("share", "place", "first_offset")
_PACKED = pa.schema(
    zip((*_ORDER, "packed"), (pa.int32(), pa.int64(), pa.int64(), pa.binary()), strict=True)
)


class Routed(NamedTuple):
    """Rows and where they go. Each other field has one value for each row, or one for all.

    Attributes:
        rows: The rows.
        share: The number of the share.
        place: The packs of a share arrive in the order of their places.
        offset: The packs of a place arrive in the order of their lowest offsets.
        segment_id: Rows of different segments are packed apart, so that packs rarely overlap.
    """

    rows: pa.Table
    share: Longs
    place: Longs | int = 0
    offset: Longs | int = 0
    segment_id: Longs | int = 0


class Source(NamedTuple):
    """Columns of a table, the function that routes each piece of them, and a filter as in `stored.read_pieces`."""

    table: Table
    columns: Sequence[str]
    route: Callable[[pa.Table], Routed]
    only: Mapping[str, Collection[Any]] | None = None


class Pack(NamedTuple):
    """Rows that travel together."""

    place: int
    first_offset: int
    rows: pa.Table


class Job(NamedTuple):
    """A shuffle and the work that follows it.

    Attributes:
        sources: What to read. Every reading task gets them with their routing tables.
        shares: For each task, the data that only it needs. Each travels as a row. The first task starts first.
        function: Makes the output of a share from its data and its packs.
    """

    sources: Sequence[Source]
    shares: Sequence[Any]
    function: Callable[[Any, Iterator[Pack]], Iterator[pa.RecordBatch]]


def shuffle(run: Run, job: Job) -> tuple[DataFrame, Function]:
    """Returns the shuffled packs of a job, and the function for `mapInArrow` that makes its output from them."""
    sources, function = job.sources, job.function  # A closure over the job would carry all shares.

    def pack_files(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        for share in unpack_shares(batches):
            for number, file in share:
                source = sources[number]
                schema = build_arrow_schema(stored.get_physical_table(source.table))
                for piece in Search(schema, source.columns, source.only).read([file]):
                    yield _serialise(split_into_packs(source.route(piece)))

    def run_shares(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        for _, rows in groupby(_iterate_rows(batches), itemgetter(0)):
            yield from function(*_deserialise(rows))

    return _send_packs(run, job, pack_files), run_shares


def _send_packs(run: Run, job: Job, pack_files: Function) -> DataFrame:
    files = [
        (number, file)
        for number, source in enumerate(job.sources)
        for file in stored.list_files(source.table, run.output, run.run_id)
    ]
    row_counts = [file.row_count for _, file in files]
    reader_count = max(count_cores(run.spark), sum(row_counts) // stored.SHARE_ROWS)
    readers = pack_shares(run.spark, balance(files, row_counts, reader_count) or [[]])
    # The row with a share's own data has no place, so it arrives before the packs.
    rows = readers.mapInArrow(pack_files, from_arrow_schema(_PACKED)).unionByName(
        pickle_as_rows(run.spark, job.shares), allowMissingColumns=True
    )
    rows = send_to_shares(rows, len(job.shares))
    return rows.sortWithinPartitions(*map(F.asc_nulls_first, _ORDER))


def split_into_packs(routed: Routed) -> Iterator[tuple[int, Pack]]:
    """Yields the packs of routed rows, each with the number of its share."""
    share, place, offset, segment_id = np.broadcast_arrays(*routed[1:])
    for numbers, rows in split_by_arrays(routed.rows, share, place, segment_id):
        yield int(share[numbers[0]]), Pack(int(place[numbers[0]]), int(offset[numbers].min()), rows)


def split_by_arrays(rows: pa.Table, *keys: Longs) -> Iterator[tuple[Longs, pa.Table]]:
    """Yields the row numbers and the rows of each distinct key. The rows need not be sorted."""
    groups = group_row_numbers(*keys)
    if len(groups) > 1:
        rows = rows.take(np.concatenate(groups))
    start = 0
    for numbers in groups:
        yield numbers, rows.slice(start, len(numbers))
        start += len(numbers)


def _serialise(packs: Iterable[tuple[int, Pack]]) -> pa.RecordBatch:
    rows = []
    for share, pack in packs:
        sink = pa.BufferOutputStream()
        with pa.ipc.new_stream(sink, pack.rows.schema) as writer:
            writer.write_table(pack.rows)
        rows.append(pack._asdict() | {"share": share, "packed": bytes(sink.getvalue())})
    return pa.RecordBatch.from_pylist(rows, _PACKED)


def _deserialise(rows: Iterator[tuple[Any, ...]]) -> tuple[Any, Iterator[Pack]]:
    *_, pickled = next(rows)
    return unpickle_share(pickled), (
        Pack(place, first_offset, pa.ipc.open_stream(packed).read_all())
        for _, place, first_offset, packed in rows
    )


def _iterate_rows(batches: Iterator[pa.RecordBatch]) -> Iterator[tuple[Any, ...]]:
    for batch in batches:
        buffers = (packed.as_buffer() for packed in batch["packed"])
        yield from zip(*(batch[name].to_pylist() for name in _ORDER), buffers, strict=True)


def merge_packs(packs: Iterable[Pack]) -> Iterator[pa.Table]:
    """Yields the rows of one place in the order of `base_offset`, holding only a few packs at a time."""
    pending: list[pa.Table] = []
    new_row_count = 0
    for pack in packs:
        if new_row_count >= STEP_ROWS:
            # A pack may hold two ranges of a log, with those of other packs between them.
            rows = _sort_by_offset(pending)
            end = int(np.searchsorted(rows["base_offset"].to_numpy(), pack.first_offset))
            yield rows.slice(0, end)
            pending, new_row_count = [rows.slice(end)], 0
        pending.append(pack.rows)
        new_row_count += len(pack.rows)
    if pending:
        yield _sort_by_offset(pending)


def _sort_by_offset(pieces: Sequence[pa.Table]) -> pa.Table:
    rows = pa.concat_tables(pieces)
    is_sorted = (np.diff(rows["base_offset"].to_numpy()) > 0).all()
    return rows if is_sorted else rows.sort_by("base_offset")


def route_by_replica(
    table: Table,
    columns: Sequence[str],
    shares: Sequence[Sequence[ReplicaFacts]],
    keep_from: Mapping[int, int],
    prepare: Callable[[pa.Table], pa.Table],
) -> Source:
    """Makes a source of the bronze rows of some replicas. A row's place is the position of its replica in its share.

    Overlaps are dropped by `keep_from`. Then `prepare` filters or converts the rows, keeping ids and `base_offset`.
    """
    routes = [
        (replica.replica_id, number, place)
        for number, share in enumerate(shares)
        for place, replica in enumerate(share)
    ]
    replica_ids, share_numbers, places = np.array(sorted(routes), np.int64).reshape(-1, 3).T.copy()

    def route(rows: pa.Table) -> Routed:
        rows = prepare(drop_overlaps(rows, keep_from))
        index = np.searchsorted(replica_ids, rows["replica_id"].to_numpy())
        return Routed(
            rows.drop_columns(["replica_id", "segment_id"]),
            share_numbers[index],
            places[index],
            rows["base_offset"].to_numpy(),
            rows["segment_id"].to_numpy(),
        )

    only = {"replica_id": replica_ids.tolist()}
    return Source(table, ("segment_id", "replica_id", *columns), route, only)


def drop_overlaps(rows: pa.Table, keep_from: Mapping[int, int]) -> pa.Table:
    """Drops offsets that a preceding segment of the replica holds already.

    Args:
        rows: With `segment_id` and `base_offset`.
        keep_from: Segment id -> first offset that counts, where it overlaps the segment before it.
    """
    if not keep_from:
        return rows
    index = pc.index_in(rows["segment_id"], pa.array(list(keep_from), pa.int64()))
    first_offsets = pa.array(list(keep_from.values()), pa.int64()).take(index)
    return rows.filter(pc.greater_equal(rows["base_offset"], first_offsets).fill_null(True))


def count_shares(row_count: int, at_least: int) -> int:
    """Returns the number of tasks for so many rows, if each task holds its whole share."""
    return max(at_least, -(-row_count // SHARE_ROWS))


def hash_to_shares(keys: pa.ChunkedArray, share_count: int) -> Longs:
    """Returns a share for each text. Equal texts get the same share in every process."""
    texts, numbers = encode_keys(keys)
    shares = [zlib.crc32(text.encode()) % share_count for text in texts]
    return np.asarray(shares, np.int64)[numbers]


def encode_keys(keys: pa.ChunkedArray) -> tuple[list[str], Longs]:
    """Returns the distinct texts, and for each row the index of its text. Null counts as the empty text."""
    column = keys.combine_chunks().fill_null("").dictionary_encode()
    return column.dictionary.to_pylist(), column.indices.to_numpy().astype(np.int64)
