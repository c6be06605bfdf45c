"""Facts of Kafka's own `GroupMetadataManagerTest`, `OffsetMetadataManagerTest` and `GroupMetadataTest`.

A case is the batches that a coordinator writes to `__consumer_offsets`, and between them the state that they lead to.
An offset is named `topic-partition`, or `group:topic-partition` if it is not of `GROUP`. Cases that write the same log
share a row.
"""

import struct
from typing import NamedTuple

import pytest

from pipeline.replay.offsets import OffsetsReplay
from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics import group_offsets
from pipeline.wire.internal_topics.group_offsets import (
    GroupRecord,
    OffsetCommit,
    UnknownGroupRecord,
)
from tests.differential.replicas import apply_batch
from tests.support import builders
from tests.support.builders import ABORT, COMMIT, NOW_MS, Rec
from tests.support.segments import read_segment

GROUP = "foo"
GROUP_KEY = builders.group_key(GROUP)
UNKNOWN = Rec(struct.pack(">h", 32767) + builders.string(GROUP), b"\0\0")


class State(NamedTuple):
    """The offsets that count, and by producer id those that wait for a marker."""

    offsets: dict
    pending: dict | None = None


def parse_name(name):
    group_id, _, place = name.rpartition(":")
    topic, _, partition = place.rpartition("-")
    return group_id or GROUP, topic, int(partition)


def write(offsets, *others, by=None, **fields):
    """Returns a maker of one batch with commits (None is a tombstone) and other records; `by` names a producer."""
    records = [
        Rec(
            builders.offset_key(*parse_name(name)), value and builders.offset_value(value, **fields)
        )
        for name, value in offsets.items()
    ]
    producer = {"producer_id": by, "producer_epoch": 0, "transactional": True} if by else {}
    return lambda offset: builders.batch(offset, [*records, *others], **producer)


def delete(*names):
    return write(dict.fromkeys(names))


def mark(producer_id, outcome=COMMIT):
    return lambda offset: builders.marker(offset, outcome, producer_id=producer_id)


def build_emptied_marker(offset):
    return builders.batch(offset, 0, producer_id=5, transactional=True, control=True)


def encode_group(generation, protocol_type, member_count, version=3, assignment=b"", tags=None):
    """Encodes a `GroupMetadataValue`. In version 4, the group and each member get the tags."""
    is_flexible = version >= 4
    text = builders.compact_string if is_flexible else builders.string

    def encode_size(size):
        return builders.uvarint(size + 1) if is_flexible else struct.pack(">i", size)

    end = builders.tags(tags or {}) if is_flexible else b""
    member = text("member") + text("instance") * (version >= 3) + text("client") + text("host")
    member += struct.pack(">i", 30_000) * (2 if version >= 1 else 1)
    member += encode_size(0) + encode_size(len(assignment)) + assignment + end
    head = struct.pack(">h", version) + text(protocol_type) + struct.pack(">i", generation)
    head += text("range") + text("member") + struct.pack(">q", NOW_MS) * (version >= 2)
    return head + encode_size(member_count) + member * member_count + end


THREE = {"foo-0": 23, "foo-1": 455, "bar-0": 8992}
MORE = {"foo-2": 231, "foo-3": 4551, "bar-1": 89921}
LATER = {"foo-3": 2312, "foo-4": 45512, "bar-2": 899212}
UPDATE = {"foo-1": 111, "bar-0": 201, "bar-1": 211}
OTHER_GROUP = {"bar:foo-0": 100, "bar:foo-1": 101}
LOW, HIGH = {"foo-0": 37}, {"foo-0": 57}
STABLE = Rec(GROUP_KEY, encode_group(935, "consumer", 1))
EMPTY = Rec(GROUP_KEY, encode_group(15, "consumer", 0))
HUGE = Rec(GROUP_KEY, encode_group(15, "consumer", 1, assignment=bytes((5 << 20) + 16)))
REMOVED = Rec(GROUP_KEY, None)
EXPIRING = write(THREE, STABLE, version=1, expire_ms=NOW_MS + 100)
NOTHING = State({})
WAITING = [write(THREE, by=5), State({}, {5: THREE})]
PLAIN_THEN_TXN = [write(HIGH), write(LOW, by=5), State(HIGH, {5: LOW})]

LOGS = {
    "testLoadOffsetsWithoutGroup testCommitOffset testOffsetCommit": [write(THREE), State(THREE)],
    "testLoadEmptyGroupWithOffsets": [write(THREE, EMPTY), State(THREE)],
    "testLoadOffsetsAndGroup": [write(THREE, STABLE), State(THREE)],
    "testLoadGroupWithLargeGroupMetadataRecord": [write(THREE, HUGE), State(THREE)],
    "testLoadGroupsAndOffsetsWillIgnoreUnknownMessage": [write(THREE, UNKNOWN), State(THREE)],
    "testLoadOffsetsWithEmptyControlBatch": [build_emptied_marker, write(THREE), State(THREE)],
    "testLoadOffsetFromOldCommit testLoadOffsetWithExplicitRetention": [EXPIRING, State(THREE)],
    "testOffsetWriteAfterGroupRemoved": [write({}, STABLE, REMOVED), write(THREE), State(THREE)],
    "testOffsetCommitWithAnotherPending": [write(LOW), State(LOW), write(HIGH), State(HIGH)],
    "testReplay testLoadGroupAndOffsetsFromDifferentSegments testFetchOffsetsAtDifferentCommittedOffset": [
        write(THREE, STABLE),
        State(THREE),
        write(UPDATE, STABLE),
        State(THREE | UPDATE),
    ],
    "testLoadOffsetsWithTombstones": [write(THREE), delete("foo-1", "bar-0"), State({"foo-0": 23})],
    "testExpireOffset": [EXPIRING, delete("foo-0", "bar-0"), State({"foo-1": 455})],
    "testExpireGroupWithOffsetsOnly testDeleteGroupAllOffsets": [EXPIRING, delete(*THREE), NOTHING],
    "testGenericGroupOffsetDelete testConsumerGroupOffsetDelete": [
        write(LOW),
        delete(*LOW),
        NOTHING,
    ],
    "testCleanupExpiredOffsets": [write(THREE), delete(*THREE), write(UPDATE), State(UPDATE)],
    "testGroupLoadedWithPendingCommits testHasPendingTxnOffsets": WAITING,
    "testLoadTransactionalOffsetsWithoutGroup testTransactionalCommitOffsetCommitted": [
        *WAITING,
        mark(5),
        State(THREE),
    ],
    "testDoNotLoadAbortedTransactionalOffsetCommits testTransactionalCommitOffsetAborted": [
        *WAITING,
        mark(5, ABORT),
        NOTHING,
    ],
    "testLoadWithCommittedAndAbortedTransactionalOffsetCommits": [
        write(MORE, by=5),
        mark(5, ABORT),
        *WAITING,
        mark(5),
        State(THREE),
    ],
    "testLoadWithCommittedAndAbortedAndPendingTransactionalOffsetCommits": [
        *WAITING,
        mark(5),
        write(MORE, by=5),
        mark(5, ABORT),
        write(LATER, by=5),
        State(THREE, {5: LATER}),
        mark(5),
        State(THREE | LATER),
    ],
    "testLoadTransactionalOffsetCommitsFromMultipleProducers testOffsetCommitsNumberMetricWithTransactionalOffsets": [
        *WAITING,
        write(UPDATE, by=6),
        mark(5),
        mark(6),
        State(THREE | UPDATE),
    ],
    "testConsumerBeatsTransactionalOffsetCommit testReplayTransactionEndMarkerKeepsTheMostRecentCommittedOffset": [
        write(LOW, by=5),
        write(HIGH),
        State(HIGH, {5: LOW}),
        mark(5),
        State(HIGH),
    ],
    "testTransactionBeatsConsumerOffsetCommit": [*PLAIN_THEN_TXN, mark(5), State(LOW)],
    "testTransactionalCommitIsAbortedAndConsumerCommitWins": [
        *PLAIN_THEN_TXN,
        mark(5, ABORT),
        State(HIGH),
    ],
    "testCleanupExpiredOffsetsWithPendingTransactionalOffsets": PLAIN_THEN_TXN,
    # The append failed, so only the marker is in the log.
    "testTransactionalCommitOffsetAppendFailure": [mark(5, ABORT), NOTHING],
    "testFailedTxnOffsetCommitLeavesNoPendingState": [mark(5), NOTHING],
    "testTransactionalReplay": [
        *WAITING,
        write(OTHER_GROUP, by=5),
        write(MORE, by=6),
        State({}, {5: THREE | OTHER_GROUP, 6: MORE}),
    ],
    "testReplayTransactionEndMarkerWithCommit": [
        *PLAIN_THEN_TXN,
        write(MORE, by=6),
        mark(1),
        State(HIGH, {5: LOW, 6: MORE}),
        mark(5),
        State(LOW, {6: MORE}),
        mark(6, ABORT),
        State(LOW),
    ],
    "testFetchOffsetsWithPendingTransactionalOffsets": [
        write(THREE),
        write(UPDATE, by=5),
        State(THREE, {5: UPDATE}),
        mark(5),
        State(THREE | UPDATE),
    ],
    "testReplayWithTombstoneAndPendingTransactionalOffsets": [
        *PLAIN_THEN_TXN,
        delete(*LOW),
        NOTHING,
    ],
    "testGenericGroupOffsetDeleteWithPendingTransactionalOffsets": [
        *WAITING,
        delete(*THREE),
        NOTHING,
    ],
    "testOnPartitionsDeleted": [*WAITING, write(OTHER_GROUP), delete(*THREE), State(OTHER_GROUP)],
}


@pytest.mark.parametrize("steps", LOGS.values(), ids=LOGS)
def test_which_offsets_count_and_which_wait(steps):
    replay, offset = OffsetsReplay(), 0
    for step in steps:
        if isinstance(step, State):
            offsets = {key: commit.committed_offset for key, commit in replay.materialised.items()}
            assert offsets == {parse_name(name): value for name, value in step.offsets.items()}
            assert {producer: set(keys) for producer, keys in replay.pending.items() if keys} == {
                producer: set(map(parse_name, names))
                for producer, names in (step.pending or {}).items()
            }
        else:
            content = step(offset)
            (batch,) = read_segment(content)
            apply_batch(replay, batch, content)
            offset = batch.last_offset + 1


FUTURE_TAGS = {1: builders.string("foo"), 2: struct.pack(">i", 4000)}


@pytest.mark.parametrize("version", [1, 2, 3, 4])
@pytest.mark.parametrize("expire_ms", [-1, NOW_MS + 1000])
def test_offset_commit_values(version, expire_ms):
    """`testSerdeOffsetCommitValue`, `testSerdeOffsetCommitValueWithExpireTimestamp` and related cases.

    Those are `testDeserializeHighestSupportedOffsetCommitValueVersion` and `testDeserializeFutureOffsetCommitValue`.
    """
    key = builders.offset_key(GROUP, "bar", 0)
    value = builders.offset_value(
        537, version=version, metadata="text", leader_epoch=15, commit_ms=1500, expire_ms=expire_ms
    )
    leader_epoch, expire_ms = 15 if version >= 3 else -1, expire_ms if version == 1 else -1
    expected = OffsetCommit(GROUP, "bar", 0, version, 537, leader_epoch, 1500, expire_ms)
    assert group_offsets.decode(key, value) == expected
    if version == 4:
        assert group_offsets.decode(key, value[:-1] + builders.tags(FUTURE_TAGS)) == expected


GROUP_VALUES = {
    "testStoreEmptyGroup": ("consumer", 0, 3, {}),
    "testStoreEmptySimpleGroup": ("", 0, 3, {}),
    "a large assignment": ("consumer", 1, 3, {"assignment": bytes((5 << 20) + 16)}),
    "testDeserializeHighestSupportedGroupMetadataValueVersion": ("consumer", 1, 4, {}),
    "testDeserializeFutureGroupMetadataValue": (
        "consumer",
        1,
        4,
        {"tags": {0: b"x"} | FUTURE_TAGS},
    ),
    **{
        f"testReadFromOldGroupMetadata {version}": ("other", 1, version, {}) for version in range(3)
    },
}


@pytest.mark.parametrize("name", GROUP_VALUES)
def test_group_values(name):
    protocol_type, member_count, version, options = GROUP_VALUES[name]
    value = encode_group(935, protocol_type, member_count, version, **options)
    members = None if protocol_type == "other" else (("member", None, ()),) * member_count
    expected = GroupRecord(2, GROUP, None, version, 935, member_count, protocol_type, members)
    assert group_offsets.decode(GROUP_KEY, value) == expected


def test_a_removed_group_has_no_value():
    """`testLoadGroupWithTombstone` and `testGroupMetadataRemoval`."""
    record = group_offsets.decode(GROUP_KEY, None)
    assert (record.group_id, record.value_version) == (GROUP, None)


def test_unknown_versions():
    """`testReadMessageKeyCanReadUnknownMessage` and `testShouldThrowExceptionForUnsupportedGroupMetadataVersion`."""
    assert group_offsets.decode(UNKNOWN.key, b"") == UnknownGroupRecord(32767)
    with pytest.raises(WireError, match="version -32768"):
        group_offsets.decode(GROUP_KEY, struct.pack(">h", -32768) + STABLE.value[2:])
