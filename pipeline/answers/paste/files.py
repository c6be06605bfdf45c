"""Reads the file of `show --from`."""

import gzip
import io
import re
import sys
import zlib
from json import detect_encoding
from pathlib import Path
from textwrap import dedent
from typing import BinaryIO

from pipeline.model.errors import UsageError

MAX_TEXT_BYTES = 16 << 20
_MAX_HOLE_BYTES = 4 << 30
_BLOCK_BYTES = 1 << 20
_GZIP = b"\x1f\x8b"
_OTHER_ARCHIVE = re.compile(rb"PK\x03\x04|\x28\xb5\x2f\xfd|\xfd7zXZ|BZh\d1AY|(?s:.{257})ustar[\0 ]")
_HOLE = re.compile("\0{4,}")
_BINARY = re.compile("[\0-\x06\x10-\x19]")
_HEADER_LENGTH = 16
"""A binary file shows itself this early. Later, such bytes may be a key or value that a message quotes."""


def read_text_file(file: str) -> str:
    """Returns the text of a file, which may be compressed with gzip. `-` is standard input."""
    try:
        with sys.stdin.buffer if file == "-" else Path(file).open("rb") as stream:
            content = _read_after_hole(stream, file)
        if content.startswith(_GZIP):
            content = _read_after_hole(gzip.GzipFile(fileobj=io.BytesIO(content)), file)
    except gzip.BadGzipFile, EOFError, zlib.error:
        raise UsageError(f"--from {file} is a damaged or incomplete gzip file") from None
    except OSError as error:
        raise UsageError(f"--from {file}: {error.strerror}") from None
    if _OTHER_ARCHIVE.match(content):
        raise UsageError(
            f"--from {file} is an archive. Unpack the log first. To audit Kafka's own files, use --input"
        )
    encoding = detect_encoding(content)
    text = content.decode(encoding, "replace")
    # The zeros of a segment look like UTF-16 or UTF-32 without a byte order mark.
    is_binary = encoding.endswith(("-le", "-be")) or (
        "\0" in text and len(_BINARY.findall(text[:_HEADER_LENGTH])) > 1
    )
    text = dedent(_HOLE.sub("\n", text)).strip()
    if not text or is_binary or _BINARY.match(text):
        raise UsageError(
            f"--from {file} holds no text in UTF-8. To audit Kafka's own files, use --input"
        )
    return text.replace("\0", "\ufffd")


def _read_after_hole(stream: BinaryIO | gzip.GzipFile, file: str) -> bytes:
    """After logrotate's `copytruncate`, a log can begin with as many NUL bytes as it had before."""
    start = b""
    for _ in range(_MAX_HOLE_BYTES // _BLOCK_BYTES):
        start = stream.read(_BLOCK_BYTES)
        if start != bytes(_BLOCK_BYTES):
            break
    content = start.lstrip(b"\0") + stream.read(MAX_TEXT_BYTES + 1)
    if len(content) > MAX_TEXT_BYTES:
        raise UsageError(
            f"--from {file} has more than {MAX_TEXT_BYTES >> 20} MiB of text. Keep only the lines around the error"
        )
    return content
