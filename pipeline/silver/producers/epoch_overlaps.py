"""Makes `silver.epoch_overlap`: finds the new epochs with which a producer may have sent stored records again.

A record that is sent again keeps its timestamp. So the batch headers show where to look:

    offsets      epoch   first timestamp   largest timestamp
    77           0       61.224            61.224
    78 to 142    5       63.162            71.157              a new epoch that goes on in time
    143 to 208   7       64.059            72.214              an *overlap*: it begins before epoch 5 ended

An overlap is a *sign* of duplicates if the producer's timestamps otherwise rise. If they rise except for a few late
events, the records are compared too, but only a proof is reported. If they have no order, or with LogAppendTime, where
the largest one is the broker's, a healthy producer has overlaps. These are compared only with `deep: true`.

1. `list_replicas` returns the logs in which a producer without transactions has several epochs.
2. `OVERLAPS` finds the overlaps in the headers of these logs.
3. `overlap_records.py` reads the records of the overlapping batches, and no others.

Tests: `tests/detect/test_new_epochs.py`.
"""

from typing import NamedTuple

from pyspark.sql import DataFrame

from pipeline.model.query import Query, Span
from pipeline.silver.run import ActiveRun
from pipeline.silver.totals import HAS_NEW_EPOCH, PARTITION_TOTALS
from pipeline.storage.tables import stored
from schemas import silver
from schemas.codes import INTERNAL_TOPICS
from schemas.silver import OverlapResult

_NEAR = 100
"""So many batches of the producer on each side of a new epoch show its order, and can be compared."""
_RISING_SHARE = 0.9
"""The timestamps mostly rise if they do so in this share of the steps between batches."""
_UNCONFIRMED = 20
"""A client sends again only what was in flight. That is at most five batches, but it can be so in several epochs."""


class BatchHeader(NamedTuple):
    """A batch of the producer. `first_ms` is the largest timestamp if the input does not show the first."""

    base_offset: int
    last_offset: int
    producer_epoch: int
    crc: int
    first_ms: int
    max_ms: int


class Overlap(NamedTuple):
    """A new epoch that begins at `offset`, with a timestamp that is not after the last one of the earlier epochs.

    Attributes:
        crc: The checksum of its first batch.
        previous_offset: The first offset of the producer's batch before it.
        near: The batches around it, in the order of their offsets. It is empty unless the overlap is to be compared.
    """

    replica_id: int
    producer_id: int
    producer_epoch: int
    offset: int
    crc: int
    first_ms: int
    previous_epoch: int
    previous_offset: int
    previous_ms: int
    is_sign: bool
    near: list[BatchHeader]


_BATCHES = """
    SELECT /*+ BROADCAST(log) */ replica_id, producer_id, producer_epoch, base_offset, last_offset, base_sequence, crc,
        coalesce(if(delete_horizon_ms IS NULL, base_timestamp_ms, NULL), max_timestamp_ms) AS first_ms,
        max_timestamp_ms AS max_ms, timestamp_type = 0 AS is_client_time
    FROM (SELECT * FROM {batch} WHERE :logs) JOIN {logs} AS log USING (replica_id)
    WHERE producer_id >= 0 AND NOT is_transactional AND NOT is_control AND records_count > 0
        AND base_offset >= start_offset AND max_timestamp_ms >= 0 AND crc IS NOT NULL"""

_STEPS = """
    SELECT *, row_number() OVER producer AS number, lag(producer_epoch) OVER producer AS previous_epoch,
        lag(base_offset) OVER producer AS previous_offset,
        if(producer_epoch = lag(producer_epoch) OVER producer, try_subtract(lag(max_ms) OVER producer, first_ms), NULL)
            AS back_ms
    FROM (
        SELECT DISTINCT * FROM {batches} LEFT SEMI JOIN (
            SELECT replica_id, producer_id FROM {batches}
            GROUP BY replica_id, producer_id HAVING min(producer_epoch) < max(producer_epoch)
        ) USING (replica_id, producer_id)
    )
    WINDOW producer AS (PARTITION BY replica_id, producer_id ORDER BY base_offset)"""
"""The batches of the producers with several epochs. `back_ms` is negative where an epoch's timestamps rise."""

_STARTS = f"""
    SELECT replica_id, producer_id, number AS start_number,
        explode(sequence(number - {_NEAR}, number + {_NEAR})) AS number,
        struct(producer_epoch, base_offset AS `offset`, crc, first_ms, previous_epoch, previous_offset) AS start
    FROM {{steps}} WHERE producer_epoch > previous_epoch AND base_sequence = 0"""
"""The first batch of each new epoch, once for each batch that is near it."""

_NEW_EPOCHS = f"""
    SELECT replica_id, producer_id, start, every(is_client_time) AS is_client_time,
        max(if(start_number - number BETWEEN 1 AND {_UNCONFIRMED}, max_ms, NULL)) AS previous_ms,
        coalesce(max(back_ms), -1) AS largest_back_ms,
        coalesce(approx_percentile(back_ms, {_RISING_SHARE}), -1) AS usual_back_ms,
        sort_array(collect_list(struct({", ".join(BatchHeader._fields)}))) AS near
    FROM {{starts}} JOIN {{steps}} USING (replica_id, producer_id, number)
    GROUP BY replica_id, producer_id, start"""

OVERLAPS = Query(
    Overlap,
    """
    SELECT replica_id, producer_id, start.*, previous_ms, (half_back_ms > largest_back_ms) IS TRUE AS is_sign,
        if(half_back_ms > usual_back_ms OR :compares_all = 1, near, slice(near, 1, 0)) AS near
    FROM (
        SELECT *, if(is_client_time, try_subtract(previous_ms, start.first_ms) / 2, NULL) AS half_back_ms
        FROM {new_epochs} WHERE start.first_ms <= previous_ms
    )""",
    views={"batches": _BATCHES, "steps": _STEPS, "starts": _STARTS, "new_epochs": _NEW_EPOCHS},
    needs=("logs",),
    inputs={"logs": "replica_id bigint, start_offset bigint"},
    span=Span.NIGHTS,
)
"""Threads disturb the order by some milliseconds. So a sign goes back more than twice as far as any other step."""


def find_overlaps(run: ActiveRun) -> list[Overlap]:
    """Returns the overlaps in the complete part of each log, which may reach into earlier nights."""
    replicas = run.to_facts().replica_by_id
    logs = [(key, replicas[key].history_start_offset) for key in sorted(list_replicas(run))]
    return list(run.select(OVERLAPS, logs=logs, compares_all=int(run.config.deep)))


def list_replicas(run: ActiveRun) -> set[int]:
    """Returns the logs whose headers have to be searched.

    An incremental audit returns to the headers of earlier nights only for an epoch that is new in this night, or for
    an overlap that has a finding.
    """
    replica_ids = {
        row.replica_id
        for row in run.select(PARTITION_TOTALS)
        if row.has_new_epoch and row.topic not in INTERNAL_TOPICS
    }
    if not replica_ids or (known := run.read_previous(silver.PARTITION_TXN)) is None:
        return replica_ids
    new = (
        run.read_replicas(silver.PARTITION_TXN, replica_ids)
        .where(HAS_NEW_EPOCH)
        .join(known.where(HAS_NEW_EPOCH), ["replica_id", "producer_id", "max_epoch"], "left_anti")
    )
    wanted = _collect_replica_ids(new)
    if (overlaps := run.read_previous(silver.EPOCH_OVERLAP)) is not None:
        has_finding = (
            f"result <> '{OverlapResult.NOT_REPEATED}' AND (is_sign OR size(repeated) > 0)"
        )
        wanted |= _collect_replica_ids(overlaps.where(has_finding))
    return replica_ids & wanted


def _collect_replica_ids(rows: DataFrame) -> set[int]:
    return set(rows.select("replica_id").distinct().toArrow()["replica_id"].to_pylist())


def recall_harmless(run: ActiveRun, overlaps: list[Overlap]) -> list[Overlap]:
    """Returns the overlaps in which a run of this output has found no duplicates.

    So one audit with payloads settles a sign for the later ones. The checksum tells the batch from that of another log.
    """
    harmless = {
        (row["producer_id"], row["producer_epoch"], row["offset"], row["crc"])
        for row in stored.read_small_table(silver.EPOCH_OVERLAP, run.output)
        if row["result"] == OverlapResult.NOT_REPEATED
    }
    return [
        row
        for row in overlaps
        if (row.producer_id, row.producer_epoch, row.offset, row.crc) in harmless
    ]
