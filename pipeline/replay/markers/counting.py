"""Checks whether a producer has enough markers for its transactions, where clocks cannot pair them one by one.

In a healthy partition, each completed transaction has a marker with its epoch and outcome, in the order of the
transactions. Further markers do no harm: a marker can be sent twice, or be an operator's. So each transaction takes the
first marker that is left and fits. If that leaves one without a marker, no other assignment does better:

    transactions, at second      markers, at second    result
    C 0.0   C 0.5                C 0.1   C 0.6         healthy, although either marker fits either time
    C 0.0   A 30    C 60         C 0.1   C 60          the abort has no marker, which needs no clock
    C 0.0   C 0.5   C 0.9        C 0.1   C 0.6         a marker is missing, but it is not known whose
    C 0.0   C 30    C 60         C 0.1   C 0.2   C 60  the second has no marker, unless a clock was wrong

A transaction that is left without a marker is *unserved*. That alone proves nothing: its marker may still be on its
way, or an earlier transaction may have taken it. So the count tells missing markers from suspected ones (`_Shortage`).
"""

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Callable, Iterator
from typing import NamedTuple

import numpy as np

from pipeline.model.grouping import group_values
from pipeline.replay.columns import Longs, Mask, group_row_numbers, is_one_of
from pipeline.replay.log_coverage import NEVER
from pipeline.replay.markers.alignment import Alignment
from pipeline.replay.markers.expected_markers import MarkerJudge
from pipeline.replay.markers.intervals import NONE, OPEN_END, take_or_none
from pipeline.replay.markers.labels import MarkerStatus, MissingSign
from pipeline.replay.markers.partition import PartitionHistory


class _Shortage(NamedTuple):
    """The result for one producer, as rows of `partition.expected`. No transaction is in both sets.

    Attributes:
        missing: The count proves that these transactions have no marker.
        suspected: The markers are too few or in another order, and these transactions may be the ones without any.
    """

    missing: set[int]
    suspected: set[int]


def count_markers(partition: PartitionHistory) -> None:
    """Sets the status or a sign for each transaction for which no marker is left. No other step changes anything."""
    is_questioned = _find_questioned(partition)
    if not is_questioned.any():
        return
    for producer in _list_producers(partition, is_questioned):
        shortage = producer.find_shortage()
        for row in shortage.missing:
            partition.is_doubtful[row] = False
            partition.set_status(row, producer.make_judge(row))
        for row in shortage.suspected:
            partition.signs[row] = MissingSign.MARKER_COUNT


def _list_producers(partition: PartitionHistory, is_questioned: Mask) -> Iterator[_ProducerCount]:
    """Yields the producers with markers and a questioned transaction, unless one of their markers is unreadable."""
    markers = partition.markers
    is_unreadable = (markers.type == NONE) & (
        markers.offset >= partition.coverage.history_start_offset
    )
    producer_ids = np.setdiff1d(
        partition.expected.producer_id[is_questioned], markers.producer_id[is_unreadable]
    )
    involved = np.flatnonzero(
        np.isin(markers.producer_id, producer_ids) & ~partition.alignment.is_repeat
    )
    is_counted = is_questioned | _find_timely_matches(partition)
    is_untimed = partition.alignment.is_untimed | (markers.ms == NONE)
    do_clocks_agree = not (partition.is_off_clock.any() or partition.find_clocks_behind().any())
    make_judge = partition.prepare_judges()
    for group in group_row_numbers(markers.producer_id[involved]):
        own = involved[group]
        rows = partition.select_by_producer(markers.producer_id[own[0]])
        yield _ProducerCount(
            alignment=partition.alignment,
            markers=own,
            rows=rows[is_counted[rows]],
            questioned=rows[is_questioned[rows]],
            has_clock=do_clocks_agree and not is_untimed[own].any(),
            make_judge=make_judge,
        )


def _find_questioned(partition: PartitionHistory) -> Mask:
    """Flags the completed transactions within the partition's history whose marker is neither found nor missing."""
    expected = partition.expected
    skew_ms = partition.tolerances.clock_skew_ms
    first_marker = partition.alignment.first_marker
    is_questioned: Mask = first_marker < 0
    is_questioned[is_questioned] = is_one_of(
        partition.statuses[is_questioned], (MarkerStatus.AMBIGUOUS, MarkerStatus.IN_FLIGHT)
    )
    # Order alone can match a transaction to a repeat of the marker before it.
    marker_ms = np.where(partition.ends_nothing, partition.markers.ms, NONE)
    empty_ms = take_or_none(marker_ms, first_marker)
    is_early = (empty_ms != NONE) & (empty_ms < expected.prepare_ms - skew_ms)
    is_questioned |= is_early & (expected.transaction_version != 2)
    # A whole log has the markers of its first moments too.
    margin_ms = -skew_ms if partition.whole_from_ms == NEVER else skew_ms
    is_questioned &= (expected.end_ms != OPEN_END) & (
        expected.prepare_ms > partition.history_from_ms + margin_ms
    )
    return is_questioned


def _find_timely_matches(partition: PartitionHistory) -> Mask:
    """Flags the completed transactions whose marker agrees with their decision and their times."""
    expected = partition.expected
    skew_ms = partition.tolerances.clock_skew_ms
    first_marker = partition.alignment.first_marker
    ms = take_or_none(partition.markers.ms, first_marker)
    is_timely: Mask = (first_marker >= 0) & (expected.end_ms != OPEN_END)
    is_timely &= (expected.prepare_ms - skew_ms <= ms) & (ms <= expected.end_ms + skew_ms)
    is_timely &= take_or_none(partition.markers.type, first_marker) == expected.outcome
    is_timely &= (
        take_or_none(partition.markers.producer_epoch, first_marker) == expected.prepare_epoch
    )
    return is_timely


class _ProducerCount(NamedTuple):
    """The markers and transactions of one producer, as row numbers in the order of their logs.

    Attributes:
        rows: The transactions that need a marker.
        questioned: Those of `rows` whose marker is neither found nor missing. The others have a timely match.
        has_clock: The times of all markers can be compared with those of the coordinator.
    """

    alignment: Alignment
    markers: Longs
    rows: Longs
    questioned: Longs
    has_clock: bool
    make_judge: Callable[[int], MarkerJudge]

    def find_shortage(self) -> _Shortage:
        assigned = assign_markers(self.alignment, self.markers, self.rows, has_clock=self.has_clock)
        unserved = self.rows[assigned < 0].tolist()
        if not unserved:
            return _Shortage(missing=set(), suspected=set())
        overdue = self._select_due(unserved)
        missing = self._select_proven(overdue)
        unproven = {row for row in unserved if self.make_judge(row).is_due_if_clocks_agree()}
        unproven -= missing
        # A marker that is not due yet can only be suspected.
        if unserved[0] not in overdue and self.has_clock and self._is_overtaken(unserved[0]):
            unproven.add(unserved[0])
        return _Shortage(missing, suspected=self._find_suspects(unproven) - missing)

    def _select_due(self, rows: list[int]) -> list[int]:
        """Returns the transactions whose markers have to be among those that were read."""
        return [row for row in rows if self.make_judge(row).is_due()]

    def _select_proven(self, overdue: list[int]) -> set[int]:
        """The number of markers has to prove that so many are missing. The times only say whose they are."""
        if not overdue:
            return set()
        alignment = self.alignment
        due = self._select_due(self.rows.tolist())
        keys = dict(zip(due, zip(*alignment.expected.get_keys(np.array(due)))))
        marker_counts = Counter(zip(*alignment.markers.get_keys(self.markers)))
        lacking_counts = Counter(keys.values()) - marker_counts
        overdue_counts = Counter(keys[row] for row in overdue)
        has_marker_in_time = alignment.pair(self.markers, np.array(overdue)).has_marker(
            any_outcome=True
        )
        proven = set()
        for row, has_candidate in zip(overdue, has_marker_in_time, strict=True):
            key = keys[row]
            are_so_many_lacking = overdue_counts[key] <= lacking_counts[key]
            is_located = (self.has_clock and not has_candidate) or not marker_counts[key]
            if are_so_many_lacking and is_located and alignment.first_marker[row] < 0:
                proven.add(row)
        return proven

    def _find_suspects(self, unserved: set[int]) -> set[int]:
        """Returns the last questioned transaction at or before each unserved one.

        If an unserved transaction has a timely match, a questioned transaction before it has taken that marker.
        """
        offsets = self.alignment.expected.transaction_offset
        counts = (bisect_right(self.questioned, offsets[row], key=offsets.item) for row in unserved)
        return {self.questioned.item(count - 1) for count in counts if count}

    def _is_overtaken(self, row: int) -> bool:
        """Whether a later transaction has its marker, so that this one's cannot still be on its way.

        A later marker with its own epoch and outcome may be its own, on a clock that has jumped.
        """
        alignment = self.alignment
        markers, expected = alignment.markers, alignment.expected
        later = self.markers[markers.ms[self.markers] >= expected.prepare_ms[row]]
        if not len(later):
            return False
        is_own_kind = (markers.producer_epoch[later[0]], markers.type[later[0]]) == (
            expected.prepare_epoch[row],
            expected.outcome[row],
        )
        is_of_later = (
            take_or_none(expected.transaction_offset, alignment.matches[later])
            > expected.transaction_offset[row]
        )
        is_of_later |= alignment.is_ambiguous[later] & (
            markers.ms[later] > expected.end_ms[row] + alignment.skew_ms
        )
        return not is_own_kind and bool(is_of_later.any())


def assign_markers(alignment: Alignment, markers: Longs, due: Longs, *, has_clock: bool) -> Longs:
    """Returns the first marker that is left for each transaction, or -1. A clock counts only beyond the skew."""
    expected = alignment.expected
    keys = zip(*alignment.markers.get_keys(markers))
    positions = group_values((key, position) for position, key in enumerate(keys))
    # A clock can be set back, so each marker counts with the most favourable time of its neighbours.
    ms = alignment.markers.ms[markers]
    latest_ms = np.maximum.accumulate(ms).tolist()
    earliest_ms = np.minimum.accumulate(ms[::-1])[::-1].tolist()
    next_free = 0
    assigned = np.full(len(due), -1)
    for number, (row, key) in enumerate(zip(due.tolist(), zip(*expected.get_keys(due)))):
        start, end = next_free, len(markers)
        if has_clock:
            start = bisect_left(latest_ms, expected.prepare_ms[row] - alignment.skew_ms, next_free)
            end = bisect_right(earliest_ms, expected.end_ms[row] + alignment.skew_ms)
        fitting = positions[key]
        first = bisect_left(fitting, start)
        if first < len(fitting) and fitting[first] < end:
            next_free = fitting[first] + 1
            assigned[number] = markers[fitting[first]]
    return assigned
