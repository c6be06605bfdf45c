"""Records of `__transaction_state` and `__consumer_offsets`."""

import struct

import pytest

from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics import group_offsets, txn_state
from pipeline.wire.internal_topics.keyed import decode_each
from tests.support import builders
from tests.support.builders import Rec
from tests.support.segments import scan_bytes


def test_golden_coordinator_records() -> None:
    key = builders.txn_key("kafka-txn-0")
    empty = bytes.fromhex(
        "0000000000000000000100000000ea6000ffffffff00000195c35f2cfbffffffffffffffff"
    )
    entry = txn_state.decode(key, empty)
    assert entry == txn_state.TxnEntry("kafka-txn-0", 0, 1, 0, 60000, 0, (), 1742739549435)
    ongoing = bytes.fromhex("0000000000000000000100000000ea600100000002")
    ongoing += b"\0\x0coutput-topic" + struct.pack(">ii", 1, 0)
    ongoing += b"\0\x12__consumer_offsets" + struct.pack(">ii", 1, 12)
    ongoing += bytes.fromhex("00000195c361846200000195c361845c")
    entry = txn_state.decode(key, ongoing)
    assert entry.partitions == (("__consumer_offsets", 12), ("output-topic", 0))
    assert (entry.last_update_ms, entry.start_ms) == (1742739702882, 1742739702876)


@pytest.mark.parametrize("version", [0, 1])
@pytest.mark.parametrize("partitions", [None, (), (("t", 3), ("t", 1), ("a-b", 0))])
def test_values_round_trip(version: int, partitions: tuple[tuple[str, int], ...] | None) -> None:
    value = builders.txn_value(
        4, version=version, partitions=partitions, producer_id=9, producer_epoch=3, start_ms=5
    )
    entry = txn_state.decode(builders.txn_key("id"), value)
    assert entry.partitions == tuple(sorted(partitions or ()))
    assert (entry.producer_id, entry.producer_epoch, entry.start_ms) == (9, 3, 5)
    assert (entry.value_version, entry.client_transaction_version) == (version, None)


def test_tags() -> None:
    many = builders.txn_value(
        5,
        version=1,
        partitions=(("t", 0),),
        previous_producer_id=7,
        next_producer_id=8,
        client_transaction_version=2,
        next_producer_epoch=4,
        unknown_tags={9: b"abc"},
    )
    entry = txn_state.decode(builders.txn_key("id"), many)
    assert entry[-4:] == (7, 8, 2, 4)
    plain_value = builders.txn_value(
        1, version=1, partitions=(("t", 0),), client_transaction_version=2
    )
    assert txn_state.decode(builders.txn_key("id"), plain_value)[-4:] == (-1, -1, 2, -1)


def test_a_tombstone_and_an_id_that_is_not_utf8() -> None:
    entry = txn_state.decode(builders.txn_key("id"), None)
    assert (entry.transactional_id, entry.value_version, entry.partitions) == ("id", None, ())
    odd = txn_state.decode(b"\0\0\0\2\xff\n", None)
    assert odd.transactional_id == "\\xff\n"


@pytest.mark.parametrize(
    ("key", "value"),
    [
        (None, b""),
        (b"", b""),
        (b"\0\1\0\0", b""),
        (b"\0\0\0\5a", b""),
        (builders.txn_key("x"), b""),
        (builders.txn_key("x"), b"\0\2" + bytes(60)),
        (builders.txn_key("x"), builders.txn_value() + b"\0"),
        (builders.txn_key("x"), builders.txn_value(version=1) + b"\0"),
        (builders.txn_key("x"), builders.txn_value()[:17] + b"\x7f\xff\xff\xff" + bytes(30)),
    ],
)
def test_bad_transaction_records(key: bytes | None, value: bytes) -> None:
    with pytest.raises(WireError):
        txn_state.decode(key, value)


def test_offset_commit_versions() -> None:
    key = builders.offset_key("my-group", "input-topic", 3)
    for version in range(5):
        value = builders.offset_value(
            41,
            version=version,
            leader_epoch=6,
            metadata="mé",
            commit_ms=77,
            expire_ms=99,
            topic_id=bytes(range(16)) if version == 4 else None,
        )
        epoch, expire_ms = 6 if version >= 3 else -1, 99 if version == 1 else -1
        expected = ("my-group", "input-topic", 3, version, 41, epoch, 77, expire_ms)
        assert group_offsets.decode(key, value) == expected
    tombstone = group_offsets.decode(key, None)
    assert isinstance(tombstone, group_offsets.OffsetCommit)
    assert (tombstone.value_version, tombstone.offset) == (None, -1)


def test_golden_offset_commit() -> None:
    key = bytes.fromhex("00010008") + b"my-group" + b"\0\x0binput-topic" + bytes(4)
    value = bytes.fromhex("00030000000000000001ffffffff000000000195c36184d1")
    decoded = group_offsets.decode(key, value)
    assert decoded == group_offsets.OffsetCommit(
        "my-group", "input-topic", 0, 3, 1, -1, 1742739702993
    )


def test_group_metadata() -> None:
    member = builders.string("m") + struct.pack(">h", -1) + builders.string("c")
    member += builders.string("/h") + struct.pack(">ii", 1, 2) + struct.pack(">i", 2) + b"ab"
    member += struct.pack(">i", 0)
    value = struct.pack(">h", 3) + builders.string("consumer") + struct.pack(">i", 5)
    value += struct.pack(">hhq", -1, -1, 9) + struct.pack(">i", 2) + member * 2
    decoded = group_offsets.decode(builders.group_key("g"), value)
    members = (("m", None, ()),) * 2
    assert decoded == group_offsets.GroupRecord(2, "g", None, 3, 5, 2, "consumer", members)
    with pytest.raises(WireError):
        group_offsets.decode(builders.group_key("g"), value + b"\0")
    tombstone = group_offsets.decode(builders.group_key("g"), None)
    assert tombstone == group_offsets.GroupRecord(2, "g")


def test_newer_and_unknown_records() -> None:
    epoch = struct.pack(">hi", 0, 12) + b"\0"
    decoded = group_offsets.decode(builders.group_key("g", 3), epoch)
    assert decoded == group_offsets.GroupRecord(3, "g", None, 0, 12)
    decoded = group_offsets.decode(builders.group_key("g", 8, "m"), epoch)
    assert decoded == group_offsets.GroupRecord(8, "g", "m", 0, 12)
    assert group_offsets.decode(b"\0\x63abc", b"xy") == group_offsets.UnknownGroupRecord(99)
    newer = group_offsets.decode(builders.group_key("g", 3), b"\0\7zz")
    assert newer == group_offsets.GroupRecord(3, "g", None, 7)


@pytest.mark.parametrize(
    ("key", "value"),
    [
        (None, None),
        (b"\0", None),
        (b"\0\1", None),
        (b"\0\1\0\1", None),
        (b"\0\1\0\1g\0\1t\0\0\0", None),
        (b"\0\2\0\5g", None),
        (builders.offset_key("g", "t", 0), b""),
        (builders.offset_key("g", "t", 0), b"\0\5" + bytes(40)),
        (builders.offset_key("g", "t", 0), b"\xff\xff" + bytes(40)),
        (builders.offset_key("g", "t", 0), builders.offset_value(1) + b"\0"),
        (builders.offset_key("g", "t", 0), builders.offset_value(1)[:-1]),
        (builders.offset_key("g", "t", 0), builders.offset_value(1, version=4, topic_id=b"x")),
    ],
)
def test_bad_group_records(key: bytes | None, value: bytes | None) -> None:
    with pytest.raises(WireError):
        group_offsets.decode(key, value)


@pytest.mark.parametrize("pad", [0, 1, 40, 63, 64, 100, 8190, 8200, 70000])
def test_records_of_any_size_and_framing_are_found(pad: int) -> None:
    name = "x" * pad
    value = builders.txn_value(1, partitions=((name or "t", 0),), version=1) if pad < 32000 else b""
    data = b"".join(
        [
            builders.txn_entry(0, name[:30000], value),
            builders.txn_entry(1, "gone", None),
            builders.batch(2, [Rec(builders.txn_key(name), None) for name in "ab"]),
            builders.batch(4, [Rec(builders.txn_key("h"), None, headers=(("k", b""),))]),
            builders.batch(5, [Rec(b"bad", None)]),
            builders.batch(6, [Rec(None, None)], codec=builders.ZSTD),
            builders.batch(
                7, [Rec(builders.txn_key("d"), None, offset_delta=2)], last_offset_delta=3
            ),
        ]
    )
    (chunk,) = scan_bytes(data)
    records, damages = decode_each(chunk, range(7), txn_state.decode)
    ids = [(offset, entry.transactional_id) for _, offset, entry in records]
    first = [(0, name)] if value else []
    assert ids == [*first, (1, "gone"), (2, "a"), (3, "b"), (4, "h"), (9, "d")]
    failed_batches = [4, 5] if value else [0, 4, 5]
    assert [damage.position for damage in damages] == list(chunk.arrays.position[failed_batches])


def test_an_undecodable_batch_is_listed() -> None:
    data = bytearray(builders.batch(0, [Rec(b"k" * 10, b"v" * 10)]))
    data[61] = 0x7E
    records, (damage,) = decode_each(
        *scan_bytes(builders.with_crc(data)), [0], group_offsets.decode
    )
    assert (records, damage[:3]) == ([], (0, len(data), "bad_record"))
