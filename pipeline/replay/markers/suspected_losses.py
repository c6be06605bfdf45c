"""Finds the markers that can have followed a lost one, where clocks cannot pair markers and transactions one by one.

`counting` gives its sign to one transaction, but the lost marker can be that of a neighbour. Even if it proves whose
marker is missing, the times do not say which ambiguous marker came next. So this module asks where the markers leave
room for a transaction without one. Each marker needs a decision of its own, in the same order. It takes the earliest
one that fits, and in a second pass the latest. A decision can lack its marker if it lies after the earliest decision
of one marker, and before the latest decision of the next:

    decisions      markers      the marker that follows the lost one
    C A C C A C    C C C A C    the second, which may have committed the records of the first abort
    C A A C        C A C        the second or the third

Tests: `tests/replay/test_suspected_losses.py`.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import accumulate
from typing import NamedTuple

import numpy as np

from pipeline.model.grouping import group_values
from pipeline.replay.columns import Longs, Mask, group_row_numbers
from pipeline.replay.markers.intervals import NONE, OPEN_END
from pipeline.replay.markers.labels import MarkerStatus, MissingSign
from pipeline.replay.markers.partition import PartitionHistory

_UNSETTLED = (MarkerStatus.AMBIGUOUS, MarkerStatus.IN_FLIGHT)


class _Event(NamedTuple):
    """A marker or a decision, and the earliest and latest time of the marker on the coordinator's clock.

    `key` is the producer id, the epoch and the outcome. It is None for a marker that needs no decision.
    """

    key: tuple[int, ...] | None
    earliest_ms: int
    latest_ms: int


def find_possible_losses(partition: PartitionHistory) -> Iterator[tuple[int, list[int]]]:
    """Yields markers, each with the transactions whose marker can have been lost just before it."""
    expected, markers, alignment = partition.expected, partition.markers, partition.alignment
    is_suspected = partition.signs == MissingSign.MARKER_COUNT
    is_lacking = is_suspected
    if alignment.is_ambiguous.any():
        is_lacking = is_suspected | (partition.statuses == MarkerStatus.MISSING)
    if not is_lacking.any():
        return
    is_unsettled = np.isin(partition.statuses, _UNSETTLED) & (expected.end_ms != OPEN_END)
    is_usable = ~alignment.is_repeat & (markers.type != NONE) & (markers.ms != NONE)
    is_usable &= markers.offset >= partition.coverage.history_start_offset
    is_usable &= np.isin(markers.producer_id, expected.producer_id[is_lacking])
    usable = np.flatnonzero(is_usable)
    for group in group_row_numbers(markers.producer_id[usable]):
        for own, rows in _list_stretches(partition, usable[group], is_lacking):
            has_sign = is_suspected[rows].any()
            if has_sign or alignment.is_ambiguous[own].any():
                for marker, passed in _list_passed(partition, own, rows):
                    may_be_lost = is_lacking[passed] | (has_sign & is_unsettled[passed])
                    yield marker, passed[may_be_lost].tolist()


def _list_stretches(
    partition: PartitionHistory, own: Longs, is_lacking: Mask
) -> Iterator[tuple[Longs, Longs]]:
    """Divides a producer's markers and decisions at their matches, and yields the parts that lack a marker.

    The markers of a part include the matched one that ends it.
    """
    first_marker = partition.alignment.first_marker
    rows = partition.select_by_producer(partition.markers.producer_id[own[0]])
    rows = rows[partition.expected.prepare_ms[rows] != NONE]
    matched = np.flatnonzero((first_marker[rows] >= 0) & ~is_lacking[rows])
    row_borders = np.concatenate(([-1], matched, [len(rows)]))
    marker_ends = own.searchsorted(first_marker[rows[matched]], "right")
    marker_borders = np.concatenate(([0], marker_ends, [len(own)]))
    for number in np.unique(matched.searchsorted(np.flatnonzero(is_lacking[rows]))):
        yield (
            own[marker_borders[number] : marker_borders[number + 1]],
            rows[row_borders[number] + 1 : row_borders[number + 1]],
        )


def _list_passed(
    partition: PartitionHistory, own: Longs, rows: Longs
) -> Iterator[tuple[int, Longs]]:
    """Yields each marker of a stretch with the transactions that can lie between it and the marker before it."""
    expected = partition.expected
    markers = _describe_markers(partition, own)
    keys = zip(*expected.get_keys(rows))
    prepare_ms = expected.prepare_ms[rows].tolist()
    decisions = list(map(_Event, keys, prepare_ms, expected.end_ms[rows].tolist()))
    starts = [0, *_count_used(markers, decisions)]
    used_from_end = _count_used(_reverse(markers), _reverse(decisions))[::-1]
    for number, marker in enumerate(markers):
        passed = rows[starts[number] : len(rows) - used_from_end[number]]
        yield int(own[number]), passed[expected.prepare_ms[passed] <= marker.latest_ms]


def _describe_markers(partition: PartitionHistory, own: Longs) -> list[_Event]:
    """A marker needs no decision if it has one, may be a repeat, or may lie outside the coordinator's log."""
    alignment = partition.alignment
    skew_ms = partition.tolerances.clock_skew_ms
    ends_records = ~partition.ends_nothing[own]
    needs_decision = (alignment.matches[own] < 0) & (ends_records | (alignment.originals[own] < 0))
    needs_decision &= partition.is_evidence[own] & ~partition.is_off_clock[own]
    keys = zip(*partition.markers.get_keys(own))
    return [
        _Event(key if is_needed else None, ms - skew_ms, ms + skew_ms)
        for key, is_needed, ms in zip(keys, needs_decision, partition.markers.ms[own].tolist())
    ]


def _reverse(events: Sequence[_Event]) -> list[_Event]:
    """Returns the events as they would be if time ran backwards."""
    return [_Event(event.key, -event.latest_ms, -event.earliest_ms) for event in reversed(events)]


def _count_used(markers: Sequence[_Event], decisions: Sequence[_Event]) -> list[int]:
    """Gives each marker the first decision that is left and fits. Returns how many are used up after each marker."""
    positions = group_values((decision.key, at) for at, decision in enumerate(decisions))
    ended_ms = list(accumulate((decision.latest_ms for decision in decisions), max))
    used = 0
    counts = []
    for marker in markers:
        fitting = positions[marker.key]
        first = bisect_left(fitting, bisect_left(ended_ms, marker.earliest_ms, used))
        if first < len(fitting) and decisions[fitting[first]].earliest_ms <= marker.latest_ms:
            used = fitting[first] + 1
        counts.append(used)
    return counts
