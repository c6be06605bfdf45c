"""Matches each marker of a data partition to its coordinator transaction.

Under transaction.version 2 the marker's epoch alone names its transaction (KIP-890). Earlier versions are matched by
time (`marker_time`). `MarkerAlignment` has the possible results.

Thirteen passes run in this order. The first two propose matches, and the next five take back what has another
explanation. Then the order of the markers overrules their times, and the whole skew is allowed for what is left. The
next two flag times that are useless, and the last two get only the markers that nothing else explains. In these
examples, T and U are commits of one producer, T is complete at second 10, and the clocks may differ by one second:

    pass                      the marker                                          before   after
    _match_by_epoch           has the epoch of T, which is of version 2           -        T
    _match_by_time            is at 9.9, and no other transaction is near         -        T
    _doubt_early              is one of two for T, where the history begins       T        ambiguous
    _release_overtaken        ends no records, and follows the marker of U        T        -
    _doubt_repeats            is the second for T, and U at 10.5 has none         T        ambiguous
    _release_later_markers    is the second for T, where the copied history ends  T        -
    _release_other_outcomes   is an ABORT at 10.1 that ends no records            T        -
    _match_by_order           is at 15, and T is the only one left for it         -        T, untimed
    _match_within_skew        is at 10.4, unlike its neighbours, and T has none   -        T
    _doubt_times_ahead        is at 70, but the next marker is at 11              -        untimed
    _doubt_unshown_clocks     is at 30, T has none, and no marker shows the clock -        untimed
    _match_other_epochs       is at 9.9, with an epoch that no transaction has    -        T
    _match_repeats            is at 25, follows that of T, and ends no records    -        T

`counting` then checks whether the ambiguous markers suffice for their transactions, and `order` whether the faults
that the times show are proven.

Tests: `tests/replay/test_alignment.py`.
"""

import numpy as np

from pipeline.replay.columns import Longs, Mask, group_row_numbers
from pipeline.replay.combined import number_combinations
from pipeline.replay.markers.clock import (
    COMMIT_ALLOWANCE_MS,
    WIDE_REACHES_MS,
    estimate_clocks,
    find_absorbed,
    find_bounded,
    is_crowded,
)
from pipeline.replay.markers.intervals import (
    NONE,
    OPEN_END,
    Candidates,
    ExpectedMarkers,
    GroupedValues,
    Markers,
    take_or_none,
)
from pipeline.replay.markers.marker_time import MIN_VOTERS, TimeIndex
from pipeline.replay.markers.repeats import find_originals

ABORT = 0
COMMIT = 1
AGREEING_SHARE = 2 / 3
"""A difference between two clocks has to explain more than this share of their markers."""
_MAX_STEP_MS = 1_000
"""A clock may have been stepped by so much after the last marker that shows it, or before the first."""


class Alignment:
    """The matches between markers and the transactions that expect them.

    Args:
        markers: The markers.
        expected: The transactions.
        skew_ms: The largest tolerated difference between two brokers' clocks.
        is_evidence: The coordinator's log covers the marker's time, so it means something if no transaction fits.
        may_precede: The marker's transaction may lie before the coordinator's complete history.
        ends_nothing: No data of the marker's producer are open.
        is_expected: Even if the marker is no evidence, its transaction is probably among the expected ones.
        history_start_offset: Below it, markers and records may have been removed.
        has_one_clock: One broker stamped all times.

    Attributes:
        matches: For each marker, the row of its transaction, or -1.
        is_first: The marker is the first one of its transaction.
        is_named: The marker's epoch names its transaction.
        originals: See `find_originals`.
        is_repeat: The marker only repeats its original, whose match it shares.
        is_ambiguous: Several transactions fit the marker.
        is_untimed: The marker's time is useless, because two clocks differ by more than the skew.
        is_shifted: It is untimed, and only its clock made it look older or newer than the coordinator's log.
        may_be_shifted: It has no match, and a wrong clock would make it the marker that a transaction lacks.
        low_ms: The marker's clock is ahead of the coordinator's by at least this.
        high_ms: It is ahead by at most this.
        names_marker: For each transaction, whether its epoch names its marker.
        first_marker: For each transaction, the row of its first marker, or -1.
        marker_count: For each transaction, the number of its markers.
    """

    def __init__(
        self,
        markers: Markers,
        expected: ExpectedMarkers,
        skew_ms: int,
        *,
        is_evidence: Mask,
        may_precede: Mask,
        ends_nothing: Mask,
        is_expected: Mask | bool = False,
        history_start_offset: int = 0,
        has_one_clock: bool = False,
    ) -> None:
        self.markers = markers
        self.expected = expected
        self.skew_ms = skew_ms
        count = len(markers.offset)
        self.matches = np.full(count, -1, np.int64)
        self.is_ambiguous, self.is_untimed = np.zeros((2, count), np.bool_)
        self.is_named, self.is_repeat = np.zeros((2, count), np.bool_)
        self.is_shifted, self.may_be_shifted = np.zeros((2, count), np.bool_)
        self.originals = find_originals(markers, ends_nothing, history_start_offset)
        self.low_ms = np.full(count, -skew_ms)
        self.high_ms = np.full(count, skew_ms)
        self._is_prepared = expected.prepare_ms != NONE
        self._is_version_2 = expected.transaction_version == 2
        self.names_marker = self._find_naming_transactions()
        may_be_repeat = (is_evidence | is_expected) & (self.originals >= 0)
        if count and len(expected.producer_id):
            self._match_by_epoch()
            self._match_by_time(is_evidence | is_expected)
            self._proposals = self.matches.copy()
            self._doubt_early(may_precede)
            self._release_overtaken(may_be_repeat)
            self._doubt_repeats(may_be_repeat)
            self._release_later_markers(~is_evidence & ~may_precede & ~ends_nothing)
            self._release_other_outcomes(is_evidence, ends_nothing)
            self._match_by_order(is_evidence | is_expected, has_one_clock=has_one_clock)
            self._match_within_skew()
            self._doubt_times_ahead()
            if not has_one_clock:
                self._doubt_unshown_clocks(is_evidence, markers.offset >= history_start_offset)
            self._match_other_epochs(self.find_unexplained(is_evidence))
        self._match_repeats(np.flatnonzero(may_be_repeat & (self.matches < 0) & ~self.is_untimed))
        self.may_be_shifted &= (self.matches < 0) & ~self.is_repeat
        self.is_named &= self.matches >= 0
        self.first_marker, self.marker_count = self._count_markers()
        self.is_first = np.zeros(count, np.bool_)
        self.is_first[self.first_marker[self.first_marker >= 0]] = True

    def find_unexplained(self, among: Mask) -> Longs:
        """Returns the markers that match no transaction, and that no ambiguity, clock or repeat explains."""
        is_explained = self.is_ambiguous | self.is_untimed | self.is_repeat
        return np.flatnonzero(among & (self.matches < 0) & ~is_explained)

    def find_regular(self) -> Mask:
        """Flags the first marker of each transaction, if it has the epoch and the outcome of the decision."""
        first_marker, _ = self._count_markers()
        rows = np.flatnonzero(first_marker >= 0)
        marker_keys = np.array(self.markers.get_keys(first_marker[rows]))
        is_equal = marker_keys == np.array(self.expected.get_keys(rows))
        is_regular = np.zeros(len(self.matches), np.bool_)
        is_regular[first_marker[rows]] = is_equal.all(axis=0)
        return is_regular

    def find_timely(self) -> Mask:
        """Flags the markers that allow two clocks to agree: they lie within their completed transaction and the skew.

        A match by time counts only if its transaction has no other marker, because that one could be the real one.
        """
        markers, expected = self.markers, self.expected
        matched, rows = self._list_matches()
        ms = markers.ms[matched]
        is_within = (expected.prepare_ms[rows] - self.skew_ms <= ms) & (
            ms <= expected.end_ms[rows] + self.skew_ms
        )
        is_within &= (expected.end_ms[rows] != OPEN_END) & (
            expected.outcome[rows] == markers.type[matched]
        )
        prepared_by = expected.prepare_leader_epoch[rows]
        is_within &= (prepared_by == markers.coordinator_epoch[matched]) | (prepared_by < 0)
        is_own = self.originals[matched] < 0
        own_counts = np.bincount(rows[is_own], minlength=len(expected.end_ms))
        is_timely = np.zeros(len(markers.offset), np.bool_)
        is_timely[matched] = is_within & (self.is_named[matched] | (own_counts[rows] == is_own))
        return is_timely

    def pair(self, marker_rows: Longs, expected_rows: Longs) -> Candidates:
        """Prepares a comparison of some markers with some transactions."""
        return Candidates(self.markers, marker_rows, self.expected, expected_rows, self.skew_ms)

    def has_rival(self, expected_rows: Longs) -> Mask:
        """Whether an unmatched marker fits each transaction. It may be the right one, instead of a late one."""
        return self.pair(np.flatnonzero(self.matches < 0), expected_rows).has_marker()

    def _list_matches(self) -> tuple[Longs, Longs]:
        matched = np.flatnonzero(self.matches >= 0)
        return matched, self.matches[matched]

    def _count_markers(self) -> tuple[Longs, Longs]:
        matched, rows = self._list_matches()
        first_marker = np.full(len(self._is_prepared), -1, np.int64)
        first_marker[rows[::-1]] = matched[::-1]
        return first_marker, np.bincount(rows, minlength=len(first_marker))

    def _doubt(self, marker_rows: Longs) -> None:
        self.matches[marker_rows] = -1
        self.is_ambiguous[marker_rows] = True

    def _find_naming_transactions(self) -> Mask:
        """Flags the transactions of version 2 whose producer id and epoch are unique.

        Transactions share an epoch at 32767, and when the feature is taken back to version 0 or 1.
        """
        names_marker: Mask = self._is_prepared & self._is_version_2
        if names_marker.any():
            rows = np.flatnonzero(self._is_prepared)
            sessions = number_combinations(*self.expected.get_keys(rows)[:2])
            names_marker[rows] &= sessions.counts[sessions.number] == 1
        return names_marker

    def _match_by_epoch(self) -> None:
        """Matches the transactions whose epoch names their marker."""
        if len(rows := np.flatnonzero(self.names_marker)):
            sessions = number_combinations(*self.expected.get_keys(rows)[:2])
            session = sessions.find(self.markers.producer_id, self.markers.producer_epoch)
            self.is_named = session >= 0
            self.matches[self.is_named] = rows[sessions.first[session[self.is_named]]]

    def _match_by_time(self, is_voter: Mask) -> None:
        """Matches each remaining marker to the only transaction whose interval holds it.

        Only markers whose transaction must be in the coordinator's log vote. Others would vote for a neighbour's.
        """
        markers = self.markers
        rest = np.flatnonzero((self.matches < 0) & (markers.ms != NONE))
        if not len(rest) or not self._is_prepared.any():
            return
        index = TimeIndex(markers, self.expected, self.skew_ms)
        rest = rest[index.session[rest] >= 0]
        keys = markers.get_clocks()
        groups = [rest[group] for group in group_row_numbers(*(key[rest] for key in keys))]
        if not groups:
            return
        rest = np.concatenate(groups)
        clock, counts, holders = estimate_clocks(index, groups, is_voter, self.originals >= 0)
        counts[clock.is_unknown] = 0
        holders[counts != 1] = -1
        self.low_ms[rest] = clock.low_ms
        self.high_ms[rest] = clock.high_ms
        self.is_ambiguous[rest] = counts > 1
        self.is_untimed[rest] = clock.is_unknown
        self.matches[rest] = holders

    def _match_by_order(self, is_checked: Mask, *, has_one_clock: bool) -> None:
        """Replaces the matches of a producer whose markers and decisions correspond one to one, whatever the times say.

        Markers that may be repeats are left out, or they could hide a lost one.
        """
        markers, expected = self.markers, self.expected
        is_regular = self.find_regular()
        is_own = is_regular | (is_checked & (self.originals < 0) & (markers.ms != NONE))
        is_own &= ~self.is_named
        is_loose = is_own & ~is_regular & ~self.is_ambiguous
        if not is_loose.any():
            return
        is_own &= is_regular | ~self.find_stale_aborts(is_loose)
        producer_ids = markers.producer_id[is_loose]
        decided = np.flatnonzero(
            np.isin(expected.producer_id, producer_ids) & self._is_prepared & ~self.names_marker
        )
        decided = decided[np.argsort(expected.prepare_offset[decided], kind="stable")]
        involved = np.flatnonzero(
            np.isin(markers.producer_id, expected.producer_id[decided]) & ~self.is_named
        )
        for marker_group, row_group in zip(
            group_row_numbers(markers.producer_id[involved]),
            group_row_numbers(expected.producer_id[decided]),
            strict=True,
        ):
            of_producer = involved[marker_group]
            own = of_producer[is_own[of_producer]]
            rows = self._select_opposite(own, is_regular[own], decided[row_group])
            is_none_left = np.isin(self.matches[own[is_regular[own]]], rows).all()
            if not (
                is_none_left and np.array_equal(markers.get_keys(own), expected.get_keys(rows))
            ):
                continue
            moved = own[self.matches[own] != rows]
            self.low_ms[moved], self.high_ms[moved] = -self.skew_ms, self.skew_ms
            self.matches[of_producer] = -1
            self.is_ambiguous[own] = self.is_untimed[of_producer] = False
            self.matches[own] = rows
            is_early = markers.ms[own] < expected.prepare_ms[rows] - self.skew_ms
            is_late = markers.ms[own] > expected.end_ms[rows] + self.skew_ms
            # A single marker may really be late. An operator who replaces a lost ABORT always is.
            is_clock_shown = has_one_clock or is_regular[own].sum() >= MIN_VOTERS
            may_be_late = (markers.type[own] == ABORT) | is_clock_shown
            is_late &= ~may_be_late | is_crowded(is_early | is_late)
            self.is_untimed[own] = is_early | is_late

    def _select_opposite(self, own: Longs, is_regular: Mask, rows: Longs) -> Longs:
        """Returns the decisions that stand opposite a producer's markers: all, or those between its matches by time.

        The outermost matches do not count, because a clock may have been stepped just beside them.
        """
        if len(own) == len(rows):
            return rows
        offsets = self.expected.prepare_offset
        starts = offsets[rows].searchsorted(offsets[self.matches[own[is_regular]]])
        starts -= np.flatnonzero(is_regular)
        margin = min(MIN_VOTERS - 1, (len(starts) - 1) // 2)
        if not len(starts) or not 0 <= starts[margin] == starts[-1 - margin]:
            return rows[:0]
        return rows[starts[margin] : starts[margin] + len(own)]

    def _match_within_skew(self) -> None:
        """Matches a marker that misses the estimated clock to a transaction within the skew that has no marker.

        The clock may have drifted, or have been stepped. That transaction must follow those of the earlier markers.
        """
        rest = self.find_unexplained((self._proposals < 0) & (self.originals < 0))
        if not len(rest):
            return
        counts, row_sums = self.pair(rest, self._list_unmarked()).count_transactions()
        rows = np.where(counts == 1, row_sums, -1)
        offsets = take_or_none(self.expected.prepare_offset, rows)
        is_next = offsets > self._find_reached_offsets()[rest]
        self.matches[rest[is_next]] = rows[is_next]
        self.is_ambiguous[rest[counts > 1]] = True
        widened = rest[is_next | (counts > 1)]
        self.low_ms[widened], self.high_ms[widened] = -self.skew_ms, self.skew_ms

    def _doubt_early(self, may_precede: Mask) -> None:
        """Doubts a transaction's several markers if the first may belong to one before the coordinator's history."""
        first_marker, counts = self._count_markers()
        matched, rows = self._list_matches()
        is_early = (counts > 1) & ~self._is_version_2 & may_precede[first_marker]
        self._doubt(matched[is_early[rows]])

    def _release_overtaken(self, may_be_repeat: Mask) -> None:
        """Undoes the match of a possible repeat if an earlier marker of its producer has a later transaction."""
        if (suspects := np.flatnonzero(may_be_repeat & ~self.is_named)).size:
            offsets = take_or_none(self.expected.prepare_offset, self.matches)
            self.matches[suspects[(offsets < self._find_reached_offsets())[suspects]]] = -1

    def _find_reached_offsets(self) -> Longs:
        """Returns for each marker the newest Prepare* that it or an earlier marker of its producer matches."""
        offsets = take_or_none(self.expected.prepare_offset, self.matches)
        for group in group_row_numbers(self.markers.producer_id):
            offsets[group] = np.maximum.accumulate(offsets[group])
        return offsets

    def _doubt_repeats(self, may_be_repeat: Mask) -> None:
        """Doubts a second marker, or one of the other outcome, if it fits a transaction that has none.

        A clock may have been stepped in between, or too few markers show the clock.
        """
        first_marker, counts = self._count_markers()
        matched, rows = self._list_matches()
        outcome = self.expected.outcome[rows]
        is_other_outcome = (outcome != self.markers.type[matched]) & (outcome != NONE)
        is_suspect = (first_marker[rows] != matched) | is_other_outcome
        suspects = matched[is_suspect & (self.markers.ms[matched] != NONE)]
        lacks_marker = (counts == 0) & self._is_prepared & ~self._is_version_2
        if len(suspects) and lacks_marker.any():
            # `_match_repeats` decides about a further marker that ends nothing.
            is_empty = may_be_repeat[suspects] & (first_marker[self.matches[suspects]] != suspects)
            self.matches[suspects[is_empty]] = -1
            suspects = suspects[~is_empty]
            fits_other = self.pair(suspects, np.flatnonzero(lacks_marker)).has_transaction()
            self._doubt(suspects[fits_other])

    def _release_later_markers(self, may_be_later: Mask) -> None:
        """Undoes matches with a producer's last decision in the copy if an earlier marker is, or may be, its own.

        A marker that ends records and is newer than the copied coordinator log may belong to a later transaction. The
        last one holds such markers for the length of the skew, and for ever if the copy ends before its Complete*.
        """
        matched, rows = self._list_matches()
        is_open_to_doubt = may_be_later[matched] & ~self._is_version_2[rows]
        matched = matched[is_open_to_doubt]
        rows = rows[is_open_to_doubt]
        if not len(matched):
            return
        producer_ids = self.expected.producer_id
        prepared = np.flatnonzero(self._is_prepared)
        prepared = prepared[np.argsort(self.expected.prepare_offset[prepared])][::-1]
        last_rows = prepared[np.unique(producer_ids[prepared], return_index=True)[1]]
        has_earlier = self._count_markers()[0][rows] != matched
        has_earlier |= self.pair(np.flatnonzero(self.is_ambiguous), rows).has_marker()
        self.matches[matched[has_earlier & np.isin(rows, last_rows)]] = -1

    def _doubt_times_ahead(self) -> None:
        """Flags markers that are stamped later than a marker after them: a clock was ahead and was set back."""
        ms = self.markers.ms
        earliest_after = np.minimum.accumulate(np.where(ms == NONE, OPEN_END, ms)[::-1])[::-1]
        self.is_untimed |= ms - self.skew_ms > earliest_after

    def _release_other_outcomes(self, is_evidence: Mask, ends_nothing: Mask) -> None:
        """Undoes matches with the opposite outcome that have another explanation.

        The marker's own transaction may lie outside the copied log. Or it is an operator's ABORT
        (`TransactionsCommand`) that does not contradict the commit: it ends no data, or under version 2 it follows
        the transaction's marker. It then has the epoch of the data, which names the transaction before. Or it is a
        repeat that came just when a transaction with a marker of its own ended.
        """
        first_marker, _ = self._count_markers()
        matched, rows = self._list_matches()
        marker_type = self.markers.type[matched]
        outcome = self.expected.outcome[rows]
        is_version_2 = self._is_version_2[rows]
        own_counts = np.bincount(rows[marker_type == outcome], minlength=len(first_marker))
        is_repeat = (
            (self.originals[matched] >= 0) & (marker_type != outcome) & (own_counts[rows] > 0)
        )
        may_be_outside = (marker_type != outcome) & ~is_evidence[matched] & ~is_version_2
        is_manual = (marker_type == ABORT) & (outcome == COMMIT)
        is_manual &= ends_nothing[matched] | (is_version_2 & (first_marker[rows] != matched))
        # After a timeout, an older client goes on with the epoch of the abort, which has the cluster's version.
        may_be_resumed = is_version_2 & (outcome == ABORT) & (first_marker[rows] != matched)
        may_be_resumed &= ~is_evidence[matched] & ((marker_type == COMMIT) | ~ends_nothing[matched])
        self.matches[matched[may_be_outside | is_manual | may_be_resumed | is_repeat]] = -1

    def _doubt_unshown_clocks(self, is_evidence: Mask, is_in_history: Mask) -> None:
        """Flags the markers of two brokers whose clocks too few matches show, if a difference would explain them.

        Otherwise a wrong clock would leave markers without a transaction, and transactions without a marker.
        """
        markers = self.markers
        if not len(unmarked := self._list_unmarked()):
            return
        has_candidate = self.pair(np.flatnonzero(self.is_ambiguous), unmarked).has_marker()
        unmarked = unmarked[~has_candidate & (self.expected.end_ms[unmarked] != OPEN_END)]
        if not len(unmarked):
            return
        is_timely = self.find_timely()
        is_by_time = is_in_history & ~(self.is_named & (self.matches >= 0)) & (markers.ms != NONE)
        lacking = number_combinations(*self.expected.get_keys(unmarked))
        is_wanted = lacking.find(*markers.get_keys(np.arange(len(is_timely)))) >= 0
        is_wanted &= is_by_time & ~is_timely & ~self.is_ambiguous
        if not is_wanted.any():
            return
        is_wanted &= ~self.find_stale_aborts(is_wanted)
        is_wanted &= is_evidence | self._fits_in_order(unmarked, is_timely)
        limit_ms = self.skew_ms + COMMIT_ALLOWANCE_MS
        is_timely &= find_bounded(markers, self.expected, self.matches, is_timely, limit_ms)
        is_absorbed = find_absorbed(self.expected, self._proposals, self.originals < 0, limit_ms)
        index = TimeIndex(markers, self.expected, self.skew_ms)
        for group in group_row_numbers(*markers.get_clocks()):
            timely_count = int(is_timely[group].sum())
            is_shown = timely_count >= MIN_VOTERS and not is_absorbed[group].any()
            if is_shown or not is_wanted[group].any():
                continue
            group = group[is_by_time[group] & (index.session[group] >= 0)]
            (vote,) = index.vote([group[self.originals[group] < 0]], WIDE_REACHES_MS[-1])
            is_explained = vote.agreeing > max(timely_count, AGREEING_SHARE * vote.voting)
            is_explained &= abs(vote.likely_ms) > self.skew_ms
            if timely_count and not is_explained:
                continue
            if is_explained and vote.agreeing >= MIN_VOTERS and vote.likely_ms != NONE:
                self.is_shifted[group] = True
            else:
                # So few markers may really be older or newer than the coordinator's log.
                self.may_be_shifted[group] = is_wanted[group]
                group = group[is_evidence[group]]
            if is_wanted[group].any():
                self.matches[group] = -1
                self.is_untimed[group] = True

    def _fits_in_order(self, unmarked: Longs, is_timely: Mask) -> Mask:
        """Flags the markers that can belong to an unmarked transaction by the order of the two logs.

        That transaction has to lie between those of the producer's nearest markers whose clocks are shown to agree.
        """
        markers, expected = self.markers, self.expected
        is_firm = is_timely & (self.originals < 0)
        for group in group_row_numbers(*markers.get_clocks()):
            is_firm[group] &= is_firm[group].sum() >= MIN_VOTERS
        offsets = take_or_none(expected.prepare_offset, self.matches)
        before = np.where(is_firm, offsets, -1)
        after = np.where(is_firm, offsets, OPEN_END)
        for group in group_row_numbers(markers.producer_id):
            before[group] = np.maximum.accumulate(before[group])
            after[group[::-1]] = np.minimum.accumulate(after[group[::-1]])
        by_order = GroupedValues(expected.get_keys(unmarked), expected.prepare_offset[unmarked])
        keys = markers.get_keys(np.arange(len(offsets)))
        return by_order.find(keys, before, "right") < by_order.find(keys, after, "left")

    def find_stale_aborts(self, among: Mask) -> Mask:
        """Flags the ABORTs with a lower coordinator epoch than an earlier marker of their producer.

        No clock makes such a marker that of a later transaction. An operator's tool writes it if the leader has
        forgotten the producer's coordinator epoch (Kafka: `TransactionsCommand`).
        """
        markers = self.markers
        involved = np.flatnonzero(np.isin(markers.producer_id, markers.producer_id[among]))
        involved = involved[markers.coordinator_epoch[involved] != NONE]
        is_stale = np.zeros_like(among)
        for group in group_row_numbers(markers.producer_id[involved]):
            epochs = markers.coordinator_epoch[involved[group]]
            is_stale[involved[group]] = epochs < np.maximum.accumulate(epochs)
        return np.asarray(is_stale & (markers.type == ABORT))

    def _list_unmarked(self) -> Longs:
        """Returns the decided transactions of version 0 and 1 that have no marker of their outcome."""
        matched, rows = self._list_matches()
        is_unmarked = self._is_prepared & ~self._is_version_2
        is_unmarked[rows[self.expected.outcome[rows] == self.markers.type[matched]]] = False
        return np.flatnonzero(is_unmarked)

    def _match_other_epochs(self, rest: Longs) -> None:
        """Matches a marker to the only free transaction of its producer that holds it but has another epoch."""
        if not len(rest):
            return
        free = np.flatnonzero(self._is_prepared & (self._count_markers()[1] == 0))
        candidates = self.pair(rest, free)._replace(skew_ms=0)
        counts, row_sums = np.subtract(
            candidates.count_transactions(any_epoch=True), candidates.count_transactions()
        )
        self.matches[rest[counts == 1]] = row_sums[counts == 1]

    def _match_repeats(self, rest: Longs) -> None:
        """Takes markers that have an original for repeats, unless they may be the first marker of a transaction."""
        if not len(rest):
            return
        if len(unmarked := self._list_unmarked()):
            is_near, is_late = self._compare_with_unmarked(rest, unmarked)
            self._doubt(rest[is_near])
            rest = rest[~is_near & ~is_late]
        self.is_repeat[rest] = True
        self.is_ambiguous[rest] = False
        for marker in rest.tolist():  # The original may be a repeat too.
            self.matches[marker] = self.matches[self.originals[marker]]

    def _is_enclosed(self) -> Mask:
        """Flags the markers before and after which a timely one shows the same two clocks."""
        is_timely = self.find_timely()
        is_enclosed = np.zeros_like(is_timely)
        for group in group_row_numbers(*self.markers.get_clocks()):
            counts = np.cumsum(is_timely[group])
            is_enclosed[group] = (counts > 0) & (counts < counts[-1])
        return is_enclosed

    def _compare_with_unmarked(self, rest: Longs, unmarked: Longs) -> tuple[Mask, Mask]:
        """Returns whether each marker fits an unmarked transaction in time, and whether it may be late for one.

        That transaction must follow those of the producer's earlier markers. Otherwise a repeat would hide a loss.
        """
        markers, expected = self.markers, self.expected
        offsets = self._find_reached_offsets()
        by_order = GroupedValues(expected.get_keys(unmarked), expected.prepare_offset[unmarked])
        keys = markers.get_keys(rest)
        following = by_order.find(keys, offsets[rest], "right")
        has_following = following < by_order.find(keys, np.full(len(rest), OPEN_END), "right")
        rows = unmarked[by_order.order.take(following, mode="clip")]
        step_ms = np.where(self._is_enclosed()[rest], 0, min(self.skew_ms, _MAX_STEP_MS))
        earliest_ms = markers.ms[rest] - self.high_ms[rest] - step_ms
        latest_ms = markers.ms[rest] - self.low_ms[rest] + step_ms
        is_decided = has_following & (expected.prepare_ms[rows] <= latest_ms)
        is_near = (earliest_ms <= expected.end_ms[rows]) | self.pair(
            np.flatnonzero(self.is_ambiguous), rows
        ).has_marker()
        return is_decided & is_near, is_decided & ~is_near
