"""Takes the proof from a fault that only the times show, because the order of the two logs allows a healthy history.

Before transaction version 2, markers are matched by time (`alignment.py`). If a clock jumps by the pause between two
commits, all later markers fit their neighbour's transaction, and one seems to be missing. So a producer's fault is
proven only if its markers cannot be matched with its decisions by their epochs, outcomes and order alone. In these
examples, the times say that the second transaction has no marker:

    decisions    markers     result
    C C C C      C C C       proven if the log is whole, and the brokers were stopped
    C C C C      C C C       not proven if they were running, because the last marker may be on its way
    C C A C      C A C       proven even then, because the ABORT holds its neighbours in place
    C C C C      C c C C     not proven: c ends no records and looks like a repeat, but may be the second marker

If both logs have their start, a marker can belong to a decision after the copy only if each copied decision has an
earlier marker. So the markers A C prove a fault for the single decision C, even if the brokers were running.

Such a matching may move the end of an incomplete log by as many places as the times show faults or leave unpaired, and
by ten more if both ends are open. Without a limit, two logs that are both cut would always match, by having nothing in
common. If the markers of the partition show a wrong clock, that limit is unknown, and the times prove nothing at all.

Whether a marker is overdue at the end of a log, or has no decision there, depends on how far the logs were read
(`expected_markers.py`, `evidence.py`).

Tests: `tests/replay/test_order.py`, `tests/property/laws/test_any_clock.py`.
"""

from typing import NamedTuple

import numpy as np

from pipeline.replay.columns import Longs, Mask, group_row_numbers
from pipeline.replay.log_coverage import ALWAYS, NEVER, CoordinatorCoverage
from pipeline.replay.markers.alignment import ABORT
from pipeline.replay.markers.intervals import NONE, OPEN_END, take_or_none
from pipeline.replay.markers.labels import MarkerStatus, MissingSign
from pipeline.replay.markers.partition import PartitionHistory

_FREE_PLACES = 10
"""If neither end holds two logs together, a clock that is wrong by so many commits need not show in the times."""


class _Side(NamedTuple):
    """What the times say of some markers, or of some decisions, in the order of their log.

    Attributes:
        is_checked: By its time, it has a counterpart in the copy, even if it is not known which.
        is_needy: In a healthy history, it has a counterpart of its own.
        keys: The producer id, epoch and outcome.
    """

    is_matched: Mask
    is_faulty: Mask
    is_checked: Mask
    is_needy: Mask
    keys: Longs

    def take(self, rows: Longs) -> _Side:
        return _Side._make(column[rows] for column in self)

    def count_unpaired(self) -> int:
        return int((self.is_checked & self.is_needy & ~self.is_matched & ~self.is_faulty).sum())

    def has_fault_after_match(self) -> bool:
        return bool((self.is_faulty & np.logical_or.accumulate(self.is_matched)).any())

    def has_fault_before_match(self) -> bool:
        return bool((self.is_matched & np.logical_or.accumulate(self.is_faulty)).any())

    def flag_inner(self, start_shift: int | None, end_shift: int | None) -> Mask:
        """Leaves out so many at each end. None means that the other log is complete at that end."""
        is_placed = self.is_matched | self.is_faulty
        is_inner = self.is_checked.copy()
        if start_shift is not None:
            is_inner &= np.cumsum(is_placed) > start_shift
            # Only a clock says that the other log still has the counterparts of those before the first match.
            is_inner[: self.is_matched.argmax()] = False
        if end_shift is not None:
            is_inner &= np.cumsum(is_placed[::-1])[::-1] > end_shift
        return is_inner

    def can_serve(self, wanted: Longs, shift: int) -> bool:
        """Whether it has some keys in the same order, at most `shift` places beyond those that were checked."""
        places = np.cumsum(self.is_needy | self.is_checked)  # A repeat takes no place.
        checked = places[self.is_checked] if self.is_checked.any() else places
        is_in_reach = (checked[0] - shift <= places) & (places <= checked[-1] + shift)
        left = iter(self.keys[is_in_reach].tolist())
        return all(key in left for key in wanted.tolist())

    def count_until_served(self, wanted: Longs) -> int:
        """Returns how many of its first keys hold some keys in the same order, or all if they do not."""
        keys, count = self.keys.tolist(), 0
        for key in wanted.tolist():
            try:
                count = keys.index(key, count) + 1
            except ValueError:
                return len(keys)
        return count


def refute_by_order(partition: PartitionHistory) -> None:
    """Sets `partition.is_refuted` for such markers, and a sign for such transactions."""
    alignment = partition.alignment
    is_missing = _find_missing(partition)
    is_odd = _find_odd_markers(partition)
    if alignment.is_untimed.any():
        partition.is_refuted = is_odd | ~partition.is_evidence
        partition.signs[is_missing] = MissingSign.TWO_CLOCKS
        return
    if not (is_missing.any() or is_odd.any()):
        return
    markers = _describe_markers(partition, is_odd)
    decisions = _describe_decisions(partition, is_missing)
    producer_ids = partition.markers.producer_id
    accused = np.append(partition.expected.producer_id[is_missing], producer_ids[markers.is_faulty])
    is_in_history = partition.markers.offset >= partition.coverage.history_start_offset
    involved = np.flatnonzero(np.isin(producer_ids, accused) & is_in_history)
    for group in group_row_numbers(producer_ids[involved]):
        own = involved[group]
        rows = partition.select_by_producer(producer_ids[own[0]])
        rows = rows[partition.expected.prepare_ms[rows] != NONE]
        has_decisions, has_markers = _compare(
            partition, markers.take(own), decisions.take(rows), rows
        )
        if has_markers:
            partition.signs[rows[is_missing[rows]]] = MissingSign.ONLY_BY_TIME
        if has_decisions:
            # If a marker contradicts its decision, that decision needs another marker too.
            partition.is_refuted[own] = markers.is_faulty[own] & (
                has_markers | ~markers.is_matched[own]
            )


def _compare(
    partition: PartitionHistory, markers: _Side, decisions: _Side, rows: Longs
) -> tuple[bool, bool]:
    """Returns whether by order each marker of a producer can have a decision, and each decision a marker."""
    if not len(rows):
        return False, False
    log = partition.coverage
    coordinator = partition.get_coordinator(partition.expected.coordinator_partition[rows[0]])
    shift, start, end = _limit_shifts(partition, coordinator, markers, decisions)
    marker_start = None if coordinator.frontier_ms == NEVER else start
    row_start = None if partition.whole_from_ms == NEVER else start
    needs_decision = markers.flag_inner(
        marker_start, None if coordinator.read_until_ms == ALWAYS else end
    )
    if marker_start is None and row_start is None:
        count = markers.count_until_served(decisions.keys[decisions.is_needy])
        needs_decision[:count] = markers.is_checked[:count]
    needs_decision &= markers.is_needy
    needs_marker = decisions.flag_inner(row_start, None if log.read_until_ms == ALWAYS else end)
    if log.follows_noted_ends:
        # The fetch saw these complete before it took the end of the partition.
        is_noted = partition.expected.complete_offset[rows] < coordinator.noted_offset
        needs_marker |= is_noted & decisions.flag_inner(row_start, None)
    return (
        decisions.can_serve(markers.keys[needs_decision], shift),
        markers.can_serve(decisions.keys[needs_marker & decisions.is_needy], shift),
    )


def _limit_shifts(
    partition: PartitionHistory, coordinator: CoordinatorCoverage, markers: _Side, decisions: _Side
) -> tuple[int, int, int]:
    """Returns by how many places the order may move the matches by time: at most, at the start, and at the end."""
    log = partition.coverage
    shift = int(markers.is_faulty.sum() + decisions.is_faulty.sum())
    shift += abs(markers.count_unpaired() - decisions.count_unpaired())
    skipped = 0
    if partition.whole_from_ms == NEVER and coordinator.frontier_ms == NEVER:
        # Both logs are whole, so the transactions before the first match lack their markers too.
        skipped = int(decisions.is_checked.argmax())
    elif log.read_until_ms != ALWAYS and not log.follows_noted_ends:
        shift += _FREE_PLACES
    shift += skipped

    # An unmatched first or last marker may be the one that a transaction lacks, so all matches may be wrong.
    has_spare_marker = not markers.is_matched[[0, -1]].all()
    if skipped or (has_spare_marker and decisions.is_faulty.any()):
        return shift, shift, shift
    # Otherwise a fault beyond the outermost match is the same under any matching.
    start = shift * (markers.has_fault_after_match() or decisions.has_fault_after_match())
    end = shift * (markers.has_fault_before_match() or decisions.has_fault_before_match())
    return shift, start, end


def _find_missing(partition: PartitionHistory) -> Mask:
    """Flags the missing markers that were sought by time, unless their records are still open."""
    is_missing: Mask = partition.statuses == MarkerStatus.MISSING
    is_missing &= ~partition.alignment.names_marker & ~partition.signs.astype(bool)
    if is_missing.any():
        is_missing[partition.list_owners_of_open_records()] = False
    return is_missing


def _find_odd_markers(partition: PartitionHistory) -> Mask:
    """Flags the markers that were matched by time, and have no decision of their own at that time."""
    alignment = partition.alignment
    is_excused = alignment.is_named | alignment.is_ambiguous | alignment.is_repeat
    is_excused |= alignment.find_regular()
    is_odd: Mask = (partition.is_evidence | (alignment.matches >= 0)) & ~is_excused
    return is_odd & ~alignment.find_stale_aborts(is_odd) if is_odd.any() else is_odd


def _describe_markers(partition: PartitionHistory, is_odd: Mask) -> _Side:
    """A marker that ends no records needs no decision if it may be a repeat, or an operator's.

    An ABORT at the time of its decision is not an operator's. It ends no records if their write came late.
    """
    markers, alignment = partition.markers, partition.alignment
    may_be_by_hand = (markers.type == ABORT) & ~alignment.is_first
    is_needy = ~partition.ends_nothing | ((alignment.originals < 0) & ~may_be_by_hand)
    return _Side(
        is_matched=alignment.is_first,
        is_faulty=is_odd & (is_needy | alignment.is_first),
        is_checked=partition.is_evidence | alignment.is_first | alignment.is_ambiguous,
        is_needy=is_needy,
        keys=np.column_stack(markers.get_keys(np.arange(len(is_odd)))),
    )


def _describe_decisions(partition: PartitionHistory, is_missing: Mask) -> _Side:
    expected = partition.expected
    marker_offsets = take_or_none(partition.markers.offset, partition.alignment.first_marker)
    is_matched = marker_offsets >= partition.coverage.history_start_offset
    return _Side(
        is_matched=is_matched,
        is_faulty=is_missing,
        is_checked=is_matched | is_missing | (partition.statuses == MarkerStatus.AMBIGUOUS),
        is_needy=expected.end_ms != OPEN_END,
        keys=np.column_stack(expected.get_keys(np.arange(len(is_missing)))),
    )
