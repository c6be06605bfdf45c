"""Decides which batch lines belong to the dumped log, and where lines are missing between them.

A batch's position and size say where the next one begins. But a record's value can hold text that looks like a batch
line, and people cut lines out of a dump. For example:

    line   position   size
    1      0          100
    2      5000       70      It does not begin at 100, but line 3 does. So it is text from a value, and is ignored.
    3      100        100
    4      400        100     No later line begins at 200. So lines were removed, and 200 to 399 is a `Hole`.

Only a later line tells these two cases apart, so each line waits in a short queue before its batch is added to the
`Section`, which holds what the dump shows of one segment.
"""

from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

from pipeline.wire.batch import Batch
from pipeline.wire.dump_text.batch import continues
from pipeline.wire.dump_text.keyed import Entry
from pipeline.wire.dump_text.section import EDITED, Hole, NotRead, Section

_MAX_WAITING_BATCHES = 64
"""Fewer batch lines than this in one value are recognised as text."""
_MAX_WAITING_ENTRIES = 10_000
"""With more decoded records in the queue, only the newest batch waits. That bounds the memory."""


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
        self._waiting: deque[PrintedBatch] = deque()
        self._waiting_entry_count = 0
        self._writer = _SectionWriter(section, is_at_start=is_at_start)

    def add(self, printed: PrintedBatch) -> None:
        if self._waiting and not continues(self._waiting[-1].batch, printed.batch):
            self._drop_lines_of_payload(printed.batch)
        self._waiting.append(printed)
        self._waiting_entry_count += len(printed.entries)
        while self._is_queue_full:
            self._write_oldest()

    def finish(self) -> None:
        while self._waiting:
            self._write_oldest()
        self._writer.end_undecoded()

    @property
    def _is_queue_full(self) -> bool:
        has_room = self._waiting_entry_count < _MAX_WAITING_ENTRIES
        return len(self._waiting) > (_MAX_WAITING_BATCHES if has_room else 1)

    def _drop_lines_of_payload(self, batch: Batch) -> None:
        """If a batch continues a waiting one, all lines between the two are text from a value."""
        if not batch.size_bytes:
            return
        for count, before in enumerate(reversed(self._waiting)):
            if continues(before.batch, batch):
                for dropped in reversed([self._waiting.pop() for _ in range(count)]):
                    self._waiting_entry_count -= len(dropped.entries)
                    self._writer.note_edit(dropped, "is part of a payload and was ignored")
                return

    def _write_oldest(self) -> None:
        printed = self._waiting.popleft()
        self._waiting_entry_count -= len(printed.entries)
        self._writer.write(printed, self._waiting[0].batch if self._waiting else None)


class _SectionWriter:
    """Adds batches to a section in their order, with a hole for each missing line and each run of undecoded batches."""

    def __init__(self, section: Section, *, is_at_start: bool) -> None:
        self._section = section
        self._is_at_start = is_at_start
        self._last: PrintedBatch | None = None
        self._undecoded: Hole | None = None

    def note_edit(self, printed: PrintedBatch, why: str) -> None:
        detail = f"the batch line for offset {printed.batch.base_offset} {why}"
        self._section.note(printed.place, EDITED, detail)
        self._section.needs_context = True

    def write(self, printed: PrintedBatch, next_batch: Batch | None) -> None:
        batch = printed.batch
        section = self._section
        last = self._last
        if last is None:
            if self._is_at_start and batch.position:
                section.holes.append(
                    Hole(0, batch.position, None, batch.base_offset, printed.place.line)
                )
        elif batch.base_offset <= last.batch.last_offset:
            self.note_edit(printed, "is out of order and was ignored")
            return
        elif not continues(last.batch, batch):
            self._note_jump(last, printed)
        if not batch.size_bytes and next_batch:  # Older releases of Kafka do not print it.
            gap = next_batch.position - batch.position
            batch = batch._replace(size_bytes=gap) if 0 < gap < 1 << 31 else batch
        if printed.lacks_entries:
            self._extend_undecoded(batch, printed.place.line)
        elif self._undecoded:
            self.end_undecoded()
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
            self.note_edit(printed, "may be part of the payload before it")
        if before.size_bytes:
            self.end_undecoded()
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

    def end_undecoded(self) -> None:
        if self._undecoded:
            self._section.holes.append(self._undecoded)
            self._undecoded = None
