"""Moves through a text of any size, and holds only a bounded part of it."""

from collections.abc import Iterable

from pipeline.wire.dump_text.lines import MAX_LINE_BYTES

AHEAD_BYTES = 2 * MAX_LINE_BYTES
"""Room for a line, and for the further lines of its payload."""


class TextWindow:
    """The unread text begins at `data[at]`. `position` and `line` are that place in the whole text."""

    def __init__(self, blocks: Iterable[bytes], position: int = 0, line: int = 1) -> None:
        self._blocks = iter(blocks)
        self._has_more = True
        self.data = b""
        self.at = 0
        self.position = position
        self.line = line

    def fill(self, size: int = AHEAD_BYTES) -> bool:
        """Holds at least `size` unread bytes, or all of them. Returns whether there are any."""
        if self._has_more and len(self.data) - self.at < size:
            blocks = [self.data[self.at :]]
            missing = 2 * size - len(blocks[0])
            for block in self._blocks:
                blocks.append(block)
                if (missing := missing - len(block)) <= 0:
                    break
            else:
                self._has_more = False
            self.data = b"".join(blocks)
            self.at = 0
        return self.at < len(self.data)

    def move_to(self, at: int) -> None:
        """Goes forward to an index of `data`."""
        self.line += self.data.count(b"\n", self.at, at)
        self.position += at - self.at
        self.at = at

    def take_bytes(self, size: int) -> tuple[bytes, int]:
        """Returns the beginning of the next line and its size, as if the line ended there."""
        row = self.data[self.at : self.at + size]
        self.move_to(self.at + size)
        return row, size

    def take_line(self) -> tuple[bytes, int]:
        """Returns at most `MAX_LINE_BYTES` of the next line, and its whole size."""
        start = self.position
        end = self.data.find(b"\n", self.at)
        limit = self.at + MAX_LINE_BYTES
        row = self.data[self.at : limit if end < 0 else min(end, limit)]
        while end < 0:
            self.move_to(len(self.data))
            if not self.fill():
                return row, self.position - start
            end = self.data.find(b"\n", self.at)
        self.move_to(end + 1)
        self.fill()
        return row, self.position - start - 1
