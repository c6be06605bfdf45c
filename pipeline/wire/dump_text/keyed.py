"""Parses the keys and values of the internal topics in all notations that Kafka's tools print.

Source: `DumpLogSegments` (`TransactionLogMessageParser`, `OffsetsMessageParser`),
`TransactionLog.TransactionLogMessageFormatter`, `GroupMetadataManager.OffsetsMessageFormatter` and
the JSON of the coordinator's records since 3.8 and 4.1.
"""

import json
import re
from collections.abc import Callable
from functools import cache
from typing import Any

from pipeline.wire.dump_text.members import add_json_details, parse_listed_members
from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics.group_offsets import (
    GroupRecord,
    OffsetCommit,
    UnknownGroupRecord,
)
from pipeline.wire.internal_topics.txn_state import TxnEntry
from schemas.codes import STATE_NAMES

Entry = TxnEntry | OffsetCommit | GroupRecord | UnknownGroupRecord
_STATES = {name: int(state) for state, name in STATE_NAMES.items()}
_TEXTS = ("transactional_id", "group_id", "topic", "member_id", "protocol_type")
_INT64_SUFFIXES = ("producer_id", "offset", "last_update_ms", "start_ms", "timestamp_ms")
_JSON = json.JSONDecoder()
TOMBSTONES = frozenset({"<DELETE>", "null", "NULL"})
UNKNOWN_TYPE = re.compile(r" key: (?:Unknown record type |unknown::version=)(-?\d{1,5})\b")
"""A record of a type that is newer than the tool which printed it."""
_TXN_KEY = re.compile(
    r" key: (?:transaction_metadata::)?transactionalId=(?P<id>.*)"
    r" payload: (?P<value>producerId:.*|<DELETE>)",
    re.DOTALL,
)
_TXN_VALUE = re.compile(
    r"producerId:(?P<producerId>-?\d+),producerEpoch:(?P<producerEpoch>-?\d+),state=(?P<state>\w+),"
    r"partitions=(?:\w*Set\(|\[)(?P<partitions>.*)[)\]],"
    r"txnLastUpdateTimestamp=(?P<txnLastUpdateTimestamp>-?\d+),txnTimeoutMs=(?P<txnTimeoutMs>-?\d+)"
)
_CONSOLE_TXN = re.compile(
    r"(?P<id>.*)::TransactionMetadata\(transactionalId=(?P=id), producerId=?(-?\d+), "
    r"producerEpoch=(-?\d+), (.*)"
)
_OFFSET_KEY = re.compile(
    r" key: (?:offset_commit::group=(?P<group>.*),partition=(?P<topic>.*)-(?P<number>\d+)"
    r"|offset::(?P<group0>.*):(?P<topic0>[^:]*):(?P<number0>\d+))"
    r"(?: payload: (?P<value>.*))?",
    re.DOTALL,
)
_GROUP_KEY = re.compile(
    r' key: (?:group_metadata::group=|metadata::|\{"metadata":")(?P<group>.*?)(?:"\})?'
    r"(?: payload: (?P<value>.*))?",
    re.DOTALL,
)
_CONSOLE_OFFSET = re.compile(r"\[(?P<group>.*),(?P<topic>[^,]*),(?P<number>\d+)\]::(?P<value>.*)")


def parse_checked(parse: Callable[[str], Entry], text: str) -> Entry:
    """Runs one of this module's parsers, and refuses values that no log can have held.

    Raises:
        WireError: The text is incomplete, in an unknown notation, or holds such a value.
    """
    try:
        entry = parse(text)
    except WireError:
        raise
    except KeyError, TypeError, ValueError, AttributeError, OverflowError, RecursionError:
        raise WireError("the record is incomplete or of another kind") from None
    for (name, limit), value in zip(_list_limits(entry._fields), entry):
        if type(value) is int:
            is_valid = -limit <= value < limit
        elif value is None:
            is_valid = entry._field_defaults.get(name, "required") is None
        elif isinstance(entry, TxnEntry) and name == "partitions":
            is_valid = all(_is_text(topic) and _fits(at, 31) for topic, at in entry.partitions)
        elif name in _TEXTS:
            is_valid = _is_text(value)
        else:
            is_valid = name in ("members", "topology")  # Their parsers have checked them.
        if not is_valid:
            raise WireError(f"the value of {name} is impossible")
    return entry


@cache
def _list_limits(names: tuple[str, ...]) -> list[tuple[str, int]]:
    """Returns each field with the lowest number that it cannot hold."""
    return [
        (name, 0 if name in _TEXTS else 1 << (63 if name.endswith(_INT64_SUFFIXES) else 31))
        for name in names
    ]


def _is_text(value: object) -> bool:
    # JSON can hold halves of surrogate pairs, which UTF-8 cannot.
    return isinstance(value, str) and value.encode("utf-8", "replace").decode() == value


def _fits(value: object, bits: int) -> bool:
    return type(value) is int and -(1 << bits) <= value < 1 << bits


def parse_txn_entry(rest: str) -> Entry:
    """Parses the ` key: ... payload: ...` of a `__transaction_state` record."""
    if rest.startswith(" key: {"):
        return _parse_json_entry(*_parse_json_pair(rest), is_txn=True)
    match = _TXN_KEY.fullmatch(rest)
    if match is None:
        raise WireError("the transaction state is printed in an unknown format")
    if match["value"] in TOMBSTONES:
        return TxnEntry(match["id"])
    value = _TXN_VALUE.fullmatch(match["value"])
    if value is None:
        raise WireError("the transaction state is incomplete")
    return _parse_state(match["id"], value.groupdict())


def parse_console_txn(text: str) -> TxnEntry:
    """Parses a line of the console consumer's transaction formatter (0.11 to 3.8)."""
    if text.endswith("::NULL"):
        return TxnEntry(text.removesuffix("::NULL"))
    match = _CONSOLE_TXN.fullmatch(text)
    listed = match and re.search(r"(?:topicPartitions|partitions)=\w*[(\[](.*?)[)\]]", match[4])
    if not match or not listed:
        raise WireError("the transaction state is incomplete")
    fields = dict(re.findall(r"(\w+)=(-?\d+|\w+)", match[4]))
    fields |= {"producerId": match[2], "producerEpoch": match[3], "partitions": listed[1]}
    return _parse_state(match["id"], fields)


def parse_group_entry(rest: str) -> Entry:
    """Parses the ` key: ... payload: ...` of a `__consumer_offsets` record."""
    if rest.startswith(' key: {"type"'):
        key, value = _parse_json_pair(rest)
        entry = _parse_json_entry(key, value, is_txn=False)
        # Only a dump gets members. The console consumer does not print where a record lies among the commits.
        if value and isinstance(entry, GroupRecord):
            return add_json_details(entry, value["data"])
        return entry
    if unknown := UNKNOWN_TYPE.match(rest):
        return UnknownGroupRecord(int(unknown[1]))
    match = _OFFSET_KEY.fullmatch(rest)
    if match is not None:
        older = "" if match["number"] is not None else "0"
        group, topic, number = (match[f"{name}{older}"] for name in ("group", "topic", "number"))
        if not topic:
            raise WireError("the offset commit has no topic")
        return _parse_commit(
            group, topic, number, match["value"], r"(?:offset=)?(-?\d+)(?:,.*|:.*)?"
        )
    match = _GROUP_KEY.fullmatch(rest)
    if match is None:
        raise WireError("the group record is printed in an unknown format")
    if match["value"] is None or match["value"] in TOMBSTONES:
        return GroupRecord(2, match["group"])
    members = parse_listed_members(match["value"])
    return GroupRecord(2, match["group"], value_version=0, members=members)


def parse_console_offset(text: str) -> OffsetCommit:
    """Parses a line of the console consumer's offsets formatter (0.9 to 3.8)."""
    match = _CONSOLE_OFFSET.fullmatch(text)
    if match is None:
        raise WireError("the offset commit is incomplete")
    pattern = r"(?:\[OffsetMetadata\[|OffsetAndMetadata\(offset=)(-?\d+)[,\]].*"
    commit = _parse_commit(match["group"], match["topic"], match["number"], match["value"], pattern)
    times: dict[str, str] = dict(re.findall(r"(CommitTime|ExpirationTime) (-?\d+)", match["value"]))
    times |= dict(re.findall(r"(commitTimestamp)=(-?\d+)", match["value"]))
    epoch = re.search(r"leaderEpoch=Optional\[(\d+)\]", match["value"])
    return commit._replace(
        commit_timestamp_ms=int(times.get("CommitTime", times.get("commitTimestamp", "-1"))),
        expire_timestamp_ms=int(times.get("ExpirationTime", "-1")),
        leader_epoch=int(epoch[1]) if epoch else -1,
    )


def parse_console_json(text: str) -> Entry:
    """Parses a line of the console consumer's JSON formatters (3.9 and later)."""
    record = json.loads(text)
    return _parse_json_entry(record["key"], record.get("value"))


def _parse_state(transactional_id: str, fields: dict[str, str]) -> TxnEntry:
    if fields["state"] not in _STATES:
        raise WireError("the transaction state is unknown")
    names = [name.strip() for name in fields["partitions"].split(",")]
    parts = [name.rpartition("-") for name in names if name]
    if not all(topic and number.isdecimal() for topic, _, number in parts):
        raise WireError("the list of partitions is incomplete")
    return TxnEntry(
        transactional_id,
        value_version=0,
        producer_id=int(fields["producerId"]),
        producer_epoch=int(fields["producerEpoch"]),
        txn_timeout_ms=int(fields["txnTimeoutMs"]),
        state=_STATES[fields["state"]],
        partitions=tuple(sorted((topic, int(number)) for topic, _, number in parts)),
        last_update_ms=int(fields["txnLastUpdateTimestamp"]),
        start_ms=int(fields.get("txnStartTimestamp", -1)),
    )


def _parse_commit(
    group: str, topic: str, number: str, value: str | None, pattern: str
) -> OffsetCommit:
    if value is None or value in TOMBSTONES:
        return OffsetCommit(group, topic, int(number))
    match = re.fullmatch(pattern, value, re.DOTALL)
    if match is None:
        raise WireError("the offset commit is incomplete")
    return OffsetCommit(group, topic, int(number), 0, int(match[1]))


def _parse_json_pair(rest: str) -> tuple[Any, Any]:
    text = rest.removeprefix(" key: ")
    key, end = _JSON.raw_decode(text)
    payload = text[end:].strip().removeprefix("payload: ")
    return key, None if not payload or payload in TOMBSTONES else json.loads(payload)


def _parse_json_entry(key: Any, value: Any, *, is_txn: bool | None = None) -> Entry:
    names = key["data"]
    if is_txn not in (None, "transactionalId" in names):
        raise WireError("the JSON belongs to another internal topic")
    if "transactionalId" in names:
        return _parse_json_state(names["transactionalId"], value)
    return _parse_json_group(int(key.get("type", key.get("version", -1))), names, value)


def _parse_json_state(name: str, value: Any) -> TxnEntry:
    if value is None:
        return TxnEntry(name)
    data = value["data"]
    status = data["transactionStatus"]
    topics = data["transactionPartitions"]
    listed = sorted(
        (topic["topic"], int(at)) for topic in topics or () for at in topic["partitionIds"]
    )
    return TxnEntry(
        name,
        value_version=int(value["version"]),
        producer_id=data["producerId"],
        producer_epoch=data["producerEpoch"],
        txn_timeout_ms=data["transactionTimeoutMs"],
        state=status if isinstance(status, int) else _STATES[status],
        partitions=tuple(listed),
        last_update_ms=data["transactionLastUpdateTimestampMs"],
        start_ms=data.get("transactionStartTimestampMs", -1),
        previous_producer_id=data.get("previousProducerId", -1),
        next_producer_id=data.get("nextProducerId", -1),
        client_transaction_version=data.get("clientTransactionVersion"),
        next_producer_epoch=data.get("nextProducerEpoch", -1),
    )


def _parse_json_group(record_type: int, names: dict[str, Any], value: Any) -> Entry:
    data = value["data"] if value else {}
    version = int(value["version"]) if value else None
    if record_type <= 1:
        fields = ("offset", "leaderEpoch", "commitTimestamp", "expireTimestamp")
        numbers = (data.get(field, -1) for field in fields)
        return OffsetCommit(names["group"], names["topic"], names["partition"], version, *numbers)
    group = names.get("groupId", names.get("group"))
    if group is None:
        return UnknownGroupRecord(record_type)
    is_classic = record_type == 2
    epochs = ("generation",) if is_classic else ("epoch", "assignmentEpoch", "memberEpoch")
    epoch = next((data[name] for name in epochs if name in data), None)
    members = len(data["members"]) if is_classic and "members" in data else None
    protocol = data.get("protocolType") if is_classic else None
    return GroupRecord(record_type, group, names.get("memberId"), version, epoch, members, protocol)
