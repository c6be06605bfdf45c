"""The decoders under test, each with small seeds that it reads."""

import struct
import uuid
from collections.abc import Callable
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from pipeline.bronze.ingest.record_rows import read_txn_rows
from pipeline.wire import arrays, content, log_dir, record, record_arrays
from pipeline.wire.dump_text import reader
from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics import group_offsets, keyed, txn_state
from pipeline.wire.limits import DecodeLimits
from pipeline.wire.sidecars import checkpoints, indexes, producer_snapshot, txn_index
from tests.support import builders, dump_sections, group_records, log_layout
from tests.support.decoded_commits import compare_decoders
from tests.support.segments import read_and_split, scan_bytes

LIMITS = DecodeLimits(chunk_bytes=4096, max_decompressed_bytes=1 << 20)
DUMPS = Path(__file__).resolve().parents[1] / "dumps"
SHORT_BYTES = 2_000


class Target(NamedTuple):
    """A decoder with its seeds; `has_crc` says that the seeds are single batches."""

    name: str
    seeds: list[bytes]
    run: Callable[[bytes], object]
    has_crc: bool = False


def read_segment(data: bytes) -> None:
    """Checks that every byte is accounted for once, and that the accepted batches are valid and ascend."""
    batches, _ = read_and_split(data, limits=LIMITS)
    assert all(earlier.last_offset < later.base_offset for earlier, later in pairwise(batches))
    for batch in batches:
        stored = data[batch.position : batch.position + batch.size_bytes]
        assert batch.magic < 2 or builders.with_crc(stored) == stored
    for item in scan_bytes(data, limits=LIMITS):
        if isinstance(item, arrays.Chunk):
            read_txn_rows(item)
            compare_decoders(item)
            keyed.decode_each(item, range(len(item.arrays.position)), group_offsets.decode)


def read_batch(data: bytes) -> None:
    """Gives a batch to all readers of records. Only the last one decides whether it counts as refused."""
    with suppress(WireError):
        record.read_control_marker(data, LIMITS)
    with suppress(WireError):
        list(content.hash_contents(data, b"key"))
    for records in record_arrays.locate_records([(0, data)]):
        for headers in records.list_headers():
            with suppress(WireError):
                record_arrays.find_header(headers, b"id")
    record.decode_records(data, LIMITS)


def split_for(decode: Callable[[bytes, bytes], object]) -> Callable[[bytes], object]:
    """Makes a target for inputs that consist of the key's size in one byte, the key and the value."""
    return lambda data: decode(data[1 : 1 + data[0]], data[1 + data[0] :]) if data else None


def make_targets() -> list[Target]:
    records = [builders.Rec(b"k%d" % n, b"v" * n, headers=(("h", b"x"),)) for n in range(5)]
    batches = [builders.batch(3, records, codec=codec, producer_id=1) for codec in range(5)]
    batches += [builders.marker(9), builders.batch(9, 0, control=True), builders.batch(9, 1)]
    gzipped = builders.batch(8, records, codec=1, producer_id=1)
    legacy = [builders.legacy_message(n, b"v", magic=n % 2) for n in range(2)]
    key = builders.txn_key("some-id")
    parts = (("topic-a", 1), ("topic-b", 2))
    states = [
        builders.txn_value(1, version=version, partitions=parts, client_transaction_version=2)
        for version in (0, 1)
    ]
    states.append(builders.txn_value(5, version=1, previous_producer_id=1, unknown_tags={9: b"x"}))
    batches += [builders.txn_entry(9, "id", state) for state in states]
    segments = [
        b"".join([*legacy, batches[0], gzipped, builders.marker(20), builders.batch(21, records)]),
        b"".join(builders.txn_entry(n, "id", states[n % 3]) for n in range(6)),
        b"".join(builders.batch(n, 1) for n in range(8)) + bytes(300),
    ]
    offset = builders.offset_key("group", "topic", 1)
    member = builders.string("m") + struct.pack(">h", -1) + builders.string("c")
    member += builders.string("h") + struct.pack(">iiii", 1, 2, 0, 0)
    group = struct.pack(">h", 3) + builders.string("consumer") + struct.pack(">ihhq", 5, -1, -1, 9)
    group += struct.pack(">i", 2) + member * 2
    commits = [builders.offset_value(5, version=version, metadata="m") for version in range(5)]

    def join(some_key: bytes, value: bytes) -> bytes:
        return bytes([len(some_key)]) + some_key + value

    groups = [join(offset, value) for value in commits] + [
        join(builders.group_key("g"), group),
        join(builders.group_key("g", 8, "m"), struct.pack(">hi", 0, 3)),
    ]
    process_id, owned = str(uuid.UUID(int=7)), {"in": [0, 3], "other": [1]}
    members = [group_records.Member("a", owned, process_id), group_records.Member("b", owned)]
    assignments = [
        *(group_records.classic_group("g", members, version=version) for version in (0, 3, 4)),
        group_records.consumer_assignment("g", "a", owned, revoking={"in": [2]}),
        group_records.streams_assignment("g", "a", {"0": [1]}, standby={"1": [0]}),
        group_records.streams_member("g", "a", process_id),
        group_records.streams_topology("g", {"0": ["in"]}, changelogs={"0": ["g-s-changelog"]}),
    ]
    entry = (7, 1, 5, 9, 0, 1000, 3, 8)
    texts = [file.read_bytes() for file in sorted(DUMPS.glob("*.txt"))]
    texts = [text for text in texts if len(text) < SHORT_BYTES]
    return [
        Target("segment", segments, read_segment),
        Target("batch", batches, read_batch, has_crc=True),
        Target("batch in a segment", batches, read_segment, has_crc=True),
        Target("legacy", legacy, read_batch),
        Target("txn_state", [join(key, v) for v in states], split_for(txn_state.decode)),
        Target("group_offsets", groups, split_for(group_offsets.decode)),
        Target(
            "assignments",
            [join(record.key, record.value) for record in assignments],
            split_for(group_offsets.decode),
        ),
        Target("snapshot", [log_layout.snapshot([entry] * 3)], producer_snapshot.read),
        Target("txnindex", [log_layout.txn_index([entry[:4]] * 3)], txn_index.read),
        Target(
            "index",
            [log_layout.offset_index([(5, 9), (7, 99)], zero_bytes=32)],
            lambda data: [indexes.read_index(kind, data, 0) for kind in indexes.INDEX_LAYOUTS],
        ),
        Target(
            "checkpoint",
            [
                log_layout.offset_checkpoint({("t", 0): 5}),
                log_layout.leader_epoch_checkpoint([(0, 1)]),
            ],
            read_checkpoints,
        ),
        Target("dump text", texts, read_text),
        Target("name", [b"a-topic-0", b"t-1.0123456789abcdef0123456789abcdef-delete"], read_name),
    ]


def read_checkpoints(data: bytes) -> None:
    for read in (
        checkpoints.read_offset_checkpoint,
        checkpoints.read_leader_epoch_checkpoint,
        checkpoints.read_partition_metadata,
        checkpoints.read_meta_properties,
        checkpoints.read_clean_shutdown,
    ):
        with suppress(WireError):
            read(data)


def read_text(data: bytes) -> None:
    """Checks that the sections follow each other inside the text."""
    reader.is_dump(data)
    end = 0
    for section in dump_sections.parse(data):
        assert end <= section.position <= section.end <= len(data) + 1
        end = section.end


def read_name(data: bytes) -> None:
    text = data.decode("utf-8", "surrogateescape")
    log_dir.parse_name(text)
    log_dir.parse_file(text)
