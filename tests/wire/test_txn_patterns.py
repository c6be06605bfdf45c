"""Transaction records that are decoded by their patterns equal those that are decoded one by one."""

import random
from pathlib import Path
from unittest import mock

import pyarrow as pa
import pytest

from pipeline.bronze.ingest import record_rows
from pipeline.wire.arrays import Chunk
from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics import txn_state
from pipeline.wire.internal_topics.keyed import find_data_batches
from pipeline.wire.record import decode_records
from tests.support import builders
from tests.support.builders import Rec
from tests.support.recordings import all_recordings
from tests.support.segments import scan_bytes

LISTS = [None, (), [("a", 0)], [("topic", 3), ("topic", 1), ("é", 7)], [("t" * 200, 9)]]


def check(chunk: Chunk) -> int:
    """Compares both ways, and returns the number of records that patterns have matched."""
    expected, reasons = [], []
    for index in find_data_batches(chunk):
        for record in decode_records(chunk.batch_bytes(index)):
            try:
                expected.append((index, record.offset, txn_state.decode(record.key, record.value)))
            except WireError as error:
                reasons.append((chunk.arrays.position[index], error.reason))
    with mock.patch.object(txn_state, "decode", wraps=txn_state.decode) as decode:
        groups, damages = record_rows.read_txn_rows(chunk)
    assert [(damage.position, damage.reason) for damage in damages] == reasons
    assert to_rows(groups) == to_rows([record_rows.build_txn_rows(chunk, expected)])
    return len(expected) + len(reasons) - decode.call_count


def to_rows(groups: list[dict]) -> dict:
    return (
        pa.concat_tables(map(pa.table, groups), promote_options="permissive")
        .sort_by("base_offset")
        .to_pydict()
    )


@pytest.mark.parametrize("folder", all_recordings(), ids=lambda folder: folder.name)
def test_recordings(folder: Path) -> None:
    for path in sorted((folder / "logs").glob("*/__transaction_state-*/*.log")):
        for chunk in scan_bytes(path.read_bytes()):
            check(chunk)


def generate_values(seed: int) -> list[bytes | None]:
    """Returns values of both versions with all tags, and values that no broker writes."""
    rng = random.Random(seed)
    values: list[bytes | None] = [None, b"", b"\x00\x00", bytes(60), bytes(4000)]
    for _ in range(60):
        version = rng.randint(0, 1)
        value = builders.txn_value(
            rng.randint(0, 7),
            producer_id=rng.choice([-1, 0, 2**63 - 1]),
            producer_epoch=rng.choice([-1, 0, 32767]),
            partitions=rng.choice(LISTS),
            start_ms=rng.choice([-1, 0, 1_700_000_000_000]),
            last_update_ms=rng.choice([-1, 1_700_000_000_000]),
            version=version,
            previous_producer_id=rng.choice([None, None, 7]) if version else None,
            client_transaction_version=rng.choice([None, 0, 2, -1]) if version else None,
            next_producer_epoch=rng.choice([None, None, 3]) if version else None,
            unknown_tags={9: b"x"} if version and rng.random() < 0.1 else None,
        )
        values.append(value)
        torn = bytearray(value)
        torn[rng.randrange(len(torn))] = rng.randrange(256)
        values += [bytes(torn), value[: rng.randrange(len(value))], value + b"\x00"]
    return values


@pytest.mark.parametrize("seed", range(20))
def test_values_of_any_kind(seed: int) -> None:
    keys = [builders.txn_key(name) for name in ("id", "", "x" * 300, "ü")]
    keys += [
        b"",
        b"\x00",
        b"\x00\x01\x00\x02id",
        b"\x00\x00\x00\x09id",
        b"\x00\x00\x00\x02\xff\xfe",
    ]
    rng = random.Random(seed)
    batches, offset = [], 0
    for value in generate_values(seed):
        key = rng.choice([keys[0], keys[0], rng.choice(keys)])
        count = 2 if rng.random() < 0.05 else 1
        codec = 1 if rng.random() < 0.05 else 0
        batches.append(builders.batch(offset, [Rec(key, value)] * count, codec=codec))
        offset += count
    (chunk,) = scan_bytes(b"".join(batches))
    assert check(chunk) > 40


@pytest.mark.parametrize("version", [0, 1])
def test_a_usual_log_is_decoded_by_patterns_alone(version: int) -> None:
    batches = []
    for offset in range(100):
        value = builders.txn_value(
            offset % 6,
            version=version,
            producer_id=offset,
            start_ms=offset,
            partitions=LISTS[offset % 5],
            client_transaction_version=2 if offset % 6 else None,
        )
        batches.append(builders.txn_entry(offset, f"id-{offset}", value))
    assert check(*scan_bytes(b"".join(batches))) == 100


def test_values_that_differ_only_in_partition_numbers_are_decoded_once() -> None:
    rng, batches = random.Random(0), []
    for offset in range(500):
        partitions = [(rng.choice("ab"), rng.randrange(1000)) for _ in range(3)]
        batches.append(
            builders.txn_entry(offset, "id", builders.txn_value(1, partitions=partitions))
        )
    (chunk,) = scan_bytes(b"".join(batches))
    assert check(chunk) == 500
    with mock.patch.object(txn_state, "decode_value", wraps=txn_state.decode_value) as decode:
        record_rows.read_txn_rows(chunk)
    assert decode.call_count < 10


def test_a_control_character_in_a_topic_does_not_split_the_list() -> None:
    value = builders.txn_value(1, partitions=[("a\x01b", 0)])
    groups, _ = record_rows.read_txn_rows(*scan_bytes(builders.txn_entry(0, "id", value)))
    assert to_rows(groups)["partitions"] == ["a\\x01b\x000"]
