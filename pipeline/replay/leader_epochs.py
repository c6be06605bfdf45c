"""Finds where two versions of a log diverge, from their leader epochs alone.

An offset and its leader epoch identify a record, and the epochs of a log never fall (KIP-101, KIP-279). Retention and
the cleaner change neither, so what they remove is never a difference.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple


class EpochSpan(NamedTuple):
    """What a log shows of one leader epoch. The epoch may also have written offsets around the span.

    Attributes:
        first_offset: From here on, the log has no batch of an older epoch.
        last_offset: Up to here, it has none of a newer epoch. None if no batch of the epoch is known.
    """

    leader_epoch: int
    first_offset: int
    last_offset: int | None


def join_spans(spans: Iterable[EpochSpan]) -> list[EpochSpan]:
    """Returns one span for each epoch, oldest first."""
    firsts: dict[int, int] = {}
    lasts: dict[int, int] = {}
    for epoch, first, last in spans:
        firsts[epoch] = min(first, firsts.get(epoch, first))
        if last is not None:
            lasts[epoch] = max(last, lasts.get(epoch, last))
    return [EpochSpan(epoch, firsts[epoch], lasts.get(epoch)) for epoch in sorted(firsts)]


def find_divergence(one: Sequence[EpochSpan], other: Sequence[EpochSpan]) -> int | None:
    """Returns the offset from which two logs certainly share no record, or None. Both are results of `join_spans`."""
    offsets = (_find_early_start(one, other), _find_early_start(other, one))
    return min((offset for offset in offsets if offset is not None), default=None)


def is_in_order(spans: Sequence[EpochSpan]) -> bool:
    """Whether a result of `join_spans` can be that of one log."""
    return _find_early_start(spans, spans) is None


def _find_early_start(spans: Sequence[EpochSpan], other: Sequence[EpochSpan]) -> int | None:
    """Returns the start of the first epoch that begins where the other log is still in an older one."""
    older_count = 0
    reached_offset = -1
    for span in spans:
        while older_count < len(other) and other[older_count].leader_epoch < span.leader_epoch:
            if (last_offset := other[older_count].last_offset) is not None:
                reached_offset = max(reached_offset, last_offset)
            older_count += 1
        if span.first_offset <= reached_offset:
            return span.first_offset
    return None
