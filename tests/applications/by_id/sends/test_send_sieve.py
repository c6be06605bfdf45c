"""The sieve drops only ids about which there is nothing to decide, and later questions about them still get answers."""

import random

import pyarrow as pa
import pytest

from pipeline.applications.by_id.match.sends import sieve
from pipeline.applications.by_id.read.sends import file_parcels
from tests.applications.by_id.sends.simulated_producers import OUTBOX, Audit, Sender
from tests.applications.simulated import Broker

CASE = 50
"""The hash and the offset of the id in question. Others come before and after it."""


def make_send(number, **changes):
    answer = {"offset": number, "outcome": "acknowledged", "is_of_output": True}
    return {"hash_high": number, "sent_ms": number, **answer} | changes


def make_record(number, **changes):
    fate = {"is_aborted": False, "is_tombstone": False}
    return {"hash_high": number, "reading": 0, "offset": number, **fate} | changes


def sift(sends, records):
    """Adds the first and the last arrival. Returns the number of rows that are left of the case, and the counts."""
    sends = [make_send(1), *sends, make_send(99)]
    records = [make_record(1), *records, make_record(99)]
    sides = (sends, sieve.SEND), (records, sieve.RECORD)
    events = (pa.RecordBatch.from_pylist(*side) for side in sides)
    rows = [row for batch in sieve.drop_plain_ids(events) for row in batch.to_pylist()]
    hashes = [row.get("hash_high") for row in rows]
    assert (hashes.count(1), hashes.count(99)) == (2, 2)
    counts = (sum(row.get(name, 0) for row in rows) for name in ("dropped_sends", "dropped_others"))
    return hashes.count(CASE), *counts


@pytest.mark.parametrize(
    ("sends", "records", "result"),
    [
        ([{}], [{}], (0, 1, 0)),
        ([{"offset": None, "sent_ms": None}], [{}], (0, 1, 0)),
        ([], [{}], (0, 0, 1)),
        ([{}], [], (1, 0, 0)),
        ([{}], [{}, {}], (3, 0, 0)),
        ([{}, {}], [{}], (3, 0, 0)),
        ([{"outcome": "unknown"}], [{}], (2, 0, 0)),
        ([{"outcome": None}], [{}], (2, 0, 0)),
        ([{"is_of_output": False}], [{}], (2, 0, 0)),
        ([{"offset": 7}], [{}], (2, 0, 0)),
        ([{}], [{"is_aborted": True}], (2, 0, 0)),
        ([{}], [{"is_tombstone": True}], (2, 0, 0)),
        ([], [{"remark": "it has no key"}], (1, 0, 0)),
        ([{}], [{"reading": 1}], (2, 0, 0)),
        ([{"hash_low": 1}], [{"hash_low": 2}], (2, 0, 0)),
    ],
)
def test_only_a_plain_id_is_dropped(sends, records, result):
    sends = [make_send(CASE, **changes) for changes in sends]
    records = [make_record(CASE, **changes) for changes in records]
    assert sift(sends, records) == result


@pytest.mark.parametrize("sent_ms", [0, 100])
def test_the_oldest_and_the_newest_arrival_are_kept_at_any_offset(sent_ms):
    assert sift([make_send(CASE, sent_ms=sent_ms)], [make_record(CASE)]) == (2, 0, 0)


def test_a_task_that_cannot_hold_its_ids_drops_none(monkeypatch):
    monkeypatch.setattr(sieve, "MAX_HELD_EVENTS", 3)
    assert sift([make_send(CASE)], [make_record(CASE)]) == (2, 0, 0)


@pytest.mark.slow
def test_dropped_ids_of_a_large_file_explain_a_loss_and_end_one(spark, tmp_path, monkeypatch):
    monkeypatch.setattr(file_parcels, "_ROWS_AT_ONCE", 150)
    monkeypatch.setattr(file_parcels, "_ROWS_PER_PARCEL", 70)
    broker = Broker(random.Random(3))
    before, after, later = ([f"{part}{number}" for number in range(100)] for part in "abc")
    cut = Sender(broker, "cut").send(*before).lose_tail("x").send(*after)
    outbox = Sender(broker, "outbox", OUTBOX).send(*before).drop("x").send(*after)
    outbox.write("of another producer")
    outbox.wait()
    first = Audit(spark, tmp_path, [cut, outbox], incremental=True)
    outbox.write("x")
    outbox.send(*later).wait()
    second = Audit(spark, tmp_path, [outbox], incremental=True)

    assert first.list_causes("cut") == ["log_cut"]
    assert first.list_missing_ids("outbox") == ["x"]
    assert first.count("outbox") == {"arrived": 200, "missing": 1}
    assert first.rows["outbox"]["output_unmatched_count"] == 1
    assert [row["status"] for row in second.findings["outbox"]] == ["resolved"]
    assert second.count("outbox") == {"arrived": 301}
