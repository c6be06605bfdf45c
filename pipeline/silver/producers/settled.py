"""Decides which rows of a partition the next incremental audit needs. `select_rows` is the rule.

A row is *provisional* if it is open, recent, unusual or not certainly matched, or waits for such a row. The next run
judges and writes it again, until it is settled or retention removes it.
Ordinary rows are *context* if the rules look at them when they judge a provisional or a new
row. The next run has them, but does not write them again. `nightly.py` follows some rows through two nights.

A marker without its transaction would look unexpected, and a transaction without its marker would look unfinished. So
rows are kept or forgotten in *groups*. An aligned marker and its transaction are one group. All other markers and
transactions of a producer between two such pairs are one group too, because any of them may belong together.
These groups have nothing to do with consumer groups.

For example, a producer commits 60 transactions under version 2, long before the horizon. The marker of number 20 is an
ABORT instead of a COMMIT:

    transactions       what happens   why
    20                 provisional    Its marker has the wrong outcome.
    9 to 19, 21 to 31  context        They are at most `NEAR` + 1 markers away from it.
    50 to 60           context        They are as near to the end of the log, where the next run continues.
    1 to 8, 32 to 49   forgotten      No rule will look at them. Each goes together with its marker.

Here, `txns` are the transactions as the partition shows them (`silver.partition_txn`), ordered by producer. `expected`
are the markers that the coordinators' logs call for (`silver.transaction_partition`). A mask has one flag for each row
of either, or for each group.
"""

from typing import NamedTuple

import numpy as np

from pipeline.bronze.coverage.nights.night import MAX_AGE_MS, Night, NightLog
from pipeline.replay.columns import Longs, Mask, group_row_numbers, is_one_of
from pipeline.replay.log_coverage import ALWAYS
from pipeline.replay.markers.alignment import ABORT
from pipeline.replay.markers.intervals import NONE, OPEN_END
from pipeline.replay.markers.labels import MarkerAlignment, MarkerStatus
from pipeline.replay.markers.partition import NEAR, PartitionHistory
from pipeline.silver.array_rows import Columns
from pipeline.silver.producers.partition_rows import Judged

_OWN_NEIGHBOURS = 2
"""The rules about markers that end the wrong records look at so many transactions of the same producer."""
_VOTERS = 16
"""Before version 2, markers are matched by time. So many aligned pairs on each side show the clocks of a group."""
_GROUPS_PER_PAIR = 2
"""An aligned pair is one group, and the loose rows after it are another."""
_PROVEN_BY_MARKER = (MarkerAlignment.WRONG_OUTCOME, MarkerAlignment.WRONG_EPOCH)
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
    txns: Columns, judged: Judged, standing: Standing, night: Night, log: NightLog
) -> tuple[KeptRows, KeptRows]:
    """Returns the selection among the partition transactions, and that among the expected markers."""
    places = _locate_txns(txns, night, log)
    is_provisional = _find_unfinished_or_irregular(txns, places, log) & standing.is_txn_due
    # The last row of a producer tells its next marker from a repeat, and keeps its sequence in the state.
    is_kept = _find_last_of_producers(places.producer_id) & places.may_be_in_log

    if (partition := judged.partition) is None:
        is_kept |= is_provisional
        nothing = np.zeros(0, np.bool_)
        of_expected = KeptRows(nothing, nothing)
    else:
        recent_ms = night.horizon_ms - partition.tolerances.patience_ms
        groups = _number_groups(judged, partition)

        # 1. The rows that are unsettled themselves.
        is_unusual = _find_unusual_txns(txns, judged, partition, night)
        is_unusual &= _find_provable(judged, places) & standing.is_txn_due
        is_unusual |= places.is_open
        is_lacking = _find_lacking_markers(partition, places.producer_id[places.is_open])
        is_lacking &= standing.is_expected_due
        is_lacking &= ~_find_overtaken(partition, groups, is_unusual, recent_ms)
        unsettled = _Unsettled(is_unusual, is_lacking, standing.is_delivered_again)
        is_provisional |= is_unusual

        # 2. The rows that wait for those, and the aborts that have yet to be compared with `.txnindex`.
        is_waiting = _find_waiting(judged, groups, unsettled)
        is_unflushed = (partition.txns.marker_type == ABORT) & (
            places.end_offset >= log.flushed_offset
        )
        is_provisional |= (is_waiting | is_unflushed) & places.is_in_history & standing.is_txn_due
        # The next ledger needs all parts of a transaction that it counts again, even those that have left the log.
        is_counted_again = judged.take_from_match(standing.is_delivered_again, otherwise=False)
        is_provisional |= is_counted_again & standing.is_txn_due

        # 3. Their context.
        is_context = _find_context(partition, is_unusual, is_lacking, recent_ms)
        is_near_open = _find_context(partition, places.is_open, np.zeros_like(is_lacking), None)
        is_kept |= is_provisional | is_near_open | (is_context & places.is_in_history)

        # 4. The other rows of their groups.
        is_group_kept = _find_kept_groups(partition, groups, unsettled, is_kept)
        is_kept |= is_group_kept[groups.of_txns] & groups.is_member
        of_expected = KeptRows(
            is_provisional=unsettled.is_expected_provisional,
            is_kept=is_group_kept[groups.of_expected] & ~standing.is_delivered_again,
        )

    # The next run writes every row that has no marker, so such a row cannot be mere context.
    is_provisional |= is_kept & ~places.has_marker
    return KeptRows(is_provisional, is_kept), of_expected


def find_old_markers(partition: PartitionHistory, night: Night) -> Mask:
    """Flags the partition transactions whose marker is so old that no later record can be its transaction."""
    txns = partition.txns
    patience_ms = partition.tolerances.patience_ms
    numbers, positions = np.unique(txns.coordinator_partition, return_inverse=True)
    read_ms = [partition.get_coordinator(number).read_until_ms for number in numbers.tolist()]
    until_ms = np.minimum(np.array(read_ms, np.int64), night.horizon_ms) - patience_ms
    return np.asarray((txns.marker_ms != NONE) & (txns.marker_ms < until_ms[positions]))


class _Places(NamedTuple):
    """Where each partition transaction ends.

    Attributes:
        end_offset: That of its marker, or else of its last record.
        has_marker: A row without one is not always open: it may be about batches outside of transactions.
        is_in_history: Neither retention nor the cleaner has reached its end.
        may_be_in_log: It is in the history, or the cleaner may have left it in the log.
    """

    producer_id: Longs
    end_offset: Longs
    has_marker: Mask
    is_open: Mask
    is_in_history: Mask
    may_be_in_log: Mask


class _Unsettled(NamedTuple):
    """The rows that the next run has to judge again.

    Attributes:
        is_unusual: The partition transaction is open, faulty or not certainly matched.
        is_lacking: The expected marker may be missing.
        is_delivered_again: As in `Standing`.
    """

    is_unusual: Mask
    is_lacking: Mask
    is_delivered_again: Mask

    @property
    def is_expected_provisional(self) -> Mask:
        return self.is_lacking | self.is_delivered_again


class _Groups(NamedTuple):
    """The group of each row. The numbers follow the order of each producer.

    An aligned marker and its transaction are a *pair*. The rows before, between or after the pairs of a producer are a
    *loose* group, which has a number even if it is empty. So if the first producer has an aligned marker, two others
    and another aligned one, their groups are 1, 2, 2 and 3.

    Attributes:
        is_pair: For each group, whether it is a pair.
        is_member: False for a marker whose transaction no run has read. It needs no other row, and none needs it.
        links: Two rows of group numbers. A marker in the first group is matched to a transaction in the second.
    """

    of_txns: Longs
    of_expected: Longs
    is_member: Mask
    links: Longs
    is_pair: Mask

    @property
    def size(self) -> int:
        return len(self.is_pair)

    def select(self, of_txns: Mask, of_expected: Mask) -> Mask:
        """Flags the groups of some partition transactions and of some expected markers."""
        is_selected = np.zeros(self.size, np.bool_)
        is_selected[self.of_txns[of_txns & self.is_member]] = True
        is_selected[self.of_expected[of_expected]] = True
        return is_selected

    def complete(self, is_selected: Mask) -> Mask:
        """Adds the groups to which some groups are linked, and the aligned pairs around their other rows."""
        is_loose = self.select(~self.is_pair[self.of_txns], ~self.is_pair[self.of_expected])
        while True:
            more = is_selected | _spread(np.flatnonzero(is_selected & is_loose), 1, self.size)
            more[self.links[:, is_selected[self.links].any(axis=0)]] = True
            if (more == is_selected).all():
                return is_selected
            is_selected = more


def _locate_txns(txns: Columns, night: Night, log: NightLog) -> _Places:
    marker_offsets = txns["marker_offset"]
    has_marker = marker_offsets != NONE
    end_offsets = np.where(has_marker, marker_offsets, txns["last_offset"])
    is_in_history = end_offsets >= log.cleaned_offset
    # The cleaner leaves some batches where they are, and a night does not see when it removes them.
    is_young = txns["marker_ms"] >= night.as_of_ms - MAX_AGE_MS
    may_be_left = is_young & (end_offsets >= log.log_start_offset)
    return _Places(
        producer_id=txns["producer_id"],
        end_offset=end_offsets,
        has_marker=has_marker,
        is_open=txns["is_open"] > 0,
        is_in_history=is_in_history,
        may_be_in_log=is_in_history | may_be_left,
    )


def _find_unfinished_or_irregular(txns: Columns, places: _Places, log: NightLog) -> Mask:
    """Flags the partition transactions that are provisional whatever the coordinators say."""
    is_unfinished = places.is_open | (places.is_in_history & ~places.has_marker)
    is_irregular = txns["last_irregular_offset"] >= log.cleaned_offset
    return is_unfinished | is_irregular


def _find_last_of_producers(producer_ids: Longs) -> Mask:
    is_last = np.ones(len(producer_ids), np.bool_)
    is_last[:-1] = producer_ids[:-1] != producer_ids[1:]
    return is_last


def _find_provable(judged: Judged, places: _Places) -> Mask:
    """Flags the partition transactions in which a full audit could still find a fault."""
    needs_only_marker = is_one_of(judged.txn_columns["alignment"], _PROVEN_BY_MARKER)
    return np.where(needs_only_marker, places.may_be_in_log, places.is_in_history)


def _find_waiting(judged: Judged, groups: _Groups, unsettled: _Unsettled) -> Mask:
    """Flags the partition transactions whose verdict may change with that of an unsettled row."""
    has_unsettled_row = groups.select(unsettled.is_unusual, unsettled.is_expected_provisional)
    lacks_marker = groups.select(np.zeros_like(unsettled.is_unusual), unsettled.is_lacking)
    # The group after a lacking marker waits too. If that marker is missing, the next one has ended its records.
    is_group_waiting = has_unsettled_row | np.roll(lacks_marker, 1)
    is_match_provisional = judged.take_from_match(
        unsettled.is_expected_provisional, otherwise=False
    )
    return np.asarray((is_group_waiting[groups.of_txns] | is_match_provisional) & groups.is_member)


def _find_kept_groups(
    partition: PartitionHistory, groups: _Groups, unsettled: _Unsettled, is_txn_kept: Mask
) -> Mask:
    """Flags the groups of which the next run gets a row, those around an unsettled row, and all that these need."""
    is_unsettled = groups.select(unsettled.is_unusual, unsettled.is_lacking)
    is_version_2 = (partition.expected.transaction_version == 2).all()
    pair_count = _OWN_NEIGHBOURS if is_version_2 else _VOTERS
    is_neighbour = _spread(np.flatnonzero(is_unsettled), _GROUPS_PER_PAIR * pair_count, groups.size)
    has_kept_row = groups.select(is_txn_kept, unsettled.is_delivered_again)
    return groups.complete(is_neighbour | has_kept_row)


def _number_groups(judged: Judged, partition: PartitionHistory) -> _Groups:
    """Numbers both tables alike: each counts the aligned pairs before a row, and these are the same in both."""
    alignments = judged.txn_columns["alignment"]
    expected = partition.expected
    # An earlier night's verdict may have replaced the alignment, so this night's match has to confirm it.
    first_markers = partition.alignment.first_marker
    is_paired = first_markers >= 0
    paired_txns = partition.txn_of_marker[first_markers[is_paired]]
    is_good = alignments[paired_txns] == MarkerAlignment.ALIGNED
    is_paired[np.flatnonzero(is_paired)] = is_good
    is_aligned = np.zeros(len(alignments), np.bool_)
    is_aligned[paired_txns[is_good]] = True
    producer_ids = np.union1d(partition.txns.producer_id, expected.producer_id)

    def number(own_ids: Longs, is_pair: Mask) -> Longs:
        # Each pair and each new producer begins the next loose group. The pair itself comes just before that.
        loose_numbers = _GROUPS_PER_PAIR * (np.cumsum(is_pair) + producer_ids.searchsorted(own_ids))
        return np.asarray(loose_numbers - is_pair)

    of_txns = number(partition.txns.producer_id, is_aligned)
    order = np.lexsort((expected.transaction_offset, expected.producer_id))
    of_expected = np.empty(len(order), np.int64)
    of_expected[order] = number(expected.producer_id[order], is_paired[order])
    # A marker that ended foreign records is reported for another transaction than its own. It needs both.
    txns = np.append(np.arange(len(of_txns)), partition.txn_of_marker)
    rows = np.append(judged.matches, partition.alignment.matches)
    links = np.stack((of_txns[txns[rows >= 0]], of_expected[rows[rows >= 0]]))
    is_pair = np.zeros(_GROUPS_PER_PAIR * (int(is_aligned.sum()) + len(producer_ids)), np.bool_)
    is_pair[of_txns[is_aligned]] = True
    # The alignment `context` means that the marker is older than the history of its coordinator.
    return _Groups(
        of_txns,
        of_expected,
        is_member=(alignments != MarkerAlignment.CONTEXT)
        & (alignments != MarkerAlignment.NOT_COPIED),
        links=links[:, links[0] != links[1]],
        is_pair=is_pair,
    )


def _find_unusual_txns(
    txns: Columns, judged: Judged, partition: PartitionHistory, night: Night
) -> Mask:
    """Flags the partition transactions that are not aligned, that a rule has judged, or whose coordinator was stale."""
    alignments = judged.txn_columns["alignment"]
    is_unusual = (alignments != MarkerAlignment.ALIGNED) & (alignments != MarkerAlignment.NONE)
    is_unusual &= ~_find_harmless(judged, partition, night)
    is_unusual &= ~_find_unmatchable(judged, partition, night)
    for name in set(_JUDGEMENTS) & judged.txn_columns.keys():
        is_unusual |= judged.txn_columns[name].astype(bool)
    epochs = partition.txns.marker_coordinator_epoch
    is_stale = (epochs != NONE) & (epochs < txns["coordinator_epoch_before"])
    return np.asarray(is_unusual | is_stale)


def _find_harmless(judged: Judged, partition: PartitionHistory, night: Night) -> Mask:
    """Flags the old markers that are not aligned, but that no later run will find faulty."""
    alignments = judged.txn_columns["alignment"]
    is_empty_repeat = (alignments == MarkerAlignment.RESENT) & (partition.txns.first_offset == NONE)
    stays_ambiguous = (alignments == MarkerAlignment.AMBIGUOUS) & ~_find_awaiting_voters(partition)
    return np.asarray((is_empty_repeat | stays_ambiguous) & find_old_markers(partition, night))


def _find_unmatchable(judged: Judged, partition: PartitionHistory, night: Night) -> Mask:
    """Flags the markers whose transaction no run can ever read."""
    txns = partition.txns
    recent_ms = night.horizon_ms - partition.tolerances.patience_ms
    is_before_history = judged.txn_columns["alignment"] == MarkerAlignment.CONTEXT
    is_not_copied = judged.txn_columns["alignment"] == MarkerAlignment.NOT_COPIED
    is_unmatchable = np.zeros(len(txns.producer_id), np.bool_)
    for number in np.unique(txns.coordinator_partition[is_before_history | is_not_copied]).tolist():
        is_own = txns.coordinator_partition == number
        if partition.get_coordinator(number).frontier_ms != ALWAYS:
            is_unmatchable |= is_own & is_before_history & (txns.marker_ms < recent_ms)
        if not partition.has_coordinator_log(number):
            is_unmatchable |= is_own & is_not_copied
    return is_unmatchable


def _find_awaiting_voters(partition: PartitionHistory) -> Mask:
    """Flags the partition transactions with the last markers of each pair of clocks. Later ones may decide them."""
    is_awaiting = np.zeros(len(partition.txns.producer_id), np.bool_)
    for group in group_row_numbers(*partition.markers.get_clocks()):
        is_awaiting[partition.txn_of_marker[group[-_VOTERS:]]] = True
    return is_awaiting


def _find_lacking_markers(partition: PartitionHistory, open_producer_ids: Longs) -> Mask:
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
    partition: PartitionHistory, groups: _Groups, is_unusual: Mask, recent_ms: int
) -> Mask:
    """Flags the transactions whose marker is only uncertain, if a later one of their producer surely has its marker.

    That marker has ended all their records. They still count if the producer has an older unusual marker, because they
    may be what excuses its records.
    """
    txns = partition.txns
    expected = partition.expected
    is_sure = (
        partition.is_surely_marked
        & groups.is_pair[groups.of_expected]
        & (expected.end_ms < recent_ms)
    )
    sure = np.flatnonzero(is_sure)[np.argsort(groups.of_expected[is_sure])]
    following = groups.of_expected[sure].searchsorted(groups.of_expected, "right")
    has_sure_successor = (
        np.append(expected.producer_id[sure], NONE)[following] == expected.producer_id
    )
    is_only_uncertain = (partition.statuses == MarkerStatus.PRESENT) | (
        partition.statuses == MarkerStatus.AMBIGUOUS
    )
    is_old_and_unusual = is_unusual & (txns.marker_offset != NONE) & (txns.marker_ms < recent_ms)
    may_be_excuse = np.isin(expected.producer_id, txns.producer_id[is_old_and_unusual])
    return np.asarray(has_sure_successor & is_only_uncertain & ~may_be_excuse)


def _find_context(
    partition: PartitionHistory, is_unusual: Mask, is_lacking: Mask, recent_ms: int | None
) -> Mask:
    """Flags the partition transactions near some rows. With `recent_ms`, the end of the log counts too."""
    txns = partition.txns
    markers = partition.markers
    expected = partition.expected
    # A partition transaction is placed among the markers by its offsets, and a lacking marker by its times.
    offsets = np.append(txns.first_offset[is_unusual], txns.marker_offset[is_unusual])
    is_unmarked = is_lacking & (partition.alignment.first_marker < 0)
    times_ms = np.append(expected.added_ms[is_unmarked], expected.prepare_ms[is_unmarked])
    times_ms = times_ms[times_ms != NONE]
    latest_ms = np.maximum.accumulate(markers.ms)
    positions = [
        markers.offset.searchsorted(offsets[offsets != NONE]),
        latest_ms.searchsorted(times_ms),
        latest_ms.searchsorted(times_ms - partition.tolerances.clock_skew_ms),
    ]
    is_near = np.zeros(len(markers.offset), np.bool_)
    if recent_ms is not None:
        positions.append(latest_ms.searchsorted([recent_ms]))
        is_near |= latest_ms >= recent_ms
    # The rules compare the clocks of `NEAR` markers on each side of a position. One more is kept as a margin.
    is_near |= _spread(np.concatenate(positions), NEAR + 1, len(is_near))
    is_context = _spread(np.flatnonzero(is_unusual), _OWN_NEIGHBOURS, len(is_unusual))
    is_context[partition.txn_of_marker[is_near]] = True
    return is_context


def _spread(positions: Longs, distance: int, count: int) -> Mask:
    """Flags the positions of an array that are at most a distance away from one of some positions."""
    if not len(positions):
        return np.zeros(count, np.bool_)
    begins = np.bincount(np.maximum(positions - distance, 0), minlength=count)[:count]
    ends = np.bincount(np.maximum(positions + distance + 1, 0), minlength=count)[:count]
    return np.asarray((begins - ends).cumsum() > 0)
