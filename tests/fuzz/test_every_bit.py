"""Cuts a segment of 16 KB at every byte, and flips one bit of each byte. `make reliability` flips every bit."""

import random
from collections import Counter
from typing import NamedTuple

import pytest

from tests.support import builders
from tests.support.counts import choose_count
from tests.support.segments import read_and_split

pytestmark = pytest.mark.slow
# The end and the name of each field that the checksum does not cover.
FIELDS = ((8, "base offset"), (12, "length"), (16, "leader epoch"))
SEED = 20261128
BITS_PER_BYTE = choose_count(usual=1, large=8)


class Read(NamedTuple):
    """What a scan gives: (position, size, crc) of the batches, and where damage begins."""

    batches: list[tuple[int, int, int]]
    damaged: list[tuple[int, int]]


def build_segment() -> bytes:
    """Batches of all codecs and sizes, with markers between them, a little more than 16 KB."""
    rng = random.Random(SEED)
    parts: list[bytes] = []
    size, offset = 0, 0
    while size < 16 << 10:
        if rng.random() < 0.2:
            part, count = builders.marker(offset, producer_id=offset), 1
        else:
            count = rng.randrange(1, 9)
            records = [builders.Rec(b"k", rng.randbytes(rng.randrange(60))) for _ in range(count)]
            part = builders.batch(
                offset, records, codec=rng.randrange(5), producer_id=offset, base_sequence=0
            )
        parts.append(part)
        size, offset = size + len(part), offset + count
    return b"".join(parts)


def read(data: bytes) -> Read:
    batches, damages = read_and_split(data)
    places = [(batch.position, batch.size_bytes, batch.crc) for batch in batches]
    return Read(places, [damage[1:] for damage in damages])


def test_every_truncation() -> None:
    data = build_segment()
    whole = read(data).batches
    for size in range(len(data)):
        prefix = [batch for batch in whole if batch[0] + batch[1] <= size]
        end = prefix[-1][0] + prefix[-1][1] if prefix else 0
        result = read(data[:size])
        assert result.batches == prefix
        assert result.damaged == ([(end, size - end)] if size > end else [])
    print(f"{len(data)} truncations of {len(whole)} batches")


@pytest.mark.full
@pytest.mark.timeout(1800)
def test_flipped_bits() -> None:
    """A flip under the checksum loses only its own batch. Other flips may go unnoticed, but never invent a batch."""
    data = bytearray(build_segment())
    whole = read(bytes(data)).batches
    rng = random.Random(SEED)
    flips: Counter[str] = Counter()
    unseen: Counter[str] = Counter()
    for batch in whole:
        position, size, _ = batch
        others = {intact for intact in whole if intact != batch}
        for at in range(size):
            field = next((name for end, name in FIELDS if at < end), "covered")
            for bit in rng.sample(range(8), BITS_PER_BYTE):
                data[position + at] ^= 1 << bit
                result = read(bytes(data))
                data[position + at] ^= 1 << bit
                flips[field] += 1
                unseen[field] += not result.damaged
                assert set(result.batches) <= set(whole), (position, at, bit)
                if field == "covered":
                    assert set(result.batches) == others, (position, at, bit)
                    assert result.damaged == [(position, size)], (position, at, bit)
                else:
                    before = {intact for intact in others if intact[0] < position}
                    assert before - set(result.batches) <= {max(before, default=(0, 0, 0))}
    for name, count in flips.items():
        print(f"{name}: {unseen[name]} of {count} flips unseen")
    assert unseen["covered"] == 0
    assert unseen["length"] == 0
