"""Recognises, among the lines that were not understood, those that mean that a dump is not whole.

Any other foreign line is a note or a log message, and does no harm.
"""

import re

_BATCH_FIELDS = re.compile(
    rb"ffset: \d{1,19} (?:lastOffset: .{1,400} )?position: \d{1,19} .{1,200} magic: \d"
)
BATCH_FIELDS_BYTES = 2048
"""More than the text that `find_batch_fields` needs to see, also in UTF-16."""
_UNWRITTEN = "\0" * 16


def find_batch_fields(data: bytes) -> int | None:
    """Returns the number of lines before the first with the fields of a batch, whatever surrounds them."""
    data = data.replace(b"\0", b"")
    match = _BATCH_FIELDS.search(data)
    return data.count(b"\n", 0, match.start()) if match else None


def is_garbled(line: str) -> bool:
    """Whether a line holds a batch in a form that cannot be read, or zeros where a copy was not finished."""
    # PowerShell appends UTF-16 to a file in UTF-8, and cmd.exe does the opposite.
    encodings = ("utf-8",) if line.isascii() else ("utf-8", "utf-16-le")
    return line.startswith(_UNWRITTEN) or any(
        find_batch_fields(line.encode(encoding, "replace")) is not None for encoding in encodings
    )
