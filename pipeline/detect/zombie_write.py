"""`zombie_write`: data or a marker of an epoch or coordinator that had been fenced.

Promise: Once a newer instance has called InitProducerId, nothing of an older epoch enters the log (KIP-98, KIP-588).
Once a newer coordinator has written a marker, no marker of an older one follows (Kafka: `ProducerAppendInfo`).

Rule: The order in the logs counts, never a client's timestamp.
* `epoch_regressed`: A data batch has a lower epoch than an earlier batch or marker of its producer in the partition.
* `after_fence`: Two epochs have no marker between them; or the marker of a later epoch's transaction ended the data; or
  the transactional id has moved on, and no transaction of the old epoch is left. The coordinator's unbroken history
  has to show that no transaction wrote the data.
* `stale_coordinator`: A marker has a lower coordinator epoch than an earlier one.

Normal: An ABORT with the next epoch right after the data is the fence itself. A new producer id starts at epoch 0.
CreateTime may have any value. If a transaction never got its marker here, data of a later epoch may follow it;
`marker_audit` reports that. Where compaction has removed the coordinator's records of that time, or they were not
copied, a lost marker cannot be excluded, and `after_fence` is not reported.

Refuted by: A marker between the two epochs that was removed from the copy.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator

from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.open_transactions import (
    INSIDE_HANGING_TRANSACTION,
    identify_stray_write,
)
from pipeline.detect.common.rows import (
    SEQUENCE_EVENTS,
    UNUSUAL_TXNS,
    PartitionTxn,
    SequenceEvent,
)
from pipeline.model.advice import Advice
from pipeline.model.finding import (
    CRITICAL,
    PROVEN,
    Finding,
    FindingClass,
)
from pipeline.model.text import (
    format_value,
)
from pipeline.silver.facts import Facts

CODE = "zombie_write"
CLASSES = (
    FindingClass(
        "epoch_regressed",
        (CRITICAL,),
        PROVEN,
        "data below an epoch already seen for the producer in the partition",
    ),
    FindingClass(
        "after_fence",
        (CRITICAL,),
        PROVEN,
        "records of the old epoch that no transaction of its epoch can own",
    ),
    FindingClass(
        "stale_coordinator", (CRITICAL,), PROVEN, "a marker whose coordinator epoch goes back"
    ),
)
FIXED_IN = {
    "epoch_regressed": "KAFKA-9144 in 2.4.1, 2.5.0; transaction.version 2 in 4.0",
    "after_fence": "KAFKA-9144 in 2.4.1, 2.5.0; KIP-890: verification in 3.6, transaction.version 2 in 4.0",
    "stale_coordinator": "KAFKA-9144 in 2.4.1, 2.5.0",
}


def _advise(epoch: int | None) -> Advice:
    """Names the epoch, because records of the newer instance can lie among the offsets of a finding."""
    return Advice(
        f"Find the old instance and stop it; treat the records of epoch {epoch} at these offsets as not written by the "
        "application. To prevent this, give each instance its own transactional id and use transaction.version 2 (4.0)."
    )


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each offending batch or marker."""
    regressed = set()
    for event in facts.select(SEQUENCE_EVENTS):
        if event.kind == "epoch_regressed":
            regressed.add((event.replica_id, event.producer_id, event.offset))
            yield _describe_regressed(event)
    for txn in facts.select(UNUSUAL_TXNS):
        if txn.zombie and (txn.replica_id, txn.producer_id, txn.first_offset) not in regressed:
            yield _describe_fenced(txn, txn.zombie)
        if txn.has_stale_coordinator and txn.alignment not in ("manual_abort", "context"):
            yield _describe_stale(txn)


def _describe_regressed(event: SequenceEvent) -> Finding:
    return event.describe(
        label="epoch_regressed",
        title=f"epoch {event.producer_epoch} after epoch {event.previous_epoch} in {event.name}",
        explanation=f"Producer {event.producer_id} wrote offsets {event.offset}..{format_value(event.last_offset)} "
        f"with epoch {event.producer_epoch} although epoch {event.previous_epoch} had been seen in this partition "
        "before.",
        advice=_advise(event.producer_epoch),
        refuted_by="only a damaged header: the order of epochs is in the log",
        places=[
            event.cite(event.previous_offset, "the producer's batch before it"),
            event.cite(event.offset, "write of the older epoch"),
        ],
    )


def _describe_fenced(txn: PartitionTxn, label: str) -> Finding:
    if txn.marker_offset is not None:
        ending_epoch = txn.marker_epoch if txn.transaction_epoch is None else txn.transaction_epoch
        how = (
            f"in a transaction that reaches epoch {txn.max_epoch} and whose marker at offset {txn.marker_offset} "
            f"belongs to epoch {ending_epoch}"
        )
    elif txn.min_epoch != txn.max_epoch:
        how = f"in an open transaction that reaches epoch {txn.max_epoch}"
    else:
        how = f"and no transaction of that epoch is left ({format_value(txn.reason)})"
    return txn.describe_data(
        label=label,
        title=f"epoch {txn.min_epoch} wrote to {txn.name} after it was fenced",
        explanation=f"Producer {txn.producer_id} wrote from offset {txn.first_offset} on with epoch {txn.min_epoch}, "
        f"{how}: the newer instance had already started.",
        advice=_advise(txn.min_epoch),
        refuted_by="a marker between the two epochs that is missing from the copy",
        places=[
            txn.cite(txn.first_offset, "write of the fenced epoch"),
            txn.cite(txn.marker_offset, "marker that ended it"),
        ],
        producer_epoch=txn.min_epoch,
        until_ms=txn.marker_ms,
    )


def _describe_stale(txn: PartitionTxn) -> Finding:
    return txn.describe_marker(
        label="stale_coordinator",
        title=f"marker of an older coordinator in {txn.name}",
        explanation=f"The marker at offset {txn.marker_offset} carries coordinator epoch "
        f"{txn.marker_coordinator_epoch} although {txn.coordinator_epoch_before} had been seen for producer "
        f"{txn.producer_id}.",
        advice=Advice(
            "A coordinator that had lost its partition still wrote markers: check the brokers' clocks and leader "
            "changes."
        ),
        refuted_by="only a damaged marker",
        places=[txn.cite(txn.marker_offset, "marker of the older coordinator")],
    )


def _get_cause_key(finding: Finding) -> Hashable | None:
    """Everything that one old instance wrote has one cause."""
    if finding.producer_id is None:
        return None
    return finding.label == "stale_coordinator", finding.producer_id, finding.producer_epoch


DETECTOR = Detector(
    CODE,
    (Need.BATCHES,),
    find,
    page=__doc__,
    fixed_in=FIXED_IN,
    classes=CLASSES,
    get_fault_key=identify_stray_write,
    cause_rank=1,
    caused_by=INSIDE_HANGING_TRANSACTION,
    get_cause_key=_get_cause_key,
    kafka_issues={"stale_coordinator": (9144,)},
    second_instance=dict.fromkeys(
        ("after_fence", "epoch_regressed"), "an older instance of the id was still running"
    ),
)
