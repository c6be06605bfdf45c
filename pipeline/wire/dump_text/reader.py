"""Parses the output of `kafka-dump-log` (0.8 to 4.4) into the same tuples that the log's bytes give.

A text may hold several dumps with prompts, notes and cuts between them. Each `Dumping FILE` begins a section, and lines
without one form a section without a name. Every line that is not understood or contradicts its neighbours is listed.

A text proves less than bytes: only the tool has verified the checksums, and a person may have edited any value.
A payload that looks like the tool's own lines is recognised by the printed sizes and positions.
"""

import re
import sys
from collections.abc import Iterator

from pipeline.wire.dump_text import lines
from pipeline.wire.dump_text.files import SIDECARS, detect_topic
from pipeline.wire.dump_text.lines import read_line
from pipeline.wire.dump_text.section import NotRead, Section
from pipeline.wire.dump_text.section_reader import SectionReader
from pipeline.wire.dump_text.window import TextWindow
from pipeline.wire.errors import WireError

MAX_FOREIGN_LINES = 1_000_000
"""The most lines in a row that are not part of a dump."""
_BLANK_LINES = re.compile(rb"[\r\n]*\n")
_NEXT_ROW_BYTES = 2048
_DUMPED_KINDS = lines.IS_DATA | {lines.DUMPING, *SIDECARS}


def is_dump(head: bytes) -> bool:
    """Whether the beginning of a file looks like output of the tool.

    Binary payloads are printed with their zeros, and those of Confluent's serializers begin with one. In a dump, unlike
    in a binary file, a line of the tool comes before the first zero.
    """
    head = head.partition(b"\x00")[0]
    dump_kinds = lines.IS_DATA | {lines.TOOL, *SIDECARS}
    return any(
        read_line(raw).kind in dump_kinds for raw in head.decode("utf-8", "replace").split("\n")
    )


def parse_pieces(
    window: TextWindow, piece_bytes: int, *, topic: str | None = None, end: int = sys.maxsize
) -> Iterator[Section]:
    """Yields the sections of a text, a long one in pieces of about `piece_bytes` of text.

    Args:
        window: After an unfinished piece, the caller may move it on to skip lines.
        topic: The topic of the log in whose middle the window begins.
        end: No line is read that begins at or after this position, unless it belongs to a payload or batch before it.

    Raises:
        WireError: The text exceeds a limit. Any other flaw is part of the result.
    """
    first = Section(None if topic is None else "", window.position, window.line, topic=topic)
    reader = SectionReader(first, is_at_start=False)
    piece_start = window.position
    foreign_count = 0
    while window.fill() and window.position < end:
        size = min(piece_start + piece_bytes, end) - window.position
        if size <= 0:
            yield reader.take_piece(window.position)
            piece_start = window.position
            continue
        if reader.add_plain_batches(window, min(size, lines.MAX_LINE_BYTES)):
            continue
        position, number = window.position, window.line
        if blank := _BLANK_LINES.match(window.data, window.at, window.at + size):
            window.move_to(blank.end())
            foreign_count += window.line - number
            _check_foreign_count(foreign_count, window.line)
            continue
        joined_size = _measure_before_heading(window.data, window.at)
        row, row_size = window.take_bytes(joined_size) if joined_size else window.take_line()
        line = read_line(row.decode("utf-8", "replace"))
        if line.kind == lines.DUMPING or reader.is_of_another_file(line):
            yield from reader.finish(position)
            path = line.text if line.kind == lines.DUMPING else None
            reader = SectionReader(Section(path, position, number), is_at_start=path is not None)
            piece_start = position
        reader.add(line, NotRead(position, row_size, number), window)
        foreign_count = 0 if line.kind in _DUMPED_KINDS else foreign_count + 1
        _check_foreign_count(foreign_count, number)
    yield from reader.finish(window.position)


def _check_foreign_count(count: int, line: int) -> None:
    if count > MAX_FOREIGN_LINES:
        raise WireError(
            f"more than {MAX_FOREIGN_LINES:,} lines before line {line} are not part of a dump. Remove them",
            "too_large",
        )


def _measure_before_heading(data: bytes, at: int) -> int:
    """Returns the bytes in front of a heading that does not begin the line at this index, or 0 if there is none.

    That happens after a prompt, or where `cat` has joined a text without a last line feed to the next one.
    """
    end = data.find(b"\n", at, at + lines.MAX_LINE_BYTES)
    start = data.rfind(b"Dumping ", at + 1, max(end, 0))
    if start < 0 or not lines.SEGMENT_HEADING.match(data, start, end):
        return 0
    line = read_line(data[at:end].decode("utf-8", "replace"))
    if line.kind == lines.DUMPING:
        return 0
    rest = line.rest.rstrip()
    if not rest.startswith(lines.CONTENT_STARTS):
        return start - at
    # A key or a payload may end like a heading.
    expected_size = lines.compute_rest_size(line)
    if expected_size is None or detect_topic(rest):
        next_row = data[end + 1 : end + 1 + _NEXT_ROW_BYTES].partition(b"\n")[0]
        is_heading = read_line(next_row.decode("utf-8", "replace")).text.startswith(
            lines.LOG_STARTS
        )
    else:
        is_heading = len(rest.replace("\ufffd", "?").encode()) > expected_size
    return start - at if is_heading else 0
