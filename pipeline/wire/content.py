"""Hashes the keys, values and headers of users' records. Only these hashes leave the decoder.

The hash is BLAKE2b with a key that is made for one run and never stored. So nobody can test likely contents against a
hash, and the hashes of two runs cannot be compared. `hash_contents` takes a batch of message format 2 whose checksum is
right, and raises `WireError` if its records cannot be read.
"""

from __future__ import annotations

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


def hash_contents(batch: bytes, key: bytes) -> Iterator[Content]:
    """Hashes the records that have a value."""
    header, payload = open_batch(batch)
    is_append_time = header.attributes & TIMESTAMP_TYPE_MASK
    for offset, create_ms, _, value, start, _, end in walk_records(header, payload):
        if value:
            is_known = not is_append_time and 0 <= create_ms <= LATEST_MS
            yield Content(offset, create_ms if is_known else None, _hash(payload[start:end], key))


def _hash(data: bytes, hash_key: bytes) -> bytes:
    return blake2b(data, digest_size=DIGEST_BYTES, key=hash_key).digest()
