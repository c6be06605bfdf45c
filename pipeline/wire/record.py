"""Decodes the records inside a batch.

Source: `DefaultRecord`, `ControlRecordType`, `EndTransactionMarker`.
"""

import struct
from collections.abc import Iterator

from pipeline.wire import legacy
from pipeline.wire.batch import (
    CODEC_MASK,
    CONTROL_ABORT,
    CONTROL_COMMIT,
    TIMESTAMP_TYPE_MASK,
    Record,
)
from pipeline.wire.codecs import decompress
from pipeline.wire.cursor import read_varint
from pipeline.wire.errors import WireError
from pipeline.wire.header import HEADER, LOG_OVERHEAD, MAGIC_AT, MAGIC_END, Header, read_header
from pipeline.wire.limits import DEFAULT_LIMITS, DecodeLimits, describe_excess

NO_MARKER = (-1, -1)
MIN_RECORD_BYTES = 7
_CONTROL_KEY = struct.Struct(">hh")  # version, type
_END_TXN_VALUE = struct.Struct(">hi")  # version, coordinatorEpoch


def decode_records(batch: bytes, limits: DecodeLimits = DEFAULT_LIMITS) -> list[Record]:
    """Decodes all records of a batch or legacy entry whose checksum is right.

    Raises:
        WireError: `bad_record`, `codec` or `too_large`.
    """
    if len(batch) >= MAGIC_END and batch[MAGIC_AT] in (0, 1):
        return legacy.decode_messages(batch, limits)
    header, payload = open_batch(batch, limits)
    if header.records_count > limits.max_records_per_batch:
        subject = f"a batch has {header.records_count:,} records"
        raise WireError(describe_excess(subject, limits.max_records_per_batch), "too_large")
    return list(_decode_payload(header, payload))


def decode_record_headers(batch: bytes) -> dict[int, list[tuple[str, bytes | None]]]:
    """Returns the headers of each record by its offset. The message formats before 2 have none."""
    if batch[MAGIC_AT] in (0, 1):
        return {}
    header, payload = open_batch(batch)
    by_offset: dict[int, list[tuple[str, bytes | None]]] = {}
    for offset, *_, at, end in walk_records(header, payload):
        count, at = read_varint(payload, at)
        for _number in range(count):
            key, at = _read_nullable_bytes(payload, at, end)
            value, at = _read_nullable_bytes(payload, at, end)
            by_offset.setdefault(offset, []).append(((key or b"").decode(errors="replace"), value))
    return by_offset


def open_batch(batch: bytes, limits: DecodeLimits = DEFAULT_LIMITS) -> tuple[Header, bytes]:
    """Returns the header and the decompressed records of a batch of message format 2."""
    if len(batch) < HEADER.size:
        raise WireError("a batch is shorter than its header")
    header = read_header(batch)
    if header.magic != 2 or header.batch_length != len(batch) - LOG_OVERHEAD:
        raise WireError("the bytes are not one complete batch of message format 2")
    payload = decompress(header.attributes & CODEC_MASK, batch[HEADER.size :], limits)
    if header.records_count * MIN_RECORD_BYTES > len(payload) or header.records_count < 0:
        raise WireError(f"a batch declares {header.records_count} records in {len(payload)} bytes")
    return header, payload


def walk_records(
    header: Header, payload: bytes
) -> Iterator[tuple[int, int, bytes | None, bytes | None, int, int, int]]:
    """Yields each record's offset, CreateTime, key and value, and the positions of its key, headers and end."""
    end = 0
    for _ in range(header.records_count):
        length, at = read_varint(payload, end)
        end = at + length
        if length < 0 or end > len(payload):
            raise WireError("a record is longer than its batch")
        timestamp_delta, at = read_varint(payload, at + 1, 64)
        offset_delta, key_at = read_varint(payload, at)
        key, at = _read_nullable_bytes(payload, key_at, end)
        value, headers_at = _read_nullable_bytes(payload, at, end)
        create_ms = header.base_timestamp_ms + timestamp_delta
        yield header.base_offset + offset_delta, create_ms, key, value, key_at, headers_at, end


def _decode_payload(header: Header, payload: bytes) -> Iterator[Record]:
    """Yields the records, and checks their order, their headers and that they fill the batch."""
    is_append_time = header.attributes & TIMESTAMP_TYPE_MASK
    previous_offset = header.base_offset - 1
    end = 0
    for offset, create_ms, key, value, _, headers_at, end in walk_records(header, payload):
        if not previous_offset < offset <= header.base_offset + header.last_offset_delta:
            raise WireError("the offsets of the records in a batch are out of order")
        if _skip_headers(payload, headers_at, end) != end:
            raise WireError("the length of a record is wrong")
        previous_offset = offset
        yield Record(offset, header.max_timestamp_ms if is_append_time else create_ms, key, value)
    if end != len(payload):
        raise WireError("a batch has bytes after its last record")


def _read_nullable_bytes(payload: bytes, at: int, end: int) -> tuple[bytes | None, int]:
    size, at = read_varint(payload, at)
    if size == -1:
        return None, at
    if size < 0 or at + size > end:
        raise WireError("a key or value is longer than its record")
    return payload[at : at + size], at + size


def _skip_headers(payload: bytes, at: int, end: int) -> int:
    count, at = read_varint(payload, at)
    if count < 0 or count * 2 > end - at:
        raise WireError("a record declares more headers than it can contain")
    for _ in range(count):
        key, at = _read_nullable_bytes(payload, at, end)
        if key is None:
            raise WireError("a record header has no key")
        _, at = _read_nullable_bytes(payload, at, end)
    return at


def read_control_marker(batch: bytes, limits: DecodeLimits = DEFAULT_LIMITS) -> tuple[int, int]:
    """Returns the type and the coordinator epoch of a control batch's first record.

    Both are -1 if compaction has left no record. Only ABORT and COMMIT have an epoch. A newer version of key or value
    is read as version 0, as brokers do.
    """
    for first in _decode_payload(*open_batch(batch, limits)):
        if first.key is None or len(first.key) < _CONTROL_KEY.size:
            raise WireError("a control record has no type")
        version, control_type = _CONTROL_KEY.unpack_from(first.key)
        if version < 0 or control_type < 0:
            raise WireError("a control record has a negative version or type")
        if control_type not in (CONTROL_ABORT, CONTROL_COMMIT):
            return control_type, -1
        if first.value is None or len(first.value) < _END_TXN_VALUE.size:
            raise WireError("a marker has no coordinator epoch")
        value_version, coordinator_epoch = _END_TXN_VALUE.unpack_from(first.value)
        if value_version < 0:
            raise WireError("a marker has a negative version")
        return control_type, coordinator_epoch
    return NO_MARKER
