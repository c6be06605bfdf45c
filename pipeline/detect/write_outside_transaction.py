"""`write_outside_transaction`: transactional data that no transaction of its producer covers.

Promise: A transactional batch is written only to a partition that the coordinator has added to the running transaction
(KIP-98). Brokers verify this from 3.6 on (KIP-890).

Rule: The coordinator's log has no transaction that can own the data.
* `partition_not_added`: The partition was never added.
* `after_completion`: The data came after the marker of its transaction, and no new transaction had begun.
* `swallowed`: A transaction ended the data, but added the partition only after the data was appended. Only topics with
  LogAppendTime can show this.

Normal: CreateTime comes from the client's clock, so it may be earlier than the previous marker or than AddPartitions.
Data that is older than the complete part of the coordinator's log is not judged.

Refuted by: An Ongoing record that lists the partition, in a part of `__transaction_state` that is not in the copy.
"""

from __future__ import annotations

from collections.abc import Iterator

from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.finding import Finding, cite, describe, pick_transaction
from pipeline.detect.common.open_transactions import INSIDE_HANGING_TRANSACTION
from pipeline.silver.facts import Facts

CODE = "write_outside_transaction"
CLASSES = {
    ("critical", "proven"): {
        "partition_not_added": "the partition was never added to the transaction",
        "after_completion": "the data came after the marker, and no new transaction had begun",
    },
    ("major", "suspicion"): {
        "swallowed": "the producer's next transaction ended late data; LogAppendTime topics only"
    },
}
FIXED_IN = {
    "partition_not_added": "KIP-890: verification in 3.6, of offsets in 3.7; transaction.version 2 in 4.0",
    "after_completion": "KIP-890: verification in 3.6, of offsets in 3.7; transaction.version 2 in 4.0",
    "swallowed": "transaction.version 2 in 4.0",
}


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each partition transaction."""
    for row in facts.unusual_transactions:
        if row["outside"] is None:
            continue
        yield describe(
            row,
            label=row["outside"],
            title="{topic}-{partition} offset {first_offset} was written outside a transaction",
            explanation="Producer {producer_id} epoch {max_epoch} of transactional id {transactional_id} wrote "
            "offsets {first_offset}..{last_offset}, and no transaction of that id lists {topic}-{partition} "
            "there: {outside}.",
            advice="Set transaction.partition.verification.enable=true (3.6 or later) and move to "
            "transaction.version 2 (4.0). Check whether the application counts these records as written.",
            refuted_by="an Ongoing record that lists the partition, in a part of __transaction_state not in the copy",
            places=[
                cite(row, "first_offset", "first batch outside a transaction"),
                cite(row, "marker_offset", "marker that ended it"),
            ],
            producer_epoch=row["max_epoch"],
            last_timestamp_ms=row["after_ms"] if row["marker_ms"] is None else row["marker_ms"],
            **pick_transaction(row),
        )


DETECTOR = Detector(
    CODE,
    (Need.BATCHES, Need.TRANSACTION_STATE),
    find,
    classes=CLASSES,
    cause_rank=2,
    caused_by=INSIDE_HANGING_TRANSACTION,
)
