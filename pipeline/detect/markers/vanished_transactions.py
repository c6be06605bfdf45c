"""Finds the transactions that lack not only their marker in a partition, but all records, for `marker_audit/vanished`.

The records of a transaction have its producer epoch, and follow the marker of its producer's previous transaction. So
they are not in the log if it is whole from that marker on, and has no such batch.

A leader does not truncate its own log. So if one leader epoch has markers from before and after the transaction, the
producer has only added the partition, and never wrote to it.
"""

from collections.abc import Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.detect.common.rows import ExpectedMarkerRow
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts
from pipeline.wire.batch import CONTROL_COMMIT
from schemas.codes import OFFSETS_TOPIC


class _Surroundings(NamedTuple):
    """What a partition holds of the producer of a transaction without a marker.

    Attributes:
        previous_offset: The last marker of its earlier transactions.
        last_data_offset: Its last data batch with the epoch of this transaction.
    """

    copy: int
    topic: str
    partition: int
    producer_id: int
    transaction_offset: int
    transaction_version: int
    prepare_ms: int
    previous_offset: int | None
    previous_ms: int | None
    previous_leader_epoch: int | None
    last_data_offset: int | None


_SURROUNDINGS = Query(
    _Surroundings,
    """SELECT * FROM {unmarked}
        LEFT JOIN {markers} USING (replica_id, previous_offset)
        LEFT JOIN {epochs} USING (replica_id, producer_id, producer_epoch)
        LEFT ANTI JOIN {leaders} ON led_id = replica_id AND led_until_ms > complete_ms + :skew_ms
            AND (leader_epoch = coalesce(previous_leader_epoch, 0) OR led_from_ms < added_ms - :skew_ms)""",
    views={
        "ordered": """SELECT *, max(marker_offset) OVER (
                PARTITION BY copy, topic, partition, producer_id ORDER BY transaction_offset
            ) AS previous_offset
            FROM {transaction_partition} LEFT SEMI JOIN {missing} USING (copy, topic, partition, producer_id)""",
        # Without its Ongoing record, the epoch of a transaction's records is not known.
        "unmarked": """SELECT *
            FROM {ordered} JOIN {missing} USING (copy, topic, partition, producer_id, transaction_offset)
            WHERE added_ms IS NOT NULL AND prepare_ms IS NOT NULL""",
        "batches": "SELECT * FROM {batch} LEFT SEMI JOIN {missing} USING (replica_id, producer_id) WHERE :missing",
        "markers": """SELECT replica_id, base_offset AS previous_offset, max_timestamp_ms AS previous_ms,
                partition_leader_epoch AS previous_leader_epoch
            FROM {batches} WHERE is_control""",
        "epochs": """SELECT replica_id, producer_id, producer_epoch, max(base_offset) AS last_data_offset
            FROM {batches} WHERE NOT is_control GROUP BY ALL""",
        "leaders": """SELECT replica_id AS led_id, partition_leader_epoch AS leader_epoch,
                min(max_timestamp_ms) AS led_from_ms, max(max_timestamp_ms) AS led_until_ms
            FROM {batch} WHERE is_control AND :missing GROUP BY ALL""",
    },
    needs=("missing",),
    inputs={
        "missing": "replica_id bigint, copy int, topic string, partition int, producer_id bigint, "
        "transaction_offset bigint"
    },
    span=Span.NIGHTS,
)
_get_log = attrgetter("copy", "topic", "partition")
_get_key = attrgetter("copy", "topic", "partition", "producer_id", "transaction_offset")


def select_vanished(facts: Facts, missing: Sequence[ExpectedMarkerRow]) -> set[ExpectedMarkerRow]:
    """Returns those of the missing markers whose transaction certainly has no record in the partition.

    It is ordinary for an abort to have no records, so it counts only in a partition in which a commit has vanished.
    It is also ordinary for a commit to have no offsets.
    """
    by_key = {_get_key(marker): marker for marker in missing if marker.topic != OFFSETS_TOPIC}
    keys = [
        (facts.replayed_logs[_get_log(marker)].replica_id, *key) for key, marker in by_key.items()
    ]
    empty = [
        by_key[_get_key(row)]
        for row in facts.select(_SURROUNDINGS, missing=keys, skew_ms=facts.config.clock_skew_ms)
        if _is_log_whole(facts, row) and not _may_have_records(facts, row)
    ]
    with_commit = {_get_log(marker) for marker in empty if marker.outcome == CONTROL_COMMIT}
    return {marker for marker in empty if _get_log(marker) in with_commit}


def _is_log_whole(facts: Facts, row: _Surroundings) -> bool:
    """Whether the audit has every batch from the first offset that the transaction can have written."""
    replica_id = facts.replayed_logs[_get_log(row)].replica_id
    copied = facts.copied_logs[replica_id]
    whole_from = max(copied.complete_from, facts.get_night_log(replica_id).kept_offset)
    is_current = facts.coverage.partitions[_get_log(row)].is_current
    return copied.is_intact and is_current and whole_from <= (row.previous_offset or 0)


def _may_have_records(facts: Facts, row: _Surroundings) -> bool:
    if row.last_data_offset is None:
        return False
    if row.transaction_version == 2 or row.previous_offset is None:
        return True
    return row.last_data_offset > row.previous_offset or _may_own_previous_marker(facts, row)


def _may_own_previous_marker(facts: Facts, row: _Surroundings) -> bool:
    """Before version 2, markers are matched by time. If that leaves a doubt, a new leader must explain the loss."""
    if row.previous_ms is None or row.previous_leader_epoch is None:
        return True
    lead_ms = row.prepare_ms - row.previous_ms
    if abs(lead_ms) > facts.config.clock_skew_ms:
        return lead_ms < 0
    return facts.replayed_logs[_get_log(row)].max_leader_epoch == row.previous_leader_epoch
