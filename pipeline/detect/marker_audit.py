"""`marker_audit`: COMMIT and ABORT markers that are missing, or that differ from the coordinator's decision.

Promise: Every partition of a transaction gets a marker with the outcome that the coordinator decided (KIP-98; Kafka:
`TransactionMarkerChannelManager`).

Rule: The coordinator first records its decision (PrepareCommit or PrepareAbort). Then it sends the markers, and finally
it records that the transaction is complete (CompleteCommit or CompleteAbort). The audit compares each decision with its
first marker in each partition.
* `missing`: The transaction is complete, but one of its partitions has no marker.
* `vanished`: The partition has no record of that transaction either, so whatever it committed there is lost. An unclean
  leader election can cause this. A producer can also add a partition and never write to it, so check that before you
  send records again. The log must be whole and not compacted from the producer's previous marker on, or else from
  offset 0, and have no batch of the transaction's epoch there. Otherwise the class is `missing`, as it is in
  `__consumer_offsets`, and if the log shows that the partition kept its leader. The findings of one partition form one
  problem for each change of its leader.
* `unexpected`: A COMMIT marker belongs to no transaction.
* `wrong_outcome`: The marker says COMMIT and the decision says ABORT, or the other way round. A broker crash can cause
  this without any fault of the client. A coordinator loads its log beyond the high watermark
  (`TransactionStateManager.loadTransactionMetadata`), so it can send markers for a decision that no other replica has.
  A later leader then truncates that decision and decides again. Consumers still act on the first marker.
* `torn`: One transaction was partly committed and partly aborted. For example, it has a COMMIT marker in `orders-0` and
  an ABORT marker in `payments-0`. It can also happen in one partition, when a marker ends the records of another
  transaction that has the opposite outcome. That marker was sent again after the next transaction had begun to write,
  or the marker of the previous transaction never arrived. In that case, it is enough that an
  [earlier run has proven](../concepts/proofs.md#how-a-hang-ends) the outcome of the records. An operator's abort of
  an active transaction also tears it, if the producer then commits. Under transaction.version 2, the epochs prove that
  even if the abort came within `clock_skew_ms` of the transaction's start.
* `split`: Before transaction.version 2, a late EndTxn request can end a later transaction early, and so split it in two
  (KAFKA-17754). Two consecutive transactions of one epoch then have opposite outcomes, and only together do they cover
  the id's usual partitions or topics. The first one has the outcome of an earlier request of that epoch. The id must
  have at least five commits of the usual shape, and no other commits except such halves. The halves must be rare: at
  most 100, and a third of its commits. Only the application's log can prove a split.
* `wrong_epoch`: The marker has another producer epoch than the decision.
* `early_completion`: The first marker arrived after the transaction was recorded as complete. If the broker was running
  during the copy, the marker must also follow the marker of a transaction that was decided later.
* `duplicate`: The marker was sent again.
* `other_clock`: Markers were not checked, because their times fit no transaction within `clock_skew_ms`. The verdict
  says so.
* `ambiguous`: A marker was not checked, because it fits two transactions.

Normal: After a retry or a coordinator failover, a marker may be sent twice. A partition may get a marker without any
records. The audit does not check markers that are older than the complete part of the coordinator's log, or
transactions that were in progress at the end of the copy. A late EndTxn request leaves no sign if the
producer's transactions vary, or if one half includes all of its usual partitions.

Refuted by: A record of `__transaction_state`, or a marker, in a file that is not in the copy.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from dataclasses import replace
from operator import attrgetter
from typing import NamedTuple

from pipeline.coverage.doubts import Doubt, DoubtKind
from pipeline.detect.common.detector import CausedBy, Detector, Ending, FindingClass, Lifetime, Need
from pipeline.detect.common.rows import (
    UNUSUAL_MARKERS,
    UNUSUAL_TXNS,
    PartitionTxn,
    TransactionPartition,
)
from pipeline.detect.hangs.open_transactions import SKIPPED_PARTITION, is_same_partition
from pipeline.detect.markers.split_transactions import find_split_transactions
from pipeline.detect.markers.vanished_transactions import select_vanished
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import (
    CONSISTENT_WITH,
    CRITICAL,
    INFO,
    MAJOR,
    MINOR,
    PROVEN,
    SUSPICION,
    Finding,
    Place,
)
from pipeline.model.query import Query, Span, format_list
from pipeline.model.text import format_count, format_utc, format_value, plural
from pipeline.replay.known_defects import advise_upgrade, get_defect
from pipeline.replay.markers.reasons import Reason
from pipeline.silver.facts import Facts, group_rows
from pipeline.silver.totals import PARTITION_TOTALS, UNJUDGED_ALIGNMENTS
from pipeline.wire.batch import CONTROL_COMMIT
from schemas import silver
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.gold import Effect

CODE = "marker_audit"
TORN = FindingClass(
    CODE, "torn", (CRITICAL,), PROVEN, "One transaction was partly committed and partly aborted."
)
WRONG_OUTCOME = FindingClass(
    CODE,
    "wrong_outcome",
    (CRITICAL,),
    PROVEN,
    "The marker has the opposite outcome of the coordinator's decision.",
    replaced_by=[TORN],
)
_ENDS_IF_PRESENT = Ending(
    silver.TRANSACTION_PARTITION,
    "status = 'present'",
    key=("topic", "partition", "transactional_id"),
    offset="prepare_offset",
)
VANISHED = FindingClass(
    CODE,
    "vanished",
    (MAJOR, MINOR),
    PROVEN,
    "A committed transaction has neither records nor a marker in one of its partitions. This is minor for the aborted "
    "transactions that the same partition lacks.",
    lifetime=_ENDS_IF_PRESENT,
    can_follow_lost_tail=True,
    has_coordinator_offset=True,
)
MISSING = FindingClass(
    CODE,
    "missing",
    (MAJOR,),
    PROVEN,
    "The transaction is complete, but one of its partitions has no marker.",
    lifetime=_ENDS_IF_PRESENT,
    replaced_by=[VANISHED],
    can_follow_lost_tail=True,
    has_coordinator_offset=True,
)
WRONG_EPOCH = FindingClass(
    CODE,
    "wrong_epoch",
    (MAJOR,),
    PROVEN,
    "The marker has another producer epoch than the decision.",
    replaced_by=[TORN],
)
DUPLICATE = FindingClass(
    CODE,
    "duplicate",
    (INFO,),
    PROVEN,
    "The marker was sent again, which Kafka allows.",
    replaced_by=[TORN],
)
UNEXPECTED = FindingClass(
    CODE,
    "unexpected",
    (MAJOR,),
    PROVEN,
    "A COMMIT marker belongs to no transaction of the coordinator.",
    replaced_by=[TORN, WRONG_OUTCOME, WRONG_EPOCH, DUPLICATE],
)
EARLY_COMPLETION = FindingClass(
    CODE,
    "early_completion",
    (MAJOR,),
    CONSISTENT_WITH,
    "The marker arrived after the coordinator had recorded the transaction as complete.",
    replaced_by=[TORN],
)
SPLIT = FindingClass(
    CODE,
    "split",
    (MAJOR, INFO),
    SUSPICION,
    "Two transactions with opposite outcomes look like the halves of one. This is info if the committed half has "
    "only offsets, because an application that gives up on its input does the same.",
    has_coordinator_offset=True,
)
OTHER_CLOCK = FindingClass(
    CODE,
    "other_clock",
    (INFO,),
    CONSISTENT_WITH,
    "Markers were not checked, because the brokers' clocks seem to differ by more than `clock_skew_ms`.",
    lifetime=Lifetime.RUN,
)
AMBIGUOUS = FindingClass(
    CODE,
    "ambiguous",
    (INFO,),
    CONSISTENT_WITH,
    "Markers were not checked, because each of them fits two transactions.",
    lifetime=Lifetime.RUN,
)
CLASSES = (
    TORN,
    WRONG_OUTCOME,
    VANISHED,
    MISSING,
    UNEXPECTED,
    WRONG_EPOCH,
    EARLY_COMPLETION,
    SPLIT,
    DUPLICATE,
    OTHER_CLOCK,
    AMBIGUOUS,
)
_TITLES = {
    "torn": "A transaction was partly committed and partly aborted",
    "wrong_outcome": "A marker has the opposite outcome of the coordinator's decision",
    "wrong_epoch": "A marker has another epoch than the coordinator's decision",
    "unexpected": "A COMMIT marker belongs to no transaction of the coordinator",
    "early_completion": "A marker was written after its transaction was recorded as complete",
    "duplicate": "A marker was sent again",
}
FIRST_ENDED = "first batch that it ended"
"""The name of a piece of evidence, by which `show` finds the finding about a record. Stored runs have it too."""
_EARLY = "A marker ended a part of a transaction that is still open"
_LEGAL = "There is nothing to do. This is normal after a retry or a coordinator failover."
_COMPARE = Advice(
    Step(
        "Compare what read_committed consumers get in this partition with what they get in the other partitions of "
        "the transaction."
    ),
    Step(
        "Find out who wrote the marker. It may come from kafka-transactions.sh abort, from a delayed "
        "WriteTxnMarkers request, or from a coordinator whose decision was lost at a leader change, which is "
        f"{get_defect(21349).cite()}."
    ),
)
_REPAIR_TORN = Step(
    "If the application's log shows that this partition has the wrong outcome, repair only its records, as "
    "docs/guides/repair.md describes."
)
_CHECK_FOR_LOSS = Step(
    "Check with the application's log whether the partition has all records that the transaction wrote to it. Some may "
    "have been lost together with the marker. Records that retention or compaction has removed do not count."
)
_LATE = (
    "Under transaction.version 2, brokers with the fix of KAFKA-19446 refuse a marker that arrives so late. "
    + advise_upgrade(get_defect(19446))
)


class _Remedy(NamedTuple):
    """What became of records that the wrong marker ended, and what to do in each situation."""

    fate: str
    while_open: str
    after_end: str
    for_offsets: str


_REMEDIES = {
    True: _Remedy(
        fate="are committed permanently",
        while_open="Let the application commit the rest of the transaction.",
        after_end="Correct what consumers did with these records. No marker can hide them any more.",
        for_offsets="Check the committed offsets of this application's groups. They may skip records that were "
        "never processed.",
    ),
    False: _Remedy(
        fate="are permanently hidden from read_committed consumers",
        while_open="Let the application abort the rest of the transaction, and then send all its records again.",
        after_end="Send these records again. A read_uncommitted consumer can still read them.",
        for_offsets="Check the committed offsets of this application's groups. They continue from older offsets "
        "and process records again.",
    ),
}
"""By whether the wrong marker is a COMMIT."""


class _Obstacle(NamedTuple):
    """Why markers were not judged."""

    why: str
    detail: str
    advice: Advice
    refuted_by: str


_OBSTACLES = {
    "other_clock": _Obstacle(
        "the brokers' clocks seem to differ",
        "Their times, and the times of the markers next to them, fit no transaction. The clocks of this "
        "partition's leader and of the transaction coordinator may differ by more than clock_skew_ms, or one of "
        "the clocks may have jumped",
        Advice(
            Step("Compare the brokers' clocks, and synchronise them if they differ."),
            Step("Set clock_skew_ms above the difference, and run the audit again."),
        ),
        "measurements which show that the brokers' clocks agreed within clock_skew_ms and did not jump",
    ),
    "ambiguous": _Obstacle(
        "each fits two transactions",
        "Each marker fits two consecutive transactions of its producer, within the tolerance for the clocks. So "
        "neither transaction is reported as missing its marker",
        Advice(
            "There is nothing to do. If the brokers' clocks agree closely, a smaller clock_skew_ms lets the audit "
            "check more of these markers."
        ),
        "an audit in which each marker fits only one transaction, with a smaller clock_skew_ms that still covers "
        "the real difference between the brokers' clocks",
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
    FROM {{partition_txn}} LEFT JOIN (SELECT replica_id, history_start_offset FROM {{replica}}) USING (replica_id)
    WHERE alignment IN {format_list(UNJUDGED_ALIGNMENTS)}
        -- No marker in a compacted part is checked, however many transactions it fits.
        AND (alignment = 'ambiguous' AND marker_offset < history_start_offset) IS NOT TRUE
    GROUP BY ALL""",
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
    span=Span.NIGHTS,
)
_get_transaction = attrgetter(*_Transaction._fields)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each marker that is wrong or missing, and one for each partition with unjudged ones."""
    missing = [marker for marker in facts.select(UNUSUAL_MARKERS) if marker.status == "missing"]
    vanished = select_vanished(facts, missing)
    for marker in missing:
        yield _describe_vanished(marker) if marker in vanished else _describe_missing(marker)
    txns = list(facts.select(UNUSUAL_TXNS))
    wrong = (_get_transaction(txn) for txn in txns if txn.alignment == "wrong_outcome")
    right_elsewhere = set(facts.select(_RIGHT_ELSEWHERE, wrong=wrong))
    for txn in txns:
        label = "duplicate" if txn.alignment == "resent" else txn.alignment
        if label == WRONG_OUTCOME.name and _get_transaction(txn) in right_elsewhere:
            label = "torn"
        if label in _TITLES:
            yield _describe_marker(txn, label)
    yield from find_split_transactions(facts)
    yield from map(_describe_unjudged, _select_unjudged(facts))


def _select_unjudged(facts: Facts) -> Iterator[_UnjudgedMarkers]:
    if any(totals.has_unjudged_markers for totals in facts.select(PARTITION_TOTALS)):
        yield from facts.select(_UNJUDGED_MARKERS)


def _describe_missing(marker: TransactionPartition) -> Finding:
    name = f"{marker.topic}-{marker.partition}"
    decided = "COMMIT" if marker.outcome == CONTROL_COMMIT else "ABORT"
    return Finding(
        copy=marker.copy,
        label=MISSING.name,
        title=f"The {decided} marker of a completed transaction is missing in {name}",
        explanation=f"The coordinator of transactional id {marker.transactional_id} decided {decided} at offset "
        f"{format_value(marker.prepare_offset)} of {TXN_TOPIC}-{marker.coordinator_partition}, and then recorded "
        f"the transaction as complete. But {name} has no marker for it.",
        advice=Advice(
            Step(f"Check whether the records of the transaction in {name} are still open."),
            Case(
                "If they are, follow the steps of the hanging_transaction or lso_pinned finding for that partition."
            ),
            Case("If a later marker has ended them with the same outcome, they need no repair."),
            Case("If it had the opposite outcome, follow the steps of the torn finding."),
            _CHECK_FOR_LOSS
            if marker.outcome == CONTROL_COMMIT and marker.topic != OFFSETS_TOPIC
            else "",
            "The logs do not show why the marker is missing. The coordinator may have skipped the partition while "
            f"it had no leader, which is {get_defect(20734).cite()}. An unclean leader election can also "
            "remove a marker, and so can the log cleaner if the topic is compacted.",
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


def _describe_vanished(marker: TransactionPartition) -> Finding:
    """The logs prove that the partition has no record of the transaction, but not that it ever had one."""
    assert marker.prepare_ms is not None  # `select_vanished` requires it.
    name = f"{marker.topic}-{marker.partition}"
    finding = _describe_missing(marker)
    finding = replace(
        finding,
        label=VANISHED.name,
        explanation=f"{finding.explanation} It has no record of that transaction either, although that part of the "
        "log is whole and not compacted.",
    )
    if marker.outcome != CONTROL_COMMIT:
        return replace(
            finding,
            severity=MINOR,
            title=f"An aborted transaction has neither records nor a marker in {name}",
            advice=Advice("This transaction needs no repair, because it was aborted."),
        )
    return replace(
        finding,
        title=f"A committed transaction is gone from {name}, so any records that it wrote there are lost",
        advice=Advice(
            "Each transaction that is gone from this partition has its own finding. Follow these steps for each "
            "committed one.",
            Step(
                f"If a former leader of {name} is still stopped, copy its log before you start it. It may hold the "
                "records, and deletes them when it joins the cluster."
            ),
            Step(
                f"Find out what {marker.transactional_id} wrote to {name} in the transaction that it committed at "
                f"{format_utc(marker.prepare_ms)}. Use that copy, or the application's log or input."
            ),
            Case(
                "If it added the partition and never wrote to it, nothing is lost. Skip the next step."
            ),
            Step(
                f"Send only the records of {name} again, unless someone has already done so. Do not repeat the whole "
                "transaction, because that would duplicate its records in other partitions. A consumer that read "
                "the records before they were lost gets them twice."
            ),
            Step(
                "Look for an unclean leader election of this partition in the controller's log, and for a broker "
                "that lost data on its disk. Either can remove committed records."
            ),
        ),
    )


def _describe_marker(txn: PartitionTxn, label: str) -> Finding:
    is_foreign = txn.reason_code in (Reason.LATE_COPY, Reason.SKIPPED, Reason.ABORTED_BY_HAND)
    advice = _choose_foreign_advice(txn, label) if is_foreign else _COMPARE
    if label == TORN.name and not is_foreign and txn.topic != OFFSETS_TOPIC:
        advice = Advice(advice, _REPAIR_TORN)
    what = (
        _EARLY if (label, txn.reason_code) == ("unexpected", Reason.LATE_COPY) else _TITLES[label]
    )
    explanation = (
        f"{what}. The {'COMMIT' if txn.marker_type == CONTROL_COMMIT else 'ABORT'} marker at offset "
        f"{txn.marker_offset} of {txn.name} belongs to producer {txn.producer_id} epoch {txn.marker_epoch}"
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
        explanation=explanation + (f". The logs show that {txn.reason}." if is_foreign else "."),
        advice=Advice(_LEGAL if label == DUPLICATE.name else advice),
        refuted_by="a record of __transaction_state that is not in the copy and decided otherwise",
        places=[txn.cite(txn.marker_offset, "marker"), txn.cite_transaction()],
        ranges=_name_ended_records(txn, label),
    )


def _name_ended_records(txn: PartitionTxn, label: str) -> list[AffectedRange]:
    """After a skipped marker, the next one also ends the records of its own transaction, and rightly."""
    if label not in (TORN.name, WRONG_OUTCOME.name, UNEXPECTED.name):
        return []
    effect = Effect.LOST
    if txn.marker_type == CONTROL_COMMIT:
        effect = Effect.UNEXPECTED if label == UNEXPECTED.name else Effect.ABORTED
    is_partial = txn.reason_code == Reason.SKIPPED and txn.batch_count != 1
    return txn.name_records(effect, is_partial=is_partial)


def _choose_foreign_advice(txn: PartitionTxn, label: str) -> Advice:
    """Says what became of the records that the marker of another transaction ended, and what is left to do."""
    remedy = _REMEDIES[txn.marker_type == CONTROL_COMMIT]
    action = remedy.while_open if label == UNEXPECTED.name else remedy.after_end
    step = Step(remedy.for_offsets if txn.topic == OFFSETS_TOPIC else action)
    first = format_value(txn.first_offset)
    last = format_value(txn.last_offset)
    if txn.reason_code != Reason.SKIPPED:
        ending = _LATE if txn.reason_code == Reason.LATE_COPY else _COMPARE
        return Advice(f"The records at offsets {first}..{last} {remedy.fate}.", step, ending)
    return Advice(
        f"The records of that transaction, from offset {first} on, {remedy.fate}.",
        step,
        SKIPPED_PARTITION,
    )


def describe_wrong_end(txn: PartitionTxn, *, is_partial: bool, is_proven: bool) -> Finding:
    """Makes the finding about a marker that ended a hang against the outcome that an earlier run has proven.

    Args:
        txn: The marker, with the offsets of the hang.
        is_partial: The outcome is known only for some of the records.
    """
    is_commit = txn.marker_type == CONTROL_COMMIT
    remedy = _REMEDIES[is_commit]
    records = f"records of producer {txn.producer_id} at offsets {txn.first_offset}..{format_value(txn.last_offset)}"
    outcome = (
        "were not committed"
        if is_commit
        else "were committed"
        if is_proven
        else "were probably committed"
    )
    finding = txn.describe_marker(
        label=TORN.name,
        assumes=Assumption.COMMIT_INCLUDED_RECORDS.unless(is_proven),
        title=f"{'A COMMIT marker exposed' if is_commit else 'An ABORT marker hid'} records that {outcome} "
        f"({txn.name} offset {txn.marker_offset})",
        explanation=f"An earlier run showed that {'some or all' if is_partial else 'the'} {records} of {txn.name} "
        f"{outcome}, and that they had no marker. The producer's next marker, at offset {txn.marker_offset}, has "
        "ended them with the opposite outcome.",
        advice=Advice(
            f"The {records} {remedy.fate}.",
            Step("Check whether someone has already repaired this. If so, skip the other steps."),
            Step(
                "Find out from the application's log which of them it committed. Leave out the others."
            )
            if is_partial
            else "",
            Step(remedy.for_offsets if txn.topic == OFFSETS_TOPIC else remedy.after_end),
        ),
        refuted_by="an earlier marker of this producer that is not in the copy",
        places=[
            txn.cite(txn.marker_offset, "marker"),
            txn.cite(txn.first_offset, FIRST_ENDED),
        ],
        # The counts of the marker's row may include later records.
        ranges=txn._replace(record_count=None, batch_count=None).name_records(
            Effect.ABORTED if is_commit else Effect.LOST, is_partial=is_partial
        ),
    )
    finding = finding.apply_assumptions(TORN.certainty, DETECTOR.refuted_by)
    return replace(finding, code=CODE, severity=CRITICAL)


def _describe_unjudged(markers: _UnjudgedMarkers) -> Finding:
    """What could not be judged must not look clean."""
    count = markers.marker_count
    obstacle = _OBSTACLES[markers.alignment]
    subject = f"{count} {plural(count, 'marker')} of {markers.topic}-{markers.partition}"
    return Finding(
        copy=markers.copy,
        label=markers.alignment,
        title=f"{subject} could not be checked, because {obstacle.why}",
        explanation=f"The audit could not check {subject}, at offsets "
        f"{markers.first_offset}..{markers.last_offset}. {obstacle.detail}.",
        advice=Advice(obstacle.advice),
        refuted_by=obstacle.refuted_by,
        places=[
            Place(
                markers.topic,
                markers.partition,
                markers.first_offset,
                "first marker that was not checked",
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
            f"{format_count(count, 'marker')} of {topic} could not be checked, because the brokers' clocks seem to "
            "differ by more than clock_skew_ms",
            frozenset((topic, row.partition) for row in rows),
        )


def _get_cause_key(finding: Finding) -> Hashable | None:
    """All markers that are missing for one decision have one cause, and so has all that vanished from one partition."""
    if finding.is_of(VANISHED):
        return finding.partition_name
    decision = (finding.transactional_id, finding.first_offset)
    return decision if finding.is_of(MISSING) and None not in decision else None


def lacks_marker(hanging: Finding, finding: Finding) -> bool:
    """Whether a missing marker would have ended the hanging transaction."""
    if not finding.is_of(MISSING) or not is_same_partition(hanging, finding):
        return False
    ended_ms = finding.last_timestamp_ms
    began_ms = hanging.first_timestamp_ms
    return ended_ms is None or began_ms is None or ended_ms >= began_ms


DETECTOR = Detector(
    CODE,
    (Need.BATCHES, Need.TRANSACTION_STATE),
    find,
    classes=CLASSES,
    list_doubts=_list_untimed,
    cause_rank=3,
    caused_by=CausedBy("hanging_transaction", lacks_marker),
    get_cause_key=_get_cause_key,
)
