"""`manual_abort`: an ABORT marker that no coordinator decided, as `kafka-transactions.sh abort` writes it.

Promise: No promise is broken. The audit reports the marker so that nobody mistakes it for a defect (KIP-664).

Rule: A partition has an ABORT marker. The coordinator's log is complete for that time, but it has no transaction for
the marker. A marker that ends no records and equals an earlier one is a repeat, and so `marker_audit/duplicate`.
If a wrong clock could make a coordinator's own ABORT look like an operator's, the finding is unproven.

Normal: Operators write such a marker to end a hanging transaction.

Refuted by: A PrepareAbort record of that time, in a part of `__transaction_state` that is not in the copy.
"""

# Tests: `tests/detect/test_plants.py`.

from collections.abc import Iterator

from pipeline.detect.common.detector import ClassIdentity, Detector, FindingClass, Need
from pipeline.detect.common.rows import UNUSUAL_TXNS
from pipeline.detect.markers.classes import TORN, WRONG_OUTCOME
from pipeline.model.advice import Advice, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import INFO, PROVEN, Finding
from pipeline.model.premises import Premise
from pipeline.model.text import format_value
from pipeline.replay.markers.labels import MarkerAlignment
from pipeline.replay.markers.reasons import Reason
from pipeline.silver.facts import Facts
from schemas.gold import Effect

CODE = "manual_abort"
MANUAL_ABORT = FindingClass(
    CODE,
    "manual_abort",
    (INFO,),
    PROVEN,
    "An ABORT marker has no decision of the coordinator, which is what an abort by an operator looks like.",
    rests_on=(Premise.PARTITION_NAME,),
    identity=ClassIdentity(replaced_by=[TORN, WRONG_OUTCOME]),
)
CLASSES = (MANUAL_ABORT,)
_NOTHING = "If the abort was intended, there is nothing to do."
_SEND_AGAIN = Advice(
    "This abort may have hidden committed records whose COMMIT marker was lost.",
    Step("Check in the application's log whether it committed the records."),
    Step(
        "If it did, and nobody has sent those records again, do so now. If the partition belongs to "
        "__consumer_offsets, set the group's offsets again instead."
    ),
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each such marker."""
    for txn in facts.select(UNUSUAL_TXNS):
        if (
            txn.alignment == MarkerAlignment.MANUAL_ABORT
            and txn.reason_code != Reason.SURPLUS_ABORT
        ):
            may_be_committed = txn.basis is not None and txn.basis.points_to_commit
            is_by_time = txn.reason_code == Reason.ONLY_BY_TIME
            verb = "may have been" if is_by_time else "was"
            lack = "has a time that fits no record" if is_by_time else "has no record"
            ended = (
                "none of the records that the log holds"
                if txn.first_offset is None
                else f"the transaction that began at offset {txn.first_offset}"
            )
            yield txn.describe_marker(
                label=MANUAL_ABORT.name,
                assumes=Assumption.TIMES_MATCH_MARKERS.unless(not is_by_time),
                title=f"A transaction in {txn.name} {verb} aborted at offset {txn.marker_offset} without its "
                "coordinator",
                explanation=f"The ABORT marker of producer {txn.producer_id} (epoch {txn.marker_epoch}, coordinator "
                f"epoch {format_value(txn.marker_coordinator_epoch)}) {lack} in __transaction_state. Such a "
                "marker usually comes from an operator, through kafka-transactions.sh abort or "
                f"Admin.abortTransaction. It ended {ended}.",
                advice=Advice(_SEND_AGAIN if may_be_committed else _NOTHING),
                refuted_by="a PrepareAbort record of that time that is not in the copy",
                ranges=txn.name_records(Effect.LOST, is_partial=True) if may_be_committed else (),
                places=[txn.cite(txn.marker_offset, "ABORT marker")],
            )


DETECTOR = Detector(
    CODE,
    (Need.BATCHES, Need.TRANSACTION_STATE),
    find,
    classes=CLASSES,
)
