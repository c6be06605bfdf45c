"""`zombie_write`: data or a marker of an epoch or coordinator that had been fenced.

Promise: Once a newer instance has called InitProducerId, nothing of an older epoch enters the log (KIP-98, KIP-588).
Once a newer coordinator has written a marker, no marker of an older one follows (Kafka: `ProducerAppendInfo`).

Rule: Only the order in the logs counts, never a timestamp.
* `epoch_regressed`: A data batch has a lower epoch than an earlier batch or marker of its producer in the partition.
* `after_fence`: Two epochs have no marker between them; or the marker of a later epoch's transaction ended the data; or
  the transactional id has moved on, and no transaction of the old epoch is left.
* `stale_coordinator`: A marker has a lower coordinator epoch than an earlier one.

Normal: An ABORT with the next epoch right after the data is the fence itself. A new producer id starts at epoch 0.
CreateTime may have any value. If a transaction never got its marker here, data of a later epoch may follow it;
`marker_audit` reports that.

Refuted by: A marker between the two epochs that was removed from the copy.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.finding import (
    Finding,
    cite,
    describe,
    fill,
    pick_batch,
    pick_marker,
    pick_transaction,
)
from pipeline.detect.common.open_transactions import INSIDE_HANGING_TRANSACTION
from pipeline.silver.facts import Facts, Row
from schemas import silver

CODE = "zombie_write"
CLASSES = {
    ("critical", "proven"): {
        "epoch_regressed": "data below an epoch already seen for the producer in the partition",
        "after_fence": "records of the old epoch that no transaction of its epoch can own",
        "stale_coordinator": "a marker whose coordinator epoch goes back",
    }
}
FIXED_IN = {
    "epoch_regressed": "KAFKA-9144 in 2.4.1, 2.5.0; transaction.version 2 in 4.0",
    "after_fence": "KAFKA-9144 in 2.4.1, 2.5.0; KIP-890: verification in 3.6, transaction.version 2 in 4.0",
    "stale_coordinator": "KAFKA-9144 in 2.4.1, 2.5.0",
}
_ADVICE = (
    "Find the old instance and stop it; treat its records at these offsets as not written by the application. To "
    "prevent this, give each instance its own transactional id and use transaction.version 2 (4.0)."
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each offending batch or marker."""
    regressed = set()
    for row in facts.read_rows(silver.SEQUENCE_EVENT, kind=["epoch_regressed"]):
        regressed.add((row["replica_id"], row["producer_id"], row["offset"]))
        yield _describe_regressed(row)
    for row in facts.unusual_transactions:
        is_reported = (row["replica_id"], row["producer_id"], row["first_offset"]) in regressed
        if row["zombie"] and not is_reported:
            yield _describe_fenced(row)
        now, before = row["marker_coordinator_epoch"], row["coordinator_epoch_before"]
        may_be_manual = row["alignment"] in ("manual_abort", "context")
        if None not in (now, before) and now < before and not may_be_manual:
            yield _describe_stale(row)


def _describe_regressed(row: Row) -> Finding:
    return describe(
        row,
        label="epoch_regressed",
        title="epoch {producer_epoch} after epoch {previous_epoch} in {topic}-{partition}",
        explanation="Producer {producer_id} wrote offsets {offset}..{last_offset} with epoch {producer_epoch} "
        "although epoch {previous_epoch} had been seen in this partition before.",
        advice=_ADVICE,
        refuted_by="only a damaged header: the order of epochs is in the log",
        places=[
            cite(row, "previous_offset", "the producer's batch before it"),
            cite(row, "offset", "write of the older epoch"),
        ],
        **pick_batch(row),
    )


def _describe_fenced(row: Row) -> Finding:
    if row["marker_offset"] is not None:
        how = (
            "in a transaction that reaches epoch {max_epoch} and whose marker at offset {marker_offset} belongs to "
            "epoch {ending_epoch}"
        )
    elif row["min_epoch"] < row["max_epoch"]:
        how = "in an open transaction that reaches epoch {max_epoch}"
    else:
        how = "and no transaction of that epoch is left ({reason})"
    ending_epoch = row["marker_epoch" if row["transaction_epoch"] is None else "transaction_epoch"]
    return describe(
        row | {"how": fill(how, row | {"ending_epoch": ending_epoch})},
        label=row["zombie"],
        title="epoch {min_epoch} wrote to {topic}-{partition} after it was fenced",
        explanation="Producer {producer_id} wrote from offset {first_offset} on with epoch {min_epoch}, {how}: the "
        "newer instance had already started.",
        advice=_ADVICE,
        refuted_by="a marker between the two epochs that is missing from the copy",
        places=[
            cite(row, "first_offset", "write of the fenced epoch"),
            cite(row, "marker_offset", "marker that ended it"),
        ],
        producer_epoch=row["min_epoch"],
        last_timestamp_ms=row["marker_ms"],
        **pick_transaction(row),
    )


def _describe_stale(row: Row) -> Finding:
    return describe(
        row,
        label="stale_coordinator",
        title="marker of an older coordinator in {topic}-{partition}",
        explanation="The marker at offset {marker_offset} carries coordinator epoch "
        "{marker_coordinator_epoch} although {coordinator_epoch_before} had been seen for producer "
        "{producer_id}.",
        advice="A coordinator that had lost its partition still wrote markers: check the brokers' "
        "clocks and leader changes.",
        refuted_by="only a damaged marker",
        places=[cite(row, "marker_offset", "marker of the older coordinator")],
        **pick_marker(row),
    )


def _get_cause_key(finding: Row) -> tuple[Any, ...] | None:
    """Everything that one old instance wrote has one cause."""
    if finding["producer_id"] is None:
        return None
    return (
        finding["class"] == "stale_coordinator",
        finding["producer_id"],
        finding["producer_epoch"],
    )


DETECTOR = Detector(
    CODE,
    (Need.BATCHES,),
    find,
    classes=CLASSES,
    cause_rank=1,
    caused_by=INSIDE_HANGING_TRANSACTION,
    get_cause_key=_get_cause_key,
    kafka_issues={"stale_coordinator": (9144,)},
    second_instance=dict.fromkeys(
        ("after_fence", "epoch_regressed"), "an older instance of the id was still running"
    ),
)
