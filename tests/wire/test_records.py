"""Records, markers, and decompression within bounds."""

import struct
import zlib

import pyarrow as pa
import pytest

from pipeline.wire import codecs, legacy, record
from pipeline.wire.cursor import read_varint
from pipeline.wire.errors import WireError
from tests.support import builders
from tests.support.segments import read_segment

# A transaction of one record, from a published dump, and its marker.
GOLDEN_DATA = bytes.fromhex(
    "00000000000000000000004600000000022d3bd58000100000000000000195c361845000000195c36184500000"
    "0000000000010000000000000000000128000000011c747365742061207369207369687400"
)
GOLDEN_COMMIT = bytes.fromhex(
    "000000000000000100000042000000000298718b7800300000000000000195c36185c200000195c36185c20000"
    "0000000000010000ffffffff000000012000000008000000010c00000000000000"
)


def test_golden_batches() -> None:
    (item,) = record.decode_records(GOLDEN_DATA)
    assert item == record.Record(0, 1742739702864, None, b"tset a si siht")
    assert record.read_control_marker(GOLDEN_COMMIT) == (1, 0)
    assert builders.marker(1, producer_id=1, timestamp_ms=1742739703234) == GOLDEN_COMMIT
    checksums = [batch.crc for batch in read_segment(GOLDEN_DATA + GOLDEN_COMMIT)]
    assert checksums == [0x2D3BD580, 2557578104]


def test_null_and_empty_are_different() -> None:
    records = [
        builders.Rec(None, b""),
        builders.Rec(b"", None, headers=(("h", None), ("", b"x"))),
    ]
    first, second = record.decode_records(builders.batch(5, records))
    assert (first.key, first.value, second.key, second.value) == (None, b"", b"", None)


def test_append_time_is_the_time_of_every_record() -> None:
    records = [builders.Rec(timestamp_ms=10), builders.Rec(timestamp_ms=20)]
    data = builders.batch(0, records, log_append_time=True, max_timestamp_ms=99)
    assert [item.timestamp_ms for item in record.decode_records(data)] == [99, 99]
    data = builders.batch(0, records)
    assert [item.timestamp_ms for item in record.decode_records(data)] == [10, 20]


def test_offsets_left_by_compaction() -> None:
    records = [builders.Rec(offset_delta=2), builders.Rec(offset_delta=5)]
    data = builders.batch(100, records, last_offset_delta=9)
    assert [item.offset for item in record.decode_records(data)] == [102, 105]


@pytest.mark.parametrize("codec", range(5))
def test_codecs_round_trip(codec: int) -> None:
    records = [builders.Rec(b"k%d" % n, b"v" * n) for n in range(300)]
    decoded = record.decode_records(builders.batch(0, records, codec=codec))
    assert [(item.key, item.value) for item in decoded] == [(r.key, r.value) for r in records]


def test_every_truncated_record_section_is_an_error() -> None:
    records = [builders.Rec(b"key", b"value", headers=(("a", b"b"),)), builders.Rec()]
    data = builders.batch(0, records)
    for size in range(len(data)):
        cut = data[:size]
        if size >= 12:
            cut = cut[:8] + struct.pack(">i", size - 12) + cut[12:]
        with pytest.raises(WireError):
            record.decode_records(cut)


@pytest.mark.parametrize(
    ("key", "value"),
    [
        (None, b"\0" * 6),
        (b"\0\0\0", b"\0" * 6),
        (b"\xff\xff\0\1", b"\0" * 6),
        (b"\0\0\xff\xff", b"\0" * 6),
        (b"\0\0\0\1", None),
        (b"\0\0\0\1", b"\0" * 5),
        (b"\0\0\0\1", b"\xff\xff" + b"\0" * 4),
    ],
)
def test_bad_markers(key: bytes | None, value: bytes | None) -> None:
    data = builders.batch(0, [builders.Rec(key, value)], control=True)
    with pytest.raises(WireError):
        record.read_control_marker(data)


def test_markers_of_other_kinds() -> None:
    other = builders.batch(0, [builders.Rec(b"\0\0\0\2", b"anything")], control=True)
    assert record.read_control_marker(other) == (2, -1)
    newer = builders.batch(0, [builders.Rec(b"\0\7\0\0xx", b"\0\7\0\0\0\4xx")], control=True)
    assert record.read_control_marker(newer) == (0, 4)
    empty = builders.batch(0, 0, control=True)
    assert len(empty) == 61
    assert record.read_control_marker(empty) == record.NO_MARKER
    sizes = {len(builders.marker(delete_horizon_ms=builders.NOW_MS - ms)) for ms in (1000, 10**7)}
    assert sizes == {79, 81}


@pytest.mark.parametrize(
    ("data", "value"),
    [(b"\0", 0), (b"\1", -1), (b"\2", 1), (b"\xff\xff\xff\xff\x0f", -(2**31))],
)
def test_varints(data: bytes, value: int) -> None:
    assert read_varint(data, 0) == (value, len(data))
    assert read_varint(builders.varint(value), 0, 64)[0] == value


@pytest.mark.parametrize("data", [b"", b"\x80", b"\x80" * 5 + b"\0"])
def test_bad_varints(data: bytes) -> None:
    with pytest.raises(WireError):
        read_varint(data, 0)
    with pytest.raises(WireError):
        read_varint(data[:-1] * 2 + data if len(data) > 4 else data, 0, 64)


def test_legacy_messages() -> None:
    plain = builders.legacy_message(7, b"v", magic=1, key=b"k", timestamp_ms=5)
    assert record.decode_records(plain) == [record.Record(7, 5, b"k", b"v")]
    inner = b"".join(builders.legacy_message(n, b"v%d" % n, magic=1) for n in range(3))
    value = pa.compress(inner, codec="gzip", asbytes=True)
    body = struct.pack(">bbqii", 1, 1, 9, -1, len(value)) + value
    outer = struct.pack(">qiI", 12, len(body) + 4, zlib.crc32(body)) + body
    assert legacy.is_crc_valid(outer)
    assert [item.offset for item in record.decode_records(outer)] == [10, 11, 12]
    backwards = struct.pack(">q", 1) + outer[8:]
    with pytest.raises(WireError):
        record.decode_records(backwards)


def test_unknown_codec() -> None:
    with pytest.raises(WireError) as caught:
        codecs.decompress(6, b"")
    assert caught.value.reason == "bad_version"


@pytest.mark.parametrize("count", [1_000_000, 2**31 - 1])
def test_forged_record_count(count: int) -> None:
    data = builders.batch(0, 1, last_offset_delta=2**31 - 1)
    forged = builders.with_crc(data[:57] + struct.pack(">i", count) + data[61:])
    with pytest.raises(WireError) as caught:
        record.decode_records(forged)
    assert caught.value.reason == "bad_record"
