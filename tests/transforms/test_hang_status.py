"""What takes the proof from a transaction that the replay has judged to hang."""

import pyarrow as pa
import pytest

from pipeline.detect.common.rows import PartitionTxnRow
from pipeline.detect.hangs.hang_assumptions import MissingMarker
from pipeline.replay.log_coverage import NOT_COPIED
from pipeline.transforms.partitions import _add_signs, _list_zombies, _rate_open

HANG = PartitionTxnRow(
    0, "orders", 0, 7, True, first_offset=5, judgement="not_in_transaction"
)._asdict() | {
    "is_whole": True,
    "is_certain": True,
    "is_cut": False,
    "is_text": False,
    "may_lag": False,
    "is_running_copy": True,
    "is_seen_on_leader": False,
    "has_wrong_clock": False,
    "has_all_logs": True,
    "has_one_clock": False,
}


@pytest.mark.parametrize(
    ("changes", "status"),
    [
        ({}, "hanging"),
        ({"judgement": "open"}, "running"),
        ({"judgement": "open", "is_cut": True}, "unknown"),
        ({"judgement": "unaccounted"}, "unknown"),
        ({"is_whole": None}, "unknown"),
        ({"is_certain": False}, "unknown"),
        ({"is_text": True}, "unknown"),
        ({"may_lag": True}, "unknown"),
        ({"has_wrong_clock": True}, "unknown"),
        ({"has_wrong_clock": True, "is_running_copy": False}, "hanging"),
        ({"has_wrong_clock": True, "is_seen_on_leader": True}, "hanging"),
        ({"has_wrong_clock": True, "judgement": "past_deadline"}, "hanging"),
        ({"has_wrong_clock": True, "judgement": "open"}, "running"),
        ({"is_text": True, "judgement": "open"}, "unknown"),
        ({"has_all_logs": False}, "unknown"),
        ({"has_all_logs": False, "has_one_clock": True}, "hanging"),
    ],
    ids=str,
)
def test_the_status_of_an_open_transaction(changes, status):
    assert [rated[0] for rated in _rate_open(HANG | changes)] == [status]


@pytest.mark.parametrize(
    ("markers", "may_lag"),
    [
        ([], False),
        ([MissingMarker(20, True)], True),
        ([MissingMarker(15, False), MissingMarker(20, True)], False),
        ([MissingMarker(5, False), MissingMarker(20, True)], True),
    ],
)
def test_a_row_assumes_what_its_finding_does(markers, may_lag):
    txns = pa.RecordBatch.from_pylist([{"is_open": True, "producer_id": 7, "before_ms": 10}])
    (row,) = _add_signs(txns, NOT_COPIED, {7: markers}, is_running_copy=True).to_pylist()
    assert row["may_lag"] == may_lag


@pytest.mark.parametrize(
    ("offset", "changes", "is_proven"),
    [
        (7, {}, True),
        (7, {"is_text": True}, True),
        (7, {"may_lag": True}, False),
        (7, {"has_wrong_clock": True}, False),
        (7, {"may_lag": True, "judgement": "open"}, True),
        (4, {"may_lag": True}, True),
    ],
    ids=str,
)
def test_a_regressed_batch_shares_the_doubts_of_the_hang_around_it(offset, changes, is_proven):
    hang = HANG | {"last_offset": 9} | changes
    batch = {"last_offset": offset, "producer_epoch": 0, "is_reliable": True, "is_unbroken": True}
    row = hang | {"first_offset": offset, "regressed": batch, "txn": None, "open_txn": hang}
    assert [zombie[-1] for zombie in _list_zombies(row)] == [is_proven]
