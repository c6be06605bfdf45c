"""`manual_abort`: an ABORT marker that an operator wrote with `kafka-transactions abort`.

Promise: No promise is broken. The marker is reported so that nobody takes it for a defect (KIP-664).

Rule: The coordinator's log is complete at the time of an ABORT marker, and it holds no transaction for that marker.

Normal: This is the usual way to end a hanging transaction.

Refuted by: A Prepare* record at that time in a part of `__transaction_state` that is not in the copy.
"""

from __future__ import annotations

from collections.abc import Iterator

from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.rows import (
    UNUSUAL_TXNS,
)
from pipeline.model.advice import Advice
from pipeline.model.finding import (
    INFO,
    PROVEN,
    Finding,
    FindingClass,
)
from pipeline.model.text import (
    format_value,
)
from pipeline.silver.facts import Facts

CODE = "manual_abort"
CLASSES = (FindingClass("manual_abort", (INFO,), PROVEN, "an operator's abort"),)
FIXED_IN = "no defect"
_NOTHING = "If the abort was intended, there is nothing to do."
_SEND_AGAIN = (
    "This abort may have ended committed records whose marker was lost. Unless you have done so, send those records "
    "again. In __consumer_offsets, set the group's offsets again."
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each such marker."""
    for txn in facts.select(UNUSUAL_TXNS):
        if txn.alignment == "manual_abort":
            yield txn.describe_marker(
                label="manual_abort",
                title=f"{txn.name} offset {txn.marker_offset}: aborted by hand",
                explanation=f"The ABORT marker of producer {txn.producer_id} epoch {txn.marker_epoch} (coordinator "
                f"epoch {format_value(txn.marker_coordinator_epoch)}) has no record in __transaction_state: "
                "kafka-transactions abort wrote it. It ended the transaction that began at offset "
                f"{format_value(txn.first_offset)}.",
                advice=Advice(
                    _SEND_AGAIN if txn.basis and txn.basis.points_to_commit else _NOTHING
                ),
                refuted_by="a Prepare* record at that time that is not in the copy",
                places=[txn.cite(txn.marker_offset, "ABORT marker")],
            )


DETECTOR = Detector(
    CODE,
    (Need.BATCHES, Need.TRANSACTION_STATE),
    find,
    page=__doc__,
    fixed_in=FIXED_IN,
    classes=CLASSES,
)
