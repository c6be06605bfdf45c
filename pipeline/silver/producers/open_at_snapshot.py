"""Restores open transactions whose beginning is no longer in the log.

A broker loads its newest producer snapshot and replays the batches after it (Kafka: `UnifiedLog.rebuildProducerState`).
So a transaction stays open, under its first offset, when retention or DeleteRecords has passed that offset.

For example, a log starts at offset 100, and its snapshot says that producer 7 has a transaction open since offset 40.
If no marker of producer 7 follows, it gets an open row with the first offset 40, even if none of its batches is left.

`partition_txns.py` adds these rows to the others. `replay/markers/txn_judgement.py` decides whether they hang.

Tests: `tests/detect/test_old_and_torn.py`, `tests/detect/test_open_transactions.py`.
"""

from collections.abc import Iterable
from typing import NamedTuple

import numpy as np

from pipeline.model.grouping import group_values
from pipeline.model.query import Query
from pipeline.replay.columns import LOW, Longs
from pipeline.replay.log_coverage import ProducerState
from pipeline.replay.markers.partition import Key
from pipeline.silver.facts import Facts
from pipeline.wire.sidecars.producer_snapshot import SnapshotEntry


class _OpenEntry(NamedTuple):
    replica_id: int
    entry: SnapshotEntry


_OPEN_BELOW_HISTORY = Query(
    _OpenEntry,
    f"""SELECT /*+ BROADCAST(snapshot) */ replica_id, struct({", ".join(SnapshotEntry._fields)}) AS entry
    FROM {{sidecar}} JOIN {{snapshots}} AS snapshot USING (replica_id, end_offset)
    WHERE :snapshots AND entry_kind = 'producer_snapshot' AND current_txn_first_offset < history_start_offset""",
    needs=("snapshots", "sidecar"),
    inputs={"snapshots": "replica_id bigint, end_offset bigint, history_start_offset bigint"},
)


def read_producer_states(facts: Facts) -> dict[Key, ProducerState]:
    """Returns the state of each partition whose history is cut, if a snapshot has the whole log after it.

    All replicas count, because one that was created after the cut does not know the transaction.
    """
    replayed = {
        replica.key: replica
        for replica in facts.replicas
        if replica.is_replayed and replica.history_start_offset
    }
    logs = {
        peer.replica_id: log
        for peer in facts.replicas
        if (log := replayed.get(peer.key))
        and (peer.topic_id, peer.max_leader_epoch) == (log.topic_id, log.max_leader_epoch)
    }
    unreadable = {row.file for row in facts.unreadable}
    newest: dict[int, int] = {}
    for file in facts.plan.files:
        log = logs.get(file.replica_id) if file.kind == "snapshot" else None
        is_usable = log and log.unbroken_offset <= file.base_offset <= log.log_end_offset
        if is_usable and file.name not in unreadable:
            newest[file.replica_id] = max(file.base_offset, newest.get(file.replica_id, 0))
    wanted = ((key, offset, logs[key].history_start_offset) for key, offset in newest.items())
    rows = facts.select(_OPEN_BELOW_HISTORY, snapshots=wanted)
    entries = group_values((row.replica_id, row.entry) for row in rows)
    snapshots = group_values(
        (logs[replica_id].key, (offset, entries[replica_id]))
        for replica_id, offset in newest.items()
    )
    return {key: _merge_replicas(sorted(of_replicas)) for key, of_replicas in snapshots.items()}


def _merge_replicas(snapshots: list[tuple[int, list[SnapshotEntry]]]) -> ProducerState:
    """Takes the offset and the entries of each replica's snapshot, in offset order, and returns one state.

    A transaction is disputed if a snapshot from after its first offset does not hold it open, while another does.
    """
    merged = {entry.producer_id: entry for _, entries in snapshots for entry in entries}
    first_offsets = {entry.current_txn_first_offset for entry in merged.values()}
    disputed = frozenset(
        first_offset
        for offset, entries in snapshots
        for first_offset in first_offsets - {entry.current_txn_first_offset for entry in entries}
        if first_offset < offset
    )
    return ProducerState(snapshots[-1][0], tuple(sorted(merged.values())), disputed)


def restore_open(
    txns: dict[str, Longs], entries: Iterable[SnapshotEntry], unbroken_offset: int
) -> dict[str, Longs]:
    """Applies snapshot entries to the arrays of `PartitionTransactionBuilder.finish`.

    An open transaction gets its true first offset, or a row without batches if none is left.
    """
    added: list[tuple[int, dict[str, int]]] = []
    for entry in sorted(entries):
        first_offset = entry.current_txn_first_offset
        start, end = txns["producer_id"].searchsorted([entry.producer_id, entry.producer_id + 1])
        is_ended = (txns["marker_offset"][start:end] > first_offset).any()
        if is_ended or first_offset >= unbroken_offset:
            continue
        if start < end and not txns["has_marker"][end - 1]:
            if txns["is_transactional"][end - 1]:
                txns["txn_first_offset"][end - 1] = first_offset
                epochs = txns["coordinator_epoch_before"]
                epochs[end - 1] = max(epochs[end - 1], _get_coordinator_epoch(entry))
        elif entry.last_offset < unbroken_offset:
            run_number = txns["run_number"][end - 1] + 1 if start < end else 0
            added.append((int(end), _build_row(entry, run_number)))
    if not added:
        return txns
    positions = [position for position, _ in added]
    return {
        name: np.insert(values, positions, [row.get(name, LOW) for _, row in added])
        for name, values in txns.items()
    }


def _build_row(entry: SnapshotEntry, run_number: int) -> dict[str, int]:
    """Returns the row of an open transaction that has no batch left, from its entry in the snapshot."""
    zeros = ("has_marker", "batch_count", "record_count", "size_bytes", "irregular_count")
    return dict.fromkeys(zeros, 0) | {
        "producer_id": entry.producer_id,
        "run_number": run_number,
        "is_transactional": 1,
        "txn_first_offset": entry.current_txn_first_offset,
        "last_offset": max(entry.last_offset, entry.current_txn_first_offset),
        "min_epoch": entry.producer_epoch,
        "max_epoch": entry.producer_epoch,
        "coordinator_epoch_before": _get_coordinator_epoch(entry),
    }


def _get_coordinator_epoch(entry: SnapshotEntry) -> int:
    return entry.coordinator_epoch if entry.coordinator_epoch >= 0 else LOW
