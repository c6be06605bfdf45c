"""Replays one partition of `__transaction_state` into `silver.coordinator_step`, `transaction` and `owner`.

Like the coordinator, a replay holds the state of each transactional id of its partition.
"""

import dataclasses
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import batched, chain, islice, pairwise
from operator import attrgetter
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.replay.columns import Longs
from pipeline.replay.coordinator.state_machine import CoordinatorStep, IdOwner, IdReplay
from pipeline.replay.coordinator.transaction import Transaction
from pipeline.replay.coordinator.transaction_state import PARTITION_SEPARATOR, TxnRecord
from pipeline.replay.log_coverage import CoordinatorLog
from pipeline.silver.coordinators.plain_transactions import PlainTransactions
from pipeline.silver.stateful import select_columns
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.arrow_arrays import build_batch, to_batch, to_list
from pipeline.storage.parquet import TableRows
from schemas import bronze, silver
from schemas.table import Table

_RECORD_FIELDS = [field.name for field in dataclasses.fields(TxnRecord)]
_BRONZE_NAMES = {
    "offset": "base_offset",
    "append_ms": "max_timestamp_ms",
    "leader_epoch": "partition_leader_epoch",
}
_COLUMNS = {name: _BRONZE_NAMES.get(name, name) for name in ("transactional_id", *_RECORD_FIELDS)}
_STEP = pa.schema(
    build_arrow_schema(silver.COORDINATOR_STEP).field(field.name)
    for field in dataclasses.fields(CoordinatorStep)
)
_LISTED = build_arrow_schema(silver.TRANSACTION).field("partitions").type.value_type
_IDS_AT_ONCE = 10_000

SOURCES = [select_columns(bronze.TXN_STATE, _COLUMNS.values())]


class CoordinatorReplay:
    """The `LogReplay` of a replica of `__transaction_state`."""

    state_type: Any = IdReplay

    def __init__(self, log: CoordinatorLog) -> None:
        self._log = log
        self._replays: dict[str, IdReplay] = {}

    def restore(self, state: Iterable[IdReplay]) -> None:
        self._replays = {
            saved.transactional_id: dataclasses.replace(saved, log=self._log) for saved in state
        }

    def save(self) -> Iterable[IdReplay]:
        return self._replays.values()

    def apply(self, rows: pa.Table) -> Iterator[TableRows]:
        records = to_batch(rows.select(list(_COLUMNS.values())).rename_columns(list(_COLUMNS)))
        ids = records["transactional_id"].dictionary_encode(null_encoding="encode")
        id_numbers = ids.indices.to_numpy()
        plain = PlainTransactions(records, id_numbers, self._log.frontier_offset)
        replayed_rows, steps, transactions = self._replay_others(records, id_numbers, plain)

        plain_rows, plain_steps = plain.build_steps()
        computed = pa.concat_batches(
            [
                build_batch(_STEP, plain_steps, len(plain_rows)),
                build_batch(_STEP, _transpose(steps), len(steps)),
            ]
        )
        place = np.empty(len(records), np.int64)
        place[np.append(plain_rows, replayed_rows)] = np.arange(len(records))
        columns = _get_columns(records) | _get_columns(computed.take(place))
        yield silver.COORDINATOR_STEP, self._build(silver.COORDINATOR_STEP, columns)

        first_rows, columns = plain.build_transactions()
        columns["transactional_id"] = records["transactional_id"].take(first_rows)
        both = [self._build_transactions(columns), self._convert_transactions(transactions)]
        yield silver.TRANSACTION, pa.concat_batches(both).sort_by("first_step_offset")

    def _replay_others(
        self, records: pa.RecordBatch, id_numbers: Longs, plain: PlainTransactions
    ) -> tuple[Longs, list[CoordinatorStep], list[tuple[str, Transaction]]]:
        """Replays the records that are not settled. Returns their row numbers, their steps, and what they end."""
        # The last record of the settled transactions in a row is needed too: the replay goes on from it.
        is_needed = ~plain.is_settled | ~np.roll(plain.is_settled, -1)
        row_numbers = plain.order[is_needed]
        is_settled = plain.is_settled[is_needed]
        needed = records.take(row_numbers)
        starts = np.flatnonzero(is_settled | (np.diff(id_numbers[row_numbers], prepend=-1) != 0))
        objects = map(TxnRecord, *(to_list(needed[name]) for name in _RECORD_FIELDS))
        steps: list[CoordinatorStep] = []
        transactions: list[tuple[str, Transaction]] = []
        for transactional_id, (start, end) in zip(
            to_list(needed["transactional_id"].take(starts)),
            pairwise([*starts.tolist(), len(needed)]),
            strict=True,
        ):
            if transactional_id not in self._replays:
                self._replays[transactional_id] = IdReplay(transactional_id, self._log)
            replay = self._replays[transactional_id]
            own = islice(objects, end - start)
            if is_settled[start]:
                replay.skip_to(next(own))
            new_steps, ended = replay.replay(own)
            steps += new_steps
            transactions += ((transactional_id, transaction) for transaction in ended)
        return row_numbers[~is_settled], steps, transactions

    def finish(self) -> Iterator[TableRows]:
        for some in batched(self._replays.items(), _IDS_AT_ONCE, strict=False):
            transactions: list[tuple[str, Transaction]] = []
            owners: list[tuple[str, IdOwner]] = []
            for transactional_id, replay in some:
                last, own = replay.finish()
                transactions += ((transactional_id, transaction) for transaction in last)
                owners += ((transactional_id, owner) for owner in own)
            yield silver.TRANSACTION, self._convert_transactions(transactions)
            yield silver.OWNER, self._build(silver.OWNER, _transpose_with_ids(owners))

    def _convert_transactions(self, transactions: list[tuple[str, Transaction]]) -> pa.RecordBatch:
        columns = _transpose_with_ids(transactions)
        lists = columns.get("partitions", [])
        names = pa.array(list(chain.from_iterable(lists)), pa.string()).dictionary_encode()
        added_ms = pa.array(list(chain.from_iterable(map(dict.values, lists))), pa.int64())
        offsets = np.cumsum([0, *map(len, lists)])
        columns["partitions"] = (names.dictionary, offsets, names.indices, added_ms)
        return self._build_transactions(columns)

    def _build_transactions(self, columns: dict[str, Any]) -> pa.RecordBatch:
        """Takes the columns that `PlainTransactions.build_transactions` describes, and `transactional_id`."""
        names, offsets, name_numbers, added_ms = columns["partitions"]
        names = pc.if_else(pc.equal(names, ""), None, names)  # An empty list gives this name.
        parts = pc.split_pattern(names, PARTITION_SEPARATOR, max_splits=1, reverse=True)
        topics = pc.list_element(parts, 0)
        numbers = pc.list_element(parts, 1).cast(pa.int32())
        items = pa.StructArray.from_arrays(
            [topics.take(name_numbers), numbers.take(name_numbers), added_ms], fields=list(_LISTED)
        )
        lists = pa.ListArray.from_arrays(offsets.astype(np.int32), items)
        listed = {"partitions": lists, "partition_count": lists.value_lengths()}
        return self._build(silver.TRANSACTION, columns | listed)

    def _build(self, table: Table, columns: Mapping[str, Any]) -> pa.RecordBatch:
        count = len(columns["transactional_id"])
        log = {
            "copy": np.full(count, self._log.copy, np.int32),
            "coordinator_partition": np.full(count, self._log.partition, np.int32),
        }
        return build_batch(build_arrow_schema(table), {**columns, **log}, count)


def _get_columns(rows: pa.RecordBatch) -> dict[str, Any]:
    return dict(zip(rows.schema.names, rows.columns, strict=True))


def _transpose(rows: Sequence[Any]) -> dict[str, Any]:
    fields = dataclasses.fields(rows[0]) if rows else ()
    return {field.name: list(map(attrgetter(field.name), rows)) for field in fields}


def _transpose_with_ids(rows: Sequence[tuple[str, Any]]) -> dict[str, Any]:
    ids = {"transactional_id": [transactional_id for transactional_id, _ in rows]}
    return _transpose([row for _, row in rows]) | ids
