"""`coordinator_state`: the coordinator's log breaks its own state machine.

Promise: Every record follows legally from the one before (Kafka: `TransactionMetadata.completeTransitionTo`,
`TransactionState.validPreviousStates`).

Rule: The audit replays the records of each transactional id. It reports an illegal transition, a partition set that
shrank, an epoch or producer id that may not follow, and a timeout that changed outside InitProducerId. It also reports
a state that is never written, an Empty that lists partitions, an id in the wrong partition, and one producer id that
two ids hold. `prepare_with_all_markers` is a Prepare* that stays although all markers are there. `double_epoch_bump` is
an epoch that was raised twice at once.

Normal: A step may be written again after a failed append (`repeated_append`). The cleaner leaves gaps in the history.
Epochs may jump under transaction.version 0 and 1 (KAFKA-9666).

Refuted by: A record between the two that is not in the copy.
"""

from __future__ import annotations

from collections.abc import Iterator

from pyarrow.compute import field

from pipeline.detect.common.detector import Detector, Ending, Need
from pipeline.detect.common.finding import Finding, cite_coordinator, describe, pick, pick_record
from pipeline.replay.columns import NONE
from pipeline.replay.coordinator.activity import STUCK_LIFE_MS, STUCK_MS, compute_settled_ms
from pipeline.replay.coordinator.transaction_state import PREPARE
from pipeline.replay.known_defects import find_fixed_leaders, is_fixed
from pipeline.silver import broker_versions
from pipeline.silver.facts import Facts, group_rows
from pipeline.silver.joins import Query
from pipeline.storage.grouping import Grouping
from schemas import silver
from schemas.codes import TXN_TOPIC

CODE = "coordinator_state"
CLASSES = {
    ("major", "proven"): {
        "illegal_transition": "a state that may not follow the one before",
        "partition_set_shrank": "a listed partition disappeared before the end",
        "epoch_rule": "an epoch or producer id that may not follow",
        "impossible_state_on_disk": "a state that is never written",
        "wrong_partition": "the id's hash belongs to another partition",
        "producer_id_shared": "two transactional ids hold one producer id",
        "timeout_changed": "the timeout changed outside InitProducerId",
        "prepare_with_all_markers": "all markers are there, and Complete* never came",
        "double_epoch_bump": "the epoch was raised twice (KAFKA-19367)",
    }
}
FIXED_IN = {
    "double_epoch_bump": "KAFKA-19367 in 4.0.1, 4.1.0",
    "producer_id_shared": "KAFKA-15552 in 3.5.2, 3.6.1, 3.7.0",
    "prepare_with_all_markers": "KAFKA-9777 in 2.6.0; KAFKA-16352 in 3.8.0; KAFKA-17877 in 4.0.0 (the new "
    "group coordinator)",
    "*": "no defect known",
}
_BROKEN = CLASSES["major", "proven"] | {
    "wrong_partition": "a record is in a partition that the id does not hash to",
    "timeout_changed": "its timeout changed outside InitProducerId",
    "double_epoch_bump": "its epoch was raised twice at once",
}
_DOUBLE_BUMP, _BUMP_ISSUE = "double_epoch_bump", 19367
_UPGRADE = "KAFKA-19367: upgrade to 4.0.1 or 4.1.0. No record is lost; each fence uses up two of 32767 epochs."
_RELOAD = (
    "Keep a copy of this partition, compare with its other replicas, and restart the "
    "broker that leads it so that the coordinator loads its state again."
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each offending record, producer id or transaction."""
    yield from _find_violations(facts)
    yield from _find_shared_producer_ids(facts)
    yield from _find_stuck(facts)


def _find_violations(facts: Facts) -> Iterator[Finding]:
    get_version = broker_versions.find_proven(facts)
    fixed_leaders = find_fixed_leaders(broker_versions.find_formats(facts), TXN_TOPIC, _BUMP_ISSUE)
    for row in facts.read_rows(silver.COORDINATOR_STEP, where=field("violation").is_valid()):
        label = row["violation"]
        leader_epoch = NONE if row["leader_epoch"] is None else row["leader_epoch"]
        leader = (row["copy"], TXN_TOPIC, row["coordinator_partition"], leader_epoch)
        version = get_version(row["copy"], row["append_ms"])
        if label == _DOUBLE_BUMP and (leader in fixed_leaders or is_fixed(_BUMP_ISSUE, version)):
            label = "epoch_rule"  # This coordinator has the fix, so the known defect is not named.
        yield describe(
            row | {"broken": _BROKEN.get(label, label)},
            label=label,
            title="transactional id {transactional_id}: {broken}",
            explanation="Record at offset {offset} of __transaction_state-{coordinator_partition}: {explanation}.",
            advice=_UPGRADE if label == _DOUBLE_BUMP else _RELOAD,
            refuted_by="a record of the id between the two that is not in the copy",
            places=[cite_coordinator(row, "offset", "offending record")],
            **pick_record(row, "offset"),
            **pick(
                row, "producer_epoch", first_timestamp_ms="append_ms", last_timestamp_ms="append_ms"
            ),
        )


def _find_shared_producer_ids(facts: Facts) -> Iterator[Finding]:
    key, details = ("copy", "producer_id"), ("transactional_id", "coordinator_partition")
    holders = Grouping(key, min=details, max=["transactional_id"])
    (producers,) = facts.group(Query(silver.OWNER, (*key, *details)), holders)
    is_shared = field("transactional_id_min") != field("transactional_id_max")
    for row in producers.filter(is_shared).to_pylist():
        yield describe(
            row,
            label="producer_id_shared",
            title="producer id {producer_id} is held by {count} transactional ids",
            explanation="Producer id {producer_id} was given to {transactional_id_min} and to "
            "{transactional_id_max}: their sequences and transactions mix.",
            advice="Give one of the two applications a new transactional.id: an id keeps its producer id over restarts "
            "until it expires or its epochs end. Brokers before 3.5.2, 3.6.1 and 3.7.0 could give a block of producer "
            "ids twice while they moved from ZooKeeper to KRaft (KAFKA-15552); those producer ids stay in use.",
            refuted_by="only a damaged record: both records are in the log",
            topic=TXN_TOPIC,
            partition=row["coordinator_partition_min"],
            **pick(row, "producer_id", transactional_id="transactional_id_min"),
        )


def _find_stuck(facts: Facts) -> Iterator[Finding]:
    prepared = facts.read_rows(silver.TRANSACTION_PARTITION, state=PREPARE)
    key = ("copy", "coordinator_partition", "transactional_id", "transaction_offset")
    for markers in group_rows(prepared, *key).values():
        row = markers[0]
        life = facts.coordinator_lives.get(
            (row["copy"], row["coordinator_partition"], row["prepare_leader_epoch"])
        )
        times = {row["prepare_ms"], *(marker["marker_ms"] for marker in markers)} - {None}
        if life is None or not times or any(marker["status"] != "present" for marker in markers):
            continue
        last_ms, settled = max(times), compute_settled_ms(life, STUCK_LIFE_MS)
        if life.newest_ms > last_ms + STUCK_MS and settled is not None and settled >= last_ms:
            yield describe(
                row | {"waited": life.newest_ms - last_ms},
                label="prepare_with_all_markers",
                title="transactional id {transactional_id} stays prepared although all markers are written",
                explanation="Prepare* is at offset {prepare_offset}. The same coordinator went on for {waited} ms "
                "after the last marker and wrote no Complete*.",
                advice="Restart the broker that leads this coordinator partition: it sends the markers again on "
                "loading and writes Complete*.",
                refuted_by="a Complete* record of the id that is not in the copy",
                places=[cite_coordinator(row, "prepare_offset", "Prepare*")],
                producer_epoch=row["prepare_epoch"],
                first_timestamp_ms=row["prepare_ms"],
                last_timestamp_ms=life.newest_ms,
                **pick_record(row, "prepare_offset"),
            )


DETECTOR = Detector(
    CODE,
    (Need.TRANSACTION_STATE,),
    find,
    classes=CLASSES,
    ending=Ending(
        silver.TRANSACTION,
        field("is_ended"),
        key=("transactional_id",),
        offset="prepare_offset",
        label="prepare_with_all_markers",
    ),
    kafka_issues={"prepare_with_all_markers": (9777, 16352, 17877)},
)
