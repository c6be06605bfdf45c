"""The markers and transactions of one data partition as arrays, and searches in their times.

A transaction's markers are written between its Prepare* and its Complete*. One producer may have a million
transactions in a partition, so a look-up for each marker has to bisect, or it takes quadratic time.
"""

from collections.abc import Sequence
from typing import Literal, NamedTuple

import numpy as np

from pipeline.replay.columns import Longs, Mask
from pipeline.replay.combined import number_combinations

NONE = -(2**62)
"""Stands for null in the arrays of this package."""
OPEN_END = 2**62
_NONE = np.array([NONE])


class Markers(NamedTuple):
    """The markers in offset order. The partition's leader stamped their times."""

    offset: Longs
    ms: Longs
    producer_id: Longs
    producer_epoch: Longs
    type: Longs
    leader_epoch: Longs
    coordinator_epoch: Longs
    coordinator_partition: Longs

    def get_clocks(self) -> Sequence[Longs]:
        """Returns the columns that are equal for markers of the same leader and the same coordinator."""
        return self.leader_epoch, self.coordinator_partition, self.coordinator_epoch

    def get_keys(self, rows: Longs) -> Sequence[Longs]:
        """Returns the producer id, producer epoch and type of some markers."""
        return self.producer_id[rows], self.producer_epoch[rows], self.type[rows]


class ExpectedMarkers(NamedTuple):
    """The transactions that list the partition, in any order. `end_ms` is the time of Complete*, or `OPEN_END`.

    Prepare* and Complete* may have been stamped by two coordinators with different clocks.
    """

    coordinator_partition: Longs
    transaction_offset: Longs
    producer_id: Longs
    producer_epoch: Longs
    state: Longs
    outcome: Longs
    transaction_version: Longs
    txn_timeout_ms: Longs
    partition_count: Longs
    leader_epoch: Longs
    start_ms: Longs
    added_ms: Longs
    prepare_epoch: Longs
    prepare_offset: Longs
    prepare_ms: Longs
    prepare_leader_epoch: Longs
    complete_offset: Longs
    complete_ms: Longs
    complete_leader_epoch: Longs
    end_ms: Longs

    def get_keys(self, rows: Longs) -> Sequence[Longs]:
        """Returns the producer id, producer epoch and type that the markers of some transactions should have."""
        return self.producer_id[rows], self.prepare_epoch[rows], self.outcome[rows]


class GroupedValues:
    """Values sorted within their groups. `order` lists the rows by group and value, and is stable."""

    def __init__(self, keys: Sequence[Longs], values: Longs) -> None:
        self._groups = number_combinations(*keys)
        self._values, rank = np.unique(values, return_inverse=True)
        codes = self._groups.number * (len(self._values) + 1) + rank
        self.order = np.argsort(codes, kind="stable")
        self._codes = codes[self.order]

    def find(self, keys: Sequence[Longs], values: Longs, side: Literal["left", "right"]) -> Longs:
        """Returns positions in `order`, like `np.searchsorted` within each group. An unknown group gives 0."""
        rank = np.searchsorted(self._values, values, side=side)
        codes: Longs = self._groups.find(*keys) * (len(self._values) + 1) + rank
        return np.searchsorted(self._codes, codes)


class Candidates(NamedTuple):
    """Some markers and some transactions. A pair fits if its keys are equal and its times agree within the skew."""

    markers: Markers
    marker_rows: Longs
    expected: ExpectedMarkers
    expected_rows: Longs
    skew_ms: int

    def count_transactions(self, *, any_epoch: bool = False) -> tuple[Longs, Longs]:
        """Returns for each marker how many transactions fit, and the sum of their row numbers."""
        begins, ends = self._get_intervals()
        is_valid = begins <= ends
        rows = self.expected_rows[is_valid]
        compared = slice(None, None, 2 if any_epoch else 1)
        keys = self.markers.get_keys(self.marker_rows)[compared]

        def count_passed(bounds: Longs, side: Literal["left", "right"]) -> Longs:
            times = GroupedValues(self.expected.get_keys(rows)[compared], bounds[is_valid])
            counts = times.find(keys, self.markers.ms[self.marker_rows], side)
            return np.stack((counts, np.append(0, np.cumsum(rows[times.order]))[counts]))

        counts, row_sums = count_passed(begins, "right") - count_passed(ends, "left")
        return counts, row_sums

    def has_transaction(self) -> Mask:
        """Returns for each marker whether a transaction fits."""
        return self.count_transactions()[0] > 0

    def has_marker(self, *, any_outcome: bool = False) -> Mask:
        """Returns for each transaction whether a marker fits."""
        compared = slice(2 if any_outcome else 3)
        times = GroupedValues(
            self.markers.get_keys(self.marker_rows)[compared], self.markers.ms[self.marker_rows]
        )
        keys = self.expected.get_keys(self.expected_rows)[compared]
        begins, ends = self._get_intervals()
        return times.find(keys, begins, "left") < times.find(keys, ends, "right")

    def _get_intervals(self) -> tuple[Longs, Longs]:
        return (
            self.expected.prepare_ms[self.expected_rows] - self.skew_ms,
            self.expected.end_ms[self.expected_rows] + self.skew_ms,
        )


def to_optional(number: int) -> int | None:
    """Converts an element of an array to a Python number or None."""
    return None if number == NONE else int(number)


def take_or_none(values: Longs, rows: Longs) -> Longs:
    """Returns the values of some rows. The rows -1 and `len(values)` give `NONE`."""
    return np.concatenate((values, _NONE))[rows]
