"""Reads the state of all producers at an offset (`.snapshot`).

Source: `ProducerStateManager.readSnapshot`, `ProducerSnapshot.json`; version 1 is the only one
that brokers from 0.11 on write.
"""

import struct
from typing import NamedTuple

import google_crc32c

from pipeline.wire.errors import WireError

_VERSION = 1
_HEADER = struct.Struct(">hIi")  # version, CRC-32C of everything after it, number of entries
_CRC_START = struct.calcsize(">hI")
_ENTRY = struct.Struct(">qhiqiqiq")


class SnapshotEntry(NamedTuple):
    """The state of one producer.

    Attributes:
        last_sequence: -1 if no data batch is kept.
        last_offset: -1 if the producer has only a marker.
        offset_delta: The last sequence of the last batch minus its first.
        timestamp_ms: The time of the last data batch or of the last marker, depending on the broker's version.
        coordinator_epoch: That of the last marker, or -1.
        current_txn_first_offset: -1 if no transaction is open.
    """

    producer_id: int
    producer_epoch: int
    last_sequence: int
    last_offset: int
    offset_delta: int
    timestamp_ms: int
    coordinator_epoch: int
    current_txn_first_offset: int


def read(data: bytes) -> list[SnapshotEntry]:
    """Returns the producers. Raises `WireError` for a file that a broker would delete in favour of an older one."""
    if len(data) < _HEADER.size:
        raise WireError(
            f"the snapshot ends inside its header, after {len(data)} bytes", "torn_tail"
        )
    version, crc, count = _HEADER.unpack_from(data)
    if version != _VERSION:
        raise WireError(f"the snapshot has the unknown version {version}", "bad_version")
    body = data[_HEADER.size :]
    if count < 0 or count * _ENTRY.size != len(body):
        is_cut = count * _ENTRY.size > len(body)
        reason = "torn_tail" if is_cut else "bad_record"
        raise WireError(f"the snapshot declares {count} entries in {len(body)} bytes", reason)
    if google_crc32c.value(data[_CRC_START:]) != crc:
        raise WireError("the checksum of the snapshot does not match its bytes", "crc")
    return list(map(SnapshotEntry._make, _ENTRY.iter_unpack(body)))
