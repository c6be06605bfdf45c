"""`zombie_write`: a producer or a coordinator wrote to a partition after it had been fenced.

Promise: After a producer's epoch has been raised, nothing with an older epoch enters the log (KIP-98, KIP-588). The
epoch is raised, for example, when a new instance calls `initTransactions`. In the same way, no marker of an older
coordinator follows a marker of a newer one (Kafka: `ProducerAppendInfo`).

Rule: The audit uses only the order of the records in the logs, and never a client's timestamp.
* `epoch_regressed`: A data batch has a lower epoch than an earlier batch or marker of the same producer in the
  partition. For example, a batch of epoch 4 follows a marker of epoch 5.
* `after_fence`: Data of an old epoch belongs to no transaction. The coordinator's history must show this without a gap.
  In addition, one of these must be true: no marker separates the data from data of a later epoch; the marker of a later
  epoch's transaction ended the data; or the transactional id has moved on and has no transaction of the old epoch left.
* `stale_coordinator`: A marker has a lower coordinator epoch than an earlier marker, and cannot be an operator's.

Normal: An ABORT marker with the next epoch directly after the data is how the coordinator fences a producer. A new
producer id starts at epoch 0. CreateTime may have any value. If a transaction never got its marker in a partition, data
of a later epoch may follow it there, and `marker_audit` reports that. If the coordinator's records of that time were
compacted or not copied, the marker may have been lost, so [`mixed_epochs`](mixed_epochs.md) reports the data.

Refuted by: A marker between the two epochs that is missing from the copy.
"""

# Tests: `tests/detect/test_zombie_rules.py`, `tests/detect/test_zombie_queries.py`, `tests/detect/test_plants.py`.

from collections.abc import Hashable, Iterator

from pipeline.detect.common.detector import (
    ClassIdentity,
    ClassReport,
    Detector,
    DetectorReport,
    FindingClass,
    Need,
)
from pipeline.detect.common.producer_faults import REGRESSED, STALE_MARKER, list_fenced_writes
from pipeline.detect.common.rows import (
    SEQUENCE_EVENTS,
    UNUSUAL_TXNS,
    PartitionTxnRow,
    SequenceEvent,
)
from pipeline.detect.hangs.open_transactions import INSIDE_HANGING_TRANSACTION, identify_stray_write
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import CRITICAL, PROVEN, Finding
from pipeline.model.keys import PartitionKey
from pipeline.model.premises import Premise
from pipeline.model.text import format_value
from pipeline.replay.known_defects import advise_against_late_writes
from pipeline.silver.facts import Facts
from schemas.codes import ControlType
from schemas.gold import Effect

CODE = "zombie_write"
_SECOND_INSTANCE = "an older instance with this id may still have been running"
EPOCH_REGRESSED = FindingClass(
    CODE,
    "epoch_regressed",
    (CRITICAL,),
    PROVEN,
    "A batch has a lower epoch than an earlier batch or marker of its producer in the partition.",
    rests_on=(Premise.CAUSE_HANGS,),
    report=ClassReport(second_instance=_SECOND_INSTANCE),
)
AFTER_FENCE = FindingClass(
    CODE,
    "after_fence",
    (CRITICAL,),
    PROVEN,
    "Records of an old epoch belong to no transaction of that epoch.",
    rests_on=(Premise.PARTITION_NAME, Premise.CAUSE_HANGS),
    identity=ClassIdentity(get_fault_key=identify_stray_write),
    report=ClassReport(second_instance=_SECOND_INSTANCE),
)
STALE_COORDINATOR = FindingClass(
    CODE,
    "stale_coordinator",
    (CRITICAL,),
    PROVEN,
    "A marker has a lower coordinator epoch than an earlier marker.",
    rests_on=(Premise.PARTITION_NAME, Premise.CAUSE_HANGS),
)
CLASSES = (EPOCH_REGRESSED, AFTER_FENCE, STALE_COORDINATOR)


def _advise(records: str, readers: str) -> Advice:
    """`records` says which records are meant, and `readers` says whether consumers receive them."""
    return Advice(
        f"{records} {readers}",
        "The write may come from an old instance that was still running, or from a request that was delayed on its "
        "way to the broker.",
        Step(
            "If an old instance of the application is still running, stop it. Instances that are meant to run at "
            "the same time need different transactional ids. A restarted instance fences the old one only if it uses "
            "the same id."
        ),
        Step(
            "If a consumer has received these records, check whether the application meant to write them. If it did "
            "not, or if it wrote them again later, undo their effect."
        ),
        Step.for_release(advise_against_late_writes),
    )


def _name_offsets(first: int | None, last: int | None) -> str:
    return f"offset {first}" if last in (first, None) else f"offsets {first} to {last}"


def _advise_on_batch(event: SequenceEvent) -> Advice:
    """The row does not hold the marker of a transactional batch."""
    readers = (
        "Whether read_committed consumers receive it depends on the producer's next marker in the partition. To "
        f"find out, ask the command show for {event.name}@{event.offset}."
        if event.is_transactional
        else "It is not transactional, so no consumer skips it."
    )
    offsets = _name_offsets(event.offset, event.last_offset)
    return _advise(f"The fenced write is the batch at {offsets}.", readers)


def _advise_on_txn(txn: PartitionTxnRow) -> Advice:
    """The row does not hold the offset at which the epoch changes."""
    offsets = _name_offsets(txn.first_offset, txn.last_offset)
    if txn.min_epoch == txn.max_epoch:
        records = f"The fenced records are those of producer {txn.producer_id} at {offsets}."
    else:
        records = (
            f"The producer used more than one epoch within {offsets}. Only its records of epoch {txn.min_epoch} "
            "are the fenced ones, and the rest have a later epoch. The timeline of this finding shows the "
            "epoch of each batch."
        )
    marker = f"marker at offset {txn.marker_offset}"
    if txn.marker_type == ControlType.COMMIT:
        readers = f"The {marker} committed the fenced records, so even read_committed consumers receive them."
    elif txn.marker_type == ControlType.ABORT:
        readers = f"The {marker} aborted the fenced records, so only read_uncommitted consumers receive them."
    elif txn.is_open:
        readers = (
            "The logs hold no marker for the fenced records. read_committed consumers receive them only if the "
            "producer's next marker in the partition is a COMMIT."
        )
    else:
        readers = (
            "The logs do not show whether read_committed consumers receive the fenced records."
        )
    return _advise(records, readers)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each offending batch or marker."""
    regressed = set()
    omitted = facts.count_omitted(SEQUENCE_EVENTS, REGRESSED)
    for event in facts.select(SEQUENCE_EVENTS):
        if event.kind == REGRESSED:
            regressed.add((event.replica_id, event.producer_id, event.offset))
            yield _describe_regressed(event)
    for txn in facts.select(UNUSUAL_TXNS):
        has_omitted_events = PartitionKey(txn.copy, txn.topic, txn.partition) in omitted
        is_regressed = (txn.replica_id, txn.producer_id, txn.first_offset) in regressed
        for kind in list_fenced_writes(txn, is_regressed=has_omitted_events or is_regressed):
            yield _describe_stale(txn) if kind == STALE_MARKER else _describe_fenced(txn, kind)


def _describe_regressed(event: SequenceEvent) -> Finding:
    return event.describe(
        label=EPOCH_REGRESSED.name,
        title=f"A producer wrote to {event.name} with epoch {event.producer_epoch} after epoch "
        f"{event.previous_epoch} had fenced it",
        explanation=f"Producer {event.producer_id} wrote offsets {event.offset}..{format_value(event.last_offset)} "
        f"with epoch {event.producer_epoch}. The partition already held a batch or marker of its later epoch "
        f"{event.previous_epoch}, so the broker should have refused the write.",
        advice=_advise_on_batch(event),
        ranges=event.name_records(Effect.UNEXPECTED),
        refuted_by="only a damaged batch header, because the order of the epochs is in the log",
        places=[
            event.cite(event.previous_offset, "the producer's batch before it"),
            event.cite(event.offset, "write of the older epoch"),
        ],
    )


def _describe_fenced(txn: PartitionTxnRow, label: str) -> Finding:
    if txn.marker_offset is not None:
        ending_epoch = txn.marker_epoch if txn.transaction_epoch is None else txn.transaction_epoch
        how = (
            f"The records are part of a transaction that reaches epoch {txn.max_epoch}, and its marker at offset "
            f"{txn.marker_offset} belongs to epoch {ending_epoch}"
        )
    elif txn.min_epoch != txn.max_epoch:
        how = f"The records are part of an open transaction that reaches epoch {txn.max_epoch}"
    else:
        how = f"The coordinator has no transaction of that epoch any more ({format_value(txn.reason)})"
    return txn.describe_data(
        label=label,
        title=f"A producer wrote to {txn.name} with epoch {txn.min_epoch} after that epoch was fenced",
        explanation=f"Producer {txn.producer_id} wrote with epoch {txn.min_epoch}, starting at offset "
        f"{txn.first_offset}. {how}. No transaction of epoch {txn.min_epoch} includes these records.",
        advice=_advise_on_txn(txn),
        ranges=txn.name_records(Effect.UNEXPECTED, epoch=txn.min_epoch),
        refuted_by="a marker between the two epochs that is missing from the copy",
        places=[
            txn.cite(txn.first_offset, "write of the fenced epoch"),
            txn.cite(txn.marker_offset, "marker that ended it"),
        ],
        producer_epoch=txn.min_epoch,
        until_ms=txn.marker_ms,
    )


def _describe_stale(txn: PartitionTxnRow) -> Finding:
    return txn.describe_marker(
        label=STALE_COORDINATOR.name,
        title=f"An outdated coordinator wrote a marker to {txn.name}",
        explanation=f"The marker at offset {txn.marker_offset} has coordinator epoch "
        f"{txn.marker_coordinator_epoch}. An earlier marker of producer {txn.producer_id} already had coordinator "
        f"epoch {txn.coordinator_epoch_before}, so the broker should have refused this one.",
        advice=Advice(
            "A late marker can end a transaction for which it was not meant.",
            Step(
                "Look for leader changes of __transaction_state at that time, and check the brokers' clocks."
            ),
        ),
        refuted_by="only a damaged marker",
        places=[txn.cite(txn.marker_offset, "marker of the older coordinator")],
    )


def _get_cause_key(finding: Finding) -> Hashable | None:
    """Everything that one old instance wrote has one cause."""
    if finding.producer_id is None:
        return None
    return finding.is_of(STALE_COORDINATOR), finding.producer_id, finding.producer_epoch


DETECTOR = Detector(
    CODE,
    (Need.BATCHES,),
    find,
    classes=CLASSES,
    report=DetectorReport(
        cause_rank=1, caused_by=INSIDE_HANGING_TRANSACTION, get_cause_key=_get_cause_key
    ),
)
