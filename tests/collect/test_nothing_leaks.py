"""Secrets are planted wherever a broker's files can hold them. None reaches a copy, and the audit misses nothing."""

import random
import struct
import zlib

import google_crc32c
import pytest

from pipeline import collect
from pipeline.wire.internal_topics import group_offsets, metadata_records
from pipeline.wire.internal_topics.keyed import decode_each, find_data_batches
from tests.collect.collecting import (
    collect_segment,
    copy_recording,
    read_batches,
    read_everything,
    run,
    scan,
    unpack,
    write_log_dir,
)
from tests.support import builders
from tests.support.builders import Rec, compact_string
from tests.support.group_records import PRIVATE, Member, classic_assignment, classic_group
from tests.support.owned_commits import PROCESS, THREE_PROTOCOLS

TEXT = PRIVATE
SECRET = TEXT.encode()
RECORD = Rec(SECRET, SECRET * 9, headers=((TEXT, SECRET),))
CODECS = (builders.NONE, builders.GZIP, builders.SNAPPY, builders.LZ4)


def assert_no_secret(data):
    assert not [at for at in range(len(SECRET) - 4) if SECRET[at : at + 5] in data]


def build_log(count=6, codec=builders.NONE):
    producer = {"producer_id": 7, "producer_epoch": 0, "transactional": True, "codec": codec}
    batches = [builders.batch(at, [RECORD], base_sequence=at, **producer) for at in range(count)]
    return [*batches, builders.marker(count, producer_id=7)]


def decode_records(path, decode):
    results = [decode_each(chunk, find_data_batches(chunk), decode) for chunk in scan(path)]
    return [(records, [damage[:3] for damage in damages]) for records, damages in results]


@pytest.mark.parametrize("codec", [*CODECS, builders.ZSTD])
def test_only_61_bytes_of_a_users_batch(codec, tmp_path):
    batches = build_log(codec=codec)
    log, copy = collect_segment(tmp_path, "orders", b"".join(batches))
    kept = b"".join(batch[:61] for batch in batches[:-1]) + batches[-1]
    assert unpack(copy.read_bytes())[4 * len(batches) :] == kept
    assert read_batches(copy) == read_batches(log)

    stripper = collect.Stripper("orders")
    assert stripper.add_batches(log.read_bytes() + batches[0][:70]) == log.stat().st_size
    assert unpack(stripper.take()) == unpack(copy.read_bytes())


@pytest.mark.parametrize("magic", [0, 1])
@pytest.mark.parametrize("codec", CODECS)
def test_old_message_formats(magic, codec, tmp_path):
    value = SECRET * 40 + random.Random(1).randbytes(400)
    data = b"".join(builders.legacy_message(at, value, magic=magic, key=SECRET) for at in range(3))
    if codec:
        data = bytearray(builders.legacy_message(2, builders.compress(codec, data), magic=magic))
        data[17] = codec
        data[12:16] = zlib.crc32(data[16:]).to_bytes(4)
    log, copy = collect_segment(tmp_path, "orders", data + builders.batch(3, [RECORD]))
    assert_no_secret(read_everything(tmp_path / "copy"))
    assert read_batches(copy) == read_batches(log)
    assert scan(copy)[0].arrays.records_count.sum() == 4


def build_groups(version):
    members = [
        Member("a", {"orders": [1, 2]}, PROCESS),
        Member("b", b""),
        Member("c", SECRET),
        Member("d", classic_assignment({f"{TEXT}!": [0]})),
    ]
    return [
        classic_group("g", members, version=version),
        classic_group("g", [Member("a", {"orders": [1]})], version=version),
        classic_group("g", [Member(TEXT, SECRET)], version=version, protocol_type="connect"),
    ]


@pytest.mark.parametrize("codec", CODECS)
def test_consumer_offsets(codec, tmp_path):
    key = builders.offset_key("g", "orders", 1)
    records = [
        *(Rec(key, builders.offset_value(9, version=v, metadata=TEXT)) for v in range(5)),
        *(record for version in range(5) for record in build_groups(version)),
        *THREE_PROTOCOLS,
        Rec(key, None, headers=RECORD.headers),
        Rec(key, b"\0\x09" + SECRET),
        Rec(key, b"\0\3" + SECRET),
        Rec(builders.group_key("g", 16, TEXT), bytes(2) + SECRET),
        Rec(b"\0\x63" + SECRET, SECRET),
        RECORD,
    ]
    for record_type in {*range(3, 24)} - {16}:
        member = "m" if record_type in group_offsets._MEMBER_KEYS else None
        value = struct.pack(">hi", 0, 12) + SECRET
        records.append(Rec(builders.group_key("g", record_type, member), value))
    batches = [builders.batch(at, [record], codec=codec) for at, record in enumerate(records)]
    batches.append(builders.batch(len(records), records, codec=codec))
    log, copy = collect_segment(tmp_path, "__consumer_offsets", b"".join(batches))
    assert_no_secret(read_everything(tmp_path / "copy"))
    assert decode_records(copy, group_offsets.decode) == decode_records(log, group_offsets.decode)


def test_records_that_cannot_be_unpacked_stay_behind(tmp_path):
    batch = builders.batch(0, [RECORD], codec=builders.ZSTD)
    (damage,) = scan(collect_segment(tmp_path, "__consumer_offsets", batch)[1])
    assert damage.reason == "bad_version"


def test_cluster_metadata(tmp_path):
    def build_setting(name, value):
        return b"\1\4\0\4" + b"".join(map(compact_string, ("1", name, value))) + b"\0"

    text = compact_string(TEXT)
    values = [
        build_setting("ssl.key.password", TEXT),
        build_setting("ssl.key.password", "8675309"),
        build_setting("retention.ms", TEXT),
        build_setting("min.insync.replicas", "2"),
        b"\1\0\1" + bytes(28) + b"\2" + text * 2 + bytes(5) + b"\1" + text + b"\1\0\0",
        b"\1\x19\0" + builders.tags({0: text}),
        b"\1\2\x09" + SECRET,
        *(bytes([1, record_type, 0]) + text for record_type in (6, 10, 11, 14, 18, 27, 99)),
    ]
    voters = builders.batch(0, [Rec(b"\0\0\0\6", SECRET)], control=True)
    data = voters + builders.batch(1, [Rec(None, value) for value in values])
    snapshot = f"__cluster_metadata-0/{9:020d}-{1:010d}.checkpoint"
    write_log_dir(tmp_path, {"bootstrap.checkpoint": data, snapshot: data})
    log, copy = collect_segment(tmp_path, "__cluster_metadata", data)
    assert_no_secret(read_everything(tmp_path / "copy"))
    assert b"8675309" not in read_everything(tmp_path / "copy")
    decode = metadata_records.decode
    assert decode_records(copy, decode) == decode_records(log, decode)


def test_it_keeps_the_metadata_that_the_audit_decodes():
    versions = {number: known[0] for number, known in metadata_records.RECORD_TYPES.items()}
    assert versions | {12: 0} == collect.METADATA_VERSIONS
    assert collect.HARMLESS_SETTINGS == metadata_records.HARMLESS_SETTINGS
    assert collect.HARMLESS_VALUE == metadata_records.HARMLESS_VALUE


@pytest.mark.parametrize("topic", ["orders", "__transaction_state"])
def test_damage_at_every_place_of_a_batch(topic, tmp_path):
    batches = build_log() if topic == "orders" else [builders.batch(at) for at in range(6)]
    data, start = b"".join(batches), 2 * len(batches[0])
    files = {}
    for at in range(start - len(SECRET), start + 70):
        for rest in (SECRET + data[at + len(SECRET) :], SECRET + data[at:], data[at + 61 :]):
            files[f"{topic}-0/{len(files):020d}.log"] = data[:at] + rest
    assert_no_secret(read_everything(run(write_log_dir(tmp_path, files), tmp_path / "copy")))


@pytest.mark.parametrize("at", [7, 11, 16, 22, 26, 50, 52, 56, 60])
def test_a_flipped_bit_in_a_header_is_damage_and_no_other_producer(at, tmp_path):
    batches = build_log()
    data = bytearray(b"".join(batches))
    data[2 * len(batches[0]) + at] ^= 0x10
    log, copy = collect_segment(tmp_path, "orders", data)
    assert read_batches(copy) == read_batches(log)


@pytest.mark.parametrize("kept_share", [0, 0.5, 1])
def test_every_file_overwritten_and_foreign_files(kept_share, tmp_path, capsys):
    logs = copy_recording("02", tmp_path)
    for path in list(logs.rglob("*")):
        if path.is_dir():
            (path / f"{TEXT}.properties").write_bytes(SECRET)
        else:
            data = path.read_bytes()
            path.write_bytes(data[: int(len(data) * kept_share)] + SECRET * 9)
    everything = read_everything(run(logs, tmp_path / "copy"))
    assert_no_secret(everything + capsys.readouterr().err.encode())


@pytest.mark.parametrize("size", [0, 1, 512, 513, 836, 837, 16_000, 100_001])
def test_crc32c(size):
    data = random.Random(size).randbytes(size)
    assert collect.compute_crc32c(data) == google_crc32c.value(data)
