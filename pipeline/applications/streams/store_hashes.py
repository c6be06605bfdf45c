"""Reads changelogs and stores in tasks, as streams. Only keyed hashes of their keys and values leave this module."""

from bisect import bisect_right
from collections.abc import Callable, Iterator
from enum import IntEnum
from hashlib import blake2b
from typing import Any, NamedTuple

import pyarrow as pa

from pipeline.bronze.ingest.shares import unpickle_share
from pipeline.bronze.ingest.tasks import Task
from pipeline.bronze.inputs import rocksdb
from pipeline.silver.record_reader import batch_rows, read_chunks
from pipeline.storage.arrow import parse_ddl
from pipeline.wire.errors import WireError
from pipeline.wire.record import decode_records
from schemas.streams import StoreStatus

HASHES = (
    "source bigint, kind int, key binary, value binary, offset bigint, time_ms bigint, producer_id bigint, "
    "abort_offset bigint, record_count bigint, failure string, is_timestamped boolean"
)
"""`source` is the replica of a record, or the number of a store. A null `value` is a tombstone."""


class HashKind(IntEnum):
    """What a row of hashes stands for. After each file and each store follows a row that says how the reading went."""

    COMMITTED = 0
    ABORTED = 1
    UNDECIDED = 2
    END_OF_FILE = 3
    STORED = 4
    END_OF_STORE = 5


class _Hashes(NamedTuple):
    source: int
    kind: int
    key: bytes | None = None
    value: bytes | None = None
    offset: int | None = None
    time_ms: int | None = None
    producer_id: int | None = None
    abort_offset: int | None = None
    record_count: int | None = None
    failure: str | None = None
    is_timestamped: bool | None = None


class ChangelogFile(NamedTuple):
    """A part of a changelog. Only the records from `start_offset` to before `end_offset` count."""

    task: Task
    start_offset: int
    end_offset: int


class StoreFiles(NamedTuple):
    number: int
    path: str
    version: str


def hash_sources(hash_key: bytes, batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    """Yields `HASHES`. Each row has some pickled files or stores, and the transactions that were not committed."""

    def digest(content: bytes) -> bytes:
        return blake2b(content, digest_size=16, key=hash_key).digest()

    for row in (row for batch in batches for row in batch.to_pylist()):
        uncommitted = sorted(tuple(txn.values()) for txn in row["uncommitted"] or ())
        for source in unpickle_share(row["packed"]):
            hashes = (
                _hash_store(source, digest)
                if isinstance(source, StoreFiles)
                else _hash_file(source, uncommitted, digest)
            )
            yield from batch_rows(hashes, parse_ddl(HASHES))


def _hash_store(store: StoreFiles, digest: Callable[[bytes], bytes]) -> Iterator[_Hashes]:
    end = _Hashes(store.number, HashKind.END_OF_STORE)
    try:
        if rocksdb.compute_version(store.path) != store.version:
            raise rocksdb.StoreError(StoreStatus.CHANGED)
        with rocksdb.open_copy(store.path) as database:
            for key, value in database.read_entries():
                yield _Hashes(store.number, HashKind.STORED, digest(key), digest(value))
    except rocksdb.StoreError as error:
        yield end._replace(failure=error.status.value)
    else:
        yield end._replace(is_timestamped=rocksdb.TIMESTAMPED in database.families)


def _hash_file(
    file: ChangelogFile, uncommitted: list[tuple[Any, ...]], digest: Callable[[bytes], bytes]
) -> Iterator[_Hashes]:
    """`uncommitted` holds the producer id, first offset, last offset and marker type of transactions, sorted."""
    replica_id = file.task.replica_id
    record_count = 0
    for chunk in read_chunks(file.task):
        headers = chunk.arrays
        for index, base_offset in enumerate(headers.base_offset.tolist()):
            if base_offset >= file.end_offset:
                break
            is_wanted = headers.last_offset[index] >= file.start_offset
            try:
                has_records = is_wanted and not headers.is_control[index]
                records = decode_records(chunk.batch_bytes(index)) if has_records else []
            except WireError:
                continue  # The batch is not counted, so the changelog is reported as incomplete.
            record_count += int(headers.records_count[index])
            producer_id = int(headers.producer_id[index])
            kind = HashKind.COMMITTED
            abort_offset = None
            at = bisect_right(uncommitted, (producer_id, base_offset), key=lambda txn: txn[:2])
            if at and headers.is_transactional[index]:
                owner, first_offset, last_offset, marker_type = uncommitted[at - 1]
                if owner == producer_id and base_offset <= last_offset:
                    kind = HashKind.UNDECIDED if marker_type is None else HashKind.ABORTED
                    abort_offset = first_offset
            for offset, time_ms, key, value in records:
                if key is not None and offset >= file.start_offset:
                    hashes = digest(key), None if value is None else digest(value)
                    yield _Hashes(
                        replica_id, kind, *hashes, offset, time_ms, producer_id, abort_offset
                    )
    yield _Hashes(replica_id, HashKind.END_OF_FILE, record_count=record_count)
