"""Decodes message sets of magic 0 and 1, which brokers before 0.11 wrote.

Source: `LegacyRecord`, `AbstractLegacyRecordBatch`. They carry no producer, so they matter only as
part of an older segment. A compressed entry holds a message set; its own offset is that of the
last message inside, whose offsets are absolute in magic 0 and relative in magic 1.
"""

import itertools
import struct
import zlib
from typing import NamedTuple

from pipeline.wire.batch import (
    CODEC_LZ4,
    CODEC_MASK,
    CODEC_NONE,
    NO_TIMESTAMP,
    TIMESTAMP_TYPE_MASK,
    Record,
)
from pipeline.wire.codecs import decompress
from pipeline.wire.cursor import Cursor
from pipeline.wire.errors import WireError
from pipeline.wire.header import LEGACY_MIN_LENGTH, LOG_OVERHEAD, MAGIC_AT, MAX_OFFSET, Header
from pipeline.wire.limits import DEFAULT_LIMITS, DecodeLimits, describe_excess

_HEAD = struct.Struct(">IbB")  # CRC-32 of everything after it, magic, attributes
_LZ4_FLAGS_AT = 4
_LZ4_HAS_SIZE = 0x08


class _LegacyEntry(NamedTuple):
    offset: int
    crc: int
    magic: int
    attributes: int
    timestamp_ms: int
    key: bytes | None
    value: bytes | None


def is_crc_valid(entry: bytes) -> bool:
    return zlib.crc32(entry[MAGIC_AT:]) == int.from_bytes(entry[LOG_OVERHEAD:MAGIC_AT])


def convert_header(entry: bytes, limits: DecodeLimits) -> Header:
    """Describes an entry with the header of a batch that has no producer."""
    outer = _read_entry(Cursor(entry))
    if outer.offset > MAX_OFFSET:
        raise WireError(f"a message has the impossible offset {outer.offset}")
    messages = decode_messages(entry, limits) if outer.attributes & CODEC_MASK else [outer]
    return Header(
        base_offset=messages[0].offset,
        batch_length=len(entry) - LOG_OVERHEAD,
        partition_leader_epoch=-1,
        magic=outer.magic,
        crc=outer.crc,
        attributes=outer.attributes & (CODEC_MASK | (TIMESTAMP_TYPE_MASK if outer.magic else 0)),
        last_offset_delta=outer.offset - messages[0].offset,
        base_timestamp_ms=outer.timestamp_ms,
        max_timestamp_ms=outer.timestamp_ms,
        producer_id=-1,
        producer_epoch=-1,
        base_sequence=-1,
        records_count=len(messages),
    )


def decode_messages(entry: bytes, limits: DecodeLimits = DEFAULT_LIMITS) -> list[Record]:
    """Returns the message of an entry, or the messages inside a compressed one.

    Raises:
        WireError: `bad_record`, `codec` or `too_large`.
    """
    cursor = Cursor(entry)
    outer = _read_entry(cursor)
    cursor.expect_end()
    codec = outer.attributes & CODEC_MASK
    if codec == CODEC_NONE:
        return [Record(outer.offset, outer.timestamp_ms, outer.key, outer.value)]
    if outer.value is None:
        raise WireError("a compressed message has no value")
    value = outer.value
    if codec == CODEC_LZ4 and outer.magic == 0:
        value = _fix_lz4_header_checksum(value)
    inner = _read_inner_entries(decompress(codec, value, limits), outer.magic, limits)
    if not inner:
        raise WireError("a compressed message contains no messages")
    shift = outer.offset - inner[-1].offset if outer.magic == 1 else 0
    is_append_time = outer.magic == 1 and outer.attributes & TIMESTAMP_TYPE_MASK
    messages = [
        Record(
            message.offset + shift,
            outer.timestamp_ms if is_append_time else message.timestamp_ms,
            message.key,
            message.value,
        )
        for message in inner
    ]
    offsets = [message.offset for message in messages]
    if offsets[0] < 0 or offsets[-1] != outer.offset:
        raise WireError("the offsets inside a compressed message do not match its own offset")
    if any(later <= earlier for earlier, later in itertools.pairwise(offsets)):
        raise WireError("the offsets inside a compressed message are out of order")
    return messages


def _read_inner_entries(data: bytes, magic: int, limits: DecodeLimits) -> list[_LegacyEntry]:
    cursor = Cursor(data)
    inner: list[_LegacyEntry] = []
    while cursor.remaining:
        entry = _read_entry(cursor)
        if entry.magic != magic or entry.attributes & CODEC_MASK != CODEC_NONE:
            raise WireError(
                "a compressed message contains one that is compressed too or has another format"
            )
        if len(inner) >= limits.max_records_per_batch:
            message = describe_excess(
                "a message set has too many messages", limits.max_records_per_batch
            )
            raise WireError(message, "too_large")
        inner.append(entry)
    return inner


def _read_entry(cursor: Cursor) -> _LegacyEntry:
    offset = cursor.read_int64()
    size = cursor.read_int32()
    if size < LEGACY_MIN_LENGTH or size > cursor.remaining:
        raise WireError("a message has an impossible size")
    body = Cursor(cursor.take(size))
    crc, magic, attributes = body.unpack(_HEAD)
    if magic not in (0, 1):
        raise WireError("a message does not have message format 0 or 1")
    timestamp_ms = body.read_int64() if magic == 1 else NO_TIMESTAMP
    key = body.read_nullable_bytes()
    value = body.read_nullable_bytes()
    body.expect_end()
    return _LegacyEntry(offset, crc, magic, attributes, timestamp_ms, key, value)


def _fix_lz4_header_checksum(frame: bytes) -> bytes:
    """Corrects the header checksum, which Kafka computed over too many bytes in magic 0 (KAFKA-3160)."""
    if len(frame) <= _LZ4_FLAGS_AT:
        return frame
    flags = frame[_LZ4_FLAGS_AT]
    end = _LZ4_FLAGS_AT + 2 + (8 if flags & _LZ4_HAS_SIZE else 0)
    checksum = _compute_xxh32(frame[_LZ4_FLAGS_AT:end]) >> 8 & 0xFF
    return frame[:end] + bytes([checksum]) + frame[end + 1 :]


def _compute_xxh32(data: bytes) -> int:
    """Computes XXH32 with seed 0 for fewer than 16 bytes."""
    value = (0x165667B1 + len(data)) & 0xFFFFFFFF
    whole = len(data) // 4 * 4
    for (word,) in struct.iter_unpack("<I", data[:whole]):
        value = (value + word * 0xC2B2AE3D) & 0xFFFFFFFF
        value = ((value << 17 | value >> 15) & 0xFFFFFFFF) * 0x27D4EB2F & 0xFFFFFFFF
    for byte in data[whole:]:
        value = (value + byte * 0x165667B1) & 0xFFFFFFFF
        value = ((value << 11 | value >> 21) & 0xFFFFFFFF) * 0x9E3779B1 & 0xFFFFFFFF
    for shift, factor in ((15, 0x85EBCA77), (13, 0xC2B2AE3D), (16, 1)):
        value = (value ^ value >> shift) * factor & 0xFFFFFFFF
    return value
