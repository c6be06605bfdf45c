"""Parses the members and topologies of groups as `kafka-dump-log.sh --offsets-decoder` prints them.

As in the log itself, what cannot be understood is unknown (None) and is not a flaw of the text.

Source: `DumpLogSegments.OffsetsMessageParser`, `GroupMetadataManager.parseGroupMetadata`.
"""

import base64
import json
import re
from collections.abc import Iterable
from typing import Any

from pipeline.wire.internal_topics import group_members
from pipeline.wire.internal_topics.group_members import (
    Assigned,
    Assignment,
    Member,
    Subtopology,
    Topology,
)
from pipeline.wire.internal_topics.group_offsets import GroupRecord, select_consumers
from pipeline.wire.log_dir import TOPIC_NAME
from schemas.codes import GroupRecordType

_NOT_UNDERSTOOD = (KeyError, TypeError, ValueError, AttributeError, RecursionError)
_OLDEST_GROUP = re.compile(r"(?P<protocolType>[^:{]*):[^:]*:-?\d+:(?P<assignment>\{.*\})")
_LISTED_MEMBER = re.compile(r"([^=]+)=\[([^\]]*)\](?::[0-9A-Fa-f]*)?(?:,|\Z)")


def parse_listed_members(payload: str) -> tuple[Member, ...] | None:
    """Parses a classic group as Kafka 3.7 and older print it, with `{member=[topic-0, topic-1],...}`."""
    try:
        oldest = _OLDEST_GROUP.fullmatch(payload)
        fields = oldest.groupdict() if oldest else json.loads(payload)
        listed = fields["assignment"][1:-1]
        members = []
        at = 0
        while at < len(listed):
            match = _LISTED_MEMBER.match(listed, at)
            if match is None:
                return None
            members.append(Member(_check_text(match[1]), None, _parse_listed_partitions(match[2])))
            at = match.end()
        return select_consumers(fields["protocolType"], tuple(members))
    except _NOT_UNDERSTOOD:
        return None


def _parse_listed_partitions(text: str) -> Assignment:
    numbers: dict[str, list[int]] = {}
    for name in filter(None, text.split(", ")):
        topic, _, number = name.rpartition("-")
        numbers.setdefault(_check_topic(topic), []).append(int(number))
    return tuple(Assigned(_check_numbers(numbers[topic]), topic=topic) for topic in numbers)


def add_json_details(record: GroupRecord, fields: Any) -> GroupRecord:
    """Adds the members or the topology in the JSON that Kafka 3.8 and later print for the value of a record."""
    try:
        if record.record_type == GroupRecordType.STREAMS_TOPOLOGY:
            return record._replace(topology=_parse_topology(fields["subtopologies"]))
        return record._replace(members=_parse_members(record, fields))
    except _NOT_UNDERSTOOD:
        return record


def _parse_members(record: GroupRecord, fields: Any) -> tuple[Member, ...] | None:
    member_id = record.member_id or ""
    if record.record_type == GroupRecordType.CLASSIC_GROUP:
        is_streams = fields["protocol"] == group_members.STREAMS_ASSIGNOR
        members = tuple(_parse_classic_member(member, is_streams) for member in fields["members"])
        return select_consumers(record.protocol_type, members)
    if record.record_type == GroupRecordType.STREAMS_MEMBER:
        return (Member(member_id, _check_text(fields["processId"])),)
    if record.record_type == GroupRecordType.CONSUMER_ASSIGNMENT:
        assignment = tuple(
            Assigned(_check_numbers(owned["partitions"]), topic_id=_check_text(owned["topicId"]))
            for owned in fields["assignedPartitions"] + fields["partitionsPendingRevocation"]
        )
    elif record.record_type == GroupRecordType.STREAMS_ASSIGNMENT:
        assignment = tuple(
            Assigned(
                _check_numbers(tasks["partitions"]),
                subtopology_id=_check_text(tasks["subtopologyId"]),
            )
            for tasks in fields["activeTasks"] + fields["activeTasksPendingRevocation"]
        )
    else:
        return None
    return (Member(member_id, None, assignment),)


def _parse_classic_member(fields: Any, is_streams: bool) -> Member:
    """The tool prints a subscription or an assignment in base64 if it cannot decode it."""
    subscription = fields["subscription"]
    printed = fields["assignment"]
    process_id = None
    if is_streams and isinstance(subscription, dict):
        user_data = base64.b64decode(subscription["userData"] or "")
        process_id = group_members.decode_process_id(user_data)
    if isinstance(printed, str):
        assignment = group_members.decode_classic_assignment(base64.b64decode(printed))
    else:
        assignment = tuple(
            Assigned(_check_numbers(owned["partitions"]), topic=_check_topic(owned["topic"]))
            for owned in printed["assignedPartitions"]
        )
    return Member(_check_text(fields["memberId"]), process_id, assignment)


def _parse_topology(printed: Any) -> Topology:
    def list_names(fields: Any, key: str) -> list[str]:
        return [_check_topic(topic["name"]) for topic in fields[key]]

    def collect_names(key: str) -> tuple[str, ...]:
        return tuple(sorted({name for fields in printed for name in list_names(fields, key)}))

    subtopologies = tuple(
        Subtopology(
            _check_text(fields["subtopologyId"]),
            (
                *map(_check_topic, fields["sourceTopics"]),
                *list_names(fields, "repartitionSourceTopics"),
            ),
        )
        for fields in printed
    )
    changelogs = collect_names("stateChangelogTopics")
    return Topology(subtopologies, changelogs, collect_names("repartitionSourceTopics"))


def _check_text(text: str) -> str:
    # JSON can hold halves of surrogate pairs, which cannot be encoded.
    return text.encode().decode()


def _check_topic(topic: str) -> str:
    if not TOPIC_NAME.fullmatch(topic):
        raise ValueError("an impossible topic name")
    return topic


def _check_numbers(printed: Iterable[Any]) -> tuple[int, ...]:
    numbers = tuple(printed)
    if not all(type(number) is int and 0 <= number < 1 << 31 for number in numbers):
        raise ValueError("an impossible partition")
    return numbers
