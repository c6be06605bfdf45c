"""Decides which rows of a partition the next incremental audit needs.

A row is *provisional* if it is open, unusual or not certainly matched. The next run judges and writes it again, until
retention removes it. Ordinary rows are *context* if the rules look at them when they judge a provisional or a new
row. The next run has them, but does not write them again. A marker and its transaction are always kept together.
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np
import pyarrow as pa

from pipeline.coverage.log_coverage import ALWAYS, NEVER
from pipeline.coverage.night import MAX_AGE_MS, Night, NightLog
from pipeline.replay.columns import Longs, Mask
from pipeline.replay.markers.alignment import ABORT
from pipeline.replay.markers.intervals import NONE, OPEN_END
from pipeline.replay.markers.partition import NEAR, Partition
from pipeline.silver.alignment import Judged
from pipeline.storage.arrow_arrays import to_longs

_OWN_NEIGHBOURS = 2
"""The rules about markers that end the wrong records look at so many transactions of the same producer."""
_JUDGEMENTS = ("judgement", "outside", "zombie", "reason_code")


class Selection(NamedTuple):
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
) -> tuple[Selection, Selection]:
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
    is_kept = is_last & (is_in_history | (is_young & (ends >= log.log_start_offset)))
    if (partition := judged.partition) is None:
        nothing = np.zeros(0, np.bool_)
        is_provisional |= is_kept & ~is_closed
        return Selection(is_provisional, is_kept | is_provisional), Selection(nothing, nothing)

    recent_ms = night.horizon_ms - partition.tolerances.patience_ms
    is_unusual = _find_unusual_txns(txns, judged, partition, recent_ms)
    is_unusual = is_open | (is_unusual & is_in_history & standing.is_txn_due)
    is_lacking = _find_lacking_markers(partition, producer_ids[is_open]) & standing.is_expected_due
    matches, is_matched = judged.matches, judged.matches >= 0
    is_unflushed = (partition.txns.marker_type == ABORT) & (ends >= log.flushed_offset)
    is_provisional |= is_unusual | (is_unflushed & is_in_history & standing.is_txn_due)
    is_waiting = np.append(is_lacking | standing.is_delivered_again, False)[matches]
    is_provisional |= is_waiting & standing.is_txn_due & is_in_history

    is_context = _find_context(partition, is_unusual, is_lacking, recent_ms)
    is_near_open = _find_context(partition, is_open, np.zeros_like(is_lacking), None)
    is_kept |= is_provisional | is_waiting | is_near_open | (is_context & is_in_history)
    is_paired = np.zeros_like(is_lacking)
    is_paired[matches[is_kept & is_matched]] = True
    is_kept |= np.append(is_paired, False)[matches]  # A transaction may have several markers.
    is_provisional |= is_kept & ~is_closed
    is_expected_kept = (is_paired | is_lacking) & ~standing.is_delivered_again
    return Selection(is_provisional, is_kept), Selection(
        is_lacking | standing.is_delivered_again, is_expected_kept
    )


def _find_unusual_txns(
    txns: pa.Table, judged: Judged, partition: Partition, recent_ms: int
) -> Mask:
    alignments, columns = judged.txn_columns["alignment"], partition.txns
    is_unusual = (alignments != "aligned") & (alignments != "none")
    # Such a marker is settled only if no run can ever read its transaction.
    is_context, is_not_copied = alignments == "context", alignments == "not_copied"
    for number in np.unique(columns.coordinator_partition[is_context | is_not_copied]).tolist():
        is_own = columns.coordinator_partition == number
        if partition.get_coordinator(number).frontier_ms != ALWAYS:
            is_unusual &= ~(is_own & is_context & (columns.marker_ms < recent_ms))
        if not partition.has_coordinator_log(number):
            is_unusual &= ~(is_own & is_not_copied)
    for name in set(_JUDGEMENTS) & judged.txn_columns.keys():
        is_unusual |= to_longs(judged.txn_columns[name].is_valid(), 0) > 0
    epochs = columns.marker_coordinator_epoch
    is_stale = (epochs != NONE) & (epochs < to_longs(txns["coordinator_epoch_before"], NONE))
    return np.asarray(is_unusual | is_stale)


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
    by_producer = np.lexsort((expected.transaction_offset, expected.producer_id))
    own = by_producer[
        _spread(np.flatnonzero(is_unmarked[by_producer]), _OWN_NEIGHBOURS, len(is_lacking))
    ]
    first_markers = partition.alignment.first_marker[own]
    is_context[partition.txn_of_marker[first_markers[first_markers >= 0]]] = True
    return is_context


def _spread(positions: Longs, distance: int, count: int) -> Mask:
    """Flags the positions of an array that are at most a distance away from one of some positions."""
    begins = np.bincount((positions - distance).clip(0, count), minlength=count + 1)
    ends = np.bincount((positions + distance + 1).clip(0, count), minlength=count + 1)
    return np.asarray(np.cumsum(begins - ends)[:count] > 0)
