"""Decides which rows of a partition the next incremental audit needs.

A row is *provisional* if it is open, unusual or not certainly matched. The next run judges and writes it again, until
retention removes it. Ordinary rows are *context* if the rules look at them when they judge a provisional or a new
row. The next run has them, but does not write them again.

A marker without its transaction would look unexpected, and a transaction without its marker would look unfinished. So
rows are kept or forgotten in *groups*. An aligned marker and its transaction are one group. All other markers and
transactions of a producer between two such pairs are one group too, because any of them may belong together.
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np
import pyarrow as pa

from pipeline.coverage.night import MAX_AGE_MS, Night, NightLog
from pipeline.replay.columns import Longs, Mask, group_row_numbers
from pipeline.replay.log_coverage import ALWAYS, NEVER
from pipeline.replay.markers.alignment import ABORT
from pipeline.replay.markers.intervals import NONE, OPEN_END
from pipeline.replay.markers.partition import NEAR, Partition
from pipeline.silver.producers.alignment import Judged
from pipeline.storage.arrow_arrays import to_longs

_OWN_NEIGHBOURS = 2
"""The rules about markers that end the wrong records look at so many transactions of the same producer."""
_VOTERS = 16
"""Before version 2, markers are matched by time. So many aligned pairs on each side show the clocks of a group."""
_PROVEN_BY_MARKER = ("wrong_outcome", "wrong_epoch")
"""These faults need no other batch of the partition, so a full audit finds them in a compacted part too."""
_JUDGEMENTS = ("judgement", "outside", "zombie", "reason_code")


class KeptRows(NamedTuple):
    """Some rows of `silver.partition_txn` or `silver.transaction_partition`. `is_kept` means saved for the next run."""

    is_provisional: Mask
    is_kept: Mask


class Standing(NamedTuple):
    """What is known of the rows of a partition before they are judged.

    Attributes:
        is_txn_due: The partition transaction is new or was provisional, so this run writes it.
        is_expected_due: The same for an expected marker.
        is_delivered_again: The coordinator's replay gives the expected marker to the next run too.
    """

    is_txn_due: Mask
    is_expected_due: Mask
    is_delivered_again: Mask


def select_rows(
    txns: pa.Table, judged: Judged, standing: Standing, night: Night, log: NightLog
) -> tuple[KeptRows, KeptRows]:
    """Returns the selection among the partition transactions, and that among the expected markers."""
    producer_ids, ends = to_longs(txns["producer_id"], 0), to_longs(txns["marker_offset"], NONE)
    is_closed, is_open = ends != NONE, to_longs(txns["is_open"], 0) > 0
    ends = np.where(is_closed, ends, to_longs(txns["last_offset"], NONE))
    is_in_history = ends >= log.cleaned_offset
    is_provisional = is_open | (is_in_history & ~is_closed)
    is_provisional |= to_longs(txns["last_irregular_offset"], NONE) >= log.cleaned_offset
    is_provisional &= standing.is_txn_due
    # The last row of a producer tells its next marker from a repeat, and keeps its sequence in the state.
    is_last = np.append(producer_ids[1:] != producer_ids[:-1], True)[: len(txns)]
    is_young = to_longs(txns["marker_ms"], NEVER) >= night.as_of_ms - MAX_AGE_MS
    # The cleaner leaves some batches where they are, and a night does not see when it removes them.
    may_be_in_log = is_in_history | (is_young & (ends >= log.log_start_offset))
    is_kept = is_last & may_be_in_log
    if (partition := judged.partition) is None:
        nothing = np.zeros(0, np.bool_)
        is_provisional |= is_kept & ~is_closed
        return KeptRows(is_provisional, is_kept | is_provisional), KeptRows(nothing, nothing)

    recent_ms = night.horizon_ms - partition.tolerances.patience_ms
    groups = _number_groups(judged, partition)
    is_unusual = _find_unusual_txns(txns, judged, partition, night)
    is_wrong = np.isin(judged.txn_columns["alignment"], _PROVEN_BY_MARKER)
    is_unusual &= np.where(is_wrong, may_be_in_log, is_in_history)
    is_unusual = is_open | (is_unusual & standing.is_txn_due)
    is_lacking = _find_lacking_markers(partition, producer_ids[is_open]) & standing.is_expected_due
    is_lacking &= ~_find_overtaken(partition, groups, is_unusual, recent_ms)
    is_unflushed = (partition.txns.marker_type == ABORT) & (ends >= log.flushed_offset)
    is_waiting = groups.select(is_unusual, is_lacking | standing.is_delivered_again)[groups.of_txns]
    # The group after a lacking marker waits too. If that marker is missing, the next one has ended its records.
    is_waiting |= np.roll(groups.select(np.zeros_like(is_unusual), is_lacking), 1)[groups.of_txns]
    is_waiting |= np.append(is_lacking | standing.is_delivered_again, False)[judged.matches]
    is_provisional |= is_unusual
    is_provisional |= (
        (is_unflushed | (is_waiting & groups.is_member)) & is_in_history & standing.is_txn_due
    )

    is_context = _find_context(partition, is_unusual, is_lacking, recent_ms)
    is_near_open = _find_context(partition, is_open, np.zeros_like(is_lacking), None)
    is_kept |= is_provisional | is_near_open | (is_context & is_in_history)
    is_live = groups.select(is_unusual, is_lacking)
    pair_count = _OWN_NEIGHBOURS if (partition.expected.transaction_version == 2).all() else _VOTERS
    is_wanted = _spread(np.flatnonzero(is_live), 2 * pair_count, len(is_live))
    is_wanted = groups.complete(is_wanted | groups.select(is_kept, standing.is_delivered_again))
    is_kept |= is_wanted[groups.of_txns] & groups.is_member
    is_provisional |= is_kept & ~is_closed
    is_expected_kept = is_wanted[groups.of_expected] & ~standing.is_delivered_again
    return KeptRows(is_provisional, is_kept), KeptRows(
        is_lacking | standing.is_delivered_again, is_expected_kept
    )


def find_settled(partition: Partition, night: Night) -> Mask:
    """Flags the partition transactions whose marker is so old that no later record can be its transaction."""
    txns, tolerances = partition.txns, partition.tolerances
    numbers, positions = np.unique(txns.coordinator_partition, return_inverse=True)
    read_ms = [partition.get_coordinator(number).read_until_ms for number in numbers.tolist()]
    until_ms = np.minimum(np.array(read_ms, np.int64), night.horizon_ms) - tolerances.patience_ms
    return np.asarray((txns.marker_ms != NONE) & (txns.marker_ms < until_ms[positions]))


class _Groups(NamedTuple):
    """The group of each row. The numbers follow the order of each producer. Aligned pairs have the odd ones.

    Attributes:
        is_member: False for a marker whose transaction no run has read. It needs no other row, and none needs it.
        links: Two rows of group numbers. A marker in the first group is matched to a transaction in the second.
    """

    of_txns: Longs
    of_expected: Longs
    is_member: Mask
    links: Longs
    size: int

    def select(self, of_txns: Mask, of_expected: Mask) -> Mask:
        """Flags the groups of some partition transactions and of some expected markers."""
        is_selected = np.zeros(self.size, np.bool_)
        is_selected[self.of_txns[of_txns & self.is_member]] = True
        is_selected[self.of_expected[of_expected]] = True
        return is_selected

    def complete(self, is_selected: Mask) -> Mask:
        """Adds the groups to which some groups are linked, and the aligned pairs around their other rows."""
        is_loose = self.select(self.of_txns % 2 == 0, self.of_expected % 2 == 0)
        while True:
            more = is_selected | _spread(np.flatnonzero(is_selected & is_loose), 1, self.size)
            more[self.links[:, is_selected[self.links].any(axis=0)]] = True
            if (more == is_selected).all():
                return is_selected
            is_selected = more


def _number_groups(judged: Judged, partition: Partition) -> _Groups:
    alignments, expected = judged.txn_columns["alignment"], partition.expected
    # An earlier night's verdict may have replaced the alignment, so this night's match has to confirm it.
    first_markers = partition.alignment.first_marker
    is_paired = first_markers >= 0
    paired_txns = partition.txn_of_marker[first_markers[is_paired]]
    is_good = alignments[paired_txns] == "aligned"
    is_paired[np.flatnonzero(is_paired)] = is_good
    is_aligned = np.zeros(len(alignments), np.bool_)
    is_aligned[paired_txns[is_good]] = True
    producer_ids = np.union1d(partition.txns.producer_id, expected.producer_id)

    def number(own_ids: Longs, is_pair: Mask) -> Longs:
        return np.asarray(2 * (np.cumsum(is_pair) + producer_ids.searchsorted(own_ids)) - is_pair)

    of_txns = number(partition.txns.producer_id, is_aligned)
    order = np.lexsort((expected.transaction_offset, expected.producer_id))
    of_expected = np.empty(len(order), np.int64)
    of_expected[order] = number(expected.producer_id[order], is_paired[order])
    # A marker that ended foreign records is reported for another transaction than its own. It needs both.
    txns = np.append(np.arange(len(of_txns)), partition.txn_of_marker)
    rows = np.append(judged.matches, partition.alignment.matches)
    links = np.stack((of_txns[txns[rows >= 0]], of_expected[rows[rows >= 0]]))
    return _Groups(
        of_txns,
        of_expected,
        is_member=(alignments != "context") & (alignments != "not_copied"),
        links=links[:, links[0] != links[1]],
        size=2 * (int(is_aligned.sum()) + len(producer_ids)),
    )


def _find_unusual_txns(txns: pa.Table, judged: Judged, partition: Partition, night: Night) -> Mask:
    recent_ms = night.horizon_ms - partition.tolerances.patience_ms
    alignments, columns = judged.txn_columns["alignment"], partition.txns
    is_unusual = (alignments != "aligned") & (alignments != "none")
    is_context, is_not_copied = alignments == "context", alignments == "not_copied"
    is_harmless = (alignments == "resent") & (columns.first_offset == NONE)
    is_harmless |= (alignments == "ambiguous") & ~_find_awaiting_voters(partition)
    is_unusual &= ~(is_harmless & find_settled(partition, night))
    for number in np.unique(columns.coordinator_partition[is_context | is_not_copied]).tolist():
        is_own = columns.coordinator_partition == number
        # Such a marker is settled only if no run can ever read its transaction.
        if partition.get_coordinator(number).frontier_ms != ALWAYS:
            is_unusual &= ~(is_own & is_context & (columns.marker_ms < recent_ms))
        if not partition.has_coordinator_log(number):
            is_unusual &= ~(is_own & is_not_copied)
    for name in set(_JUDGEMENTS) & judged.txn_columns.keys():
        is_unusual |= to_longs(judged.txn_columns[name].is_valid(), 0) > 0
    epochs = columns.marker_coordinator_epoch
    is_stale = (epochs != NONE) & (epochs < to_longs(txns["coordinator_epoch_before"], NONE))
    return np.asarray(is_unusual | is_stale)


def _find_awaiting_voters(partition: Partition) -> Mask:
    """Flags the partition transactions with the last markers of each pair of clocks. Later ones may decide them."""
    is_awaiting = np.zeros(len(partition.txns.producer_id), np.bool_)
    for group in group_row_numbers(*partition.markers.get_clocks()):
        is_awaiting[partition.txn_of_marker[group[-_VOTERS:]]] = True
    return is_awaiting


def _find_lacking_markers(partition: Partition, open_producer_ids: Longs) -> Mask:
    """Flags the transactions that may lack their marker. They decide whether open records were committed.

    One that ended before the partition's history no longer matters, unless its producer has open records.
    """
    expected = partition.expected
    is_lacking = ~partition.is_surely_marked
    if partition.coverage.history_start_offset and partition.history_from_ms != OPEN_END:
        is_past = expected.end_ms < partition.history_from_ms - partition.tolerances.clock_skew_ms
        is_lacking &= ~is_past | np.isin(expected.producer_id, open_producer_ids)
    return np.asarray(is_lacking)


def _find_overtaken(
    partition: Partition, groups: _Groups, is_unusual: Mask, recent_ms: int
) -> Mask:
    """Flags the transactions whose marker is only uncertain, if a later one of their producer surely has its marker.

    That marker has ended all their records. They still count if the producer has an older unusual marker, because they
    may be what excuses its records.
    """
    txns, expected = partition.txns, partition.expected
    is_sure = (
        partition.is_surely_marked & (groups.of_expected % 2 == 1) & (expected.end_ms < recent_ms)
    )
    sure = np.flatnonzero(is_sure)[np.argsort(groups.of_expected[is_sure])]
    following = groups.of_expected[sure].searchsorted(groups.of_expected, "right")
    is_overtaken = np.append(expected.producer_id[sure], NONE)[following] == expected.producer_id
    is_overtaken &= (partition.statuses == "present") | (partition.statuses == "ambiguous")
    is_old = is_unusual & (txns.marker_offset != NONE) & (txns.marker_ms < recent_ms)
    return np.asarray(is_overtaken & ~np.isin(expected.producer_id, txns.producer_id[is_old]))


def _find_context(
    partition: Partition, is_unusual: Mask, is_lacking: Mask, recent_ms: int | None
) -> Mask:
    """Flags the partition transactions near some rows. With `recent_ms`, the end of the log counts too."""
    txns, markers, expected = partition.txns, partition.markers, partition.expected
    offsets = np.append(txns.first_offset[is_unusual], txns.marker_offset[is_unusual])
    is_unmarked = is_lacking & (partition.alignment.first_marker < 0)
    times_ms = np.append(expected.added_ms[is_unmarked], expected.prepare_ms[is_unmarked])
    times_ms, latest_ms = times_ms[times_ms != NONE], np.maximum.accumulate(markers.ms)
    positions = [
        markers.offset.searchsorted(offsets[offsets != NONE]),
        latest_ms.searchsorted(times_ms),
        latest_ms.searchsorted(times_ms - partition.tolerances.clock_skew_ms),
    ]
    is_near = np.zeros(len(markers.offset), np.bool_)
    if recent_ms is not None:
        positions.append(latest_ms.searchsorted([recent_ms]))
        is_near |= latest_ms >= recent_ms
    is_near |= _spread(np.concatenate(positions), NEAR + 1, len(is_near))
    is_context = _spread(np.flatnonzero(is_unusual), _OWN_NEIGHBOURS, len(is_unusual))
    is_context[partition.txn_of_marker[is_near]] = True
    return is_context


def _spread(positions: Longs, distance: int, count: int) -> Mask:
    """Flags the positions of an array that are at most a distance away from one of some positions."""
    begins = np.bincount((positions - distance).clip(0, count), minlength=count + 1)
    ends = np.bincount((positions + distance + 1).clip(0, count), minlength=count + 1)
    return np.asarray(np.cumsum(begins - ends)[:count] > 0)
