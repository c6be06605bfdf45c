"""Finds the sections of a text, and the places where tasks can divide them, without parsing the bulk of a long log.

Only the ends of a long log are parsed. Its beginning shows what it is, and its end shows whether the next line
`Dumping` is real or part of a payload. The text between them is only searched for that word.
"""

from collections.abc import Iterator
from typing import NamedTuple

from pipeline.wire.dump_text.lines import MAX_LINE_BYTES
from pipeline.wire.dump_text.plain import BATCH_START, find_seam
from pipeline.wire.dump_text.reader import parse_pieces
from pipeline.wire.dump_text.section import Section
from pipeline.wire.dump_text.section_reader import DECODED_TOPICS
from pipeline.wire.dump_text.window import TextWindow
from pipeline.wire.limits import MIB

STEP_BYTES = 128 << 10
"""So much text is parsed or skipped at a time."""
PART_BYTES = 32 * MIB
"""The text of one task."""


class OutlinePiece(NamedTuple):
    """A piece of a section.

    Attributes:
        lines: The line number at each position of the section where a task can begin.
        is_skimmed: Lines of the section were skipped, so its batches and flaws mean nothing.
    """

    section: Section
    lines: dict[int, int]
    is_skimmed: bool


def outline_text(window: TextWindow) -> Iterator[OutlinePiece]:
    """Yields the pieces of all sections. Raises `WireError` as `parse_pieces` does."""
    lines: dict[int, int] = {}
    is_skimmed = False
    for section in parse_pieces(window, STEP_BYTES):
        lines.setdefault(0, section.line)
        if not section.is_finished and section.kind == "log" and section.origin is None:
            _skim(window, section, lines)
            is_skimmed |= window.position > section.end
        yield OutlinePiece(section, lines, is_skimmed)
        if section.is_finished:
            lines = {}
            is_skimmed = False


def _skim(window: TextWindow, section: Section, lines: dict[int, int]) -> None:
    """Moves the window to a line shortly before the possible end of a log, and notes seams on the way."""
    while window.fill():
        data = window.data
        limit = data.find(b"Dumping", window.at)
        limit = len(data) if limit < 0 else limit
        has_payloads = section.topic not in DECODED_TOPICS and any(
            data.rfind(label, max(limit - MAX_LINE_BYTES, 0), limit) >= 0
            for label in (b" payload: ", b" key: ")
        )
        limit -= MAX_LINE_BYTES if has_payloads else STEP_BYTES
        if limit - window.at < STEP_BYTES:
            return
        if data.find(b"ffset", window.at, limit) < 0:
            return  # These are foreign lines, which the parser has to count against its limit.
        while True:
            due = section.position + next(reversed(lines)) + PART_BYTES - window.position
            if (seam := find_seam(data, window.at + max(due, 0), limit)) is None:
                break
            window.move_to(seam)
            lines[window.position - section.position] = window.line
        start = data.rfind(b"\n" + BATCH_START, window.at, limit) + 1
        if not (start := start or data.rfind(b"\n", window.at, limit) + 1):
            return
        window.move_to(start)
