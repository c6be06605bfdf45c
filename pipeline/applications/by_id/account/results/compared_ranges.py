"""Remembers which input the runs have compared, so that no later run doubts it when its output has left Kafka."""

from collections.abc import Iterator, Sequence

from pipeline.model.delivery import ComparedRange
from pipeline.model.grouping import merge_spans

MAX_RANGES = 30
"""Each gap between two runs begins a range. The records of a forgotten one count as unchecked."""


def add_range(ranges: Sequence[ComparedRange], offsets: range) -> list[ComparedRange]:
    """Returns sorted ranges that do not touch."""
    added = [ComparedRange(offsets.start, offsets.stop)] if offsets else []
    return [ComparedRange(*span) for span in merge_spans([*ranges, *added])[-MAX_RANGES:]]


def select_inside(ranges: Sequence[ComparedRange], offsets: range) -> list[ComparedRange]:
    """Cuts the ranges to some offsets."""
    cut = (
        ComparedRange(max(start, offsets.start), min(end, offsets.stop)) for start, end in ranges
    )
    return [own for own in cut if own.start_offset < own.end_offset]


def list_outside(ranges: Sequence[ComparedRange], offsets: range) -> Iterator[range]:
    """Yields the parts of some offsets that lie before, between and after the ranges. They may be empty."""
    position = offsets.start
    for start, end in select_inside(ranges, offsets):
        yield range(position, start)
        position = end
    yield range(position, offsets.stop)
