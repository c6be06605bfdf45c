"""Makes `silver.content_repeat` for `deep: true`: finds contents that occur twice in a partition.

This takes a second pass over the log files. Only keyed hashes leave the reader, and they are stored in no table.

1. `divide_files` gives each task a share of the files, which travels as in the ingest (`bronze/ingest/shares.py`).
2. `hash_files` hashes the committed records of a share. Like a replay, the task reads the rows of its replicas itself.
3. Spark sorts the hashes, and `compare_hashes` pairs the equal ones by the rule in `replay/producer/repeats.py`.

Tests: `tests/silver/test_contents.py`, `tests/silver/test_contents_of_runs.py`, `tests/silver/test_stateful.py`.
"""

from collections.abc import Iterator
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.bronze.ingest.shares import count_cores, unpack_shares
from pipeline.bronze.ingest.tasks import Task, balance_tasks
from pipeline.replay.columns import UNSET
from pipeline.replay.producer import repeats
from pipeline.replay.producer.repeats import WrittenRecord
from pipeline.silver.record_reader import batch_rows, list_record_tasks, read_chunks, share_rate
from pipeline.silver.run import ActiveRun
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.arrow_arrays import to_longs
from pipeline.storage.tables.scan import Scan, read_sources
from pipeline.wire.arrays import Array, Chunk
from pipeline.wire.batch import CONTROL_COMMIT
from pipeline.wire.content import hash_contents
from pipeline.wire.errors import WireError
from schemas import silver

_TASKS_PER_CORE = 3
ORDER = ("replica_id", "digest", "offset")
"""The order in which `compare_hashes` needs its rows."""
HASHES = pa.schema(
    {"replica_id": pa.int64(), "digest": pa.binary()}
    | dict.fromkeys(WrittenRecord._fields, pa.int64())
)
_PAIRS = build_arrow_schema(silver.CONTENT_REPEAT)


class CommittedTransactions(NamedTuple):
    """The committed partition transactions of one replica, sorted by producer id and marker offset."""

    producer_id: Array
    marker_offset: Array
    first_offset: Array

    def holds(self, producer_id: int, offset: int) -> bool:
        """Whether a transactional batch at this offset was committed."""
        low, high = np.searchsorted(self.producer_id, [producer_id, producer_id + 1])
        at = low + int(np.searchsorted(self.marker_offset[low:high], offset))
        # A marker that ended no records committed none: the record belongs to an earlier, aborted transaction.
        return bool(at < high and 0 <= self.first_offset[at] <= offset)


TXN_COLUMNS = ("marker_type", "unknown_below_offset", *CommittedTransactions._fields)
"""The columns of `silver.partition_txn` that `hash_files` needs."""


class LogFile(NamedTuple):
    """A log file or a part of one, and the first offset in it that counts."""

    task: Task
    start_offset: int


def divide_files(run: ActiveRun) -> list[list[LogFile]]:
    """Takes a run, and returns the log files that each task reads. Those of one replica are next to each other."""
    tasks, start_offsets = list_record_tasks(run.to_facts(), run.replicas, run.ingested.whole)
    cores = count_cores(run.spark)
    shares = []
    for share in share_rate(balance_tasks(tasks, cores * _TASKS_PER_CORE), run.config, cores):
        by_replica = sorted(share, key=attrgetter("replica_id"))
        shares.append([LogFile(task, start_offsets[task.segment_id]) for task in by_replica])
    return shares


def hash_files(
    key: bytes, partition_txn: Scan, shares: Iterator[pa.RecordBatch]
) -> Iterator[pa.RecordBatch]:
    """Takes the packed shares of `divide_files`, and yields the `HASHES` of their committed records."""
    for share in unpack_shares(shares):
        for replica_id, files in groupby(share, key=attrgetter("task.replica_id")):
            committed = _read_commits(partition_txn, replica_id)
            for file in files:
                records = repeats.add_step_records(_hash_file(file, key, committed))
                hashes = ((replica_id, digest, *record) for digest, record in records)
                yield from batch_rows(hashes, HASHES)


def _read_commits(partition_txn: Scan, replica_id: int) -> CommittedTransactions:
    """Reads the committed transactions of one replica. Only files and row groups that can hold it are opened."""
    is_commit = pc.field("marker_type") == CONTROL_COMMIT
    scan = partition_txn.replace_conditions({"replica_id": [replica_id]}, is_commit)
    rows = pa.concat_tables([scan.search.schema.empty_table(), *read_sources(scan.list_sources())])
    rows = rows.sort_by([("producer_id", "ascending"), ("marker_offset", "ascending")])
    first_offsets = to_longs(rows["first_offset"], UNSET)
    known_from = np.maximum(first_offsets, to_longs(rows["unknown_below_offset"], 0))
    return CommittedTransactions(
        producer_id=to_longs(rows["producer_id"], UNSET),
        marker_offset=to_longs(rows["marker_offset"], UNSET),
        first_offset=np.where(first_offsets == UNSET, UNSET, known_from),
    )


def _hash_file(
    file: LogFile, key: bytes, committed: CommittedTransactions
) -> Iterator[tuple[bytes, WrittenRecord]]:
    for chunk in read_chunks(file.task):
        yield from _hash_chunk(chunk, file.start_offset, key, committed)


def _hash_chunk(
    chunk: Chunk, start: int, key: bytes, committed: CommittedTransactions
) -> Iterator[tuple[bytes, WrittenRecord]]:
    headers = chunk.arrays
    wanted = (
        ~headers.is_control
        & (headers.magic == 2)
        & (headers.records_count > 0)
        & (headers.base_offset >= start)
    )
    for index in np.flatnonzero(wanted).tolist():
        base = int(headers.base_offset[index])
        producer_id = int(headers.producer_id[index])
        if headers.is_transactional[index] and not committed.holds(producer_id, base):
            continue
        producer = (
            producer_id,
            int(headers.producer_epoch[index]),
            int(headers.is_transactional[index]),
        )
        sequence = int(headers.base_sequence[index])
        try:
            for record in hash_contents(chunk.batch_bytes(index), key):
                record_sequence = sequence if sequence < 0 else sequence + record.offset - base
                yield (
                    record.digest,
                    WrittenRecord(
                        base, record.offset, *producer, record.create_ms, record_sequence
                    ),
                )
        except WireError:
            continue  # The first pass reports damage.


def compare_hashes(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    """Turns sorted hashes into rows of the table."""
    hashes = (row for batch in batches for row in _find_candidates(batch))
    rows = (
        (replica_id, pair.label, pair.counts, pair.content, *pair.earlier, *pair.later)
        for (replica_id, digest), equal in groupby(hashes, key=itemgetter(0, 1))
        for pair in repeats.find_repeats(digest, (WrittenRecord(*row[2:]) for row in equal))
    )
    yield from batch_rows(rows, _PAIRS)


def _find_candidates(batch: pa.RecordBatch) -> Iterator[tuple[Any, ...]]:
    """Returns rows with the digest of a neighbour, and the first and last row, whose neighbours are not known."""
    if not batch.num_rows:
        return iter(())
    digest = batch.column("digest")
    same = pc.equal(digest.slice(1), digest.slice(0, batch.num_rows - 1)).to_numpy(
        zero_copy_only=False
    )
    edge = np.array([True])
    keep = np.concatenate((edge, same)) | np.concatenate((same, edge))
    columns = batch.filter(pa.array(keep)).columns
    return zip(*(column.to_pylist() for column in columns), strict=True)
