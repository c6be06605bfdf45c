"""Decodes what `__cluster_metadata` says about topics, partitions, brokers, producer ids and harmless settings.

The log also holds passwords, SCRAM keys, tokens, ACLs and host names. None of them leaves this module: other types of
records are not decoded, and neither is the value of any other setting.

    value => frame version (1), type, version: unsigned varints; then the flexible structure of that type

Source: `MetadataRecordSerde`, and the definitions in `metadata/src/main/resources/common/metadata`.
"""

import base64
import re
import struct
from collections.abc import Callable
from enum import Enum
from functools import partial
from typing import NamedTuple

from pipeline.wire.cursor import Cursor, decode_text, read_uvarint
from pipeline.wire.errors import WireError

MIN_ISR = "min.insync.replicas"
UNCLEAN_ELECTION = "unclean.leader.election.enable"
HARMLESS_SETTINGS = (
    "cleanup.policy",
    "delete.retention.ms",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    MIN_ISR,
    "producer.id.expiration.ms",
    "remote.storage.enable",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
    "transaction.partition.verification.enable",
    UNCLEAN_ELECTION,
)
HARMLESS_VALUE = re.compile(
    rb"(?i)[-+]?[0-9]{1,19}|true|false|CreateTime|LogAppendTime|(?:compact|delete|[, ]){0,8}"
)
"""A controller accepts any text for a broker's setting that it does not know, such as `retention.ms`."""
NO_LEADER = -1
_NO_LEADER_CHANGE = -2
_TOPIC_RESOURCE = 2
_BROKER_RESOURCE = 4
_MAX_ITEMS = 32_767
_INT8 = struct.Struct(">b")
_UUID_BYTES = 16

Brokers = tuple[int, ...]


class BrokerRecord(NamedTuple):
    """`change` is registered, unregistered, fenced, unfenced or shutting_down. The last leaves the fencing as it is."""

    broker_id: int
    broker_epoch: int
    change: str
    is_fenced: bool | None


class TopicRecord(NamedTuple):
    topic: str
    topic_id: str


class RemoveTopicRecord(NamedTuple):
    topic_id: str


class PartitionRecord(NamedTuple):
    """A whole partition. `elr` are the eligible leader replicas (KIP-966)."""

    partition: int
    topic_id: str
    replicas: Brokers
    isr: Brokers
    leader: int
    leader_epoch: int
    is_recovering: bool = False
    elr: Brokers = ()
    last_known_elr: Brokers = ()


class PartitionChangeRecord(NamedTuple):
    """None means unchanged. Any `leader` begins a new leader epoch, even the same one as before."""

    partition: int
    topic_id: str
    replicas: Brokers | None = None
    isr: Brokers | None = None
    leader: int | None = None
    is_recovering: bool | None = None
    elr: Brokers | None = None


class ClearElrRecord(NamedTuple):
    """Empties the eligible leader replicas of a topic, or of all topics if the name is empty."""

    topic: str


class ConfigRecord(NamedTuple):
    """A setting of a topic, of a broker, or with neither of all brokers. Without a value it was removed."""

    topic: str | None
    broker_id: int | None
    name: str
    value: str | None


class ProducerIdsRecord(NamedTuple):
    """`broker_epoch` is -1 in a snapshot and in a migration from ZooKeeper, which hand out no ids."""

    broker_id: int
    broker_epoch: int
    next_producer_id: int


class TransactionRecord(Enum):
    """The bounds of metadata records that count only together (KIP-868)."""

    BEGIN = 23
    END = 24
    ABORT = 25


MetadataRecord = (
    BrokerRecord
    | TopicRecord
    | RemoveTopicRecord
    | PartitionRecord
    | PartitionChangeRecord
    | ClearElrRecord
    | ConfigRecord
    | ProducerIdsRecord
    | TransactionRecord
)


def decode(_: bytes | None, value: bytes | None) -> MetadataRecord | None:
    """Decodes a record, or returns None if it is not one of those that are kept.

    Raises:
        WireError: `bad_record`, or `bad_version` for a record of a newer Kafka.
    """
    if value is None:
        return None
    frame, at = read_uvarint(value, 0)
    if frame != 1:
        raise WireError(f"a metadata record has the unknown frame version {frame}", "bad_version")
    record_type, at = read_uvarint(value, at)
    if record_type not in RECORD_TYPES:
        return None
    version, at = read_uvarint(value, at)
    newest_version, read = RECORD_TYPES[record_type]
    if version > newest_version:
        raise WireError(
            f"a metadata record of type {record_type} has the unknown version {version}",
            "bad_version",
        )
    cursor = Cursor(value, at, is_flexible=True)
    record = read(cursor, version)
    cursor.expect_end()
    return record


def _read_registration(cursor: Cursor, version: int) -> BrokerRecord:
    broker_id = cursor.read_int32()
    cursor.take((version >= 2) + _UUID_BYTES)  # isMigratingZkBroker, incarnationId
    broker_epoch = cursor.read_int64()
    for string_count in (2, 1):  # endPoints, features: each has strings and two int16
        for _ in range(cursor.read_count(6, _MAX_ITEMS)):
            for _ in range(string_count):
                cursor.skip_string()
            cursor.take(4)
            cursor.read_tagged_fields()
    cursor.skip_string(is_nullable=True)  # rack
    is_fenced = bool(_read_int8(cursor))
    cursor.take(version >= 1)  # inControlledShutdown
    cursor.read_tagged_fields()
    return BrokerRecord(broker_id, broker_epoch, "registered", is_fenced)


def _read_broker_event(change: str, cursor: Cursor, _: int) -> BrokerRecord:
    record = BrokerRecord(cursor.read_int32(), cursor.read_int64(), change, change != "unfenced")
    cursor.read_tagged_fields()
    return record


def _read_registration_change(cursor: Cursor, _: int) -> BrokerRecord | None:
    broker = cursor.read_int32(), cursor.read_int64()
    tags = _read_tags(cursor)
    if 0 in tags and (fencing := _read_int8(tags[0])):
        return BrokerRecord(*broker, "fenced" if fencing > 0 else "unfenced", fencing > 0)
    if 1 in tags and _read_int8(tags[1]):
        return BrokerRecord(*broker, "shutting_down", None)
    return None


def _read_topic(cursor: Cursor, _: int) -> TopicRecord:
    record = TopicRecord(cursor.read_string(), _read_uuid(cursor))
    cursor.read_tagged_fields()
    return record


def _read_topic_removal(cursor: Cursor, _: int) -> RemoveTopicRecord:
    record = RemoveTopicRecord(_read_uuid(cursor))
    cursor.read_tagged_fields()
    return record


def _read_partition(cursor: Cursor, version: int) -> PartitionRecord:
    partition = cursor.read_int32()
    topic_id = _read_uuid(cursor)
    replicas, isr, _removing, _adding = (_read_brokers(cursor) or () for _ in range(4))
    leader, leader_epoch, _partition_epoch = (cursor.read_int32() for _ in range(3))
    if version >= 1:
        cursor.take(_UUID_BYTES * cursor.read_count(_UUID_BYTES, _MAX_ITEMS))  # directories
    tags = _read_tags(cursor)
    return PartitionRecord(
        partition=partition,
        topic_id=topic_id,
        replicas=replicas,
        isr=isr,
        leader=leader,
        leader_epoch=leader_epoch,
        is_recovering=0 in tags and _read_int8(tags[0]) == 1,
        elr=_read_brokers(tags.get(1)) or (),
        last_known_elr=_read_brokers(tags.get(2)) or (),
    )


def _read_partition_change(cursor: Cursor, _: int) -> PartitionChangeRecord:
    partition = cursor.read_int32()
    topic_id = _read_uuid(cursor)
    tags = _read_tags(cursor)
    leader = tags[1].read_int32() if 1 in tags else _NO_LEADER_CHANGE
    recovery_state = _read_int8(tags[5]) if 5 in tags else -1
    return PartitionChangeRecord(
        partition=partition,
        topic_id=topic_id,
        replicas=_read_brokers(tags.get(2)),
        isr=_read_brokers(tags.get(0)),
        leader=None if leader == _NO_LEADER_CHANGE else leader,
        is_recovering=None if recovery_state < 0 else recovery_state == 1,
        elr=_read_brokers(tags.get(6)),
    )


def _read_elr_clearing(cursor: Cursor, _: int) -> ClearElrRecord:
    record = ClearElrRecord(cursor.read_string())
    cursor.read_tagged_fields()
    return record


def _read_config(cursor: Cursor, _: int) -> ConfigRecord | None:
    resource_type = _read_int8(cursor)
    resource = cursor.read_string()
    name = cursor.read_string()
    raw = cursor.read_nullable_bytes()
    cursor.read_tagged_fields()
    if name not in HARMLESS_SETTINGS or (raw and not HARMLESS_VALUE.fullmatch(raw.strip())):
        return None
    value = None if raw is None else decode_text(raw.strip())
    if resource_type == _TOPIC_RESOURCE:
        return ConfigRecord(resource, None, name, value)
    if resource_type == _BROKER_RESOURCE and re.fullmatch("[0-9]{0,10}", resource):
        broker_id = int(resource) if resource else None
        return ConfigRecord(None, broker_id, name, value) if (broker_id or 0) < 2**31 else None
    return None


def _read_producer_ids(cursor: Cursor, _: int) -> ProducerIdsRecord:
    record = ProducerIdsRecord(cursor.read_int32(), cursor.read_int64(), cursor.read_int64())
    cursor.read_tagged_fields()
    return record


def _read_bound(bound: TransactionRecord, cursor: Cursor, _: int) -> TransactionRecord:
    cursor.read_tagged_fields()
    return bound


def _read_int8(cursor: Cursor) -> int:
    return cursor.unpack(_INT8)[0]


def _read_uuid(cursor: Cursor) -> str:
    return base64.urlsafe_b64encode(cursor.take(_UUID_BYTES)).decode().rstrip("=")


def _read_tags(cursor: Cursor) -> dict[int, Cursor]:
    return {tag: Cursor(raw, is_flexible=True) for tag, raw in cursor.read_tagged_fields().items()}


def _read_brokers(cursor: Cursor | None) -> Brokers | None:
    """Reads a list of broker ids. An absent tag and a null list are None, which differs from an empty list."""
    if cursor is None or cursor.data == b"\0":
        return None
    count = cursor.read_count(4, _MAX_ITEMS)
    return struct.unpack(f">{count}i", cursor.take(4 * count))


RECORD_TYPES: dict[int, tuple[int, Callable[[Cursor, int], MetadataRecord | None]]] = {
    0: (4, _read_registration),
    1: (0, partial(_read_broker_event, "unregistered")),
    2: (0, _read_topic),
    3: (2, _read_partition),
    4: (0, _read_config),
    5: (2, _read_partition_change),
    7: (0, partial(_read_broker_event, "fenced")),
    8: (0, partial(_read_broker_event, "unfenced")),
    9: (0, _read_topic_removal),
    15: (0, _read_producer_ids),
    17: (3, _read_registration_change),
    **{bound.value: (0, partial(_read_bound, bound)) for bound in TransactionRecord},
    28: (0, _read_elr_clearing),
}
"""The newest known version and the reader of each type that is decoded."""
