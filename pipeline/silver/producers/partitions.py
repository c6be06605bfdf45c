"""Replays one data partition into `silver.partition_txn`, `transaction_partition`, `lso` and `producer_epoch`.

Its batches, the owners of its producer ids and the transactions that list it meet in one task, which matches them.

`pipeline/replay/producer/arrays.py` groups the batches into partition transactions. The next step is
`partition_rows.py`, which matches their markers, and has the open ones judged.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple, cast

import pyarrow as pa
from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.replay.columns import Mask
from pipeline.replay.combined import find_rows
from pipeline.replay.log_coverage import NOT_COPIED, Coverage, PartitionCoverage
from pipeline.replay.markers.partition import Key
from pipeline.replay.producer.arrays import INPUT, PartitionTransactionBuilder
from pipeline.silver.array_rows import (
    ArrayRows,
    Columns,
    count_rows,
    take_or_null,
    take_rows,
    to_columns,
)
from pipeline.silver.facts import Facts
from pipeline.silver.producers import listed_transactions
from pipeline.silver.producers.open_at_snapshot import read_producer_states
from pipeline.silver.producers.partition_rows import Judged, judge
from pipeline.silver.producers.partition_txns import (
    add_batches,
    convert_partition_txns,
    find_unknown_outcomes,
    list_partition_txns,
)
from pipeline.silver.producers.producer_state import DERIVED
from pipeline.silver.stateful import pack_by_replica, select_columns
from pipeline.storage.parquet import TableRows
from schemas import bronze, silver
from schemas.codes import OFFSETS_TOPIC

_OWNER = {
    "is_current": "owner_is_current",
    "append_ms": "owner_append_ms",
    "transactional_id": "transactional_id",
    "coordinator_partition": "coordinator_partition",
    "state": "owner_state",
    "producer_epoch": "owner_producer_epoch",
    "transaction_version": "owner_transaction_version",
}
"""Columns of an owner, in the order in which they rank the owners of one producer id, and their new names."""

SOURCES = [select_columns(bronze.BATCH, INPUT)]
REPLICAS = "replica_id bigint, copy int, topic string, partition int"
PRODUCERS = "replica_id bigint, producer_id bigint"


class Partitions(NamedTuple):
    """What the driver knows about the replayed partitions.

    Attributes:
        keys: The partition of each replayed replica, by its id.
        coverage: How far each log was read, with the open transactions of its producer snapshot.
    """

    keys: Mapping[int, Key]
    coverage: Coverage

    def list_replicas(self) -> list[tuple[int, int, str, int]]:
        """Returns the replayed replicas as `REPLICAS`."""
        return [(replica_id, *key) for replica_id, key in self.keys.items()]

    def pack(self) -> Partitions:
        """Returns the same for the closure of a replay, whose tasks each need only a few partitions."""
        replica_ids = {key: replica_id for replica_id, key in self.keys.items()}
        logs = pack_by_replica(self.coverage.partitions, lambda key: replica_ids.get(key, 0))
        # Only the driver changes the coverage, and it has done that by now.
        coverage = self.coverage._replace(partitions=cast(dict[Key, PartitionCoverage], logs))
        return Partitions(pack_by_replica(self.keys, int), coverage)

    def list_restored_producers(self) -> list[tuple[int, int]]:
        """Returns as `PRODUCERS` those that have an open transaction in a snapshot, and perhaps no batch."""
        return [
            (replica_id, entry.producer_id)
            for replica_id, key in self.keys.items()
            if (state := self.coverage.partitions[key].state)
            for entry in state.entries
        ]


def describe_partitions(facts: Facts) -> Partitions:
    """Returns the replayed partitions. For those whose history is cut, it reads the producer snapshots."""
    keys = {replica.replica_id: replica.key for replica in facts.replicas if replica.is_replayed}
    states = read_producer_states(facts)
    logs = {
        key: log._replace(state=states.get(key, log.state))
        for key, log in facts.coverage.partitions.items()
    }
    return Partitions(keys, facts.coverage._replace(partitions=logs))


def find_owners(
    *, batch: DataFrame, restored: DataFrame, owner: DataFrame, replicas: DataFrame
) -> DataFrame:
    """Returns the rows of `add_owners` for the producers of each replica."""
    producers = (
        batch.where("producer_id >= 0")
        .select(restored.columns)
        .union(restored)
        .join(replicas.select("replica_id", "copy").hint("broadcast"), "replica_id")
        .distinct()
    )
    return add_owners(producers, owner).drop("copy")


def add_owners(producers: DataFrame, owner: DataFrame) -> DataFrame:
    """Gives each `producer_id` of a `copy` the transactional id that still holds it, or else the last that did."""
    best = owner.groupBy("copy", "producer_id").agg(F.max(F.struct(*_OWNER)).alias("best"))
    return producers.join(best, ["copy", "producer_id"]).selectExpr(
        *producers.columns, *(f"best.{name} AS {new_name}" for name, new_name in _OWNER.items())
    )


class PartitionReplay:
    """The `LogReplay` of a data partition. It has rows only at the end, because matching needs all markers.

    Args:
        attached: The rows of `find_owners`, and those of `listed_transactions.address_to_replicas`.
    """

    def __init__(self, partitions: Partitions, replica_id: int, attached: pa.Table) -> None:
        # The rows that are no owners have no producer id, so no producer finds them.
        self._owners = to_columns(attached, ["producer_id", *_OWNER.values()])
        self._expected = listed_transactions.unpack(attached)
        self._coverage = partitions.coverage
        self._replica_id = replica_id
        if replica_id in partitions.keys:
            self._key = partitions.keys[replica_id]
        else:
            listed = attached.filter(attached["numbers"].is_valid())
            copy, topic, partition = listed.select(listed_transactions.PARTITION_KEY).columns
            self._key = copy[0].as_py(), topic[0].as_py(), partition[0].as_py()
        self._log = self._coverage.partitions.get(self._key, NOT_COPIED)
        self._builder = PartitionTransactionBuilder(
            self._log.history_start_offset, is_offsets=self._key[1] == OFFSETS_TOPIC
        )

    def apply(self, rows: pa.Table) -> Iterable[TableRows]:
        add_batches(self._builder, rows)
        return ()

    def finish(self) -> Iterator[ArrayRows]:
        txns = self._add_owners(
            convert_partition_txns(list_partition_txns(self._builder, self._log))
        )
        yield from self._build_rows(txns, judge(self._key, txns, self._expected, self._coverage))

    def _add_owners(self, txns: Columns) -> Columns:
        rows = find_rows(self._owners["producer_id"], txns["producer_id"])
        return txns | {name: take_or_null(self._owners[name], rows) for name in _OWNER.values()}

    def _build_rows(
        self,
        txns: Columns,
        judged: Judged,
        is_txn_due: Mask | None = None,
        is_expected_due: Mask | None = None,
    ) -> Iterator[ArrayRows]:
        """Yields the rows of all four tables. The masks select some of them."""
        names = name_replica(self._key, self._replica_id)
        txns = txns | {"unknown_below_offset": find_unknown_outcomes(txns, self._log)}
        txns = _select_due(txns | judged.txn_columns, is_txn_due)
        expected = _select_due(self._expected | judged.expected_columns, is_expected_due)
        yield ArrayRows(silver.PARTITION_TXN, txns, names)
        yield ArrayRows(silver.TRANSACTION_PARTITION, expected, names)
        for table, derive in DERIVED.items() if count_rows(txns) else ():
            yield ArrayRows(table, derive(txns), names)


def name_replica(key: Key, replica_id: int) -> dict[str, object]:
    """Returns the columns that are the same in all rows of a replica."""
    copy, topic, partition = key
    return {"copy": copy, "topic": topic, "partition": partition, "replica_id": replica_id}


def _select_due(rows: Columns, is_due: Mask | None) -> Columns:
    return rows if is_due is None or is_due.all() else take_rows(rows, is_due)
