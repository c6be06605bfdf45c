"""`write_outside_transaction`: transactional records that belong to no transaction of their producer.

Promise: A producer writes a transactional batch only to a partition that the coordinator has added to the current
transaction (KIP-98). Brokers verify this from Kafka 3.6 on (KIP-890).

Rule: The coordinator's log has no transaction to which the records can belong. Such records hang, or they share the
outcome of the producer's next transaction.
* `partition_not_added`: The partition was never added to the transaction.
* `after_completion`: The records came after the marker of their transaction, and no new transaction had begun.
* `swallowed`: The marker of a transaction ended the records, but that transaction added the partition only after they
  were written. Only topics with LogAppendTime can show this.

Normal: CreateTime comes from the client's clock, so it may be earlier than the previous marker or than the moment at
which the partition was added. The audit does not check records that are older than the complete part of the
coordinator's log. It also does not check records that may belong to a transaction whose marker was lost.

Refuted by: An Ongoing record that lists the partition, in a part of `__transaction_state` that is not in the copy.
"""

# Tests: `tests/detect/test_record_outcome.py`, `tests/detect/test_plants.py`.

from collections.abc import Iterator

from pipeline.detect.common.detector import (
    ClassIdentity,
    Detector,
    DetectorReport,
    FindingClass,
    Need,
)
from pipeline.detect.common.rows import UNUSUAL_TXNS, PartitionTxnRow
from pipeline.detect.hangs.open_transactions import INSIDE_HANGING_TRANSACTION, identify_stray_write
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import CRITICAL, MAJOR, PROVEN, SUSPICION, Finding
from pipeline.model.premises import Premise
from pipeline.model.text import format_value
from pipeline.replay.known_defects import advise_against_late_writes
from pipeline.silver.facts import Facts
from pipeline.wire.batch import CONTROL_ABORT, CONTROL_COMMIT
from schemas.gold import Effect

CODE = "write_outside_transaction"
PARTITION_NOT_ADDED = FindingClass(
    CODE,
    "partition_not_added",
    (CRITICAL,),
    PROVEN,
    "The partition was never added to the transaction.",
    rests_on=(Premise.PARTITION_NAME, Premise.CAUSE_HANGS),
    identity=ClassIdentity(get_fault_key=identify_stray_write),
)
AFTER_COMPLETION = FindingClass(
    CODE,
    "after_completion",
    (CRITICAL,),
    PROVEN,
    "The records came after the marker, and no new transaction had begun.",
    rests_on=(Premise.PARTITION_NAME, Premise.CAUSE_HANGS),
    identity=ClassIdentity(get_fault_key=identify_stray_write),
)
SWALLOWED = FindingClass(
    CODE,
    "swallowed",
    (MAJOR,),
    SUSPICION,
    "The producer's next transaction seems to have ended records that were written before it added the partition.",
    rests_on=(Premise.PARTITION_NAME, Premise.CAUSE_HANGS),
)
CLASSES = (PARTITION_NOT_ADDED, AFTER_COMPLETION, SWALLOWED)
_MEANINGS = {entry.name: entry.meaning for entry in CLASSES}


def _describe_end(txn: PartitionTxnRow) -> str:
    if txn.marker_type not in (CONTROL_ABORT, CONTROL_COMMIT):
        return (
            "Such records stay open, or the producer's next marker commits or aborts them together with "
            "another transaction."
        )
    outcome = "committed" if txn.marker_type == CONTROL_COMMIT else "aborted"
    return (
        f"The marker at offset {txn.marker_offset} has {outcome} these records. The finding stays for as long as "
        "they are in the log. When you have dealt with it, you can suppress it."
    )


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each partition transaction."""
    for txn in facts.select(UNUSUAL_TXNS):
        if txn.outside is None:
            continue
        yield txn.describe_data(
            label=txn.outside,
            title=f"Transactional records at offset {txn.first_offset} of {txn.name} "
            f"{'may have been' if txn.outside == 'swallowed' else 'were'} written outside a transaction",
            explanation=f"Producer {txn.producer_id} (epoch {txn.max_epoch}, transactional id "
            f"{format_value(txn.transactional_id)}) wrote offsets "
            f"{txn.first_offset}..{format_value(txn.last_offset)}. At that time, no transaction of this id "
            f"included {txn.name}. {_MEANINGS[txn.outside]}",
            advice=Advice(
                _describe_end(txn),
                Step("Check whether the application counts these records as written."),
                Step.for_release(advise_against_late_writes),
            ),
            refuted_by="an Ongoing record that lists the partition, in a part of __transaction_state that is not "
            "in the copy",
            places=[
                txn.cite(txn.first_offset, "first batch outside a transaction"),
                txn.cite(txn.marker_offset, "marker that ended it"),
            ],
            # A marker may also have ended the proper records of the next transaction.
            ranges=txn.name_records(
                Effect.UNEXPECTED, is_partial=txn.outside == "swallowed" and txn.batch_count != 1
            ),
            producer_epoch=txn.max_epoch,
            until_ms=txn.after_ms if txn.marker_ms is None else txn.marker_ms,
        )


DETECTOR = Detector(
    CODE,
    (Need.BATCHES, Need.TRANSACTION_STATE),
    find,
    classes=CLASSES,
    report=DetectorReport(cause_rank=2, caused_by=INSIDE_HANGING_TRANSACTION),
)
