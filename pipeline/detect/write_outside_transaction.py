"""`write_outside_transaction`: transactional data that no transaction of its producer covers.

Promise: A transactional batch is written only to a partition that the coordinator has added to the running transaction
(KIP-98). Brokers verify this from 3.6 on (KIP-890).

Rule: The coordinator's log has no transaction that can own the data.
* `partition_not_added`: The partition was never added.
* `after_completion`: The data came after the marker of its transaction, and no new transaction had begun.
* `swallowed`: A transaction ended the data, but added the partition only after the data was appended. Only topics with
  LogAppendTime can show this.

Normal: CreateTime comes from the client's clock, so it may be earlier than the previous marker or than AddPartitions.
Data that is older than the complete part of the coordinator's log is not judged. Neither is data that may belong
to a transaction whose marker was lost.

Refuted by: An Ongoing record that lists the partition, in a part of `__transaction_state` that is not in the copy.
"""

from __future__ import annotations

from collections.abc import Iterator

from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.open_transactions import (
    INSIDE_HANGING_TRANSACTION,
    identify_stray_write,
)
from pipeline.detect.common.rows import (
    UNUSUAL_TXNS,
)
from pipeline.model.advice import Advice
from pipeline.model.finding import (
    CRITICAL,
    MAJOR,
    PROVEN,
    SUSPICION,
    Finding,
    FindingClass,
)
from pipeline.model.text import (
    format_value,
)
from pipeline.silver.facts import Facts

CODE = "write_outside_transaction"
CLASSES = (
    FindingClass(
        "partition_not_added",
        (CRITICAL,),
        PROVEN,
        "the partition was never added to the transaction",
    ),
    FindingClass(
        "after_completion",
        (CRITICAL,),
        PROVEN,
        "the data came after the marker, and no new transaction had begun",
    ),
    FindingClass(
        "swallowed",
        (MAJOR,),
        SUSPICION,
        "the producer's next transaction ended late data; LogAppendTime topics only",
    ),
)
FIXED_IN = {
    "partition_not_added": "KIP-890: verification in 3.6, of offsets in 3.7; transaction.version 2 in 4.0",
    "after_completion": "KIP-890: verification in 3.6, of offsets in 3.7; transaction.version 2 in 4.0",
    "swallowed": "transaction.version 2 in 4.0",
}


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each partition transaction."""
    for txn in facts.select(UNUSUAL_TXNS):
        if txn.outside is None:
            continue
        yield txn.describe_data(
            label=txn.outside,
            title=f"{txn.name} offset {txn.first_offset} was written outside a transaction",
            explanation=f"Producer {txn.producer_id} epoch {txn.max_epoch} of transactional id "
            f"{format_value(txn.transactional_id)} wrote offsets {txn.first_offset}..{format_value(txn.last_offset)}, "
            f"and no transaction of that id lists {txn.name} there: {txn.outside}.",
            advice=Advice(
                "Set transaction.partition.verification.enable=true (3.6 or later) and move to "
                "transaction.version 2 (4.0). Check whether the application counts these records as written."
            ),
            refuted_by="an Ongoing record that lists the partition, in a part of __transaction_state not in the copy",
            places=[
                txn.cite(txn.first_offset, "first batch outside a transaction"),
                txn.cite(txn.marker_offset, "marker that ended it"),
            ],
            producer_epoch=txn.max_epoch,
            until_ms=txn.after_ms if txn.marker_ms is None else txn.marker_ms,
        )


DETECTOR = Detector(
    CODE,
    (Need.BATCHES, Need.TRANSACTION_STATE),
    find,
    page=__doc__,
    fixed_in=FIXED_IN,
    classes=CLASSES,
    get_fault_key=identify_stray_write,
    cause_rank=2,
    caused_by=INSIDE_HANGING_TRANSACTION,
)
