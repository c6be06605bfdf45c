"""Applies the rules of `pipeline.replay.markers` to one data partition, and makes its rows of silver.

`partitions.py` calls `judge` with the partition transactions (`partition_txns.py`), and with the coordinators'
transactions that list the partition. `judge` then takes three steps:

1. It matches markers and transactions (`replay/markers/partition.py`).
2. It labels each marker, for example as `aligned` or `manual_abort`.
3. It collects the evidence about each unusual partition transaction, such as an open one, and has it judged.
   Whether it hangs is decided in `replay/markers/txn_judgement.py`, and for a fetch also in `visit_judgement.py`.

The results become `silver.partition_txn` and `silver.transaction_partition`. The next step for a hang is
`detect/hanging_transaction.py`. Arrays settle the ordinary cases, and only the unusual ones become Python objects.

Tests: `tests/replay/test_surplus_aborts.py`, `tests/replay/test_linear_time.py`, `tests/detect/test_plants.py`.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from pipeline.replay.columns import Longs, Mask, group_row_numbers, is_one_of
from pipeline.replay.coordinator.transaction_state import COMPLETE
from pipeline.replay.log_coverage import Coverage
from pipeline.replay.markers.alignment import ABORT
from pipeline.replay.markers.clock import is_crowded
from pipeline.replay.markers.counting import count_markers
from pipeline.replay.markers.early_records import find_early_records
from pipeline.replay.markers.evidence import is_late_by_order
from pipeline.replay.markers.expected_markers import ExpectedMarker
from pipeline.replay.markers.intervals import (
    NONE,
    OPEN_END,
    ExpectedMarkers,
    take_or_none,
    to_optional,
)
from pipeline.replay.markers.labels import MarkerAlignment, MarkerStatus
from pipeline.replay.markers.order import refute_by_order
from pipeline.replay.markers.partition import Key, PartitionHistory, TxnColumns
from pipeline.replay.markers.reasons import Reason
from pipeline.replay.markers.torn import AFTER_LOST_MARKER, find_foreign_markers
from pipeline.replay.markers.txn_evidence import ClosingMarker, OwnerState, TxnEvidence
from pipeline.replay.markers.txn_judgement import Judgement
from pipeline.replay.markers.unmatched_markers import UnmatchedMarker
from pipeline.replay.markers.visit_judgement import find_listed_start, judge_with_visit
from pipeline.silver.array_rows import Columns, count_rows, take_or_null

_NO_ID = np.array(None)
_AGAINST_DECISION = (
    MarkerAlignment.MANUAL_ABORT,
    MarkerAlignment.TORN,
    MarkerAlignment.UNEXPECTED,
    MarkerAlignment.WRONG_OUTCOME,
    MarkerAlignment.WRONG_EPOCH,
)


class Judged(NamedTuple):
    """What the rules say about the rows of one partition.

    Attributes:
        txn_columns: The computed columns of `silver.partition_txn`.
        expected_columns: Those of `silver.transaction_partition`.
        matches: For each partition transaction, the row of the expected marker that ended it, or -1.
        partition: None if the partition has seen no transaction.
    """

    txn_columns: Columns
    expected_columns: Columns
    matches: Longs
    partition: PartitionHistory | None = None

    def take_from_match(self, of_expected: Mask, *, otherwise: Mask | bool) -> Mask:
        """Gives each partition transaction the flag of its expected marker, or `otherwise` if it has none."""
        is_matched = self.matches >= 0
        flags = np.full(len(self.matches), otherwise)
        flags[is_matched] = of_expected[self.matches[is_matched]]
        return flags


def judge(
    key: Key,
    txns: Columns,
    expected: Columns,
    coverage: Coverage,
    aligned_offsets: Sequence[int] = (),
) -> Judged:
    """Takes the rows of one partition, and returns the columns that the rules add to them.

    Args:
        key: The copy, the topic and the partition.
        txns: Its partition transactions, ordered by producer id and offset, with the columns of their owners.
        expected: The coordinators' transactions that list the partition. Each should have a marker in it.
        coverage: How far each log was read.
        aligned_offsets: The offsets of the markers that an earlier night has matched.
    """
    is_of_transaction = (txns["marker_offset"] != NONE) | (txns["is_transactional"] > 0)
    if not (count_rows(expected) or is_of_transaction.any()):
        # Most partitions of a cluster see no transaction, and matching has a fixed cost.
        alignments = np.full(count_rows(txns), np.array(MarkerAlignment.NONE, object))
        return Judged({"alignment": alignments}, {}, np.full(count_rows(txns), -1))
    partition = _align(key, txns, expected, coverage, aligned_offsets)
    txn_columns, matches = _TxnJudge(partition, txns).judge(expected["transactional_id"])
    markers = partition.markers
    first_marker = partition.alignment.first_marker
    expected_columns = {
        "marker_offset": take_or_none(markers.offset, first_marker),
        "marker_type": take_or_none(markers.type, first_marker),
        "marker_epoch": take_or_none(markers.producer_epoch, first_marker),
        "marker_ms": take_or_none(markers.ms, first_marker),
        "marker_count": partition.alignment.marker_count,
        "status": partition.statuses,
        "reason": partition.reasons,
        "missing_sign": partition.signs,
    }
    return Judged(txn_columns, expected_columns, matches, partition)


def describe_open_transaction(
    key: Key, txns: Columns, expected: Columns, coverage: Coverage, producer_id: int
) -> TxnEvidence | None:
    """Returns the evidence about the open transaction of one producer, or None if the producer has none.

    It takes the same rows as `judge`, and gives the evidence that `judge` would use.
    """
    partition = _align(key, txns, expected, coverage)
    rows = np.flatnonzero(
        (partition.txns.producer_id == producer_id) & (partition.txns.is_open > 0)
    )
    return _TxnJudge(partition, txns).describe_txn(int(rows[0]), -1) if len(rows) else None


def _align(
    key: Key,
    txns: Columns,
    expected: Columns,
    coverage: Coverage,
    aligned_offsets: Sequence[int] = (),
) -> PartitionHistory:
    """Takes the arguments of `judge`, and returns the partition with its markers matched to transactions."""
    partition = PartitionHistory(
        key,
        TxnColumns._make(txns[name] for name in TxnColumns._fields),
        _read_expected(expected),
        expected["transactional_id"].item,
        coverage,
        aligned_offsets=aligned_offsets,
    )
    count_markers(partition)
    find_early_records(partition)
    refute_by_order(partition)
    return partition


def _read_expected(rows: Columns) -> ExpectedMarkers:
    """Turns the transactions that list the partition into arrays. An unfinished one gets the end `OPEN_END`."""
    columns = {name: rows[name] for name in ExpectedMarkers._fields if name != "end_ms"}
    is_complete = is_one_of(columns["state"], COMPLETE) & (columns["complete_ms"] != NONE)
    return ExpectedMarkers(
        **columns, end_ms=np.where(is_complete, columns["complete_ms"], OPEN_END)
    )


class _ProducerTimeline:
    """Finds the few transactions of one producer that a rule needs, because it may have a million.

    Attributes:
        first: The transaction that listed the partition first, if any.
    """

    def __init__(self, expected: ExpectedMarkers, rows: Longs) -> None:
        added_ms = expected.added_ms[rows]
        listed_ms = np.where(added_ms == NONE, expected.prepare_ms[rows], added_ms)
        rows = rows[np.argsort(listed_ms, kind="stable")][np.count_nonzero(listed_ms == NONE) :]
        self.first: list[int] = rows[:1].tolist()
        rows = rows[expected.added_ms[rows] != NONE]
        is_decided = expected.prepare_ms[rows] != NONE
        self._undecided = rows[~is_decided]
        self._decided = rows[is_decided]
        self._added_ms = expected.added_ms[self._decided]
        self._latest_prepare_ms = np.maximum.accumulate(expected.prepare_ms[self._decided])

    def find_ongoing(self, earliest_ms: int, latest_ms: int) -> list[int]:
        """Returns the transactions that may have been ongoing between two times."""
        start = np.searchsorted(self._latest_prepare_ms, earliest_ms)
        end = np.searchsorted(self._added_ms, latest_ms, side="right")
        return [*self._undecided, *self._decided[start:end]]


class _TxnJudge:
    """Classifies the markers of a partition, and then its partition transactions."""

    def __init__(self, partition: PartitionHistory, rows: Columns) -> None:
        self._partition = partition
        self._rows = rows
        self._timelines: dict[int, _ProducerTimeline] = {}
        self._matches = partition.alignment.matches.copy()
        self._alignments = np.full(len(self._matches), None)
        self._classify_markers()
        self._foreign_markers = [
            foreign
            for foreign in find_foreign_markers(partition, self._alignments)
            if not (foreign.reason in AFTER_LOST_MARKER and self._was_only_way_out(foreign.marker))
        ]
        for foreign in self._foreign_markers:
            self._alignments[foreign.marker] = foreign.alignment
            self._matches[foreign.marker] = foreign.transaction
        # An epoch that names the transaction needs no time. Other faults need the order (`order.py`).
        is_named = np.append(partition.alignment.names_marker, False)[self._matches]
        refuted = np.flatnonzero(partition.is_refuted & ~is_named)
        by_hand = refuted[self._alignments[refuted] == MarkerAlignment.MANUAL_ABORT]
        if len(by_hand):
            doubted = by_hand[self._has_further_doubt(by_hand)]
            self._alignments[doubted] = MarkerAlignment.OTHER_CLOCK
        self._unproven_markers = refuted[is_one_of(self._alignments[refuted], _AGAINST_DECISION)]

    def judge(self, transactional_ids: NDArray[np.object_]) -> tuple[Columns, Longs]:
        """Returns the computed columns of `silver.partition_txn`, and `Judged.matches`."""
        partition = self._partition
        txns = self._partition.txns
        marker_of = np.full(len(txns.producer_id), -1)
        marker_of[partition.txn_of_marker] = np.arange(len(self._matches))
        alignments = np.append(self._alignments, MarkerAlignment.NONE)[marker_of]
        matches = np.append(self._matches, -1)[marker_of]
        transaction_epoch = take_or_none(partition.expected.producer_epoch, matches)

        is_unusual = (txns.is_open > 0) | is_one_of(
            alignments, (MarkerAlignment.MANUAL_ABORT, MarkerAlignment.UNEXPECTED)
        )
        is_unusual |= (txns.min_epoch != txns.max_epoch) | (transaction_epoch > txns.max_epoch)
        if not partition.is_offsets:
            is_unusual |= txns.first_append_ms != NONE
        judgements: dict[int, Judgement] = {}
        listed_start_ms = np.full(len(txns.producer_id), NONE)
        for txn in np.flatnonzero(is_unusual & (txns.is_transactional > 0)).tolist():
            described = self.describe_txn(txn, marker_of[txn])
            judgements[txn] = judge_with_visit(described, txns.producer_id[txn])
            listed_start_ms[txn] = find_listed_start(described, txns.producer_id[txn]) or NONE
        for txn in partition.txn_of_marker[self._find_late_aborts()].tolist():
            judgements[txn] = judgements.get(txn, Judgement()).with_reason(Reason.ONLY_BY_TIME)
        for foreign in self._foreign_markers:
            txn = int(partition.txn_of_marker[foreign.marker])
            judgements[txn] = judgements.get(txn, Judgement()).with_reason(foreign.reason)
        for txn in partition.txn_of_marker[self._unproven_markers].tolist():
            judgements[txn] = Judgement().with_reason(Reason.ONLY_BY_TIME)
        columns: Columns = {}
        for name, values in zip(Judgement._fields, zip(*judgements.values())):
            columns[name] = np.full(len(txns.producer_id), None)
            columns[name][list(judgements)] = values
        owner_ids = self._rows["transactional_id"]
        matched_ids = take_or_null(transactional_ids, matches)
        return columns | {
            "transactional_id": np.where(np.equal(owner_ids, _NO_ID), matched_ids, owner_ids),
            "transaction_offset": take_or_none(partition.expected.transaction_offset, matches),
            "transaction_epoch": transaction_epoch,
            "alignment": alignments,
            "before_ms": partition.before_ms,
            "after_ms": partition.after_ms,
            "listed_start_ms": listed_start_ms,
            "clock_ahead_ms": take_or_none(self._measure_clocks(), marker_of),
        }, matches

    def _find_late_aborts(self) -> Longs:
        """Returns the ABORT markers that seem to replace a lost one. A clock that has jumped would look the same."""
        first = np.flatnonzero(self._partition.alignment.is_first)
        if self._partition.coverage.has_one_clock:
            return first[:0]
        return np.asarray(first[self._alignments[first] == MarkerAlignment.MANUAL_ABORT])

    def _has_further_doubt(self, aborts: Longs) -> Mask:
        """Takes ABORT markers that seem to be an operator's, and says whether anything else suggests a wrong clock.

        Without such a sign, each decision has its marker, and the records are aborted whoever wrote this one. An
        operator's abort of a late write looks like that, so it is no reason to distrust the clocks.
        """
        partition = self._partition
        lacks_marker = (partition.statuses == MarkerStatus.MISSING) | partition.signs.astype(bool)
        is_doubted: Mask = np.isin(
            partition.markers.producer_id[aborts], partition.expected.producer_id[lacks_marker]
        )
        is_doubted |= np.isin(aborts, [foreign.marker for foreign in self._foreign_markers])
        is_doubted |= self._raises_epoch(aborts)
        is_doubted |= partition.alignment.is_untimed.any()
        return is_doubted

    def _measure_clocks(self) -> Longs:
        """Returns `clock_ahead_ms` for each marker."""
        ahead_ms = self._partition.clock_ahead_ms.copy()
        if len(unjudged := np.flatnonzero(self._alignments == MarkerAlignment.OTHER_CLOCK)):
            ahead_ms[unjudged] = self._partition.clocks.estimate(unjudged)
        return ahead_ms

    def _was_only_way_out(self, marker: int) -> bool:
        """Whether a marker is an operator's ABORT of records that no commit could end any more.

        That is so if the transactional id has another producer id now, or had expired before the marker. Our advice
        for such records is an abort. The fault is then the missing marker, which has its own finding.
        """
        owner = self._get_owner(self._partition.txn_of_marker[marker])
        if (
            self._alignments[marker] != MarkerAlignment.MANUAL_ABORT
            or owner is None
            or owner.is_current
        ):
            return False
        has_expired = owner.state is None
        return not has_expired or (owner.append_ms or 0) <= self._partition.markers.ms[marker]

    def _get_owner(self, txn: int) -> OwnerState | None:
        """Returns the last state of the transactional id that wrote a partition transaction, if one is known."""
        if self._rows["transactional_id"][txn] is None:
            return None
        owner = {name: to_optional(self._rows[f"owner_{name}"][txn]) for name in OwnerState._fields}
        return OwnerState._make(owner.values())._replace(is_current=bool(owner["is_current"]))

    def _classify_markers(self) -> None:
        """Gives each marker its `MarkerAlignment`. A later assignment replaces an earlier one."""
        alignment = self._partition.alignment
        alignments = self._alignments
        is_matched = self._matches >= 0
        has_other_clock = alignment.is_untimed & self._partition.is_evidence & ~alignment.is_named
        alignments[alignment.is_first] = MarkerAlignment.ALIGNED
        alignments[alignment.is_ambiguous] = MarkerAlignment.AMBIGUOUS
        alignments[has_other_clock] = MarkerAlignment.OTHER_CLOCK
        alignments[(is_matched & ~alignment.is_first) | alignment.is_repeat] = (
            MarkerAlignment.RESENT
        )
        self._compare_with_decisions(np.flatnonzero(alignment.is_first))
        is_classified = is_matched | alignment.is_ambiguous | has_other_clock | alignment.is_repeat
        for marker in np.flatnonzero(~is_classified):
            alignments[marker] = self._classify_unmatched(int(marker))

    def _compare_with_decisions(self, first_markers: Longs) -> None:
        """Flags first markers whose type, epoch or time contradicts what the coordinator wrote."""
        partition = self._partition
        rows = self._matches[first_markers]
        markers = partition.markers
        expected = partition.expected
        alignment = partition.alignment
        marker_type = markers.type[first_markers]
        outcome = expected.outcome[rows]
        is_wrong_outcome = (marker_type != outcome) & (marker_type != NONE) & (outcome != NONE)
        is_wrong_epoch = markers.producer_epoch[first_markers] != expected.prepare_epoch[rows]
        self._alignments[first_markers[is_wrong_epoch]] = MarkerAlignment.WRONG_EPOCH
        self._alignments[first_markers[is_wrong_outcome]] = MarkerAlignment.WRONG_OUTCOME

        is_late = partition.is_late(first_markers) & ~alignment.is_untimed[first_markers]
        is_late &= ~is_wrong_outcome & ~is_wrong_epoch
        # An earlier marker may have been cut away, unless the history covers the time of the decision.
        is_late &= expected.prepare_ms[rows] - alignment.skew_ms > partition.whole_from_ms
        # An operator who aborts the records of a lost ABORT writes just the marker that was missing.
        is_repair = is_late & (marker_type == ABORT) & ~partition.ends_nothing[first_markers]
        late_ms = markers.ms[first_markers] - expected.end_ms[rows]
        is_by_hand = is_repair & (late_ms > partition.tolerances.patience_ms)
        is_by_hand &= partition.clocks.is_bounded[first_markers]
        is_by_hand &= ~self._raises_epoch(first_markers)
        self._alignments[first_markers[is_by_hand & ~is_crowded(is_late)]] = (
            MarkerAlignment.MANUAL_ABORT
        )
        is_late &= ~is_repair
        if not is_late.any():
            return
        # A crowd of late markers is due to the clock of one of the two brokers.
        brokers = (
            markers.leader_epoch[first_markers],
            markers.coordinator_partition[first_markers],
        )
        for group in group_row_numbers(*brokers):
            is_late[group] &= ~is_crowded(is_late[group])
        has_rival = is_late & alignment.has_rival(rows)
        self._alignments[first_markers[has_rival]] = MarkerAlignment.AMBIGUOUS
        is_late &= ~has_rival
        # After a stop nothing follows that could prove it. For running brokers, a later copy will.
        is_sure = bool(partition.coverage.stamps) & partition.clocks.is_bounded[first_markers]
        is_sure |= is_late_by_order(alignment, first_markers, is_late)
        self._alignments[first_markers[is_late & is_sure]] = MarkerAlignment.EARLY_COMPLETION
        self._alignments[first_markers[is_late & ~is_sure]] = MarkerAlignment.OTHER_CLOCK

    def _classify_unmatched(self, marker: int) -> str:
        """Returns the `MarkerAlignment` of a marker that matches no transaction.

        It is a fault only if the coordinator's log provably continues after the marker. Otherwise it is `in_flight`.
        """
        partition = self._partition
        markers = self._partition.markers
        txn = partition.txn_of_marker[marker]
        coordinator_time = partition.get_coordinator_time(marker)
        producer_id = markers.producer_id[marker]
        producer_epoch = markers.producer_epoch[marker]
        rows = []
        if partition.is_evidence[marker]:
            timeline = self._get_timeline(producer_id)
            rows = timeline.first + timeline.find_ongoing(*coordinator_time)
            rows += partition.awaiting_commit.get((producer_id, producer_epoch), [])[:1]
        label = UnmatchedMarker(
            ms=to_optional(markers.ms[marker]),
            type=to_optional(markers.type[marker]),
            producer_epoch=to_optional(producer_epoch),
            coordinator_time=coordinator_time,
            is_below_history=markers.offset[marker] < partition.coverage.history_start_offset,
            has_data=not partition.ends_nothing[marker],
            before_ms=to_optional(partition.before_ms[txn]),
            whole_from_ms=partition.whole_from_ms,
            transactions=self._list_transactions(rows),
            coordinator=partition.get_coordinator(markers.coordinator_partition[marker]),
            tolerances=partition.tolerances,
            may_have_original=partition.may_have_original(marker),
        ).classify()
        is_fault = label in (
            MarkerAlignment.TORN,
            MarkerAlignment.UNEXPECTED,
            MarkerAlignment.EARLY_COMPLETION,
        ) or (label == MarkerAlignment.MANUAL_ABORT and self._raises_epoch(marker))
        return (
            MarkerAlignment.IN_FLIGHT if is_fault and not partition.is_provable[marker] else label
        )

    def _raises_epoch(self, markers: Longs | int) -> Mask:
        """Whether markers have a later epoch than their records. An operator's tool never raises it."""
        txns = self._partition.txns
        txn = self._partition.txn_of_marker[markers]
        return np.asarray(
            (txns.first_offset[txn] != NONE) & (txns.marker_epoch[txn] > txns.max_epoch[txn])
        )

    def describe_txn(self, txn: int, marker: int) -> TxnEvidence:
        """Returns the evidence about one partition transaction.

        Args:
            txn: Its row among the partition transactions.
            marker: The row of its marker among the markers, or -1 if it is open.
        """
        partition = self._partition
        txns = self._partition.txns
        producer_id = txns.producer_id[txn]
        closing = None if marker < 0 else self._describe_marker(marker)
        if closing is None:
            # A producer has at most one open partition transaction, so all its transactions can be scanned.
            own = partition.select_by_producer(producer_id)
            rows = list(
                own[(partition.alignment.first_marker[own] < 0) | ~partition.is_surely_marked[own]]
            )
        else:
            rows = self._find_unmarked_near(txn)
            if partition.alignment.matches[marker] < 0:
                rows += self._get_timeline(producer_id).find_ongoing(*closing.coordinator_time)
        transactions = self._list_transactions(rows)
        return TxnEvidence(
            first_offset=int(txns.first_offset[txn]),
            min_epoch=int(txns.min_epoch[txn]),
            max_epoch=int(txns.max_epoch[txn]),
            max_epoch_before=to_optional(txns.max_epoch_before[txn]),
            first_append_ms=None
            if partition.is_offsets
            else to_optional(txns.first_append_ms[txn]),
            before_ms=to_optional(partition.before_ms[txn]),
            after_ms=to_optional(partition.after_ms[txn]),
            last_ms=partition.last_ms,
            marker=closing,
            transactions=transactions,
            owner=self._get_owner(txn),
            partition=partition.coverage,
            coordinator=partition.get_coordinator(txns.coordinator_partition[txn]),
            tolerances=partition.tolerances,
            previous=self._describe_previous_marker(txn) if rows else None,
            do_clocks_agree=partition.do_clocks_agree(txns.first_offset[txn]),
            are_clocks_bounded=closing is not None or partition.is_dated(txn),
            are_outcome_clocks_bounded=partition.can_exclude_by_time(txn, transactions),
            batch_count=int(self._rows["batch_count"][txn]),
        )

    def _describe_previous_marker(self, txn: int) -> ClosingMarker | None:
        """Returns the producer's last marker before a partition transaction, or None if it has none.

        The rows of one producer follow each other, so that marker belongs to the row before.
        """
        txns = self._partition.txns
        markers = self._partition.markers
        if not txn or txns.producer_id[txn - 1] != txns.producer_id[txn]:
            return None
        return self._describe_marker(int(markers.offset.searchsorted(txns.marker_offset[txn - 1])))

    def _describe_marker(self, marker: int) -> ClosingMarker:
        """Takes the row of a marker, and returns its label, its times and the transaction that it matches."""
        partition = self._partition
        row = self._matches[marker]
        alignment = self._alignments[marker]
        if alignment == MarkerAlignment.MANUAL_ABORT and not partition.is_provable[marker]:
            # The clocks can show a manual abort, but not that no transaction had begun.
            alignment = MarkerAlignment.IN_FLIGHT
        return ClosingMarker(
            alignment,
            to_optional(partition.markers.ms[marker]),
            partition.get_coordinator_time(marker),
            partition.get_expected_marker(int(row)) if row >= 0 else None,
        )

    def _find_unmarked_near(self, txn: int) -> list[int]:
        """Returns transactions that may lack their marker, and may have written an ended partition transaction.

        Of each epoch and outcome, those are the two that ended last before its first batch and first after it.
        """
        partition = self._partition
        txns = self._partition.txns
        earliest_ms = partition.before_ms[txn] - partition.tolerances.clock_skew_ms
        by_epoch = self._unmarked.get(txns.producer_id[txn], {})
        rows: list[int] = []
        for epoch in range(txns.min_epoch[txn], txns.max_epoch[txn] + 2) if by_epoch else ():
            for same in by_epoch.get(epoch, {}).values():
                position = bisect_left(same, earliest_ms, key=partition.expected.end_ms.item)
                rows += same[max(position - 1, 0) : position + 1]
        return rows

    @cached_property
    def _unmarked(self) -> dict[int, dict[int, dict[int, list[int]]]]:
        """Producer id -> epoch -> outcome -> the transactions that may lack their marker, by the time of their end."""
        expected = self._partition.expected
        rows = np.flatnonzero(~self._partition.is_surely_marked)
        unmarked: dict[int, dict[int, dict[int, list[int]]]] = defaultdict(dict)
        for row in sorted(rows.tolist(), key=expected.end_ms.item):
            by_outcome = unmarked[expected.producer_id[row]].setdefault(
                expected.producer_epoch[row], {}
            )
            by_outcome.setdefault(expected.outcome[row], []).append(row)
        return unmarked

    def _get_timeline(self, producer_id: int) -> _ProducerTimeline:
        if producer_id not in self._timelines:
            rows = self._partition.select_by_producer(producer_id)
            self._timelines[producer_id] = _ProducerTimeline(self._partition.expected, rows)
        return self._timelines[producer_id]

    def _list_transactions(self, rows: Iterable[int]) -> list[ExpectedMarker]:
        """Takes rows of the expected markers, and returns each once, in the order of the coordinator's log."""
        offsets = self._partition.expected.transaction_offset
        in_order = sorted(set(rows), key=lambda row: (offsets[row], row))
        return list(map(self._partition.get_expected_marker, in_order))
