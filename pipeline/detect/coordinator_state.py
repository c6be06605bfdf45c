"""`coordinator_state`: the transaction coordinator's log breaks the rules of Kafka's own state machine.

Promise: Each record of a transactional id in `__transaction_state` is a valid successor of the record before it (Kafka:
`TransactionMetadata.completeTransitionTo`, `TransactionState.validPreviousStates`). For example, a commit goes from
Ongoing to PrepareCommit, and then to CompleteCommit.

Rule: The audit replays the records of each transactional id, and reports these faults:
* `illegal_transition`: A state cannot follow the state before it, such as CompleteCommit after PrepareAbort.
* `partition_set_shrank`: A partition disappeared from a transaction before the transaction ended.
* `epoch_rule`: An epoch or a producer id cannot follow the one before it.
* `impossible_state_on_disk`: The record has a state that Kafka never writes, or it is Empty and lists partitions.
* `wrong_partition`: The record is in another partition than the hash of its transactional id requires.
* `producer_id_shared`: Two transactional ids have the same producer id.
* `timeout_changed`: The timeout changed without an InitProducerId request.
* `prepare_with_all_markers`: All markers were written, but the transaction stays in PrepareCommit or PrepareAbort.
* `double_epoch_bump`: The epoch was raised twice in one step.
* `forgotten_producer_id`: An id got a new producer id in the middle of a transaction, although it had epochs left. Or a
  commit of version 2 used up the last epoch, and the id did not get its new producer id. That harms no record, and is
  minor.

Normal: After a failed append, the coordinator may write the same step again (`repeated_append`). Compaction leaves gaps
in the history. Under transaction.version 0 and 1, epochs may jump (KAFKA-9666).

Refuted by: A record between the two records that is not in the copy.
"""

# Tests: `tests/replay/test_coordinator.py`, `tests/detect/test_plants.py`.

from collections.abc import Iterator
from operator import attrgetter
from typing import NamedTuple

from pipeline.detect.common.detector import (
    ClassLifecycle,
    Detector,
    DetectorLifecycle,
    Ending,
    FindingClass,
    Need,
)
from pipeline.detect.common.rows import UNUSUAL_MARKERS
from pipeline.model.advice import Advice, Role, Step
from pipeline.model.finding import MAJOR, MINOR, PROVEN, Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.premises import Premise
from pipeline.model.query import Query
from pipeline.model.row_limit import RowLimit
from pipeline.model.text import format_span, format_value
from pipeline.replay.columns import UNSET
from pipeline.replay.coordinator.transaction_state import EMPTY, PREPARE
from pipeline.replay.coordinator_activity import STUCK_LIFE_MS, STUCK_MS, compute_settled_ms
from pipeline.replay.known_defects import advise_upgrade, find_fixed_leaders, get_defect, is_fixed
from pipeline.replay.markers.labels import MarkerStatus
from pipeline.silver import broker_versions
from pipeline.silver.facts import Facts
from pipeline.silver.totals import ID_TOTALS, STEP_TOTALS
from schemas import silver
from schemas.codes import TXN_TOPIC

CODE = "coordinator_state"
ILLEGAL_TRANSITION = FindingClass(
    CODE,
    "illegal_transition",
    (MAJOR,),
    PROVEN,
    "A state cannot follow the state before it.",
    rests_on=(),
)
PARTITION_SET_SHRANK = FindingClass(
    CODE,
    "partition_set_shrank",
    (MAJOR,),
    PROVEN,
    "A partition disappeared from a transaction before it ended.",
    rests_on=(),
)
EPOCH_RULE = FindingClass(
    CODE,
    "epoch_rule",
    (MAJOR,),
    PROVEN,
    "An epoch or a producer id cannot follow the one before it.",
    rests_on=(),
)
IMPOSSIBLE_STATE_ON_DISK = FindingClass(
    CODE,
    "impossible_state_on_disk",
    (MAJOR,),
    PROVEN,
    "A record has a state that Kafka never writes.",
    rests_on=(),
)
WRONG_PARTITION = FindingClass(
    CODE,
    "wrong_partition",
    (MAJOR,),
    PROVEN,
    "A record is in another partition than the hash of its id requires.",
    rests_on=(Premise.PARTITION_NAME,),
)
PRODUCER_ID_SHARED = FindingClass(
    CODE,
    "producer_id_shared",
    (MAJOR,),
    PROVEN,
    "Two transactional ids have the same producer id.",
    rests_on=(),
)
TIMEOUT_CHANGED = FindingClass(
    CODE,
    "timeout_changed",
    (MAJOR,),
    PROVEN,
    "The timeout changed without an InitProducerId request.",
    rests_on=(),
)
PREPARE_WITH_ALL_MARKERS = FindingClass(
    CODE,
    "prepare_with_all_markers",
    (MAJOR,),
    PROVEN,
    "All markers were written, but the coordinator never completed the transaction.",
    rests_on=(Premise.LOG_END, Premise.COPY_AFTER_EVENT),
    lifecycle=ClassLifecycle(
        lifetime=Ending(
            silver.TRANSACTION,
            "is_ended",
            key=("transactional_id",),
            offset="prepare_offset",
        )
    ),
)
DOUBLE_EPOCH_BUMP = FindingClass(
    CODE,
    "double_epoch_bump",
    (MAJOR,),
    PROVEN,
    "The epoch was raised twice in one step, as the defect KAFKA-19367 does.",
    rests_on=(),
)
FORGOTTEN_PRODUCER_ID = FindingClass(
    CODE,
    "forgotten_producer_id",
    (MAJOR, MINOR),
    PROVEN,
    "The coordinator forgot the producer id that it had chosen for a client.",
    rests_on=(),
)
CLASSES = (
    ILLEGAL_TRANSITION,
    PARTITION_SET_SHRANK,
    EPOCH_RULE,
    IMPOSSIBLE_STATE_ON_DISK,
    WRONG_PARTITION,
    PRODUCER_ID_SHARED,
    TIMEOUT_CHANGED,
    PREPARE_WITH_ALL_MARKERS,
    DOUBLE_EPOCH_BUMP,
    FORGOTTEN_PRODUCER_ID,
)

_MEANINGS = {entry.name: entry.meaning.removesuffix(".") for entry in CLASSES}
_BUMP_ISSUE = 19367
_HAS_FITTING_MARKER = (MarkerStatus.PRESENT, MarkerStatus.AMBIGUOUS)
"""The coordinator's own log proves that it is stuck, even if such a marker belongs to the transaction before."""
_UPGRADE = Advice(
    "No record is lost, but each fence uses up two of the 32767 epochs, and a fence at epoch 32766 leaves its "
    "transaction hanging. A known defect that does this is KAFKA-19367.",
    Step.for_release(
        lambda version: (
            "If the brokers do not have the fix, upgrade them. "
            f"{advise_upgrade(get_defect(_BUMP_ISSUE), at_least=version)}"
        )
    ),
)
_RELOAD = Advice(
    Step("Keep a copy of this partition of __transaction_state."),
    Step("Compare it with the partition's other replicas."),
    Step(
        "Restart the broker that leads the partition, so that the coordinator loads its state again."
    ),
)
_END_FORGOTTEN_TRANSACTION = Advice(
    "The transaction of the old producer id was still in progress, and no coordinator will finish it.",
    Step("If the old instance of the application is still running, stop it."),
    Step(
        "Audit all topics that it wrote to. If its records block consumers, follow the steps of their "
        "hanging_transaction finding. A restart of the brokers does not end them."
    ),
    Step.for_release(
        lambda version: f"One possible cause is {get_defect(18137).cite(at_least=version)}.",
        Role.NOTE,
    ),
)
_RESTART_PRODUCER = Advice(
    "The transaction was committed, and no record is harmed. But a producer that was told its new producer id fails "
    "in its next transaction, with InvalidPidMappingException.",
    Step("If the application has not created a new producer since, restart it."),
    Step.for_release(
        lambda version: f"One possible cause is {get_defect(20310).cite(at_least=version)}.",
        Role.NOTE,
    ),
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
    state: int | None
    violation: str
    explanation: str | None


_VIOLATIONS = Query(
    _Violation,
    f"""SELECT *, '{TXN_TOPIC}' AS topic, coordinator_partition AS partition
    FROM {{coordinator_step}} WHERE violation IS NOT NULL""",
    needs=("coordinator_step",),
    limit=RowLimit("invalid coordinator records", kinds="violation", order="`offset`"),
)


class _Owner(NamedTuple):
    copy: int
    transactional_id: str
    producer_id: int
    coordinator_partition: int


_SHARED_PRODUCERS = Query(
    _Owner,
    """SELECT * FROM (SELECT *, count(*) OVER (PARTITION BY producer_id, copy) AS id_count FROM {owner})
    WHERE id_count > 1""",
    needs=("owner",),
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each offending record, producer id or transaction."""
    if any(steps.violation_count for steps in facts.select(STEP_TOTALS)):
        yield from _find_violations(facts)
    has_shared = any(ids.producer_count < ids.pair_count for ids in facts.select(ID_TOTALS))
    shared = sorted(facts.select(_SHARED_PRODUCERS)) if has_shared else []
    for owners in group_rows(shared, attrgetter("copy", "producer_id")).values():
        if owners[0].transactional_id != owners[-1].transactional_id:
            yield _describe_shared(owners)
    yield from _find_stuck(facts)


def _find_violations(facts: Facts) -> Iterator[Finding]:
    get_version = broker_versions.find_proven(facts)
    fixed_leaders = find_fixed_leaders(broker_versions.find_formats(facts), TXN_TOPIC, _BUMP_ISSUE)
    for step in facts.select(_VIOLATIONS):
        label = step.violation
        partition = step.coordinator_partition
        leader = (
            step.copy,
            TXN_TOPIC,
            partition,
            UNSET if step.leader_epoch is None else step.leader_epoch,
        )
        version = get_version(step.copy, step.append_ms)
        if label == DOUBLE_EPOCH_BUMP.name and (
            leader in fixed_leaders or is_fixed(_BUMP_ISSUE, version)
        ):
            label = "epoch_rule"  # This coordinator has the fix, so the known defect is not named.
        severity, advice = _assess_violation(label, step.state)
        yield Finding(
            copy=step.copy,
            label=label,
            severity=severity,
            title=f"{_MEANINGS.get(label, label)} (transactional id {step.transactional_id})",
            explanation=f"The record at offset {step.offset} of {TXN_TOPIC}-{partition} breaks the coordinator's "
            f"rules: {format_value(step.explanation)}.",
            advice=advice,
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


def _assess_violation(label: str, state: int | None) -> tuple[str, Advice]:
    """Returns the severity and the advice."""
    if label == FORGOTTEN_PRODUCER_ID.name:
        return (MAJOR, _END_FORGOTTEN_TRANSACTION) if state == EMPTY else (MINOR, _RESTART_PRODUCER)
    return MAJOR, _UPGRADE if label == DOUBLE_EPOCH_BUMP.name else _RELOAD


def _describe_shared(owners: list[_Owner]) -> Finding:
    first = owners[0]
    last = owners[-1]
    return Finding(
        copy=first.copy,
        label=PRODUCER_ID_SHARED.name,
        title=f"Producer id {first.producer_id} belongs to {len(owners)} transactional ids",
        explanation=f"Producer id {first.producer_id} was given to both {first.transactional_id} and "
        f"{last.transactional_id}. In a partition that both write to, the broker cannot tell their sequence "
        "numbers and transactions apart.",
        advice=Advice(
            Step(
                "Give one of the two applications a new transactional.id. A restart is not enough, because an id "
                "keeps its producer id until it expires or runs out of epochs."
            ),
            Step.for_release(
                lambda version: (
                    f"One possible cause is {get_defect(15552).cite(at_least=version)}. {get_defect(15552).effect}"
                ),
                Role.NOTE,
            ),
        ),
        refuted_by="only a damaged record, because both records are in the log",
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
        if (
            life is None
            or not times
            or any(marker.status not in _HAS_FITTING_MARKER for marker in markers)
        ):
            continue
        last_ms = max(times)
        settled = compute_settled_ms(life, STUCK_LIFE_MS)
        if life.newest_ms > last_ms + STUCK_MS and settled is not None and settled >= last_ms:
            is_each_own = all(marker.status == MarkerStatus.PRESENT for marker in markers)
            written = (
                "all its markers are written"
                if is_each_own
                else "each of its partitions has a marker that fits"
            )
            yield Finding(
                copy=txn.copy,
                label=PREPARE_WITH_ALL_MARKERS.name,
                title=f"The coordinator has not completed a transaction of {txn.transactional_id}, although {written}",
                explanation=f"The coordinator recorded its decision at offset {txn.prepare_offset}. It kept running "
                f"for {format_span(life.newest_ms - last_ms)} after the last marker, but it wrote no "
                "CompleteCommit or CompleteAbort.",
                advice=Advice(
                    "The producer cannot begin another transaction until this one is complete.",
                    Step(
                        "Restart the broker that leads this partition of __transaction_state. When the coordinator "
                        "loads its state, it sends the markers again and completes the transaction."
                    ),
                ),
                refuted_by="a CompleteCommit or CompleteAbort record of the id that is not in the copy",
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
    classes=CLASSES,
    lifecycle=DetectorLifecycle(
        get_declaration=lambda config, finding: (
            str(config.transaction_state_partitions) if finding.is_of(WRONG_PARTITION) else None
        )
    ),
)
