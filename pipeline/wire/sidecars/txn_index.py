"""Reads the aborted transactions of a segment (`.txnindex`).

Source: `AbortedTxn`, `TransactionIndex`.
"""

from typing import NamedTuple

import numpy as np

from pipeline.wire.errors import WireError


class AbortedTxn(NamedTuple):
    """An aborted transaction. `last_offset` is its marker, and `first_offset` may lie in an earlier segment."""

    version: int
    producer_id: int
    first_offset: int
    last_offset: int
    last_stable_offset: int


_ENTRY = np.dtype(list(zip(AbortedTxn._fields, (">i2", ">i8", ">i8", ">i8", ">i8"), strict=True)))
ENTRY_BYTES = _ENTRY.itemsize


def read(data: bytes, from_offset: int = 0) -> tuple[list[AbortedTxn], int]:
    """Returns the whole entries whose marker is at or after an offset, and the number of bytes after all entries.

    Reading stops at an entry that consists of zeros, because no broker writes such an entry.

    Raises:
        WireError: An entry has an unknown version.
    """
    entries = np.frombuffer(data, _ENTRY, len(data) // ENTRY_BYTES)
    if len(zeros := np.flatnonzero(entries == np.zeros((), _ENTRY))):
        entries = entries[: zeros[0]]
    if len(versions := entries["version"][entries["version"] != 0]):
        raise WireError(
            f"an entry of the transaction index has the unknown version {versions[0]}",
            "bad_version",
        )
    wanted = entries[entries["last_offset"] >= from_offset] if from_offset else entries
    return list(map(AbortedTxn._make, wanted.tolist())), len(data) - entries.nbytes
