"""Hashes the keys, values and headers of users' records. Only these hashes leave the decoder.

The hash is BLAKE2b with a key that is made for one run and never stored. So nobody can test likely contents against a
hash, and the hashes of two runs cannot be compared. A batch must have message format 2 and the right checksum. If its
records cannot be read, the functions raise `WireError`.
"""

from collections.abc import Iterator
from hashlib import blake2b
from typing import NamedTuple

from pipeline.wire.batch import TIMESTAMP_TYPE_MASK
from pipeline.wire.record import open_batch, walk_records

DIGEST_BYTES = 16
LATEST_MS = 2**62
"""A later CreateTime is treated as missing."""


class Content(NamedTuple):
    """The hash of a record's key, value and headers. `create_ms` is None unless the client's own time is stored."""

    offset: int
    create_ms: int | None
    digest: bytes


class RecordHash(NamedTuple):
    """The hash of a record's timestamp, key, value and headers. Unless `is_exact`, the input lacks a part of these."""

    offset: int
    digest: bytes
    is_exact: bool = True


def hash_contents(batch: bytes, key: bytes) -> Iterator[Content]:
    """Hashes the records that have a value."""
    header, payload = open_batch(batch)
    is_append_time = header.attributes & TIMESTAMP_TYPE_MASK
    for offset, create_ms, _, value, start, _, end in walk_records(header, payload):
        if value:
            is_known = not is_append_time and 0 <= create_ms <= LATEST_MS
            yield Content(offset, create_ms if is_known else None, _hash(payload[start:end], key))


def hash_records(batch: bytes, key: bytes) -> Iterator[RecordHash]:
    """Hashes all records with their timestamps. With LogAppendTime, a batch usually still holds those of the client."""
    header, payload = open_batch(batch)
    for offset, create_ms, _, _, start, _, end in walk_records(header, payload):
        yield RecordHash(offset, hash_record(create_ms, payload[start:end], key))


def hash_record(timestamp_ms: int, content: bytes, key: bytes) -> bytes:
    return _hash(b"%d %b" % (timestamp_ms, content), key)


def _hash(data: bytes, hash_key: bytes) -> bytes:
    return blake2b(data, digest_size=DIGEST_BYTES, key=hash_key).digest()
