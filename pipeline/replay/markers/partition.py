"""One data partition as arrays: its markers matched to transactions, and the status of each expected marker.

`silver/producers/partition_rows.py` makes a `PartitionHistory`, which takes three steps:

1. `_read_times` dates the first batch of each partition transaction by the markers around it.
2. `_match_markers` finds the transaction of each marker (`alignment.py`), and what the others prove (`evidence.py`).
3. `_judge_unmarked` gives each transaction without a marker a status, such as `missing` (`expected_markers.py`).

The rules of this package take single transactions as plain values. This module finds the few that a rule needs.
It does not decide whether open records hang. That is the next step, in `txn_judgement.py`.

Tests: `tests/detect/test_clocks.py`, `tests/detect/test_lost_marker_copies.py`, `tests/replay/test_linear_time.py`.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from functools import cached_property
from typing import NamedTuple

import numpy as np

from pipeline.replay.columns import Longs, Mask, group_row_numbers
from pipeline.replay.log_coverage import (
    NEVER,
    NO_COORDINATOR,
    NOT_COPIED,
    CoordinatorCoverage,
    Coverage,
    compute_certain_until,
)
from pipeline.replay.markers import evidence
from pipeline.replay.markers.alignment import COMMIT, Alignment
from pipeline.replay.markers.clock import is_set_back
from pipeline.replay.markers.clock_bounds import ClockBounds
from pipeline.replay.markers.coordinator_epochs import follow_reassignments
from pipeline.replay.markers.expected_markers import Decision, ExpectedMarker, MarkerJudge
from pipeline.replay.markers.intervals import (
    NONE,
    OPEN_END,
    ExpectedMarkers,
    Markers,
    take_or_none,
    to_optional,
)
from pipeline.replay.markers.labels import MarkerStatus
from pipeline.replay.markers.unmatched_markers import awaits_commit_marker, is_covered
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

Key = tuple[int, str, int]
"""Copy, topic and partition."""
NEAR = 10
"""So many markers before and after a batch show the clocks of its time."""
_COPIED_FIELDS = [name for name in ExpectedMarker._fields if name in ExpectedMarkers._fields]


class TxnColumns(NamedTuple):
    """Columns of `PartitionTransactionBuilder`, most of which `silver.partition_txn` stores."""

    producer_id: Longs
    run_number: Longs
    coordinator_partition: Longs
    is_open: Longs
    is_transactional: Longs
    first_offset: Longs
    first_append_ms: Longs
    first_timestamp_ms: Longs
    first_leader_epoch: Longs
    first_sequence: Longs
    min_epoch: Longs
    max_epoch: Longs
    max_epoch_before: Longs
    marker_offset: Longs
    marker_ms: Longs
    marker_type: Longs
    marker_epoch: Longs
    marker_leader_epoch: Longs
    marker_coordinator_epoch: Longs


class PartitionHistory:
    """The partition transactions of one data partition, and the transactions that list it.

    Args:
        aligned_offsets: The markers that the previous night has matched.

    Attributes:
        txn_of_marker: For each marker, the row of the partition transaction that it ends.
        ends_nothing: For each marker, whether that partition transaction has no records.
        coverage: How far the partition was read.
        tolerances: The configured ones. The skew is larger if markers of version 2 show that the clocks differ by more.
        clocks: Which clocks are shown to agree within that skew.
        clock_ahead_ms: For each marker, `ClockBounds.measure_by_epochs` under the configured skew.
        history_from_ms: The time of the first marker in its complete history.
        last_ms: The time of the last such marker.
        whole_from_ms: No marker can have been cut away after this time.
        statuses: For each transaction, the status of its marker; `reasons` explains it.
        signs: For each transaction, a `MissingSign` or None. `counting`, `early_records` and `order` add to these.
        is_refuted: For each marker, whether only its time shows a fault, and the order does not (`order.py`).
        is_doubtful: For each transaction, whether an unmatched marker may be its own.
    """

    def __init__(
        self,
        key: Key,
        txns: TxnColumns,
        expected: ExpectedMarkers,
        get_transactional_id: Callable[[int], str],
        coverage: Coverage,
        aligned_offsets: Sequence[int] = (),
    ) -> None:
        self.txns = txns
        self.expected = expected
        self._copy = key[0]
        self.is_offsets = key[1] == OFFSETS_TOPIC
        self._get_transactional_id = get_transactional_id
        self._all_coverage = coverage
        self.coverage = coverage.partitions.get(key, NOT_COPIED)
        self.tolerances = coverage.tolerances
        if self.coverage.may_end_early or not self.coverage.is_current:
            self.tolerances = self.tolerances._replace(copy_started_ms=None)
        ended = np.flatnonzero(txns.marker_offset != NONE)
        self.txn_of_marker = order = ended[np.argsort(txns.marker_offset[ended], kind="stable")]
        self.ends_nothing: Mask = txns.first_offset[order] == NONE
        self.markers = Markers(
            offset=txns.marker_offset[order],
            ms=txns.marker_ms[order],
            producer_id=txns.producer_id[order],
            producer_epoch=txns.marker_epoch[order],
            type=txns.marker_type[order],
            leader_epoch=txns.marker_leader_epoch[order],
            coordinator_epoch=txns.marker_coordinator_epoch[order],
            coordinator_partition=txns.coordinator_partition[order],
        )
        self.markers = follow_reassignments(
            self.markers, self.get_coordinator, self.tolerances.clock_skew_ms
        )
        self._read_times()
        self._match_markers(aligned_offsets)
        self.clock_ahead_ms = self.clocks.measure_by_epochs()
        if len(shown_ms := self.clock_ahead_ms[self.clock_ahead_ms != NONE]):
            spread_ms = int(shown_ms.max(initial=0) - shown_ms.min(initial=0))
            skew_ms = self.tolerances.clock_skew_ms + spread_ms
            self.tolerances = self.tolerances._replace(clock_skew_ms=skew_ms)
            self._match_markers(aligned_offsets)
        self.statuses = np.full(len(expected.producer_id), np.array(MarkerStatus.PRESENT, object))
        self.reasons = np.full(len(expected.producer_id), None)
        self.signs = np.full(len(expected.producer_id), None)
        self.is_refuted = np.zeros(len(order), np.bool_)
        if len(self._unmarked):
            self._judge_unmarked()

    def _read_times(self) -> None:
        """Derives from the times that leaders stamped how far the log goes, and when each first batch was written.

        A first batch lies between the markers around it (`before_ms`, `after_ms`). Open data may show more: a broker
        stamped them, or an earlier copy held them. For example, markers of any producers have offset 4 at 10:00 and
        offset 9 at 10:05. A batch at offset 6 was then written between those times, whatever its client stamped.
        """
        txns = self.txns
        coverage = self.coverage
        has_time = self.markers.ms != NONE
        offsets = self.markers.offset[has_time]
        times = self.markers.ms[has_time]
        history_times = times[offsets >= coverage.history_start_offset]
        self.history_from_ms = int(history_times[0]) if len(history_times) else OPEN_END
        self.whole_from_ms = self.history_from_ms if coverage.history_start_offset else NEVER
        self.last_ms = int(history_times[-1]) if len(history_times) else None

        is_stamped = txns.first_append_ms != NONE
        order = np.argsort(np.append(offsets, txns.first_offset[is_stamped]), kind="stable")
        all_times = np.append(times, txns.first_append_ms[is_stamped])[order]
        until_ms = compute_certain_until(
            coverage.read_until_ms, all_times, coverage.stamps, self.tolerances.patience_ms
        )
        self.coverage = coverage._replace(read_until_ms=until_ms)

        next_marker = np.searchsorted(offsets, txns.first_offset)
        is_stamped &= txns.is_open > 0
        has_first_batch = txns.first_offset >= coverage.unbroken_offset
        self.before_ms = np.where(
            is_stamped & has_first_batch, txns.first_append_ms, take_or_none(times, next_marker - 1)
        )
        self._before_leader_epoch = np.where(
            is_stamped & has_first_batch,
            txns.first_leader_epoch,
            take_or_none(self.markers.leader_epoch[has_time], next_marker - 1),
        )
        after_ms = np.append(times, OPEN_END)[next_marker]
        np.minimum(after_ms, txns.first_append_ms, out=after_ms, where=is_stamped)
        if coverage.earlier is not None:
            was_copied = (txns.is_open > 0) & (txns.first_offset < coverage.earlier.offset)
            np.minimum(after_ms, coverage.earlier.copied_ms, out=after_ms, where=was_copied)
        self.after_ms = np.where(after_ms == OPEN_END, NONE, after_ms)

    def _match_markers(self, aligned_offsets: Sequence[int]) -> None:
        """Matches markers and transactions, and notes which markers are evidence.

        A marker is evidence if the complete part of its coordinator's log covers its time. Only then can it be a fault
        that the marker has no match.
        """
        markers = self.markers
        skew_ms = self.tolerances.clock_skew_ms
        may_precede = markers.offset < self.coverage.history_start_offset
        self.is_evidence, is_before_stop = np.zeros((2, len(may_precede)), np.bool_)
        for group in group_row_numbers(markers.coordinator_partition):
            number = markers.coordinator_partition[group[0]]
            coordinator = self.get_coordinator(number)
            # A log that may end early can lack its beginning too.
            if coordinator.is_read or self.has_coordinator_log(number):
                may_precede[group] |= markers.ms[group] <= coordinator.frontier_ms + skew_ms
            if coordinator.is_read:
                self.is_evidence[group] = is_covered(markers.ms[group], coordinator, skew_ms)
                is_before_stop[group] = markers.ms[group] <= self._find_stop_ms(number) + skew_ms
        self.is_evidence &= ~may_precede
        is_expected = is_before_stop & ~may_precede
        if len(aligned_offsets) and may_precede.any():
            is_expected |= may_precede & np.isin(markers.offset, aligned_offsets)
        self.alignment = Alignment(
            markers,
            self.expected,
            skew_ms,
            is_evidence=self.is_evidence,
            may_precede=may_precede,
            ends_nothing=self.ends_nothing,
            is_expected=is_expected,
            history_start_offset=self.coverage.history_start_offset,
            has_one_clock=self.coverage.has_one_clock,
        )
        self.is_evidence |= self.alignment.is_shifted
        self.clocks = ClockBounds(self.alignment, has_one_clock=self.coverage.has_one_clock)
        self.is_provable = evidence.find_provable_markers(
            self.alignment,
            self.is_evidence,
            self.get_coordinator,
            self.tolerances,
            self.clocks.is_bounded,
            log=self.coverage,
        )
        is_unproven = (self.is_evidence & ~self.is_provable) | self.alignment.may_be_shifted
        self.is_doubtful = evidence.find_doubtful_transactions(
            self.alignment, is_unproven, self.select_by_producer
        )
        self._unmarked = np.flatnonzero(self.alignment.first_marker < 0)

    def _find_stop_ms(self, partition: int) -> int:
        """Returns the last time of a coordinator's broker if that was stopped cleanly, or else `NEVER`."""
        log = self._all_coverage.partitions.get((self._copy, TXN_TOPIC, partition), NOT_COPIED)
        return log.broker_until_ms if log.is_closed else NEVER

    def get_coordinator(self, partition: int) -> CoordinatorCoverage:
        """Returns the coverage of a coordinator partition, or of all together if the partition is `NONE`."""
        if partition == NONE:
            return self._all_coverage.everything.get(self._copy, NO_COORDINATOR)
        return self._all_coverage.coordinators.get((self._copy, partition), NO_COORDINATOR)

    def has_coordinator_log(self, partition: int) -> bool:
        """Whether the copy holds a coordinator partition, or any one if the partition is `NONE`."""
        copied = self._all_coverage.coordinators
        return bool(copied) if partition == NONE else (self._copy, partition) in copied

    def get_expected_marker(self, row: int) -> ExpectedMarker:
        """Returns one transaction as plain values."""
        numbers = (to_optional(getattr(self.expected, name).item(row)) for name in _COPIED_FIELDS)
        has_marker = self.alignment.first_marker[row] >= 0
        is_doubtful = self.is_doubtful[row]
        head = (self._get_transactional_id(row), has_marker, is_doubtful, self.statuses[row])
        return ExpectedMarker._make((*head, *numbers, self.is_surely_marked[row]))

    @cached_property
    def is_surely_marked(self) -> Mask:
        """For each transaction, whether it is proven that it got its marker. A match alone is only the best guess.

        Before version 2, the match has to agree with the clocks, and the marker must not look like a repeat of the one
        before it, or like that of a transaction which is no longer in the coordinator's log. Ambiguous markers are
        proof too, if as many of them end records as transactions can own them.
        """
        expected = self.expected
        markers = self.markers
        txns = self.txns
        skew_ms = self.tolerances.clock_skew_ms
        first_marker = self.alignment.first_marker
        txn = self.txn_of_marker
        may_be_repeat = self.ends_nothing & (txn > 0)
        for column in (txns.producer_id, txns.marker_epoch, txns.marker_type):
            may_be_repeat &= column[txn] == column[txn - 1]
        may_be_older = self._find_markers_of_cut_transactions()
        ms = take_or_none(np.where(may_be_repeat | may_be_older, NONE, markers.ms), first_marker)
        is_in_time = (expected.prepare_ms - skew_ms <= ms) & (ms <= expected.end_ms + skew_ms)
        is_marked: Mask = (first_marker >= 0) & (is_in_time | (expected.transaction_version == 2))

        is_counted = self.alignment.is_ambiguous & self.is_evidence & ~self.ends_nothing
        marker_counts = Counter(zip(*markers.get_keys(np.flatnonzero(is_counted & ~may_be_older))))
        doubtful = self._unmarked[self.is_doubtful[self._unmarked]]
        keys = list(zip(*expected.get_keys(doubtful)))
        txn_counts = Counter(keys)
        is_marked[doubtful] = [marker_counts[key] == txn_counts[key] for key in keys]
        return is_marked

    def _find_markers_of_cut_transactions(self) -> Mask:
        """Flags the markers that may precede their producer's first transaction in a coordinator log that is cut."""
        markers = self.markers
        (rows, producer_ids) = self._by_producer
        added_ms = self.expected.added_ms[rows]
        first_ms = take_or_none(added_ms, producer_ids.searchsorted(markers.producer_id))
        is_early: Mask = markers.ms <= first_ms + self.tolerances.clock_skew_ms
        for group in group_row_numbers(markers.coordinator_partition):
            coordinator = self.get_coordinator(markers.coordinator_partition[group[0]])
            is_early[group] &= coordinator.frontier_ms != NEVER
        return is_early

    def do_clocks_agree(self, offset: int) -> bool:
        """Whether no marker near an offset shows that its clock and its coordinator's differ by more than the skew."""
        position = int(self.markers.offset.searchsorted(offset))
        return not self.is_off_clock[max(position - NEAR, 0) : position + NEAR].any()

    @cached_property
    def is_off_clock(self) -> Mask:
        """For each marker, whether it shows such a difference."""
        markers = self.markers
        alignment = self.alignment
        skew_ms = self.tolerances.clock_skew_ms
        prepare_ms = take_or_none(self.expected.prepare_ms, alignment.matches)
        end_ms = np.append(self.expected.end_ms, OPEN_END)[alignment.matches]
        is_off: Mask = (markers.ms < prepare_ms - skew_ms) | (markers.ms > end_ms + skew_ms)
        is_off[alignment.find_unexplained(self.is_evidence & (markers.type == COMMIT))] = True
        # A marker that ends nothing may be a late repeat.
        is_off &= ~self.ends_nothing
        is_off |= (alignment.is_untimed & self.is_evidence) | alignment.may_be_shifted
        return is_off

    def may_have_original(self, marker: int) -> bool:
        """Whether an equal marker precedes a marker, or may be among those that were removed or forgotten."""
        txns = self.txns
        txn = self.txn_of_marker[marker]
        known_count = txn - txns.producer_id.searchsorted(txns.producer_id[txn])
        return bool(
            self.alignment.originals[marker] >= 0
            or self.coverage.history_start_offset
            or txns.run_number[txn] > known_count
        )

    def is_dated(self, txn: int) -> bool:
        """Whether the time of a partition transaction's first batch can be compared with its coordinator's clock."""
        txns = self.txns
        following = self.markers.offset.searchsorted(txns.first_offset[txn])
        leader_epoch = np.append(self.markers.leader_epoch, txns.first_leader_epoch[txn])[following]
        partition = txns.coordinator_partition[txn]
        epochs = () if partition == NONE else self.get_coordinator(partition).alive
        return self.clocks.do_agree(leader_epoch, partition, max(epochs, default=NONE))

    def can_exclude_by_time(self, txn: int, transactions: Sequence[ExpectedMarker]) -> bool:
        """Whether the times around a partition transaction can show that no commit wrote it.

        They are compared with the commits among `transactions`, and with the start of the coordinator's history.
        """
        txns = self.txns
        partition = txns.coordinator_partition[txn]
        coordinator = self.get_coordinator(partition)
        leader_epochs = [] if self.before_ms[txn] == NONE else [self._before_leader_epoch[txn]]
        if txns.marker_offset[txn] != NONE:
            leader_epochs.append(txns.marker_leader_epoch[txn])
        coordinator_epochs = {
            epoch
            for commit in transactions
            if commit.is_commit and not commit.is_surely_marked
            for epoch in (commit.prepare_leader_epoch, commit.complete_leader_epoch)
            if epoch is not None
        }
        if coordinator.frontier_ms != NEVER:
            if coordinator.frontier_epoch is None:
                return self.coverage.has_one_clock
            coordinator_epochs.add(coordinator.frontier_epoch)
        return all(
            self.clocks.do_agree(leader_epoch, partition, coordinator_epoch)
            for leader_epoch in leader_epochs
            for coordinator_epoch in coordinator_epochs
        )

    def get_coordinator_time(self, marker: int) -> tuple[int, int]:
        """Returns the earliest and the latest time of a marker on the coordinator's clock."""
        ms = self.markers.ms[marker]
        return int(ms - self.alignment.high_ms[marker]), int(ms - self.alignment.low_ms[marker])

    def is_late(self, markers: Longs) -> Mask:
        """Whether matched markers follow their transaction's Complete* by more than two clocks may differ."""
        end_ms = self.expected.end_ms[self.alignment.matches[markers]]
        return self.markers.ms[markers] > end_ms + self.tolerances.clock_skew_ms

    def select_by_producer(self, producer_id: int) -> Longs:
        """Returns a producer's transactions in log order. There may be a million, so never scan them per marker."""
        rows, producer_ids = self._by_producer
        return rows[
            producer_ids.searchsorted(producer_id) : producer_ids.searchsorted(producer_id, "right")
        ]

    @cached_property
    def _by_producer(self) -> tuple[Longs, Longs]:
        """The rows of all transactions, ordered by producer id and then by offset, and the producer id of each."""
        rows = np.lexsort((self.expected.transaction_offset, self.expected.producer_id))
        return rows, self.expected.producer_id[rows]

    @cached_property
    def awaiting_commit(self) -> dict[tuple[int, int], list[int]]:
        """Producer id and marker epoch -> complete transactions that a late COMMIT may belong to, by time."""
        expected = self.expected
        rows = defaultdict(list)
        for row in sorted(self._unmarked.tolist(), key=expected.complete_ms.item):
            if awaits_commit_marker(
                self.get_expected_marker(row), self.whole_from_ms, self.tolerances
            ):
                rows[expected.producer_id[row], expected.prepare_epoch[row]].append(row)
        return rows

    def _judge_unmarked(self) -> None:
        """Gives each transaction without a matched marker its status and its reason."""
        late = self._find_marked_late()
        make_judge = self.prepare_judges()
        for row in self._unmarked.tolist():
            if row in late:
                self.reasons[row] = "its marker came after Complete*"
            else:
                self.set_status(row, make_judge(row))

    def set_status(self, row: int, judge: MarkerJudge) -> None:
        """Stores what a judge says about the transaction in a row, and whether only the time of the copy shows it."""
        self.statuses[row], self.reasons[row] = judge.judge()
        self.signs[row] = judge.find_sign()

    def prepare_judges(self) -> Callable[[int], MarkerJudge]:
        """Returns a function that gives the facts which decide the status of a transaction if it has no marker."""
        txns = self.txns
        expected = self.expected
        is_relevant = txns.first_offset >= self.coverage.history_start_offset
        is_relevant &= np.isin(txns.producer_id, expected.producer_id[self._unmarked])
        with_open_data = set(self.list_owners_of_open_records())
        sessions_with_data = {
            session
            for epochs in (txns.min_epoch, txns.max_epoch)
            for session in zip(txns.producer_id[is_relevant].tolist(), epochs[is_relevant].tolist())
        }
        begins_here = is_relevant & (txns.first_offset != NONE)
        begins_here &= ((txns.first_sequence == 0) | self.is_offsets) & (
            self.whole_from_ms == NEVER
        )
        sessions_from_start = set(
            zip(txns.producer_id[begins_here].tolist(), txns.min_epoch[begins_here].tolist())
        )
        kept_offsets = self._find_earliest_completions()
        in_history = self.markers.leader_epoch[
            self.markers.offset >= self.coverage.history_start_offset
        ]
        first_leader, last_leader = (
            in_history[[0, -1]].tolist() if len(in_history) else (NONE, NONE)
        )
        decisions = self._find_newest_decisions()
        marked_until_ms = max(
            (decision.prepare_ms for decision in decisions.values()), default=NEVER
        )
        is_behind = self.find_clocks_behind()
        undated = self.coverage._replace(copied_ms=NEVER)
        is_start_timely = self.do_clocks_agree(self.coverage.history_start_offset)
        is_start_timely &= bool((self.clock_ahead_ms == NONE).all())  # A wrong clock may also jump.
        # Before such a step, a transaction can seem newer than the first marker although it is older.
        stepped_coordinators = set(expected.coordinator_partition[is_behind].tolist())

        def make_judge(row: int) -> MarkerJudge:
            coordinator_partition = expected.coordinator_partition[row]
            session = (expected.producer_id[row], expected.producer_epoch[row])
            coordinator = (coordinator_partition, expected.prepare_leader_epoch[row])
            kept_offset = kept_offsets.get(coordinator_partition, OPEN_END)
            is_in_whole_log = self.whole_from_ms == NEVER and session in sessions_with_data
            is_start_dated = is_start_timely and self.clocks.do_agree(first_leader, *coordinator)
            is_start_dated &= coordinator_partition not in stepped_coordinators
            return MarkerJudge(
                expected=self.get_expected_marker(row),
                partition=undated if is_behind[row] else self.coverage,
                coordinator=self.get_coordinator(coordinator_partition),
                tolerances=self.tolerances,
                history_from_ms=self.history_from_ms,
                has_open_data=row in with_open_data,
                has_epoch_data=session in sessions_with_data,
                follows_kept_marker=kept_offset < expected.transaction_offset[row],
                may_begin_log=session in sessions_from_start,
                is_start_dated=is_in_whole_log or is_start_dated,
                is_end_dated=not is_behind[row] and self.clocks.do_agree(last_leader, *coordinator),
                newest_marked=decisions.get(coordinator_partition),
                marked_until_ms=marked_until_ms,
            )

        return make_judge

    def list_owners_of_open_records(self) -> list[int]:
        """Returns the last transaction of each producer with open records, because only that can own them."""
        txns = self.txns
        is_open = (txns.is_open > 0) & (txns.first_offset >= self.coverage.history_start_offset)
        producers = map(self.select_by_producer, txns.producer_id[is_open])
        return [int(rows[-1]) for rows in producers if len(rows)]

    def find_clocks_behind(self) -> Mask:
        """Flags the transactions that were decided after their coordinator's clock was set back.

        Such a transaction can seem older than the copy of this partition although it came after it.
        """
        expected = self.expected
        # These times are of one clock, so a difference between two clocks does not widen the skew.
        skew_ms = self._all_coverage.tolerances.clock_skew_ms
        is_behind = np.zeros(len(expected.producer_id), bool)
        decided = np.flatnonzero(expected.prepare_ms != NONE)
        decided = decided[np.argsort(expected.prepare_offset[decided])]
        for group in group_row_numbers(expected.coordinator_partition[decided]):
            rows = decided[group]
            is_step = is_set_back(expected.prepare_ms[rows], skew_ms)
            # The records of other transactions can show a step too.
            lives = self.get_coordinator(expected.coordinator_partition[rows[0]]).alive
            epochs = [epoch for epoch, life in lives.items() if life.is_put_back]
            is_behind[rows] = np.logical_or.accumulate(is_step) | np.isin(
                expected.prepare_leader_epoch[rows], epochs
            )
        return is_behind

    def _find_marked_late(self) -> set[int]:
        """Returns the transactions whose COMMIT is unmatched because it came after Complete*."""
        markers = self.markers
        commits = self.alignment.find_unexplained(self.is_provable & (markers.type == COMMIT))
        newest_ms = {
            (markers.producer_id[marker], markers.producer_epoch[marker]): markers.ms[marker]
            for marker in sorted(commits, key=markers.ms.item)
        }
        return {
            row
            for session, ms in newest_ms.items()
            for row in self.awaiting_commit.get(session, ())
            if self.expected.complete_ms[row] < ms
        }

    def _find_earliest_completions(self) -> dict[int, int]:
        """Maps each coordinator partition to the offset of its first Complete* with a marker in complete history."""
        expected = self.expected
        alignment = self.alignment
        rows = np.flatnonzero((alignment.first_marker >= 0) & (expected.end_ms != OPEN_END))
        markers = alignment.first_marker[rows]
        is_kept = self.markers.offset[markers] >= self.coverage.history_start_offset
        is_kept &= alignment.is_named[markers] | self.clocks.is_bounded[markers]
        rows = rows[is_kept & ~self.is_late(markers)]
        partitions = expected.coordinator_partition[rows]
        return {
            partitions[group[0]]: int(expected.complete_offset[rows[group]].min())
            for group in group_row_numbers(partitions)
        }

    def _find_newest_decisions(self) -> dict[int, Decision]:
        """Maps each coordinator partition to its newest decision whose marker certainly lies here."""
        expected = self.expected
        decisions = {}
        rows = np.flatnonzero(
            (self.alignment.first_marker >= 0) & (expected.prepare_offset != NONE)
        )
        rows = rows[np.argsort(expected.prepare_offset[rows])]
        for group in group_row_numbers(expected.coordinator_partition[rows]):
            if (position := evidence.find_last_certain(self.alignment, rows[group])) is not None:
                row = rows[group[position]]
                decision = Decision(
                    int(expected.prepare_offset[row]), int(expected.prepare_ms[row])
                )
                decisions[expected.coordinator_partition[row]] = decision
        return decisions
