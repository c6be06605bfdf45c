"""A producer with many transactions in a partition costs as much for each as one with few.

What counts is the work: how many numbers pass through arrays, and how many transactions are looked at one by one.
"""

import random
from typing import Any

import numpy as np
import pyarrow as pa
import pytest

from pipeline.replay.coordinator_activity import measure_activity
from pipeline.replay.log_coverage import ALWAYS, NEVER, CoordinatorCoverage, Coverage, Tolerances
from pipeline.replay.markers import clock, marker_time
from pipeline.replay.markers.intervals import ExpectedMarkers
from pipeline.replay.markers.partition import PartitionHistory, TxnColumns
from pipeline.replay.markers.txn_evidence import OwnerState
from pipeline.silver import array_rows
from pipeline.silver.array_rows import to_columns
from pipeline.silver.producers import partition_rows
from pipeline.storage.arrow_arrays import to_longs
from tests.replay.facts import NOW, STOPPED
from tests.support.builders import COMMIT, COMPLETE_COMMIT

KEY = (0, "orders", 0)
TXN = dict.fromkeys(TxnColumns._fields, 0) | {f"owner_{name}": 0 for name in OwnerState._fields}
TXN |= {
    "transactional_id": "app",
    "is_transactional": True,
    "batch_count": 1,
    "marker_type": COMMIT,
}
EXPECTED = dict.fromkeys(ExpectedMarkers._fields, 0)
EXPECTED |= {"transactional_id": "app", "outcome": COMMIT, "state": COMPLETE_COMMIT}


class _Counted(np.ndarray[Any, Any]):
    """An array that counts what is read of it and of all arrays that are made of it."""

    numbers = 0

    def __array_finalize__(self, _: Any) -> None:
        _Counted.numbers += self.size

    def __getitem__(self, index: Any) -> Any:
        _Counted.numbers += 1
        return super().__getitem__(index)


def _generate(kind, count):
    """Returns partition transactions and transactions of one producer, a few milliseconds apart."""
    rng, ms, txns, expected = random.Random(kind), NOW, [], []
    for offset in range(0, 4 * count, 4):
        ms += 3 if kind == "ambiguous" else rng.randint(3, 40)
        is_odd = rng.random() < 0.1
        offsets = {
            "transaction_offset": offset,
            "prepare_offset": offset + 1,
            "complete_offset": offset + 2,
        }
        expected.append(
            EXPECTED | offsets | {"added_ms": ms - 1, "prepare_ms": ms, "complete_ms": ms}
        )
        if is_odd and kind in ("skipped_marker", "second_marker"):
            continue
        txn = TXN | {"first_offset": offset, "marker_offset": offset + 1, "marker_ms": ms}
        txn["marker_epoch"] = int(kind == "wrong_epoch" and is_odd)
        txn["first_append_ms"] = ms - 1 if kind == "log_append_time" else None
        txns.append(txn)
        if kind == "second_marker" and offset % 8 == 0:
            txns.append(txn | {"first_offset": None, "marker_offset": offset + 2})
    return pa.Table.from_pylist(txns), pa.Table.from_pylist(expected)


def _measure_work(kind, count):
    txns, expected = _generate(kind, count)
    times = expected["prepare_ms"].to_numpy()
    read_until_ms = int(times[-1]) if kind == "ambiguous" else ALWAYS
    log = CoordinatorCoverage(read_until_ms, NEVER, {0: measure_activity(times)}, True, ALWAYS)
    coverage = Coverage({KEY: STOPPED["partition"]}, {(0, 0): log}, {0: log}, Tolerances())
    _Counted.numbers = 0
    judged = partition_rows.judge(KEY, to_columns(txns), to_columns(expected), coverage)
    assert len(judged.txn_columns["alignment"]) == len(txns)
    assert len(judged.expected_columns["status"]) == len(expected)
    return _Counted.numbers


class _CountedPartition(PartitionHistory):
    """A transaction that is examined by itself costs as much as a hundred numbers in an array."""

    def get_expected_marker(self, row):
        _Counted.numbers += 100
        return super().get_expected_marker(row)

    def select_by_producer(self, producer_id):
        rows = super().select_by_producer(producer_id)
        _Counted.numbers += 100 * len(rows)
        return rows


@pytest.mark.parametrize(
    "kind", ["ambiguous", "second_marker", "wrong_epoch", "log_append_time", "skipped_marker"]
)
def test_work_grows_as_the_transactions_of_one_producer_do(kind, monkeypatch):
    # Sample sizes are constant. They are made so small here that they do not hide the rest.
    monkeypatch.setattr(clock, "MAX_VOTERS", 8)
    for name in ("CANDIDATES", "WIDE_CANDIDATES"):
        monkeypatch.setattr(marker_time, name, 8)
    monkeypatch.setattr(partition_rows, "PartitionHistory", _CountedPartition)
    monkeypatch.setattr(array_rows, "to_longs", lambda *column: to_longs(*column).view(_Counted))
    assert _measure_work(kind, 400) < 1.5 * 4 * _measure_work(kind, 100)
