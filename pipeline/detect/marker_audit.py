"""`marker_audit`: COMMIT and ABORT markers that are missing, or that differ from the coordinator's decision.

Promise: Every partition of a transaction gets a marker with the outcome that the coordinator decided (KIP-98; Kafka:
`TransactionMarkerChannelManager`).

Rule: The coordinator first records its decision (PrepareCommit or PrepareAbort). Then it sends the markers, and finally
it records that the transaction is complete (CompleteCommit or CompleteAbort). The audit compares each decision with its
first marker in each partition. Before transaction.version 2, it matches them by time, so a fault is proven only if
[their order shows it too](../concepts/proofs.md#clocks).
* `missing`: The transaction is complete, but one of its partitions has no marker. If clocks cannot pair markers with
  transactions, the audit compares their number, order and outcomes. A sign without a proof keeps the run from passing.
* `vanished`: The partition has no record of that transaction either, so whatever it committed there is lost. An
  unclean leader election can cause this. A producer can also add a partition and never write to it, so check that
  before you send records again. The log must be whole and not compacted from the producer's previous marker on, or
  else from offset 0, and have no batch of the transaction's epoch there. Otherwise the class is `missing`, as it is
  in `__consumer_offsets`, and if the log shows that the partition kept its leader. The findings of one partition form
  one problem for each change of its leader. This is minor for the aborted transactions that the same partition lacks.
* `unexpected`: A COMMIT marker belongs to no transaction, and is no repeat of an earlier one.
* `wrong_outcome`: The marker says COMMIT and the decision says ABORT, or the other way round. A broker crash can cause
  this without any fault of the client. A coordinator loads its log beyond the high watermark
  (`TransactionStateManager.loadTransactionMetadata`), so it can send markers for a decision that no other replica has.
  A later leader then truncates that decision and decides again. Consumers still act on the first marker.
* `torn`: One transaction was partly committed and partly aborted. For example, it has a COMMIT marker in `orders-0` and
  an ABORT marker in `payments-0`. It can also happen in one partition, when a marker ends the records of another
  transaction that has the opposite outcome. That marker was sent again after the next transaction had begun to write,
  or the marker of the previous transaction never arrived. In that case, an epoch, a broker's time or an
  [earlier run](../concepts/proofs.md#how-a-hang-ends) must prove that it wrote the records. An operator's abort of
  an active transaction also tears it, if the producer then commits. Under transaction.version 2, the epochs prove that
  even if the abort came within `clock_skew_ms` of the transaction's start. Otherwise, if only the order of the
  markers shows an ABORT without a decision, the finding is unproven. If the cleaner has removed the decision, the
  audit compares the markers of a transaction with each other. That needs transaction.version 2, or an incremental
  audit whose previous run fetched the cluster while the transaction was open.
* `split`: Before transaction.version 2, a late EndTxn request can end a later transaction early, and so split it in
  two (KAFKA-17754). Two consecutive transactions of one epoch then have opposite outcomes, and only together do they
  cover the id's usual partitions or topics. The first one has the outcome of an earlier request of that epoch. The id
  must have at least five commits of the usual shape, and no other commits except such halves. The halves must be
  rare: at most 100, and a third of its commits. Only the application's log can prove a split. This is info if the
  committed half has only offsets, because an application that gives up on its input does the same.
  There is no second half if the broker refuses the client's next write. The sign is then a commit without records in
  the partition that it added last, after which its epoch commits nothing more. The id must have at least five
  ordinary commits for each such one.
* `wrong_epoch`: The marker has another producer epoch than the decision.
* `early_completion`: The first marker arrived after the transaction was recorded as complete. If the broker was running
  during the copy, the marker must also follow the marker of a transaction that was decided later.
* `duplicate`: The marker was sent again. If it ends no records, and a marker with the same producer, epoch and outcome
  precedes it, it may come at any later time.
* `other_clock`: Markers were not checked, because their times fit no transaction within `clock_skew_ms`. The verdict
  says so, and names a value that is enough. Under transaction.version 2, epochs name the transactions, so the audit
  measures the difference and allows for it.
* `ambiguous`: A marker was not checked, because it fits two transactions.

Normal: After a retry or a coordinator failover, a marker may be sent twice. A partition may get a marker without any
records. Except for `torn`, the audit does not check markers that are older than the complete part of the coordinator's
log, or transactions that were in progress at the end of the copy. A late EndTxn request leaves no sign if the
producer's transactions vary, or if one half includes all of its usual partitions.

Refuted by: A record of `__transaction_state`, or a marker, in a file that is not in the copy.
"""

# Tests: `tests/detect/test_marker_audit.py`, `tests/detect/test_sibling_markers.py`, `tests/detect/test_plants.py`.

from collections.abc import Hashable, Iterator, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import NamedTuple

from pipeline.detect.common.detector import (
    CausedBy,
    Detector,
    DetectorCoverage,
    DetectorReport,
    Need,
)
from pipeline.detect.common.rows import UNUSUAL_MARKERS, UNUSUAL_TXNS, PartitionTxnRow
from pipeline.detect.hangs.hang_assumptions import would_end_records
from pipeline.detect.hangs.open_transactions import is_same_partition
from pipeline.detect.markers.classes import (
    CLASSES,
    CODE,
    DUPLICATE,
    FIRST_ENDED,
    MISSING,
    TORN,
    UNEXPECTED,
    VANISHED,
    WRONG_OUTCOME,
)
from pipeline.detect.markers.empty_commits import find_empty_commits
from pipeline.detect.markers.missing_markers import describe_missing, describe_vanished
from pipeline.detect.markers.remedies import REMEDIES
from pipeline.detect.markers.sibling_markers import Siblings, list_torn_siblings
from pipeline.detect.markers.skipped_markers import advise_separating, find_torn_by_next_marker
from pipeline.detect.markers.split_transactions import find_split_transactions
from pipeline.detect.markers.unjudged_markers import find_unjudged, list_untimed
from pipeline.detect.markers.vanished_transactions import select_vanished
from pipeline.model.advice import Advice, Case, Role, Step
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import CRITICAL, Finding
from pipeline.model.manual import cite_page
from pipeline.model.query import Query, Span
from pipeline.model.text import format_value
from pipeline.replay.known_defects import advise_upgrade, get_defect
from pipeline.replay.markers.labels import MarkerAlignment, MarkerStatus
from pipeline.replay.markers.reasons import Reason
from pipeline.replay.markers.torn import AFTER_LOST_MARKER
from pipeline.silver.facts import Facts
from pipeline.wire.batch import CONTROL_COMMIT
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.gold import Effect

_TITLES = {
    "torn": "A transaction was partly committed and partly aborted",
    "wrong_outcome": "A marker has the opposite outcome of the coordinator's decision",
    "wrong_epoch": "A marker has another epoch than the coordinator's decision",
    "unexpected": "A COMMIT marker belongs to no transaction of the coordinator",
    "early_completion": "A marker was written after its transaction was recorded as complete",
    "duplicate": "A marker was sent again",
}
_EARLY = "A marker ended a part of a transaction that is still open"
_LEGAL = "There is nothing to do. This is normal after a retry or a coordinator failover."
_COMPARE = Advice(
    Step(
        "Compare what read_committed consumers get in this partition with what they get in the other partitions of "
        "the transaction."
    ),
    Step.for_release(
        lambda version: (
            "Find out who wrote the marker. It may come from kafka-transactions.sh abort, from a delayed "
            "WriteTxnMarkers request, or from a coordinator whose decision was lost at a leader change, which is "
            f"{get_defect(21349).cite(at_least=version)}."
        )
    ),
)
_REPAIR_TORN = Step(
    "If the application's log shows that this partition has the wrong outcome, repair only its records, as "
    f"{cite_page('guides/repair.md')} describes."
)
_CHECK_MEMBERSHIP = Step(
    "Check in the application's log that the transaction wrote these records. If it did not, do not send them again."
)
_LATE = Step.for_release(
    lambda version: (
        "Under transaction.version 2, brokers with the fix of KAFKA-19446 refuse a marker that arrives so late. "
        f"{advise_upgrade(get_defect(19446), at_least=version)}"
    ),
    Role.NOTE,
)


class _Transaction(NamedTuple):
    copy: int
    coordinator_partition: int | None
    transactional_id: str | None
    transaction_offset: int | None


_RIGHT_ELSEWHERE = Query(
    _Transaction,
    f"""SELECT * FROM {{transaction_partition}} LEFT SEMI JOIN {{wrong}} USING ({", ".join(_Transaction._fields)})
    WHERE status = '{MarkerStatus.PRESENT}' AND marker_type = outcome""",
    needs=("wrong",),
    inputs={
        "wrong": "copy int, coordinator_partition int, transactional_id string, transaction_offset bigint"
    },
    span=Span.NIGHTS,
)
_get_transaction = attrgetter(*_Transaction._fields)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each marker that is wrong or missing, and one for each partition with unjudged ones."""
    missing = [marker for marker in facts.select(UNUSUAL_MARKERS) if marker.may_be_missing]
    vanished = select_vanished(
        facts, [marker for marker in missing if marker.status == MarkerStatus.MISSING]
    )
    for marker in missing:
        yield describe_vanished(marker) if marker in vanished else describe_missing(marker)
    txns = list(facts.select(UNUSUAL_TXNS))
    wrong = (
        _get_transaction(txn) for txn in txns if txn.alignment == MarkerAlignment.WRONG_OUTCOME
    )
    right_elsewhere = set(facts.select(_RIGHT_ELSEWHERE, wrong=wrong))
    for txn in txns:
        label = "duplicate" if txn.alignment == MarkerAlignment.RESENT else txn.alignment
        if label == WRONG_OUTCOME.name and _get_transaction(txn) in right_elsewhere:
            label = "torn"
        if txn.reason_code == Reason.SURPLUS_ABORT:
            yield _describe_surplus_abort(txn)
        elif label in _TITLES and txn.reason_code != Reason.SKIPPED:
            yield _describe_marker(txn, label)
    yield from find_torn_by_next_marker(
        facts, [txn for txn in txns if txn.reason_code in AFTER_LOST_MARKER], missing
    )
    yield from map(_describe_siblings, list_torn_siblings(facts))
    yield from find_split_transactions(facts)
    yield from find_empty_commits(facts)
    yield from find_unjudged(facts)


def _describe_marker(txn: PartitionTxnRow, label: str) -> Finding:
    is_foreign = txn.reason_code in (Reason.LATE_COPY, Reason.ABORTED_BY_HAND)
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
    if label in (DUPLICATE.name, UNEXPECTED.name) and txn.first_offset is None:
        explanation += ". The marker ended no records, so it changed nothing for consumers"
    is_by_time = txn.reason_code == Reason.ONLY_BY_TIME
    if is_foreign or is_by_time:
        explanation += f". The logs show that {txn.reason}"
    ranges = _name_ended_records(txn, label)
    offsets = f"offset {txn.marker_offset}"
    if label == TORN.name and ranges:
        offsets = f"offsets {txn.first_offset}..{txn.last_offset}"
    return txn.describe_marker(
        label=label,
        assumes=Assumption.TIMES_MATCH_MARKERS.unless(not is_by_time),
        title=f"{what} ({txn.name} {offsets})",
        explanation=f"{explanation}.",
        advice=Advice(_LEGAL if label == DUPLICATE.name else advice),
        refuted_by="a record of __transaction_state that is not in the copy and decided otherwise",
        places=[txn.cite(txn.marker_offset, "marker"), txn.cite_transaction()],
        ranges=ranges,
    )


def _describe_surplus_abort(txn: PartitionTxnRow) -> Finding:
    return txn.describe_marker(
        label=TORN.name,
        assumes=[Assumption.ABORT_WAS_WITHIN_COMMIT],
        title=f"An ABORT marker may have hidden records of a committed transaction ({_name_place(txn)})",
        explanation=f"The ABORT marker at offset {txn.marker_offset} of {txn.name} ended records of producer "
        f"{txn.producer_id} epoch {txn.marker_epoch}. By the order of this producer's markers, {txn.reason}. That "
        "happens if an operator aborts an active transaction, and its producer then commits it.",
        advice=Advice(
            Step("Check in the application's log whether it committed these records."),
            Case("It did not: suppress this finding, and stop."),
            Step("Check whether someone has already repaired this. If so, skip the last step."),
            Step(REMEDIES[False].choose_repair(txn)),
        ),
        refuted_by="a PrepareAbort record of that time that is not in the copy",
        places=[txn.cite(txn.marker_offset, "marker"), txn.cite(txn.first_offset, FIRST_ENDED)],
        ranges=txn.name_records(Effect.LOST, is_partial=True),
    )


def _name_ended_records(txn: PartitionTxnRow, label: str) -> list[AffectedRange]:
    if label not in (TORN.name, WRONG_OUTCOME.name, UNEXPECTED.name):
        return []
    effect = Effect.LOST
    if txn.marker_type == CONTROL_COMMIT:
        effect = Effect.UNEXPECTED if label == UNEXPECTED.name else Effect.ABORTED
    return txn.name_records(effect)


def _choose_foreign_advice(txn: PartitionTxnRow, label: str) -> Advice:
    """Says what became of the records that the marker of another transaction ended, and what is left to do."""
    remedy = REMEDIES[txn.marker_type == CONTROL_COMMIT]
    action = remedy.while_open if label == UNEXPECTED.name else remedy.after_end
    step = Step(remedy.for_offsets if txn.topic == OFFSETS_TOPIC else action)
    first = format_value(txn.first_offset)
    last = format_value(txn.last_offset)
    ending = _LATE if txn.reason_code == Reason.LATE_COPY else _COMPARE
    return Advice(f"The records at offsets {first}..{last} {remedy.fate}.", step, ending)


def _describe_siblings(pair: Siblings) -> Finding:
    """Two markers prove that the transaction is torn. Without its decision, they may not show which one is wrong."""
    txn, witness = pair.txn, pair.witness
    is_commit = txn.marker_type == CONTROL_COMMIT
    committed, aborted = (txn, witness) if is_commit else (witness, txn)
    effect = Effect.ABORTED if is_commit else Effect.LOST
    if pair.is_by_epoch:
        ranges = txn.name_records(effect, epoch=txn.min_epoch)
        separation = Advice()
        place = f"of epoch {txn.min_epoch} in {txn.name}, which this finding lists,"
    else:
        ranges = txn.name_records(effect, is_partial=True)
        separation = advise_separating(txn)
        place = _name_place(txn)
    if pair.may_witness_be_wrong:
        ranges += witness.name_records(Effect.LOST, is_partial=True)
        repair = Advice(
            Step("Find out from the application's log how the transaction ended."),
            Case(f"If it was committed, {_advise_repair(aborted, _name_place(aborted))}"),
            Case(f"If it was aborted, {_advise_repair(committed, _name_place(committed))}"),
        )
    else:
        outcome = "aborted" if is_commit else "committed"
        repair = Advice(Step(f"The transaction was {outcome}, so {_advise_repair(txn, place)}"))
    proof = (
        f"they have producer epoch {txn.min_epoch}, and each transaction of this producer has its own epoch"
        if pair.is_by_epoch
        else "both were open when the previous run asked the cluster"
    )
    return txn.describe_marker(
        label=TORN.name,
        assumes=Assumption.PARTITION_WAS_ADDED.unless(pair.is_listed),
        title=f"{_TITLES[TORN.name]} ({_name_place(txn)})",
        explanation=f"The batches of producer {txn.producer_id} at offset {committed.first_offset} of "
        f"{committed.name} and at offset {aborted.first_offset} of {aborted.name} belong to one transaction, because "
        f"{proof}. A COMMIT marker at offset {committed.marker_offset} ended the first, and an ABORT marker at "
        f"offset {aborted.marker_offset} ended the second.",
        advice=Advice(
            Step("Check whether someone has already repaired this. If so, skip the other steps."),
            "" if pair.is_listed else _CHECK_MEMBERSHIP,
            separation,
            repair,
            "The logs do not show the cause. After a marker is lost, for example in an unclean leader election, the "
            "producer's next marker ends the records. An operator's abort can also tear a transaction.",
        ),
        refuted_by="an earlier marker of this producer that is not in the copy",
        places=[
            txn.cite(txn.marker_offset, "marker"),
            txn.cite(txn.first_offset, FIRST_ENDED),
            witness.cite(witness.marker_offset, "opposite marker of the same transaction"),
        ],
        ranges=ranges,
    )


def _name_place(txn: PartitionTxnRow) -> str:
    return f"within offsets {txn.first_offset}..{txn.last_offset} of {txn.name}"


def _advise_repair(txn: PartitionTxnRow, place: str) -> str:
    remedy = REMEDIES[txn.marker_type == CONTROL_COMMIT]
    action = remedy.choose_repair(txn)
    return f"its records {place} have the wrong outcome. {action}"


def describe_wrong_end(
    txn: PartitionTxnRow, *, is_partial: bool, assumes: Sequence[Assumption]
) -> Finding:
    """Makes the finding about a marker that ended a hang against the outcome that an earlier run has proven.

    Args:
        txn: The marker, with the offsets of the hang.
        is_partial: The outcome is known only for some of the records.
    """
    is_commit = txn.marker_type == CONTROL_COMMIT
    remedy = REMEDIES[is_commit]
    records = f"records of producer {txn.producer_id} at offsets {txn.first_offset}..{format_value(txn.last_offset)}"
    outcome = (
        "were not committed"
        if is_commit
        else "were probably committed"
        if assumes
        else "were committed"
    )
    finding = txn.describe_marker(
        label=TORN.name,
        assumes=assumes,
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
            if is_partial or assumes
            else "",
            Step(remedy.choose_repair(txn)),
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
    return would_end_records(finding.last_timestamp_ms, hanging.first_timestamp_ms)


DETECTOR = Detector(
    CODE,
    (Need.BATCHES, Need.TRANSACTION_STATE),
    find,
    classes=CLASSES,
    coverage=DetectorCoverage(list_doubts=list_untimed),
    report=DetectorReport(
        cause_rank=3,
        caused_by=CausedBy("hanging_transaction", lacks_marker),
        get_cause_key=_get_cause_key,
    ),
)
