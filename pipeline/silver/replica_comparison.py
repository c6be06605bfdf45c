"""Makes `silver.replica_comparison`: compares the batches of each replica with those of the replayed one.

Nearly all replicas are equal. Digests show that without a shuffle, and only the other replicas are compared by row.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import groupby
from operator import attrgetter

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from pipeline.coverage.replica_facts import ReplicaFacts
from pipeline.replay.columns import NONE, Longs, group_row_numbers
from pipeline.silver.arrow_shuffle import Job, Pack, Routed, Source
from pipeline.silver.run import Run, count_tasks
from pipeline.storage import stored
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.arrow_arrays import to_longs
from schemas import bronze, silver
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.table import Table

Pair = tuple[ReplicaFacts, ReplicaFacts]
"""The replayed replica of a partition, and another replica of it."""
_INPUTS = (bronze.BATCH, bronze.TXN_STATE, bronze.OFFSET_COMMIT)
"""Records of the internal topics stand for their batches."""
_BLOCK_OFFSETS = 1 << 18
"""A task holds this many offsets of one partition at a time."""
_OUTPUT = build_arrow_schema(silver.REPLICA_COMPARISON)
_BATCH = pa.schema([column for column in _OUTPUT if column.name in bronze.BATCH.names])
_DIGESTED = ("base_offset", "partition_leader_epoch", "crc")
_HASH_FACTOR = np.uint64(0x9E3779B97F4A7C15)


def plan_job(run: Run) -> Job:
    """Sends the same block of offsets of unequal replicas to one task. The job has no shares if all are equal."""
    pairs = _find_unequal(run, _pair_replicas(run.facts))
    share_count = count_tasks(run) if pairs else 0
    replayed_of = {replica.replica_id: pair[0].replica_id for pair in pairs for replica in pair}
    replica_ids = pa.array(list(replayed_of), pa.int64())
    partitions = np.unique(list(replayed_of.values()), return_inverse=True)[1]

    def route(rank: int, rows: pa.Table) -> Routed:
        rows = pa.concat_tables([_BATCH.empty_table(), rows], promote_options="default")
        partition = partitions[pc.index_in(rows["replica_id"], replica_ids).to_numpy()]
        block = rows["base_offset"].to_numpy() // _BLOCK_OFFSETS
        place = block * len(partitions) + partition
        # The first row at an offset counts, so batches have to arrive before records.
        return Routed(rows, (block + partition) % share_count, place, offset=rank)

    only = {"replica_id": list(replayed_of)}
    sources = [
        Source(table, _select_columns(table, _BATCH.names), partial(route, rank), only)
        for rank, table in enumerate(_INPUTS)
    ]
    pair_of = {other.replica_id: (replayed, other) for replayed, other in pairs}
    return Job(sources, [None] * share_count, partial(_compare_share, pair_of))


def _select_columns(table: Table, names: Sequence[str]) -> list[str]:
    return [name for name in names if name in table.names]


def _pair_replicas(replicas: Sequence[ReplicaFacts]) -> list[Pair]:
    """Pairs each replica that is not replayed with the replayed one, if they have the same topic id."""
    get_key = attrgetter("copy", "topic", "partition", "topic_id")
    replayed = {get_key(replica): replica for replica in replicas if replica.is_replayed}
    return [
        (replayed[get_key(other)], other)
        for other in replicas
        if not other.is_replayed and get_key(other) in replayed
    ]


def _find_unequal(run: Run, pairs: Sequence[Pair]) -> list[Pair]:
    """Returns the pairs whose digests differ where both have complete history. A follower that only lags is equal."""
    if not pairs:
        return []
    ranges = []
    for number, (replayed, other) in enumerate(pairs):
        start = max(replayed.history_start_offset, other.history_start_offset)
        ranges.append((replayed.replica_id, start, other.log_end_offset - 1, number, 1))
        ranges.append((other.replica_id, start, np.iinfo(np.int64).max, number, -1))
    add_digests = partial(_add_digests, np.array(sorted(ranges), np.int64))
    differences: Counter[int] = Counter()
    for table in _INPUTS:
        columns = _select_columns(table, ("replica_id", *_DIGESTED))
        for sums in stored.aggregate(add_digests, table, run.output, run.run_id, columns):
            differences.update(sums)
    return [pair for number, pair in enumerate(pairs) if differences[number] % 2**64]


def _add_digests(ranges: Longs, pieces: Iterator[pa.Table]) -> Counter[int]:
    """Sums the hashes of rows by pair. The two replicas have opposite signs, so equal rows cancel out in any order.

    Args:
        ranges: Sorted rows of replica id, first offset, last offset, number of the pair, and sign.
        pieces: Batches or records.
    """
    sums: Counter[int] = Counter()
    range_ids = ranges[:, 0].copy()
    for rows in pieces:
        replica_ids, offsets = rows["replica_id"].to_numpy(), rows["base_offset"].to_numpy()
        hashes = _hash_rows(rows.drop_columns("replica_id"))
        for group in group_row_numbers(replica_ids):
            start = range_ids.searchsorted(replica_ids[group[0]], "left")
            end = range_ids.searchsorted(replica_ids[group[0]], "right")
            for _, first_offset, last_offset, number, sign in ranges[start:end].tolist():
                is_inside = (offsets[group] >= first_offset) & (offsets[group] <= last_offset)
                sums[number] += sign * int(hashes[group[is_inside]].sum())
    return sums


def _hash_rows(rows: pa.Table) -> NDArray[np.uint64]:
    hashes = np.full(len(rows), _HASH_FACTOR)
    for column in rows.columns:
        hashes += to_longs(column, NONE).view(np.uint64)
        # After one round, two small changes in different rows could still cancel out in the sum.
        for _ in range(2):
            hashes *= _HASH_FACTOR
            hashes ^= hashes >> np.uint64(32)
    return hashes


def _compare_share(
    pair_of: dict[int, Pair], _share: None, packs: Iterator[Pack]
) -> Iterator[pa.RecordBatch]:
    for _, block_packs in groupby(packs, attrgetter("place")):
        block = pa.concat_tables(pack.rows for pack in block_packs)
        for replica_id in pair_of.keys() & block["replica_id"].unique().to_pylist():
            yield from _compare_block(block, *pair_of[replica_id]).to_batches()


def _compare_block(block: pa.Table, replayed: ReplicaFacts, other: ReplicaFacts) -> pa.Table:
    batches = block.filter(pc.equal(block["replica_id"], other.replica_id))
    offsets, first_rows = np.unique(batches["base_offset"].to_numpy(), return_index=True)
    batches = batches.take(first_rows)
    reference = block.filter(pc.equal(block["replica_id"], replayed.replica_id))
    reference = reference.take(
        pc.index_in(batches["base_offset"], value_set=reference["base_offset"])
    )
    is_equal = pc.and_kleene(
        *(pc.equal(batches[name], reference[name]) for name in ("crc", "partition_leader_epoch"))
    )
    is_same = is_equal.fill_null(False).to_numpy()
    is_comparable = reference["crc"].is_valid().to_numpy()
    if other.topic in (TXN_TOPIC, OFFSETS_TOPIC):
        # Their records have no CRC in bronze. Another leader epoch below the high watermark is proof without it.
        is_comparable |= offsets < (other.high_watermark or 0)
    is_different = is_comparable & ~is_equal.fill_null(True).to_numpy()
    is_reported = is_different | (offsets >= replayed.log_end_offset)
    is_reported &= offsets >= max(replayed.history_start_offset, other.history_start_offset)
    is_reported[np.flatnonzero(is_same)[:1]] = True
    results = np.select(
        [is_same[is_reported], is_different[is_reported]], ["same", "different"], "beyond_end"
    )
    return (
        batches.filter(is_reported)
        .append_column("replayed_id", pa.repeat(replayed.replica_id, len(results)))
        .append_column("result", pa.array(results, pa.string()))
        .select(_OUTPUT.names)
        .cast(_OUTPUT)
    )
