"""Decodes which member of a group was assigned what, and the topology of a streams group.

Clients write parts of these values, and a broker does not check them. So what cannot be decoded is unknown (None) and
is not damage. The same holds for the values that a copy of format 1 has emptied.

Source: `ConsumerProtocolAssignment.json`, `ConsumerProtocolSubscription.json`, `SubscriptionInfoData.json`, and the
values `ConsumerGroupCurrentMemberAssignment`, `StreamsGroupCurrentMemberAssignment`, `StreamsGroupMemberMetadata` and
`StreamsGroupTopology`.
"""

import base64
import uuid
from collections.abc import Callable
from typing import NamedTuple

from pipeline.wire.cursor import Cursor
from pipeline.wire.errors import WireError
from pipeline.wire.log_dir import TOPIC_NAME

CONSUMER_PROTOCOL_TYPE = "consumer"
STREAMS_ASSIGNOR = "stream"
_HIGHEST_STREAMS_SUBSCRIPTION = 11
_EPOCHS_AND_STATE_BYTES = 9


class Assigned(NamedTuple):
    """Some partitions of a member. The protocol of the group decides which one of the three names is set."""

    partitions: tuple[int, ...]
    topic: str | None = None
    topic_id: str | None = None
    subtopology_id: str | None = None


Assignment = tuple[Assigned, ...]


class Member(NamedTuple):
    """What one record says about a member. Its assignment includes what it still has to give up."""

    member_id: str
    process_id: str | None = None
    assignment: Assignment | None = None


class Subtopology(NamedTuple):
    """`source_topics` includes the repartition topics that it reads, but not the topics that match a pattern."""

    subtopology_id: str
    source_topics: tuple[str, ...]


class Topology(NamedTuple):
    """The topology of a streams group (KIP-1071)."""

    subtopologies: tuple[Subtopology, ...]
    changelog_topics: tuple[str, ...]
    repartition_topics: tuple[str, ...]


def try_read[Value](read: Callable[[Cursor], Value], cursor: Cursor) -> Value | None:
    """Returns what one of this module's readers gives, or None if the bytes do not follow its format."""
    try:
        return read(cursor)
    except WireError:
        return None


def decode_classic_assignment(blob: bytes) -> Assignment | None:
    """A coordinator stores no bytes for a member to which the leader has assigned nothing."""
    return try_read(_read_classic_assignment, Cursor(blob)) if blob else ()


def _read_classic_assignment(cursor: Cursor) -> Assignment:
    def read_assigned() -> Assigned:
        topic = _read_topic(cursor)
        return Assigned(_read_partitions(cursor), topic=topic)

    if cursor.read_int16() < 0:
        raise WireError("an assignment of a negative version")
    return _read_structures(cursor, read_assigned)


def decode_subscribed_process_id(subscription: bytes) -> str | None:
    """Returns the process id in the subscription of a Kafka Streams member of a classic group."""
    return decode_process_id(try_read(_read_user_data, Cursor(subscription)) or b"")


def _read_user_data(cursor: Cursor) -> bytes:
    cursor.read_int16()
    _read_list(cursor, cursor.skip_string)
    return cursor.read_nullable_bytes() or b""


def decode_process_id(user_data: bytes) -> str | None:
    """Returns the process id in the user data of a Kafka Streams subscription."""
    version = int.from_bytes(user_data[:4], "big")
    process_id = user_data[8 if version >= 3 else 4 :][:16]
    is_known = 1 <= version <= _HIGHEST_STREAMS_SUBSCRIPTION and len(process_id) == 16
    return str(uuid.UUID(bytes=process_id)) if is_known else None


def read_consumer_assignment(cursor: Cursor) -> Assignment:
    """Reads record type 8 after its version."""

    def read_assigned() -> Assigned:
        topic_id = base64.urlsafe_b64encode(cursor.take(16)).decode().rstrip("=")
        return Assigned(_read_partitions(cursor), topic_id=topic_id)

    assigned, revoking = _read_assignment_lists(cursor, read_assigned, 2)
    return assigned + revoking


def read_streams_assignment(cursor: Cursor) -> Assignment:
    """Reads record type 22 after its version. Standby and warm-up tasks read no input, so they are left out."""

    def read_tasks() -> Assigned:
        subtopology_id = cursor.read_string()
        return Assigned(_read_partitions(cursor), subtopology_id=subtopology_id)

    active, _, _, revoking, _, _ = _read_assignment_lists(cursor, read_tasks, 6)
    return active + revoking


def _read_assignment_lists(
    cursor: Cursor, read: Callable[[], Assigned], count: int
) -> list[Assignment]:
    cursor.take(_EPOCHS_AND_STATE_BYTES)
    lists = [_read_structures(cursor, read) for _ in range(count)]
    cursor.read_tagged_fields()
    cursor.expect_end()  # The early access of Kafka 3.7 has other fields under the same version.
    return lists


def read_streams_process_id(cursor: Cursor) -> str:
    """Reads record type 19 after its version."""
    for _ in range(4):  # instance id, rack, client id, client host
        cursor.skip_string(is_nullable=True)
    cursor.take(8)  # rebalance timeout, topology epoch
    return cursor.read_string()


def read_topology(cursor: Cursor) -> Topology:
    """Reads record type 23 after its version."""
    changelogs: set[str] = set()
    repartitions: set[str] = set()

    def read_internal_topic() -> str:
        topic = _read_topic(cursor)
        cursor.take(6)  # partition count, replication factor
        _read_structures(cursor, lambda: [cursor.read_string() for _ in range(2)])  # settings
        return topic

    def read_subtopology() -> Subtopology:
        subtopology_id = cursor.read_string()
        sources = _read_list(cursor, lambda: _read_topic(cursor))
        _read_list(cursor, cursor.skip_string)  # patterns
        changelogs.update(_read_structures(cursor, read_internal_topic))
        _read_list(cursor, cursor.skip_string)  # Each repartition sink is also a source.
        repartition_sources = _read_structures(cursor, read_internal_topic)
        repartitions.update(repartition_sources)
        _read_structures(cursor, lambda: [_read_list(cursor, cursor.read_int16) for _ in range(3)])
        return Subtopology(subtopology_id, sources + repartition_sources)

    cursor.read_int32()  # epoch
    subtopologies = _read_structures(cursor, read_subtopology)
    cursor.read_tagged_fields()
    cursor.expect_end()
    return Topology(subtopologies, tuple(sorted(changelogs)), tuple(sorted(repartitions)))


def _read_topic(cursor: Cursor) -> str:
    topic = cursor.read_string()
    if not TOPIC_NAME.fullmatch(topic):
        raise WireError("an impossible topic name")
    return topic


def _read_partitions(cursor: Cursor) -> tuple[int, ...]:
    return _read_list(cursor, cursor.read_int32)


def _read_list[Value](cursor: Cursor, read: Callable[[], Value]) -> tuple[Value, ...]:
    return tuple([read() for _ in range(cursor.read_count(1, cursor.remaining))])


def _read_structures[Value](cursor: Cursor, read: Callable[[], Value]) -> tuple[Value, ...]:
    return _read_list(cursor, lambda: (read(), cursor.read_tagged_fields())[0])
