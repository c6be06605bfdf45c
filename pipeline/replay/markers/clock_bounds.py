"""Says what the markers of a partition show about the clocks of its leaders and of the coordinators.

A marker is written between Prepare* and Complete*, so a matched marker bounds the difference between two clocks. That
holds for one pair of brokers: one leader epoch of the partition, and one epoch of one coordinator partition. A proof
may compare the times of a pair only if the whole range that its markers allow is small. One correct clock says nothing
about another.

`gold/certainty/decision.py` has the findings that a wrong clock leaves unproven. These rules compare times too:

* `marker_audit/missing`, `vanished`, `unexpected` and `torn` need the order of the logs (`order.py`). At the end of a
  log they also need a pair that agrees, or a fetch that saw CompleteCommit before it took the partition's end.
* A hang without a listed transaction needs stopped brokers, a fetch, an earlier copy, a later epoch, or such a pair.
* `past_deadline` and `slow_transaction` measure within one coordinator epoch, so they use one clock.
* For `write_outside_transaction/swallowed`, the transaction's own marker bounds the difference.
* `early_completion`, `reads_uncommitted`, and groups that are stuck or keep rebalancing are never proven.
* Times that only explain a cause, or say how much a copy covers, prove no fault. A broker whose clock is behind seems
  to have stopped earlier, so its logs prove less.

Tests: `tests/replay/test_clock_bounds.py`, `tests/replay/test_late_markers.py`, `tests/property/test_network_lives.py`.
"""

from functools import cached_property

import numpy as np

from pipeline.replay.columns import Longs, Mask, group_row_numbers
from pipeline.replay.markers.alignment import AGREEING_SHARE, Alignment
from pipeline.replay.markers.clock import COMMIT_ALLOWANCE_MS, WIDE_REACHES_MS, find_bounded
from pipeline.replay.markers.intervals import NONE, OPEN_END, take_or_none
from pipeline.replay.markers.marker_time import TimeIndex


class ClockBounds:
    """The pairs of brokers whose clocks agree within the skew of an alignment.

    Args:
        has_one_clock: One broker stamped all times.
    """

    def __init__(self, alignment: Alignment, *, has_one_clock: bool) -> None:
        self._alignment = alignment
        self._has_one_clock = has_one_clock

    @cached_property
    def is_bounded(self) -> Mask:
        """For each marker, whether the clocks of its leader and its coordinator are shown to agree."""
        return self._find_bounded(self._alignment.skew_ms + COMMIT_ALLOWANCE_MS)

    def _find_bounded(self, limit_ms: int) -> Mask:
        alignment = self._alignment
        if self._has_one_clock:
            return np.ones(len(alignment.matches), np.bool_)
        is_timely = alignment.find_timely() & ~alignment.is_untimed
        return find_bounded(
            alignment.markers, alignment.expected, alignment.matches, is_timely, limit_ms
        )

    def do_agree(
        self, leader_epoch: int, coordinator_partition: int, coordinator_epoch: int
    ) -> bool:
        """Whether the clocks of a leader and a coordinator are shown to agree. `NONE` stands for any coordinator."""
        if self._has_one_clock:
            return True
        # Old dump texts show no leader epoch for the coordinator's records.
        epoch = coordinator_epoch if coordinator_epoch >= 0 else NONE
        return (leader_epoch, coordinator_partition, epoch) in self._pairs

    @cached_property
    def _pairs(self) -> set[tuple[int, int, int]]:
        columns = (column[self.is_bounded] for column in self._alignment.markers.get_clocks())
        pairs = set()
        for leader_epoch, partition, epoch in np.unique(np.stack(list(columns)), axis=1).T.tolist():
            pairs.add((leader_epoch, partition, epoch))
            pairs.add((leader_epoch, partition, NONE))
            pairs.add((leader_epoch, NONE, NONE))
        return pairs

    def measure_by_epochs(self) -> Longs:
        """Returns for each marker by how much its leader's clock is ahead, if that exceeds the skew, or else `NONE`.

        Only markers of version 2 count, whose epoch names their transaction. A single one can be late, so the result is
        the least difference of a pair of brokers, and a pair whose other markers rule it out has none.
        """
        alignment = self._alignment
        differences_ms = np.full(len(alignment.matches), NONE)
        ahead_ms = self._measure_matches()
        is_off = alignment.is_named & (np.abs(ahead_ms) > alignment.skew_ms) & (ahead_ms != NONE)
        if not is_off.any():
            return differences_ms
        off = np.flatnonzero(is_off & alignment.is_first & ~self._find_bounded(alignment.skew_ms))
        for group in group_row_numbers(*(key[off] for key in alignment.markers.get_clocks())):
            differences_ms[off[group]] = min(ahead_ms[off[group]].tolist(), key=abs)
        return differences_ms

    def estimate(self, unjudged: Longs) -> Longs:
        """Returns for some markers whose times are useless by how much their leader's clock seems ahead, or `NONE`."""
        alignment = self._alignment
        markers, expected = alignment.markers, alignment.expected
        # A marker that is stamped later than one after it shows a difference between two leaders, or a jump.
        times_ms = np.where(markers.ms == NONE, OPEN_END, markers.ms)
        setbacks_ms = times_ms - np.minimum.accumulate(times_ms[::-1])[::-1]
        matched_ms = self._measure_matches()
        is_larger = (matched_ms != NONE) & (np.abs(matched_ms) > setbacks_ms)
        differences_ms = np.where(is_larger, matched_ms, setbacks_ms)
        differences_ms[(np.abs(differences_ms) <= alignment.skew_ms) | (markers.ms == NONE)] = NONE
        free = expected._replace(
            prepare_ms=np.where(alignment.first_marker < 0, expected.prepare_ms, NONE)
        )
        if (free.prepare_ms != NONE).any():
            index = TimeIndex(markers, free, alignment.skew_ms)
            voters = np.flatnonzero(
                (index.session >= 0) & (alignment.matches < 0) & (markers.ms != NONE)
            )
            groups = group_row_numbers(*(key[voters] for key in markers.get_clocks()))
            for group in (voters[rows] for rows in groups):
                if not np.isin(group, unjudged).any():
                    continue
                (vote,) = index.vote([group], WIDE_REACHES_MS[-1])
                is_shared = vote.likely_ms != NONE and vote.agreeing >= AGREEING_SHARE * vote.voting
                if is_shared and abs(vote.likely_ms) > alignment.skew_ms:
                    differences_ms[group] = vote.likely_ms
        return np.asarray(differences_ms[unjudged])

    def _measure_matches(self) -> Longs:
        """Returns how far each matched marker lies after its Complete* or before its Prepare*, or else `NONE`."""
        alignment = self._alignment
        ms = alignment.markers.ms
        prepare_ms = take_or_none(alignment.expected.prepare_ms, alignment.matches)
        end_ms = take_or_none(alignment.expected.end_ms, alignment.matches)
        is_dated = (ms != NONE) & (prepare_ms != NONE)
        distances: Longs = np.where(
            is_dated, ms - np.clip(ms, prepare_ms, np.maximum(prepare_ms, end_ms)), NONE
        )
        return distances
