"""Reads the offset index of a segment (`.index`).

The index of the active segment is preallocated, so its entries end at the first later one whose relative offset is 0.
A first entry of zeros is unused too, because a broker never indexes the first batch of a segment.

Source: `OffsetIndex`.
"""

from __future__ import annotations

import struct
from typing import NamedTuple

from pipeline.wire.limits import DEFAULT_LIMITS, DecodeLimits, check_sidecar_size

_OFFSET_ENTRY = struct.Struct(">ii")


class OffsetEntry(NamedTuple):
    """`position` is where the batch that holds `offset` starts."""

    offset: int
    position: int


def read_offset_index(
    data: bytes, base_offset: int, limits: DecodeLimits = DEFAULT_LIMITS
) -> list[OffsetEntry]:
    """Returns the entries before the zero tail. A torn last entry is ignored."""
    check_sidecar_size(data, limits)
    entries: list[OffsetEntry] = []
    whole_entries = memoryview(data)[: len(data) - len(data) % _OFFSET_ENTRY.size]
    for relative_offset, position in _OFFSET_ENTRY.iter_unpack(whole_entries):
        if relative_offset == 0 and (entries or position == 0):
            break
        entries.append(OffsetEntry(base_offset + relative_offset, position))
    return entries
