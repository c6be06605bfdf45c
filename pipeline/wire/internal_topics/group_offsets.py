"""Decodes the records of `__consumer_offsets`.

Source: `OffsetCommitKey.json`, `OffsetCommitValue.json`, `GroupMetadataKey.json`,
`GroupMetadataValue.json` and the records of the newer group types (KIP-848, 932, 1071). An
unknown record type is counted and is not an error, because brokers skip it too.
"""

import struct
from functools import lru_cache
from typing import NamedTuple

from pipeline.wire.cursor import Cursor
from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics import group_members
from pipeline.wire.internal_topics.group_members import Member, Topology, try_read
from pipeline.wire.limits import DEFAULT_LIMITS
from schemas.codes import GroupRecordType

GROUP_METADATA_TYPE = 2
HIGHEST_OFFSET_COMMIT_VERSION = 4
HIGHEST_GROUP_METADATA_VERSION = 4
TAG_TOPIC_ID = 0
TOPIC_ID_BYTES = 16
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
        members: See `bronze.group_metadata`.
    """

    record_type: int
    group_id: str
    member_id: str | None = None
    value_version: int | None = None
    generation_or_epoch: int | None = None
    member_count: int | None = None
    protocol_type: str | None = None
    members: tuple[Member, ...] | None = None
    topology: Topology | None = None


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
        raise WireError("a group record has no key")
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
        raise WireError(f"an offset commit has the unknown version {version}", reason)
    cursor.is_flexible = version >= 4
    offset, epoch = cursor.unpack(_OFFSET_AND_EPOCH) if version >= 3 else (cursor.read_int64(), -1)
    cursor.skip_string()  # metadata
    commit_ms = cursor.read_int64()
    expire_ms = cursor.read_int64() if version == 1 else -1
    topic_id = cursor.read_tagged_fields().get(TAG_TOPIC_ID)
    if topic_id is not None and len(topic_id) != TOPIC_ID_BYTES:
        raise WireError(f"a topic id has {len(topic_id)} bytes instead of {TOPIC_ID_BYTES}")
    cursor.expect_end()
    return OffsetCommit(*names, version, offset, epoch, commit_ms, expire_ms)


def _decode_offset_key(key: bytes) -> tuple[str, str, int]:
    cursor = Cursor(key, _TYPE.size)
    group_id = cursor.read_string()
    topic = cursor.read_string()
    partition = cursor.read_int32()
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
        raise WireError(f"a group record has the impossible version {version}")
    if version > HIGHEST_GROUP_METADATA_VERSION:
        return UnknownGroupRecord(GROUP_METADATA_TYPE)
    cursor.is_flexible = version >= 4
    protocol_type = cursor.read_string()
    generation = cursor.read_int32()
    is_streams = cursor.read_nullable_string() == group_members.STREAMS_ASSIGNOR
    cursor.skip_string(is_nullable=True)  # leader
    if version >= 2:
        cursor.read_int64()  # currentStateTimestamp
    member_count = cursor.read_count(10, DEFAULT_LIMITS.max_members)
    members = tuple(_read_member(cursor, version, is_streams) for _ in range(member_count))
    cursor.read_tagged_fields()
    cursor.expect_end()
    return GroupRecord(
        GROUP_METADATA_TYPE,
        group_id,
        value_version=version,
        generation_or_epoch=generation,
        member_count=member_count,
        protocol_type=protocol_type,
        members=select_consumers(protocol_type, members),
    )


def _read_member(cursor: Cursor, version: int, is_streams: bool) -> Member:
    member_id = cursor.read_nullable_string() or ""
    for _ in range(3 if version >= 3 else 2):  # groupInstanceId, clientId, clientHost
        cursor.skip_string(is_nullable=True)
    cursor.take(8 if version >= 1 else 4)  # timeouts
    subscription = cursor.read_nullable_bytes()
    assignment = cursor.read_nullable_bytes()
    if None in (subscription, assignment) and not cursor.is_flexible:
        raise WireError("the subscription or assignment of a group member is null")
    cursor.read_tagged_fields()
    return Member(
        member_id,
        group_members.decode_subscribed_process_id(subscription or b"") if is_streams else None,
        group_members.decode_classic_assignment(assignment or b""),
    )


def select_consumers(
    protocol_type: str | None, members: tuple[Member, ...]
) -> tuple[Member, ...] | None:
    """Returns the members of a classic group, unless they follow another protocol or a copy has emptied their ids.

    The member ids of other protocols are not kept, because those of Kafka Connect hold the address of a worker.
    """
    is_consumer = protocol_type == group_members.CONSUMER_PROTOCOL_TYPE
    return members if all(is_consumer and member.member_id for member in members) else None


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
    record = GroupRecord(record_type, group_id, member_id, version, epoch)
    return _add_details(record, Cursor(value, 2, is_flexible=True)) if version == 0 else record


def _add_details(record: GroupRecord, cursor: Cursor) -> GroupRecord:
    """Adds the assignment, the process id or the topology that a newer record holds."""
    process_id = assignment = None
    if record.record_type == GroupRecordType.STREAMS_TOPOLOGY:
        return record._replace(topology=try_read(group_members.read_topology, cursor))
    if record.record_type == GroupRecordType.CONSUMER_ASSIGNMENT:
        assignment = try_read(group_members.read_consumer_assignment, cursor)
    elif record.record_type == GroupRecordType.STREAMS_ASSIGNMENT:
        assignment = try_read(group_members.read_streams_assignment, cursor)
    elif record.record_type == GroupRecordType.STREAMS_MEMBER:
        process_id = try_read(group_members.read_streams_process_id, cursor)
    if process_id is None and assignment is None:
        return record
    return record._replace(members=(Member(record.member_id or "", process_id, assignment),))
