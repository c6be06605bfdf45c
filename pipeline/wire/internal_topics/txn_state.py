"""Decodes the records of `__transaction_state`.

Value version 0 has classic strings and arrays. Version 1 (transaction.version 1 and later) has compact ones and tags.

Source: `TransactionLogKey.json`, `TransactionLogValue.json`, `TransactionLog`.

In an audit, `pipeline/bronze/ingest/record_rows.py` makes `bronze.txn_state` of these records.
"""

import struct
from typing import Any, NamedTuple

from pipeline.wire.cursor import Cursor, decode_text
from pipeline.wire.errors import WireError
from pipeline.wire.limits import DEFAULT_LIMITS

HIGHEST_STATE = 7
"""The highest `TransactionState` of Kafka 4.4. A newer broker may have more."""
HEAD_FIELDS = {
    "value_version": "h",
    "producer_id": "q",
    "producer_epoch": "h",
    "txn_timeout_ms": "i",
    "state": "b",
}
TIME_FIELDS = {"last_update_ms": "q", "start_ms": "q"}
"""A value consists of `HEAD_FIELDS`, the partitions, `TIME_FIELDS` and the tags. The letters are those of `struct`."""
_TAGS = {
    0: ("previous_producer_id", 8),
    1: ("next_producer_id", 8),
    2: ("client_transaction_version", 2),
    3: ("next_producer_epoch", 2),
}
_KEY = struct.Struct(">hh")  # record type, length of the transactional id
_NUMBER = struct.Struct(">i")
_HEAD = struct.Struct(">" + "".join(HEAD_FIELDS.values()))
_TIMES = struct.Struct(">" + "".join(TIME_FIELDS.values()))

Partitions = tuple[tuple[str, int], ...]


class TxnEntry(NamedTuple):
    """One record, with the names of `bronze.txn_state`. A tombstone has only its id.

    `partitions` are sorted; brokers write them in hash order.
    """

    transactional_id: str
    value_version: int | None = None
    producer_id: int = -1
    producer_epoch: int = -1
    txn_timeout_ms: int = -1
    state: int | None = None
    partitions: Partitions = ()
    last_update_ms: int | None = None
    start_ms: int = -1
    previous_producer_id: int = -1
    next_producer_id: int = -1
    client_transaction_version: int | None = None
    next_producer_epoch: int = -1


class Layout(NamedTuple):
    """Where the fixed-width fields of a value lie.

    Attributes:
        topics: The byte position of each partition number, and the topic that it belongs to.
        tags_bytes: The number of bytes that follow `TIME_FIELDS`.
    """

    topics: dict[int, str]
    tags_bytes: int


def decode(key: bytes | None, value: bytes | None) -> TxnEntry:
    """Decodes one record.

    Raises:
        WireError: `unknown_type` for a record that brokers skip too (KIP-915), `bad_version` for a version or state of
            a newer broker, `too_large`, or `bad_record`.
    """
    transactional_id = decode_key(key)
    return TxnEntry(transactional_id) if value is None else decode_value(value, transactional_id)[0]


def decode_key(key: bytes | None) -> str:
    """Returns the transactional id."""
    if key is None or len(key) < _KEY.size:
        raise WireError("the key of a transaction record is too short")
    record_type, size = _KEY.unpack_from(key)
    if record_type != 0:
        raise WireError(f"a transaction record has the unknown type {record_type}", "unknown_type")
    if size != len(key) - _KEY.size:
        raise WireError("the length of a transaction key is wrong")
    return decode_text(key[_KEY.size :])


def decode_value(value: bytes, transactional_id: str = "") -> tuple[TxnEntry, Layout]:
    """Returns the state in a record's value, and the layout of its bytes. Raises `WireError` if it is malformed."""
    version = Cursor(value).read_int16()
    if version not in (0, 1):
        reason = "bad_version" if version > 0 else "bad_record"
        raise WireError(f"a transaction record has the unknown version {version}", reason)
    cursor = Cursor(value, is_flexible=version == 1)
    head = cursor.unpack(_HEAD)
    topics = _locate_partitions(cursor)
    partitions = sorted(
        [(topic, _NUMBER.unpack_from(value, at)[0]) for at, topic in topics.items()]
    )
    fields: tuple[Any, ...] = (*head, tuple(partitions), *cursor.unpack(_TIMES))
    layout = Layout(topics, cursor.remaining)
    entry = TxnEntry(transactional_id, *fields, **_read_known_tags(cursor))
    cursor.expect_end()
    if entry.state not in range(HIGHEST_STATE + 1):
        raise WireError(f"a transaction record has the unknown state {entry.state}", "bad_version")
    return entry, layout


def _locate_partitions(cursor: Cursor) -> dict[int, str]:
    topics: dict[int, str] = {}
    limit = DEFAULT_LIMITS.max_partitions
    for _ in range(cursor.read_count(3, limit, is_nullable=True)):
        topic = cursor.read_string()
        for _ in range(cursor.read_count(_NUMBER.size, limit - len(topics))):
            topics[cursor.at] = topic
            cursor.at += _NUMBER.size
        cursor.read_tagged_fields()
    return topics


def _read_known_tags(cursor: Cursor) -> dict[str, Any]:
    fields = {}
    for tag, content in cursor.read_tagged_fields().items():
        if tag in _TAGS:
            name, size = _TAGS[tag]
            if len(content) != size:
                raise WireError(f"tag {tag} has {len(content)} bytes instead of {size}")
            fields[name] = int.from_bytes(content, signed=True)
    return fields
