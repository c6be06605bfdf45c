"""Compares the entries of producer snapshots with the batches before them (Kafka: `ProducerStateManager`)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from functools import partial
from operator import itemgetter

import numpy as np
import pyarrow as pa
from pyarrow.compute import field

from pipeline.detect.common.broker_files import PRODUCER_KEY, LogPlace
from pipeline.replay.columns import NONE, Longs, group_row_numbers
from pipeline.silver.facts import Facts, Row, find_last_before, select_details, to_arrays
from pipeline.silver.joins import Query
from pipeline.wire.batch import CONTROL_ABORT, CONTROL_COMMIT, MAX_SEQUENCE, NO_SEQUENCE
from pipeline.wire.sidecars.producer_snapshot import SnapshotEntry
from schemas import bronze, silver

SnapshotOffsets = Mapping[int, list[int]]
"""Replica id -> the offsets of its snapshots, in order. A snapshot describes the batches below its offset."""
_ENTRY = ("replica_id", "end_offset", *SnapshotEntry._fields)
_MARKER = ("is_control", "control_type", "coordinator_epoch")
_BATCH = ("base_offset", "last_offset", "base_sequence", "producer_epoch", "max_timestamp_ms")
_TRANSACTION = ("first_offset", "marker_offset", "is_transactional")


def find_wrong_entries(facts: Facts, places: Mapping[int, LogPlace]) -> list[Row]:
    """Returns the entries of replayed replicas that the log contradicts, each with the `difference` in words.

    An entry `is_foreign` if its producer has no batch before the snapshot.
    """
    snapshots = defaultdict(list)
    for file in facts.plan.files:
        is_checked = file.kind == "snapshot" and file.replica_id in places
        if is_checked and facts.replica_by_id[file.replica_id].is_replayed:
            snapshots[file.replica_id].append(file.base_offset)
    ends = {replica_id: sorted(offsets) for replica_id, offsets in snapshots.items()}
    # A control batch that the cleaner emptied does not change the producer's state.
    has_outcome = field("control_type").isin([CONTROL_ABORT, CONTROL_COMMIT])
    is_marker = has_outcome & (field("coordinator_epoch") >= 0)
    return facts.join(
        partial(_check_producer, {replica_id: places[replica_id] for replica_id in ends}),
        PRODUCER_KEY,
        select_details(bronze.SIDECAR, _ENTRY, ends, entry_kind="producer_snapshot"),
        Query(
            bronze.BATCH,
            (*PRODUCER_KEY, *_BATCH, *_MARKER),
            (field("producer_id") >= 0) & (~field("is_control") | is_marker),
            {"replica_id": ends},
            partial(_keep_last_batches, ends),
        ),
        Query(
            silver.PARTITION_TXN,
            (*PRODUCER_KEY, *_TRANSACTION),
            field("first_offset").is_valid() & field("is_transactional"),
            {"replica_id": ends},
            partial(_keep_open_at_snapshots, ends),
        ),
    )


def count_boundaries(ends: SnapshotOffsets, replica_ids: Longs, offsets: Longs) -> Longs:
    """Counts for each offset the boundaries of its replica, such as snapshots, that lie at or below it."""
    counts = np.empty_like(offsets)
    for rows in group_row_numbers(replica_ids):
        counts[rows] = np.searchsorted(ends[replica_ids[rows[0]]], offsets[rows], "right")
    return counts


def _keep_last_batches(ends: SnapshotOffsets, piece: pa.Table) -> pa.Table:
    """Keeps each producer's last data batch and last marker between two snapshots. Null becomes -1."""
    columns = piece.select([*PRODUCER_KEY, "is_control", "base_offset"])
    replica_ids, producer_ids, is_control, offsets = to_arrays(columns).values()
    keys = [count_boundaries(ends, replica_ids, offsets), is_control, producer_ids, replica_ids]
    order = np.lexsort([offsets, *keys])
    is_last = np.append(np.any([np.diff(key[order]) != 0 for key in keys], axis=0), True)
    return pa.table(to_arrays(piece.take(order[is_last])))


def _keep_open_at_snapshots(ends: SnapshotOffsets, piece: pa.Table) -> pa.Table:
    columns = to_arrays(piece)
    at_start, at_marker = (
        count_boundaries(ends, columns["replica_id"], columns[name])
        for name in ("first_offset", "marker_offset")
    )
    return piece.filter((at_start < at_marker) | (columns["marker_offset"] == NONE))


def _check_producer(
    places: Mapping[int, LogPlace], entries: list[Row], batches: list[Row], transactions: list[Row]
) -> Iterator[Row]:
    batches.sort(key=itemgetter("base_offset"))
    transactions.sort(key=itemgetter("first_offset"))
    data_batches = [batch for batch in batches if not batch["is_control"]]
    markers = [batch for batch in batches if batch["is_control"]]
    for entry in entries:
        place, end = places[entry["replica_id"]], entry["end_offset"]
        start = place.history_start_offset
        data = find_last_before(data_batches, "base_offset", end)
        marker = find_last_before(markers, "base_offset", end)
        # An entry is judged only if all that it describes lies in the complete part of the log.
        described = {entry["last_offset"], *(row["base_offset"] for row in (data, marker) if row)}
        if not start < end <= place.log_end_offset or min(described - {NONE}, default=NONE) < start:
            continue
        transaction = find_last_before(transactions, "first_offset", end)
        difference = _compare_batches(entry, data, marker, start)
        if difference := difference or _compare_transaction(entry, transaction, start):
            yield entry | {"difference": difference, "is_foreign": not data and not marker}


def _compare_batches(
    entry: Row, data: Row | None, marker: Row | None, history_start: int
) -> str | None:
    """Describes the first field that no broker would have written. Brokers of different versions differ in some."""
    is_ended = marker and (not data or marker["base_offset"] > data["last_offset"])
    newest = marker if is_ended else data
    producer_epoch = newest["producer_epoch"] if newest else NONE
    last_offsets, sequence, delta = {NONE}, NO_SEQUENCE, 0
    # A marker of a higher epoch makes the broker forget the producer's batches.
    if data and data["producer_epoch"] == producer_epoch:
        last_offsets, delta = {data["last_offset"]}, data["last_offset"] - data["base_offset"]
        if data["base_sequence"] != NO_SEQUENCE:
            sequence = (data["base_sequence"] + delta) % (MAX_SEQUENCE + 1)
    if marker and is_ended:
        last_offsets.add(marker["base_offset"])
    times = {row["max_timestamp_ms"] for row in (data, marker) if row}
    checks = [
        ("epoch", "producer_epoch", {producer_epoch}),
        ("coordinator epoch", "coordinator_epoch", {NONE, (marker or entry)["coordinator_epoch"]}),
        ("last offset", "last_offset", last_offsets),
    ]
    # Without a data batch, these fields may describe one that retention removed.
    if data or history_start == 0:
        checks += [
            ("last sequence", "last_sequence", {sequence}),
            ("offset delta", "offset_delta", {0, delta}),
            ("timestamp", "timestamp_ms", {NONE, *times}),
        ]
    for words, column, allowed in checks:
        if entry[column] not in allowed:
            return _describe_difference(words, entry[column], max(allowed))
    return None


def _compare_transaction(entry: Row, transaction: Row | None, history_start: int) -> str | None:
    in_snapshot, in_log = entry["current_txn_first_offset"], None
    if transaction:
        marker_offset = transaction["marker_offset"]
        if marker_offset is None or marker_offset >= entry["end_offset"]:
            in_log = transaction["first_offset"]
    if in_snapshot == in_log or min({in_snapshot, in_log} - {None}) < history_start:
        return None
    return _describe_difference("open transaction's first offset", in_snapshot, in_log)


def _describe_difference(words: str, *values: int | None) -> str:
    in_snapshot, in_log = ("none" if value in (None, NONE) else value for value in values)
    return f"its {words} is {in_snapshot} in the snapshot, but {in_log} in the log"
