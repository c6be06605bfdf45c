"""Selects the transactional batches whose own marker may be missing from their replica.

A marker can be missing only where a log has a hole. So the batches of one producer with neither a hole nor one of its
markers between them, a *stretch*, belong to one transaction. Spark looks for signs that the next marker after a
stretch belongs to a later transaction, and asks the coordinator's log how the stretch really ended.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pipeline.detect.replicas.pairs import PAIRS, LogPair
from pipeline.model.query import Query, Span
from pipeline.replay.next_marker import format_next_marker
from pipeline.silver.facts import Facts
from pipeline.wire.batch import CONTROL_ABORT, CONTROL_COMMIT
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

_STAMPED_EARLIER_MS = 10_000
"""A client stamps its first record before the coordinator begins the transaction."""


class MarkerAt(NamedTuple):
    """A marker. It has no type if the cleaner has left only its header, which ends no transaction on a follower."""

    offset: int
    type: int | None


class Decision(NamedTuple):
    """How the coordinator ended the transaction of a stretch. Unless it is proven, only a timestamp links the two."""

    is_proven: bool
    outcome: int
    coordinator_partition: int
    prepare_offset: int | None


class ReplicaStretch(NamedTuple):
    """A stretch of one replica, compared with one other replica.

    Attributes:
        marker: The producer's next marker in this replica.
        missed: The producer's next marker that this replica lacks, or of which it has only the header.
        is_shared: The other replica still has a batch of this transaction, and has therefore kept its marker.
        skips_marker: `missed` comes before `marker`, and lies below both high watermarks.
        skips_epoch: The producer's epochs show that `marker` belongs to a later transaction.
    """

    replica_id: int
    other_id: int
    producer_id: int
    producer_epoch: int
    first_offset: int
    last_offset: int
    record_count: int
    marker: MarkerAt | None
    missed: MarkerAt | None
    is_shared: bool
    skips_marker: bool
    skips_epoch: bool
    decision: Decision | None


_PAIR = "replica_id, other_id"
_PRODUCER = f"{_PAIR}, producer_id"
_MISSED_MARKER = (
    "if(is_control AND NOT is_own_marker, struct(base_offset AS offset, any_type AS type), NULL)"
)
_OTHER_MARKER = "if(NOT is_own AND control_type IS NOT NULL, base_offset, NULL)"
_COLUMNS = ", ".join(f"stretch.{name}" for name in ReplicaStretch._fields if name != "decision")
_STRETCHES = Query(
    ReplicaStretch,
    "SELECT * FROM {judged} WHERE has_sign OR decision.is_proven OR decision.is_sign",
    needs=("pairs",),
    inputs={
        "logs": "replica_id bigint, copy int, topic string, partition int",
        "pairs": f"{PAIRS}, unbroken_offset bigint",
        "coordinators": "replica_id bigint, copy int, coordinator_partition int, is_complete boolean",
    },
    span=Span.NIGHTS,
    views={
        # `holes` counts the missing offsets up to a batch, including the markers of which only the header is left.
        # A batch was written after `before_ms`, whatever its own timestamp says.
        "counted": f"""SELECT * FROM (
            SELECT /*+ BROADCAST(log) */ replica_id, producer_id, producer_epoch, base_offset, last_offset,
                records_count, is_transactional, is_control, control_type, partition_leader_epoch, max_timestamp_ms,
                timestamp_type = 1 OR topic = '{OFFSETS_TOPIC}' AS has_broker_time,
                last_offset - sum(if(is_control AND records_count = 0, 0, last_offset - base_offset + 1))
                    OVER (PARTITION BY replica_id ORDER BY base_offset) + 1 AS holes,
                max(if(is_control, max_timestamp_ms, NULL))
                    OVER (PARTITION BY replica_id ORDER BY base_offset) AS before_ms
            FROM {{batch}} JOIN {{logs}} AS log USING (replica_id) WHERE :logs
        ) WHERE is_transactional AND producer_id >= 0""",
        "sides": "SELECT *, explode(array(replica_id, other_id)) AS side_id FROM {pairs}",
        "merged": f"""SELECT *, bool_or(NOT is_own) OVER same AS is_on_other,
            bool_or(is_own AND control_type IS NOT NULL) OVER same AS is_own_marker,
            max(control_type) OVER same AS any_type
        FROM (
            SELECT /*+ BROADCAST(side) */ side.*, side_id = side.replica_id AS is_own, producer_id, producer_epoch,
                base_offset, last_offset, records_count, is_control, control_type, partition_leader_epoch,
                max_timestamp_ms, has_broker_time, holes, before_ms,
                CASE WHEN side_id = side.replica_id AND control_type IS NOT NULL THEN struct(
                    base_offset AS offset, control_type AS type, producer_epoch AS epoch, max_timestamp_ms AS ms,
                    partition_leader_epoch AS leader_epoch, holes
                ) END AS own_marker
            FROM {{counted}} AS counted JOIN {{sides}} AS side ON side_id = counted.replica_id
        ) WINDOW same AS (PARTITION BY {_PRODUCER} ORDER BY base_offset RANGE CURRENT ROW)""",
        "stretch": f"""SELECT {_PRODUCER}, end_offset, producer_epoch, holes, marker, missed, previous,
            other_marker_offset, min(base_offset) AS first_offset, max(last_offset) AS last_offset,
            sum(records_count) AS record_count, bool_or(is_on_other) AS is_on_other,
            min(max_timestamp_ms) AS first_ms, max(max_timestamp_ms) AS last_ms, max(before_ms) AS before_ms,
            bool_and(has_broker_time) AS has_broker_time, max(partition_leader_epoch) AS leader_epoch, unbroken_offset
        FROM (
            SELECT *, max(own_marker) OVER (PARTITION BY {_PRODUCER} ORDER BY base_offset) AS previous,
                {format_next_marker(_PAIR, "own_marker")} AS marker,
                {format_next_marker(_PAIR, _MISSED_MARKER)} AS missed,
                {format_next_marker(_PAIR, _OTHER_MARKER)} AS other_marker_offset
            FROM {{merged}}
        ) WHERE is_own AND NOT is_control AND base_offset >= start_offset GROUP BY ALL""",
        "signed": f"""SELECT *,
            bool_or(is_on_other)
                OVER (PARTITION BY {_PRODUCER}, marker.offset, other_marker_offset ORDER BY first_offset) AS is_shared,
            (missed.offset < least(marker.offset, end_offset)) IS TRUE AS skips_marker,
            producer_epoch = max(producer_epoch) OVER (PARTITION BY {_PRODUCER}, marker.offset, holes)
                AND producer_epoch < greatest(
                    marker.epoch - 1, max(producer_epoch) OVER (PARTITION BY {_PRODUCER}, marker.offset)
                ) AS skips_epoch
        FROM {{stretch}}""",
        # Without a sign, only a transaction with the opposite outcome matters. That keeps the join small.
        "suspect": f"""SELECT *, explode(
            if(has_sign, array({CONTROL_ABORT:d}, {CONTROL_COMMIT:d}), array(1 - marker.type))
        ) AS outcome
        FROM (SELECT *, marker IS NULL OR skips_marker OR skips_epoch AS has_sign FROM {{signed}})
        WHERE last_offset < least(end_offset, unbroken_offset)
            AND (marker IS NULL OR (marker.holes > holes AND record_count > 0))
            AND (NOT is_shared OR other_marker_offset < least(marker.offset, end_offset))""",
        # The abort after a timeout has the cluster's version, even if an older client has used its epoch many times.
        "listed": f"""SELECT /*+ BROADCAST(log, coordinator) */ log.replica_id, is_complete, txn.*,
            transaction_version = 2 AND (outcome = {CONTROL_COMMIT:d} OR cause = 'client_abort') AS has_own_epoch
        FROM (
            SELECT copy, coordinator_partition, first_step_offset, producer_id, producer_epoch, outcome, cause,
                transaction_version, start_ms, prepare_offset, prepare_ms, complete_ms, explode(partitions) AS part
            FROM {{transaction}}
        ) AS txn
            JOIN {{logs}} AS log ON log.copy = txn.copy AND log.topic = part.topic AND log.partition = part.partition
            JOIN {{coordinators}} AS coordinator
                ON coordinator.copy = txn.copy AND coordinator.coordinator_partition = txn.coordinator_partition""",
        "decided": f"""SELECT *, lag(struct(outcome, prepare_ms, complete_ms)) OVER in_order AS earlier,
            lead(prepare_ms) OVER in_order AS next_prepare_ms,
            greatest(lag(prepare_ms) OVER in_order, try_subtract(start_ms, {_STAMPED_EARLIER_MS})) AS from_ms,
            has_own_epoch OR (
                min(coalesce(outcome, -1)) OVER of_epoch = max(outcome) OVER of_epoch
                AND (is_complete OR min(producer_epoch) OVER of_producer < producer_epoch)
                AND max(producer_epoch) OVER of_producer > producer_epoch
            ) AS is_decided_by_epoch
        FROM {{listed}}
        WINDOW of_producer AS (PARTITION BY replica_id, producer_id),
            of_epoch AS (PARTITION BY replica_id, producer_id, producer_epoch),
            in_order AS (PARTITION BY replica_id, producer_id ORDER BY first_step_offset)""",
        "judged": f"""SELECT {_COLUMNS}, max(CASE
            WHEN txn.outcome IS NOT NULL THEN struct(
                (
                    (has_sign AND is_decided_by_epoch)
                    OR (has_broker_time AND try_subtract(first_ms, :skew_ms) > from_ms
                        AND try_add(last_ms, :skew_ms) < prepare_ms)
                    -- Without a hole before it, a stretch belongs to the transaction that follows the previous marker.
                    OR ((marker IS NULL OR marker.ms >= next_prepare_ms) AND if(
                        previous IS NULL,
                        holes = 0 AND is_complete AND earlier IS NULL,
                        previous.holes = holes AND previous.type = earlier.outcome
                            AND previous.ms BETWEEN earlier.prepare_ms AND earlier.complete_ms
                    ))
                ) IS TRUE AS is_proven,
                txn.outcome, coordinator_partition, prepare_offset,
                -- A timestamp alone is a sign only if no tolerated clock explains it, or the leader epoch rose.
                try_add(last_ms, :skew_ms) < prepare_ms OR marker.leader_epoch > leader_epoch AS is_sign
            ) END) AS decision, has_sign
        FROM {{suspect}} AS stretch LEFT JOIN {{decided}} AS txn
            ON txn.replica_id = stretch.replica_id AND txn.producer_id = stretch.producer_id
            AND txn.producer_epoch = stretch.producer_epoch AND txn.outcome = stretch.outcome
            AND (has_own_epoch OR previous IS NULL OR previous.ms < prepare_ms)
            AND ((has_sign AND is_decided_by_epoch) OR (
                first_ms > from_ms AND last_ms < prepare_ms AND (marker IS NULL OR marker.ms > prepare_ms)
                AND (before_ms IS NULL OR try_subtract(before_ms, :skew_ms) < prepare_ms)
            ))
        GROUP BY ALL""",
    },
)


def select_stretches(facts: Facts, pairs: Sequence[LogPair]) -> Iterator[ReplicaStretch]:
    """Returns the stretches before a hole that are still open, or have a sign of a missed marker."""
    unequal = [
        pair
        for pair in pairs
        if pair.has_other_batches
        and pair.own.replica.topic != TXN_TOPIC
        and pair.own.replica.unbroken_offset > pair.start_offset
    ]
    coordinators = [
        (
            log.replica_id,
            log.copy,
            log.partition,
            log.is_complete and not facts.get_night_log(log.replica_id).kept_offset,
        )
        for log in facts.replayed_logs.values()
        if log.topic == TXN_TOPIC
    ]
    return facts.select(
        _STRETCHES,
        logs=sorted({(key, *pair.partition_key) for pair in unequal for key in pair.ids}),
        pairs=[(*pair.to_row(), pair.own.replica.unbroken_offset) for pair in unequal],
        coordinators=coordinators,
        skew_ms=facts.config.clock_skew_ms,
    )
