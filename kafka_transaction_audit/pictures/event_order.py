"""Puts the records, batches and markers of a transactional id into one order.

Within a log, the offsets give the order. Between logs there are only clocks, and that of a client may be far off.
"""

import heapq
import math
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from enum import IntEnum, auto
from typing import NamedTuple

from kafka_transaction_audit.pictures.rows import Row, TransactionalIdRows
from kafka_transaction_audit.pictures.style import has_client_time
from pipeline.model.grouping import group_rows
from pipeline.report.words import name_partition


class Phase(IntEnum):
    """The order of a transaction's events if their times are equal."""

    BEGIN = auto()
    WRITE = auto()
    DECIDE = auto()
    MARK = auto()
    COMPLETE = auto()
    AFTERWARDS = auto()


_PHASES = {
    "Ongoing": Phase.BEGIN,
    "PrepareCommit": Phase.DECIDE,
    "PrepareAbort": Phase.DECIDE,
    "CompleteCommit": Phase.COMPLETE,
    "CompleteAbort": Phase.COMPLETE,
}


class OrderedEvent(NamedTuple):
    """A row with its place. `lane` is the name of a partition, or None for a record of the coordinator."""

    placed_ms: float
    transaction_number: int
    phase: Phase
    lane: str | None
    row: Row


def order_events(rows: TransactionalIdRows) -> list[OrderedEvent]:
    """Returns all events. Those of one log keep the order of their offsets, whatever their times are."""
    first_offsets = [transaction["offset"] for transaction in rows.transactions]
    steps = [
        OrderedEvent(
            placed_ms=step["time_ms"] or 0,
            transaction_number=bisect_right(first_offsets, step["offset"]) - 1,
            phase=_PHASES.get(step["state"], Phase.AFTERWARDS),
            lane=None,
            row=step,
        )
        for step in rows.steps
    ]
    logs = [
        list(_place_batches(name, batches, rows))
        for name, batches in group_rows(rows.batches, name_partition).items()
    ]
    return list(heapq.merge(steps, *logs, key=lambda event: event[:3]))


def _place_batches(
    lane: str, batches: Sequence[Row], rows: TransactionalIdRows
) -> Iterator[OrderedEvent]:
    """A client's time is kept before the batch's marker. Unless the batch is a fault, it is kept in its transaction.

    Otherwise a healthy write would stand before the partition was added, or after the decision, like a late write.
    """
    for batch in batches:
        ended_ms = batch["time_ms"] if batch["is_control"] else batch["marker_ms"]
        number, added_ms, decided_ms = _find_transaction(batch, rows.transactions)
        placed_ms = batch["time_ms"] or 0
        if has_client_time(batch):
            if not any(mark.is_fault and mark.is_at_batch(batch) for mark in rows.marks):
                placed_ms = min(max(placed_ms, added_ms), decided_ms)
            placed_ms = min(placed_ms, math.inf if ended_ms is None else ended_ms)
        phase = Phase.MARK if batch["is_control"] else Phase.WRITE
        yield OrderedEvent(placed_ms, number, phase, lane, batch)


def _find_transaction(batch: Row, transactions: Sequence[Row]) -> tuple[int, float, float]:
    """Returns the number of a batch's transaction, when that added the partition, and when it was decided.

    The replay has matched the markers. A batch without a marker can only belong to a transaction that has not ended.
    """
    has_marker = batch["is_control"] or batch["marker_offset"] is not None
    matched = batch["coordinator_partition"], batch["transaction_offset"]
    for number, transaction in enumerate(transactions):
        is_matched = (transaction["coordinator_partition"], transaction["offset"]) == matched
        if is_matched or not (has_marker or transaction["is_ended"]):
            for listed in transaction["partitions"] or ():
                if (listed["topic"], listed["partition"]) == (batch["topic"], batch["partition"]):
                    return number, listed["added_ms"] or 0, transaction["prepare_ms"] or math.inf
    return len(transactions), 0, math.inf
