"""Reads the primitive types of Kafka's protocol and checks their bounds.

Source: `ByteUtils` (varints), `Type` and the generated message classes (strings, tagged fields).
"""

import struct

from pipeline.wire.errors import WireError
from pipeline.wire.limits import describe_excess

_INT16 = struct.Struct(">h")
_INT32 = struct.Struct(">i")
_INT64 = struct.Struct(">q")


def decode_text(raw: bytes) -> str:
    r"""Decodes UTF-8. Invalid bytes become `\xNN`."""
    return raw.decode("utf-8", "backslashreplace")


def read_uvarint(data: bytes, at: int, bits: int = 32) -> tuple[int, int]:
    """Returns an unsigned varint and the position after it."""
    value = shift = 0
    try:
        while (byte := data[at]) > 0x7F:
            value |= (byte & 0x7F) << shift
            at += 1
            shift += 7
            if shift >= bits:
                raise WireError(f"a varint is longer than {shift // 7} bytes")
    except IndexError:
        raise WireError("the data ends inside a varint") from None
    return (value | byte << shift) & (1 << bits) - 1 if shift else byte, at + 1


def read_varint(data: bytes, at: int, bits: int = 32) -> tuple[int, int]:
    """Returns a zig-zag varint and the position after it."""
    if at < len(data) and (value := data[at]) < 0x80:
        at += 1
    else:
        value, at = read_uvarint(data, at, bits)
    return (value >> 1) ^ -(value & 1), at


class Cursor:
    """A position in one structure. Every read raises `WireError` at the end of the data.

    A flexible structure (KIP-482) has varints as lengths and ends with tagged fields.
    """

    __slots__ = ("at", "data", "is_flexible")

    def __init__(self, data: bytes, at: int = 0, *, is_flexible: bool = False) -> None:
        self.data = data
        self.at = at
        self.is_flexible = is_flexible

    @property
    def remaining(self) -> int:
        return len(self.data) - self.at

    def unpack(self, layout: struct.Struct) -> tuple[int, ...]:
        try:
            numbers = layout.unpack_from(self.data, self.at)
        except struct.error:
            raise WireError("the data ends inside a number") from None
        self.at += layout.size
        return numbers

    def read_int16(self) -> int:
        return self.unpack(_INT16)[0]

    def read_int32(self) -> int:
        return self.unpack(_INT32)[0]

    def read_int64(self) -> int:
        return self.unpack(_INT64)[0]

    def take(self, size: int) -> bytes:
        if size < 0 or size > len(self.data) - self.at:
            raise WireError(f"a field declares {size} bytes, but {self.remaining} remain")
        self.at += size
        return self.data[self.at - size : self.at]

    def read_string(self) -> str:
        return decode_text(self.take(self._read_length(_INT16)))

    def read_nullable_string(self) -> str | None:
        size = self._read_length(_INT16)
        return None if size == -1 else decode_text(self.take(size))

    def skip_string(self, *, is_nullable: bool = False) -> None:
        size = self._read_length(_INT16)
        if size and not (is_nullable and size == -1):
            self.take(size)

    def read_nullable_bytes(self) -> bytes | None:
        size = self._read_length(_INT32)
        return None if size == -1 else self.take(size)

    def read_count(self, item_bytes: int, limit: int, *, is_nullable: bool = False) -> int:
        """Reads the length of an array whose items have at least `item_bytes` each. Null counts as empty."""
        count = self._read_length(_INT32)
        if is_nullable and count == -1:
            return 0
        if count < 0 or count * item_bytes > len(self.data) - self.at:
            raise WireError(f"a list declares {count} items, but {self.remaining} bytes remain")
        if count > limit:
            raise WireError(describe_excess(f"a list has {count:,} items", limit), "too_large")
        return count

    def read_tagged_fields(self) -> dict[int, bytes]:
        """Reads the tags that end a flexible structure. Other structures have none."""
        fields: dict[int, bytes] = {}
        if self.is_flexible:
            count, self.at = read_uvarint(self.data, self.at)
            last_tag = -1
            for _ in range(count):
                tag, at = read_uvarint(self.data, self.at)
                if tag <= last_tag:
                    raise WireError("the tagged fields are out of order")
                size, self.at = read_uvarint(self.data, at)
                fields[tag] = self.take(size)
                last_tag = tag
        return fields

    def expect_end(self) -> None:
        if self.at != len(self.data):
            raise WireError(f"{self.remaining} bytes remain after the last field")

    def _read_length(self, classic_layout: struct.Struct) -> int:
        if not self.is_flexible:
            return self.unpack(classic_layout)[0]
        length_plus_one, self.at = read_uvarint(self.data, self.at)
        return length_plus_one - 1
