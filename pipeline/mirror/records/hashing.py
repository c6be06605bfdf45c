"""Decides which parts of a record identify it on both sides, and hashes them."""

import base64
from dataclasses import replace

import numpy as np
import pyarrow as pa
from pandas.util import hash_array

from pipeline.mirror.records.logs import HashedLog
from pipeline.mirror.records.sequences import ABSENT, Hashes, count_equal, find_first, find_last
from pipeline.wire.arrays import Array
from pipeline.wire.record_arrays import RecordArrays, locate_headers

_ORIGIN_HEADERS = (b"__mskmr", b"__replicator_id")
"""The replicators of Amazon and Confluent add them. If they run in both directions, both sides have them."""
_MAX_HEADER_NAMES = 10_000
_TIMESTAMP_MASK = (1 << 31) - 1


class RecordHasher:
    """Hashes the originals of one partition, and then their copies.

    A header of a copy is left out if no original has one of that name, because the mirror has added it.
    """

    def __init__(self, hash_key: bytes) -> None:
        self._key = base64.b85encode(hash_key).decode()[:16]
        self._header_names: set[bytes] = set()
        self.has_ignored_headers = False

    def hash_keys(self, records: RecordArrays) -> Array:
        key_ends = records.key_at + records.key_size.clip(0)
        return self._hash_spans(records.data, records.key_at, key_ends)

    def hash_contents(self, records: RecordArrays, *, is_copy: bool) -> Array:
        """Hashes key, value and headers. Raises `WireError`."""
        hashes = self._hash_spans(records.data, records.content_at, records.headers_at)
        for headers in locate_headers(records):
            names = _cut_spans(records.data, headers.name_at, headers.name_end).dictionary_encode()
            distinct_names = names.dictionary.to_pylist()
            if not is_copy and len(self._header_names) < _MAX_HEADER_NAMES:
                self._header_names.update(distinct_names)
            is_name_compared = np.array([self._is_compared(name) for name in distinct_names])
            self.has_ignored_headers |= not is_name_compared.all()
            is_compared = is_name_compared[names.indices.to_numpy()]
            rows = headers.rows[is_compared]
            header_hashes = self._hash_spans(records.data, headers.start, headers.end)
            hashes[rows] = hash_array(hashes[rows]) ^ header_hashes[is_compared]
        return hashes

    def _is_compared(self, name: bytes) -> bool:
        if name in _ORIGIN_HEADERS:
            return False
        return name in self._header_names or len(self._header_names) >= _MAX_HEADER_NAMES

    def _hash_spans(self, data: bytes, starts: Array, ends: Array) -> Array:
        """Returns the keyed SipHash of ascending spans of bytes.

        `Identities` calls Python for each record, which would take as long as all else in the comparison. Its 128 bits
        are not needed, because a hash meets only those of one partition.
        """
        spans = _cut_spans(data, starts, ends).to_numpy(zero_copy_only=False)
        return np.asarray(hash_array(spans, hash_key=self._key, categorize=False))


def _cut_spans(data: bytes, starts: Array, ends: Array) -> pa.Array:
    bounds = np.append(np.column_stack((starts, ends)), len(data))
    buffers = [None, pa.py_buffer(bounds), pa.py_buffer(data)]
    with_gaps = pa.Array.from_buffers(pa.large_binary(), len(bounds) - 1, buffers)
    return with_gaps.take(np.arange(0, len(with_gaps), 2))


def add_timestamps(hashes: Array, timestamps_ms: Array) -> Array:
    return np.asarray(hashes ^ hash_array(timestamps_ms & _TIMESTAMP_MASK))


def prefer_timestamps(originals: HashedLog, copies: HashedLog) -> tuple[HashedLog, HashedLog]:
    """Lets timestamps tell identical records apart, if the logs show that the mirror keeps them."""
    timed_originals = replace(originals, hashes=Hashes(originals.timed_hashes))
    if _keeps_timestamps(originals, timed_originals, copies):
        return timed_originals, replace(copies, hashes=Hashes(copies.timed_hashes))
    return originals, copies


def _keeps_timestamps(originals: HashedLog, timed_originals: HashedLog, copies: HashedLog) -> bool:
    """A record with a known content and another time may only lie before or after the copies of all originals."""
    unaborted = timed_originals.unaborted.hashes.values
    timed_copies = copies.timed_hashes
    if count_equal(unaborted, timed_copies) == len(copies):
        return True

    def is_match(block: slice) -> Array:
        return timed_originals.hashes.contains(timed_copies[block])

    def has_other_time(block: slice) -> Array:
        is_unmatched = ~is_match(block)
        if not is_unmatched.any():
            return is_unmatched  # This saves the index of the contents.
        return np.asarray(is_unmatched & originals.hashes.contains(copies.hashes.values[block]))

    last = find_last(is_match, len(copies))
    if last == ABSENT or not len(unaborted):
        return False
    first = find_first(lambda block: timed_copies[block] == unaborted[0], last + 1)
    start = first if originals.start_offset and first <= last else 0
    stop = last if timed_copies[last] == unaborted[-1] else len(copies)
    return find_first(has_other_time, stop, start) == stop
