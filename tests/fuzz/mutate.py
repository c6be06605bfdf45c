"""Gives mutated inputs to every decoder, which must be quick and raise nothing but `WireError`.

Bytes are changed blindly or field by field. The checksum of a batch is then corrected, so that the decoders behind the
check see the change. `AUDIT_FUZZ_COUNT` and `AUDIT_FUZZ_SEED` set the count and the seed.
"""

import collections
import os
import random
import struct
import sys
import time
from collections.abc import Callable
from typing import NamedTuple

from pipeline.wire.errors import WireError
from pipeline.wire.header import HEADER_DTYPE
from tests.fuzz.targets import Target, make_targets
from tests.support import builders

SLOW_SECONDS = 1.0
_INTERESTING = (0, 1, -1, 2, 127, 128, 255, 0x7FFF, -0x8000, 2**31 - 1, -(2**31), 2**63 - 1)

Mutate = Callable[[bytearray, random.Random], None]


class Result(NamedTuple):
    """Counts of one run; `slowest_seconds` is processor time, so that a busy machine does not count."""

    count: int
    refused: int
    unexpected: collections.Counter[str]
    slowest_seconds: float
    seconds: float


def run(count: int, seed: int) -> Result:
    """Gives `count` mutated inputs to the targets in turn."""
    rng = random.Random(seed)
    targets = make_targets()
    refused, slowest = 0, 0.0
    unexpected: collections.Counter[str] = collections.Counter()
    started = time.perf_counter()
    for number in range(count):
        target = targets[number % len(targets)]
        data = mutate_seed(target, rng)
        before = time.process_time()
        try:
            target.run(data)
        except WireError:
            refused += 1
        except Exception as error:
            text = f"{target.name}: {type(error).__name__}: {error} <- {data.hex()[:3000]}"
            unexpected[text] += 1
        slowest = max(slowest, time.process_time() - before)
    return Result(count, refused, unexpected, slowest, time.perf_counter() - started)


def mutate_seed(target: Target, rng: random.Random) -> bytes:
    """Changes one seed a few times, and corrects its checksum in two of three cases."""
    data = bytearray(rng.choice(target.seeds))
    for _ in range(rng.choice((1, 1, 1, 2, 3, 8))):
        kinds: tuple[Mutate, ...] = (flip, overwrite, put_number, cut, insert, duplicate)
        rng.choice(kinds + ((put_header_field,) * 3 if target.has_crc else ()))(data, rng)
    if target.has_crc and len(data) >= 61 and rng.random() < 0.67:
        if rng.random() < 0.8:
            data[8:12] = struct.pack(">i", len(data) - 12)
        return builders.with_crc(data)
    return bytes(data)


def flip(data: bytearray, rng: random.Random) -> None:
    if data:
        data[rng.randrange(len(data))] ^= 1 << rng.randrange(8)


def overwrite(data: bytearray, rng: random.Random) -> None:
    if data:
        at = rng.randrange(len(data))
        data[at : at + rng.randrange(1, 9)] = rng.randbytes(rng.randrange(1, 9))


def put_number(data: bytearray, rng: random.Random) -> None:
    if len(data) >= 8:
        size = rng.choice((1, 2, 4, 8))
        put(data, rng.randrange(len(data) - 7), size, rng.choice(_INTERESTING))


def cut(data: bytearray, rng: random.Random) -> None:
    if data:
        at = rng.randrange(len(data))
        del data[at : at + rng.choice((1, 2, 8, len(data)))]


def insert(data: bytearray, rng: random.Random) -> None:
    at = rng.randrange(len(data) + 1)
    data[at:at] = rng.choice((rng.randbytes(rng.randrange(1, 9)), bytes(rng.randrange(1, 99))))


def duplicate(data: bytearray, rng: random.Random) -> None:
    if data:
        at = rng.randrange(len(data))
        data[at:at] = data[at : at + rng.randrange(1, 200)]


def put_header_field(data: bytearray, rng: random.Random) -> None:
    dtype, at = HEADER_DTYPE.fields[rng.choice(HEADER_DTYPE.names)]
    if len(data) >= 61:
        put(data, at, dtype.itemsize, rng.choice((*_INTERESTING, rng.getrandbits(64))))


def put(data: bytearray, at: int, size: int, value: int) -> None:
    data[at : at + size] = (value % 256**size).to_bytes(size)


def read_environment(default_count: int) -> tuple[int, int]:
    """Returns the count and the seed of this run."""
    count = int(os.environ.get("AUDIT_FUZZ_COUNT", str(default_count)))
    return count, int(os.environ.get("AUDIT_FUZZ_SEED", "20261128"))


def describe(result: Result, seed: int) -> str:
    return (
        f"seed {seed}: {result.count} mutated inputs in {result.seconds:.1f} s, "
        f"{result.refused} refused, {result.unexpected.total()} unexpected exceptions, "
        f"slowest {result.slowest_seconds:.3f} s"
    )


def main() -> int:
    count, seed = read_environment(1_000_000)
    result = run(count, seed)
    print(describe(result, seed))
    for text, times in result.unexpected.most_common(20):
        print(times, text)
    return 1 if result.unexpected or result.slowest_seconds > SLOW_SECONDS else 0


if __name__ == "__main__":
    sys.exit(main())
