"""Estimates how far the clock of a data partition's leader is ahead of the coordinator's.

Clocks drift, and NTP steps them, so no single number holds for the whole life of a leader. The number that most markers
of a group vote for (`marker_time`) holds only where the markers around agree. Elsewhere it is estimated again, stretch
by stretch, and once more after a step inside a stretch. Where that fails too, only the configured clock skew is known,
or not even that. A marker is a misfit only if no single difference explains it and its neighbours. Markers newer than
the copied coordinator log are never reported, so they may belong to any transaction within the skew.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view

from pipeline.replay.columns import Longs, Mask, group_row_numbers
from pipeline.replay.markers.intervals import OPEN_END, Candidates, ExpectedMarkers, Markers
from pipeline.replay.markers.marker_time import (
    MAX_VOTERS,
    MIN_VOTERS,
    TimeIndex,
    Vote,
    sample_evenly,
)

_AROUND = 4
"""The number of markers on each side of a marker that have to confirm its clock."""
_BESIDE_STEP = 3
"""So many markers on each side of a step may have had either clock."""
_AGREEING = 2 / 3
"""If fewer of the markers around fit, a misfit is put down to the clocks."""
_SHARED = 0.8
"""The share of the voters near a step that must agree on a clock difference before it replaces their stretch's."""
_MAX_STRETCHES = 64
_STRETCH_VOTERS = 32
_MAX_DRIFT = 5e-4
"""NTP corrects a clock no faster than this, and quartz is ten times as good."""
WIDE_REACHES_MS = (60_000, 93_600_000)
"""Where markers misfit, clocks may differ by a minute, or by up to 26 hours if they show two time zones."""
MAX_MISFITS = 2000
"""So many misfits of a group are examined one by one. Further ones get the configured skew."""
COMMIT_ALLOWANCE_MS = 1_000
"""Even a fast commit takes some time, so the range of two clocks that agree may exceed the skew by this much."""


class Clock(NamedTuple):
    """The marker's clock minus the coordinator's, for each marker.

    Attributes:
        low_ms: The least difference.
        high_ms: The greatest difference.
        is_unknown: Too few markers around fit any transaction within the configured skew.
        is_misfit: The marker voted and fits no transaction, although those around it do.
    """

    low_ms: Longs
    high_ms: Longs
    is_unknown: Mask
    is_misfit: Mask


def estimate_clocks(
    index: TimeIndex, groups: list[Longs], is_voter: Mask, may_be_repeat: Mask
) -> Clock:
    """Returns the clocks of the markers of some groups, one group after the other.

    A marker that may be a repeat can come at any time. If it fits no transaction, that says nothing about a clock.
    """
    sizes = list(map(len, groups))
    markers = np.concatenate(groups)
    voters = [group[is_voter[group]] for group in groups]
    votes = index.vote(voters, index.skew_ms)
    low_ms = np.repeat([vote.low_ms for vote in votes], sizes)
    high_ms = np.repeat([vote.high_ms for vote in votes], sizes)
    fits = index.check_fit(markers, low_ms, high_ms)
    is_dated = fits | ~may_be_repeat[markers]
    clock = Clock(low_ms, high_ms, np.zeros_like(fits), is_voter[markers] & is_dated & ~fits)
    for size, end in zip(sizes, np.cumsum(sizes), strict=True):
        part = end - size + np.flatnonzero(is_dated[end - size : end])
        dated_voters = np.flatnonzero(is_voter[markers[part]])
        if len(dated_voters) >= MIN_VOTERS and not fits[part].all():
            refined = Clock._make(column[part] for column in clock)
            _Refinement(index, markers[part], dated_voters, refined).refine(fits[part])
            for column, values in zip(clock, refined, strict=True):
                column[part] = values
            _copy_bounds(clock, part, np.setdiff1d(np.arange(end - size, end), part))
    return clock


def _copy_bounds(clock: Clock, sources: Longs, targets: Longs) -> None:
    """Gives each target the differences that the sources before and after it allow."""
    positions = sources.searchsorted(targets)
    around = sources.take([positions - 1, positions], mode="clip")
    clock.low_ms[targets] = clock.low_ms[around].min(axis=0)
    clock.high_ms[targets] = clock.high_ms[around].max(axis=0)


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
        low_ms, high_ms, is_unknown, is_misfit = self.clock
        is_doubtful = self._find_doubtful(fits)
        is_vague = np.zeros_like(fits)
        for stretch, stretch_voters in self._split_into_stretches():
            if is_doubtful[stretch].any():
                vote = self._vote(stretch_voters, skew_ms)
                low_ms[stretch] = vote.low_ms
                high_ms[stretch] = vote.high_ms
                is_vague[stretch] = (vote.low_ms, vote.high_ms) == (-skew_ms, skew_ms)
        fits = self._follow_steps(is_vague)
        is_doubtful = self._find_doubtful(fits) | is_vague
        low_ms[is_doubtful] = -skew_ms
        high_ms[is_doubtful] = skew_ms
        if is_doubtful.any():
            is_beyond_skew = is_doubtful & self._find_doubtful(self._check_fit())
            for stretch, _ in self._split_into_stretches():
                is_unknown[stretch] = is_beyond_skew[stretch].any()
            is_unknown |= is_doubtful & self._fits_by_chance(voters[is_doubtful[voters]])
        is_unknown |= self._fits_better_beyond_skew(fits[voters])
        is_misfit[voters] = ~fits[voters] & ~is_doubtful[voters]
        voted_ms = np.stack((low_ms, high_ms))
        self._widen_misfits(voters[fits[voters]])
        self._allow_either_clock(voted_ms)
        is_unexplained = ~self._check_fit()
        is_unexplained[voters] = False
        low_ms[is_unexplained] = -skew_ms
        high_ms[is_unexplained] = skew_ms

    def _follow_steps(self, is_vague: Mask) -> Mask:
        """Estimates the clock difference again where several markers close together fit no transaction.

        That happens if a clock was stepped inside a stretch. These markers first vote alone. If that decides nothing,
        they vote with the voters after them, and then with those before them. Returns which markers fit afterwards.
        """
        fits = self._check_fit()
        skew_ms = self.times.skew_ms
        is_odd = (self._find_doubtful(fits) & ~fits & ~is_vague)[self.voters]
        odd = np.flatnonzero(is_odd)
        rows = np.split(odd, np.flatnonzero(np.diff(odd) > _AROUND) + 1) if len(odd) else []
        for first, last in ((row[0], row[-1]) for row in rows[: 2 * _MAX_STRETCHES]):
            for before, after in ((0, 0), (0, 2 * _AROUND), (2 * _AROUND, 0)):
                vote = self._vote(self.voters[max(first - before, 0) : last + after + 1], skew_ms)
                is_shared = vote.agreeing >= max(2 * _AROUND, _SHARED * vote.voting)
                if is_shared and vote.high_ms - vote.low_ms < skew_ms:
                    part = slice(self.voters[first], self.voters[last] + 1)
                    self.clock.low_ms[part] = vote.low_ms
                    self.clock.high_ms[part] = vote.high_ms
                    break
        return self._check_fit() if rows else fits

    def _allow_either_clock(self, voted_ms: Longs) -> None:
        """Widens the bounds of each marker to those that were voted for its neighbours (two rows: low and high).

        Nothing shows exactly between which two markers a clock was stepped. Under the wrong one of the two
        differences, a marker may fit the transaction next to its own by chance, and its own would seem to have none.
        A misfit at such a place may show a further step, so only the skew limits it.
        """
        low_ms, high_ms, _, is_misfit = self.clock
        padded = np.pad(voted_ms, ((0, 0), (_BESIDE_STEP, _BESIDE_STEP)), mode="edge")
        lows_ms, highs_ms = sliding_window_view(padded, 2 * _BESIDE_STEP + 1, axis=1)
        np.minimum(low_ms, lows_ms.min(axis=1), out=low_ms)
        np.maximum(high_ms, highs_ms.max(axis=1), out=high_ms)
        misfits = np.flatnonzero(is_misfit)
        at_steps = misfits[lows_ms[misfits].max(axis=1) > highs_ms[misfits].min(axis=1)]
        low_ms[at_steps] = -self.times.skew_ms
        high_ms[at_steps] = self.times.skew_ms

    def _vote(self, voters: Longs, reach_ms: int) -> Vote:
        return self.times.vote([self.markers[voters]], reach_ms)[0]

    def _check_fit(self, shift_ms: int = 0) -> Mask:
        return self.times.check_fit(
            self.markers, self.clock.low_ms + shift_ms, self.clock.high_ms + shift_ms
        )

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

    def _fits_by_chance(self, voters: Longs) -> bool:
        """Whether transactions are so dense that one would hold a marker at any clock difference."""
        fits = [self._check_fit(factor * self.times.skew_ms)[voters] for factor in (-5, -3, 3, 5)]
        return bool(np.sum(fits) > (1 - _AGREEING) * len(fits) * len(voters))

    def _fits_better_beyond_skew(self, voter_fits: Mask) -> bool:
        """Whether a larger difference explains more voters. Regular transactions fit many differences."""
        if voter_fits.all():
            return False
        # The two kinds are sampled separately, so that the rarer one is not left out.
        fitting = sample_evenly(self.voters[voter_fits], MAX_VOTERS // 2)
        sample = np.union1d(fitting, sample_evenly(self.voters[~voter_fits], MAX_VOTERS // 2))
        votes = (self._vote(sample, reach_ms) for reach_ms in WIDE_REACHES_MS)
        return any(vote.agreeing * len(sample) > len(fitting) * vote.voting for vote in votes)

    def _widen_misfits(self, fitting: Longs) -> None:
        """Gives the misfits the widest bounds that explain them.

        Near an end of the group, few markers could confirm that a clock was stepped. There a misfit is reported only
        if no transaction within the skew lacks a marker.
        """
        skew_ms = self.times.skew_ms
        misfits = np.flatnonzero(self.clock.is_misfit)
        fitting_before = np.searchsorted(fitting, misfits)
        may_be_step = np.minimum(fitting_before, len(fitting) - fitting_before) < MIN_VOTERS
        if may_be_step.any():
            may_be_step[may_be_step] = self._may_end_unmarked(self.markers[misfits[may_be_step]])
        for number, misfit in enumerate(misfits.tolist()):
            bounds = (-skew_ms, skew_ms)
            if number < MAX_MISFITS and not may_be_step[number]:
                bounds = self._find_shared_bounds(misfit) or self._allow_drift(misfit, fitting)
            self.clock.low_ms[misfit], self.clock.high_ms[misfit] = bounds

    def _may_end_unmarked(self, markers: Longs) -> Mask:
        """Whether each marker may end a transaction that has no marker with a clock known better than the skew."""
        times = self.times
        (low_ms, high_ms, _, _) = self.clock
        counts, holders = times.find_holders(self.markers, low_ms, high_ms)
        marked = holders[(counts == 1) & (high_ms - low_ms < 2 * times.skew_ms)]
        rows = np.concatenate(list(map(times.get_transactions, np.unique(times.session[markers]))))
        unmarked = rows[~np.isin(rows, marked)]
        return Candidates(
            times.markers, markers, times.expected, unmarked, times.skew_ms
        ).has_transaction()

    def _find_shared_bounds(self, misfit: int) -> tuple[int, int] | None:
        """Looks for one difference that explains a misfit and the voters around it, before it or after it."""
        position = int(np.searchsorted(self.voters, misfit))
        for before, after in ((_AROUND, _AROUND), (2 * _AROUND, 0), (0, 2 * _AROUND)):
            around = self.voters[max(position - before, 0) : position + after + 1]
            vote = self._vote(around, self.times.skew_ms)
            if vote.agreeing == vote.voting and len(around) >= MIN_VOTERS:
                return vote.low_ms, vote.high_ms
        return None

    def _allow_drift(self, misfit: int, fitting: Longs) -> tuple[int, int]:
        """Widens a misfit's bounds by what the clocks may have drifted between it and the nearest voters that fit."""
        ms = self.times.markers.ms
        skew_ms = self.times.skew_ms
        position = int(np.searchsorted(fitting, misfit))
        around = self.markers[fitting[max(position - MIN_VOTERS, 0) : position + MIN_VOTERS]]
        distances_ms = np.sort(np.abs(ms[around] - ms[self.markers[misfit]]))[:MIN_VOTERS]
        drift_ms = int(distances_ms.max(initial=0) * _MAX_DRIFT)
        return (
            max(self.clock.low_ms[misfit] - drift_ms, -skew_ms),
            min(self.clock.high_ms[misfit] + drift_ms, skew_ms),
        )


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
