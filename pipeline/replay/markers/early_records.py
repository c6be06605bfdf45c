"""Looks for the records of a transaction that is older than all markers in its partition.

Usually such a transaction has left the log with its marker, or it wrote to an earlier topic of the same name. But if
its marker was lost, its records are still there, and the producer's first marker in the log has ended them.

A timestamp within that transaction is not enough of a sign, because Kafka Streams gives records the time of their
input. So it needs one of these beside it:

* The timestamp is a broker's.
* The partition's leader changed before the marker, as it does whenever a marker is skipped or truncated. But a leader
  also changes in a healthy cluster. So this does not count if the producer's later records are stamped as early,
  although the markers before them are there.
* The log is whole, and the records begin at sequence 0. So their epoch has not written to an earlier topic. A commit
  rarely writes nothing, so for a commit the timestamp may then also be older, as in a backfill.
"""

from typing import NamedTuple

import numpy as np

from pipeline.replay.columns import group_row_numbers, is_one_of
from pipeline.replay.markers.alignment import COMMIT
from pipeline.replay.markers.expected_markers import ExpectedMarker
from pipeline.replay.markers.intervals import NONE, take_or_none
from pipeline.replay.markers.labels import MarkerStatus, MissingSign
from pipeline.replay.markers.partition import PartitionHistory


class FirstRecords(NamedTuple):
    """The records that the first marker of a producer ends.

    Attributes:
        epoch, timestamp_ms: The lowest of their batches.
        begins_epoch: They begin at sequence 0.
        stamps_old_times: Later records of the producer are stamped before the end of the transaction before theirs.
    """

    epoch: int
    timestamp_ms: int
    marker_ms: int
    has_broker_time: bool
    has_leader_changed: bool
    begins_epoch: bool
    is_log_whole: bool
    stamps_old_times: bool

    def suggest_lost_marker(self, txn: ExpectedMarker, skew_ms: int) -> bool:
        """Whether they seem to be the records of a transaction that was complete before their marker."""
        if txn.added_ms is None or txn.prepare_ms is None or txn.complete_ms is None:
            return False
        if txn.producer_epoch != self.epoch or self.marker_ms <= txn.complete_ms + skew_ms:
            return False
        if self.timestamp_ms > txn.prepare_ms:
            return False
        is_first_write = self.begins_epoch and self.is_log_whole
        if is_first_write and txn.outcome == COMMIT:
            return True
        is_within = (txn.start_ms or txn.added_ms) - skew_ms <= self.timestamp_ms
        is_surely_earlier = self.has_broker_time and self.timestamp_ms < txn.prepare_ms - skew_ms
        fits_election = self.has_leader_changed and not self.stamps_old_times
        return is_within and (is_surely_earlier or fits_election or is_first_write)


def find_early_records(partition: PartitionHistory) -> None:
    """Checks for each producer the first unmarked transaction that ended after its first records were stamped."""
    txns = partition.txns
    skew_ms = partition.tolerances.clock_skew_ms
    unmarked = np.flatnonzero(partition.alignment.first_marker < 0)
    statuses = partition.statuses[unmarked]
    unchecked = unmarked[is_one_of(statuses, (MarkerStatus.CONTEXT, MarkerStatus.AMBIGUOUS))]
    for group in group_row_numbers(partition.expected.producer_id[unchecked]):
        rows = unchecked[group]
        producer_id = partition.expected.producer_id[rows[0]]
        txn = int(txns.producer_id.searchsorted(producer_id))
        if txn == len(txns.producer_id) or txns.producer_id[txn] != producer_id:
            continue
        if (records := _describe_first_records(partition, txn)) is None:
            continue
        end_ms = partition.expected.end_ms[rows]
        earlier = rows[end_ms >= records.timestamp_ms]
        for row in sorted(earlier.tolist(), key=partition.expected.end_ms.item)[:1]:
            if records.suggest_lost_marker(partition.get_expected_marker(row), skew_ms):
                partition.signs[row] = MissingSign.EARLY_RECORDS


def _describe_first_records(partition: PartitionHistory, txn: int) -> FirstRecords | None:
    """Returns None unless they have a marker, the log is whole up to it, and its clock can be trusted."""
    txns = partition.txns
    if (
        NONE in (txns.marker_ms[txn], txns.first_timestamp_ms[txn])
        or txns.first_offset[txn] < partition.coverage.history_start_offset
        or not partition.do_clocks_agree(txns.marker_offset[txn])
    ):
        return None
    return FirstRecords(
        epoch=txns.min_epoch[txn],
        timestamp_ms=txns.first_timestamp_ms[txn],
        marker_ms=txns.marker_ms[txn],
        has_broker_time=txns.first_append_ms[txn] != NONE,
        has_leader_changed=0 <= txns.first_leader_epoch[txn] < txns.marker_leader_epoch[txn],
        begins_epoch=txns.first_sequence[txn] == 0 and not partition.is_offsets,
        is_log_whole=partition.coverage.history_start_offset == 0,
        stamps_old_times=_stamps_old_times(partition, txn),
    )


def _stamps_old_times(partition: PartitionHistory, first_txn: int) -> bool:
    """Takes the first partition transaction of a producer. Its others follow that one."""
    txns = partition.txns
    end = txns.producer_id.searchsorted(txns.producer_id[first_txn], "right")
    later = np.arange(first_txn + 1, end)
    later = later[
        (txns.first_timestamp_ms[later] != NONE) & (txns.marker_offset[later - 1] != NONE)
    ]
    previous_markers = partition.markers.offset.searchsorted(txns.marker_offset[later - 1])
    previous_txns = partition.alignment.matches[previous_markers]
    decided_ms = take_or_none(partition.expected.prepare_ms, previous_txns)
    return bool((txns.first_timestamp_ms[later] < decided_ms).any())
