"""The records in which a coordinator began a new epoch, and their bursts."""

from bisect import bisect_right
from typing import NamedTuple

from pipeline.model.text import format_count, format_span


class EpochBump(NamedTuple):
    """One such record. These sort by their time."""

    append_ms: int
    offset: int
    coordinator_partition: int
    producer_id: int
    producer_epoch: int


BUMP = "struct(append_ms, `offset`, coordinator_partition, producer_id, producer_epoch)"


def find_burst(bumps: list[EpochBump], window_ms: int) -> tuple[list[EpochBump], str]:
    """Returns the most bumps that fit into one window, and their rate in words."""
    times = [bump.append_ms for bump in bumps]
    windows = (range(first, bisect_right(times, ms + window_ms)) for first, ms in enumerate(times))
    window = max(windows, key=len)
    span = format_span(times[window[-1]] - times[window[0]])
    return bumps[window.start : window.stop], f"{format_count(len(window), 'time')} within {span}"
