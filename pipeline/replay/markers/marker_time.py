"""Finds the transactions of transaction.version 0 and 1 that hold a marker's time.

Many transactions share one producer epoch and follow each other within milliseconds, and the marker is stamped by
another broker than the coordinator. So the difference between the two clocks is estimated first. A *group* is the
markers with the same pair of clocks: one leader epoch, coordinator partition and coordinator epoch. Every marker votes
for each difference that puts it between Prepare* and Complete* of a transaction with its producer id, epoch and
outcome. A marker then belongs to the transaction whose interval holds it, whatever its outcome.

A partition may have dozens of small groups, so all methods take the markers of many groups at once.
"""

from itertools import product
from typing import NamedTuple

import numpy as np

from pipeline.replay.columns import Longs, Mask, group_row_numbers
from pipeline.replay.combined import number_combinations
from pipeline.replay.markers.intervals import NONE, ExpectedMarkers, Markers

MIN_VOTERS = 3
"""Fewer markers estimate nothing. Then the configured clock skew is the tolerance."""
MAX_VOTERS = 400
"""More markers of one group would not move the result."""
CANDIDATES = 512
"""The number of transactions that one marker may vote for."""
WIDE_CANDIDATES = 8192
"""The same, when clocks may differ by more than the configured skew, or by more than `_NEAR_REACH_MS`."""
_NEAR_REACH_MS = 60_000
_NOT_PRINTED = -1
"""The leader epoch in a deep dump of Kafka 0.11 to 2.1. It may be that of any marker's coordinator."""
_NEIGHBOURS = 4
"""Transactions of one epoch follow each other, so only the last few before a marker can hold it."""
_ROUNDING_MS = 1
"""Times are whole milliseconds: two that are half a millisecond apart differ by 0 or by 1."""
_SPAN_MS = 1 << 41
"""Room for the times of one session in a search key: 69 years."""
_PAIRS_AT_ONCE = 1 << 18
"""Limits the memory for pairs of a voter and a candidate."""


class Vote(NamedTuple):
    """The range of clock differences that most voters of a group agree on, and how many agreed and could vote.

    `likely_ms` is the best difference even if the voters are too few to rely on it, or `NONE` if several are equal.
    """

    low_ms: int
    high_ms: int
    agreeing: int
    voting: int
    likely_ms: int


class TimeIndex:
    """The prepared transactions, at least one, sorted by session (producer id and epoch) and by time of Prepare*.

    Attributes:
        session: For each marker, the number of its session; -1 if no transaction has it.
    """

    def __init__(self, markers: Markers, expected: ExpectedMarkers, skew_ms: int) -> None:
        self.markers = markers
        self.expected = expected
        self.skew_ms = skew_ms
        rows = np.flatnonzero(expected.prepare_ms != NONE)
        prepare_ms = expected.prepare_ms[rows]
        sessions = number_combinations(expected.producer_id[rows], expected.prepare_epoch[rows])
        self.session = sessions.find(markers.producer_id, markers.producer_epoch)
        self._origin_ms = int(prepare_ms.min()) - 10 * skew_ms - 1
        order = np.lexsort((prepare_ms, sessions.number))
        self._rows = rows[order]
        self._keys = self._make_keys(sessions.number, prepare_ms)[order]
        self._starts = np.append(0, np.cumsum(sessions.counts))

    def _make_keys(self, session: Longs, ms: Longs) -> Longs:
        return np.asarray(session * _SPAN_MS + np.clip(ms - self._origin_ms, 0, _SPAN_MS - 1))

    def vote(self, groups: list[Longs], reach_ms: int) -> list[Vote]:
        """Estimates marker clock minus coordinator clock, up to `reach_ms`, from the voters of each group."""
        samples = [sample_evenly(voters, MAX_VOTERS) for voters in groups]
        votes: list[Vote] = []
        # Small groups vote together. The votes of many large ones would take too much memory.
        for numbers in group_row_numbers(np.cumsum(list(map(len, samples))) // (2 * MAX_VOTERS)):
            votes += self._count_votes([samples[number] for number in numbers], reach_ms)
        return votes

    def _count_votes(self, groups: list[Longs], reach_ms: int) -> list[Vote]:
        voters = np.concatenate(groups)
        group_of = np.repeat(np.arange(len(groups)), list(map(len, groups)))
        limit = CANDIDATES if reach_ms <= min(self.skew_ms, _NEAR_REACH_MS) else WIDE_CANDIDATES
        # Each group gets its own stretch of one axis, so that a single sweep counts the votes of all.
        width = 2 * reach_ms + 2
        zeros = np.arange(len(groups)) * width + reach_ms
        # An empty interval for each group makes sure that it appears on the axis.
        begins = [zeros - reach_ms]
        ends = [zeros - reach_ms]
        can_vote = np.zeros(len(voters), np.bool_)
        for part in group_row_numbers(np.arange(len(voters)) * limit // _PAIRS_AT_ONCE):
            voter, low_ms, high_ms, can_vote[part] = self._list_votes(voters[part], reach_ms, limit)
            begins.append(zeros[group_of[part[voter]]] + low_ms)
            ends.append(zeros[group_of[part[voter]]] + high_ms + 1)
        opened = np.sort(np.concatenate(begins))
        closed = np.sort(np.concatenate(ends))
        points = np.union1d(opened, closed)
        totals = opened.searchsorted(points, "right") - closed.searchsorted(points, "right")
        starts = points.searchsorted(zeros - reach_ms)
        most = np.maximum.reduceat(totals, starts)
        best = np.flatnonzero(totals == most[points // width])
        first = best.searchsorted(starts)
        last = np.append(first[1:], len(best)) - 1
        low_ms = points[best[first]] - zeros - _ROUNDING_MS
        high_ms = points.take(best[last] + 1, mode="clip") - 1 - zeros + _ROUNDING_MS
        # Drift and small steps give several winners close together. Regular transactions give them far apart.
        is_one_range = (best[last] - best[first] == last - first) | (
            high_ms - low_ms < self.skew_ms // 4
        )
        is_clear = (most >= MIN_VOTERS) & is_one_range
        columns = (
            np.where(is_clear, low_ms, -reach_ms),
            np.where(is_clear, high_ms, reach_ms),
            most,
            np.bincount(group_of[can_vote], minlength=len(groups)),
            np.where((most > 0) & is_one_range, (low_ms + high_ms) // 2, NONE),
        )
        return list(map(Vote, *(column.tolist() for column in columns)))

    def _list_votes(
        self, voters: Longs, reach_ms: int, limit: int
    ) -> tuple[Longs, Longs, Longs, Mask]:
        """Returns intervals of clock differences as voter, low and high, and for each voter whether it can vote.

        Only transactions that the marker's coordinator epoch prepared and completed show its clock. A marker that has
        none of these, but may belong to another transaction, cannot vote.
        """
        expected = self.expected
        ms = self.markers.ms[voters]
        voter, rows = self._list_candidates(voters, reach_ms, limit)
        coordinator_epoch = self.markers.coordinator_epoch[voters][voter]
        is_possible = expected.outcome[rows] == self.markers.type[voters][voter]
        is_possible &= self._may_send(rows, coordinator_epoch)
        prepared_by = expected.prepare_leader_epoch[rows]
        is_own = is_possible & ((prepared_by == coordinator_epoch) | (prepared_by == _NOT_PRINTED))
        is_own &= expected.complete_leader_epoch[rows] <= coordinator_epoch
        can_vote = np.ones(len(voters), np.bool_)
        can_vote[voter[is_possible]] = False
        can_vote[voter[is_own]] = True
        low_ms = ms[voter] - expected.end_ms[rows]
        high_ms = ms[voter] - expected.prepare_ms[rows]
        is_near = is_own & (high_ms >= -reach_ms) & (low_ms <= reach_ms)
        voter = voter[is_near]
        low_ms = np.maximum(low_ms[is_near], -reach_ms)
        high_ms = np.minimum(high_ms[is_near], reach_ms)
        # A marker has one vote for each difference, so its intervals must not overlap.
        further = np.flatnonzero(voter[1:] == voter[:-1]) + 1
        low_ms[further] = np.maximum(low_ms[further], high_ms[further - 1] + 1)
        is_left = low_ms <= high_ms
        return voter[is_left], low_ms[is_left], high_ms[is_left], can_vote

    def _list_candidates(self, voters: Longs, reach_ms: int, limit: int) -> tuple[Longs, Longs]:
        """Pairs each voter with up to `limit` transactions, newest first. At most half of them follow the marker."""
        session = self.session[voters]
        keys = self._make_keys(session, self.markers.ms[voters])
        ends = np.minimum(
            self._keys.searchsorted(keys + reach_ms, "right"), self._starts[session + 1]
        )
        ends = np.minimum(ends, self._keys.searchsorted(keys, "right") + limit // 2)
        counts = np.minimum(ends - self._starts[session], limit)
        voter = np.repeat(np.arange(len(voters)), counts)
        steps_back = np.arange(len(voter)) - (np.cumsum(counts) - counts)[voter]
        return voter, self._rows[ends[voter] - 1 - steps_back]

    def _may_send(self, rows: Longs, coordinator_epoch: Longs) -> Mask:
        """Whether a coordinator epoch can have sent the markers of these transactions.

        It had read or written their Prepare*, and no earlier epoch had written their Complete*, after which nothing is
        sent again (Kafka: `TransactionStateManager.loadTransactionsForTxnTopicPartition`).
        """
        completed_by = self.expected.complete_leader_epoch[rows]
        is_pending = (
            (completed_by == NONE)
            | (completed_by == _NOT_PRINTED)
            | (completed_by >= coordinator_epoch)
        )
        return np.asarray(
            is_pending & (self.expected.prepare_leader_epoch[rows] <= coordinator_epoch)
        )

    def check_fit(self, markers: Longs, counts: Longs, holders: Longs) -> Mask:
        """Whether each marker is held by a transaction of its outcome, or by several (see `find_holders`)."""
        is_same_outcome = self.expected.outcome[holders] == self.markers.type[markers]
        return np.asarray((counts > 1) | ((counts == 1) & is_same_outcome))

    def find_holders(
        self, markers: Longs, low_ms: Longs, high_ms: Longs, *, any_sender: bool = True
    ) -> tuple[Longs, Longs]:
        """Returns for each marker how many transactions hold it under these clock differences, and one of them.

        The search widens for markers that fit nothing. First the clock skew is allowed on the side that another
        coordinator epoch stamped. Then transactions count whose markers this coordinator epoch cannot have sent.
        """
        expected = self.expected
        counts = np.zeros(len(markers), np.int64)
        holders = np.full(len(markers), -1, np.int64)
        passes = ((0, _NEIGHBOURS), (self.skew_ms, CANDIDATES))
        for is_any, (slack_ms, limit) in product(sorted({False, any_sender}), passes):
            rest = np.flatnonzero(counts == 0)
            if not len(rest):
                break
            session = self.session[markers[rest]]
            ms = self.markers.ms[markers[rest]]
            sender = self.markers.coordinator_epoch[markers[rest]]
            earliest_ms = ms - high_ms[rest]
            latest_ms = ms - low_ms[rest]
            keys = self._make_keys(session, ms) - low_ms[rest] + slack_ms
            ends = np.minimum(self._keys.searchsorted(keys, "right"), self._starts[session + 1])
            available = ends - self._starts[session]
            depth = min(limit, available.max())
            steps_at_once = max(_PAIRS_AT_ONCE // len(rest), 1)
            for first_step in range(0, depth, steps_at_once):
                # These arrays have one row for each step, and one column for each marker.
                steps_back = np.arange(first_step, min(first_step + steps_at_once, depth))[:, None]
                rows = self._rows.take(ends - 1 - steps_back, mode="clip")
                early_ms = (expected.prepare_leader_epoch[rows] != sender) * slack_ms
                late_ms = (expected.complete_leader_epoch[rows] != sender) * slack_ms
                holds = (steps_back < available) & (is_any or self._may_send(rows, sender))
                holds &= expected.prepare_ms[rows] - early_ms <= latest_ms
                holds &= expected.end_ms[rows] + late_ms >= earliest_ms
                counts[rest] += holds.sum(axis=0)
                holders[rest[holds.nonzero()[1]]] = rows[holds]
            # If the possible times reach further back than the search, a single holder need not be the only one.
            older = self._rows.take(ends - 1 - limit, mode="clip")
            may_have_more = (available > limit) & (expected.prepare_ms[older] >= earliest_ms)
            counts[rest[may_have_more & (counts[rest] == 1)]] += 1
        return counts, holders


def sample_evenly(rows: Longs, limit: int) -> Longs:
    """Returns at most `limit` rows at equal distances."""
    if len(rows) <= limit:
        return rows
    return rows[np.linspace(0, len(rows) - 1, limit).astype(np.int64)]
