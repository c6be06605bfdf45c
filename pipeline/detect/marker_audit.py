"""`marker_audit`: markers that are missing, or that differ from what the coordinator decided.

Promise: Every partition of a transaction gets one marker with the decided outcome (KIP-98; Kafka:
`TransactionMarkerChannelManager`).

Rule: Each decision is compared with its first marker in each partition.
* `missing`: Complete* was written, but a listed partition has no marker.
* `unexpected`: A COMMIT belongs to no transaction.
* `wrong_outcome`: The marker has another outcome than the decision. A crash can cause this without any defect in the
  client. A coordinator loads its log beyond the high watermark (`TransactionStateManager.loadTransactionMetadata`) and
  writes markers for a Prepare* that no other replica has. A later leader truncates that record and decides again. The
  records were exposed all the same.
* `torn`: The outcome is wrong here and right in another partition. Or the marker ended records of another transaction
  that was decided the other way: it was resent after the next transaction had begun to write, or the marker of the
  previous transaction never came.
* `wrong_epoch`: The marker has another epoch than the decision.
* `early_completion`: The first marker came after Complete*. If the broker was running, it also has to follow the marker
  of a transaction that was decided later.
* `duplicate`: The marker was sent again.
* `other_clock`: Markers are not judged, because the clocks differ by more than `clock_skew_ms`. The verdict says so.
* `ambiguous`: A marker is not judged, because it fits two transactions.

Normal: A retry or a coordinator failover may send a marker twice, and a marker need not have data. Nothing is judged
that is older than the complete part of the coordinator's log, or in flight at the end of the copy. Before
transaction.version 2, a late EndTxn request can end the producer's next transaction early and split it in two
(KAFKA-17754). That looks like two ordinary commits, so it is not reported.

Refuted by: A record of `__transaction_state`, or a marker, in a file that is not in the copy.
"""

from __future__ import annotations

from collections.abc import Iterator
from operator import itemgetter
from typing import Any

from pyarrow.compute import field

from pipeline.detect.common.detector import Cause, Detector, Ending, Need
from pipeline.detect.common.finding import (
    Finding,
    cite,
    cite_coordinator,
    describe,
    pick,
    pick_marker,
)
from pipeline.detect.common.open_transactions import SKIPPED_PARTITION, is_same_partition
from pipeline.model.text import format_count
from pipeline.replay.markers.torn import ABORTED_BY_HAND, LATE_COPY, SKIPPED
from pipeline.silver.facts import Facts, Row, group_rows
from pipeline.silver.joins import Query
from pipeline.wire.batch import CONTROL_COMMIT
from schemas import silver
from schemas.codes import OFFSETS_TOPIC

CODE = "marker_audit"
CLASSES = {
    ("critical", "proven"): {
        "torn": "one transaction ended both ways: in different partitions, or in one",
        "wrong_outcome": "the marker contradicts the decision",
    },
    ("major", "proven"): {
        "missing": "declared complete, and a listed partition has no marker",
        "unexpected": "a COMMIT without any coordinator transaction",
        "wrong_epoch": "the marker's epoch is not the decided one",
    },
    ("major", "consistent_with"): {
        "early_completion": "the partition's first marker came after the transaction was declared complete"
    },
    ("info", "proven"): {"duplicate": "the marker was sent again: legal"},
    ("info", "consistent_with"): {
        "other_clock": "markers not judged: the brokers' clocks differ by more than clock_skew_ms",
        "ambiguous": "markers not judged: each fits two transactions",
    },
}
FIXED_IN = {
    "torn": "by a marker that was sent again: KAFKA-19446 (KIP-1228) in 4.2.0, under transaction.version 2; by a "
    "coordinator that skips partitions without a leader: KAFKA-20734, from 4.3.0 on, open in 4.4.0",
    "missing": "by the cleaner: KAFKA-8351 in 2.2.2, 2.3.0; KAFKA-13727 in 2.8.2, 3.0.2, 3.1.1, 3.2.0; "
    "KAFKA-14055 in 3.0.2, 3.1.2, 3.2.1, 3.3.0; by a coordinator that skips partitions without a leader: "
    "KAFKA-20734, from 4.3.0 on, open in 4.4.0",
    "wrong_epoch": "KAFKA-19446 (KIP-1228) in 4.2.0",
    "early_completion": "KAFKA-17877 in 4.0.0 (the new group coordinator)",
    "*": "no defect known",
}
_TITLES = {
    "torn": "transaction torn: this partition ended the other way",
    "wrong_outcome": "marker contradicts the coordinator's decision",
    "wrong_epoch": "marker epoch is not the decided one",
    "unexpected": "COMMIT without any coordinator transaction",
    "early_completion": "marker written after the transaction was declared complete",
    "duplicate": "marker sent again",
}
_EARLY = "marker in the middle of a transaction that is still open"
_LEGAL = "Nothing to do: this is normal after a retry or a coordinator failover."
_COMPARE = (
    "Compare what read_committed consumers read here with the other partitions of the transaction; find out who wrote "
    "the marker (kafka-transactions abort, a delayed WriteTxnMarkers)."
)
_LATE = " Under transaction.version 2 brokers from 4.2.0 on refuse a marker that comes so late (KAFKA-19446)."
_UNJUDGED = {
    "other_clock": {
        "why": "the brokers' clocks differ",
        "detail": "their times and those of their neighbours fit no transaction. The clocks of this partition's leader "
        "and of the transaction coordinator differ by more than clock_skew_ms, or one of them jumped",
        "advice": "Synchronise the brokers' clocks; set clock_skew_ms above their difference and audit again.",
    },
    "ambiguous": {
        "why": "two transactions fit",
        "detail": "each fits two transactions of its producer, one right after the other, within the tolerance of the "
        "clocks. Therefore neither transaction is reported as missing its marker",
        "advice": "Nothing to do. If the clocks allow it, a smaller clock_skew_ms lets the audit judge more of them.",
    },
}
_TRANSACTION = ("copy", "coordinator_partition", "transactional_id", "transaction_offset")


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each marker that is wrong or missing, and one for each partition with unjudged ones."""
    yield from map(
        _describe_missing, facts.read_rows(silver.TRANSACTION_PARTITION, status=["missing"])
    )
    by_alignment = group_rows(facts.unusual_transactions, "alignment")
    as_decided = facts.read_rows(
        silver.TRANSACTION_PARTITION,
        (*_TRANSACTION, "marker_type", "outcome"),
        field("marker_type") == field("outcome"),
        status=["present"],
        transaction_offset={row["transaction_offset"] for row in by_alignment["wrong_outcome"]},
    )
    right_elsewhere = group_rows(as_decided, *_TRANSACTION)
    for row in facts.unusual_transactions:
        label = "duplicate" if row["alignment"] == "resent" else row["alignment"]
        if label == "wrong_outcome" and itemgetter(*_TRANSACTION)(row) in right_elsewhere:
            label = "torn"
        if label in _TITLES:
            yield _describe_marker(row, label)
    key, figures = ("alignment", "copy", "topic", "partition"), ("marker_offset", "marker_ms")
    unjudged = Query(silver.PARTITION_TXN, key + figures, only={"alignment": list(_UNJUDGED)})
    yield from map(_describe_unjudged, facts.summarise(unjudged, key, min=figures, max=figures))


def _describe_missing(row: Row) -> Finding:
    is_commit = row["outcome"] == CONTROL_COMMIT
    advice = (
        "If its records are still open (hanging_transaction, lso_pinned), the next marker of {transactional_id} in "
        "{topic}-{partition} decides them too: "
    )
    if is_commit:
        advice += (
            "a COMMIT shows them, an ABORT hides them for good. Do not stop or restart its application before "
            "it has committed a transaction with a record to {topic}-{partition}. "
        )
    else:
        advice += (
            "a COMMIT shows them although they were aborted. Stop its application before it commits, and end "
            "them as hanging_transaction says. "
        )
    advice += (
        "A marker is lost if the partition had no leader at that time (KAFKA-20734: from 4.3.0 on, open in "
        "4.4.0) or if the cleaner removed it."
    )
    return describe(
        row | {"decided": "COMMIT" if is_commit else "ABORT"},
        label="missing",
        title="no {decided} marker in {topic}-{partition}",
        explanation="Transactional id {transactional_id} decided {decided} at offset {prepare_offset} of "
        "__transaction_state-{coordinator_partition} and declared the transaction complete; "
        "{topic}-{partition} has no marker for it.",
        advice=advice,
        refuted_by="the marker, in a segment that is not in the copy",
        places=[cite_coordinator(row, "prepare_offset", "decision")],
        **pick(row, "topic", "partition", "producer_id", "transactional_id"),
        producer_epoch=row["prepare_epoch"],
        first_offset=row["prepare_offset"],
        first_timestamp_ms=row["prepare_ms"],
        last_timestamp_ms=row["complete_ms"],
    )


def _describe_marker(row: Row, label: str) -> Finding:
    is_foreign = row["reason"] in (LATE_COPY, SKIPPED, ABORTED_BY_HAND)
    advice = _choose_foreign_advice(row, label) if is_foreign else _COMPARE
    explanation = (
        "{kind} marker of producer {producer_id} epoch {marker_epoch} at offset {marker_offset} of "
        "{topic}-{partition}: {what}"
    )
    if row["transaction_offset"] is not None:
        explanation += (
            ". The transaction of {transactional_id} began at offset {transaction_offset} of "
            "__transaction_state-{coordinator_partition}"
        )
    elif row["transactional_id"] is not None:
        explanation += ". Its transactional id is {transactional_id}"
    words = {
        "kind": "COMMIT" if row["marker_type"] == CONTROL_COMMIT else "ABORT",
        "what": _EARLY if (label, row["reason"]) == ("unexpected", LATE_COPY) else _TITLES[label],
    }
    return describe(
        row | words,
        label=label,
        title="{what} ({topic}-{partition} offset {marker_offset})",
        explanation=explanation + (": {reason}." if is_foreign else "."),
        advice=_LEGAL if label == "duplicate" else advice,
        refuted_by="a record of __transaction_state that is not in the copy and decided otherwise",
        places=[
            cite(row, "marker_offset", "marker"),
            cite_coordinator(row, "transaction_offset", "first record of the transaction"),
        ],
        **pick_marker(row),
    )


def _choose_foreign_advice(row: Row, label: str) -> str:
    """Says what became of the records that the marker of another transaction ended, and what is left to do."""
    is_open = label == "unexpected"
    if row["marker_type"] == CONTROL_COMMIT:
        fate = " are committed for good. "
        effect_on_groups = "Their groups may skip records that were never processed: "
        action = "Correct what consumers did with them: no marker can hide them any more."
        if is_open:
            action = "Let the application commit the rest."
    else:
        fate = " are hidden from read_committed consumers for good. "
        effect_on_groups = "Their groups go on from older offsets and process records again: "
        action = "Have them sent again; a read_uncommitted consumer still gets them."
        if is_open:
            action = "Let the application abort the rest, and send all of it again."
    if row["topic"] == OFFSETS_TOPIC:
        action = effect_on_groups + "check the committed offsets of this application's groups."
    if row["reason"] != SKIPPED:
        cause = _LATE if row["reason"] == LATE_COPY else " " + _COMPARE
        return "The records at offsets {first_offset}..{last_offset}" + fate + action + cause
    records = "The records of that transaction, from offset {first_offset} on,"
    return f"{records}{fate}{action} {SKIPPED_PARTITION}"


def _describe_unjudged(row: Row) -> Finding:
    """What could not be judged must not look clean."""
    row |= pick(row, first_offset="marker_offset_min", last_offset="marker_offset_max")
    return describe(
        row | _UNJUDGED[row["alignment"]],
        label=row["alignment"],
        title="{count:marker|markers} of {topic}-{partition} not judged: {why}",
        explanation="{count:marker|markers} of {topic}-{partition}, offsets {first_offset}..{last_offset}: "
        "{detail}.",
        advice="{advice}",
        refuted_by="clocks that were never further apart than clock_skew_ms",
        places=[cite(row, "first_offset", "first marker that was not judged")],
        first_timestamp_ms=row["marker_ms_min"],
        last_timestamp_ms=row["marker_ms_max"],
        **pick(row, "topic", "partition", "first_offset", "last_offset"),
    )


def _describe_untimed(facts: Facts) -> Iterator[str]:
    """Names the topics whose markers could not be compared with the coordinator because clocks differ."""
    query = Query(silver.PARTITION_TXN, ["topic"], only={"alignment": ["other_clock"]})
    for row in facts.summarise(query, ["topic"]):
        yield (
            f"{format_count(row['count'], 'marker')} of {row['topic']} not judged: "
            "the brokers' clocks differ by more than clock_skew_ms"
        )


def _get_cause_key(finding: Row) -> tuple[Any, ...] | None:
    """All markers that are missing for one decision have one cause."""
    decision = (finding["transactional_id"], finding["first_offset"])
    return decision if finding["class"] == "missing" and None not in decision else None


def _lacks_marker(hanging: Row, finding: Row) -> bool:
    """Whether a missing marker would have ended the hanging transaction."""
    if finding["class"] != "missing" or not is_same_partition(hanging, finding):
        return False
    ended_ms, began_ms = finding["last_timestamp_ms"], hanging["first_timestamp_ms"]
    return ended_ms is None or began_ms is None or ended_ms >= began_ms


DETECTOR = Detector(
    CODE,
    (Need.BATCHES, Need.TRANSACTION_STATE),
    find,
    classes=CLASSES,
    after_lost_tail=("missing",),
    ending=Ending(
        silver.TRANSACTION_PARTITION,
        field("status") == "present",
        key=("topic", "partition", "transactional_id"),
        offset="prepare_offset",
        label="missing",
    ),
    doubts={"topics with markers that were not judged": _describe_untimed},
    cause_rank=3,
    caused_by=Cause("hanging_transaction", _lacks_marker),
    offset_elsewhere=("missing",),
    get_cause_key=_get_cause_key,
    kafka_issues={"missing": (8351, 13727, 14055), "early_completion": (17877,)},
)
