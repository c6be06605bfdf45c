"""`manual_abort`: an ABORT marker that an operator wrote with `kafka-transactions abort`.

Promise: No promise is broken. The marker is reported so that nobody takes it for a defect (KIP-664).

Rule: The coordinator's log is complete at the time of an ABORT marker, and it holds no transaction for that marker.

Normal: This is the usual way to end a hanging transaction.

Refuted by: A Prepare* record at that time in a part of `__transaction_state` that is not in the copy.
"""

from __future__ import annotations

from collections.abc import Iterator

from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.finding import Finding, cite, describe, pick_marker
from pipeline.silver.facts import Facts

CODE = "manual_abort"
CLASSES = {("info", "proven"): {"manual_abort": "an operator's abort"}}
FIXED_IN = "no defect"


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each such marker."""
    for row in facts.unusual_transactions:
        if row["alignment"] == "manual_abort":
            yield describe(
                row,
                label="manual_abort",
                title="{topic}-{partition} offset {marker_offset}: aborted by hand",
                explanation="The ABORT marker of producer {producer_id} epoch {marker_epoch} (coordinator epoch "
                "{marker_coordinator_epoch}) has no record in __transaction_state: kafka-transactions abort "
                "wrote it. It ended the transaction that began at offset {first_offset}.",
                advice="Nothing to do; check that the abort was intended.",
                refuted_by="a Prepare* record at that time that is not in the copy",
                places=[cite(row, "marker_offset", "ABORT marker")],
                **pick_marker(row),
            )


DETECTOR = Detector(CODE, (Need.BATCHES, Need.TRANSACTION_STATE), find, classes=CLASSES)
