"""Finds the transaction to which a row of `silver.partition_txn` belongs.

The coordinator's log names it. Without that log the epoch does, if the marker raised it: no later transaction can have
that epoch, and under transaction version 2 every marker raises it (KIP-890). Before that version, one epoch has many
transactions, and nothing but the coordinator's log tells them apart.
"""

from collections.abc import Mapping
from enum import StrEnum

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.replay.columns import LOW, Longs, Mask
from pipeline.storage.arrow_arrays import to_longs
from schemas.applications import LedgerOutcome, Link
from schemas.codes import ControlType

LINK_COLUMNS = (
    "producer_id",
    "min_epoch",
    "max_epoch",
    "transaction_epoch",
    "transactional_id",
    "transaction_offset",
    "marker_offset",
    "marker_type",
    "marker_epoch",
    "marker_ms",
)
"""The columns of `silver.partition_txn` that `link_transactions` needs."""
IS_OF_THIS_NIGHT = pc.field("is_carried").is_null() | ~pc.field("is_carried")
"""The ledger of an incremental audit leaves out the other rows, because it has only a part of their transaction."""


def link_transactions(txns: pa.RecordBatch) -> dict[str, pa.Array]:
    """Returns the ledger's columns about the transaction and the marker of each partition transaction."""
    offset = to_longs(txns["transaction_offset"], LOW)
    epoch = to_longs(txns["max_epoch"], LOW)
    is_listed = offset != LOW
    is_raised = (epoch >= 0) & (to_longs(txns["min_epoch"], LOW) == epoch)
    is_raised &= to_longs(txns["marker_epoch"], LOW) == epoch + 1
    kept = ("producer_id", "transactional_id", "transaction_offset")
    return {name: txns[name] for name in (*kept, "marker_offset", "marker_ms", "marker_epoch")} | {
        "producer_epoch": to_nullable(
            np.where(epoch == LOW, to_longs(txns["transaction_epoch"], LOW), epoch)
        ),
        "transaction_key": to_nullable(
            np.where(is_listed, offset, -1 - epoch), is_listed | is_raised
        ),
        "link": choose_codes(
            {Link.COORDINATOR: is_listed, Link.EPOCH: is_raised, Link.UNKNOWN: ~is_listed}
        ),
        "outcome": name_outcomes(txns["marker_type"]),
    }


def name_outcomes(control_types: pa.Array) -> pa.Array:
    """Returns the `LedgerOutcome` for each type of marker."""
    types = to_longs(control_types, LOW)
    return choose_codes(
        {
            LedgerOutcome.COMMITTED: types == ControlType.COMMIT,
            LedgerOutcome.ABORTED: types == ControlType.ABORT,
            LedgerOutcome.UNDECIDED: np.ones(len(types), np.bool_),
        }
    )


def choose_codes[Code: StrEnum](conditions: Mapping[Code, Mask]) -> pa.Array:
    """Returns for each row the first code whose condition holds, or null."""
    masks = list(conditions.values())
    numbers = np.full(len(masks[0]), len(masks))
    for number in reversed(range(len(masks))):
        numbers[masks[number]] = number
    return pa.array([*map(str, conditions), None], pa.string()).take(numbers)


def to_nullable(values: Longs, is_known: Mask | None = None) -> pa.Array:
    """Returns numbers as an Arrow array. By default, `LOW` stands for null."""
    return pa.array(values, mask=values == LOW if is_known is None else ~is_known)
