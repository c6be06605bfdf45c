"""Reads the records of given ranges from a copy, without Spark."""

from dataclasses import replace

import pytest

from pipeline.bronze.inputs.inventory import UNKNOWN_CLUSTER
from pipeline.model.affected_range import AffectedRange
from pipeline.model.errors import AuditError, UsageError
from pipeline.repair.records import LogShare, read_share
from pipeline.repair.sources import AuditedLog, open_copy
from pipeline.replay.leader_epochs import EpochSpan
from schemas.gold import Effect
from tests.support.builders import ABORT, COMMIT, NOW_MS, SNAPPY, Rec, batch, marker
from tests.support.log_layout import LogDir
from tests.support.stored_output import make_finding


def write(offset, producer_id):
    return batch(
        offset, 2, producer_id=producer_id, producer_epoch=0, base_sequence=0, transactional=True
    )


@pytest.fixture
def copy(tmp_path):
    log = LogDir(tmp_path)
    plain = [Rec(), Rec(b"k", None, headers=(("a", b"1"), ("a", None)))]
    log.segment("orders", 0, [batch(10, plain, codec=SNAPPY), write(12, 1), write(14, 2)])
    log.segment("orders", 0, [marker(16, ABORT), marker(17, COMMIT, producer_id=2), write(18, 1)])
    return [str(log.finish())]


def read(copy, *offsets, effect=Effect.LOST, group_id="g", is_readable=True, epochs=()):
    (log,) = open_copy(copy, UNKNOWN_CLUSTER, [AuditedLog("orders", 0)])
    ranges = [
        AffectedRange("orders", 0, *pair, effect, None, False, is_readable) for pair in offsets
    ]
    finding = replace(make_finding(), group_id=group_id, producer_id=1, ranges=ranges)
    return [row for rows in read_share(LogShare(finding, log, epochs)) for row in rows.to_pylist()]


@pytest.mark.parametrize(
    ("offsets", "options", "expected"),
    [
        ([(11, 14)], {}, [11, 14]),
        ([(10, 10), (15, 17)], {}, [10, 15]),
        ([(11, 14)], {"effect": Effect.ABORTED}, [12, 13]),
        ([(10, 19)], {"group_id": None}, [12, 13, 18, 19]),
        ([(5, 10)], {"is_readable": None}, [10]),
    ],
)
def test_only_records_that_can_be_affected_are_read(copy, offsets, options, expected):
    assert [row["offset"] for row in read(copy, *offsets, **options)] == expected


def test_a_record_keeps_its_headers_and_nulls(copy):
    (row,) = read(copy, (11, 11))
    assert (row["key"], row["value"], row["timestamp"]) == (b"k", None, NOW_MS)
    assert row["headers"] == [{"key": "a", "value": b"1"}, {"key": "a", "value": None}]


@pytest.mark.parametrize(("offsets", "text"), [((9, 11), "9..11"), ((14, 18), "offset 18")])
def test_missing_and_undecided_records_are_an_error(copy, offsets, text):
    with pytest.raises(AuditError, match=text):
        read(copy, offsets)


def test_the_records_of_another_leader_are_refused(copy):
    audited = [EpochSpan(0, 10, 13), EpochSpan(1, 14, 19)]
    assert len(read(copy, (10, 11), epochs=audited)) == 2
    with pytest.raises(AuditError, match="offset 14"):
        read(copy, (10, 15), epochs=audited)


def test_another_cluster_or_topic_is_refused(copy):
    with pytest.raises(UsageError, match="elsewhere"):
        open_copy(copy, "elsewhere", [AuditedLog("orders", 0)])
    with pytest.raises(UsageError, match="orders-0"):
        open_copy(copy, UNKNOWN_CLUSTER, [AuditedLog("orders", 0, "deleted")])


@pytest.mark.parametrize("later_outcome", [COMMIT, ABORT])
def test_an_emptied_marker_does_not_leave_the_outcome_to_a_later_one(tmp_path, later_outcome):
    emptied = batch(
        2, 0, producer_id=1, producer_epoch=0, transactional=True, control=True, last_offset_delta=0
    )
    log = LogDir(tmp_path)
    log.segment("orders", 0, [write(0, 1), emptied, marker(3, later_outcome)])
    with pytest.raises(AuditError, match="offset 0 of orders-0"):
        read([str(log.finish())], (0, 1))


@pytest.mark.parametrize("place", ["inside", "first", "last", "missing"])
def test_a_marker_in_a_gap_does_not_leave_the_outcome_to_a_later_one(tmp_path, place):
    damaged = marker(2, ABORT)[:-1] + b"\xff"
    later = [write(3, 1), marker(5, COMMIT)]
    log = LogDir(tmp_path)
    segments = {
        "inside": [[write(0, 1), damaged, *later]],
        "first": [[write(0, 1)], [damaged, *later]],
        "last": [[write(0, 1), damaged], later],
        "missing": [[write(0, 1)], later],
    }
    for batches in segments[place]:
        log.segment("orders", 0, batches)
    if place != "missing":
        log.cleaner_offsets["orders", 0] = 6
    copy = [str(log.finish())]
    with pytest.raises(AuditError, match="offset 0 of orders-0"):
        read(copy, (0, 1))
    assert [row["offset"] for row in read(copy, (3, 4))] == [3, 4]


@pytest.mark.parametrize("segment_count", [1, 2])
def test_a_hole_of_the_cleaner_hides_no_marker(tmp_path, segment_count):
    """Between two segments, only the checkpoint shows that the cleaner made it."""
    log = LogDir(tmp_path)
    if segment_count == 1:
        log.segment("orders", 0, [write(0, 1), marker(5, COMMIT)])
    else:
        log.segment("orders", 0, [write(0, 1)])
        log.segment("orders", 0, [marker(5, COMMIT)])
        log.cleaner_offsets["orders", 0] = 5
    assert [row["offset"] for row in read([str(log.finish())], (0, 1))] == [0, 1]
