"""Reads a dump text as blocks of UTF-8, wherever it lies and however it was saved.

All positions in a text count bytes of UTF-8, after unpacking.
"""

import atexit
import codecs
import errno
import gzip
import io
import zlib
from collections.abc import Generator, Iterator
from contextlib import suppress
from typing import Any

from pipeline.storage.archives import MAX_RATIO, RATIO_FROM_BYTES
from pipeline.storage.files import Opened, open_input
from pipeline.storage.places import TextPlace
from pipeline.wire.dump_text.encoding import HEAD_BYTES, UTF_8, detect_encoding
from pipeline.wire.errors import WireError
from pipeline.wire.limits import MIB

SNIFFED_BYTES = 64 << 10
"""The number of bytes at the beginning of a file that are read to recognise a text."""
_BLOCK_BYTES = 4 * MIB
_GZIP_MAGIC = b"\x1f\x8b"
_GZIP_ERRORS = (EOFError, zlib.error, gzip.BadGzipFile)


def has_gzip_name(name: str) -> bool:
    return name.lower().endswith(".gz")


def is_gzip(file: Opened) -> bool:
    """Goes by the content, because a browser may unpack a file and keep its name."""
    return file.read_at(0, len(_GZIP_MAGIC)) == _GZIP_MAGIC


def read_head(file: Opened) -> bytes:
    """Returns the first bytes of a file after unpacking, as far as they can be unpacked."""
    head = b""
    stream = _open_unpacked(file, SNIFFED_BYTES)
    with suppress(*_GZIP_ERRORS):  # If it is a dump, `unpack_blocks` reports the damage.
        while more := stream.read1(SNIFFED_BYTES - len(head)):
            head += more
    return head


def read_blocks(source: str) -> Generator[bytes]:
    """Opens a text, and yields what `unpack_blocks` does."""
    with open_input(source) as file:
        yield from unpack_blocks(file)


def unpack_blocks(file: Opened) -> Iterator[bytes]:
    """Yields a whole text.

    Raises:
        OSError: It cannot be read or unpacked.
        WireError: It unpacks to more than an archive of its size may.
    """
    limit = max(RATIO_FROM_BYTES, file.size * MAX_RATIO)
    total = 0
    try:
        stream = _open_unpacked(file, _BLOCK_BYTES)
        block = stream.read(_BLOCK_BYTES)
        encoding = detect_encoding(block[:HEAD_BYTES])
        decoder = codecs.getincrementaldecoder(encoding)("replace")
        while block:
            if (total := total + len(block)) > limit:
                raise WireError(
                    f"the text unpacks to more than {limit:,} bytes, which is the limit for its size. Unpack it first",
                    "too_large",
                )
            yield block if encoding == UTF_8 else decoder.decode(block).encode()
            block = stream.read(_BLOCK_BYTES)
        yield decoder.decode(b"", final=True).encode()
    except _GZIP_ERRORS:
        raise OSError(0, "the gzip file is incomplete or damaged. Copy it again") from None


def read_section(place: TextPlace, skipped_bytes: int) -> Generator[bytes]:
    """Yields a section without its first bytes. Raises `OSError` if it cannot be read to its end."""
    position = place.start + skipped_bytes
    end = place.start + place.size
    for block in (_read_packed if place.is_packed else _read_plain)(place, position, end):
        position += len(block)
        yield block
    if position < end:
        raise OSError(errno.EIO, "the text became shorter while it was read. Audit it again")


def _check_unchanged(place: TextPlace, file_size: int) -> None:
    """In a text that was written again, another partition may lie at the positions of a section."""
    if file_size != place.file_size:
        raise OSError(
            errno.EIO,
            f"the text changed from {place.file_size:,} to {file_size:,} bytes during the audit. "
            "Audit it again when it is complete",
        )


def _read_plain(place: TextPlace, start: int, end: int) -> Iterator[bytes]:
    with open_input(place.source) as file:
        _check_unchanged(place, file.size)
        for position in range(start, end, _BLOCK_BYTES):
            yield file.read_at(position, min(_BLOCK_BYTES, end - position))


_paused: dict[tuple[str, int], tuple[int, bytes, Iterator[bytes]]] = {}
"""The position, the current block and the later blocks of the packed text that was read last."""
atexit.register(_paused.clear)


def _read_packed(place: TextPlace, start: int, end: int) -> Iterator[bytes]:
    """Goes on where the previous section ended, so that a text with many sections is unpacked once."""
    key = (place.source, place.digest)
    paused = _paused.pop(key, None)
    _paused.clear()
    if paused is None or paused[0] > start:
        with open_input(place.source) as file:
            _check_unchanged(place, file.size)
        paused = (0, b"", read_blocks(place.source))
    position, block, blocks = paused
    while position + len(block) < end:
        yield block[max(start - position, 0) :]
        position += len(block)
        if (following := next(blocks, None)) is None:
            return
        block = following
    _paused[key] = (position, block, blocks)
    yield block[max(start - position, 0) : end - position]


def _open_unpacked(file: Opened, buffer_bytes: int) -> io.BufferedIOBase:
    stream = io.BufferedReader(_FileStream(file), buffer_bytes)
    return gzip.GzipFile(fileobj=stream) if is_gzip(file) else stream


class _FileStream(io.RawIOBase):
    def __init__(self, file: Opened) -> None:
        self._file = file
        self._position = 0

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = self._file.read_at(self._position, len(buffer))
        buffer[: len(data)] = data
        self._position += len(data)
        return len(data)
