"""Runs the coordinator replay over `bronze.txn_state` and makes the rows of `silver.coordinator`.

All records of a transactional id go to one task. They arrive there in windows of offsets, so a task that gets an id
with millions of records replays them in several rounds and never holds them all.
"""

from __future__ import annotations

import dataclasses
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, groupby, islice
from operator import attrgetter
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.replay.coordinator.state_machine import IdReplay, Owner, Step
from pipeline.replay.coordinator.transaction import Transaction
from pipeline.replay.coordinator.transaction_state import PARTITION_SEPARATOR, TxnRecord
from pipeline.replay.coverage import CoordinatorLog
from pipeline.silver import arrow_shuffle
from pipeline.silver.arrow_shuffle import Job, Pack, Routed, Source
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.arrow_arrays import build_batch, to_longs
from schemas.bronze import TXN_STATE
from schemas.silver import COORDINATOR

WINDOW_OFFSETS = 1 << 17
ROUND_ROWS = 2 * arrow_shuffle.SHARE_ROWS
"""A round ends with the window in which it reaches this size. A usual share needs only one round."""
SLICE_ROWS = 10_000
"""The number of records that are Python objects at the same time."""

_SCHEMA = build_arrow_schema(COORDINATOR)
_RECORD_FIELDS = [field.name for field in dataclasses.fields(TxnRecord)]
_ID_KEY = ["replica_id", "transactional_id"]
BRONZE_NAMES = {
    "offset": "base_offset",
    "append_ms": "max_timestamp_ms",
    "leader_epoch": "partition_leader_epoch",
}
_COPIED_TO_STEP = (*BRONZE_NAMES, "state", "producer_id", "producer_epoch", "txn_timeout_ms")

Logs = Mapping[int, CoordinatorLog]
"""The replayed replicas of `__transaction_state`, by replica id."""
Replays = dict[tuple[int, str], IdReplay]


def make_job(logs: Logs, keep_from: Mapping[int, int], share_count: int) -> Job:
    """Makes the job that routes the records by their transactional id and replays them."""
    names = _ID_KEY + _RECORD_FIELDS
    columns = [BRONZE_NAMES.get(name, name) for name in names]

    def route(rows: pa.Table) -> Routed:
        rows = arrow_shuffle.drop_overlaps(rows, keep_from).select(columns).rename_columns(names)
        share = arrow_shuffle.hash_to_shares(rows["transactional_id"], share_count)
        return Routed(rows, share, rows["offset"].to_numpy() // WINDOW_OFFSETS)

    source = Source(TXN_STATE, ("segment_id", *columns), route, {"replica_id": list(logs)})
    return Job([source], [logs] * share_count, _replay_share)


def _replay_share(logs: Logs, packs: Iterator[Pack]) -> Iterator[pa.RecordBatch]:
    replays: Replays = {}
    pieces: list[pa.Table] = []
    row_count = 0
    for _, window in groupby(packs, attrgetter("place")):
        if row_count >= ROUND_ROWS:
            for rows in _drain_in_id_order(pieces):
                yield from _replay_slice(logs, replays, rows, is_last_round=False)
            row_count = 0
        for pack in window:
            pieces.append(pack.rows)
            row_count += len(pack.rows)
    for rows in _drain_in_id_order(pieces):
        yield from _replay_slice(logs, replays, rows, is_last_round=True)
    output = _Output()
    for (replica_id, transactional_id), replay in replays.items():
        output.add(logs[replica_id], transactional_id, [], *replay.finish())
    yield from output.build_batches({})


def _drain_in_id_order(pieces: list[pa.Table]) -> Iterator[pa.Table]:
    """Empties the list and yields its rows in slices, sorted by replica, id and offset."""
    if pieces:
        rows = pa.concat_tables(pieces).combine_chunks()
        pieces.clear()
        order = pc.sort_indices(rows, [(name, "ascending") for name in (*_ID_KEY, "offset")])
        for start in range(0, len(order), SLICE_ROWS):
            yield rows.take(order[start : start + SLICE_ROWS])


def _replay_slice(
    logs: Logs, replays: Replays, rows: pa.Table, *, is_last_round: bool
) -> Iterator[pa.RecordBatch]:
    """Replays sorted rows. The ids that may have more records stay in `replays`."""
    records = map(TxnRecord, *(_to_list(rows[name]) for name in _RECORD_FIELDS))
    keys = list(zip(*(_to_list(rows[name]) for name in _ID_KEY), strict=True))
    output = _Output()
    for key, record_count in Counter(keys).items():
        replica_id, transactional_id = key
        replay = replays.pop(key, None) or IdReplay(transactional_id, logs[replica_id])
        steps, transactions = replay.replay(islice(records, record_count))
        owners: list[Owner] = []
        if is_last_round and key != keys[-1]:
            last_transactions, owners = replay.finish()
            transactions += last_transactions
        else:
            replays[key] = replay
        output.add(logs[replica_id], transactional_id, steps, transactions, owners)
    return output.build_batches({name: rows[name] for name in _COPIED_TO_STEP})


def _to_list(column: pa.ChunkedArray) -> list[Any]:
    """Does what `to_pylist` does, several times as fast."""
    if pa.types.is_string(column.type):
        return list(column.to_numpy())
    values = to_longs(column, 0).astype(object)
    if column.null_count:
        values[column.is_null().to_numpy()] = None
    return list(values.tolist())


class _Output:
    """Collects the results of several ids and converts them to Arrow together."""

    def __init__(self) -> None:
        self._ids: list[tuple[int, int, str]] = []
        self._results: list[tuple[list[Step], list[Transaction], list[Owner]]] = []

    def add(
        self,
        log: CoordinatorLog,
        transactional_id: str,
        steps: list[Step],
        transactions: list[Transaction],
        owners: list[Owner],
    ) -> None:
        self._ids.append((log.copy, log.partition, transactional_id))
        self._results.append((steps, transactions, owners))

    def build_batches(self, record_columns: Mapping[str, Any]) -> Iterator[pa.RecordBatch]:
        names = ("copy", "coordinator_partition", "transactional_id")
        ids = pa.table(dict(zip(names, zip(*self._ids))))
        kinds = ("coordinator_step", "transaction", "owner")
        for kind, rows_by_id in zip(kinds, zip(*self._results)):
            rows = list(chain.from_iterable(rows_by_id))
            if not rows:
                continue
            id_numbers = np.repeat(np.arange(len(ids)), list(map(len, rows_by_id)))
            columns = dict(
                zip(names, ids.take(id_numbers).columns), kind=pa.repeat(kind, len(rows))
            )
            for field in dataclasses.fields(rows[0]):
                columns[field.name] = list(map(attrgetter(field.name), rows))
            if kind == "coordinator_step":
                columns |= record_columns
            elif kind == "transaction":
                columns["partitions"] = _build_partition_lists(columns["partitions"])
                columns["partition_count"] = columns["partitions"].value_lengths()
            yield build_batch(_SCHEMA, columns, len(rows))


def _build_partition_lists(lists: Sequence[dict[str, int | None]]) -> pa.ListArray:
    """Converts `Transaction.partitions` to lists of topic, partition and time."""
    names = pa.array(list(chain.from_iterable(lists)), pa.string())
    parts = pc.split_pattern(names, PARTITION_SEPARATOR, max_splits=1, reverse=True)
    topics, numbers = pc.list_element(parts, 0), pc.list_element(parts, 1).cast(pa.int32())
    added_ms = pa.array(list(chain.from_iterable(map(dict.values, lists))), pa.int64())
    fields = list(_SCHEMA.field("partitions").type.value_type)
    values = pa.StructArray.from_arrays([topics, numbers, added_ms], fields=fields)
    return pa.ListArray.from_arrays(np.cumsum([0, *map(len, lists)], dtype=np.int32), values)
