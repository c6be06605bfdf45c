"""Estimates how far the clock of a data partition's leader is ahead of the coordinator's.

Clocks drift, and NTP steps them, so no single number holds for the whole life of a leader. The number that most markers
of a group vote for (`marker_time`) holds only where the markers around agree. Elsewhere it is estimated again, stretch
by stretch. Where that fails too, only the configured clock skew is known, or not even that. Markers newer than the
copied coordinator log are never reported, so they may belong to any transaction within the skew.

The estimate may be wrong beside a step. That does no harm, because the order of the markers then corrects the matches
(`alignment.py`), and decides what they prove (`order.py`).
"""

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view

from pipeline.replay.columns import Longs, Mask, group_row_numbers
from pipeline.replay.markers.intervals import OPEN_END, ExpectedMarkers, Markers
from pipeline.replay.markers.marker_time import (
    MAX_VOTERS,
    MIN_VOTERS,
    TimeIndex,
    Vote,
    sample_evenly,
)

_AROUND = 4
"""The number of markers on each side of a marker that have to confirm its clock."""
_AGREEING = 2 / 3
"""If fewer of the markers around fit, a misfit is put down to the clocks."""
_MAX_STRETCHES = 64
_STRETCH_VOTERS = 32
WIDE_REACHES_MS = (60_000, 93_600_000)
"""Where markers misfit, clocks may differ by a minute, or by up to 26 hours if they show two time zones."""
COMMIT_ALLOWANCE_MS = 1_000
"""Even a fast commit takes some time, so the range of two clocks that agree may exceed the skew by this much."""


class Clock(NamedTuple):
    """The marker's clock minus the coordinator's, for each marker.

    Attributes:
        low_ms: The least difference.
        high_ms: The greatest difference.
        is_unknown: Too few markers around fit any transaction within the configured skew.
    """

    low_ms: Longs
    high_ms: Longs
    is_unknown: Mask


def estimate_clocks(
    index: TimeIndex, groups: list[Longs], is_voter: Mask, may_be_repeat: Mask
) -> tuple[Clock, Longs, Longs]:
    """Returns the clocks of the markers of some groups, one group after the other, and `find_holders` under them.

    A marker that may be a repeat can come at any time. If it fits no transaction, that says nothing about a clock.
    """
    sizes = list(map(len, groups))
    markers = np.concatenate(groups)
    voters = [group[is_voter[group]] for group in groups]
    votes = index.vote(voters, index.skew_ms)
    low_ms = np.repeat([vote.low_ms for vote in votes], sizes)
    high_ms = np.repeat([vote.high_ms for vote in votes], sizes)
    counts, holders = index.find_holders(markers, low_ms, high_ms, any_sender=False)
    fits = index.check_fit(markers, counts, holders)
    is_dated = fits | ~may_be_repeat[markers]
    clock = Clock(low_ms, high_ms, np.zeros_like(fits))
    for size, end in zip(sizes, np.cumsum(sizes), strict=True):
        part = end - size + np.flatnonzero(is_dated[end - size : end])
        dated_voters = np.flatnonzero(is_voter[markers[part]])
        if len(dated_voters) >= MIN_VOTERS and not fits[part].all():
            refined = Clock._make(column[part] for column in clock)
            _Refinement(index, markers[part], dated_voters, refined).refine(fits[part])
            for column, values in zip(clock, refined, strict=True):
                column[part] = values
            _copy_bounds(clock, part, np.setdiff1d(np.arange(end - size, end), part))
            counts[end - size : end] = 0
    # In a healthy log, the first search has found all holders.
    rest = np.flatnonzero(counts == 0)
    counts[rest], holders[rest] = index.find_holders(markers[rest], low_ms[rest], high_ms[rest])
    return clock, counts, holders


def _copy_bounds(clock: Clock, sources: Longs, targets: Longs) -> None:
    """Gives each target the differences that the sources before and after it allow."""
    positions = sources.searchsorted(targets)
    around = sources.take([positions - 1, positions], mode="clip")
    clock.low_ms[targets] = clock.low_ms[around].min(axis=0)
    clock.high_ms[targets] = clock.high_ms[around].max(axis=0)


def _list_neighbours(values: Longs) -> Longs:
    """Returns one row for each value, which holds it and the values around it."""
    return sliding_window_view(np.pad(values, _AROUND, "edge"), 2 * _AROUND + 1)


class _Refinement(NamedTuple):
    """A group in which some markers do not fit the common estimate. `voters` are positions in `markers`."""

    times: TimeIndex
    markers: Longs
    voters: Longs
    clock: Clock

    def refine(self, fits: Mask) -> None:
        """Corrects `clock` in place."""
        voters = self.voters
        skew_ms = self.times.skew_ms
        low_ms, high_ms, is_unknown = self.clock
        is_doubtful = self._find_doubtful(fits)
        is_vague = np.zeros_like(fits)
        for stretch, stretch_voters in self._split_into_stretches():
            if is_doubtful[stretch].any():
                vote = self._vote(stretch_voters, skew_ms)
                low_ms[stretch] = vote.low_ms
                high_ms[stretch] = vote.high_ms
                is_vague[stretch] = (vote.low_ms, vote.high_ms) == (-skew_ms, skew_ms)
        fits = self._check_fit()
        is_doubtful = self._find_doubtful(fits) | is_vague
        low_ms[is_doubtful] = -skew_ms
        high_ms[is_doubtful] = skew_ms
        if is_doubtful.any():
            is_beyond_skew = is_doubtful & self._find_doubtful(self._check_fit())
            for stretch, _ in self._split_into_stretches():
                is_unknown[stretch] = is_beyond_skew[stretch].any()
        is_unknown |= self._fits_better_beyond_skew(fits[voters])
        # Nothing shows between which two markers a clock was stepped, so each may have had a neighbour's.
        low_ms[:] = _list_neighbours(low_ms).min(axis=1)
        high_ms[:] = _list_neighbours(high_ms).max(axis=1)
        is_unexplained = ~self._check_fit()
        is_unexplained[voters] = False
        low_ms[is_unexplained] = -skew_ms
        high_ms[is_unexplained] = skew_ms

    def _vote(self, voters: Longs, reach_ms: int) -> Vote:
        return self.times.vote([self.markers[voters]], reach_ms)[0]

    def _check_fit(self) -> Mask:
        low_ms, high_ms, _ = self.clock
        counts, holders = self.times.find_holders(self.markers, low_ms, high_ms, any_sender=False)
        return self.times.check_fit(self.markers, counts, holders)

    def _find_doubtful(self, fits: Mask) -> Mask:
        """Flags the markers around which too few voters fit."""
        nearest_voters = np.searchsorted(self.voters, np.arange(len(fits)))
        return is_crowded(~fits[self.voters]).take(nearest_voters, mode="clip")

    def _split_into_stretches(self) -> Iterator[tuple[slice, Longs]]:
        """Yields consecutive stretches of markers, each with its voters."""
        voters = self.voters
        count = min(-(-len(voters) // _STRETCH_VOTERS), _MAX_STRETCHES)
        size = -(-len(voters) // count)  # A short last stretch would have too few voters.
        for first in range(0, len(voters), size):
            end = voters[first + size] if first + size < len(voters) else None
            yield slice(voters[first] if first else 0, end), voters[first : first + size]

    def _fits_better_beyond_skew(self, voter_fits: Mask) -> bool:
        """Whether a larger difference explains more voters. Regular transactions fit many differences."""
        if voter_fits.all():
            return False
        # The two kinds are sampled separately, so that the rarer one is not left out.
        fitting = sample_evenly(self.voters[voter_fits], MAX_VOTERS // 2)
        sample = np.union1d(fitting, sample_evenly(self.voters[~voter_fits], MAX_VOTERS // 2))
        votes = (self._vote(sample, reach_ms) for reach_ms in WIDE_REACHES_MS)
        return any(vote.agreeing * len(sample) > len(fitting) * vote.voting for vote in votes)


def find_bounded(
    markers: Markers, expected: ExpectedMarkers, matches: Longs, is_timely: Mask, limit_ms: int
) -> Mask:
    """Flags the markers of the groups whose timely markers allow no difference beyond a limit, in either direction.

    A bound is only as tight as the commit was fast, and a coordinator waits for its last marker without a limit. For
    example, a commit is prepared at second 0 and complete at second 150, and its marker is stamped 30. The leader may
    then be 30 seconds ahead, or 120 seconds behind.
    """
    ms, rows = markers.ms[is_timely], matches[is_timely]
    is_not_ahead, is_not_behind = is_timely.copy(), is_timely.copy()
    is_not_ahead[is_timely] = ms - expected.prepare_ms[rows] <= limit_ms
    is_not_behind[is_timely] = expected.end_ms[rows] - ms <= limit_ms
    is_bounded: Mask = is_not_ahead & is_not_behind
    if not is_bounded.all():
        for group in group_row_numbers(*markers.get_clocks()):
            is_bounded[group] = is_not_ahead[group].any() and is_not_behind[group].any()
    return is_bounded


def find_absorbed(expected: ExpectedMarkers, matches: Longs, is_own: Mask, limit_ms: int) -> Mask:
    """Flags the markers that are no repeats (`is_own`), and share a transaction that took longer than a limit.

    Under a wrong clock, the markers of many other transactions fall into a slow one, and so seem to fit.
    """
    own = np.flatnonzero(is_own & (matches >= 0))
    rows = matches[own]
    end_ms = expected.end_ms[rows]
    is_slow = (end_ms != OPEN_END) & (end_ms - expected.prepare_ms[rows] > limit_ms)
    is_absorbed = np.zeros_like(is_own)
    is_absorbed[own] = is_slow & (np.bincount(rows)[rows] > 1)
    return is_absorbed


def is_crowded(is_odd: Mask) -> Mask:
    """Flags events where over a third of the neighbourhood is odd. Fewer than three events are never flagged."""
    totals = np.append(0, np.cumsum(is_odd))
    positions = np.arange(len(is_odd))
    starts = np.maximum(positions - _AROUND, 0)
    ends = np.minimum(positions + _AROUND + 1, len(is_odd))
    odd_share = (totals[ends] - totals[starts]) / (ends - starts)
    return np.asarray((odd_share > 1 - _AGREEING) & (ends - starts >= MIN_VOTERS))


def is_set_back(ms: Longs, skew_ms: int) -> Mask:
    """Flags times that lie before an earlier time of the same log by more than the skew."""
    return np.asarray(ms < np.maximum.accumulate(ms) - skew_ms)
