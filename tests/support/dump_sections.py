"""Parses a small dump text at once."""

import sys
from collections.abc import Iterator

from pipeline.wire.dump_text.reader import parse_pieces
from pipeline.wire.dump_text.section import Section
from pipeline.wire.dump_text.window import TextWindow


def parse(text: bytes, start: int = 0, line: int = 1) -> Iterator[Section]:
    """Yields the whole sections of a small UTF-8 text.

    `start` and `line` are the byte position and the line number at which the text begins in its file.
    """
    return parse_pieces(TextWindow([text], start, line), sys.maxsize)
