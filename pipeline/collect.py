#!/usr/bin/env python3
"""Collects what the Kafka transaction audit needs from a broker's log directories, without user data.

This file runs by itself on Python 3.8 or newer, so it imports only the standard library. It is the one writer of the
copy format (docs/reference/copy-format.md); `fetch` and the audit's reader import it.

For example, `orders-0/00000000000000000000.log` has 1,000 batches of 16 kB. The copy gets a file with that name and the
ending `.headers`, which holds only the first 61 bytes of each batch. To *strip* is to keep only such harmless parts.

Each part of this file uses only those before it. To follow a run, begin with `collect` in part 9.

 1. The copy format           `Block`, `read_blocks`, `format_manifest`
 2. Kafka's encodings         the batch header, its checksum, `_Cursor`, and decompression
 3. Stripping records         markers, `__consumer_offsets` and `__cluster_metadata`
 4. Stripping batches         `Stripper` turns batches into blocks
 5. Reading segments          `_SegmentWalker` finds the batches and the damage in a `.log` file
 6. Stripping other files     checkpoints, indexes and producer snapshots
 7. Outputs                   `_Folder` and `_Archive`
 8. Collecting one directory  `_Collection`
 9. Collecting a broker       `collect`
10. The command line
"""

from __future__ import annotations

import argparse
import errno
import fcntl
import io
import json
import mmap
import os
import re
import stat
import struct
import sys
import tarfile
import time
import traceback
import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

# 1. The copy format

FORMAT = "kafka-transaction-audit copy"
VERSION = 2
MANIFEST = "copy.json"
HEADERS_SUFFIX = ".headers"
NOT_REGULAR = "not a regular file"
MAGIC = b"KTAH"
BATCHES = 0
DAMAGE = 1
MIB = 1 << 20
MAX_BYTES = 512 * MIB
"""The limit for one batch, block or other file, packed or unpacked."""

_BLOCK_START = struct.Struct(">4sBII")  # magic, version, size and CRC-32 of the rest
_BLOCK_FIELDS = struct.Struct(">BqqqIqIQ")  # the numbers of `Block`
_BLOCK_BYTES = 2 * MIB


class Unreadable(Exception):
    """Bytes do not follow their format. `reason` is one of `bronze.unreadable`; the text holds none of the bytes."""

    def __init__(self, reason: str, detail: str) -> None:
        super().__init__(reason, detail)
        self.reason = reason
        self.detail = detail


class Block(NamedTuple):
    """Stands for the bytes of a segment from `position` up to `end`.

    Attributes:
        last_position: Where its last batch begins. With `last_digest`, the CRC-32 of that batch's first 21 bytes, and
            `inode`, the next collection recognises a segment that has only grown.
        body: Compressed with zlib.
    """

    kind: int
    position: int
    end: int
    last_offset: int
    batch_count: int
    last_position: int
    last_digest: int
    inode: int
    body: bytes

    def encode(self) -> bytes:
        *numbers, body = self
        rest = _BLOCK_FIELDS.pack(*numbers) + body
        return _BLOCK_START.pack(MAGIC, VERSION, len(rest), zlib.crc32(rest)) + rest


def read_blocks(read_at: Callable[[int, int], bytes], size: int, after: int = 0) -> Iterator[Block]:
    """Yields the blocks of a `.headers` file. Raises `Unreadable` at the first one that is damaged or too new.

    The blocks that stand for the first `after` bytes of the segment are skipped without being read.
    """
    at = 0
    while at < size:
        start = read_at(at, _BLOCK_START.size).ljust(_BLOCK_START.size, b"\0")
        magic, version, length, crc = _BLOCK_START.unpack(start)
        if magic == MAGIC and version > VERSION:
            raise Unreadable(
                "bad_version",
                f"the file has copy format {version}, which is newer than this "
                "version can read. Upgrade kafka-transaction-audit",
            )
        is_framed = magic == MAGIC and _BLOCK_FIELDS.size <= length <= MAX_BYTES
        if after and is_framed and at + len(start) + length <= size:
            fields = _BLOCK_FIELDS.unpack(read_at(at + len(start), _BLOCK_FIELDS.size))
            if Block._make((*fields, b"")).end <= after:
                at += len(start) + length
                continue
        rest = read_at(at + len(start), length) if is_framed else b""
        if not is_framed or len(rest) < length or zlib.crc32(rest) != crc:
            raise Unreadable("crc", f"the block at byte {at} is incomplete or damaged")
        yield Block._make((*_BLOCK_FIELDS.unpack_from(rest), rest[_BLOCK_FIELDS.size :]))
        at += len(start) + length


def format_manifest(
    *,
    method: str,
    started_ms: int,
    finished_ms: int | None,
    is_live: bool,
    problems: Sequence[tuple[str, str]] = (),
    files: Mapping[str, int] | None = None,
    **extra: object,
) -> bytes:
    """Returns the content of `copy.json`."""
    fields = {
        "format": FORMAT,
        "version": VERSION,
        "method": method,
        "started_ms": started_ms,
        "finished_ms": finished_ms,
        "is_live": is_live,
        "problems": problems,
        "files": files or {},
    }
    return json.dumps({**fields, **extra}, indent=1).encode() + b"\n"


# 2. Kafka's encodings

_HEADER = struct.Struct(">qiibIhiqqqhii")
"""The 61 bytes before the records of a batch (Kafka: `DefaultRecordBatch`). It unpacks to these fields:

    0 base offset   1 length   2 leader epoch   3 magic   4 CRC   5 attributes   6 last offset delta
    7 first time   8 highest time   9 producer id   10 producer epoch   11 base sequence   12 record count

They stay a plain tuple, because a named one would cost time for each batch.
"""
_BASE_OFFSET, _LENGTH, _ATTRIBUTES, _LAST_OFFSET_DELTA = 0, 1, 5, 6
_PREFIX = struct.Struct(">qi4xB")  # offset, length and magic of every message format
_LOG_OVERHEAD = 12  # The length of a batch leaves out its offset and the length itself.
_MAGIC_AT = 16
_CRC_FROM = 21
_LEGACY_MIN_BYTES = 26

# The bits of the attributes
_CODEC = 0x07
_APPEND_TIME = 0x08
_TRANSACTIONAL = 0x10
_CONTROL = 0x20

# No real batch reaches these values.
_MAX_OFFSET = 1 << 53
_MAX_TIME_MS = 1 << 44
_MAX_PRODUCER_ID = 1 << 44

TXN_TOPIC = "__transaction_state"
OFFSETS_TOPIC = "__consumer_offsets"


def _is_usual(header: Sequence[int]) -> bool:
    """Whether each field is in the range that clients and brokers write. Text or random bytes are not."""
    offset, length, _, magic, _, attributes, delta, first_ms, max_ms, producer, *_, count = header
    return (
        magic == 2
        and 0 <= offset < _MAX_OFFSET
        and _HEADER.size <= length + _LOG_OVERHEAD <= MAX_BYTES
        and 0 <= attributes < 0x80
        and attributes & _CODEC <= 4
        and 0 <= delta < 1 << 24
        and 0 <= count <= delta + 1
        and -1 <= first_ms < _MAX_TIME_MS
        and -1 <= max_ms < _MAX_TIME_MS
        and -1 <= producer < _MAX_PRODUCER_ID
    )


def _compute_crc_of_byte(crc: int) -> int:
    for _ in range(8):
        crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc


_CRC_TABLE = [_compute_crc_of_byte(byte) for byte in range(256)]


def compute_crc32c(data: bytes) -> int:
    """Computes CRC-32C, which the standard library lacks.

    x^209 + x^144 + x^54 + x^39 + x^14 + 1 is a multiple of its polynomial, and so are its repeated squares. Dividing by
    them shortens long data with a few operations on large integers, and leaves the checksum as it is.
    """
    crc = 0xFFFFFFFF
    bits = 8 * len(data)
    if len(data) > 512:
        number = int.from_bytes(data, "little") ^ crc
        crc = 0
        while bits > 8 * 209:
            scale = 1 << ((bits - 1) // 209).bit_length() - 1
            cut = min(bits - 209 * scale, 65 * scale)
            front = folded = number & (1 << cut) - 1
            for distance in (14, 25, 15, 90):
                folded = folded << distance * scale ^ front
            number = number >> cut ^ folded << 65 * scale - cut
            bits = bits - cut
        data = number.to_bytes(bits // 8, "little")
    for byte in data:
        crc = _CRC_TABLE[crc & 0xFF ^ byte] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


class _Cursor:
    """Reads Kafka's primitive types. In a flexible version (KIP-482), sizes are varints."""

    def __init__(self, data: bytes, at: int = 0, is_flexible: bool = False) -> None:
        self.data = data
        self.at = at
        self.is_flexible = is_flexible

    def has_more(self) -> bool:
        return self.at < len(self.data)

    def take(self, size: int) -> bytes:
        if not 0 <= size <= len(self.data) - self.at:
            raise Unreadable("bad_record", "a field is longer than its record")
        self.at += size
        return self.data[self.at - size : self.at]

    def read_int(self, size: int) -> int:
        return int.from_bytes(self.take(size), "big", signed=True)

    def read_little_endian(self, size: int) -> int:
        return int.from_bytes(self.take(size), "little")

    def read_uvarint(self) -> int:
        number = 0
        for shift in range(0, 70, 7):
            byte = self.take(1)[0]
            number |= (byte & 0x7F) << shift
            if byte < 0x80:
                return number
        raise Unreadable("bad_record", "a varint is longer than 10 bytes")

    def read_size(self, width: int) -> int:
        return self.read_uvarint() - 1 if self.is_flexible else self.read_int(width)

    def read_field(self, width: int = 2) -> bytes:
        """Returns a string, or with a width of 4 a byte array, together with its size."""
        start = self.at
        self.read_content(width)
        return self.data[start : self.at]

    def blank_field(self) -> bytes:
        """Skips a string, and returns an empty one."""
        self.read_field()
        return self.encode_field(b"")

    def read_content(self, width: int = 2) -> bytes:
        """Returns a string or byte array without its size. Null counts as empty."""
        return self.take(max(self.read_size(width), 0))

    def encode_field(self, content: bytes, width: int = 2) -> bytes:
        size = len(content)
        return (
            _encode_uvarint(size + 1) if self.is_flexible else size.to_bytes(width, "big")
        ) + content

    def read_list(self, read_entry: Callable[[], bytes]) -> bytes:
        """Returns an array with its size, and with what a function keeps of each entry."""
        start = self.at
        count = self.read_size(4)
        if count < 0:
            raise Unreadable("bad_record", "a list is null")
        return self.data[start : self.at] + b"".join(read_entry() for _ in range(count))

    def blank_list(self, read_entry: Callable[[], bytes]) -> bytes:
        """Skips an array, and returns an empty one."""
        self.read_list(read_entry)
        return self.encode_field(b"", 4)

    def blank_tags(self) -> bytes:
        """Skips the tagged fields that end a flexible structure, and returns none."""
        for _ in range(self.read_uvarint() if self.is_flexible else 0):
            self.read_uvarint()
            self.take(self.read_uvarint())
        return bytes(self.is_flexible)

    def expect_end(self) -> None:
        if self.has_more():
            raise Unreadable("bad_record", "bytes remain after the last field")

    def read_varint_bytes(self) -> bytes | None:
        zigzag = self.read_uvarint()
        return None if zigzag & 1 else self.take(zigzag >> 1)


def _encode_uvarint(number: int) -> bytes:
    encoded = bytearray()
    while number > 0x7F:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes([*encoded, number])


def _encode_varint_bytes(data: bytes | None) -> bytes:
    return b"\1" if data is None else _encode_uvarint(2 * len(data)) + data


def inflate(data: bytes) -> bytes:
    """Unpacks zlib or gzip data of at most `MAX_BYTES`."""
    stream = zlib.decompressobj(zlib.MAX_WBITS | 32)
    with suppress(zlib.error):
        unpacked = stream.decompress(data, MAX_BYTES)
        if stream.eof:
            return unpacked
    raise Unreadable("codec", "the gzip data cannot be decompressed")


def _decompress(codec: int, data: bytes) -> bytes:
    """Unpacks records of internal topics, and old message sets, whose first offset is inside."""
    if codec > 3:
        raise Unreadable(
            "bad_version",
            "the collector cannot decompress zstd, which these records use. Copy "
            "the complete .log files of this partition instead",
        )
    return (inflate, _decompress_snappy, _decompress_lz4)[codec - 1](data) if codec else data


def _append_match(unpacked: bytearray, distance: int, size: int) -> None:
    """Repeats `size` bytes from `distance` bytes back. After `abc`, distance 2 and size 5 append `bcbcb`."""
    if not 0 < distance <= len(unpacked) or len(unpacked) + size > MAX_BYTES:
        raise Unreadable("codec", "the snappy or lz4 data cannot be decompressed")
    start = len(unpacked) - distance
    unpacked += (unpacked[start : start + size] * (size // distance + 1))[:size]


def _decompress_snappy(data: bytes) -> bytes:
    is_framed = data.startswith(b"\x82SNAPPY\0")
    frames = _Cursor(data, 16 * is_framed)
    unpacked = bytearray()
    while frames.has_more():
        block = _Cursor(frames.take(frames.read_int(4) if is_framed else len(data)))
        block.read_uvarint()
        while block.has_more():
            size, kind = divmod(block.take(1)[0], 4)
            if kind == 0:
                size = size if size < 60 else block.read_little_endian(size - 59)
                unpacked += block.take(size + 1)
            elif kind == 1:
                _append_match(unpacked, size >> 3 << 8 | block.take(1)[0], 4 + size % 8)
            else:
                _append_match(unpacked, block.read_little_endian(2 * kind - 2), size + 1)
    return bytes(unpacked)


def _decompress_lz4(data: bytes) -> bytes:
    def extend(size: int) -> int:
        more = 255 if size == 15 else 0
        while more == 255:
            more = block.take(1)[0]
            size += more
        return size

    frame = _Cursor(data, 4)
    unpacked = bytearray()
    flags = frame.take(1)[0]
    frame.take(10 if flags & 0x08 else 2)
    while size := frame.read_little_endian(4):
        block = _Cursor(frame.take(size & 0x7FFFFFFF))
        frame.take(4 if flags & 0x10 else 0)
        if size >> 31:
            unpacked += block.take(len(block.data))
        while block.has_more():
            literals, repeats = divmod(block.take(1)[0], 16)
            unpacked += block.take(extend(literals))
            if block.has_more():
                _append_match(unpacked, block.read_little_endian(2), extend(repeats) + 4)
    return bytes(unpacked)


# 3. Stripping records
#
# A stripped record keeps its format, so the audit decodes it like the original. Fields that may be private are emptied.

_CONTROL_VALUE_BYTES = {b"\0\0": 6, b"\0\1": 6, b"\0\3": 11}  # ABORT, COMMIT, SNAPSHOT_HEADER


def _strip_control_record(key: bytes, value: bytes) -> tuple[bytes, bytes]:
    """Keeps a marker's coordinator epoch and a snapshot header's time. Other control records may name hosts."""
    control_type = key[2:4]
    return key[:4], value[: _CONTROL_VALUE_BYTES.get(control_type, 0)]


# The record types of `__consumer_offsets` (Kafka: `CoordinatorRecordType`)
_OFFSET_COMMITS = (0, 1)
_CLASSIC_GROUP = 2
_CONSUMER_ASSIGNMENT = 8
_REGULAR_EXPRESSION = 16
_STREAMS_MEMBER = 19
_STREAMS_ASSIGNMENT = 22
_STREAMS_TOPOLOGY = 23
_LAST_GROUP_RECORD = 23
_EPOCH_FIRST = frozenset({3, 6, 8, 11, 12, 14, 17, 20, 22, 23})
"""The types whose value begins with an epoch."""
_TOPIC_NAME = re.compile(rb"[a-zA-Z0-9._-]{1,249}")
_UNKNOWN_ASSIGNMENT = b"\xff\xff"
"""No assignment has this version. An empty one would mean that the member owns nothing."""


def _strip_group_record(key: bytes, value: bytes) -> tuple[bytes, bytes]:
    """Keeps what `wire.internal_topics.group_offsets` reads."""
    record_type = int.from_bytes(key[:2], "big")
    if record_type > _LAST_GROUP_RECORD:
        return key[:2], b""
    if record_type == _REGULAR_EXPRESSION:
        group_id = _Cursor(key, 2).read_field()
        key = key[:2] + group_id + bytes(2)
    return key, _strip_group_value(record_type, value)


def _strip_group_value(record_type: int, value: bytes) -> bytes:
    """Of a value that is not understood, only the version is kept, and the epoch if the value begins with one."""
    version = int.from_bytes(value[:2], "big")
    with suppress(Unreadable):
        if record_type in (*_OFFSET_COMMITS, _CLASSIC_GROUP) and version <= 4:
            strip = _strip_classic_group if record_type == _CLASSIC_GROUP else _strip_offset_commit
            is_flexible = version == 4
            no_tags = b"\0" if is_flexible else b""
            return value[:2] + strip(_Cursor(value, 2, is_flexible), version) + no_tags
        if record_type in _NEWER_GROUP_RULES and version == 0:
            return value[:2] + _NEWER_GROUP_RULES[record_type](_Cursor(value, 2, is_flexible=True))
    has_epoch = version == 0 and record_type in _EPOCH_FIRST
    return value[: 6 if has_epoch else 2]


def _strip_offset_commit(value: _Cursor, version: int) -> bytes:
    kept = value.take(12 if version >= 3 else 8)  # offset, leader epoch
    kept += value.blank_field()  # metadata
    return kept + value.take(16 if version == 1 else 8)  # commit time, expiry time


def _strip_classic_group(value: _Cursor, version: int) -> bytes:
    """Keeps the protocol type, the generation and the time, and of consumers their ids, processes and partitions."""
    protocol_type = value.read_content()
    generation = value.take(4)
    assignor = value.read_content()
    is_consumer = protocol_type == b"consumer"
    is_streams = is_consumer and assignor == b"stream"

    def strip_member() -> bytes:
        kept = value.read_field() if is_consumer else value.blank_field()  # member id
        for _ in range(3 if version >= 3 else 2):  # instance id, client id, client host
            kept += value.blank_field()
        kept += bytes(len(value.take(8 if version else 4)))  # timeouts
        subscription = value.read_content(4)
        assignment = value.read_content(4)
        kept += value.encode_field(_strip_subscription(subscription) if is_streams else b"", 4)
        kept += value.encode_field(_strip_assignment(assignment) if is_consumer else b"", 4)
        return kept + value.blank_tags()

    group = value.encode_field(protocol_type) + generation
    group += value.encode_field(assignor if is_streams else b"")
    group += value.blank_field()  # leader
    group += value.take(8 if version >= 2 else 0)  # time
    return group + value.read_list(strip_member)


def _strip_subscription(blob: bytes) -> bytes:
    """Keeps the process id of a Kafka Streams member. The rest of its user data holds its endpoint and its tags."""
    fields = _Cursor(blob, 2)
    with suppress(Unreadable):
        fields.read_list(fields.read_field)  # topics
        user_data = _Cursor(fields.read_content(4))
        version = user_data.read_int(4)
        if 1 <= version <= 11:
            user_data.take(20 if version >= 3 else 16)  # latest supported version, process id
            return bytes(6) + fields.encode_field(user_data.data[: user_data.at], 4)
    return b""


def _strip_assignment(blob: bytes) -> bytes:
    """Keeps the topics and partitions of a classic member, without the user data."""
    fields = _Cursor(blob)
    with suppress(Unreadable):
        if fields.read_int(2) >= 0:
            topics = fields.read_list(lambda: _read_topic(fields) + _read_partitions(fields))
            return bytes(2) + topics + b"\xff" * 4
    return blob and _UNKNOWN_ASSIGNMENT


def _read_topic(fields: _Cursor) -> bytes:
    topic = fields.read_content()
    if not _TOPIC_NAME.fullmatch(topic):
        raise Unreadable("bad_record", "a topic name is invalid")
    return fields.encode_field(topic)


def _read_partitions(fields: _Cursor) -> bytes:
    return fields.read_list(lambda: fields.take(4)) + fields.blank_tags()


def _strip_current_assignment(value: _Cursor, read_name: Callable[[], bytes], count: int) -> bytes:
    """Keeps the epochs, the state and the lists of partitions or tasks of a member."""
    kept = value.take(9)
    for _ in range(count):
        kept += value.read_list(lambda: read_name() + _read_partitions(value))
    kept += value.blank_tags()
    value.expect_end()
    return kept


def _strip_streams_member(value: _Cursor) -> bytes:
    """Keeps the process id. The instance id, rack, client id, host, endpoint and tags are emptied."""
    kept = b"".join(value.blank_field() for _ in range(4)) + bytes(len(value.take(8)))
    return kept + value.read_field() + b"\xff\1\0"


def _strip_topology(value: _Cursor) -> bytes:
    """Keeps the source, changelog and repartition topics of each subtopology, without patterns and settings."""

    def read_setting() -> bytes:
        return value.read_field() + value.read_field() + value.blank_tags()

    def strip_internal_topic() -> bytes:
        kept = _read_topic(value) + value.take(6)
        return kept + value.blank_list(read_setting) + value.blank_tags()

    def read_copartition_group() -> bytes:
        lists = [value.read_list(lambda: value.take(2)) for _ in range(3)]
        return b"".join(lists) + value.blank_tags()

    def strip_subtopology() -> bytes:
        kept = value.read_field() + value.read_list(lambda: _read_topic(value))
        for _ in range(2):  # patterns and changelogs, then repartition sinks and sources
            kept += value.blank_list(value.read_field) + value.read_list(strip_internal_topic)
        return kept + value.blank_list(read_copartition_group) + value.blank_tags()

    topology = value.take(4) + value.read_list(strip_subtopology) + value.blank_tags()
    value.expect_end()
    return topology


_NEWER_GROUP_RULES: dict[int, Callable[[_Cursor], bytes]] = {
    _CONSUMER_ASSIGNMENT: lambda value: _strip_current_assignment(value, lambda: value.take(16), 2),
    _STREAMS_MEMBER: _strip_streams_member,
    _STREAMS_ASSIGNMENT: lambda value: _strip_current_assignment(value, value.read_field, 6),
    _STREAMS_TOPOLOGY: _strip_topology,
}


METADATA_VERSIONS = {0: 4, 3: 2, 5: 2, 17: 3}
"""The newest known version of each type of metadata record that is kept. Others hold passwords, ACLs and hosts."""
METADATA_VERSIONS.update(dict.fromkeys((1, 2, 4, 7, 8, 9, 12, 15, 23, 24, 25, 28), 0))
HARMLESS_SETTINGS = (
    "cleanup.policy",
    "delete.retention.ms",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "min.insync.replicas",
    "producer.id.expiration.ms",
    "remote.storage.enable",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
    "transaction.partition.verification.enable",
    "unclean.leader.election.enable",
)
HARMLESS_VALUE = re.compile(
    rb"(?i)[-+]?[0-9]{1,19}|true|false|CreateTime|LogAppendTime|(?:compact|delete|[, ]){0,8}"
)
_REGISTER_BROKER = 0
_CONFIG = 4
_TOPIC_AND_BROKER_RESOURCES = (2, 4)
_WITH_FREE_TEXT = (23, 25)  # BeginTransaction and AbortTransaction, which hold free text
_NO_OP = b"\x01\x14\0\0"


def _strip_metadata_record(key: bytes, value: bytes) -> tuple[bytes, bytes]:
    """Keeps what `wire.internal_topics.metadata_records` reads. Any other record becomes a `NoOpRecord`."""
    frame, record_type, version = start = value[:3].ljust(3, b"\0")
    if frame == 1 and record_type not in METADATA_VERSIONS:
        return b"", _NO_OP
    if frame != 1 or version > METADATA_VERSIONS[record_type]:
        return b"", start
    fields = _Cursor(value, len(start), is_flexible=True)
    if record_type == _REGISTER_BROKER:
        return b"", start + _strip_registration(fields, version)
    if record_type == _CONFIG:
        return b"", _strip_config(fields)
    return b"", start + b"\0" if record_type in _WITH_FREE_TEXT else value


def _strip_config(fields: _Cursor) -> bytes:
    """Returns a whole `ConfigRecord` without its tags if both its name and its value are harmless, or else a no-op."""
    resource_type = fields.read_int(1)
    fields.read_content()  # the name of the topic or broker
    name = fields.read_content().decode("latin-1")
    setting = fields.read_content().strip()
    is_harmless = name in HARMLESS_SETTINGS and HARMLESS_VALUE.fullmatch(setting)
    if is_harmless and resource_type in _TOPIC_AND_BROKER_RESOURCES:
        return fields.data[: fields.at] + b"\0"
    return _NO_OP


def _strip_registration(fields: _Cursor, version: int) -> bytes:
    """Keeps the ids, the epoch and the state of a broker, without endpoints, features and rack."""
    ids = fields.take(28 + (version >= 2))
    for string_count in (2, 1):  # the endpoints with name and host, then the features with a name
        for _ in range(fields.read_size(4)):
            for _ in range(string_count):
                fields.read_field()
            fields.take(4)
            fields.blank_tags()
    return ids + b"\1\1" + fields.blank_field() + fields.take(1 + (version >= 1)) + b"\0"


_RECORD_RULES: dict[str, Callable[[bytes, bytes], tuple[bytes, bytes]] | None] = {
    TXN_TOPIC: None,  # It holds only ids, topic names and times.
    OFFSETS_TOPIC: _strip_group_record,
    "__cluster_metadata": _strip_metadata_record,
}


def _strip_records(data: bytes, rule: Callable[[bytes, bytes], tuple[bytes, bytes]]) -> bytes:
    """Applies a rule to each key and value, and drops the headers. Null stays null."""
    records = _Cursor(data)
    kept = []
    while records.has_more():
        record = _Cursor(records.read_varint_bytes() or b"", 1)
        record.read_uvarint()  # timestamp delta
        record.read_uvarint()  # offset delta
        start = record.data[: record.at]
        key = record.read_varint_bytes()
        value = record.read_varint_bytes()
        new_key, new_value = rule(key or b"", value or b"")
        fields = _encode_varint_bytes(key and new_key) + _encode_varint_bytes(value and new_value)
        kept.append(_encode_varint_bytes(start + fields + b"\0"))
    return b"".join(kept)


# 4. Stripping batches


def _build_legacy_header(entry: bytes) -> bytes:
    """Returns a header for an entry of message format 0 or 1, whose own first 61 bytes would hold key and value."""
    last_offset, length, crc, magic, attributes = struct.unpack_from(">qiIbB", entry)
    message = _Cursor(entry, 18)
    time_ms = message.read_int(8) if magic else -1
    offsets = [last_offset]
    if attributes & _CODEC:
        message.read_field(4)
        inner = _Cursor(_decompress(attributes & _CODEC, message.read_content(4)))
        offsets = []
        while inner.has_more() or not offsets:
            offsets.append(inner.read_int(8))
            inner.read_field(4)
    delta = offsets[-1] - offsets[0]
    if not len(offsets) - 1 <= delta <= min(last_offset, 2**31 - 1):
        raise Unreadable("bad_record", "the offsets inside a compressed message are out of order")
    attributes &= _CODEC | _APPEND_TIME * magic
    start = (last_offset - delta, length, -1, magic, crc, attributes, delta)
    return _HEADER.pack(*start, time_ms, time_ms, -1, -1, -1, len(offsets))


class Stripper:
    """Turns the batches of one segment into blocks. Nothing else decides which bytes of a batch are kept.

    Attributes:
        position: The bytes of the segment that were added.
        last_offset: That of the last batch, or -1.
    """

    def __init__(
        self,
        topic: str,
        *,
        crc: Callable[[bytes], int] = compute_crc32c,
        decompress: Callable[[int, bytes], bytes] = _decompress,
        inode: int = 0,
    ) -> None:
        self.is_internal = topic in _RECORD_RULES
        self.position = 0
        self.last_offset = -1
        self._rule = _RECORD_RULES.get(topic)
        self._crc = crc
        self._decompress = decompress
        self._inode = inode
        self._blocks: list[bytes] = []
        self._batches: list[bytes] = []
        self._start = self._last_position = self._pending_bytes = 0
        self._last_batch = b""

    def add_batches(
        self, data: bytes | memoryview, from_offset: int = 0, *, verify_all: bool = False
    ) -> int:
        """Adds the whole batches of a Fetch response that reach `from_offset`. Returns where the last one ends.

        The checksums of users' usual batches are verified only with `verify_all`.
        """
        at = 0
        while at + _LEGACY_MIN_BYTES <= len(data):
            offset, length, magic = _PREFIX.unpack_from(data, at)
            size = _LOG_OVERHEAD + length
            if not (_HEADER.size if magic == 2 else _LEGACY_MIN_BYTES) <= size <= len(data) - at:
                break
            header = _HEADER.unpack_from(data, at) if magic == 2 else None
            last_offset = offset + (header[_LAST_OFFSET_DELTA] if header else 0)
            if last_offset >= from_offset:
                needs_checksum = (
                    not header
                    or verify_all
                    or self.needs_records(header[_ATTRIBUTES])
                    or not _is_usual(header)
                )
                if needs_checksum:
                    self._verify_and_add(bytes(data[at : at + size]), last_offset)
                else:
                    self.add_header(bytes(data[at : at + _HEADER.size]), size, last_offset)
                self.last_offset = last_offset
            at += size
        return at

    def _verify_and_add(self, batch: bytes, last_offset: int) -> None:
        if self.is_crc_valid(batch):
            self.add_verified(batch)
        else:
            detail = "the checksum of a batch does not match its bytes"
            self.add_damage(len(batch), "crc", detail, last_offset + 1)

    def needs_records(self, attributes: int) -> bool:
        return self.is_internal or bool(attributes & _CONTROL)

    def is_crc_valid(self, batch: bytes) -> bool:
        if batch[_MAGIC_AT] < 2:
            return zlib.crc32(batch[_MAGIC_AT:]) == int.from_bytes(batch[12:_MAGIC_AT], "big")
        return self._crc(batch[_CRC_FROM:]) == int.from_bytes(batch[17:_CRC_FROM], "big")

    def add_header(self, head: bytes, size: int, last_offset: int) -> None:
        """Adds a user's batch of message format 2 by its first 61 bytes."""
        self._append(head, head, size, last_offset)

    def add_verified(self, batch: bytes) -> None:
        """Adds a whole batch whose checksum is right."""
        try:
            kept = self._strip(batch)
        except Unreadable as error:
            self.add_damage(len(batch), error.reason, error.detail, None)
        else:
            header = _HEADER.unpack_from(kept)
            self._append(batch, kept, len(batch), header[_BASE_OFFSET] + header[_LAST_OFFSET_DELTA])

    def add_damage(self, size: int, reason: str, detail: str, next_offset: int | None) -> None:
        """Notes bytes that are no batch. None of them is kept."""
        self._flush()
        body = zlib.compress(json.dumps([reason, detail, next_offset]).encode())
        start = self.position
        self.position = self.position + size
        block = Block(DAMAGE, start, self.position, self.last_offset, 0, 0, 0, self._inode, body)
        self._blocks.append(block.encode())

    def take(self) -> bytes:
        """Returns the blocks for everything that was added since the last call."""
        self._flush()
        blocks = self._blocks
        self._blocks = []
        return b"".join(blocks)

    def _strip(self, batch: bytes) -> bytes:
        offset, _, magic = _PREFIX.unpack_from(batch)
        if not 0 <= offset < _MAX_OFFSET:  # No checksum covers it.
            raise Unreadable("offset_regression", "a batch has an impossible base offset")
        if magic < 2:
            return _build_legacy_header(batch)
        if magic > 2:
            raise Unreadable("bad_version", f"a batch has the unknown message format {magic}")
        attributes, delta, *_, count = _HEADER.unpack_from(batch)[_ATTRIBUTES:]
        if attributes & _CODEC > 4:
            raise Unreadable(
                "bad_version", f"a batch uses the unknown compression type {attributes & _CODEC}"
            )
        if delta < 0 or not 0 <= count <= delta + 1:
            noun = "record" if count == 1 else "records"
            raise Unreadable(
                "bad_record",
                f"a batch header contradicts itself: it declares {count} "
                f"{noun} and the last offset delta {delta}",
            )
        if not count or not self.needs_records(attributes):
            return batch[: _HEADER.size]
        records = self._decompress(attributes & _CODEC, batch[_HEADER.size :])
        rule = _strip_control_record if attributes & _CONTROL else self._rule
        return batch[: _HEADER.size] + (_strip_records(records, rule) if rule else records)

    def _append(self, original: bytes, kept: bytes, size: int, last_offset: int) -> None:
        if not self._batches:
            self._start = self.position
        self._batches.append(kept)
        self._last_batch, self._last_position = original, self.position
        self.position = self.position + size
        self.last_offset = last_offset
        self._pending_bytes += len(kept)
        if self._pending_bytes >= _BLOCK_BYTES:
            self._flush()

    def _flush(self) -> None:
        if not self._batches:
            return
        sizes = struct.pack(f">{len(self._batches)}I", *map(len, self._batches))
        block = Block(
            kind=BATCHES,
            position=self._start,
            end=self.position,
            last_offset=self.last_offset,
            batch_count=len(self._batches),
            last_position=self._last_position,
            last_digest=zlib.crc32(self._last_batch[:_CRC_FROM]),
            inode=self._inode,
            body=zlib.compress(sizes + b"".join(self._batches), 1),
        )
        self._blocks.append(block.encode())
        self._batches = []
        self._pending_bytes = 0


# 5. Reading segments

_RWF_DONTCACHE = 0x80
_PAGE_BYTES = 4096
_UNSUPPORTED = (errno.EOPNOTSUPP, errno.EINVAL, errno.ENOSYS)
_BATCH_START = re.compile(rb"\x02(?<=\x00.{15}\x02)(?=.{4}\x00[\x00-\x7f])", re.DOTALL)
"""Matches the magic of a possible header."""


class _Throttle:
    """Counts the bytes that are read, and waits to keep their rate. A rate of 0 means no limit."""

    def __init__(self, bytes_per_second: int) -> None:
        self.read_bytes = 0
        self._rate = bytes_per_second
        self._due = time.monotonic()

    def count(self, size: int) -> None:
        self.read_bytes += size
        if self._rate:
            now = time.monotonic()
            self._due = max(self._due, now - 0.1) + size / self._rate
            time.sleep(max(self._due - now, 0))


class _SourceFile:
    """A file of the broker, up to the size that it had when it was opened.

    It leaves the page cache as it is: with RWF_DONTCACHE, or else with O_DIRECT if the broker no longer writes the
    file. POSIX_FADV_DONTNEED would also drop the pages that consumers need.
    """

    def __init__(self, path: Path, throttle: _Throttle, is_inactive: bool) -> None:
        self._descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
        self.status = os.fstat(self._descriptor)
        if not stat.S_ISREG(self.status.st_mode):
            self.close()
            raise OSError(errno.EINVAL, NOT_REGULAR)
        self.size = self.status.st_size
        self._throttle = throttle
        self._window = b""
        self._window_start = 0
        self._modes: list[tuple[int, int]] = []
        """The flags of the file and of the call, for each way of reading that is still to be tried."""
        if sys.platform == "linux":
            self._modes.append((0, _RWF_DONTCACHE))
            if is_inactive or time.time() - self.status.st_mtime > 60:
                self._modes.append((os.O_DIRECT, 0))  # It would flush the pages of an active file.

    def close(self) -> None:
        os.close(self._descriptor)

    def get(self, position: int, length: int, ahead: int = MIB) -> bytes:
        """Returns `length` bytes, or fewer at the end. A read from the disk takes at least `ahead` bytes."""
        end = min(position + length, self.size)
        if end <= position:
            return b""
        if position < self._window_start or end > self._window_start + len(self._window):
            self._window_start = position - position % _PAGE_BYTES
            wanted = min(max(end, position + ahead), self.size) - self._window_start
            self._window = self._read(self._window_start, wanted + -wanted % _PAGE_BYTES)
            self._throttle.count(len(self._window))
            if len(self._window) < wanted:
                raise OSError(errno.EAGAIN, "it was truncated while it was read")
        return self._window[position - self._window_start : end - self._window_start]

    def _read(self, position: int, length: int) -> bytes:
        while self._modes:
            file_flags, call_flags = self._modes[0]
            try:
                fcntl.fcntl(self._descriptor, fcntl.F_SETFL, file_flags)
                with mmap.mmap(-1, length, mmap.MAP_PRIVATE) as aligned:
                    return aligned[: os.preadv(self._descriptor, [aligned], position, call_flags)]
            except (OSError, NotImplementedError) as error:
                if isinstance(error, OSError) and error.errno not in _UNSUPPORTED:
                    raise
                fcntl.fcntl(self._descriptor, fcntl.F_SETFL, 0)
                del self._modes[0]
        return os.pread(self._descriptor, length, position)


class _SegmentWalker:
    """Gives a stripper the batches and the damaged places of a segment.

    Python is too slow to verify every checksum. A user's batch is taken unverified only if its header is usual,
    continues its producer's sequence and leads to another usual header. So damage is not taken for a header.
    """

    def __init__(self, file: _SourceFile, stripper: Stripper) -> None:
        self._file = file
        self._stripper = stripper
        self._producers: dict[int, tuple[int, int, int]] = {}
        """For each producer id, the transactional bit, the epoch and the sequence that its next batch should have."""
        self._search_budget_bytes = 4 * file.size + MIB

    def walk(self) -> None:
        file = self._file
        stripper = self._stripper
        while stripper.position < file.size:
            if not stripper.is_internal:
                self._add_usual_headers()
            try:
                stripper.add_verified(self._read_verified(stripper.position))
            except Unreadable as flaw:
                self._skip_damage(stripper.position, flaw)

    def _add_usual_headers(self) -> None:
        """Adds batches by their headers alone, up to the first one whose checksum has to be verified."""
        stripper = self._stripper
        head, header = self._read_usual_header(stripper.position, _PAGE_BYTES)
        while (
            header
            and not stripper.needs_records(header[_ATTRIBUTES])
            and self._advance_sequence(header)
        ):
            size = _LOG_OVERHEAD + header[_LENGTH]
            last_offset = header[_BASE_OFFSET] + header[_LAST_OFFSET_DELTA]
            ahead = MIB if size < MIB // 16 else _HEADER.size
            next_head, header = self._read_usual_header(stripper.position + size, ahead)
            if not header or header[_BASE_OFFSET] <= last_offset:
                return
            stripper.add_header(head, size, last_offset)
            head = next_head

    def _read_usual_header(self, position: int, ahead: int) -> tuple[bytes, Sequence[int]]:
        head = self._file.get(position, _HEADER.size, ahead)
        header = _HEADER.unpack(head) if len(head) == _HEADER.size else ()
        return head, header if header and _is_usual(header) else ()

    def _advance_sequence(self, header: Sequence[int]) -> bool:
        """Returns whether a batch continues the sequence of its producer, or begins its next epoch."""
        attributes, delta, _, _, producer_id, producer_epoch, sequence, count = header[_ATTRIBUTES:]
        kind = attributes & _TRANSACTIONAL
        if producer_id == -1:
            return (kind, producer_epoch, sequence) == (0, -1, -1)
        expected = self._producers.get(producer_id)
        self._producers[producer_id] = (kind, producer_epoch, sequence + delta + 1)
        if expected is None or count != delta + 1:
            return False
        next_epoch = (expected[0], expected[1] + 1, 0)
        return (kind, producer_epoch, sequence) in (expected, next_epoch)

    def _read_verified(self, position: int) -> bytes:
        rest = self._file.size - position
        if rest < _PREFIX.size:
            raise Unreadable("torn_tail", f"the file ends {rest} bytes into a batch header")
        offset, length, magic = _PREFIX.unpack(self._file.get(position, _PREFIX.size))
        size = _LOG_OVERHEAD + length
        if size > rest and magic <= 2 and 0 <= offset < _MAX_OFFSET:
            raise Unreadable(
                "torn_tail", f"a batch declares {size} bytes, but the file has only {rest} more"
            )
        if not (_HEADER.size if magic == 2 else _LEGACY_MIN_BYTES) <= size <= rest:
            raise Unreadable("bad_length", "a batch declares an impossible length")
        if size > MAX_BYTES:
            raise Unreadable("too_large", f"a batch has more than {MAX_BYTES:,} bytes")
        batch = self._file.get(position, size)
        is_valid = self._stripper.is_crc_valid(batch)
        if magic > 2:
            following = self._file.get(position + size + _MAGIC_AT, 1)
            if not is_valid and magic < 0x80 and following in (b"", b"\0", bytes([magic])):
                raise Unreadable("bad_version", f"a batch has the unknown message format {magic}")
            raise Unreadable("bad_magic", "a batch has an invalid magic byte")
        if not is_valid:
            raise Unreadable("crc", "the checksum of a batch does not match its bytes")
        return batch

    def _skip_damage(self, position: int, flaw: Unreadable) -> None:
        """Notes the damage from a flaw up to the next valid batch."""
        if self._is_zero_to_end(position):
            detail = "the rest of the file contains only zeros"
            self._stripper.add_damage(self._file.size - position, "zero_tail", detail, None)
            return

        # If the batch's length is right, only this batch is damaged.
        length = int.from_bytes(self._file.get(position + 8, 4), "big")
        size = _LOG_OVERHEAD + length
        if flaw.reason not in ("torn_tail", "bad_length"):
            next_offset = self._read_valid_offset(position + size)
            if next_offset is not None or self._is_zero_to_end(position + size):
                self._stripper.add_damage(size, flaw.reason, flaw.detail, next_offset)
                return

        end = self._find_next_batch(position + 1)
        next_offset = self._read_valid_offset(end)
        reason, detail = flaw.reason, flaw.detail
        if next_offset is not None and reason in ("torn_tail", "too_large"):
            reason = "bad_length"
            detail = "the length of a batch is wrong: another batch begins inside it"
        elif next_offset is None and reason == "crc":
            reason = "bad_length"
            detail = "a batch has a wrong checksum, and no valid batch follows it"
        self._stripper.add_damage(end - position, reason, detail, next_offset)

    def _is_zero_to_end(self, position: int) -> bool:
        step = MIB // 16
        pieces = (self._file.get(at, step) for at in range(position, self._file.size, step))
        return all(piece == bytes(len(piece)) for piece in pieces)

    def _read_valid_offset(self, position: int) -> int | None:
        """Returns the offset of the batch at a position, if it is valid and could be the next one."""
        try:
            offset: int = _PREFIX.unpack_from(self._read_verified(position))[0]
        except Unreadable:
            return None
        return offset if self._stripper.last_offset < offset < _MAX_OFFSET else None

    def _find_next_batch(self, start: int) -> int:
        """Returns the position of the next valid batch, or the end of the file."""
        step = MIB // 16
        for at in range(start, self._file.size, step):
            for match in _BATCH_START.finditer(self._file.get(at, step + _HEADER.size)):
                position = at + match.start() - _MAGIC_AT
                _, header = self._read_usual_header(position, MIB)
                if header and header[_LENGTH] <= min(self._search_budget_bytes, self._file.size):
                    self._search_budget_bytes -= header[_LENGTH]
                    if self._read_valid_offset(position) is not None:
                        return position
        return self._file.size


def _find_reusable_blocks(stored: bytes, file: _SourceFile) -> list[Block]:
    """Returns the first blocks of an earlier collection, as far as the segment still begins with their batches."""
    blocks = []
    with suppress(Unreadable):  # The rest is collected again.
        for block in read_blocks(lambda at, size: stored[at : at + size], len(stored)):
            if block.kind != BATCHES or block.inode != file.status.st_ino or block.end > file.size:
                break
            if zlib.crc32(file.get(block.last_position, _CRC_FROM, 0)) != block.last_digest:
                break
            blocks.append(block)
    return blocks


# 6. Stripping other files
#
# A damaged file may hold anything, so only what fits its format is copied.

_PARTITION_FOLDER = re.compile(r"([\w.-]+)-[0-9]+(\.[0-9a-f]{32}-(future|delete|stray))?", re.ASCII)
_SEGMENT_FILE = re.compile(
    r"([0-9]{20})(?:-[0-9]{10})?\.(log|index|timeindex|snapshot|txnindex|checkpoint)(\.deleted|\.cleaned|\.swap)?"
)
_OFFSET_LINE = rb"[0-9]{1,9}|[\w.-]{1,249} [0-9]{1,10} -?[0-9]{1,19}"
_CLEAN_SHUTDOWN = ".kafka_cleanshutdown"
_LOG_DIR_LINES = {
    "meta.properties": rb"(version|(cluster|node|broker|directory)\.id) *= *[\w.:+/\\=-]{1,64}",
    "replication-offset-checkpoint": _OFFSET_LINE,
    "recovery-point-offset-checkpoint": _OFFSET_LINE,
    "log-start-offset-checkpoint": _OFFSET_LINE,
    "cleaner-offset-checkpoint": _OFFSET_LINE,
    _CLEAN_SHUTDOWN: rb'\{( ?"(version|brokerEpoch)": ?(-?[0-9]{1,19}|null),?)*\}',
}
_PARTITION_LINES = {
    "partition.metadata": rb"version: [0-9]{1,9}|topic_id: [\w-]{22}",
    "leader-epoch-checkpoint": rb"-?[0-9]{1,10}( -?[0-9]{1,19})?",
}


def _strip_text(data: bytes, line_pattern: bytes) -> bytes:
    pattern = re.compile(b"(%s|)\r?" % line_pattern)
    return b"\n".join(line if pattern.fullmatch(line) else b"#" for line in data.split(b"\n"))


def _strip_index(file: _SourceFile, kind: str, log_bytes: int, offset_count: int) -> bytes:
    """Keeps the entries that point into the log. One entry of zeros stands for the others and for unused space."""
    if kind == "index":  # relative offset, position in the log
        entry, limits = struct.Struct(">II"), (offset_count, log_bytes)
    else:  # time, relative offset
        entry, limits = struct.Struct(">QI"), (_MAX_TIME_MS, offset_count)
    kept = bytearray()
    step = 3 * _PAGE_BYTES
    for at in range(0, file.size, step):
        piece = file.get(at, step, min(at, MIB))
        for first, second in entry.iter_unpack(piece[: len(piece) - len(piece) % entry.size]):
            if not first and not second:
                return bytes(kept) + bytes(entry.size)
            if first < limits[0] and second < limits[1]:
                kept += entry.pack(first, second)
    return bytes(kept) + bytes(entry.size if len(kept) < file.size else 0)


def _strip_producer_snapshot(data: bytes) -> bytes:
    """Replaces a damaged snapshot with zeros that are unreadable for the same reason."""
    if data[:2] == b"\0\1" and compute_crc32c(data[6:]) == int.from_bytes(data[2:6], "big"):
        return data
    count = data[6:10] if data[6:7] == b"\0" else b"\xff" * 4
    return (data[:2] + bytes(4) + count + bytes(len(data)))[: len(data)]


def _strip_txn_index(data: bytes) -> bytes:
    """Keeps the entries up to the first impossible one, which becomes one of an unknown version."""
    entry = struct.Struct(">hqqqq")
    end = len(data) - len(data) % entry.size
    for at in range(0, end, entry.size):
        version, *numbers = entry.unpack_from(data, at)
        if version or not all(-1 <= number < _MAX_OFFSET for number in numbers):
            return data[:at] + entry.pack(-1, 0, 0, 0, 0)
    return data[:end].ljust(len(data), b"\0")


# 7. Outputs


class WrongUsage(Exception):
    """The command cannot work as it was given."""


class _Folder:
    """An output folder. Each file appears whole or not at all, so a collection may be killed at any time."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._locks: list[int] = []

    def claim(self, folder: str, source: Sequence[str]) -> None:
        """Locks the copy of one log directory. Files are removed there, so it must be empty or a collected copy."""
        path = self._root / folder
        earlier = self.read_manifest(folder)
        is_nested = any(self.read_manifest(str(parent)) for parent in Path(folder).parents)
        if is_nested or set(source).isdisjoint(earlier.get("source", source)):
            raise WrongUsage(
                f"{str(self._root)!a} already contains a copy of other log directories of this broker. Pass "
                "all log directories of the broker in one command, and use a new --output."
            )
        path.mkdir(parents=True, exist_ok=True)
        self._lock(path)
        if earlier.get("method") != "collect" and set(os.listdir(path)) - {MANIFEST + ".tmp"}:
            raise WrongUsage(
                f"{str(path)!a} contains files that collect did not write. Because collect "
                "deletes files in its output, use another --output."
            )

    def _lock(self, path: Path) -> None:
        self._locks.append(os.open(path, os.O_RDONLY))
        try:
            fcntl.flock(self._locks[-1], fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise OSError(errno.EBUSY, "another collection is writing it", str(path)) from None
        except OSError as error:
            # NFS cannot lock a folder, and the collection then goes on without a lock.
            if error.errno not in (errno.EBADF, errno.ENOLCK, *_UNSUPPORTED):
                raise

    def read_manifest(self, folder: str) -> dict[str, Any]:
        try:
            fields = dict(json.loads(self.read(f"{folder}/{MANIFEST}") or b"{}"))
            if fields.get("version", VERSION) > VERSION:
                raise WrongUsage(
                    f"{folder!a} in --output has copy format {fields['version']}, which is newer than "
                    "this collector. Upgrade the collector, or use another --output."
                )
            if fields.get("method") == "collect":
                fields.update(
                    started_ms=int(fields["started_ms"]),
                    is_live=fields["is_live"] is True,
                    files=dict(fields["files"]),
                    problems=dict(fields["problems"]),
                    source=set(fields["source"]),
                )
            return fields
        except (KeyError, ValueError, TypeError):
            raise WrongUsage(
                f"{folder!a} in --output has a damaged {MANIFEST}, so that copy cannot be "
                "continued. Use another --output, or delete that folder."
            ) from None

    def read(self, name: str) -> bytes | None:
        try:
            return (self._root / name).read_bytes()
        except FileNotFoundError:
            return None

    def read_unchanged(self, name: str, source: os.stat_result) -> bytes | None:
        """Returns an earlier copy of a file that was not written to since."""
        path = self._root / name
        is_unchanged = path.exists() and path.stat().st_mtime_ns == source.st_mtime_ns
        return path.read_bytes() if is_unchanged else None

    def write(self, name: str, data: bytes, modified_ns: int) -> None:
        path = self._root / name
        temporary = self._root / (name + ".tmp")
        if self.read(name) != data:
            path.parent.mkdir(exist_ok=True)
            temporary.write_bytes(data)
            temporary.replace(path)
        os.utime(path, ns=(modified_ns, modified_ns))

    def remove(self, name: str) -> None:
        (self._root / name).unlink(missing_ok=True)

    def keep_only(self, folder: str, files: Mapping[str, int]) -> None:
        """Removes the copies of partitions and files that the broker no longer has. Other files stay."""
        for path in list((self._root / folder).iterdir()):
            if path.is_symlink():
                continue
            if _PARTITION_FOLDER.fullmatch(path.name) and path.is_dir():
                for file in filter(_is_collected, list(path.iterdir())):
                    if f"{path.name}/{file.name}" not in files:
                        file.unlink()
                if not os.listdir(path):
                    path.rmdir()
            elif path.name in _LOG_DIR_LINES and path.name not in files:
                path.unlink()

    def close(self) -> None:
        for descriptor in self._locks:
            os.close(descriptor)


def _is_collected(file: Path) -> bool:
    """Whether a collection writes such a file into the folder of a partition. It never writes a whole segment."""
    name = _remove_suffix(file.name, ".tmp")
    if file.is_symlink() or not file.is_file():
        return False
    match = _SEGMENT_FILE.fullmatch(_remove_suffix(name, HEADERS_SUFFIX))
    if match is None:
        return name in _PARTITION_LINES
    return name.endswith(HEADERS_SUFFIX) == (match[2] in ("log", "checkpoint"))


def _remove_suffix(name: str, suffix: str) -> str:
    """Python 3.8 has no `str.removesuffix`."""
    return name[: -len(suffix)] if name.endswith(suffix) else name


class _Archive:
    """A tar archive on standard output. It knows no earlier collection."""

    def __init__(self) -> None:
        self._tar = tarfile.open(fileobj=sys.stdout.buffer, mode="w|")  # noqa: SIM115 - see `close`

    def read(self, name: str) -> bytes | None:
        return None

    def read_unchanged(self, name: str, source: os.stat_result) -> bytes | None:
        return None

    def write(self, name: str, data: bytes, modified_ns: int) -> None:
        member = tarfile.TarInfo(name)
        member.size = len(data)
        member.mtime = modified_ns // 10**9
        self._tar.addfile(member, io.BytesIO(data))

    def close(self) -> None:
        self._tar.close()
        sys.stdout.buffer.flush()


# 8. Collecting one directory

_ATTEMPTS = 3
_NEEDS_FINISHED_COPY = (
    "--only-coordinators updates a finished copy, but --output does not name a folder with one. "
    "First collect into a folder without --only-coordinators."
)


class _CollectedSegment(NamedTuple):
    """What was collected of a segment."""

    size_bytes: int = 0
    last_offset: int = -1
    is_unchanged: bool = False


class _Collection:
    """The collection of one log directory into the folder `name` of an output."""

    def __init__(
        self, source: Path, name: str, output: _Folder | _Archive, throttle: _Throttle
    ) -> None:
        self.source = source
        self.name = name
        self.identities = [
            f"{zlib.crc32(bytes(source)):08x}",
            *_read_properties(source, r"directory\.id=([\w-]{22})"),
        ]
        self.files: dict[str, int] = {}
        self.problems: dict[str, str] = {}
        self._output = output
        self._throttle = throttle
        self._started_ms = time.time_ns() // 10**6
        self._is_live = _is_broker_running(source)
        self._shutdown_file = self._identify_shutdown_file()
        self._segments: dict[tuple[str, str | None], _CollectedSegment] = {}

    def resume_for_coordinators(self, earlier: Mapping[str, Any]) -> None:
        """Takes over everything but `__transaction_state` from the finished collection in the output."""
        if not earlier.get("finished_ms"):
            raise WrongUsage(_NEEDS_FINISHED_COPY)
        self._started_ms = earlier["started_ms"]
        self._is_live = earlier["is_live"]
        self.files = earlier["files"]
        self.problems = earlier["problems"]
        self._forget(TXN_TOPIC + "-")
        was_stopped = self.files.pop(_CLEAN_SHUTDOWN, None) is not None
        has_run_since = self._shutdown_file and self._shutdown_file[1] > self._started_ms * 10**6
        if not was_stopped or has_run_since:
            self._shutdown_file = None

    def begin(self) -> None:
        self._write_manifest(None)
        if isinstance(self._output, _Folder):
            self._output.remove(f"{self.name}/{_CLEAN_SHUTDOWN}")

    def add_checkpoints(self) -> None:
        for name in _LOG_DIR_LINES:
            if name != _CLEAN_SHUTDOWN:
                self._add_file(name)

    def add_partitions(self, *, of_coordinators: bool) -> None:
        """Adds the partitions of `__transaction_state`, or the others, including those that appear meanwhile."""
        done: set[str] = set()
        for _ in range(_ATTEMPTS):
            for folder in sorted(set(_list_partitions(self.source)) - done):
                if (folder.rpartition("-")[0] == TXN_TOPIC) == of_coordinators:
                    self._add_partition(folder)
                done.add(folder)

    def finish(self) -> None:
        # This file tells the audit that all files show the same moment. That is false if the broker ran meanwhile.
        if self._shutdown_file and self._shutdown_file == self._identify_shutdown_file():
            self._add_file(_CLEAN_SHUTDOWN)
        if isinstance(self._output, _Folder):
            self._output.keep_only(self.name, self.files)
        self._write_manifest(time.time_ns() // 10**6)

    def _identify_shutdown_file(self) -> tuple[int, int] | None:
        """Returns the inode and the time of the file that a clean stop leaves, if it is there."""
        try:
            status = (self.source / _CLEAN_SHUTDOWN).stat()
        except FileNotFoundError:
            return None
        return status.st_ino, status.st_mtime_ns

    def _write_manifest(self, finished_ms: int | None) -> None:
        manifest = format_manifest(
            method="collect",
            started_ms=self._started_ms,
            finished_ms=finished_ms,
            is_live=self._is_live,
            problems=sorted(self.problems.items()),
            files=self.files,
            source=self.identities,
        )
        self._output.write(f"{self.name}/{MANIFEST}", manifest, time.time_ns())

    def _forget(self, prefix: str) -> None:
        for name in [name for name in (*self.files, *self.problems) if name.startswith(prefix)]:
            self.files.pop(name, None)
            self.problems.pop(name, None)

    def _add_partition(self, folder: str) -> None:
        """Adds a partition, and begins again if retention, the cleaner or a truncation removed a part meanwhile."""
        for attempt in range(_ATTEMPTS):
            if attempt:
                self._forget(folder + "/")
            try:
                listed = sorted(os.listdir(self.source / folder))
            except (FileNotFoundError, NotADirectoryError):
                return  # Its topic was deleted, or it has moved.
            except OSError as error:
                self.problems[folder] = error.strerror or "cannot be read"
                return
            names = _order_partition_files(listed)
            active_base = max((name[:20] for name in names if name.endswith(".log")), default="")
            self._segments = {}
            results = [
                self._add_file(f"{folder}/{name}", name[:20] < active_base) for name in names
            ]
            if all(results):
                return

    def _add_file(self, name: str, is_inactive: bool = False) -> bool:
        """Adds one file. Returns False if the broker has removed or truncated it."""
        match = _SEGMENT_FILE.fullmatch(name.rpartition("/")[2])
        target = name + HEADERS_SUFFIX if match and match[2] in ("log", "checkpoint") else name
        try:
            with closing(_SourceFile(self.source / name, self._throttle, is_inactive)) as file:
                data = self._strip_file(file, target, match)
        except FileNotFoundError:
            return False
        except OSError as error:
            self.problems[name] = error.strerror or "cannot be read"
            return error.errno != errno.EAGAIN
        self._output.write(f"{self.name}/{target}", data, file.status.st_mtime_ns)
        self.files[target] = len(data)
        return True

    def _strip_file(self, file: _SourceFile, target: str, match: re.Match[str] | None) -> bytes:
        """Returns the content of `target` in the copy. `match` is that of `_SEGMENT_FILE`, or None for a text file."""
        folder, _, name = target.rpartition("/")
        if file.size > MAX_BYTES and not name.endswith(HEADERS_SUFFIX):
            raise OSError(errno.EFBIG, f"it has more than {MAX_BYTES:,} bytes")
        if match is None:
            patterns = _PARTITION_LINES if folder else _LOG_DIR_LINES
            return _strip_text(file.get(0, file.size), patterns[name])
        base, kind, suffix = match.groups()
        if suffix in (".deleted", ".cleaned") or folder.endswith(("-delete", "-stray")):
            return b""  # The audit needs only their names.
        if name.endswith(HEADERS_SUFFIX):
            data, segment = self._strip_segment(file, _PARTITION_FOLDER.sub(r"\1", folder), target)
            if kind == "log":
                self._segments[base, suffix] = segment
            return data
        log = self._segments.get((base, suffix), _CollectedSegment())
        if log.is_unchanged:
            stored = self._output.read_unchanged(f"{self.name}/{target}", file.status)
            if stored is not None and len(stored) == file.size:
                return stored
        if kind in ("index", "timeindex"):
            return _strip_index(file, kind, log.size_bytes, log.last_offset + 1 - int(base))
        strip = _strip_producer_snapshot if kind == "snapshot" else _strip_txn_index
        return strip(file.get(0, file.size))

    def _strip_segment(
        self, file: _SourceFile, topic: str, target: str
    ) -> tuple[bytes, _CollectedSegment]:
        """Keeps the blocks of the earlier collection that still fit the segment, and reads only what follows them."""
        name = f"{self.name}/{target}"
        stored = self._output.read(name) or b""
        version = int.from_bytes(stored[len(MAGIC) : len(MAGIC) + 1], "big")
        # Format 1 has emptied the assignments. Only blocks whose batches the segment still holds are ever reused,
        # so reading it again loses nothing.
        is_emptied = topic == OFFSETS_TOPIC and version < 2
        blocks = [] if is_emptied else _find_reusable_blocks(stored, file)
        is_complete = bool(blocks) and blocks[-1].end == file.size
        if is_complete and self._output.read_unchanged(name, file.status) is None:
            blocks, is_complete = [], False  # It was written to, but has not grown.
        stripper = Stripper(topic, inode=file.status.st_ino)
        if blocks:
            stripper.position = blocks[-1].end
            stripper.last_offset = blocks[-1].last_offset
        _SegmentWalker(file, stripper).walk()
        data = b"".join([*map(Block.encode, blocks), stripper.take()])
        return data, _CollectedSegment(file.size, stripper.last_offset, is_complete)


def _order_partition_files(names: Sequence[str]) -> list[str]:
    """Returns the files to collect. A log comes before its indexes, which are stripped to what was read of it."""
    of_segments = sorted(
        filter(_SEGMENT_FILE.fullmatch, names), key=lambda name: (name[:20], ".log" not in name)
    )
    return [name for name in names if name in _PARTITION_LINES] + of_segments


def _is_broker_running(log_dir: Path) -> bool:
    """Whether a broker holds the directory's lock. If not, the files may be far older than their collection."""
    with suppress(OSError), open(log_dir / ".lock", "rb") as lock:
        try:
            os.lockf(lock.fileno(), os.F_TEST, 0)  # This only asks; it takes no lock.
        except (BlockingIOError, PermissionError):
            return True
    return False


def _read_properties(log_dir: Path, pattern: str) -> list[str]:
    try:
        return re.findall(f"(?ma)^{pattern}$", (log_dir / "meta.properties").read_text("latin-1"))
    except OSError:
        return []  # The collection reports a file that is there but unreadable.


def _list_partitions(log_dir: Path) -> list[str]:
    return list(filter(_PARTITION_FOLDER.fullmatch, os.listdir(log_dir)))


# 9. Collecting a broker


def _find_log_dirs(path: Path, depth: int = 3) -> list[Path]:
    """Returns a log directory itself, or those below a folder."""
    names = os.listdir(path)
    if MANIFEST in names:
        raise WrongUsage(
            f"{str(path)!a} is a copy that collect or fetch wrote, not a "
            "broker's log directory. You can audit it as it is."
        )
    if _LOG_DIR_LINES.keys() & names:
        return [path]
    children = [path / name for name in sorted(names) if name != "lost+found"]
    folders = [child for child in children if child.is_dir()]
    partitions = (folder for folder in folders if _PARTITION_FOLDER.fullmatch(folder.name))
    if any(_SEGMENT_FILE.fullmatch(name) for folder in partitions for name in os.listdir(folder)):
        return [path]
    return [found for folder in folders if depth for found in _find_log_dirs(folder, depth - 1)]


def _name_log_dirs(paths: Sequence[str], output: str) -> dict[str, Path]:
    """Names each copy after its broker, so that brokers can share an output. Several directories add their path."""
    by_broker: dict[str, list[Path]] = {}
    target = Path(output).resolve()
    for path in paths:
        try:
            log_dirs = _find_log_dirs(Path(path).resolve())
        except OSError as error:
            raise WrongUsage(f"{str(error.filename)!a} cannot be read: {error.strerror}") from None
        if not log_dirs:
            raise WrongUsage(
                f"{path!a} contains no Kafka log directory. Pass the "
                "directories in the broker's setting log.dirs."
            )
        for log_dir in log_dirs:
            if output != "-" and log_dir in (target, *target.parents):
                raise WrongUsage(
                    "--output is inside a log directory, which would keep the broker "
                    "from starting. Choose a folder outside log.dirs."
                )
            ids = _read_properties(log_dir, r"(?:node|broker)\.id=([0-9]{1,10})")
            name = f"broker-{ids[0]}" if ids else log_dir.name
            by_broker.setdefault(name, []).append(log_dir)
    return {
        os.path.normpath(name / log_dir.relative_to(os.path.commonpath(log_dirs))): log_dir
        for name, log_dirs in by_broker.items()
        for log_dir in log_dirs
    }


def collect(paths: Sequence[str], target: str, rate: int, only_coordinators: bool) -> int:
    """Writes the copy to a folder, or as an archive to standard output. Returns the exit code."""
    log_dirs = _name_log_dirs(paths, target)
    throttle = _Throttle(rate)
    if target == "-" and sys.stdout.isatty():
        raise WrongUsage(
            "--output - writes a tar archive to standard output, which is a terminal. Redirect it to a "
            "file or a pipe. With ssh, docker or kubectl, leave out the option -t."
        )
    if target == "-" and only_coordinators:
        raise WrongUsage(_NEEDS_FINISHED_COPY)
    output = _Archive() if target == "-" else _Folder(Path(target))
    with closing(output):
        collections = [_Collection(path, name, output, throttle) for name, path in log_dirs.items()]
        for collection in collections:
            if isinstance(output, _Folder):
                output.claim(collection.name, collection.identities)
                if only_coordinators:
                    collection.resume_for_coordinators(output.read_manifest(collection.name))
        _collect_in_order(collections, only_coordinators)
    _print_result(collections, throttle)
    return 3 if any(collection.problems for collection in collections) else 0


def _collect_in_order(collections: Sequence[_Collection], only_coordinators: bool) -> None:
    """Collects checkpoints, then data, then coordinators, so that the copy holds the transaction of every batch."""
    for collection in collections:
        collection.begin()
        if not only_coordinators:
            collection.add_checkpoints()
    if not only_coordinators:
        for collection in collections:
            collection.add_partitions(of_coordinators=False)
    for collection in collections:
        collection.add_partitions(of_coordinators=True)
    for collection in collections:
        collection.finish()


def _print_result(collections: Sequence[_Collection], throttle: _Throttle) -> None:
    for collection in collections:
        for name, why in collection.problems.items():
            print(f"not collected: {str(collection.source / name)!a}: {why}", file=sys.stderr)
    sizes = [size for collection in collections for size in collection.files.values()]
    summary = f"Read {throttle.read_bytes:,} bytes. The copy has {sum(sizes):,} bytes in {len(sizes):,} files."
    print(summary, file=sys.stderr)


# 10. The command line


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise WrongUsage(ascii(message)[1:-1])


def _parse_rate(text: str) -> int:
    match = re.fullmatch(r"([0-9]+)([KMG]?)B?", text.upper())
    if match is None:
        raise argparse.ArgumentTypeError("a number of bytes is expected, such as 50000000 or 50M")
    return int(match[1]) * {"": 1, "K": 10**3, "M": 10**6, "G": 10**9}[match[2]]


def build_parser(program: str) -> argparse.ArgumentParser:
    """Declares the options."""
    parser = _Parser(
        prog=program,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        description=(
            "Copy a broker's log directories without user data.\n\n"
            "Run this command on each broker. It copies what the audit needs: batch headers,\n"
            "transaction markers, Kafka's internal topics, indexes and checkpoints. It does\n"
            "not copy the keys and values of your records. Afterwards, audit the copy with\n"
            "--input."
        ),
        epilog=(
            f"Example:\n  {program} /var/lib/kafka --output copy/broker-1\n\n"
            "Exit codes:\n"
            "  0  The logs were collected.\n"
            "  2  The command line is wrong.\n"
            "  3  Some files could not be read.\n"
            "  4  The command could not finish."
        ),
    )
    parser.add_argument(
        "log_dirs",
        nargs="+",
        metavar="LOG_DIR",
        help="All directories in the broker's log.dirs and metadata.log.dir.",
    )
    parser.add_argument(
        "--output",
        required=True,
        metavar="DIR",
        help="The folder for the copy. Later runs add only what is new. With -, the command writes a tar archive "
        "to standard output.",
    )
    parser.add_argument(
        "--max-bytes-per-second",
        type=_parse_rate,
        default="100M",
        metavar="N",
        help="Read at most this many bytes per second. 0 means no limit.  [default: 100M]",
    )
    parser.add_argument(
        "--only-coordinators",
        action="store_true",
        help=f"Update only {TXN_TOPIC} in a finished copy. Run this on each broker after you have collected all.",
    )
    return parser


def main(arguments: Sequence[str], program: str = "collect.py") -> int:
    """Runs one command line and returns its exit code."""
    parser = build_parser(program)
    try:
        options = parser.parse_args(arguments)
        # This file runs alone, so it cannot ask pipeline/model/address.py.
        if not options.output or re.match(r"[A-Za-z][A-Za-z0-9+.-]+:/|.*://", options.output):
            raise WrongUsage(
                "--output must be the path of a local folder, or - for standard output."
            )
        rate = options.max_bytes_per_second
        return collect(options.log_dirs, options.output, rate, options.only_coordinators)
    except SystemExit:  # argparse has printed the help.
        return 0
    except (WrongUsage, OSError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 2 if isinstance(error, WrongUsage) else 4
    except KeyboardInterrupt:
        print("error: the command was interrupted. Run it again to continue.", file=sys.stderr)
    except Exception:  # Python would exit with 1, which means findings.
        traceback.print_exc()
    return 4


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
