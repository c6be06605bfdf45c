"""Says what `__consumer_offsets` alone shows of each commit: its transaction, its outcome, and where its range begins.

A commit and the marker of its transaction lie in the same log. So the task that reads the commits of a log also reads
its transactions, and neither is shuffled to find the other.
"""

from collections.abc import Iterable, Iterator, Mapping

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.applications.by_count.ledger.links import (
    LINK_COLUMNS,
    choose_codes,
    link_transactions,
    to_nullable,
)
from pipeline.bronze.coverage.nights.night import NightLog
from pipeline.replay.columns import HIGH, LOW, Longs, Mask
from pipeline.replay.markers.partition import Key
from pipeline.silver.ledger_logs import LedgerLog
from pipeline.silver.stateful import group_sorted
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.arrow_arrays import build_batch, has_value, to_batch, to_longs
from pipeline.storage.tables.scan import Scan
from pipeline.storage.tables.search import Only, Search
from schemas import silver
from schemas.applications import TRANSACTION_INPUT, InputReason, LedgerOutcome
from schemas.codes import OFFSETS_TOPIC

_COPIED = (
    "copy", "topic", "partition", "offsets_partition", "record_offset", "group_id", "is_transactional", "append_ms",
    "committed_offset", "producer_id", "producer_epoch", "ownership", "owner_member_id", "owner_process_id",
    "group_protocol", "group_member_count",
)  # fmt: skip
_OF_TRANSACTION = (
    "transactional_id", "transaction_offset", "transaction_key", "marker_offset", "marker_ms", "marker_epoch",
)  # fmt: skip
_OF_PREVIOUS = ("previous_committed_offset", "previous_record_offset")
_OF_NIGHT = ("is_provisional", "is_carried")
_DERIVED = ("link", "outcome", "count_reason", "first_offset", *_OF_NIGHT)

COMMITS = Search(
    silver.COMMITTED_OFFSET,
    (*_COPIED, *_OF_PREVIOUS, *_OF_NIGHT, "outcome", "marker_offset"),
    where=(pc.field("outcome") != "superseded") | pc.field("marker_offset").is_valid(),
)
"""This leaves out a commit that a later one of its own transaction replaced."""
TXNS = Search(
    silver.PARTITION_TXN, (*LINK_COLUMNS, "first_offset", "is_counted_again", "is_carried")
)
DESCRIBED = pa.schema(
    map(build_arrow_schema(TRANSACTION_INPUT).field, (*_COPIED, *_OF_TRANSACTION, *_DERIVED))
).append(pa.field("previous_record_offset", pa.int64()))
"""What is known of a commit without its input partition. A tombstone has no `committed_offset`."""


def describe_commits(
    logs: Mapping[Key, LedgerLog], txns: Scan, pieces: Iterable[pa.Table]
) -> Iterator[pa.RecordBatch]:
    """Turns rows of `COMMITS` into `DESCRIBED`. Each batch of the result is of one log.

    The commits are stored log by log, so the task holds the `TXNS` of only one log at a time.
    """
    for copy, of_copy in group_sorted(map(to_batch, pieces), "copy"):
        for partition, of_log in group_sorted(of_copy, "offsets_partition"):
            log = logs[copy, OFFSETS_TOPIC, partition]
            of_replica: Only = {"replica_id": [log.replica_id], "is_transactional": [True]}
            own_txns = OffsetsTxns(to_batch(txns.replace_conditions(of_replica, None).read()))
            for commits in of_log:
                yield _describe(commits, own_txns.find(commits), log)


class OffsetsTxns:
    """The `TXNS` of one partition of `__consumer_offsets`.

    A commit belongs to the last transaction that its producer began before it, unless that one had ended. Say that
    producer 7 has a transaction from offset 10 to its marker at 12, and an open one from 20 on:

        producer_id   record_offset   its transaction begins at
        7             11              10
        7             15              null
        7             25              20
        8             25              null
    """

    def __init__(self, txns: pa.RecordBatch) -> None:
        producer_ids = to_longs(txns["producer_id"], LOW)
        first_offsets = to_longs(txns["first_offset"], LOW)
        self._txns = txns
        self._producer_ids = np.unique(producer_ids)
        self._first_offsets = np.sort(first_offsets)
        starts = self._rank(producer_ids, first_offsets)
        self._rows = pa.array(starts.argsort())
        self._starts = np.sort(starts)

    def find(self, commits: pa.RecordBatch) -> pa.RecordBatch:
        """Returns the transaction of each commit, or a row of nulls."""
        producer_ids = to_longs(commits["producer_id"], LOW)
        offsets = to_longs(commits["record_offset"], LOW)
        latest = self._starts.searchsorted(self._rank(producer_ids, offsets), "right") - 1
        rows = self._rows.take(to_nullable(latest, latest >= 0))
        is_of_producer = to_longs(self._txns["producer_id"].take(rows), HIGH) == producer_ids
        is_before_marker = offsets <= to_longs(self._txns["marker_offset"].take(rows), HIGH)
        return self._txns.take(pc.if_else(is_of_producer & is_before_marker, rows, None))

    def _rank(self, producer_ids: Longs, offsets: Longs) -> Longs:
        """Returns a number that places each pair among the transactions, by producer and then by offset."""
        producer_ranks = self._producer_ids.searchsorted(producer_ids)
        offset_ranks = self._first_offsets.searchsorted(offsets, "right")
        ranks: Longs = producer_ranks * (len(self._first_offsets) + 1) + offset_ranks
        return ranks


def _describe(commits: pa.RecordBatch, txns: pa.RecordBatch, log: LedgerLog) -> pa.RecordBatch:
    """`txns` has a row for each commit. It is linked by the rule that also links the outputs."""
    linked = link_transactions(txns)
    outcomes = choose_codes(
        {
            LedgerOutcome.COMMITTED: has_value(commits["outcome"], "materialised", "no_group"),
            LedgerOutcome.SUPERSEDED: has_value(linked["outcome"], LedgerOutcome.COMMITTED),
            LedgerOutcome.ABORTED: has_value(linked["outcome"], LedgerOutcome.ABORTED),
            LedgerOutcome.UNDECIDED: np.ones(len(commits), np.bool_),
        }
    )
    columns = {name: commits[name] for name in _COPIED}
    columns |= {name: linked[name] for name in _OF_TRANSACTION}
    columns["link"] = pc.if_else(commits["is_transactional"], linked["link"], None)
    columns["outcome"] = outcomes
    columns |= _find_range_starts(commits, outcomes, log)
    if log.night:
        columns |= _assign_to_night(commits, txns, log.night)
    return build_batch(DESCRIBED, columns, len(commits))


def _find_range_starts(
    commits: pa.RecordBatch, outcomes: pa.Array, log: LedgerLog
) -> dict[str, pa.Array]:
    """A range begins at the commit that was replaced, if no other commit can be missing between the two.

    That holds if the replaced commit lies in the unbroken part of the log. The cleaner keeps the last commit below its
    checkpoint. So if only the cleaner has removed records, it also holds for each commit from that checkpoint on.
    """
    lacks_records = log.lacks_records or log.has_unread_records or log.start_offset > 0
    is_certain = np.zeros(len(commits), np.bool_)
    if not log.has_unread_records:
        is_certain |= to_longs(commits["previous_record_offset"], 0) >= log.unbroken_offset
    if not lacks_records and log.unbroken_offset <= log.cleaner_offset:
        is_certain |= to_longs(commits["record_offset"], LOW) >= log.cleaner_offset

    previous = to_longs(commits["previous_committed_offset"], LOW)
    may_take_effect = has_value(outcomes, LedgerOutcome.COMMITTED, LedgerOutcome.UNDECIDED)
    has_start = is_certain & (previous >= 0) & may_take_effect
    gap_reason = InputReason.COMMITS_MISSING if lacks_records else InputReason.COMMITS_COMPACTED
    reasons = {
        InputReason.UNDECIDED: has_value(outcomes, LedgerOutcome.UNDECIDED),
        InputReason.ABORTED: has_value(outcomes, LedgerOutcome.ABORTED),
        InputReason.SUPERSEDED: has_value(outcomes, LedgerOutcome.SUPERSEDED),
        gap_reason: ~is_certain,
    }
    return {
        "first_offset": to_nullable(previous, has_start),
        "previous_record_offset": pc.if_else(has_start, commits["previous_record_offset"], None),
        "count_reason": choose_codes(reasons),
    }


def _assign_to_night(
    commits: pa.RecordBatch, txns: pa.RecordBatch, night: NightLog
) -> dict[str, Mask]:
    """A transactional commit belongs to the night of its transaction. If this run lacks that, an earlier run had it."""
    has_txn = _is_true(txns["producer_id"].is_valid())
    is_provisional = pc.if_else(has_txn, txns["is_counted_again"], commits["is_provisional"])
    is_carried = _is_true(commits["is_carried"]) | _is_true(txns["is_carried"])
    is_continued = night.reason is None
    if is_continued:
        is_carried |= _is_true(commits["is_transactional"]) & ~has_txn
    return {"is_provisional": _is_true(is_provisional), "is_carried": is_carried}


def _is_true(flags: pa.Array) -> Mask:
    return to_longs(flags, 0) > 0
