"""Says what `silver.partition_summary` keeps of the partition transactions, for `pipeline/silver/totals.py`.

Under transaction version 2, each transaction has its own epoch. So the keys have only the differences of epochs.
"""

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.silver.summaries import Summary, Values
from schemas import silver


def _derive_keys(txns: pa.Table) -> list[Values]:
    return [
        pc.subtract(txns["max_epoch"], txns["min_epoch"]),
        pc.subtract(txns["marker_epoch"], txns["min_epoch"]),
        pc.subtract(txns["marker_epoch"], txns["max_epoch"]),
        pc.subtract(txns["marker_epoch"], txns["transaction_epoch"]),
        pc.greater(txns["record_count"], 0),
        pc.greater_equal(txns["first_offset"], 0),
        pc.greater_equal(txns["marker_ms"], 0),
        txns["first_append_ms"].is_null(),
        txns["last_irregular_offset"].is_null(),
    ]


def _derive_extremes(txns: pa.Table) -> list[Values]:
    return [pc.subtract(txns["marker_offset"], txns["first_offset"])]


PARTITION_TXNS = Summary(
    silver.PARTITION_SUMMARY,
    keys=(
        "replica_id",
        "transactional_id",
        "is_transactional",
        "is_open",
        "marker_type",
        "alignment",
        "reason_code",
    ),
    derive_keys=_derive_keys,
    extremes=("first_offset", "marker_offset", "last_irregular_offset", "clock_ahead_ms"),
    derive_extremes=_derive_extremes,
    sums=("record_count",),
)
