"""Verifies the batch at one position, or says what is wrong with it."""

from collections.abc import Callable
from typing import NamedTuple

import google_crc32c
import numpy as np

from pipeline.wire import legacy
from pipeline.wire.batch import ATTRIBUTES_MASK, CODEC_MASK, CODEC_ZSTD, CONTROL_MASK
from pipeline.wire.errors import WireError
from pipeline.wire.header import (
    CRC_COVERS_FROM,
    HEADER,
    LEGACY_MIN_LENGTH,
    LENGTH,
    LENGTH_AT,
    LOG_OVERHEAD,
    MAGIC_AT,
    MAGIC_END,
    MIN_LENGTH,
    Header,
    is_consistent,
    read_header,
)
from pipeline.wire.limits import DecodeLimits, describe_excess
from pipeline.wire.record import NO_MARKER, read_control_marker

ReadAt = Callable[[int, int], bytes]
VIEW_FROM_BYTES = 8192
"""From this size on, a NumPy view of a batch is cheaper than a copy."""


class Verified(NamedTuple):
    """A batch whose checksum and header are valid."""

    position: int
    header: Header
    marker: tuple[int, int] = NO_MARKER

    @property
    def size_bytes(self) -> int:
        return LOG_OVERHEAD + self.header.batch_length

    @property
    def last_offset(self) -> int:
        return self.header.base_offset + self.header.last_offset_delta


class Flaw(NamedTuple):
    """Why there is no valid batch at a position.

    Attributes:
        size_bytes: The size that the length field announces, or 0 if the file is shorter.
        is_crc_right: The bytes are as they were written, so the length can be trusted.
    """

    reason: str
    detail: str
    size_bytes: int = 0
    is_crc_right: bool = False


def read_from(data: bytes) -> ReadAt:
    """Returns a function that reads bytes in memory like a file."""
    return lambda position, length: data[position : position + length]


class FileWindow:
    """Reads a file by position and caches one piece. `size` shrinks if the file turns out to be shorter."""

    def __init__(self, read_at: ReadAt, size: int, limits: DecodeLimits) -> None:
        self._read_at = read_at
        self._piece_bytes = limits.chunk_bytes
        self._piece = b""
        self._origin = 0
        self.size = size

    def get(self, position: int, length: int) -> bytes:
        """Returns `length` bytes, or fewer at the end of the file."""
        start = position - self._origin
        if start >= 0 and start + length <= len(self._piece):
            return self._piece[start : start + length]
        length = max(min(length, self.size - position), 0)
        if start < 0 or start + length > len(self._piece):
            wanted = max(min(max(length, self._piece_bytes), self.size - position), 0)
            self._piece = self._read_at(position, wanted) if wanted else b""
            self._origin = position
            if len(self._piece) < wanted:
                self.size = position + len(self._piece)
            start = 0
        return self._piece[start : start + length]


def examine(window: FileWindow, position: int, limits: DecodeLimits) -> Verified | Flaw:
    head = window.get(position, HEADER.size)
    if len(head) < MAGIC_END:
        return Flaw("torn_tail", f"the file ends {len(head)} bytes into a batch header")
    length = LENGTH.unpack_from(head, LENGTH_AT)[0]
    magic = head[MAGIC_AT]
    size = LOG_OVERHEAD + length
    rest = window.size - position
    if length < LEGACY_MIN_LENGTH or (magic == 2 and length < MIN_LENGTH):
        return Flaw("bad_length", f"a batch declares the impossible length {length}")
    if size > rest:
        return Flaw(
            "torn_tail", f"a batch declares {size} bytes, but the file has only {rest} more"
        )
    if magic > 2:
        if _is_newer_format(window, position, size, limits):
            detail = f"a batch has the unknown message format {magic}"
            return Flaw("bad_version", detail, size, is_crc_right=True)
        return Flaw("bad_magic", f"a batch has the invalid magic byte {magic}", size)
    if size > limits.max_batch_bytes:
        message = describe_excess(f"a batch has {size:,} bytes", limits.max_batch_bytes)
        return Flaw("too_large", message, size)
    data = window.get(position, size)
    if len(data) < size:
        return Flaw(
            "torn_tail", f"a batch declares {size} bytes, but the file has only {len(data)} more"
        )
    if not (is_crc_valid(data) if magic == 2 else legacy.is_crc_valid(data)):
        return Flaw("crc", "the checksum of a batch does not match its bytes", size)
    try:
        if magic == 2:
            return _check_content(data, position, limits)
        return Verified(position, legacy.convert_header(data, limits))
    except WireError as error:
        return Flaw(error.reason, str(error), size, is_crc_right=True)


def _is_newer_format(window: FileWindow, position: int, size: int, limits: DecodeLimits) -> bool:
    """Whether an unknown magic is a newer format. A damaged magic byte would differ from that of the next batch."""
    magic = window.get(position, MAGIC_END)[MAGIC_AT]
    following = window.get(position + size, MAGIC_END)
    is_end = len(following) < MAGIC_END or not any(following)
    if magic > 0x7F or not (is_end or following[MAGIC_AT] == magic):
        return False
    if size > limits.max_batch_bytes:
        return True
    data = window.get(position, size)
    return len(data) < HEADER.size or not is_crc_valid(data)


def could_begin(head: bytes, newest_magic: int) -> bool:
    """Whether these bytes, which reach at least to the magic, could be the beginning of a batch."""
    if head[0] > 0x7F or head[MAGIC_AT] > newest_magic:
        return False
    if len(head) < HEADER.size or head[MAGIC_AT] != 2:
        return True
    header = read_header(head)
    return 0 <= header.attributes <= ATTRIBUTES_MASK and bool(is_consistent(header))


def is_crc_valid(batch: bytes) -> bool:
    """Whether a whole batch of magic 2 has the checksum that it stores."""
    view = batch if len(batch) < VIEW_FROM_BYTES else np.frombuffer(batch, np.uint8)
    stored = int.from_bytes(batch[MAGIC_END:CRC_COVERS_FROM])
    return bool(google_crc32c.value(view[CRC_COVERS_FROM:]) == stored)


def _check_content(batch: bytes, position: int, limits: DecodeLimits) -> Verified:
    header = read_header(batch)
    if (codec := header.attributes & CODEC_MASK) > CODEC_ZSTD:
        raise WireError(f"a batch uses the unknown compression type {codec}", "bad_version")
    if not is_consistent(header):
        raise WireError(
            f"a batch header contradicts itself: it declares {header.records_count} records, the last offset "
            f"delta {header.last_offset_delta} and the base offset {header.base_offset}"
        )
    if header.attributes & CONTROL_MASK:
        try:
            return Verified(position, header, read_control_marker(batch, limits))
        except WireError as error:
            raise WireError(f"a control batch cannot be read: {error}", error.reason) from None
    return Verified(position, header)


def peek_base_offset(window: FileWindow, position: int, above: int) -> int | None:
    """Returns the base offset at a position if the header there looks valid and the offset is greater than `above`."""
    head = window.get(position, HEADER.size)
    if len(head) < HEADER.size:
        return None
    header = read_header(head)
    if header.base_offset <= above or LOG_OVERHEAD + header.batch_length > window.size - position:
        return None
    if header.magic == 2:
        is_plausible = header.batch_length >= MIN_LENGTH and could_begin(head, 2)
    else:
        is_legacy = header.magic in (0, 1) and head[MAGIC_END] <= 0x0F
        is_plausible = is_legacy and header.batch_length >= LEGACY_MIN_LENGTH
    return header.base_offset if is_plausible else None
