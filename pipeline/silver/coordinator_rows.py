"""Makes the tables of `silver.coordinator`: replays the sorted records of each transactional id.

A task holds one slice of records and the state of one id, however many records that id has.
"""

from __future__ import annotations

import dataclasses
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, islice
from operator import attrgetter
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.coverage.log_coverage import CoordinatorLog
from pipeline.coverage.read_ranges import list_coordinator_logs
from pipeline.replay.coordinator.state_machine import IdReplay, Owner, Step
from pipeline.replay.coordinator.transaction import Transaction
from pipeline.replay.coordinator.transaction_state import PARTITION_SEPARATOR, TxnRecord
from pipeline.silver.run import Run
from pipeline.silver.sorted_replay import Input, SortedReplay, drop_overlaps, list_overlaps
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.arrow_arrays import build_batch, to_longs
from schemas.bronze import TXN_STATE
from schemas.silver import COORDINATOR

SLICE_ROWS = 10_000
"""The number of records that are Python objects at the same time."""

_SCHEMA = build_arrow_schema(COORDINATOR)
_RECORD_FIELDS = [field.name for field in dataclasses.fields(TxnRecord)]
_ID_KEY = ["replica_id", "transactional_id"]
_BRONZE_NAMES = {
    "offset": "base_offset",
    "append_ms": "max_timestamp_ms",
    "leader_epoch": "partition_leader_epoch",
}
_COLUMNS = {name: _BRONZE_NAMES.get(name, name) for name in _ID_KEY + _RECORD_FIELDS}
_COPIED_TO_STEP = (*_BRONZE_NAMES, "state", "producer_id", "producer_epoch", "txn_timeout_ms")

Logs = Mapping[int, CoordinatorLog]
"""The replayed replicas of `__transaction_state`, by replica id."""
Replays = dict[tuple[int, str], IdReplay]


def plan_replay(run: Run) -> SortedReplay:
    """Plans the tables."""
    logs = list_coordinator_logs(run.replicas, run.counts)
    replicas = Input([(replica_id,) for replica_id in logs], "replica_id bigint")
    return SortedReplay(
        {TXN_STATE: ("segment_id", *_COLUMNS.values())},
        {"replicas": replicas, "overlaps": list_overlaps(run)},
        sort_records,
        partial(replay_records, logs),
    )


def sort_records(
    *, txn_state: DataFrame, replicas: DataFrame, overlaps: DataFrame, task_count: int
) -> DataFrame:
    """Brings the records of each transactional id together, in the order of their offsets."""
    return (
        drop_overlaps(txn_state.join(replicas.hint("broadcast"), "replica_id", "semi"), overlaps)
        .select(*(F.col(column).alias(name) for name, column in _COLUMNS.items()))
        .repartition(task_count, *_ID_KEY)
        .sortWithinPartitions("transactional_id", "replica_id", "offset")
    )


def replay_records(logs: Logs, batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    """Turns the rows of `sort_records` into those of the tables."""
    unfinished: Replays = {}
    for batch in batches:
        for start in range(0, len(batch), SLICE_ROWS):
            yield from _replay_slice(logs, unfinished, batch.slice(start, SLICE_ROWS))
    output = _Output()
    _finish(logs, unfinished, output)
    yield from output.build_batches({})


def _replay_slice(
    logs: Logs, unfinished: Replays, rows: pa.RecordBatch
) -> Iterator[pa.RecordBatch]:
    """Replays sorted rows. The last id may have more records, so it stays `unfinished`."""
    records = map(TxnRecord, *(_to_list(rows[name]) for name in _RECORD_FIELDS))
    keys = zip(*(_to_list(rows[name]) for name in _ID_KEY), strict=True)
    output = _Output()
    for key, record_count in Counter(keys).items():
        replica_id, transactional_id = key
        if key not in unfinished:
            _finish(logs, unfinished, output)
            unfinished[key] = IdReplay(transactional_id, logs[replica_id])
        steps, transactions = unfinished[key].replay(islice(records, record_count))
        output.add(logs[replica_id], transactional_id, steps, transactions, [])
    return output.build_batches({name: rows[name] for name in _COPIED_TO_STEP})


def _finish(logs: Logs, unfinished: Replays, output: _Output) -> None:
    if unfinished:
        (replica_id, transactional_id), replay = unfinished.popitem()
        output.add(logs[replica_id], transactional_id, [], *replay.finish())


def _to_list(column: pa.Array) -> list[Any]:
    """Does what `to_pylist` does, several times as fast."""
    if pa.types.is_string(column.type):
        return list(column.to_numpy(zero_copy_only=False))
    values = to_longs(column, 0).astype(object)
    if column.null_count:
        values[column.is_null().to_numpy(zero_copy_only=False)] = None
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
