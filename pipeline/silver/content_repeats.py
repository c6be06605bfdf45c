"""Makes `silver.content_repeat` for `deep: true`: finds contents that occur twice in a partition.

This takes a second pass over the log files. Only keyed hashes leave the reader, and they are stored in no table.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from itertools import groupby
from operator import itemgetter
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql.pandas.types import from_arrow_schema

from pipeline.ingest.tasks import Task, balance_tasks
from pipeline.replay.columns import NONE, group_row_numbers
from pipeline.replay.producer import repeats
from pipeline.replay.producer.repeats import Written
from pipeline.silver import arrow_shuffle
from pipeline.silver.arrow_shuffle import Job, Pack, Routed, Source
from pipeline.silver.record_reader import batch_rows, list_record_tasks, make_hash_key, read_chunks
from pipeline.silver.run import Run, count_tasks
from pipeline.storage import stored, tables
from pipeline.storage.arrow import build_arrow_schema, parse_ddl, to_arrow
from pipeline.storage.arrow_arrays import to_longs
from pipeline.wire.arrays import Array, Chunk
from pipeline.wire.batch import CONTROL_COMMIT
from pipeline.wire.content import hash_contents
from pipeline.wire.errors import WireError
from schemas import silver

ORDER = ("replica_id", "digest", "offset")
"""The order in which `compare_hashes` needs its rows."""
_HASHES = pa.schema(
    {"replica_id": pa.int64(), "digest": pa.binary()} | dict.fromkeys(Written._fields, pa.int64())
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


def write_repeats(run: Run) -> None:
    """Writes the table."""
    if not run.config.deep or not (job := plan_hashing(run)).shares:
        stored.replace_rows([], silver.CONTENT_REPEAT, run.output, run.run_id)
        return
    packs, hash_shares = arrow_shuffle.shuffle(run, job)
    hashes = packs.mapInArrow(hash_shares, from_arrow_schema(_HASHES))
    ordered = hashes.repartition("replica_id", "digest").sortWithinPartitions(*ORDER)
    tables.replace(ordered, silver.CONTENT_REPEAT, run.output, run.run_id, compare_hashes)


def plan_hashing(run: Run) -> Job:
    """Sends the committed transactions of each replica to the tasks that read its files."""
    tasks, starts = list_record_tasks(
        run.plan, run.facts, run.ingested.keep_from, run.ingested.whole
    )
    groups = balance_tasks(tasks, count_tasks(run))
    routes = to_arrow(
        list({(task.replica_id, number) for number, group in enumerate(groups) for task in group}),
        parse_ddl("replica_id bigint, share bigint"),
    )

    def route(commits: pa.Table) -> Routed:
        commits = commits.join(routes, "replica_id", join_type="inner")
        return Routed(commits, commits["share"].to_numpy())

    columns = ("replica_id", *CommittedTransactions._fields)
    return Job(
        [Source(silver.PARTITION_TXN, columns, route, {"marker_type": [CONTROL_COMMIT]})],
        [[(task, starts[task.segment_id]) for task in group] for group in groups],
        partial(_hash_share, make_hash_key()),
    )


def index_committed(partition_txns: pa.Table) -> dict[int, CommittedTransactions]:
    """Groups committed partition transactions by replica id."""
    rows = partition_txns.sort_by([("producer_id", "ascending"), ("marker_offset", "ascending")])
    replica_ids = rows["replica_id"].to_numpy()
    columns = [to_longs(rows[name], NONE) for name in CommittedTransactions._fields]
    return {
        int(replica_ids[group[0]]): CommittedTransactions(*(column[group] for column in columns))
        for group in group_row_numbers(replica_ids)
    }


def _hash_share(
    key: bytes, files: Sequence[tuple[Task, int]], packs: Iterator[Pack]
) -> Iterator[pa.RecordBatch]:
    """Hashes the committed records of some files, each from the first offset that counts."""
    commits = [pack.rows for pack in packs]
    committed = index_committed(pa.concat_tables(commits)) if commits else {}
    for task, start in files:
        records = repeats.add_step_records(
            hashed
            for chunk in read_chunks(task)
            for hashed in _hash_chunk(chunk, start, key, committed.get(task.replica_id))
        )
        rows = ((task.replica_id, digest, *record) for digest, record in records)
        yield from batch_rows(rows, _HASHES)


def _hash_chunk(
    chunk: Chunk, start: int, key: bytes, committed: CommittedTransactions | None
) -> Iterator[tuple[bytes, Written]]:
    headers = chunk.arrays
    wanted = (
        ~headers.is_control
        & (headers.magic == 2)
        & (headers.records_count > 0)
        & (headers.base_offset >= start)
    )
    for index in np.flatnonzero(wanted).tolist():
        base, producer_id = int(headers.base_offset[index]), int(headers.producer_id[index])
        if headers.is_transactional[index] and (
            committed is None or not committed.holds(producer_id, base)
        ):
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
                    Written(base, record.offset, *producer, record.create_ms, record_sequence),
                )
        except WireError:
            continue  # The first pass reports damage.


def compare_hashes(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    """Turns sorted hashes into rows of the table."""
    hashes = (row for batch in batches for row in _find_candidates(batch))
    rows = (
        (replica_id, pair.label, pair.counts, pair.content, *pair.earlier, *pair.later)
        for (replica_id, digest), equal in groupby(hashes, key=itemgetter(0, 1))
        for pair in repeats.find_repeats(digest, (Written(*row[2:]) for row in equal))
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
