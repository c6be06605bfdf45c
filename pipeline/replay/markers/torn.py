"""Finds markers that ended the records of another transaction than their own.

A marker ends all open records of its producer in the partition, whichever transaction wrote them (Kafka:
`ProducerAppendInfo.appendEndTxnMarker`). Two defects let it end those of another transaction:

* A copy of the previous marker arrives late, when the next transaction has begun to write. Brokers before 4.2 accept
  it, because its epoch is the producer's present one (KAFKA-19446, KIP-1228).
* The transaction's own marker never came, because its coordinator took a partition without a leader for a deleted one
  (KAFKA-20734). Its records wait for the producer's next marker.

An operator's abort of a live transaction does the same. The coordinator does not learn of it, and commits the rest.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from pipeline.replay.columns import Longs, Mask, group_row_numbers
from pipeline.replay.markers.alignment import ABORT, COMMIT
from pipeline.replay.markers.expected_markers import ExpectedMarker
from pipeline.replay.markers.intervals import NONE, OPEN_END
from pipeline.replay.markers.labels import MarkerAlignment, MarkerStatus, MissingSign
from pipeline.replay.markers.partition import PartitionHistory
from pipeline.replay.markers.reasons import Reason
from pipeline.replay.markers.surplus_aborts import find_surplus_aborts
from pipeline.replay.markers.suspected_losses import find_possible_losses

_SURPLUS = (MarkerAlignment.RESENT, MarkerAlignment.UNEXPECTED, MarkerAlignment.TORN)
"""Alignments of markers that no transaction of the coordinator needs."""
_UNNEEDED = (
    *_SURPLUS,
    MarkerAlignment.MANUAL_ABORT,
    MarkerAlignment.IN_FLIGHT,
    MarkerAlignment.WRONG_OUTCOME,
)
"""Alignments that an operator's ABORT may have got."""
_DECIDED = (
    MarkerAlignment.ALIGNED,
    MarkerAlignment.TORN,
    MarkerAlignment.WRONG_OUTCOME,
    MarkerAlignment.WRONG_EPOCH,
)
AFTER_LOST_MARKER = (Reason.SKIPPED, Reason.MAY_BE_SKIPPED)


class ForeignMarker(NamedTuple):
    """The row of such a marker, and that of the transaction that it is reported for.

    The alignment is `torn` if the records' transaction was decided otherwise, `unexpected` if it is still open, and
    else `resent`. If that is not proven (`MAY_BE_SKIPPED`, `SURPLUS_ABORT`), the marker keeps its own transaction and
    alignment.
    """

    marker: int
    transaction: int
    alignment: str
    reason: Reason


def find_foreign_markers(
    partition: PartitionHistory, alignments: NDArray[np.object_]
) -> list[ForeignMarker]:
    """Examines the producers that have a surplus or a missing marker, given the alignment of each marker."""
    is_marked = (partition.statuses == MarkerStatus.PRESENT) & ~partition.signs.astype(bool)
    if is_marked.all() and (alignments == MarkerAlignment.ALIGNED).all():
        return []
    producer_ids = partition.markers.producer_id
    is_surplus = np.isin(alignments, _SURPLUS)
    lacks_marker = (partition.statuses == MarkerStatus.MISSING) | (
        partition.signs == MissingSign.EARLY_RECORDS
    )
    suspects = np.append(producer_ids[is_surplus], partition.expected.producer_id[lacks_marker])
    first_offsets = partition.txns.first_offset[partition.txn_of_marker]
    ends_records = first_offsets >= partition.coverage.history_start_offset
    candidates = np.flatnonzero(ends_records & np.isin(producer_ids, suspects))
    foreign: list[ForeignMarker] = []
    for group in group_row_numbers(producer_ids[candidates]):
        markers = candidates[group]
        rows = partition.select_by_producer(producer_ids[markers[0]])
        skipped = list(_find_skipped(partition, rows, lacks_marker[rows], markers, alignments))
        late = list(_find_late_copies(partition, rows, markers[is_surplus[markers]]))
        # Of several entries for one marker, the last counts.
        foreign += sorted(
            late + skipped, key=lambda entry: entry.reason is not Reason.MAY_BE_SKIPPED
        )
    for find_aborted in (_find_aborted_by_epoch, _find_aborted_by_time):
        explained_markers = {
            row.marker for row in foreign if row.reason is not Reason.MAY_BE_SKIPPED
        }
        by_hand = find_aborted(partition, alignments, ends_records)
        foreign += [row for row in by_hand if row.marker not in explained_markers]
    is_questioned = ends_records & ~np.isin(alignments, _DECIDED)
    is_questioned[[row.marker for row in foreign]] = False
    matches = partition.alignment.matches
    foreign += [
        ForeignMarker(marker, int(matches[marker]), alignments[marker], Reason.SURPLUS_ABORT)
        for marker in find_surplus_aborts(partition, is_questioned)
    ]
    named_markers = {row.marker for row in foreign}
    return foreign + [
        ForeignMarker(marker, int(matches[marker]), alignments[marker], Reason.MAY_BE_SKIPPED)
        for marker in _find_skipped_by_count(partition, ends_records)
        if marker not in named_markers
    ]


def _find_aborted_by_epoch(
    partition: PartitionHistory, alignments: NDArray[np.object_], ends_records: Mask
) -> Iterator[ForeignMarker]:
    """Finds ABORT markers of no transaction that ended records of an epoch that was then committed under version 2.

    The clocks need not confirm that, unless a transaction of an older version has used the same epoch.
    """
    expected = partition.expected
    markers = partition.markers
    aborts = np.flatnonzero(ends_records & (markers.type == ABORT))
    is_unneeded = np.isin(alignments[aborts], _UNNEEDED)
    # A coordinator's log that may end early still shows which transactions came before a commit that it holds.
    uncopied = np.flatnonzero(alignments[aborts] == MarkerAlignment.NOT_COPIED)
    for group in group_row_numbers(markers.coordinator_partition[aborts[uncopied]]):
        same = aborts[uncopied[group]]
        frontier_ms = partition.get_coordinator(markers.coordinator_partition[same[0]]).frontier_ms
        is_unneeded[uncopied[group]] = markers.ms[same] - partition.alignment.skew_ms > frontier_ms
    is_unneeded &= np.isin(markers.producer_id[aborts], expected.producer_id)
    for marker in aborts[is_unneeded].tolist():
        epoch = partition.txns.max_epoch[partition.txn_of_marker[marker]]
        rows = partition.select_by_producer(markers.producer_id[marker])
        start = bisect_left(rows, epoch, key=expected.producer_epoch.item)
        end = bisect_right(rows, epoch, key=expected.producer_epoch.item)
        if start == end or expected.transaction_version[rows[start]] != 2:
            continue
        # Without its Ongoing record, the transaction before it shows this epoch too.
        row = rows[end - 1]
        if partition.get_coordinator_time(marker)[1] < expected.added_ms[row]:
            continue  # It certainly came before the transaction, and ended a write outside of any.
        commit = partition.alignment.first_marker[row]
        is_committed = expected.outcome[row] == COMMIT and expected.prepare_epoch[row] == epoch + 1
        if is_committed and commit > marker and markers.type[commit] == COMMIT:
            yield ForeignMarker(marker, row, MarkerAlignment.TORN, Reason.ABORTED_BY_HAND)


def _find_aborted_by_time(
    partition: PartitionHistory, alignments: NDArray[np.object_], ends_records: Mask
) -> Iterator[ForeignMarker]:
    """Finds ABORT markers of no transaction that came after a transaction began, and before its COMMIT marker.

    If the coordinator's log holds that whole transaction, it need not go on after it.
    """
    txns = partition.txns
    markers = partition.markers
    expected = partition.expected
    get_offset = expected.transaction_offset.item
    aborts = np.flatnonzero(ends_records & (markers.type == ABORT))
    for marker in aborts[np.isin(alignments[aborts], _UNNEEDED)].tolist():
        # The partition transactions of a producer follow each other.
        txn = partition.txn_of_marker[marker] + 1
        producer_id = markers.producer_id[marker]
        if txn == len(txns.producer_id) or txns.producer_id[txn] != producer_id:
            continue
        commit = markers.offset.searchsorted(txns.marker_offset[txn])
        # An ABORT just before the decision is matched to it by time, and the COMMIT then looks like a repeat.
        wanted = (
            MarkerAlignment.RESENT
            if alignments[marker] == MarkerAlignment.WRONG_OUTCOME
            else MarkerAlignment.ALIGNED
        )
        if txns.marker_type[txn] != COMMIT or alignments[commit] != wanted:
            continue
        row = partition.alignment.matches[commit]
        is_named = expected.transaction_version[row] == 2
        may_be_cut = expected.end_ms[row] == OPEN_END or (
            expected.prepare_ms[row] - partition.alignment.skew_ms <= partition.whole_from_ms
        )
        if may_be_cut and not (is_named or partition.is_evidence[commit]):
            continue  # Retention may have taken its marker, and both of these may be of later transactions.
        if (
            expected.added_ms[row] == NONE
            or expected.producer_epoch[row] != txns.max_epoch[txn - 1]
        ):
            continue
        rows = partition.select_by_producer(producer_id)
        before = rows[: bisect_left(rows, expected.transaction_offset[row], key=get_offset)][-1:]
        if (partition.alignment.first_marker[before] < 0).any() and expected.outcome[
            before
        ] == ABORT:
            continue  # It may be the marker of that transaction, on a clock that jumped.
        earliest_ms, latest_ms = partition.get_coordinator_time(marker)
        # A client commits only when its records are acknowledged. If the COMMIT ends none, the ABORT did.
        is_empty = txns.first_offset[txn] == NONE and not partition.is_offsets
        if expected.added_ms[row] <= (latest_ms if is_empty else earliest_ms):
            yield ForeignMarker(marker, row, MarkerAlignment.TORN, Reason.ABORTED_BY_HAND)


def _find_late_copies(
    partition: PartitionHistory, rows: Longs, surplus: Longs
) -> Iterator[ForeignMarker]:
    """Finds markers that came again in the middle of the next of a producer's transactions (`rows`)."""
    first_markers = partition.alignment.first_marker[rows]
    marked = np.flatnonzero(first_markers >= 0)
    marked = marked[np.argsort(first_markers[marked])]
    newest = np.maximum.accumulate(np.append(-1, marked))
    for marker, position in zip(surplus, newest[np.searchsorted(first_markers[marked], surplus)]):
        if not 0 <= position < len(rows) - 1:
            continue
        marker_type = partition.markers.type[marker]
        following = partition.get_expected_marker(rows[position + 1])
        is_copy = partition.expected.outcome[rows[position]] == marker_type
        if not is_copy or not _came_within(partition, marker, following):
            continue
        if following.outcome == marker_type:
            yield ForeignMarker(marker, rows[position], MarkerAlignment.RESENT, Reason.LATE_COPY)
        else:
            alignment = (
                MarkerAlignment.UNEXPECTED if following.outcome is None else MarkerAlignment.TORN
            )
            yield ForeignMarker(marker, rows[position + 1], alignment, Reason.LATE_COPY)


def _came_within(partition: PartitionHistory, marker: int, following: ExpectedMarker) -> bool:
    """Whether the copy of a marker ended records of the following transaction.

    Under version 2 the epoch shows it: the next transaction writes with the marker's epoch. Otherwise order and clocks
    do. No records of its own transaction follow a COMMIT, because all had been acknowledged. Late ones may follow an
    ABORT, so there the clocks have to be sure.
    """
    producer_epoch = partition.markers.producer_epoch[marker]
    if producer_epoch != following.producer_epoch or following.added_ms is None:
        return False
    if following.transaction_version == 2:
        return bool(partition.txns.max_epoch[partition.txn_of_marker[marker]] == producer_epoch)
    if following.outcome is None:
        return False
    earliest_ms, latest_ms = partition.get_coordinator_time(marker)
    if partition.markers.type[marker] == COMMIT:
        return following.is_ongoing(added_by_ms=latest_ms, undecided_at_ms=earliest_ms)
    return following.is_ongoing(added_by_ms=earliest_ms, undecided_at_ms=latest_ms)


def _find_skipped(
    partition: PartitionHistory,
    rows: Longs,
    lacks_marker: Mask,
    markers: Longs,
    alignments: NDArray[np.object_],
) -> Iterator[ForeignMarker]:
    """Finds those of a producer's transactions that got no marker, and whose records its next marker ended."""
    expected = partition.expected
    previous_markers = np.maximum.accumulate(partition.alignment.first_marker[rows])
    next_markers = np.searchsorted(markers, previous_markers, side="right")
    latest_ms = np.maximum.accumulate(partition.markers.ms[markers])
    for position in np.flatnonzero(lacks_marker & (next_markers < len(markers))):
        lost = rows[position]
        marker = markers[next_markers[position]]
        if alignments[marker] in (MarkerAlignment.AMBIGUOUS, MarkerAlignment.CONTEXT):
            # Markers without a match may be those of earlier transactions.
            count = latest_ms.searchsorted(expected.prepare_ms[lost] - partition.alignment.skew_ms)
            marker = max(marker, markers.take(count, mode="clip"))
        match = partition.alignment.matches[marker]
        if alignments[marker] in (MarkerAlignment.MANUAL_ABORT, MarkerAlignment.AMBIGUOUS):
            is_later = partition.get_coordinator_time(marker)[0] >= expected.prepare_ms[lost]
        else:
            offsets = expected.transaction_offset
            is_later = match >= 0 and offsets[match] > offsets[lost]
        transactions = map(partition.get_expected_marker, rows[position : position + 2])
        reason = _judge_skipped(partition, marker, *transactions) if is_later else None
        is_proven = partition.statuses[lost] == MarkerStatus.MISSING and partition.signs[lost] in (
            None,
            MissingSign.COPY_TIME,
        )
        if reason is Reason.SKIPPED and is_proven:
            yield ForeignMarker(marker, lost, MarkerAlignment.TORN, reason)
        elif reason:
            yield ForeignMarker(marker, match, alignments[marker], Reason.MAY_BE_SKIPPED)


def _find_skipped_by_count(partition: PartitionHistory, ends_records: Mask) -> Iterator[int]:
    """Finds the markers that may have ended the records of a lost one, where only their order and number show it."""
    for marker, rows in find_possible_losses(partition):
        if ends_records[marker] and partition.do_clocks_agree(partition.markers.offset[marker]):
            transactions = map(partition.get_expected_marker, rows)
            if any(_judge_skipped(partition, marker, lost) for lost in transactions):
                yield marker


def _judge_skipped(
    partition: PartitionHistory,
    marker: int,
    lost: ExpectedMarker,
    following: ExpectedMarker | None = None,
) -> Reason | None:
    """Says whether a marker ended records of a transaction with the other outcome, whose own marker was lost.

    A transaction can add a partition and write nothing to it. So where the epochs do not tell its records from those
    of the following transaction, only a broker's time proves that it has any.
    """
    txns = partition.txns
    txn = partition.txn_of_marker[marker]
    if lost.outcome in (None, txns.marker_type[txn]):
        return None
    if not lost.may_have_epoch(txns.min_epoch[txn], txns.max_epoch[txn]):
        return None
    if lost.added_ms is None:
        return Reason.MAY_BE_SKIPPED
    if following is None or following.producer_epoch != lost.producer_epoch:
        return Reason.SKIPPED
    append_ms = txns.first_append_ms[txn]
    earliest_ms = partition.before_ms[txn] if append_ms == NONE else append_ms
    latest_ms = partition.after_ms[txn] if append_ms == NONE else append_ms
    if latest_ms != NONE and latest_ms - partition.alignment.low_ms[marker] < (
        following.added_ms or NONE
    ):
        return Reason.SKIPPED
    is_of_following = earliest_ms - partition.alignment.skew_ms > (lost.complete_ms or OPEN_END)
    return None if is_of_following else Reason.MAY_BE_SKIPPED
