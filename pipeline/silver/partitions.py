"""Makes `silver.partition_txn` and `transaction_partition`.

The batches of each data partition and the transactions that list it meet in one task, which matches and judges them.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.coverage.replica_facts import ReplicaFacts
from pipeline.replay.columns import Longs
from pipeline.replay.combined import number_combinations
from pipeline.replay.coverage import NOT_COPIED, Coverage, PartitionCoverage
from pipeline.replay.markers.partition import Key
from pipeline.replay.producer.arrays import HIGH, INPUT, LOW, PartitionTransactionBuilder
from pipeline.silver import arrow_shuffle
from pipeline.silver.alignment import judge_partition
from pipeline.silver.arrow_shuffle import Job, Pack, Routed, Source
from pipeline.silver.open_at_snapshot import read_producer_states, restore_open
from pipeline.silver.run import Run, count_tasks, sum_by_replica
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.arrow_arrays import to_longs
from pipeline.storage.stored import ShareReader
from pipeline.storage.workers import balance
from schemas import bronze, silver
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

_EXPECTED_PLACE = -1
"""The expected markers of a whole share travel together, ahead of its batches. Packs by partition would be tiny."""
_BATCHES_WORTH_A_PARTITION = 2_000
_INHERITED = (
    "copy",
    "coordinator_partition",
    "transactional_id",
    "producer_id",
    "producer_epoch",
    "prepare_epoch",
    "state",
    "outcome",
    "transaction_version",
    "txn_timeout_ms",
    "start_ms",
    "prepare_offset",
    "prepare_ms",
    "complete_offset",
    "complete_ms",
    "prepare_leader_epoch",
    "complete_leader_epoch",
    "partition_count",
)
"""Columns of a transaction that its expected markers have too."""
_TRANSACTION = ("first_step_offset", "ongoing_leader_epoch", "partitions", *_INHERITED)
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
_OWNER_KEY = ("copy", "producer_id")
_OWNER_COLUMNS = (*_OWNER_KEY, *_OWNER)
_get_key = attrgetter("copy", "topic", "partition")


class _Share(NamedTuple):
    replicas: list[ReplicaFacts]
    coverage: dict[Key, PartitionCoverage]


def plan_job(run: Run) -> Job:
    """Divides the replayed replicas among tasks by their number of batches."""
    replayed = [replica for replica in run.facts if replica.is_replayed]
    batch_counts = sum_by_replica(run, "batch_count")
    costs = [
        _BATCHES_WORTH_A_PARTITION
        + (0 if replica.topic == TXN_TOPIC else batch_counts[replica.replica_id])
        for replica in replayed
    ]
    share_count = count_tasks(run)
    groups = balance(replayed, costs, share_count)
    # Partitions that were not copied need tasks too, for their expected markers.
    groups += [[]] * (share_count - len(groups))
    share_of = {
        _get_key(replica): number for number, group in enumerate(groups) for replica in group
    }

    def find_share(key: Key) -> int:
        return share_of[key] if key in share_of else zlib.crc32(repr(key).encode()) % share_count

    def route_transactions(transactions: pa.Table) -> Routed:
        expected = _list_expected_markers(transactions)
        keys, numbers = _number_partitions(expected)
        share_numbers = np.fromiter(map(find_share, keys), np.int64)
        return Routed(expected, share_numbers[numbers], _EXPECTED_PLACE)

    shares = [_Share(group, {}) for group in groups]
    states = read_producer_states(run.to_facts())
    for key, coverage in run.coverage.partitions.items():
        shares[find_share(key)].coverage[key] = coverage._replace(
            state=states.get(key, coverage.state)
        )
    sources = [
        arrow_shuffle.route_by_replica(
            bronze.BATCH, INPUT, groups, run.ingested.keep_from, select_producers
        ),
        Source(silver.TRANSACTION, _TRANSACTION, route_transactions),
    ]
    owner_readers = run.list_readers(silver.OWNER, _OWNER_COLUMNS)
    return Job(
        sources, shares, partial(_judge_share, owner_readers, run.coverage._replace(partitions={}))
    )


def select_producers(batches: pa.Table) -> pa.Table:
    """Keeps the batches that have a producer id."""
    return batches.filter(pc.greater_equal(batches["producer_id"], 0))


def _list_expected_markers(transactions: pa.Table) -> pa.Table:
    """Makes one row for each partition that a transaction lists."""
    lists = transactions["partitions"].combine_chunks()
    repeated = transactions.drop_columns("partitions").take(pc.list_parent_indices(lists))
    columns = {name: repeated[name] for name in _INHERITED}
    columns |= {name: lists.flatten().field(name) for name in ("topic", "partition", "added_ms")}
    columns["transaction_offset"] = repeated["first_step_offset"]
    columns["leader_epoch"] = pc.coalesce(
        repeated["prepare_leader_epoch"], repeated["ongoing_leader_epoch"]
    )
    return pa.table(columns)


def _number_partitions(expected: pa.Table) -> tuple[list[Key], Longs]:
    """Returns the distinct partitions, and for each row the index of its partition."""
    topics, topic_numbers = arrow_shuffle.encode_keys(expected["topic"])
    columns = (expected["copy"].to_numpy(), topic_numbers, expected["partition"].to_numpy())
    distinct = number_combinations(*columns)
    keys = zip(*(column[distinct.first].tolist() for column in columns), strict=True)
    return [(copy, topics[topic], partition) for copy, topic, partition in keys], distinct.number


def _judge_share(
    owner_readers: Sequence[ShareReader], coverage: Coverage, share: _Share, packs: Iterator[Pack]
) -> Iterator[pa.RecordBatch]:
    coverage = coverage._replace(partitions=share.coverage)
    owners = _Owners(owner_readers)
    expected: dict[Key, pa.Table] = {}

    def judge(key: Key, replica_id: int, txns: dict[str, pa.Array]) -> Iterator[pa.RecordBatch]:
        txns = txns | owners.look_up(key[0], txns["producer_id"].to_numpy())
        for name, value in zip(_PLACE.names, (*key, replica_id), strict=True):
            txns[name] = pa.repeat(pa.scalar(value, _PLACE.field(name).type), len(txns["is_open"]))
        return judge_partition(key, pa.table(txns), expected.pop(key, _NONE_EXPECTED), coverage)

    def replay(replica: ReplicaFacts, batches: Iterable[Pack]) -> Iterator[pa.RecordBatch]:
        key, is_offsets = _get_key(replica), replica.topic == OFFSETS_TOPIC
        log = share.coverage[key]
        txns = build_partition_txns(batches, log.history_start_offset, is_offsets, log)
        return judge(key, replica.replica_id, txns)

    without_batches = dict(enumerate(share.replicas))
    for place, place_packs in groupby(packs, attrgetter("place")):
        if place == _EXPECTED_PLACE:
            expected.update(_split_by_partition(place_packs))
        else:
            yield from replay(without_batches.pop(place), place_packs)
    for replica in without_batches.values():
        if (state := share.coverage[_get_key(replica)].state) and state.entries:
            yield from replay(replica, ())
    for key in sorted(expected):
        yield from judge(key, 0, NO_PARTITION_TXNS)


def _split_by_partition(packs: Iterable[Pack]) -> Iterator[tuple[Key, pa.Table]]:
    expected = pa.concat_tables(pack.rows for pack in packs)
    keys, numbers = _number_partitions(expected)
    groups = arrow_shuffle.split_by_arrays(expected, numbers)
    return zip(keys, (rows for _, rows in groups), strict=True)


def build_partition_txns(
    packs: Iterable[Pack],
    history_start_offset: int,
    is_offsets: bool,
    log: PartitionCoverage = NOT_COPIED,
) -> dict[str, pa.Array]:
    """Returns the columns of one replica's partition transactions, which are not judged yet."""
    builder = PartitionTransactionBuilder(history_start_offset, is_offsets)
    for batches in arrow_shuffle.merge_packs(packs):
        builder.add({name: to_longs(batches[name], LOW) for name in INPUT})
    arrays = restore_open(
        builder.finish(), log.state.entries if log.state else (), log.unbroken_offset
    )
    txn_first, data_first = arrays.pop("txn_first_offset"), arrays.pop("data_first_offset")
    arrays["first_offset"] = np.where(txn_first != HIGH, txn_first, data_first)
    arrays["max_epoch_before"][arrays["max_epoch_before"] < 0] = LOW
    is_transactional = arrays.pop("is_transactional") > 0
    return {
        "producer_id": pa.array(
            arrays.pop("producer_id")
        ),  # It may equal `HIGH`, and is never null.
        "is_transactional": pa.array(is_transactional),
        "is_open": pa.array(is_transactional & (arrays.pop("has_marker") == 0)),
    } | {
        name: pa.array(values, mask=(values == LOW) | (values == HIGH))
        for name, values in arrays.items()
    }


class _Owners:
    """The owner of each producer id: the transactional id that still holds it, or else the last one that did."""

    def __init__(self, readers: Sequence[ShareReader]) -> None:
        pieces = [build_arrow_schema(silver.OWNER).empty_table().select(_OWNER_COLUMNS)]
        pieces += (piece for read in readers for piece in read())
        order = [(name, "descending") for name in _OWNER_COLUMNS]
        owners = pa.concat_tables(pieces).combine_chunks().sort_by(order)
        self._index = number_combinations(*(to_longs(owners[name], LOW) for name in _OWNER_KEY))
        self._best = owners.select(list(_OWNER)).take(self._index.first)

    def look_up(self, copy: int, producer_ids: Longs) -> dict[str, pa.Array]:
        """Returns the owners' columns, with nulls for a producer id that nobody held."""
        index = self._index.find(np.full(len(producer_ids), copy), producer_ids)
        owners = self._best.take(pa.array(index, mask=index < 0))
        return dict(zip(_OWNER.values(), owners.columns, strict=True))


NO_PARTITION_TXNS = build_partition_txns((), 0, False)
_NONE_EXPECTED = _list_expected_markers(build_arrow_schema(silver.TRANSACTION).empty_table())
_PLACE = pa.schema(
    map(
        build_arrow_schema(silver.PARTITION_TXN).field, ("copy", "topic", "partition", "replica_id")
    )
)
