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
from operator import attrgetter
from typing import NamedTuple

from pipeline.coverage.coordinator_activity import STUCK_LIFE_MS, STUCK_MS, compute_settled_ms
from pipeline.detect.common.detector import Detector, Ending, Need
from pipeline.detect.common.rows import (
    UNUSUAL_MARKERS,
    UNUSUAL_OWNERS,
    Owner,
)
from pipeline.model.advice import Advice
from pipeline.model.finding import (
    MAJOR,
    PROVEN,
    Finding,
    FindingClass,
    Place,
)
from pipeline.model.query import Query
from pipeline.model.text import (
    format_value,
)
from pipeline.replay.columns import NONE
from pipeline.replay.coordinator.transaction_state import PREPARE
from pipeline.replay.known_defects import find_fixed_leaders, is_fixed
from pipeline.silver import broker_versions
from pipeline.silver.facts import Facts, group_rows
from pipeline.silver.totals import STEP_TOTALS
from schemas import silver
from schemas.codes import (
    TXN_TOPIC,
)

CODE = "coordinator_state"
CLASSES = (
    FindingClass(
        "illegal_transition", (MAJOR,), PROVEN, "a state that may not follow the one before"
    ),
    FindingClass(
        "partition_set_shrank", (MAJOR,), PROVEN, "a listed partition disappeared before the end"
    ),
    FindingClass("epoch_rule", (MAJOR,), PROVEN, "an epoch or producer id that may not follow"),
    FindingClass("impossible_state_on_disk", (MAJOR,), PROVEN, "a state that is never written"),
    FindingClass("wrong_partition", (MAJOR,), PROVEN, "the id's hash belongs to another partition"),
    FindingClass(
        "producer_id_shared", (MAJOR,), PROVEN, "two transactional ids hold one producer id"
    ),
    FindingClass("timeout_changed", (MAJOR,), PROVEN, "the timeout changed outside InitProducerId"),
    FindingClass(
        "prepare_with_all_markers",
        (MAJOR,),
        PROVEN,
        "all markers are there, and Complete* never came",
    ),
    FindingClass("double_epoch_bump", (MAJOR,), PROVEN, "the epoch was raised twice (KAFKA-19367)"),
)
FIXED_IN = {
    "double_epoch_bump": "KAFKA-19367 in 4.0.1, 4.1.0",
    "producer_id_shared": "KAFKA-15552 in 3.5.2, 3.6.1, 3.7.0",
    "prepare_with_all_markers": "KAFKA-9777 in 2.6.0; KAFKA-16352 in 3.8.0; KAFKA-17877 in 4.0.0 (the new "
    "group coordinator)",
    "*": "no defect known",
}

_BROKEN = {entry.name: entry.meaning for entry in CLASSES} | {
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


class _Violation(NamedTuple):
    copy: int
    coordinator_partition: int
    offset: int
    transactional_id: str
    append_ms: int | None
    leader_epoch: int | None
    producer_id: int | None
    producer_epoch: int | None
    violation: str
    explanation: str | None


_VIOLATIONS = Query(
    _Violation,
    "SELECT * FROM {coordinator_step} WHERE violation IS NOT NULL",
    needs=("coordinator_step",),
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each offending record, producer id or transaction."""
    if any(steps.violation_count for steps in facts.select(STEP_TOTALS)):
        yield from _find_violations(facts)
    shared = sorted(owner for owner in facts.select(UNUSUAL_OWNERS) if owner.id_count > 1)
    for owners in group_rows(shared, attrgetter("copy", "producer_id")).values():
        if owners[0].transactional_id != owners[-1].transactional_id:
            yield _describe_shared(owners)
    yield from _find_stuck(facts)


def _find_violations(facts: Facts) -> Iterator[Finding]:
    get_version = broker_versions.find_proven(facts)
    fixed_leaders = find_fixed_leaders(broker_versions.find_formats(facts), TXN_TOPIC, _BUMP_ISSUE)
    for step in facts.select(_VIOLATIONS):
        label, partition = step.violation, step.coordinator_partition
        leader = (
            step.copy,
            TXN_TOPIC,
            partition,
            NONE if step.leader_epoch is None else step.leader_epoch,
        )
        version = get_version(step.copy, step.append_ms)
        if label == _DOUBLE_BUMP and (leader in fixed_leaders or is_fixed(_BUMP_ISSUE, version)):
            label = "epoch_rule"  # This coordinator has the fix, so the known defect is not named.
        yield Finding(
            copy=step.copy,
            label=label,
            title=f"transactional id {step.transactional_id}: {_BROKEN.get(label, label)}",
            explanation=f"Record at offset {step.offset} of {TXN_TOPIC}-{partition}: {format_value(step.explanation)}.",
            advice=Advice(_UPGRADE if label == _DOUBLE_BUMP else _RELOAD),
            refuted_by="a record of the id between the two that is not in the copy",
            places=[Place(TXN_TOPIC, partition, step.offset, "offending record")],
            topic=TXN_TOPIC,
            partition=partition,
            producer_id=step.producer_id,
            producer_epoch=step.producer_epoch,
            transactional_id=step.transactional_id,
            first_offset=step.offset,
            last_offset=step.offset,
            first_timestamp_ms=step.append_ms,
            last_timestamp_ms=step.append_ms,
        )


def _describe_shared(owners: list[Owner]) -> Finding:
    first, last = owners[0], owners[-1]
    return Finding(
        copy=first.copy,
        label="producer_id_shared",
        title=f"producer id {first.producer_id} is held by {len(owners)} transactional ids",
        explanation=f"Producer id {first.producer_id} was given to {first.transactional_id} and to "
        f"{last.transactional_id}: their sequences and transactions mix.",
        advice=Advice(
            "Give one of the two applications a new transactional.id: an id keeps its producer id over restarts "
            "until it expires or its epochs end. Brokers before 3.5.2, 3.6.1 and 3.7.0 could give a block of producer "
            "ids twice while they moved from ZooKeeper to KRaft (KAFKA-15552); those producer ids stay in use."
        ),
        refuted_by="only a damaged record: both records are in the log",
        topic=TXN_TOPIC,
        partition=min(owner.coordinator_partition for owner in owners),
        producer_id=first.producer_id,
        transactional_id=first.transactional_id,
    )


def _find_stuck(facts: Facts) -> Iterator[Finding]:
    prepared = (marker for marker in facts.select(UNUSUAL_MARKERS) if marker.state in PREPARE)
    get_transaction = attrgetter(
        "copy", "coordinator_partition", "transactional_id", "transaction_offset"
    )
    for markers in group_rows(prepared, get_transaction).values():
        txn = markers[0]
        life = facts.coordinator_lives.get(
            (txn.copy, txn.coordinator_partition, txn.prepare_leader_epoch)
        )
        times = [
            ms
            for ms in (txn.prepare_ms, *(marker.marker_ms for marker in markers))
            if ms is not None
        ]
        if life is None or not times or any(marker.status != "present" for marker in markers):
            continue
        last_ms, settled = max(times), compute_settled_ms(life, STUCK_LIFE_MS)
        if life.newest_ms > last_ms + STUCK_MS and settled is not None and settled >= last_ms:
            yield Finding(
                copy=txn.copy,
                label="prepare_with_all_markers",
                title=f"transactional id {txn.transactional_id} stays prepared although all markers are written",
                explanation=f"Prepare* is at offset {txn.prepare_offset}. The same coordinator went on for "
                f"{life.newest_ms - last_ms} ms after the last marker and wrote no Complete*.",
                advice=Advice(
                    "Restart the broker that leads this coordinator partition: it sends the markers again on "
                    "loading and writes Complete*."
                ),
                refuted_by="a Complete* record of the id that is not in the copy",
                places=[txn.cite_decision("Prepare*")],
                topic=TXN_TOPIC,
                partition=txn.coordinator_partition,
                producer_id=txn.producer_id,
                producer_epoch=txn.prepare_epoch,
                transactional_id=txn.transactional_id,
                first_offset=txn.prepare_offset,
                last_offset=txn.prepare_offset,
                first_timestamp_ms=txn.prepare_ms,
                last_timestamp_ms=life.newest_ms,
            )


DETECTOR = Detector(
    CODE,
    (Need.TRANSACTION_STATE,),
    find,
    page=__doc__,
    fixed_in=FIXED_IN,
    classes=CLASSES,
    ending=Ending(
        silver.TRANSACTION,
        "is_ended",
        key=("transactional_id",),
        offset="prepare_offset",
        label="prepare_with_all_markers",
    ),
    kafka_issues={"prepare_with_all_markers": (9777, 16352, 17877)},
)
