"""Finds the source record of which each target record is a copy.

A mirror copies stretches of consecutive records. Between two stretches it has gone back, which repeats records, or
forward, which loses them:

    source   a b c d e f g h
    target   a b c b c d g        a b c | b c d | g        b and c are repeated, e and f are lost, h is lag

Each stretch is the longest that fits. If records are identical, that is only one of the possible explanations. So
`by_order.py` asks for further proof before it reports a fault or calls a place exact.
"""

from collections.abc import Iterator
from operator import attrgetter
from typing import NamedTuple

from pipeline.mirror.records.logs import HashedLog, LogView
from pipeline.mirror.records.sequences import count_equal, find_first
from pipeline.wire.arrays import Array

_get_length = attrgetter("length")


class CopiedStretch(NamedTuple):
    """`length` target records from position `target_at` on equal those of a view of the source from `view_at` on."""

    target_at: int
    view: LogView
    view_at: int
    length: int

    @property
    def target_end(self) -> int:
        return self.target_at + self.length

    @property
    def origins(self) -> Array:
        return self.view.positions[self.view_at : self.view_at + self.length]


def list_stretches(
    source: HashedLog, target: HashedLog, *, is_source_current: bool
) -> Iterator[CopiedStretch]:
    """Yields them in the order of the target. The source lacks the target records between them.

    With an older copy of the source, they end at its last record. Newer records may equal old ones, and are no repeats.
    """
    stretch = _find_start(source, target, near=len(target) if is_source_current else 0)
    cursor = 0
    while True:
        if stretch.length:
            if switched := _switch_isolation(source, target, stretch):
                yield stretch._replace(length=switched.target_at - stretch.target_at)
                stretch = switched
            yield stretch
            cursor = int(stretch.origins[-1]) + 1
            if not is_source_current and source.unaborted.locate(cursor) == len(
                source.unaborted.hashes
            ):
                return
        target_at = find_first(
            lambda block: source.hashes.contains(target.hashes.values[block]),
            len(target),
            stretch.target_end,
        )
        if target_at == len(target):
            return
        stretch = _find_next(source, target, target_at, cursor)


def _find_start(source: HashedLog, target: HashedLog, near: int) -> CopiedStretch:
    """Retention can have left either side with older records than the other. `near` decides among equal matches."""
    stretch = _continue_at(source, target, 0, 0)
    if stretch.length == len(target):
        return stretch
    if stretch.length and not source.start_offset and not target.start_offset:
        return stretch
    stretches = [_find_next(source, target, 0, 0)]
    for view in source.views if source.start_offset else ():
        target_at, length = target.hashes.find_longest(view.hashes.values, near)
        if length:
            stretches.append(CopiedStretch(target_at, view, 0, length))
    return max(stretches, key=lambda row: (row.length, -abs(row.target_at - near)))


def _continue_at(
    source: HashedLog, target: HashedLog, target_at: int, cursor: int
) -> CopiedStretch:
    """If both views fit equally well, the one without aborted records wins."""
    stretches = []
    for view in source.views:
        view_at = view.locate(cursor)
        length = count_equal(view.hashes.values[view_at:], target.hashes.values[target_at:])
        stretches.append(CopiedStretch(target_at, view, view_at, length))
    return max(stretches, key=_get_length)


def _find_next(source: HashedLog, target: HashedLog, target_at: int, cursor: int) -> CopiedStretch:
    """Among equal stretches, one that leaves out no record wins."""
    target_hashes = target.hashes.values[target_at:]
    stretches = (
        CopiedStretch(
            target_at, view, *view.hashes.find_longest(target_hashes, view.locate(cursor))
        )
        for view in source.views
    )
    return max(stretches, key=lambda row: (row.length, row.view_at <= row.view.locate(cursor)))


def _switch_isolation(
    source: HashedLog, target: HashedLog, stretch: CopiedStretch
) -> CopiedStretch | None:
    """Returns a stretch of the other view that begins at the last aborted records in this one, if it gets further.

    After a change of `isolation.level`, the old view still fits for as long as aborted records equal their retries.
    """
    if stretch.target_end == len(target):
        return None
    first = int(stretch.origins[0])
    aborted = source.find_last_aborted(first, int(stretch.origins[-1]) + 1)
    if aborted.start == first:
        return None
    target_at = stretch.target_at + stretch.view.locate(aborted.start) - stretch.view_at
    switched = _continue_at(source, target, target_at, aborted.start)
    return switched if switched.target_end > stretch.target_end else None
