"""The layout of a batch header.

Source: `DefaultRecordBatch` (magic 2). The checksum covers everything from the attributes to the
end of the batch: base offset, length and leader epoch are not protected.
"""

import struct
from typing import Any, NamedTuple

from pipeline.wire.arrays import build_dtype


class Header(NamedTuple):
    """The 61 bytes before the records of a magic 2 batch, as stored."""

    base_offset: int
    batch_length: int  # the bytes after this field
    partition_leader_epoch: int
    magic: int
    crc: int
    attributes: int
    last_offset_delta: int
    base_timestamp_ms: int
    max_timestamp_ms: int
    producer_id: int
    producer_epoch: int
    base_sequence: int
    records_count: int


HEADER = struct.Struct(">qiibIhiqqqhii")
HEADER_DTYPE = build_dtype(dict(zip(Header._fields, HEADER.format[1:], strict=True)))
LENGTH = struct.Struct(">i")
LENGTH_AT = 8
LOG_OVERHEAD = 12
MAGIC_AT = 16
MAGIC_END = 17
CRC_COVERS_FROM = 21
MIN_LENGTH = HEADER.size - LOG_OVERHEAD
LEGACY_MIN_LENGTH = 4 + 1 + 1 + 4 + 4  # crc, magic, attributes, key size, value size
MAX_OFFSET = 2**63 - 2
"""The end of a log, one offset later, has to fit 64 bits too."""


def read_header(data: bytes) -> Header:
    """Returns the header with which the data begins."""
    return Header._make(HEADER.unpack_from(data))


def is_consistent(header: Header) -> Any:
    """Whether offsets and record count fit each other. For a header whose fields are arrays, the answer is an array."""
    delta = header.last_offset_delta
    count = header.records_count
    has_valid_offsets = (delta >= 0) & (header.base_offset <= MAX_OFFSET - delta)
    return has_valid_offsets & (count >= 0) & (count <= delta + 1)
