"""Decides which batch lines belong to the dumped log, and where lines are missing between them.

A batch's position and size say where the next one begins. A line that does not begin there is part of a payload if a
later line does. Otherwise lines were removed before it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

from pipeline.wire.batch import Batch
from pipeline.wire.dump_text.batch import continues
from pipeline.wire.dump_text.keyed import Entry
from pipeline.wire.dump_text.section import EDITED, Hole, NotRead, Section

_MAX_QUOTED = 64
"""How many batches back the predecessor of a real batch is searched."""
_MAX_HELD_ENTRIES = 10_000


class PrintedBatch(NamedTuple):
    """A batch, the place of its line, and the offsets and contents of its decoded records.

    Attributes:
        lacks_entries: It belongs to an internal topic, and not all of its records were decoded.
        has_open_payload: Nothing shows where one of its payloads ends.
    """

    batch: Batch
    place: NotRead
    entries: Sequence[tuple[int, Entry]] = ()
    lacks_entries: bool = False
    has_open_payload: bool = False


class BatchChain:
    """Adds batches to a section once no later line can refute them. `is_at_start` expects the first at position 0."""

    def __init__(self, section: Section, *, is_at_start: bool) -> None:
        self._section = section
        self._is_at_start = is_at_start
        self._pending: deque[PrintedBatch] = deque()
        self._entry_count = 0
        self._last: PrintedBatch | None = None
        self._undecoded: Hole | None = None

    def add(self, printed: PrintedBatch) -> None:
        pending = self._pending
        if pending and not continues(pending[-1].batch, printed.batch):
            self._drop_quoted(printed.batch)
        pending.append(printed)
        self._entry_count += len(printed.entries)
        while len(pending) > (_MAX_QUOTED if self._entry_count < _MAX_HELD_ENTRIES else 1):
            self._settle_oldest()

    def finish(self) -> None:
        while self._pending:
            self._settle_oldest()
        self._end_undecoded()

    def _drop_quoted(self, batch: Batch) -> None:
        if not batch.size_bytes:
            return
        for count, before in enumerate(reversed(self._pending)):
            if continues(before.batch, batch):
                for quoted in reversed([self._pending.pop() for _ in range(count)]):
                    self._entry_count -= len(quoted.entries)
                    self._refuse(quoted, "is part of a payload and was ignored")
                return

    def _refuse(self, printed: PrintedBatch, why: str) -> None:
        detail = f"the batch line for offset {printed.batch.base_offset} {why}"
        self._section.note(printed.place, EDITED, detail)
        self._section.needs_context = True

    def _settle_oldest(self) -> None:
        printed = self._pending.popleft()
        self._entry_count -= len(printed.entries)
        batch = printed.batch
        section = self._section
        last = self._last
        if last is None:
            if self._is_at_start and batch.position:
                section.holes.append(
                    Hole(0, batch.position, None, batch.base_offset, printed.place.line)
                )
        elif batch.base_offset <= last.batch.last_offset:
            self._refuse(printed, "is out of order and was ignored")
            return
        elif not continues(last.batch, batch):
            self._note_jump(last, printed)
        if not batch.size_bytes and self._pending:  # Older releases do not print it.
            gap = self._pending[0].batch.position - batch.position
            batch = batch._replace(size_bytes=gap) if 0 < gap < 1 << 31 else batch
        if printed.lacks_entries:
            self._extend_undecoded(batch, printed.place.line)
        elif self._undecoded:
            self._end_undecoded()
        for offset, entry in printed.entries:
            section.entries.append((len(section.batches), offset, entry))
        section.batches.append(batch)
        self._last = printed

    def _note_jump(self, last: PrintedBatch, printed: PrintedBatch) -> None:
        before = last.batch
        batch = printed.batch
        end = before.position + before.size_bytes
        self._section.needs_context |= batch.position < end
        # Without a size, or at the start of the next segment, only the offsets can show that nothing is missing.
        is_adjacent = batch.base_offset == before.last_offset + 1
        if is_adjacent and not (before.size_bytes and batch.position):
            return
        if last.has_open_payload:
            self._refuse(printed, "may be part of the payload before it")
        if before.size_bytes:
            self._end_undecoded()
            size = max(batch.position - end, 0)
            self._section.holes.append(
                Hole(end, size, before.last_offset, batch.base_offset, printed.place.line)
            )

    def _extend_undecoded(self, batch: Batch, line: int) -> None:
        after = self._last.batch.last_offset if self._last else None
        hole = self._undecoded or Hole(batch.position, 0, after, 0, line, has_batches=True)
        self._undecoded = hole._replace(
            size_bytes=hole.size_bytes + batch.size_bytes, next_offset=batch.last_offset + 1
        )

    def _end_undecoded(self) -> None:
        if self._undecoded:
            self._section.holes.append(self._undecoded)
            self._undecoded = None
