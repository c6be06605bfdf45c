"""Converts a text to UTF-8, however it was saved.

PowerShell saves a tool's output as UTF-16, and so does Notepad with the setting "Unicode". Without a byte order mark,
the zero beside each ASCII letter shows the encoding.
"""

import codecs

UTF_8 = "utf-8"
HEAD_BYTES = 16


def detect_encoding(head: bytes) -> str:
    """Returns the encoding of a text from its first `HEAD_BYTES`."""
    even = head[:HEAD_BYTES:2]
    odd = head[1:HEAD_BYTES:2]
    if head.startswith(codecs.BOM_UTF16_LE) or (odd and all(even) and not any(odd)):
        return "utf-16-le"
    if head.startswith(codecs.BOM_UTF16_BE) or (odd and all(odd) and not any(even)):
        return "utf-16-be"
    return UTF_8


def to_utf8(data: bytes, encoding: str) -> bytes:
    """Converts a piece of a text. UTF-8 stays as it is, even where it is invalid."""
    return data if encoding == UTF_8 else data.decode(encoding, "replace").encode(UTF_8)
