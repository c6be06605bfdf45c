"""Makes `silver.replica_comparison`: compares the batches of each replica with those of the replayed one.

Nearly all replicas are equal. Digests show that cheaply, and only the other replicas are compared by row.
"""

from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from pyspark.sql import DataFrame

from pipeline.bronze.coverage.files.segments import Segment, sum_digests
from pipeline.bronze.coverage.nights.night import Night
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.model.query import Query, Select
from pipeline.replay.log_coverage import ALWAYS
from schemas import silver
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

BLOCK_OFFSETS = 1 << 18
"""Of the batches that are the same, the table holds one for so many offsets."""
PAIRS = "replica_id bigint, replayed_id bigint, start_offset bigint, end_offset bigint, provable_below bigint"


class Pair(NamedTuple):
    """A replica and the replayed one.

    Attributes:
        start_offset: From here on both have complete history.
        end_offset: The log end of the replayed one.
        provable_below: Records of the internal topics have no CRC in bronze. Below this offset, the high watermark,
            another leader epoch is proof without it.
    """

    replica_id: int
    replayed_id: int
    start_offset: int
    end_offset: int
    provable_below: int


class _Unequal(NamedTuple):
    replica_id: int


_UNEQUAL = Query(
    _Unequal,
    """
    SELECT /*+ BROADCAST(part) */ other_id AS replica_id FROM (
        SELECT replica_id, base_offset, xxhash64(base_offset, partition_leader_epoch, crc) AS digest FROM {batch}
        UNION ALL SELECT replica_id, base_offset, xxhash64(base_offset, partition_leader_epoch) FROM {txn_state}
        UNION ALL SELECT replica_id, base_offset, xxhash64(base_offset, partition_leader_epoch) FROM {offset_commit}
    ) JOIN {ranges} AS part USING (replica_id)
    WHERE :ranges AND base_offset >= start_offset AND base_offset < end_offset
    GROUP BY other_id
    HAVING bit_xor(digest) <> 0 OR sum(if(replica_id = other_id, 1, -1) * shiftright(digest, 32)) <> 0""",
    needs=("ranges",),
    inputs={"ranges": "replica_id bigint, other_id bigint, start_offset bigint, end_offset bigint"},
)
"""Equal rows of the two replicas cancel out, in any order. Records of the internal topics stand for their batches."""

_COMPARISON = """
WITH entry AS (
    -- The first row at an offset counts, and a batch comes before its records.
    SELECT * FROM (
        SELECT *, row_number() OVER (PARTITION BY replica_id, base_offset ORDER BY is_record, segment_id, position) AS n
        FROM {entries} LEFT SEMI JOIN (SELECT explode(array(replica_id, replayed_id)) AS replica_id FROM {pairs})
            USING (replica_id)
    ) WHERE n = 1
), compared AS (
    SELECT /*+ BROADCAST(pair), MERGE(replayed) */ other.*, replayed_id, start_offset, CASE
        WHEN other.crc = replayed.crc AND other.partition_leader_epoch = replayed.partition_leader_epoch THEN 'same'
        WHEN (other.crc <> replayed.crc OR other.partition_leader_epoch <> replayed.partition_leader_epoch)
            AND (replayed.crc IS NOT NULL OR other.base_offset < provable_below) THEN 'different'
        WHEN other.base_offset >= end_offset THEN 'beyond_end'
    END AS result
    FROM entry AS other JOIN {pairs} AS pair USING (replica_id)
        LEFT JOIN entry AS replayed ON replayed.replica_id = replayed_id AND replayed.base_offset = other.base_offset
)
SELECT * FROM (
    SELECT *, row_number() OVER (PARTITION BY replica_id, result, base_offset DIV {block} ORDER BY base_offset) AS place
    FROM compared WHERE result IS NOT NULL
) WHERE if(result = 'same', place = 1, base_offset >= start_offset)
"""


def derive_replica_comparison(
    *, batch: DataFrame, txn_state: DataFrame, offset_commit: DataFrame, pairs: DataFrame
) -> DataFrame:
    """Returns the rows of the table for some `PAIRS`."""
    records = txn_state.unionByName(offset_commit, allowMissingColumns=True)
    entries = batch.selectExpr("*", "false AS is_record").unionByName(
        records.selectExpr("*", "true AS is_record"), allowMissingColumns=True
    )
    rows = batch.sparkSession.sql(_COMPARISON, entries=entries, pairs=pairs, block=BLOCK_OFFSETS)
    return rows.select(*silver.REPLICA_COMPARISON.names)


def find_unequal(
    replicas: Sequence[ReplicaFacts],
    segments: Iterable[Segment],
    select: Select,
    night: Night | None = None,
) -> list[Pair]:
    """Returns the pairs whose digests differ where both have complete history. A follower that only lags is equal.

    Ingest has already summed up each whole log. Spark reads only the pairs for which these sums differ.
    """
    digests = sum_digests(segments)
    pairs = {
        pair.replica_id: pair
        for pair in _pair_replicas(replicas)
        if digests[pair.replica_id] != digests[pair.replayed_id]
    }
    if night is not None:
        for key, pair in pairs.items():
            stored_from = night.logs[pair.replayed_id].start_offset
            pairs[key] = pair._replace(start_offset=max(pair.start_offset, stored_from))
    log_ends = {replica.replica_id: replica.log_end_offset for replica in replicas}
    ranges = (
        (replica_id, pair.replica_id, pair.start_offset, end_offset)
        for pair in pairs.values()
        for replica_id, end_offset in (
            (pair.replayed_id, log_ends[pair.replica_id]),
            (pair.replica_id, ALWAYS),
        )
    )
    return [pairs[row.replica_id] for row in select(_UNEQUAL, ranges=ranges)]


def _pair_replicas(replicas: Sequence[ReplicaFacts]) -> Iterator[Pair]:
    """Pairs each replica that is not replayed with the replayed one, if they have the same topic id."""
    get_key = attrgetter("copy", "topic", "partition", "topic_id")
    replayed_logs = {get_key(replica): replica for replica in replicas if replica.is_replayed}
    for other in replicas:
        if not other.is_replayed and (replayed := replayed_logs.get(get_key(other))):
            yield Pair(
                replica_id=other.replica_id,
                replayed_id=replayed.replica_id,
                start_offset=max(replayed.history_start_offset, other.history_start_offset),
                end_offset=replayed.log_end_offset,
                provable_below=(other.high_watermark or 0)
                if other.topic in (TXN_TOPIC, OFFSETS_TOPIC)
                else 0,
            )
