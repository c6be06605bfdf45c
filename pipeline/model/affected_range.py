"""The offsets of the records that a finding is about."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from operator import attrgetter
from typing import Any, NamedTuple, Protocol

from schemas.gold import Effect

_get_start = attrgetter("topic", "partition", "effect", "first_offset")
_get_end = attrgetter("topic", "partition", "effect", "last_offset")
_get_subject = attrgetter("topic", "partition", "effect")


class _InPartition(Protocol):
    @property
    def topic(self) -> str: ...
    @property
    def partition(self) -> int: ...


class Writer(NamedTuple):
    """A producer, with all of its epochs or with one."""

    producer_id: int
    producer_epoch: int | None = None


class RangeKind(StrEnum):
    """What a range of a pipeline is if it is not exact."""

    CANDIDATE = "candidate"
    """All affected records are in the finding's ranges, but this one may hold none of them."""
    UNRELIABLE = "unreliable"
    """Only its count is right. The affected records may be in no range."""


class AffectedRange(NamedTuple):
    """A row of `gold.affected_range`, which explains the fields.

    Attributes:
        is_readable: A detector sets it only to say that the log has lost the records, and may have others there.
        topic_id: Only `gold.proof` stores it, so that a later run can tell a new topic of the same name.
        is_recalled: An earlier run found it in transactions that later ones cannot see. Only `gold.proof` stores it.
        writer: Exactly its records in the range are affected. The audit then looks them up. It is not stored.
        kind: It is not stored either, because `label_ranges` derives it.
    """

    topic: str
    partition: int
    first_offset: int
    last_offset: int
    effect: Effect
    record_count: int | None
    is_exact: bool
    is_readable: bool | None = None
    topic_id: str | None = None
    is_recalled: bool = False
    writer: Writer | None = None
    kind: RangeKind | None = None

    @classmethod
    def from_offsets(
        cls, topic: str, partition: int, first: int, last: int, effect: Effect
    ) -> AffectedRange:
        """Makes a range in which each offset is an affected record."""
        return cls(topic, partition, first, last, effect, last - first + 1, is_exact=True)

    @classmethod
    def from_bounds(cls, row: _InPartition, first: int, last: int, effect: Effect) -> AffectedRange:
        """Makes a range that is not exact: an unknown number of its offsets are affected records."""
        return cls(row.topic, row.partition, first, last, effect, record_count=None, is_exact=False)

    @classmethod
    def from_row(cls, row: Mapping[str, Any]) -> AffectedRange:
        values = {name: row[name] for name in cls._fields if name in row}
        return cls(**values)._replace(effect=Effect(row["effect"]))

    def to_row(self) -> dict[str, Any]:
        """Returns an element of `gold.proof.ranges`."""
        row = self._asdict() | {"effect": self.effect.value}
        del row["writer"], row["kind"]
        return row

    @property
    def offset_count(self) -> int:
        return self.last_offset - self.first_offset + 1

    @property
    def is_dense(self) -> bool:
        """Whether each offset is an affected record."""
        return self.is_exact and self.record_count == self.offset_count

    def cut(self, start: int, end: int) -> Iterator[AffectedRange]:
        """Yields the part from `start` to before `end`, if there is one."""
        part = self._replace(
            first_offset=max(start, self.first_offset), last_offset=min(end - 1, self.last_offset)
        )
        if part == self:
            yield self
        elif part.offset_count > 0:
            counts_offsets = self.is_dense or self.kind is RangeKind.UNRELIABLE
            yield part._replace(record_count=part.offset_count if counts_offsets else None)


def join_ranges(ranges: Iterable[AffectedRange]) -> tuple[AffectedRange, ...]:
    """Sorts ranges. Those with one effect become one if they overlap, or if they are exact and adjacent."""
    joined: list[AffectedRange] = []
    for span in sorted(dict.fromkeys(ranges), key=_get_start):
        if span.offset_count <= 0 or span.record_count == 0:
            continue
        if joined and (union := _unite(joined[-1], span)):
            joined[-1] = union
        else:
            joined.append(span)
    return tuple(joined)


def count_offsets(ranges: Iterable[AffectedRange]) -> int:
    """Counts the offsets that some ranges cover."""
    return sum(span.offset_count for span in join_ranges(ranges))


def _unite(left: AffectedRange, right: AffectedRange) -> AffectedRange | None:
    if _get_subject(left) != _get_subject(right) or right.first_offset > left.last_offset + 1:
        return None
    union = left._replace(
        last_offset=max(left.last_offset, right.last_offset),
        is_exact=left.is_exact and right.is_exact,
        is_recalled=left.is_recalled or right.is_recalled,
    )
    if right.first_offset <= left.last_offset:
        is_dense = left.is_dense and right.is_dense
        return union._replace(record_count=union.offset_count if is_dense else None)
    is_same_log = (left.topic_id, left.is_readable) == (right.topic_id, right.is_readable)
    if union.is_exact and is_same_log and left.record_count and right.record_count:
        return union._replace(record_count=left.record_count + right.record_count)
    return None


def subtract_ranges(
    ranges: Iterable[AffectedRange], removed: Iterable[AffectedRange]
) -> list[AffectedRange]:
    """Returns the parts that no removed range with the same effect covers."""
    joined = join_ranges(removed)
    return [part for span in ranges for part in _cut_out(span, _list_overlapping(joined, span))]


def _list_overlapping(
    joined: Sequence[AffectedRange], span: AffectedRange
) -> Sequence[AffectedRange]:
    low = bisect_left(joined, _get_start(span), key=_get_end)
    return joined[low : bisect_right(joined, _get_end(span), key=_get_start)]


def _cut_out(span: AffectedRange, overlapping: Iterable[AffectedRange]) -> Iterator[AffectedRange]:
    start = span.first_offset
    for other in overlapping:
        yield from span.cut(start, other.first_offset)
        start = other.last_offset + 1
    yield from span.cut(start, span.last_offset + 1)


def add_earlier_ranges(
    ranges: Sequence[AffectedRange], earlier: Iterable[AffectedRange]
) -> tuple[AffectedRange, ...]:
    """Adds to the result of `join_ranges` what only an earlier run saw of the same fault."""
    united = list(ranges)
    for old in earlier:
        overlapping = _list_overlapping(ranges, old)
        located_count = sum(span.record_count or 0 for span in overlapping)
        if not old.is_exact and old.record_count and located_count >= old.record_count:
            continue
        united += _cut_out(old, overlapping)
    return join_ranges(united)
