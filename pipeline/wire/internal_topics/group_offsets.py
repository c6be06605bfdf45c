"""Decodes the records of `__consumer_offsets`.

Source: `OffsetCommitKey.json`, `OffsetCommitValue.json`, `GroupMetadataKey.json`,
`GroupMetadataValue.json` and the records of the newer group types (KIP-848, 932, 1071). An
unknown record type is counted and is not an error, because brokers skip it too.
"""

from __future__ import annotations

import struct
from functools import lru_cache
from typing import NamedTuple

from pipeline.wire.cursor import Cursor
from pipeline.wire.errors import WireError
from pipeline.wire.limits import DEFAULT_LIMITS

GROUP_METADATA_TYPE = 2
HIGHEST_OFFSET_COMMIT_VERSION = 4
HIGHEST_GROUP_METADATA_VERSION = 4
TAG_TOPIC_ID = 0
_CACHE_ENTRIES = 4096
_CACHED_KEY_BYTES = 512

# Record types whose key is the group id, and those whose key goes on with a second string.
_GROUP_KEYS = frozenset({3, 4, 6, 9, 11, 12, 15, 17, 18, 20, 23})
_MEMBER_KEYS = frozenset({5, 7, 8, 10, 13, 14, 19, 21, 22})
_REGULAR_EXPRESSION_KEY = 16
# Record types whose value starts with the group, assignment, member or topology epoch.
_EPOCH_FIRST = frozenset({3, 6, 8, 11, 12, 14, 17, 20, 22, 23})

_TYPE = struct.Struct(">h")
_OFFSET_AND_EPOCH = struct.Struct(">qi")


class OffsetCommit(NamedTuple):
    """The next offset that a group will read. A tombstone has only the first three fields.

    Only value version 1 has `expire_timestamp_ms`. The commit's metadata is user data and is not kept.
    """

    group_id: str
    topic: str
    partition: int
    value_version: int | None = None
    offset: int = -1
    leader_epoch: int = -1
    commit_timestamp_ms: int = -1
    expire_timestamp_ms: int = -1


class GroupRecord(NamedTuple):
    """A record about a group or one of its members.

    Attributes:
        record_type: 2 for a classic group, 3 to 23 for the newer group types.
        value_version: None for a tombstone.
        generation_or_epoch: The generation of a classic group, or the epoch with which a newer record begins.
        member_count: Only a classic group has it, and `protocol_type`.
    """

    record_type: int
    group_id: str
    member_id: str | None = None
    value_version: int | None = None
    generation_or_epoch: int | None = None
    member_count: int | None = None
    protocol_type: str | None = None


class UnknownGroupRecord(NamedTuple):
    """A record of a type that is not known."""

    record_type: int


Entry = OffsetCommit | GroupRecord | UnknownGroupRecord


def decode(key: bytes | None, value: bytes | None) -> Entry:
    """Decodes one record.

    Raises:
        WireError: A known type has an unknown version, or the bytes do not follow the format.
    """
    if key is None or len(key) < _TYPE.size:
        raise WireError("group record without a key")
    record_type = _TYPE.unpack_from(key)[0]
    if record_type in (0, 1):
        return _decode_offset_commit(key, value)
    if record_type == GROUP_METADATA_TYPE:
        return _decode_group_metadata(key, value)
    return _decode_newer_record(record_type, key, value)


def _decode_offset_commit(key: bytes, value: bytes | None) -> OffsetCommit:
    names = _cached_key(key) if len(key) <= _CACHED_KEY_BYTES else _decode_offset_key(key)
    if value is None:
        return OffsetCommit(*names)
    cursor = Cursor(value)
    version = cursor.read_int16()
    if not 0 <= version <= HIGHEST_OFFSET_COMMIT_VERSION:
        reason = "bad_version" if version > 0 else "bad_record"
        raise WireError(f"an offset commit of version {version}", reason)
    cursor.is_flexible = version >= 4
    offset, epoch = cursor.unpack(_OFFSET_AND_EPOCH) if version >= 3 else (cursor.read_int64(), -1)
    cursor.skip_string()  # metadata
    commit_ms = cursor.read_int64()
    expire_ms = cursor.read_int64() if version == 1 else -1
    topic_id = cursor.read_tagged_fields().get(TAG_TOPIC_ID)
    if topic_id is not None and len(topic_id) != 16:
        raise WireError(f"a topic id has {len(topic_id)} bytes instead of 16")
    cursor.expect_end()
    return OffsetCommit(*names, version, offset, epoch, commit_ms, expire_ms)


def _decode_offset_key(key: bytes) -> tuple[str, str, int]:
    cursor = Cursor(key, _TYPE.size)
    group_id, topic, partition = cursor.read_string(), cursor.read_string(), cursor.read_int32()
    cursor.expect_end()
    return group_id, topic, partition


_cached_key = lru_cache(_CACHE_ENTRIES)(_decode_offset_key)


def _decode_group_metadata(key: bytes, value: bytes | None) -> Entry:
    cursor = Cursor(key, _TYPE.size)
    group_id = cursor.read_string()
    cursor.expect_end()
    if value is None:
        return GroupRecord(GROUP_METADATA_TYPE, group_id)
    cursor = Cursor(value)
    version = cursor.read_int16()
    if version < 0:
        raise WireError(f"group metadata of version {version}")
    if version > HIGHEST_GROUP_METADATA_VERSION:
        return UnknownGroupRecord(GROUP_METADATA_TYPE)
    cursor.is_flexible = version >= 4
    protocol_type, generation = cursor.read_string(), cursor.read_int32()
    cursor.skip_string(is_nullable=True)  # protocol
    cursor.skip_string(is_nullable=True)  # leader
    if version >= 2:
        cursor.read_int64()  # currentStateTimestamp
    member_count = cursor.read_count(10, DEFAULT_LIMITS.max_members)
    for _ in range(member_count):
        for _ in range(4 if version >= 3 else 3):  # memberId, groupInstanceId, clientId, clientHost
            cursor.skip_string(is_nullable=True)
        cursor.take(8 if version >= 1 else 4)  # timeouts
        for field in ("subscription", "assignment"):
            if cursor.read_nullable_bytes() is None and not cursor.is_flexible:
                raise WireError(f"the {field} of a group member is null")
        cursor.read_tagged_fields()
    cursor.read_tagged_fields()
    cursor.expect_end()
    return GroupRecord(
        GROUP_METADATA_TYPE, group_id, None, version, generation, member_count, protocol_type
    )


def _decode_newer_record(record_type: int, key: bytes, value: bytes | None) -> Entry:
    has_member = record_type in _MEMBER_KEYS
    if not (has_member or record_type in _GROUP_KEYS or record_type == _REGULAR_EXPRESSION_KEY):
        return UnknownGroupRecord(record_type)
    cursor = Cursor(key, _TYPE.size)
    group_id = cursor.read_string()
    member_id = cursor.read_string() if has_member else None
    if record_type == _REGULAR_EXPRESSION_KEY:
        cursor.read_string()
    cursor.expect_end()
    if value is None:
        return GroupRecord(record_type, group_id, member_id)
    cursor = Cursor(value)
    version = cursor.read_int16()
    # The fields of a newer version are unknown, but its key still shows that the group or member exists.
    epoch = cursor.read_int32() if version == 0 and record_type in _EPOCH_FIRST else None
    return GroupRecord(record_type, group_id, member_id, version, epoch)
