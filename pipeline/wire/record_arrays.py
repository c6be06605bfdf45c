"""Locates the keys, values and headers of many records at once.

Source: `DefaultRecord`. A record is: length, attributes (1 byte), timestamp delta, offset delta, key length, key, value
length, value, header count, headers. All numbers are zig-zag varints, and the length -1 means null.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

import numpy as np

from pipeline.wire.arrays import Array
from pipeline.wire.cursor import read_varint
from pipeline.wire.errors import WireError
from pipeline.wire.limits import DEFAULT_LIMITS
from pipeline.wire.record import MIN_RECORD_BYTES, open_batch

_MAX_RECORDS = 50_000
_MAX_VARINT_BYTES = 5
_MAX_VARLONG_BYTES = 10


class RecordArrays(NamedTuple):
    """Records, and where their parts lie in `data`.

    Attributes:
        batch: The number that the caller gave the record's batch.
        timestamp_delta: Only its low 31 bits are certain.
        content_at: The position of the key's length. From there to `end` are key, value and headers.
    """

    data: bytes
    batch: Array
    timestamp_delta: Array
    offset_delta: Array
    content_at: Array
    key_at: Array
    key_size: Array
    value_at: Array
    value_size: Array
    end: Array

    def select(self, rows: Array) -> RecordArrays:
        data, *columns = self
        return RecordArrays(data, *(column[rows] for column in columns))

    @property
    def headers_at(self) -> Array:
        return np.asarray(self.value_at + np.maximum(self.value_size, 0))

    def list_keys(self) -> list[bytes | None]:
        return self._cut(self.key_at, self.key_size)

    def list_values(self) -> list[bytes | None]:
        return self._cut(self.value_at, self.value_size)

    def list_contents(self) -> list[bytes | None]:
        return self._cut(self.content_at, self.end - self.content_at)

    def list_headers(self) -> list[bytes | None]:
        """Returns the headers of each record, for `find_header`."""
        starts = self.headers_at
        return self._cut(starts, self.end - starts)

    def _cut(self, starts: Array, sizes: Array) -> list[bytes | None]:
        data = self.data
        spans = zip(starts.tolist(), (starts + sizes).tolist())
        return [data[start:end] if start <= end else None for start, end in spans]


def locate_records(batches: Iterable[tuple[int, bytes]]) -> Iterator[RecordArrays]:
    """Yields the records of numbered batches in pieces of bounded size.

    A malformed batch, or one of an older format, has no rows. A caller that needs every record counts them.
    """
    payloads: list[bytes] = []
    starts: list[int] = []
    numbers: list[int] = []
    counts: list[int] = []
    size = 0
    for number, batch in batches:
        try:
            header, payload = open_batch(batch)
            starts += _find_starts(payload, header.records_count, size)
        except WireError:
            continue
        payloads.append(payload)
        numbers.append(number)
        counts.append(header.records_count)
        size += len(payload)
        if size >= DEFAULT_LIMITS.chunk_bytes or len(starts) >= _MAX_RECORDS:
            yield _locate_parts(
                b"".join(payloads), np.array(starts, np.int64), np.repeat(numbers, counts)
            )
            payloads = []
            starts = []
            numbers = []
            counts = []
            size = 0
    if starts:
        yield _locate_parts(
            b"".join(payloads), np.array(starts, np.int64), np.repeat(numbers, counts)
        )


def _find_starts(payload: bytes, count: int, base: int) -> list[int]:
    if count > DEFAULT_LIMITS.max_records_per_batch:
        raise WireError("too many records", "too_large")
    starts = []
    at = 0
    try:
        for _ in range(count):
            starts.append(base + at)
            # A call for each record would take most of the time, so short positive lengths are read here.
            first = payload[at]
            if not first & 0x81:
                at += 1 + (first >> 1)
            elif not first & 1 and (second := payload[at + 1]) < 0x80:
                at += 2 + ((first & 0x7F) >> 1 | second << 6)
            else:
                length, at = read_varint(payload, at)
                if length < MIN_RECORD_BYTES:
                    raise WireError("the length of a record is wrong")
                at += length
    except IndexError:
        raise WireError("record longer than its batch") from None
    if at != len(payload):
        raise WireError("the records do not fill their batch")
    return starts


def _locate_parts(data: bytes, starts: Array, batch: Array) -> RecordArrays:
    octets = np.frombuffer(data, np.uint8)
    end = np.append(starts[1:], len(data))
    _, at = _read_varints(octets, starts)
    timestamp_delta, at = _read_varints(octets, at + 1)
    offset_delta, content_at = _read_varints(octets, at)
    key_size, key_at = _read_varints(octets, content_at)
    key_end = key_at + np.maximum(key_size, 0)
    value_size, value_at = _read_varints(octets, key_end)
    is_malformed = (key_size < -1) | (value_size < -1) | (offset_delta < 0)
    is_malformed |= value_at + np.maximum(value_size, 0) >= end
    is_malformed |= octets.take(at - 1, mode="clip") > 0x7F  # The timestamp has no end.
    for varint_bytes in (content_at - at, key_at - content_at, value_at - key_end):
        is_malformed |= varint_bytes > _MAX_VARINT_BYTES
    records = RecordArrays(
        data=data,
        batch=batch,
        timestamp_delta=timestamp_delta,
        offset_delta=offset_delta,
        content_at=content_at,
        key_at=key_at,
        key_size=key_size,
        value_at=value_at,
        value_size=value_size,
        end=end,
    )
    return records.select(~np.isin(batch, batch[is_malformed])) if is_malformed.any() else records


def _read_varints(octets: Array, at: Array) -> tuple[Array, Array]:
    """Returns the low 32 bits of the varint at each position, and the positions after them."""
    values = np.zeros(len(at), np.int64)
    at = at.copy()
    is_open = np.ones(len(at), np.bool_)
    for shift in range(0, 7 * _MAX_VARLONG_BYTES, 7):
        octet = octets.take(at, mode="clip") * is_open
        values |= (octet & 0x7F).astype(np.int64) << shift
        at += is_open
        is_open = octet > 0x7F
        if not is_open.any():
            break
    values &= 0xFFFFFFFF
    return (values >> 1) ^ -(values & 1), at


class HeaderArrays(NamedTuple):
    """One header of each of some records. `rows` are their numbers in a `RecordArrays`."""

    rows: Array
    start: Array
    name_at: Array
    name_end: Array
    end: Array


def locate_headers(records: RecordArrays) -> Iterator[HeaderArrays]:
    """Yields the first headers of all records, then the second ones, and so on. Raises `WireError`."""
    octets = np.frombuffer(records.data, np.uint8)
    remaining, at = _read_varints(octets, records.headers_at)
    rows = np.flatnonzero(remaining > 0)
    while len(rows):
        name_size, name_at = _read_varints(octets, at[rows])
        name_end = name_at + np.maximum(name_size, 0)
        value_size, value_at = _read_varints(octets, name_end)
        end = value_at + np.maximum(value_size, 0)
        if (end > records.end[rows]).any():
            raise WireError("a header is longer than its record")
        yield HeaderArrays(rows, at[rows], name_at, name_end, end)
        at[rows] = end
        remaining[rows] -= 1
        rows = rows[remaining[rows] > 0]


def find_header(headers: bytes, name: bytes) -> bytes | None:
    """Returns the value of the last header of a name, as `Headers.lastHeader` does. Raises `WireError`."""
    count, at = read_varint(headers, 0)
    value = None
    for _ in range(count):
        name_size, name_at = read_varint(headers, at)
        size, value_at = read_varint(headers, name_at + max(name_size, 0))
        at = value_at + max(size, 0)
        if headers[name_at : name_at + name_size] == name:
            value = headers[value_at:at] if size >= 0 else None
    if at != len(headers):
        raise WireError("the headers do not fill their record")
    return value
