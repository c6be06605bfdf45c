"""Reads the offset index (`.index`) and the time index (`.timeindex`) of a segment.

The index of the active segment is preallocated, so its entries end where zeros begin. A truncation only lowers the
count of entries. The old entries stay in the file until they are overwritten, or until the broker trims the file, which
it does when the next segment begins and when it stops cleanly.

Source: `OffsetIndex`, `TimeIndex`, `AbstractIndex.truncateToEntries0` and `trimToValidSize`.
"""

from typing import NamedTuple

import numpy as np

from pipeline.wire.arrays import Array, build_dtype

INDEX_LAYOUTS = {
    "index": build_dtype({"relative_offset": "i", "value": "i"}),
    "timeindex": build_dtype({"value": "q", "relative_offset": "i"}),
}


class IndexEntries(NamedTuple):
    """The entries of an index. In one that was not trimmed, they end where the offsets stop rising.

    Attributes:
        kind: index or timeindex.
        value: The byte position of each offset, or the largest timestamp in ms up to it.
        is_trimmed: Nothing follows the entries. Otherwise the last of them may be older than a truncation.
    """

    kind: str
    offset: Array
    value: Array
    is_trimmed: bool


def read_index(kind: str, data: bytes, base_offset: int) -> IndexEntries:
    """Reads an index of either kind. A torn last entry is left out."""
    layout = INDEX_LAYOUTS[kind]
    entries = np.frombuffer(data, layout, len(data) // layout.itemsize)
    is_unused = entries["relative_offset"] == 0
    is_unused[:1] &= entries["value"][:1] == 0
    is_trimmed = not is_unused.any()
    if not is_trimmed:
        entries = entries[: is_unused.argmax()]
        is_old = entries["relative_offset"][1:] <= entries["relative_offset"][:-1]
        if is_old.any():
            entries = entries[: is_old.argmax() + 1]
    offsets = entries["relative_offset"].astype(np.int64) + base_offset
    return IndexEntries(kind, offsets, entries["value"].astype(np.int64), is_trimmed)
