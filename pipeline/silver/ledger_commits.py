"""Gives each commit its transaction, and brings it to its input partition.

The commits and the partition transactions of one partition of `__consumer_offsets` are stored together, so the task
that reads the former looks up the latter. It then combines the commits of each input partition into a few rows, as
`expected_markers` does, because there may be nearly as many commits as batches.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.inputs.inventory import compute_stable_id
from pipeline.replay.columns import Mask, group_row_numbers
from pipeline.replay.combined import number_combinations, sort_rows
from pipeline.replay.markers.partition import Key
from pipeline.replay.producer.arrays import HIGH, LOW
from pipeline.silver.ledger_links import (
    LINK_COLUMNS,
    choose_codes,
    has_value,
    link_transactions,
    to_nullable,
)
from pipeline.silver.ledger_logs import LedgerLog
from pipeline.silver.ledger_packing import PACKED, pack_by_number
from pipeline.storage.arrow import build_arrow_schema, parse_ddl, to_arrow
from pipeline.storage.arrow_arrays import build_batch, to_batch, to_longs
from pipeline.tables.search import Search
from schemas import silver
from schemas.applications import TRANSACTION_INPUT, InputReason, LedgerOutcome, Link
from schemas.codes import OFFSETS_TOPIC

ADDRESS_COLUMNS = ("copy", "topic", "partition", "offsets_partition")
COMBINED = f"replica_id bigint, {PACKED}"
"""Some `COMMIT` rows of one input partition."""

_INPUT = build_arrow_schema(TRANSACTION_INPUT)
_COPIED = (
    *ADDRESS_COLUMNS,
    "record_offset",
    "group_id",
    "is_transactional",
    "append_ms",
    "committed_offset",
    "ownership",
    "owner_member_id",
    "owner_process_id",
    "group_protocol",
    "group_member_count",
)
_OF_TRANSACTION = (
    "transactional_id",
    "transaction_offset",
    "transaction_key",
    "marker_offset",
    "marker_ms",
    "marker_epoch",
)
_FLAGS = ("is_provisional", "is_carried")
_DECIDED = (
    "producer_id",
    "producer_epoch",
    "link",
    "outcome",
    "first_offset",
    "count_reason",
    *_FLAGS,
)
COMMIT = pa.schema(
    [
        *map(_INPUT.field, (*_COPIED, *_OF_TRANSACTION, *_DECIDED)),
        pa.field("previous_record_offset", pa.int64()),
    ]
)
"""What is known of a commit without its input partition. A tombstone has no `committed_offset`."""

COMMITS = Search(
    silver.COMMITTED_OFFSET,
    (
        *_COPIED,
        "producer_id",
        "producer_epoch",
        "outcome",
        "marker_offset",
        "previous_committed_offset",
        "previous_record_offset",
        *_FLAGS,
    ),
    # This leaves out a commit that a later one of its own transaction replaced.
    where=(pc.field("outcome") != "superseded") | pc.field("marker_offset").is_valid(),
)
_ROWS_AT_ONCE = 1 << 18

ReadTxns = Callable[[int], pa.Table]
"""Returns the rows of `search_txns` for a replica id."""


def search_txns(replica_id: int) -> Search:
    """Returns the search for the partition transactions with commits in one replica of `__consumer_offsets`."""
    return Search(
        silver.PARTITION_TXN,
        (*LINK_COLUMNS, "first_offset", "is_counted_again", "is_carried"),
        {"replica_id": [replica_id], "is_transactional": [True]},
    )


def find_task_id(logs: Mapping[Key, LedgerLog], address: tuple[int, str, int, int]) -> int:
    """Returns the replica id for the `ADDRESS_COLUMNS` of a commit.

    A partition that was not copied gets a hash instead. Only the commits of one group have to meet then.
    """
    log = logs.get(address[:3])
    return log.replica_id if log else compute_stable_id(*address)


def combine_commits(
    logs: Mapping[Key, LedgerLog], read_txns: ReadTxns, pieces: Iterable[pa.Table]
) -> Iterator[pa.RecordBatch]:
    """Turns rows of `COMMITS` into `COMBINED` rows."""
    index: _TransactionIndex | None = None
    for commits in _split_by_log(pieces):
        log = logs[
            commits["copy"][0].as_py(), OFFSETS_TOPIC, commits["offsets_partition"][0].as_py()
        ]
        transactions = {}
        if pc.any(commits["is_transactional"]).as_py():
            if index is None or index.replica_id != log.replica_id:
                index = _TransactionIndex(log.replica_id, read_txns(log.replica_id))
            transactions = index.look_up(commits)
        yield _combine(logs, _describe_commits(commits, transactions, log))


def _split_by_log(pieces: Iterable[pa.Table]) -> Iterator[pa.RecordBatch]:
    """Yields many commits of one partition of `__consumer_offsets` at a time."""
    waiting: list[pa.Table] = []
    waiting_log = None
    for piece in pieces:
        keys = [to_longs(piece[name], LOW) for name in ("copy", "offsets_partition")]
        parts = group_row_numbers(*keys)
        for rows in parts:
            log = keys[0][rows[0]], keys[1][rows[0]]
            if waiting and (log != waiting_log or sum(map(len, waiting)) >= _ROWS_AT_ONCE):
                yield to_batch(pa.concat_tables(waiting))
                waiting = []
            waiting.append(piece if len(parts) == 1 else piece.take(rows))
            waiting_log = log
    if waiting:
        yield to_batch(pa.concat_tables(waiting))


class _TransactionIndex:
    """The partition transactions of one partition of `__consumer_offsets`."""

    def __init__(self, replica_id: int, txns: pa.Table) -> None:
        self.replica_id = replica_id
        rows = to_batch(txns)
        self._columns = link_transactions(rows) | {
            "is_provisional": rows["is_counted_again"],
            "is_carried": rows["is_carried"],
        }
        self._producer_ids = to_longs(txns["producer_id"], LOW)
        self._first_offsets = to_longs(txns["first_offset"], LOW)
        self._marker_offsets = to_longs(txns["marker_offset"], HIGH)

    def look_up(self, commits: pa.RecordBatch) -> dict[str, pa.Array]:
        """Returns the columns of `link_transactions` for each commit. They are null for a plain one."""
        producer_ids = to_longs(commits["producer_id"], LOW)
        offsets = to_longs(commits["record_offset"], LOW)
        near = np.flatnonzero(
            (self._first_offsets <= offsets.max()) & (self._marker_offsets > offsets.min())
        )
        # In the order of producers and offsets, a commit comes after the start of its transaction.
        all_offsets = np.concatenate((self._first_offsets[near], offsets))
        all_producers = np.concatenate((self._producer_ids[near], producer_ids))
        order = sort_rows(all_offsets)
        order = order[sort_rows(all_producers[order])]
        latest = np.maximum.accumulate(np.where(order < len(near), np.arange(len(order)), 0))
        starts = np.empty(len(order), np.int64)
        starts[order] = order[latest]
        starts = starts[len(near) :]
        is_found = (starts < len(near)) & (all_producers[starts] == producer_ids)
        rows = to_nullable(np.append(near, 0)[np.minimum(starts, len(near))], is_found)
        return {name: column.take(rows) for name, column in self._columns.items()}


def _describe_commits(
    commits: pa.RecordBatch, transactions: Mapping[str, pa.Array], log: LedgerLog
) -> pa.RecordBatch:
    """Returns `COMMIT` rows, with the reasons that need nothing but `__consumer_offsets`."""
    nulls = pa.nulls(len(commits), pa.string())
    is_effective = has_value(commits["outcome"], "materialised", "no_group")
    ended_as = transactions.get("outcome", nulls)
    outcomes = {
        LedgerOutcome.COMMITTED: is_effective,
        LedgerOutcome.ABORTED: has_value(ended_as, LedgerOutcome.ABORTED),
        LedgerOutcome.SUPERSEDED: has_value(ended_as, LedgerOutcome.COMMITTED),
        LedgerOutcome.UNDECIDED: ~is_effective,
    }
    outcome = choose_codes(outcomes)
    is_uncertain = ~_is_previous_certain(commits, log)
    is_missing = log.lacks_records or log.has_unread_records or log.start_offset > 0
    reasons = {
        InputReason.UNDECIDED: has_value(outcome, LedgerOutcome.UNDECIDED),
        InputReason.ABORTED: has_value(outcome, LedgerOutcome.ABORTED),
        InputReason.SUPERSEDED: ~is_effective,
        InputReason.COMMITS_MISSING if is_missing else InputReason.COMMITS_COMPACTED: is_uncertain,
    }
    previous = to_longs(commits["previous_committed_offset"], LOW)
    has_previous = (is_effective | reasons[InputReason.UNDECIDED]) & ~is_uncertain & (previous >= 0)
    unknown_link = choose_codes({Link.UNKNOWN: to_longs(commits["is_transactional"], 0) > 0})
    columns = dict(transactions) | {
        name: commits[name] for name in (*_COPIED, "producer_id", "producer_epoch")
    }
    columns |= {
        "link": pc.coalesce(transactions.get("link", nulls), unknown_link),
        "outcome": outcome,
        "count_reason": choose_codes(reasons),
        "first_offset": to_nullable(previous, has_previous),
        "previous_record_offset": to_nullable(
            to_longs(commits["previous_record_offset"], LOW), has_previous
        ),
    }
    if log.night is not None:
        columns |= _choose_flags(commits, transactions, is_continued=log.night.reason is None)
    return build_batch(COMMIT, columns, len(commits))


def _choose_flags(
    commits: pa.RecordBatch, transactions: Mapping[str, pa.Array], *, is_continued: bool
) -> dict[str, Mask]:
    """A transactional commit belongs to the night of its transaction. If this run lacks that, an earlier run had it."""
    own, of_txn = (
        {name: to_longs(rows[name], 0) > 0 for name in _FLAGS}
        for rows in (commits, transactions or commits)
    )
    is_linked = np.zeros(len(commits), np.bool_)
    if transactions:
        is_linked = to_longs(transactions["link"].is_valid(), 0) > 0
    is_left_over = is_continued & (to_longs(commits["is_transactional"], 0) > 0) & ~is_linked
    return {
        "is_provisional": np.where(is_linked, of_txn["is_provisional"], own["is_provisional"]),
        "is_carried": own["is_carried"] | of_txn["is_carried"] | is_left_over,
    }


def _is_previous_certain(commits: pa.RecordBatch, log: LedgerLog) -> Mask:
    """Whether no commit can be missing between each commit and the one that it replaced.

    The cleaner keeps the last commit below its checkpoint. So the first commit after that point is certain too.
    """
    previous = to_longs(commits["previous_record_offset"], 0)
    is_certain = previous >= log.unbroken_offset
    if not (log.lacks_records or log.start_offset) and log.unbroken_offset <= log.cleaner_offset:
        is_certain |= to_longs(commits["record_offset"], LOW) >= log.cleaner_offset
    return is_certain & (not log.has_unread_records)


def _combine(logs: Mapping[Key, LedgerLog], commits: pa.RecordBatch) -> pa.RecordBatch:
    topics = to_longs(commits["topic"].dictionary_encode().indices, LOW)
    partitions = number_combinations(topics, to_longs(commits["partition"], LOW))
    addresses = commits.select(ADDRESS_COLUMNS).take(partitions.first).to_pydict().values()
    task_ids = [find_task_id(logs, address) for address in zip(*addresses)]
    rows = [
        (task_ids[number], *packed)
        for number, *packed in pack_by_number(commits, partitions.number)
    ]
    return to_batch(to_arrow(rows, parse_ddl(COMBINED)))
