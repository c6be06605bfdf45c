"""Decides what unmatched markers prove, and which transactions they leave in doubt.

Order proves without clocks that the copied coordinator log continues after a marker. Complete* is written when all
markers are (Kafka: `TransactionMarkerChannelManager.maybeWriteTxnCompletion`). So a log that holds the Complete* of a
marker also holds the Prepare* of every marker before it in the partition. After the last such marker only clocks are
left, and both may have been set since, unless the copy began late enough.

For example, a partition has the markers A, B and C, and only B matches no transaction. If the coordinator's log has
the Complete* of C, it would also have a decision for B. So B is a fault, whatever the clocks show.

`partition.py` calls this module after it has matched the markers. The evidence about open records is in
`txn_evidence.py`.

Tests: `tests/detect/test_clocks.py`.
"""

from collections.abc import Callable

import numpy as np

from pipeline.replay.columns import Longs, Mask, group_row_numbers
from pipeline.replay.coordinator_activity import compute_waited_ms
from pipeline.replay.log_coverage import (
    ALWAYS,
    NEVER,
    CoordinatorCoverage,
    PartitionCoverage,
    Tolerances,
)
from pipeline.replay.markers.alignment import Alignment
from pipeline.replay.markers.clock import is_set_back
from pipeline.replay.markers.intervals import NONE, OPEN_END
from pipeline.replay.markers.marker_time import MIN_VOTERS


def find_provable_markers(
    alignment: Alignment,
    is_evidence: Mask,
    get_coordinator: Callable[[int], CoordinatorCoverage],
    tolerances: Tolerances,
    is_bounded: Mask,
    *,
    log: PartitionCoverage,
) -> Mask:
    """Takes the markers that are evidence by the clocks, and flags those that are evidence whatever the clocks did.

    A marker is evidence if the copied coordinator log would hold its transaction. `is_bounded` flags the markers whose
    clock is shown to agree with that of their coordinator.
    """
    markers = alignment.markers
    skew_ms = alignment.skew_ms
    is_provable = is_evidence.copy()
    unproven = alignment.find_unexplained(is_evidence)
    for partition in set(markers.coordinator_partition[unproven].tolist()):
        coordinator = get_coordinator(partition)
        is_same_coordinator = markers.coordinator_partition == partition
        matched = np.flatnonzero(is_same_coordinator & (alignment.matches >= 0))
        if coordinator.frontier_ms != NEVER:
            # On a clock that is ahead, a marker of a transaction that was cleaned away looks newer.
            added_ms = alignment.expected.added_ms[alignment.matches[matched]]
            first_known = matched[added_ms > coordinator.frontier_ms].min(initial=OPEN_END)
            may_be_older = (is_same_coordinator & ~is_bounded)[unproven] & (unproven < first_known)
            is_provable[unproven[may_be_older]] = False
        if coordinator.read_until_ms == ALWAYS:
            continue
        completed = matched[alignment.expected.end_ms[alignment.matches[matched]] != OPEN_END]
        last_certain = find_last_certain(alignment, alignment.matches[completed])
        proven_until = -1 if last_certain is None else completed[last_certain]
        is_recent = markers.ms + tolerances.patience_ms > _find_copied_ms(
            coordinator, log, tolerances
        )
        may_be_newer = is_recent | is_set_back(markers.ms, skew_ms) | ~is_bounded
        needs_proof = is_same_coordinator & may_be_newer
        for marker in unproven[needs_proof[unproven] & (unproven > proven_until)]:
            count_before = np.searchsorted(completed, marker)
            is_provable[marker] &= count_before > 0 and _has_written_past(
                coordinator,
                alignment,
                marker,
                completed[count_before - 1],
                is_bounded=is_bounded[marker],
            )
    return is_provable


def _find_copied_ms(
    coordinator: CoordinatorCoverage, log: PartitionCoverage, tolerances: Tolerances
) -> int:
    """Returns a time after which a coordinator's log was copied, as far as that holds on the clock of a partition.

    If that clock is behind, or the given start of the copy is too late, a marker that was written during the copy looks
    older. Only a fetch, a checkpoint or an earlier copy shows the order of the two logs.
    """
    is_ordered = log.follows_noted_ends or log.quiet_since_ms is not None
    if is_ordered:
        return coordinator.copied_ms
    return min(coordinator.copied_ms, log.find_renewed_ms(tolerances))


def find_last_certain(alignment: Alignment, rows: Longs) -> int | None:
    """Returns the last position in some matched transactions of one coordinator whose match is certain.

    Under version 2 every match is. The last few matches by time may be wrong because a clock jumped, and so may all
    that follow a clock that was set back.
    """
    expected = alignment.expected
    is_named = expected.transaction_version[rows] == 2
    order = np.argsort(expected.prepare_offset[rows])
    is_timed = ~is_named
    is_timed[order] &= ~is_set_back(expected.prepare_ms[rows[order]], alignment.skew_ms)
    certain = np.append(np.flatnonzero(is_named), np.flatnonzero(is_timed)[: 1 - MIN_VOTERS])
    return int(certain.max()) if len(certain) else None


def _has_written_past(
    coordinator: CoordinatorCoverage,
    alignment: Alignment,
    marker: int,
    previous: int,
    *,
    is_bounded: bool,
) -> bool:
    """Whether the coordinator certainly wrote past a marker, measured from the previous one if its clocks agree."""
    ms = alignment.markers.ms
    leader_epoch = alignment.markers.leader_epoch
    expected = alignment.expected
    skew_ms = alignment.skew_ms
    row = alignment.matches[previous]
    passed_ms = int(ms[marker] - ms[previous])
    complete_ms = int(expected.end_ms[row])
    activity = coordinator.alive.get(expected.complete_leader_epoch[row])
    return (
        activity is not None
        and passed_ms >= 0
        and (is_bounded or leader_epoch[marker] == leader_epoch[previous])
        and expected.prepare_ms[row] - skew_ms <= ms[previous] <= complete_ms + skew_ms
        and compute_waited_ms(activity, complete_ms) > passed_ms + skew_ms
    )


def is_late_by_order(alignment: Alignment, markers: Longs, is_late: Mask) -> Mask:
    """Whether each marker follows a punctual one whose Prepare* lies after its own Complete*.

    That needs no clock. One broker's may have been set just before the marker, and the other's just after it.
    """
    rows = alignment.matches[markers]
    expected = alignment.expected
    newest_prepare = np.where(is_late, NONE, expected.prepare_offset[rows])
    for group in group_row_numbers(alignment.markers.coordinator_partition[markers]):
        newest_prepare[group] = np.maximum.accumulate(newest_prepare[group])
    return np.asarray(newest_prepare > expected.complete_offset[rows])


def find_doubtful_transactions(
    alignment: Alignment, is_unproven: Mask, select_by_producer: Callable[[int], Longs]
) -> Mask:
    """Flags the transactions that an ambiguous, untimed or unproven marker may fit, whatever the clocks were.

    Such a marker lies between two matched ones. Its transaction had not ended when the first one's was decided, and
    was decided before the second one's ended. An untimed marker puts the transactions of all producers in doubt.
    """
    markers = alignment.markers
    expected = alignment.expected
    matches = alignment.matches
    is_doubtful = np.zeros(len(expected.producer_id), np.bool_)
    if len(ambiguous := np.flatnonzero(alignment.is_ambiguous)):
        is_doubtful |= alignment.pair(ambiguous, np.arange(len(is_doubtful))).has_marker(
            any_outcome=True
        )
    complete_offset = np.where(expected.complete_offset == NONE, OPEN_END, expected.complete_offset)

    def doubt_overlapping(rows: Longs, begins: Longs, ends: Longs) -> None:
        order = np.argsort(begins)
        furthest_ends = np.maximum.accumulate(np.append(NONE, ends[order]))
        begun_counts = np.searchsorted(begins[order], complete_offset[rows])
        is_doubtful[rows] |= furthest_ends[begun_counts] > expected.prepare_offset[rows]

    is_loose = (matches < 0) & (alignment.is_untimed | alignment.is_ambiguous | is_unproven)
    is_firm = (matches >= 0) & ~alignment.is_untimed & ~alignment.is_repeat
    for partition in set(markers.coordinator_partition[is_loose].tolist()):
        is_same_coordinator = markers.coordinator_partition == partition
        firm = np.flatnonzero(is_same_coordinator & is_firm)
        loose = np.flatnonzero(is_same_coordinator & is_loose)
        next_firm = np.searchsorted(firm, loose)
        begins = np.append(NONE, expected.prepare_offset[matches[firm]])[next_firm]
        ends = np.append(complete_offset[matches[firm]], OPEN_END)[next_firm]
        producer_ids = np.where(alignment.is_untimed[loose], NONE, markers.producer_id[loose])
        for group in group_row_numbers(producer_ids):
            if producer_ids[group[0]] == NONE:
                rows = np.flatnonzero(expected.coordinator_partition == partition)
            else:
                rows = select_by_producer(producer_ids[group[0]])
            doubt_overlapping(rows, begins[group], ends[group])
    return is_doubtful
