"""The scan finds every batch, names damage and goes on after it, for any size of chunks and parts."""

import random
import struct
from itertools import accumulate, pairwise

import numpy as np
import pytest

from pipeline.wire.arrays import Chunk
from pipeline.wire.batch import Damage
from pipeline.wire.crc_chain import Verifier
from pipeline.wire.limits import DecodeLimits
from pipeline.wire.scan import scan
from pipeline.wire.vector import gather_headers, walk
from tests.support import builders
from tests.support.builders import Rec
from tests.support.recordings import all_recordings
from tests.support.segments import read_and_split, read_segment

SMALL_CHUNKS = DecodeLimits(chunk_bytes=700)
BATCH_BYTES = len(builders.batch())


def build_segment(batch_count=12):
    """Returns a segment with data, markers and compressed batches, and the positions between its batches."""
    parts, offset = [], 0
    for index in range(batch_count):
        if index % 4 == 3:
            parts.append(builders.marker(offset, index % 8 // 4, coordinator_epoch=index % 3))
            offset += 1
        else:
            records = [Rec(b"key", b"value-%d" % index)] * (1 + index % 3)
            codec = builders.GZIP if index % 5 == 2 else builders.NONE
            parts.append(builders.batch(offset, records, base_sequence=offset, codec=codec))
            offset += len(records)
    return b"".join(parts), [0, *accumulate(map(len, parts))]


def join_batches(offsets):
    return b"".join(map(builders.batch, offsets))


def overwrite(data, position, layout, value):
    changed = bytearray(data)
    struct.pack_into(layout, changed, position, value)
    return bytes(changed)


def flip(data, position, bit=0):
    return overwrite(data, position, "B", data[position] ^ 1 << bit)


def read(data):
    """Returns batches and damage, which must not depend on the size of the chunks."""
    result = read_and_split(data)
    assert read_and_split(data, limits=SMALL_CHUNKS) == result
    return result


@pytest.mark.slow
@pytest.mark.parametrize("folder", all_recordings(), ids=lambda folder: folder.name)
def test_the_chunk_size_changes_nothing_in_a_recording(folder):
    for path in (folder / "logs").rglob("*.log"):
        data = path.read_bytes()
        assert read_segment(data, limits=DecodeLimits(chunk_bytes=1500)) == read_segment(data), path


@pytest.mark.slow
def test_every_truncation_gives_the_intact_batches_and_a_torn_tail():
    data, starts = build_segment()
    intact, _ = read(data)
    assert [batch.position for batch in intact] == starts[:-1]
    assert [batch[-2:] for batch in intact if batch.is_control] == [(0, 0), (1, 1), (0, 2)]
    for size in range(len(data) + 1):
        end = max(start for start in starts if start <= size)
        reason = "torn_tail" if any(data[end:size]) else "zero_tail"
        tail = [(reason, end, size - end)] if size > end else []
        assert read(data[:size]) == (intact[: starts.index(end)], tail)


def test_most_flips_outside_the_checksum_are_found_and_lose_at_most_one_neighbour():
    """`tests/fuzz/test_every_bit.py` flips the bits that the checksum covers."""
    data, starts = build_segment(8)
    results = [
        read_and_split(flip(data, start + bit // 8, bit % 8))
        for start in starts[:-1]
        for bit in range(128)
    ]
    assert all(len(batches) >= 6 for batches, _ in results)
    # Nothing in a segment contradicts the leader epoch, which has 32 of the 128 bits.
    assert sum(not damages for _, damages in results) / len(results) < 0.4


def test_zeros_at_the_end_and_in_the_middle():
    data, starts = build_segment(200)
    assert read(data + bytes(10_000))[1] == [("zero_tail", len(data), 10_000)]
    # The last batch in the hole loses only its base offset, which the checksum does not cover.
    first, last = starts[40], starts[80]
    assert read(data[: first + 70].ljust(last + 8, b"\0") + data[last + 8 :])[1] == [
        ("crc", first, last - first),
        ("offset_regression", last, starts[81] - last),
    ]


def test_two_wrong_checksums_lose_two_batches():
    data, starts = build_segment()
    _, damages = read(flip(flip(data, starts[5] - 1), starts[9] - 1))
    assert damages == [
        ("crc", starts[index], starts[index + 1] - starts[index]) for index in (4, 8)
    ]


@pytest.mark.parametrize(
    ("position", "layout", "value", "reason"),
    [
        *((8, ">i", length, "bad_length") for length in (0, -1, 48, 2**31 - 1)),
        (16, "B", 3, "bad_magic"),
        (16, "B", 255, "bad_magic"),
        (21, ">h", 5, "bad_version"),
        (21, ">h", 0x20, "bad_record"),  # a control batch whose record has no type
        (23, ">i", -1, "bad_record"),
        (57, ">i", -1, "bad_record"),
        (57, ">i", 1000, "bad_record"),
        (0, ">q", 2**63 - 1, "bad_record"),
        (0, ">q", 3, "offset_regression"),
        (0, ">q", 2**40, "offset_regression"),
    ],
)
@pytest.mark.parametrize("end_offset", [18, 22])
def test_a_wrong_header_field_loses_only_its_batch(position, layout, value, reason, end_offset):
    broken = builders.with_crc(overwrite(builders.batch(15, 2), position, layout, value))
    _, damages = read(join_batches(range(10, 15)) + broken + join_batches(range(17, end_offset)))
    assert damages == [(reason, 5 * BATCH_BYTES, len(broken))]


def test_equal_broken_markers_are_all_damage():
    markers = [builders.marker(offset, -1 if offset in (4, 8) else 1) for offset in range(12)]
    assert read(b"".join(markers))[1] == [("bad_record", 4 * 78, 78), ("bad_record", 8 * 78, 78)]


def test_a_batch_or_segment_over_its_limit_is_skipped():
    large = builders.batch(1, [Rec(None, bytes(5000))])
    data = builders.batch(0) + large + builders.batch(2)
    _, damages = read_and_split(data, limits=DecodeLimits(chunk_bytes=1000, max_batch_bytes=4000))
    assert damages == [("too_large", BATCH_BYTES, len(large))]
    data, _ = build_segment(40)
    items = read_segment(data, limits=DecodeLimits(chunk_bytes=500, max_segment_bytes=1000))
    assert items[-1][:3] == (1000, len(data) - 1000, "too_large")


@pytest.mark.parametrize("limit", [4000, 5000])
@pytest.mark.parametrize("batch_count", [30, 300])
def test_batches_inside_a_wrong_length_show_that_it_is_damage(limit, batch_count):
    data = overwrite(join_batches(range(batch_count)), 5 * BATCH_BYTES + 8, ">i", 4500)
    _, damages = read_and_split(data, limits=DecodeLimits(max_batch_bytes=limit))
    reason = "crc" if (limit, batch_count) == (5000, 300) else "bad_length"
    assert damages == [(reason, 5 * BATCH_BYTES, BATCH_BYTES)]


NEWER_FORMAT = overwrite(overwrite(builders.batch(), 16, "B", 3), 21, "B", 0x77)
ENDINGS = {
    "wrong last length": (
        overwrite(join_batches(range(5)), 4 * BATCH_BYTES + 8, ">i", 4500),
        ["bad_length"],
    ),
    "other bytes": (bytes(range(256)) * 80, ["bad_length"]),
    "text": (b"not a log, but a text of some length\n" * 30, ["bad_length"]),
    "newer format and zeros": (NEWER_FORMAT + bytes(500), ["bad_version", "zero_tail"]),
    "cut newer format": (NEWER_FORMAT + NEWER_FORMAT[:-5], ["bad_version", "torn_tail"]),
}


@pytest.mark.parametrize(("data", "reasons"), ENDINGS.values(), ids=ENDINGS)
def test_only_a_cut_batch_is_a_torn_tail(data, reasons):
    assert [reason for reason, _, _ in read(data)[1]] == reasons


def test_an_offset_below_the_segments_base_is_damage():
    _, damages = read_and_split(join_batches([4, 100]), first_offset=100)
    assert damages == [("offset_regression", 0, BATCH_BYTES)]


def test_legacy_entries_may_precede_batches():
    first, second = builders.legacy_message(0, magic=0), builders.legacy_message(1, magic=1)
    data = first + second + builders.batch(2, 3)
    headers = [(batch.magic, batch.base_offset, batch.producer_id) for batch in read(data)[0]]
    assert headers == [(0, 0, -1), (1, 1, -1), (2, 2, -1)]
    assert read(flip(data, len(first) + 20))[1] == [("crc", len(first), len(second))]


@pytest.mark.parametrize("limits", [DecodeLimits(), SMALL_CHUNKS])
def test_parts_cover_every_batch_once(limits):
    data, starts = build_segment(400)
    parts = pairwise(starts[index] for index in (0, 1, 100, 101, 333, 400))
    assert read_segment(data) == [
        batch
        for start, end in parts
        for batch in read_segment(data, limits=limits, start=start, end=end)
    ]


def test_damage_ends_with_its_part():
    data, starts = build_segment(400)
    broken = data[: starts[98] + 30].ljust(starts[103], b"\0") + data[starts[103] :]
    last = read_segment(broken, end=starts[102])[-1]
    assert (type(last), last.position + last.size_bytes) == (Damage, starts[102])


def test_a_failed_read_is_damage():
    data, starts = build_segment(400)

    def read_at(position, length):
        if position > starts[200]:
            raise OSError(5, "Input/output error")
        return data[position : position + length]

    *_, last = scan(read_at, len(data), limits=SMALL_CHUNKS)
    assert (last.reason, last.position + last.size_bytes) == ("io", len(data))


def test_a_file_may_shrink_while_it_is_read():
    data, starts = build_segment(400)
    shorter = data[: starts[200] + 10]
    items = scan(lambda at, size: shorter[at : at + size], len(data))
    chunks = [item for item in items if isinstance(item, Chunk)]
    assert [position for chunk in chunks for position in chunk.arrays.position] == starts[:200]


@pytest.mark.parametrize("damage", [b"", b"damage"])
def test_derived_fields(damage):
    data = damage + builders.batch(0, 3, base_sequence=2**31 - 2)
    data += builders.batch(3, 0, base_sequence=1, last_offset_delta=4)
    data += builders.batch(8, 0, control=True)
    data += builders.marker(9, 0, coordinator_epoch=3, delete_horizon_ms=builders.NOW_MS - 5000)
    data += builders.batch(10, 1, log_append_time=True)
    wrapped, empty, control, horizon, appended = read(data)[0]
    assert (wrapped.base_sequence, wrapped.last_sequence) == (2**31 - 2, 0)
    assert (empty.records_count, empty.last_offset, empty.last_sequence) == (0, 7, 5)
    assert (control.size_bytes, control.control_type, control.coordinator_epoch) == (61, None, None)
    assert horizon.delete_horizon_ms == builders.NOW_MS - 5000
    assert (horizon.control_type, horizon.coordinator_epoch) == (0, 3)
    assert (appended.timestamp_type, appended.is_control) == (1, False)


def test_the_chained_checksum_notices_a_flip_in_any_covered_byte_or_stored_checksum():
    data, _ = build_segment(30)
    positions, stop = walk(data, len(data))
    starts, verifier, rng = np.array(positions), Verifier(), random.Random(1)

    def verify(data):
        return verifier.are_all_valid(data, starts, stop, gather_headers(data, starts).crc)

    assert verify(data)
    for start, end in pairwise([*positions, stop]):
        for position in range(start + 17, end):
            assert not verify(flip(data, position, rng.randrange(8)))


@pytest.mark.parametrize("value_bytes", [0, 50, 100, 200, 400])
def test_a_header_with_a_low_offset_after_damage_is_not_trusted(value_bytes):
    """The bytes that such a header seems to cover are searched too, wherever the chunks end."""
    records = [Rec(value=bytes(value_bytes))]
    data = b"".join(builders.batch(offset, records) for offset in range(10, 16))
    data += overwrite(builders.batch(80), 16, "B", 254)
    data += flip(builders.batch(3, [Rec(value=builders.batch(90))]), -1)
    batches, _ = read_and_split(data, limits=DecodeLimits(chunk_bytes=4096))
    assert [batch.base_offset for batch in batches] == [*range(10, 16), 90]
