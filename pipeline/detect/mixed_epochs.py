"""`mixed_epochs`: transactional records share their marker with a later producer epoch.

Promise: A transaction gets its marker before a later epoch of its producer writes to the partition (KIP-98, KIP-890).

Rule: No marker separates the transactional records of two epochs, or the marker of a later epoch's transaction ends
them. For example, epoch 4 writes offsets 10 and 11, epoch 5 writes 12, and one COMMIT follows. So a marker was lost, or
a fenced producer wrote. The older records get the outcome of another transaction, which may not be the intended one.
The rule needs only the partition's own batches. It leaves out records for which another finding proves more.
Under transaction version 2, one epoch is one transaction. If the older epoch then has a marker with the same outcome in
another partition, as after a hang was repaired by a commit, the finding is major and not proven.

Normal: A marker may have the epoch after that of its records. A hole in the log, or a batch or marker that the cleaner
has emptied, proves nothing. If an earlier run knew the outcome of hanging records, a marker with that outcome is their
repair.

Refuted by: Only a damaged batch header, because the log has no hole between the two epochs.
"""

# Tests: `tests/detect/test_mixed_epoch_rules.py`, `tests/detect/test_zombie_queries.py`, `tests/detect/test_plants.py`.

from collections.abc import Iterator, Sequence
from dataclasses import replace
from operator import attrgetter

from pipeline.detect import zombie_write
from pipeline.detect.common.detector import (
    ClassGate,
    ClassIdentity,
    Detector,
    DetectorIdentity,
    DetectorReport,
    DoubtRule,
    FindingClass,
    Need,
)
from pipeline.detect.common.epoch_records import (
    EpochRecords,
    format_epoch_records,
    read_epoch_records,
)
from pipeline.detect.common.rows import PartitionTxnRow
from pipeline.detect.common.unbroken_spans import UNBROKEN_SPANS, UnbrokenSpan
from pipeline.detect.hangs.open_transactions import HANGING
from pipeline.detect.markers.classes import MISSING, TORN
from pipeline.detect.markers.remedies import REMEDIES
from pipeline.detect.markers.sibling_markers import find_agreeing_witnesses, is_in_history
from pipeline.model.advice import Advice, Case, Role, Step
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import CRITICAL, MAJOR, PROVEN, Finding
from pipeline.model.query import Query, format_list
from pipeline.model.row_limit import RowLimit
from pipeline.model.text import format_offsets
from pipeline.replay.known_defects import get_defect
from pipeline.replay.log_coverage import NEVER
from pipeline.replay.markers.labels import MarkerAlignment
from pipeline.replay.markers.reasons import Reason
from pipeline.silver.facts import Facts
from pipeline.silver.totals import HAS_DATA, HAS_LATER_MARKER, HAS_MIXED_EPOCHS, PARTITION_TOTALS
from schemas.codes import ControlType
from schemas.gold import Effect

CODE = "mixed_epochs"
SHARED_MARKER = FindingClass(
    CODE,
    "shared_marker",
    (CRITICAL, MAJOR),
    PROVEN,
    "Records of an older epoch have no marker of their own, and get the outcome of a later transaction.",
    rests_on=(),
    identity=ClassIdentity(replaced_by=[zombie_write.AFTER_FENCE]),
    gate=ClassGate(prevents_pass=DoubtRule.UNCONFIRMED_REPAIR),
)
CLASSES = (SHARED_MARKER,)
IF_COMMITTED = "If it did,"
IF_NOT_COMMITTED = "If it did not,"
"""The answers to the advice's question whether the application committed the records."""

_COLUMNS = ", ".join(name for name in PartitionTxnRow._fields if name != "reason_code")
_MIXED = Query(
    PartitionTxnRow,
    f"""SELECT {_COLUMNS}, if({HAS_LATER_MARKER}, '{Reason.LATER_EPOCH}', NULL) AS reason_code
    FROM {{partition_txn}}
    WHERE {HAS_DATA} AND ({HAS_MIXED_EPOCHS})
        AND (is_open OR marker_type IN {format_list((ControlType.ABORT, ControlType.COMMIT))})
        AND (min_epoch < max_epoch OR alignment <> '{MarkerAlignment.WRONG_EPOCH}')""",
    needs=("partition_txn",),
    limit=RowLimit(
        "transactions with records of several epochs", kinds="'mixed_epochs'", order="first_offset"
    ),
)
"""With `LATER_EPOCH`, even the records of the highest epoch lack their own marker."""
_get_writer = attrgetter("topic", "partition", "producer_id")


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each partition transaction. A hang has its own finding, and its own steps."""
    if not any(totals.has_mixed_epochs for totals in facts.select(PARTITION_TOTALS)):
        return
    txns = [txn for txn in facts.select(_MIXED) if txn.judgement not in HANGING]
    by_epoch = read_epoch_records(facts, txns)
    spans = {
        txn: _enclose(txn, parts)
        for txn, parts in by_epoch.items()
        if not is_in_history(facts, txn)
    }
    unbroken = set(facts.select(UNBROKEN_SPANS, spans=sorted(spans.values())))
    witnesses = find_agreeing_witnesses(facts) if txns else {}
    for txn, parts in by_epoch.items():
        if txn in spans and spans[txn] not in unbroken:
            continue
        unmarked = parts if txn.reason_code == Reason.LATER_EPOCH else parts[:-1]
        start = facts.copied_logs[txn.replica_id].deleted_below
        older = [part for part in unmarked if part.last_offset >= start]
        witness = witnesses.get((txn.replica_id, txn.first_offset))
        if witness and [part.producer_epoch for part in older] == [witness.min_epoch]:
            yield _describe_excused(txn, older, witness)
        elif older or not parts:
            yield _describe(txn, older)


def is_excused(finding: Finding) -> bool:
    """Whether a marker in another partition speaks for the outcome that its records have."""
    return finding.is_of(SHARED_MARKER) and Assumption.PARTITION_WAS_ADDED in finding.assumes


def _enclose(txn: PartitionTxnRow, parts: Sequence[EpochRecords]) -> UnbrokenSpan:
    """Returns the offsets among which a marker could have been removed."""
    first = min((part.first_offset for part in parts), default=txn.open_offset)
    return UnbrokenSpan(txn.replica_id, first, txn.marker_offset or txn.last_offset or first)


def _describe(txn: PartitionTxnRow, older: Sequence[EpochRecords]) -> Finding:
    """`older` is empty if the rows of the batches have expired."""
    if older:
        records = format_epoch_records(older)
        ranges = [span for part in older for span in part.name_records(txn, Effect.UNCERTAIN)]
    else:
        records = f"epoch {txn.min_epoch} from offset {txn.first_offset} on"
        ranges = txn.name_records(Effect.UNCERTAIN, is_partial=True)
    if txn.is_open:
        fate = "will get the outcome of a later transaction"
        ending = f"Records of epoch {txn.max_epoch} are open too, so the producer's next marker will end them all"
    else:
        verb = "committed" if txn.marker_type == ControlType.COMMIT else "aborted"
        fate = f"were {verb} by the marker of a later transaction"
        ending = f"The marker at offset {txn.marker_offset}, which belongs to a later epoch, has {verb} them"
    first = min((span.first_offset for span in ranges), default=txn.open_offset)
    last = max((span.last_offset for span in ranges), default=first)
    return txn._replace(first_offset=first, last_offset=last).describe_data(
        label=SHARED_MARKER.name,
        title=f"Records at {format_offsets([(first, last)])} of {txn.name} {fate}",
        explanation=f"Producer {txn.producer_id} wrote records of {records}, and they have no marker of their own. "
        f"{ending}. Either their marker was lost, or a fenced producer wrote them. This partition does not show "
        "which outcome was intended.",
        advice=_advise(txn, records),
        places=[
            txn.cite(first, "first batch of the older epoch"),
            txn.cite(txn.marker_offset, "marker that ended it"),
        ],
        ranges=ranges,
        producer_epoch=txn.min_epoch,
        until_ms=txn.marker_ms,
    )


def _describe_excused(
    txn: PartitionTxnRow, older: Sequence[EpochRecords], witness: PartitionTxnRow
) -> Finding:
    finding = _describe(txn, older)
    records = format_epoch_records(older)
    outcome = "COMMIT" if txn.marker_type == ControlType.COMMIT else "ABORT"
    evidence = f"Their epoch has its own {outcome} marker at {witness.name}@{witness.marker_offset}"
    return replace(
        finding,
        severity=MAJOR,
        assumes=[Assumption.PARTITION_WAS_ADDED],
        title=f"{finding.title}, which seems to be their intended outcome",
        explanation=f"Producer {txn.producer_id} wrote records of {records}, and they have no marker of their own. "
        f"The {outcome} marker of a later epoch at offset {txn.marker_offset} has ended them. {evidence}. Under "
        "transaction version 2, one epoch is one transaction. So it seems that only their marker was lost.",
        advice=Advice(f"The records probably need no repair. {evidence}.", finding.advice),
        places=[*finding.places, witness.cite(witness.marker_offset, "marker of the same epoch")],
    )


def _advise(txn: PartitionTxnRow, records: str) -> Advice:
    question = Step(
        f"Find out whether the application committed the records of {records}. Use its log, or the coordinator's "
        "decision if the timeline still has it. Do not repair anything before you know that."
    )
    if txn.is_open:
        return Advice(
            "Do not abort by hand. An abort would also discard the records of the later transaction.",
            question,
            Step("When the transaction has ended, audit again to get the next steps."),
        )
    is_commit = txn.marker_type == ControlType.COMMIT
    remedy = REMEDIES[is_commit]
    if_right = IF_COMMITTED if is_commit else IF_NOT_COMMITTED
    if_wrong = IF_NOT_COMMITTED if is_commit else IF_COMMITTED
    return Advice(
        f"These records {remedy.fate}.",
        "If the application has sent them again, consumers got them twice." if is_commit else "",
        question,
        Case(f"{if_right} they have the right outcome, and need no repair."),
        Case(f"{if_wrong} and nobody has repaired them yet: {remedy.choose_repair(txn)}"),
        Step("Suppress this finding, because it stays for as long as the records are in the log."),
        Step.for_release(
            lambda version: (
                "A marker can be lost in an unclean leader election, or while its partition has no leader, which is "
                f"{get_defect(20734).cite(at_least=version)}. A fenced producer can write if the brokers do not "
                "verify its transaction, as before Kafka 3.6."
            ),
            Role.NOTE,
        ),
    )


def drop_explained(facts: Facts, findings: Sequence[Finding]) -> list[Finding]:
    """Leaves out the findings about whose records this run or an earlier one has proven more."""
    proofs = [other for other in (*findings, *facts.earlier_findings) if not other.assumes]
    named_offsets = {
        (span.topic, span.partition, span.first_offset)
        for other in proofs
        if other.is_of(TORN, zombie_write.AFTER_FENCE, zombie_write.EPOCH_REGRESSED)
        for span in other.ranges
    }
    missing = sorted(
        (other for other in proofs if other.is_of(MISSING)),
        key=lambda row: row.last_timestamp_ms or 0,
    )
    last_missing_ms = {
        (_get_writer(row), row.producer_epoch): row.last_timestamp_ms or 0 for row in missing
    }

    def has_decision(finding: Finding, span: AffectedRange) -> bool:
        """Whether a marker is missing that has the epoch of the records, or the next one."""
        if span.writer is None or (epoch := span.writer.producer_epoch) is None:
            return False
        times_ms = (
            last_missing_ms.get((_get_writer(finding), epoch + step), NEVER) for step in (0, 1)
        )
        return max(times_ms) >= (finding.first_timestamp_ms or 0) - facts.config.clock_skew_ms

    def is_explained(finding: Finding) -> bool:
        return bool(finding.ranges) and all(
            (span.topic, span.partition, span.first_offset) in named_offsets
            or has_decision(finding, span)
            for span in finding.ranges
        )

    return [
        finding
        for finding in findings
        if not (finding.is_of(SHARED_MARKER) and is_explained(finding))
    ]


DETECTOR = Detector(
    CODE,
    (Need.BATCHES,),
    find,
    classes=CLASSES,
    refuted_by="only a damaged batch header, because the log has no hole between the two epochs",
    identity=DetectorIdentity(not_in_id=("transactional_id",)),
    report=DetectorReport(cause_rank=2, get_cause_key=_get_writer),
)
