"""The group records of `__consumer_offsets` as Kafka writes them, for histories with members and assignments.

Like `tests/support/builders.py`, this only encodes. Each function returns records for `builders.batch`:

    members = [Member("a", {"in": [0]}), Member("b", {"in": [1]})]
    builders.batch(0, [classic_group("g", members)])
    builders.batch(0, [group_epoch("g", 1), consumer_assignment("g", "a", {"in": [0]})])

The audit knows the owner of a commit only if the log has no gap in its offsets between the two.
"""

import base64
import struct
import uuid
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from tests.support.builders import NOW_MS, Rec, compact_string, group_key, string, uvarint
from tests.support.log_layout import topic_id

PRIVATE = "PLANTED-SECRET"
"""The text in every field that may reach neither an output nor a copy."""
_PRIVATE = compact_string(PRIVATE)
_TAGS = b"\1\x09" + uvarint(len(PRIVATE)) + PRIVATE.encode()


class Member(NamedTuple):
    """A member of a classic group. Its partitions are given by topic, or as the bytes of an assignment."""

    member_id: str
    partitions: Mapping[str, Sequence[int]] | bytes = {}
    process_id: str | None = None


def _array(entries):
    return struct.pack(">i", len(entries)) + b"".join(entries)


def _compact_array(entries):
    return uvarint(len(entries) + 1) + b"".join(entries)


def _int32s(numbers):
    return [struct.pack(">i", number) for number in numbers]


def _bytes(content):
    return struct.pack(">i", len(content)) + content


def classic_assignment(partitions):
    """Returns a `ConsumerProtocolAssignment`."""
    topics = [string(topic) + _array(_int32s(numbers)) for topic, numbers in partitions.items()]
    return b"\0\3" + _array(topics) + _bytes(PRIVATE.encode())


def _subscription(process_id):
    user_data = struct.pack(">ii", 11, 11) + uuid.UUID(process_id).bytes if process_id else b""
    user_data += _bytes(PRIVATE.encode())
    rest = _array([]) + struct.pack(">i", -1) + string(PRIVATE)
    return b"\0\3" + _array([string(PRIVATE)]) + _bytes(user_data) + rest


def classic_group(
    group_id, members=(), *, generation=1, version=3, protocol_type="consumer", state_ms=NOW_MS
):
    """Returns the record that ends a rebalance. Members with a process id make it a Kafka Streams group."""
    text, array, tags = (
        (compact_string, _compact_array, _TAGS) if version >= 4 else (string, _array, b"")
    )

    def encode(member):
        is_encoded = isinstance(member.partitions, bytes)
        assignment = member.partitions if is_encoded else classic_assignment(member.partitions)
        blobs = (_subscription(member.process_id), assignment)
        fields = text(member.member_id) + text(PRIVATE) * (3 if version >= 3 else 2)
        fields += struct.pack(">i", 45_000) * (2 if version else 1)
        sized = (uvarint(len(blob) + 1) + blob if version >= 4 else _bytes(blob) for blob in blobs)
        return fields + b"".join(sized) + tags

    assignor = "stream" if any(member.process_id for member in members) else PRIVATE
    value = struct.pack(">h", version) + text(protocol_type) + struct.pack(">i", generation)
    value += text(assignor) + text(PRIVATE) + struct.pack(">q", state_ms) * (version >= 2)
    return Rec(group_key(group_id), value + array(list(map(encode, members))) + tags)


def group_epoch(group_id, epoch, *, is_streams=False):
    """Returns the own record of a consumer group (KIP-848) or a streams group (KIP-1071)."""
    value = struct.pack(">hi", 0, epoch) + bytes(8 * is_streams) + b"\0"
    return Rec(group_key(group_id, 17 if is_streams else 3), value)


def _current_assignment(epoch, lists, encode_name):
    arrays = (
        _compact_array(
            [
                encode_name(name) + _compact_array(_int32s(numbers)) + _TAGS
                for name, numbers in (partitions or {}).items()
            ]
        )
        for partitions in lists
    )
    return struct.pack(">hiib", 0, epoch, epoch - 1, 0) + b"".join(arrays) + _TAGS


def consumer_assignment(group_id, member_id, partitions, *, revoking=None, epoch=1):
    """Returns what a member of a consumer group owns. The topics have the ids that `LogDir` gives them."""

    def encode_topic(topic):
        return base64.urlsafe_b64decode(topic_id(topic) + "==")

    value = _current_assignment(epoch, (partitions, revoking), encode_topic)
    return Rec(group_key(group_id, 8, member_id), value)


def streams_assignment(group_id, member_id, active, *, standby=None, revoking=None, epoch=1):
    """Returns the tasks of a member of a streams group, which are given as partitions by subtopology id."""
    lists = (active, standby, None, revoking, None, None)
    value = _current_assignment(epoch, lists, compact_string)
    return Rec(group_key(group_id, 22, member_id), value)


def streams_member(group_id, member_id, process_id):
    """Returns the record that names the process of a member of a streams group."""
    value = bytes(2) + _PRIVATE * 4 + struct.pack(">ii", 300_000, 0) + compact_string(process_id)
    value += b"\1" + _PRIVATE + struct.pack(">H", 8080) + b"\0"
    value += _compact_array([_PRIVATE * 2 + b"\0"]) + _TAGS
    return Rec(group_key(group_id, 19, member_id), value)


def streams_topology(group_id, sources, *, changelogs=None, repartitions=None):
    """Returns the topology of a streams group. Each argument lists topics by subtopology id."""

    def encode_internal(topics):
        rest = struct.pack(">ih", 0, -1) + _compact_array([_PRIVATE * 2 + b"\0"]) + _TAGS
        return _compact_array([compact_string(topic) + rest for topic in topics])

    subtopologies = [
        compact_string(name)
        + _compact_array(list(map(compact_string, topics)))
        + _compact_array([_PRIVATE])
        + encode_internal((changelogs or {}).get(name, ()))
        + _compact_array([])
        + encode_internal((repartitions or {}).get(name, ()))
        + _compact_array([_compact_array([bytes(2)]) + b"\1\1\0"])
        + _TAGS
        for name, topics in sources.items()
    ]
    return Rec(group_key(group_id, 23), bytes(6) + _compact_array(subtopologies) + _TAGS)


def tombstone(record):
    """Returns the record that deletes another one, as when a member leaves or a group is deleted."""
    return Rec(record.key, None)
