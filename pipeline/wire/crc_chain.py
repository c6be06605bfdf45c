"""Verifies the checksums of many small batches with one call.

After reading a valid batch, a CRC-32C register holds the complement of the stored checksum. The 21 bytes between the
covered parts of two batches are replaced by 17 zeros and four bytes that take the register from that value back to its
initial value. A chunk of valid batches then has the checksum of its last batch. Every step is invertible, so a damaged
batch changes the result, unless a second one happens to cancel the change. That is one case in 2**32, as with the
checksum itself. The caller then checks the batches one by one to find the damaged one.
"""

import google_crc32c
import numpy as np

from pipeline.wire.arrays import Array, scatter
from pipeline.wire.header import CRC_COVERS_FROM

_POLYNOMIAL = 0x82F63B78
_INITIAL = 0xFFFFFFFF
_PATCH = np.dtype([("zeros", f"V{CRC_COVERS_FROM - 4}"), ("lead", "<u4")])


def _build_byte_table() -> Array:
    table = np.arange(256, dtype=np.uint32)
    for _ in range(8):
        table = np.where(table & 1, table >> 1 ^ np.uint32(_POLYNOMIAL), table >> 1)
    return table


def _advance(registers: Array, zeros: int) -> Array:
    """Returns the registers after they have read some zero bytes."""
    for _ in range(zeros):
        registers = _TABLE[registers & 0xFF] ^ registers >> 8
    return registers


def _retreat(register: int, zeros: int) -> int:
    """Returns the value that a register had before it read some zero bytes."""
    top_bytes = (_TABLE >> 24).tolist()
    for _ in range(zeros):
        index = top_bytes.index(register >> 24)
        register = ((register ^ int(_TABLE[index])) << 8 | index) & 0xFFFFFFFF
    return register


_TABLE = _build_byte_table()
# The step over the zeros is linear, so each of a register's four bytes has its own table.
_AFTER_ZEROS = [
    _advance(np.arange(256, dtype=np.uint32) << np.uint32(8 * place), CRC_COVERS_FROM - 4)
    for place in range(4)
]
_BEFORE_LEAD = np.uint32(_retreat(_INITIAL, 4))


class Verifier:
    """Holds the scratch space, which is reused from chunk to chunk."""

    def __init__(self) -> None:
        self._scratch = np.empty(0, np.uint8)

    def are_all_valid(self, data: bytes, positions: Array, stop: int, stored: Array) -> bool:
        """Whether the adjacent batches that begin at `positions` and end at `stop` have the `stored` checksums."""
        if self._scratch.size < stop:
            self._scratch = np.empty(stop, np.uint8)
        scratch = self._scratch[:stop]
        scratch[:] = np.frombuffer(data, np.uint8, stop)
        expected = stored[:-1].astype(np.uint32) ^ np.uint32(_INITIAL)
        patches = np.zeros(len(expected), _PATCH)
        octets = expected.astype("<u4").view(np.uint8).reshape(-1, 4)
        lead = np.full(len(expected), _BEFORE_LEAD)
        for place in range(4):
            lead ^= _AFTER_ZEROS[place][octets[:, place]]
        patches["lead"] = lead
        scatter(scratch, positions[1:], patches)
        covered = scratch[int(positions[0]) + CRC_COVERS_FROM :]
        return bool(google_crc32c.value(covered) == int(stored[-1]))
