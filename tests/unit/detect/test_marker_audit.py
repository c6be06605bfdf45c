"""Markers that are missing, that were sent again, or that no coordinator ordered."""

import pytest

from pipeline.replay.markers.txn_judgement import LOST_COMMIT
from tests import harness
from tests.builders import ABORT, COMMIT, COMPLETE_COMMIT, EMPTY, ONGOING, PREPARE_COMMIT
from tests.unit.detect.small import (
    HERE,
    OTHER,
    Small,
    find_alarms,
    list_faults,
    list_findings,
    start,
)

MISSING, UNEXPECTED = "marker_audit/missing", "marker_audit/unexpected"
MANUAL, LATE_DATA = "manual_abort/manual_abort", "write_outside_transaction/after_completion"


@pytest.mark.parametrize(
    ("after_ms", "has_data", "expected"),
    [
        (200, False, set()),
        (900, False, set()),
        (2_500, False, {UNEXPECTED}),
        (200, True, {UNEXPECTED, LATE_DATA}),
    ],
)
def test_a_commit_right_after_an_equal_one_is_a_retry(after_ms, has_data, expected, tmp_path):
    logs = start(1).commit_regularly(0, 35_000)
    if has_data:
        logs.write(30_100)
    logs.mark(30_020 + after_ms)
    assert logs.commit_regularly(35_000, 60_000).audit(tmp_path) == expected


def make_slow_marker(*, has_late_data=False):
    """The cleaner removed a Prepare* of time 0. A marker comes five seconds later."""
    logs = Small()
    for at, kind in ((-9_000, EMPTY), (-8_000, ONGOING), (0, PREPARE_COMMIT)):
        logs.state(at, kind, is_cleaned=True)
    if not has_late_data:
        logs.write(-7_990)
    logs.state(100, EMPTY, OTHER)
    logs.transaction(3_000, OTHER)
    if has_late_data:
        logs.write(4_000)
    else:
        logs.state(5_100, COMPLETE_COMMIT)
    logs.mark(5_000)
    for at in range(10_000, 60_000, 5_000):
        logs.transaction(at)
        logs.transaction(at + 1_000, OTHER)
    return logs


def test_a_cleaned_prepare_explains_only_the_first_marker(tmp_path):
    logs = make_slow_marker()
    assert logs.audit(tmp_path / "first") == set()
    logs.mark(61_500)
    logs.transaction(70_000, OTHER)
    assert logs.audit(tmp_path / "later") == {UNEXPECTED}


def test_a_cleaned_prepare_does_not_explain_later_data(tmp_path):
    assert UNEXPECTED in make_slow_marker(has_late_data=True).audit(tmp_path)


def continue_and_audit(logs, root):
    logs.commit_regularly(60_000, 180_000, OTHER).write_one_broker(root).finish()
    return find_alarms(root)


@pytest.mark.parametrize("has_marker", [True, False])
@pytest.mark.parametrize("goes_on", [True, False])
def test_data_without_its_marker_is_no_zombie_write(has_marker, goes_on, tmp_path):
    """The marker of the next transaction ends the data of both."""
    logs = start(1, OTHER, at=-6_000).commit_regularly(-5_000, 0, OTHER)
    logs.transaction(0, version=2, has_marker=has_marker)
    if goes_on:
        logs.transaction(30_000, version=2, epoch=1)
    alarms = continue_and_audit(logs, tmp_path)
    if has_marker or goes_on:
        assert alarms == (set() if has_marker else {MISSING})
    else:
        assert alarms == {MISSING, "hanging_transaction/not_in_transaction", "lso_pinned/pinned"}
        transactions = harness.read(tmp_path).runs
        assert [row["reason"] for row in transactions if row["is_open"]] == [LOST_COMMIT]


def test_data_after_its_marker_is_a_zombie_write(tmp_path):
    logs = start(1, OTHER, at=-6_000).commit_regularly(-5_000, 0, OTHER)
    logs.transaction(0, version=2)
    logs.write(25_000)
    logs.transaction(30_000, version=2, epoch=1)
    alarms = continue_and_audit(logs, tmp_path)
    assert "zombie_write/epoch_regressed" in alarms
    assert MISSING not in alarms


@pytest.mark.parametrize("kind", [COMMIT, ABORT])
def test_the_advice_warns_if_open_records_may_have_been_committed(kind, tmp_path):
    """Nothing proves that a marker is missing from the first transaction of a partition."""
    logs = start(1)
    logs.transaction(0, kind=kind, has_marker=False)
    assert MISSING not in continue_and_audit(logs, tmp_path)
    [(advice,)] = list_findings(tmp_path, "hanging_transaction", "advice")
    assert advice.startswith("These records may have been committed") == (kind == COMMIT)


@pytest.mark.parametrize("after_ms", [100, 800, 5_000])
@pytest.mark.parametrize("has_marker", [True, False])
def test_a_manual_abort_is_not_taken_for_the_marker_of_a_commit(after_ms, has_marker, tmp_path):
    """It is the only marker of its coordinator epoch, so nothing shows the clock of its broker."""
    logs = start(1, OTHER, at=-90_000)
    logs.transaction(-60_000)
    logs.decide(0, lists=HERE)
    if has_marker:
        logs.mark(15)
    logs.mark(20 + after_ms, kind=ABORT, coordinator_epoch=1)
    logs.transaction(90_000, OTHER)
    logs.write_to(tmp_path)
    assert list_faults(tmp_path) == ([MANUAL] if has_marker else [MISSING, MANUAL])


@pytest.mark.parametrize(
    ("kind", "at", "has_data", "expected"),
    [
        (ABORT, 2_500, False, [MANUAL]),
        (ABORT, 2_500, True, [LATE_DATA, MANUAL]),
        (COMMIT, 500, False, []),
    ],
)
def test_a_second_marker_of_one_epoch_under_version_2(kind, at, has_data, expected, tmp_path):
    logs = start(1, version=1)
    logs.transaction(0, version=2)
    if has_data:
        logs.write(2_000, epoch=1)
    logs.mark(at, kind=kind, epoch=1)
    for epoch in range(1, 4):
        logs.transaction(20_000 * epoch, version=2, epoch=epoch)
    logs.write_to(tmp_path)
    assert list_faults(tmp_path) == expected
    resent = list_findings(tmp_path, "marker_audit", "class", "first_offset")
    assert resent == ([("duplicate", 2)] if kind == COMMIT else [])
