"""Data that is too large or too new is not judged. It is not damage, but the run does not pass either."""

import struct

import pytest

from pipeline.bronze.coverage.certainty_limits import list_unread
from pipeline.detect.damaged_log import list_damage
from pipeline.storage.files import read_bounded
from pipeline.wire.arrays import Chunk
from pipeline.wire.internal_topics import group_offsets
from pipeline.wire.limits import DEFAULT_LIMITS
from tests.bronze.inputs.reading import LOG, write_files
from tests.support import builders, harness, log_layout
from tests.support.builders import Rec
from tests.support.segments import scan_bytes

pytestmark = pytest.mark.spark

STATE, OFFSETS = "__transaction_state-0", "__consumer_offsets-0"
BEFORE, AFTER = (builders.txn_entry(offset, "a", builders.txn_value()) for offset in (0, 2))


def build_newer_format():
    """Two batches of message format 3, whose checksum may stand anywhere."""
    return b"".join(
        batch[:16] + b"\x03" + batch[17:21] + b"\x77" + batch[22:]
        for batch in map(builders.batch, range(2))
    )


def build_newer_compression():
    batch = builders.batch(0, 1)
    return builders.with_crc(batch[:21] + struct.pack(">h", 5) + batch[23:])


def surround_record(key, value):
    return BEFORE + builders.batch(1, [Rec(key, value)]) + AFTER


NEWER = {
    "transaction record of a newer version": (
        STATE, LOG, surround_record(builders.txn_key("b"), struct.pack(">h", 2)), "version 2",
    ),
    "transaction in a state that is not known": (
        STATE, LOG, surround_record(builders.txn_key("b"), builders.txn_value(8)), "state 8",
    ),
    "offset commit of a newer version": (
        OFFSETS, LOG, builders.batch(0, [Rec(builders.offset_key("g", "t", 0), struct.pack(">h", 5))]),
        "version 5",
    ),
    "message format": ("t-0", LOG, build_newer_format(), "message format 3"),
    "compression": ("t-0", LOG, build_newer_compression(), "compression type 5"),
    "snapshot": ("t-0", f"{1:020}.snapshot", log_layout.snapshot([], version=2), "version 2"),
    "transaction index": (
        "t-0", f"{0:020}.txnindex", log_layout.txn_index([(1, 0, 1, 2)], version=1),
        "version 1",
    ),
}  # fmt: skip


@pytest.mark.parametrize("name", NEWER)
def test_what_a_newer_broker_wrote_is_named_and_no_damage(name, tmp_path):
    folder, file, data, what = NEWER[name]
    write_files(tmp_path / folder, {LOG: builders.batch(0, 1), file: data})
    audit = harness.read(tmp_path)
    assert list(list_damage(audit)) == []
    (message,) = map(str, list_unread(audit.plan, audit.unreadable))
    assert message.startswith(f"{folder}/{file} ")
    assert what in message


def test_history_is_complete_only_after_a_record_that_is_not_judged(tmp_path):
    """It may be the end of any transaction."""
    write_files(tmp_path / STATE, {LOG: NEWER["transaction record of a newer version"][2]})
    (facts,) = harness.read(tmp_path).replicas
    assert (facts.history_start_offset, facts.is_complete) == (2, False)


def test_a_record_type_that_brokers_skip_is_skipped(tmp_path):
    """An aborted upgrade leaves such records (KIP-915)."""
    write_files(tmp_path / STATE, {LOG: surround_record(struct.pack(">hh", 1, 0), b"\0\0")})
    audit = harness.read(tmp_path)
    assert list(list_damage(audit)) == []
    assert list_unread(audit.plan, audit.unreadable) == []
    assert (audit.replicas[0].history_start_offset, audit.replicas[0].is_complete) == (0, True)


def test_a_limit_is_named_with_the_size():
    data = builders.batch(0, [Rec(None, bytes(5_000))]) + builders.batch(1, 1)
    damage, chunk = scan_bytes(
        data, limits=DEFAULT_LIMITS._replace(max_batch_bytes=4_000, chunk_bytes=1_000)
    )
    assert isinstance(chunk, Chunk)
    assert damage.reason == "too_large"
    assert all(number in damage.detail for number in ("5,070", "4,000"))


def test_a_large_group_is_below_the_limits():
    members = 110_000
    member = builders.string("m") + struct.pack(">h", -1) + 2 * builders.string("c") + bytes(16)
    value = (
        struct.pack(">h", 3)
        + builders.string("consumer")
        + struct.pack(">ihhqi", 7, -1, -1, 0, members)
    )
    entry = group_offsets.decode(builders.group_key("g"), value + member * members)
    assert entry.member_count == members


def test_a_large_batch_is_below_the_limits():
    (chunk,) = scan_bytes(builders.batch(0, [Rec(None, bytes(70 << 20))]))
    assert isinstance(chunk, Chunk)


def test_a_snapshot_of_many_producers_is_below_the_limits(tmp_path):
    path = tmp_path / "snapshot"
    with path.open("wb") as file:
        file.truncate(1_600_000 * 46)
    assert len(read_bounded(str(path))) == 1_600_000 * 46
