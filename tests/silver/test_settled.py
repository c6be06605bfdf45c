"""The example at the top of `pipeline/silver/producers/settled.py`."""

import numpy as np
import pyarrow as pa

from pipeline.bronze.coverage.nights.night import Night, NightLog
from pipeline.replay.log_coverage import (
    ALWAYS,
    NEVER,
    CoordinatorCoverage,
    Coverage,
    PartitionCoverage,
    Tolerances,
)
from pipeline.replay.markers.intervals import ExpectedMarkers
from pipeline.replay.markers.partition import TxnColumns
from pipeline.silver.array_rows import to_columns
from pipeline.silver.producers.partition_rows import judge
from pipeline.silver.producers.settled import Standing, select_rows
from schemas.codes import ControlType, TransactionState

KEY = (0, "orders", 0)
NUMBERS = np.arange(1, 61)
TIMES_MS = NUMBERS * 60_000


def make_table(names, **values):
    """The columns without a value are null."""
    columns = {name: pa.nulls(len(NUMBERS), pa.int64()) for name in names}
    values |= {"transactional_id": "billing", "producer_id": 7, "coordinator_partition": 0}
    columns |= {name: np.full(len(NUMBERS), value) for name, value in values.items()}
    return to_columns(pa.table(columns))


def make_txns():
    return make_table(
        [*TxnColumns._fields, "last_irregular_offset", "coordinator_epoch_before"],
        is_open=False,
        is_transactional=True,
        first_offset=2 * NUMBERS,
        last_offset=2 * NUMBERS,
        min_epoch=NUMBERS,
        max_epoch=NUMBERS,
        marker_offset=2 * NUMBERS + 1,
        marker_ms=TIMES_MS + 20,
        marker_type=np.where(NUMBERS == 20, ControlType.ABORT, ControlType.COMMIT),
        marker_epoch=NUMBERS + 1,
        marker_leader_epoch=0,
        marker_coordinator_epoch=0,
    )


def make_expected():
    return make_table(
        ExpectedMarkers._fields,
        transaction_offset=3 * NUMBERS,
        producer_epoch=NUMBERS,
        state=TransactionState.COMPLETE_COMMIT,
        outcome=ControlType.COMMIT,
        transaction_version=2,
        start_ms=TIMES_MS,
        added_ms=TIMES_MS,
        prepare_epoch=NUMBERS + 1,
        prepare_offset=3 * NUMBERS + 1,
        prepare_ms=TIMES_MS + 10,
        prepare_leader_epoch=0,
        complete_offset=3 * NUMBERS + 2,
        complete_ms=TIMES_MS + 30,
        complete_leader_epoch=0,
    )


def test_a_night_keeps_a_wrong_marker_its_context_and_the_end_of_the_log():
    coordinator = CoordinatorCoverage(ALWAYS, NEVER, {}, is_read=True, settled_until_ms=ALWAYS)
    partition = PartitionCoverage(0, ALWAYS, is_one_instant=True)
    coverage = Coverage({KEY: partition}, {(0, 0): coordinator}, {0: coordinator}, Tolerances())
    txns = make_txns()
    judged = judge(KEY, txns, make_expected(), coverage)
    assert NUMBERS[judged.txn_columns["alignment"] == "wrong_outcome"].tolist() == [20]

    is_new = np.ones(len(NUMBERS), np.bool_)
    standing = Standing(is_txn_due=is_new, is_expected_due=is_new, is_delivered_again=~is_new)
    night = Night(None, {}, "", as_of_ms=9_000_000, horizon_ms=8_000_000, kept_since_ms=0)
    of_txns, of_expected = select_rows(
        txns, judged, standing, night, NightLog(None, flushed_offset=200)
    )

    kept = [*range(9, 32), *range(50, 61)]
    assert NUMBERS[of_txns.is_provisional].tolist() == [20]
    assert NUMBERS[of_txns.is_kept].tolist() == kept
    assert NUMBERS[of_expected.is_kept].tolist() == kept
