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

from collections.abc import Hashable, Iterator
from operator import attrgetter
from typing import NamedTuple

from pipeline.coverage.doubts import Doubt, DoubtKind
from pipeline.detect.common.detector import Cause, Detector, Ending, Need
from pipeline.detect.common.open_transactions import SKIPPED_PARTITION, is_same_partition
from pipeline.detect.common.rows import (
    UNUSUAL_MARKERS,
    UNUSUAL_TXNS,
    PartitionTxn,
    TransactionPartition,
)
from pipeline.model.advice import Advice
from pipeline.model.finding import (
    CONSISTENT_WITH,
    CRITICAL,
    INFO,
    MAJOR,
    PROVEN,
    Finding,
    FindingClass,
    Place,
)
from pipeline.model.query import Query, format_list
from pipeline.model.text import (
    format_count,
    format_value,
    plural,
)
from pipeline.replay.markers.reasons import Reason
from pipeline.silver.facts import Facts, group_rows
from pipeline.silver.totals import PARTITION_TOTALS, UNJUDGED_ALIGNMENTS
from pipeline.wire.batch import CONTROL_COMMIT
from schemas import silver
from schemas.codes import (
    OFFSETS_TOPIC,
    TXN_TOPIC,
)

CODE = "marker_audit"
CLASSES = (
    FindingClass(
        "torn",
        (CRITICAL,),
        PROVEN,
        "one transaction ended both ways: in different partitions, or in one",
    ),
    FindingClass("wrong_outcome", (CRITICAL,), PROVEN, "the marker contradicts the decision"),
    FindingClass(
        "missing", (MAJOR,), PROVEN, "declared complete, and a listed partition has no marker"
    ),
    FindingClass("unexpected", (MAJOR,), PROVEN, "a COMMIT without any coordinator transaction"),
    FindingClass("wrong_epoch", (MAJOR,), PROVEN, "the marker's epoch is not the decided one"),
    FindingClass(
        "early_completion",
        (MAJOR,),
        CONSISTENT_WITH,
        "the partition's first marker came after the transaction was declared complete",
    ),
    FindingClass("duplicate", (INFO,), PROVEN, "the marker was sent again: legal"),
    FindingClass(
        "other_clock",
        (INFO,),
        CONSISTENT_WITH,
        "markers not judged: the brokers' clocks differ by more than clock_skew_ms",
    ),
    FindingClass(
        "ambiguous", (INFO,), CONSISTENT_WITH, "markers not judged: each fits two transactions"
    ),
)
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


class _Obstacle(NamedTuple):
    """Why markers were not judged."""

    why: str
    detail: str
    advice: str


_OBSTACLES = {
    "other_clock": _Obstacle(
        "the brokers' clocks differ",
        "their times and those of their neighbours fit no transaction. The clocks of this partition's leader "
        "and of the transaction coordinator differ by more than clock_skew_ms, or one of them jumped",
        "Synchronise the brokers' clocks; set clock_skew_ms above their difference and audit again.",
    ),
    "ambiguous": _Obstacle(
        "two transactions fit",
        "each fits two transactions of its producer, one right after the other, within the tolerance of the "
        "clocks. Therefore neither transaction is reported as missing its marker",
        "Nothing to do. If the clocks allow it, a smaller clock_skew_ms lets the audit judge more of them.",
    ),
}


class _UnjudgedMarkers(NamedTuple):
    copy: int
    topic: str
    partition: int
    alignment: str
    marker_count: int
    first_offset: int
    last_offset: int
    first_ms: int | None
    last_ms: int | None


_UNJUDGED_MARKERS = Query(
    _UnjudgedMarkers,
    f"""SELECT copy, topic, partition, alignment, count(*) AS marker_count, min(marker_offset) AS first_offset,
        max(marker_offset) AS last_offset, min(marker_ms) AS first_ms, max(marker_ms) AS last_ms
    FROM {{partition_txn}} WHERE alignment IN {format_list(UNJUDGED_ALIGNMENTS)} GROUP BY ALL""",
    needs=("partition_txn",),
)


class _Transaction(NamedTuple):
    copy: int
    coordinator_partition: int | None
    transactional_id: str | None
    transaction_offset: int | None


_RIGHT_ELSEWHERE = Query(
    _Transaction,
    f"""SELECT * FROM {{transaction_partition}} LEFT SEMI JOIN {{wrong}} USING ({", ".join(_Transaction._fields)})
    WHERE status = 'present' AND marker_type = outcome""",
    needs=("wrong",),
    inputs={
        "wrong": "copy int, coordinator_partition int, transactional_id string, transaction_offset bigint"
    },
)
_get_transaction = attrgetter(*_Transaction._fields)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each marker that is wrong or missing, and one for each partition with unjudged ones."""
    yield from (
        _describe_missing(marker)
        for marker in facts.select(UNUSUAL_MARKERS)
        if marker.status == "missing"
    )
    txns = list(facts.select(UNUSUAL_TXNS))
    wrong = (_get_transaction(txn) for txn in txns if txn.alignment == "wrong_outcome")
    right_elsewhere = set(facts.select(_RIGHT_ELSEWHERE, wrong=wrong))
    for txn in txns:
        label = "duplicate" if txn.alignment == "resent" else txn.alignment
        if label == "wrong_outcome" and _get_transaction(txn) in right_elsewhere:
            label = "torn"
        if label in _TITLES:
            yield _describe_marker(txn, label)
    yield from map(_describe_unjudged, _select_unjudged(facts))


def _select_unjudged(facts: Facts) -> Iterator[_UnjudgedMarkers]:
    if any(totals.has_unjudged_markers for totals in facts.select(PARTITION_TOTALS)):
        yield from facts.select(_UNJUDGED_MARKERS)


def _describe_missing(marker: TransactionPartition) -> Finding:
    name = f"{marker.topic}-{marker.partition}"
    decided = "COMMIT" if marker.outcome == CONTROL_COMMIT else "ABORT"
    return Finding(
        copy=marker.copy,
        label="missing",
        title=f"no {decided} marker in {name}",
        explanation=f"Transactional id {marker.transactional_id} decided {decided} at offset "
        f"{format_value(marker.prepare_offset)} of {TXN_TOPIC}-{marker.coordinator_partition} and declared the "
        f"transaction complete; {name} has no marker for it.",
        advice=Advice(
            f"If its records in {name} are still open, follow the advice of their finding hanging_transaction. If a "
            "later marker has ended them with the same outcome, there is nothing to repair. A marker is lost if the "
            "partition had no leader at that time (KAFKA-20734: from 4.3.0 on, open in 4.4.0) or if the cleaner "
            "removed it."
        ),
        refuted_by="the marker, in a segment that is not in the copy",
        places=[marker.cite_decision("decision")],
        topic=marker.topic,
        partition=marker.partition,
        producer_id=marker.producer_id,
        producer_epoch=marker.prepare_epoch,
        transactional_id=marker.transactional_id,
        first_offset=marker.prepare_offset,
        first_timestamp_ms=marker.prepare_ms,
        last_timestamp_ms=marker.complete_ms,
    )


def _describe_marker(txn: PartitionTxn, label: str) -> Finding:
    is_foreign = txn.reason_code in (Reason.LATE_COPY, Reason.SKIPPED, Reason.ABORTED_BY_HAND)
    advice = _choose_foreign_advice(txn, label) if is_foreign else _COMPARE
    what = (
        _EARLY if (label, txn.reason_code) == ("unexpected", Reason.LATE_COPY) else _TITLES[label]
    )
    explanation = (
        f"{'COMMIT' if txn.marker_type == CONTROL_COMMIT else 'ABORT'} marker of producer {txn.producer_id} epoch "
        f"{txn.marker_epoch} at offset {txn.marker_offset} of {txn.name}: {what}"
    )
    if txn.transaction_offset is not None:
        explanation += (
            f". The transaction of {txn.transactional_id} began at offset {txn.transaction_offset} of "
            f"{TXN_TOPIC}-{format_value(txn.coordinator_partition)}"
        )
    elif txn.transactional_id is not None:
        explanation += f". Its transactional id is {txn.transactional_id}"
    return txn.describe_marker(
        label=label,
        title=f"{what} ({txn.name} offset {txn.marker_offset})",
        explanation=explanation + (f": {txn.reason}." if is_foreign else "."),
        advice=Advice(_LEGAL if label == "duplicate" else advice),
        refuted_by="a record of __transaction_state that is not in the copy and decided otherwise",
        places=[txn.cite(txn.marker_offset, "marker"), txn.cite_transaction()],
    )


def _choose_foreign_advice(txn: PartitionTxn, label: str) -> str:
    """Says what became of the records that the marker of another transaction ended, and what is left to do."""
    is_open = label == "unexpected"
    if txn.marker_type == CONTROL_COMMIT:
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
    if txn.topic == OFFSETS_TOPIC:
        action = effect_on_groups + "check the committed offsets of this application's groups."
    first, last = format_value(txn.first_offset), format_value(txn.last_offset)
    if txn.reason_code != Reason.SKIPPED:
        cause = _LATE if txn.reason_code == Reason.LATE_COPY else " " + _COMPARE
        return f"The records at offsets {first}..{last}{fate}{action}{cause}"
    return f"The records of that transaction, from offset {first} on,{fate}{action} {SKIPPED_PARTITION}"


def _describe_unjudged(markers: _UnjudgedMarkers) -> Finding:
    """What could not be judged must not look clean."""
    count, obstacle = markers.marker_count, _OBSTACLES[markers.alignment]
    subject = f"{count} {plural(count, 'marker')} of {markers.topic}-{markers.partition}"
    return Finding(
        copy=markers.copy,
        label=markers.alignment,
        title=f"{subject} not judged: {obstacle.why}",
        explanation=f"{subject}, offsets {markers.first_offset}..{markers.last_offset}: {obstacle.detail}.",
        advice=Advice(obstacle.advice),
        refuted_by="clocks that were never further apart than clock_skew_ms",
        places=[
            Place(
                markers.topic,
                markers.partition,
                markers.first_offset,
                "first marker that was not judged",
            )
        ],
        topic=markers.topic,
        partition=markers.partition,
        first_offset=markers.first_offset,
        last_offset=markers.last_offset,
        first_timestamp_ms=markers.first_ms,
        last_timestamp_ms=markers.last_ms,
    )


def _list_untimed(facts: Facts) -> Iterator[Doubt]:
    """Names the topics whose markers could not be compared with the coordinator because clocks differ."""
    untimed = (row for row in _select_unjudged(facts) if row.alignment == "other_clock")
    for topic, rows in sorted(group_rows(untimed, attrgetter("topic")).items()):
        count = sum(row.marker_count for row in rows)
        yield Doubt(
            DoubtKind.CLOCKS_DIFFER,
            f"{format_count(count, 'marker')} of {topic} not judged: "
            "the brokers' clocks differ by more than clock_skew_ms",
            frozenset((topic, row.partition) for row in rows),
        )


def _get_cause_key(finding: Finding) -> Hashable | None:
    """All markers that are missing for one decision have one cause."""
    decision = (finding.transactional_id, finding.first_offset)
    return decision if finding.label == "missing" and None not in decision else None


def _lacks_marker(hanging: Finding, finding: Finding) -> bool:
    """Whether a missing marker would have ended the hanging transaction."""
    if finding.label != "missing" or not is_same_partition(hanging, finding):
        return False
    ended_ms, began_ms = finding.last_timestamp_ms, hanging.first_timestamp_ms
    return ended_ms is None or began_ms is None or ended_ms >= began_ms


DETECTOR = Detector(
    CODE,
    (Need.BATCHES, Need.TRANSACTION_STATE),
    find,
    page=__doc__,
    fixed_in=FIXED_IN,
    classes=CLASSES,
    after_lost_tail=("missing",),
    ending=Ending(
        silver.TRANSACTION_PARTITION,
        "status = 'present'",
        key=("topic", "partition", "transactional_id"),
        offset="prepare_offset",
        label="missing",
    ),
    list_doubts=_list_untimed,
    cause_rank=3,
    caused_by=Cause("hanging_transaction", _lacks_marker),
    offset_elsewhere=("missing",),
    get_cause_key=_get_cause_key,
    kafka_issues={"missing": (8351, 13727, 14055), "early_completion": (17877,)},
)
