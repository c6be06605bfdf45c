"""Reads the aborted transactions of a segment (`.txnindex`).

Source: `AbortedTxn`, `TransactionIndex`.
"""

from __future__ import annotations

import struct
from itertools import takewhile
from typing import NamedTuple

from pipeline.wire.errors import WireError

_ENTRY = struct.Struct(">hqqqq")
ENTRY_BYTES = _ENTRY.size


class AbortedTxn(NamedTuple):
    """An aborted transaction. `last_offset` is its marker, and `first_offset` may lie in an earlier segment."""

    version: int
    producer_id: int
    first_offset: int
    last_offset: int
    last_stable_offset: int


def read(data: bytes) -> tuple[list[AbortedTxn], int]:
    """Returns all whole entries and the number of bytes after them.

    Reading stops at an entry that consists of zeros, because no broker writes such an entry.

    Raises:
        WireError: An entry has an unknown version.
    """
    entries: list[AbortedTxn] = []
    whole_entries = memoryview(data)[: len(data) - len(data) % ENTRY_BYTES]
    for entry in map(AbortedTxn._make, takewhile(any, _ENTRY.iter_unpack(whole_entries))):
        if entry.version != 0:
            raise WireError(
                f"an entry of the transaction index has the unknown version {entry.version}",
                "bad_version",
            )
        entries.append(entry)
    return entries, len(data) - len(entries) * ENTRY_BYTES
