"""Makes the partition transactions of one replica from its batches. This needs no Spark, so `blocked` uses it too.

A partition transaction is the batches of one producer up to its next marker. It is open if the batches are
transactional and no marker follows. For example, producer 7 has batches at the offsets 0, 1 and 5, and a COMMIT at 2.
That gives two rows: 0 to 2, which is committed, and one from 5 on, which is open.

`replay/producer/arrays.py` groups the batches. The next step is `judge` in `partition_rows.py`.

Tests: `tests/replay/test_producer.py`, `tests/differential/test_producer_arrays.py`.
"""

from collections.abc import Iterable

import numpy as np
import pyarrow as pa

from pipeline.replay.columns import HIGH, LOW, Longs
from pipeline.replay.log_coverage import NOT_COPIED, PartitionCoverage
from pipeline.replay.markers.intervals import NONE
from pipeline.replay.next_marker import find_unknown_below
from pipeline.replay.producer.arrays import INPUT, PartitionTransactionBuilder
from pipeline.silver.array_rows import Columns, count_rows, take_rows
from pipeline.silver.producers.open_at_snapshot import restore_open
from pipeline.storage.arrow_arrays import to_longs


def build_partition_txns(
    steps: Iterable[pa.RecordBatch],
    history_start_offset: int,
    is_offsets: bool,
    log: PartitionCoverage = NOT_COPIED,
) -> Columns:
    """Returns the columns of one replica's partition transactions, not judged yet, from batches in offset order."""
    builder = PartitionTransactionBuilder(history_start_offset, is_offsets)
    for batches in steps:
        add_batches(builder, batches)
    return convert_partition_txns(list_partition_txns(builder, log))


def add_batches(builder: PartitionTransactionBuilder, batches: pa.RecordBatch | pa.Table) -> None:
    """Gives the builder the next rows of `bronze.batch`, without those that have no producer."""
    columns = {name: to_longs(batches[name], LOW) for name in INPUT}
    has_producer = columns["producer_id"] >= 0
    builder.add(columns if has_producer.all() else take_rows(columns, has_producer))


def list_partition_txns(
    builder: PartitionTransactionBuilder, log: PartitionCoverage
) -> dict[str, Longs]:
    """Returns the builder's arrays after the last batches, with the open transactions of the producer snapshot."""
    return restore_open(
        builder.finish(), log.state.entries if log.state else (), log.unbroken_offset
    )


def find_unknown_outcomes(txns: Columns, log: PartitionCoverage) -> Longs:
    """Takes the columns of `convert_partition_txns`, and returns `unknown_below_offset`."""
    if not (log.gaps or log.is_end_lost):
        return np.zeros(count_rows(txns), np.int64)
    first_offsets = txns["first_offset"]
    ended_at = np.where(txns["marker_offset"] == NONE, HIGH, txns["marker_offset"])
    unknown_below = find_unknown_below(first_offsets, ended_at, log.gaps)
    for row in np.flatnonzero(txns["is_open"]):
        if log.may_have_lost_marker(int(first_offsets[row])):
            unknown_below[row] = max(txns["last_offset"][row], first_offsets[row]) + 1
    return np.where(txns["is_transactional"], unknown_below, 0)


def convert_partition_txns(txns: dict[str, Longs]) -> Columns:
    """Takes the arrays of `list_partition_txns`, and returns them as columns, with `first_offset` and `is_open`.

    The arrays hold `LOW` or `HIGH` where a value is missing. The columns hold `NONE` there.
    """
    arrays = dict(txns)
    txn_first = arrays.pop("txn_first_offset")
    data_first = arrays.pop("data_first_offset")
    arrays["first_offset"] = np.where(txn_first != HIGH, txn_first, data_first)
    arrays["max_epoch_before"][arrays["max_epoch_before"] < 0] = LOW
    is_transactional = arrays.pop("is_transactional") > 0
    is_open = is_transactional & (arrays.pop("has_marker") == 0)
    producer_ids = arrays.pop("producer_id")  # It may equal `HIGH`, and is never null.
    numbers = np.array(list(arrays.values()))
    numbers[(numbers == LOW) | (numbers == HIGH)] = NONE
    return {
        "producer_id": producer_ids,
        "is_transactional": is_transactional,
        "is_open": is_open,
        **dict(zip(arrays, numbers, strict=True)),
    }
