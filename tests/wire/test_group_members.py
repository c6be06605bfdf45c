"""Members, assignments and topologies, from the bytes of records and from the text of dumps."""

import json
from pathlib import Path

import pytest

from pipeline.wire.dump_text.keyed import parse_checked, parse_console_json, parse_group_entry
from pipeline.wire.internal_topics import group_offsets
from pipeline.wire.internal_topics.group_members import Assigned, Member
from tests.support import group_records
from tests.support.owned_commits import (
    OWNERS_OF_THREE_PROTOCOLS,
    PROCESS,
    THREE_PROTOCOLS,
    read_owners,
)

DUMP = Path(__file__).with_name("three-protocols-4.3.txt")
"""`THREE_PROTOCOLS` as `kafka-dump-log.sh --offsets-decoder` of Kafka 4.3.1 prints it."""
PRINTED = [
    line[line.index(" key: ") :] for line in DUMP.read_text().splitlines() if " key: " in line
]
LISTED = "{a-1=[in-0, other-in-2, in-1]:0000000B,b=[]}"
LISTED_MEMBERS = (
    Member("a-1", None, (Assigned((0, 1), "in"), Assigned((2,), "other-in"))),
    Member("b", None, ()),
)


def parse(text):
    return parse_checked(parse_group_entry, text)


def test_kafkas_own_decoder_prints_what_the_bytes_give():
    decoded = [group_offsets.decode(record.key, record.value) for record in THREE_PROTOCOLS]
    assert list(map(parse, PRINTED)) == decoded
    assert decoded[6].topology == (
        (("0", ("in",)), ("1", ("streams-by-key-repartition",))),
        ("streams-counts-changelog",),
        ("streams-by-key-repartition",),
    )


@pytest.mark.spark
def test_a_dump_gives_owners_except_by_topic_id():
    classic, _, streams = OWNERS_OF_THREE_PROTOCOLS
    # The positions show that no line is missing, so the text also gives the number of members.
    assert read_owners(DUMP) == [classic, ("unknown", None, None, "consumer", 1), streams]


@pytest.mark.parametrize("version", range(5))
def test_each_version_of_a_classic_group(version):
    members = [group_records.Member("a", {"in": [3, 1]}, PROCESS)]
    record = group_records.classic_group("g", members, version=version)
    assert group_offsets.decode(record.key, record.value).members == (
        Member("a", PROCESS, (Assigned((3, 1), "in"),)),
    )


@pytest.mark.parametrize("index", [3, 6, 8])
def test_a_cut_or_longer_value_is_unknown_and_no_damage(index):
    key, value = THREE_PROTOCOLS[index][:2]
    for changed in (value + b"\0", *(value[:end] for end in range(6, len(value)))):
        record = group_offsets.decode(key, changed)
        assert (record.members, record.topology) == (None, None)


@pytest.mark.parametrize(
    ("payload", "members"),
    [
        (json.dumps({"protocolType": "consumer", "assignment": LISTED}), LISTED_MEMBERS),
        (f"consumer:range:1:{LISTED}", LISTED_MEMBERS),
        ("consumer:null:2:{}", ()),
        (json.dumps({"protocolType": "connect", "assignment": "{worker=0001AB}"}), None),
        ("consumer:range:1:{a=[in-0, ...]}", None),
        ('{"protocolType":"consumer","assignment":"{a=[in-0]', None),
    ],
)
def test_the_members_that_older_tools_print(payload, members):
    assert parse(f" key: group_metadata::group=g payload: {payload}").members == members


@pytest.mark.parametrize("edited", ['["x"]', "[4294967296]", "null"])
def test_edited_partitions_are_unknown(edited):
    assert parse(PRINTED[0].replace('"partitions":[0]', f'"partitions":{edited}')).members is None


def test_the_console_consumer_gives_no_members():
    key, value = PRINTED[0].removeprefix(" key: ").split(" payload: ")
    assert parse_console_json(f'{{"key":{key},"value":{value}}}').members is None
