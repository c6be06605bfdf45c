"""The `.aborts` file beside a fetched segment: the aborted transactions that each Fetch response listed.

    File  => List*
    List  => Broker:int32 FetchedMs:int64 FirstOffset:int64 LastOffset:int64 Count:int32 Entry* Crc32:uint32
    Entry => ProducerId:int64 FirstOffset:int64

A response without a list has the count -1. One without a transactional batch is left out.
"""

import struct
import zlib
from collections.abc import Sequence
from typing import NamedTuple

from pipeline.wire.errors import WireError

KIND = "aborts"
_HEAD = struct.Struct(">iqqqi")
_ENTRY = struct.Struct(">qq")
_CRC = struct.Struct(">I")
_ABSENT = -1
_REMEDY = "Only the copy is damaged. Delete this file, and fetch again"


class AbortList(NamedTuple):
    """What a broker sent with the batches from `first_offset` to `last_offset`.

    Attributes:
        fetched_ms: When the fetch was planned, by the clock that also dates the copy.
        entries: The producer id and first offset of each aborted transaction. None if the response had no list.
    """

    broker_id: int
    fetched_ms: int
    first_offset: int
    last_offset: int
    entries: Sequence[tuple[int, int]] | None

    def encode(self) -> bytes:
        count = _ABSENT if self.entries is None else len(self.entries)
        data = _HEAD.pack(
            self.broker_id, self.fetched_ms, self.first_offset, self.last_offset, count
        )
        data += b"".join(_ENTRY.pack(*entry) for entry in self.entries or ())
        return data + _CRC.pack(zlib.crc32(data))


def get_checksum(encoded_list: bytes) -> int:
    """The checksum of a file is the sum of those of its lists, so that files can be joined."""
    return int.from_bytes(encoded_list[-_CRC.size :], "big")


def read(data: bytes, noted_checksum: int | None = None) -> list[AbortList]:
    """Decodes a whole file, or raises `WireError`. Only `noted_checksum` tells it from the file of another log."""
    lists = []
    checksum = 0
    at = 0
    while at < len(data):
        entries_at = at + _HEAD.size
        if entries_at > len(data):
            raise _describe_damage(at, "is cut off")
        broker_id, fetched_ms, first_offset, last_offset, count = _HEAD.unpack_from(data, at)
        crc_at = entries_at + max(count, 0) * _ENTRY.size
        if crc_at + _CRC.size > len(data):
            raise _describe_damage(at, "is cut off")
        if _CRC.unpack_from(data, crc_at) != (zlib.crc32(data[at:crc_at]),):
            raise _describe_damage(at, "has a wrong checksum")
        entries = None if count < 0 else list(_ENTRY.iter_unpack(data[entries_at:crc_at]))
        lists.append(AbortList(broker_id, fetched_ms, first_offset, last_offset, entries))
        at = crc_at + _CRC.size
        checksum += get_checksum(data[crc_at:at])
    if noted_checksum not in (None, checksum):
        raise WireError(
            f"these are not the lists of aborted transactions that fetch stored for this segment. {_REMEDY}",
            "io",
        )
    return lists


def _describe_damage(position: int, flaw: str) -> WireError:
    return WireError(f"the list of aborted transactions at byte {position} {flaw}. {_REMEDY}", "io")
