"""`offset_race` and `committed_offset` on handwritten rows."""

import pytest

from pipeline.detect import committed_offset, offset_race
from pipeline.gold.findings import run_detector
from schemas.codes import GROUP_RECORDS
from tests.detect.handmade import make_facts
from tests.support.shared_fixtures import shared_fixture
from tests.support.texts import find_numbers

pytestmark = pytest.mark.spark

COMMIT = {
    "copy": 0, "offsets_partition": 3, "group_id": "g", "topic": "t", "partition": 0, "leader_epoch": 0,
    "outcome": "materialised", "is_transactional": True, "producer_id": 7, "producer_epoch": 0,
    "is_before_marker": False, "append_ms": 1_000,
}  # fmt: skip
HIGHER = COMMIT | {"record_offset": 10, "committed_offset": 100, "race_ms": 5}
LOWER = COMMIT | {
    "committed_offset": 20, "previous_record_offset": 10, "previous_committed_offset": 100,
    "previous_is_transactional": True,
}  # fmt: skip
OFFSETS_LOG = {"topic": "__consumer_offsets", "partition": 3}
BY_TOOL = {"is_transactional": False, "producer_id": None, "producer_epoch": None}


@shared_fixture
def races_after_reset():
    lower = [LOWER | {"record_offset": 12}, LOWER | {"record_offset": 13} | BY_TOOL]
    generation = {
        "group_id": "g",
        "record_type": min(GROUP_RECORDS),
        "generation_or_epoch": 2,
        "base_offset": 11,
    }
    return list(
        offset_race.find(make_facts(committed_offset=[HIGHER, *lower], group_metadata=[generation]))
    )


def test_an_offset_that_a_tool_set_back_is_no_race(races_after_reset):
    assert [
        finding.first_offset for finding in races_after_reset if finding.label == "regression"
    ] == [12]


@shared_fixture
def windows():
    commits = [HIGHER | {"record_offset": ms, "race_ms": ms} for ms in (40, 3, 20, 9, 60_000)]
    return list(offset_race.find(make_facts(committed_offset=commits)))


def test_a_window_is_summed_up_across_pieces(windows):
    (window,) = windows
    assert find_numbers(window.explanation)[2:7] == ["3", "9", "40", "2", "10"]


@shared_fixture
def findings_with_late_bypass(others):
    bypass = {"record_offset": 11, "race_ms": 60_000, "is_before_marker": True, "append_ms": 61_000}
    return list(offset_race.find(make_facts(committed_offset=[*others, HIGHER | bypass])))


@pytest.mark.parametrize(("others", "window_ends_ms"), [([], []), ([HIGHER], [1_000])])
def test_a_bypass_outside_the_window_is_no_part_of_it(findings_with_late_bypass, window_ends_ms):
    *windows, bypass = findings_with_late_bypass
    assert (bypass.label, bypass.first_offset) == ("bypass", 11)
    assert [window.last_timestamp_ms for window in windows] == window_ends_ms


@shared_fixture
def findings_of_pending_offset(judgement):
    own = COMMIT | OFFSETS_LOG | {"is_open": True, "judgement": judgement}
    other = own | {"producer_id": 8, "judgement": "orphan_producer"}
    pending = HIGHER | {"outcome": "pending"}
    return list(
        run_detector(
            committed_offset.DETECTOR,
            make_facts(committed_offset=[pending], partition_txn=[own, other]),
        )
    )


@pytest.mark.parametrize(
    ("judgement", "rating"),
    [
        ("not_in_transaction", ("critical", "proven")),
        ("owner_not_copied_late", ("major", "consistent_with")),
        ("owner_not_copied", ("info", "proven")),
        ("in_flight", ("info", "proven")),
    ],
)
def test_a_blocked_offset_is_as_severe_as_its_transaction(findings_of_pending_offset, rating):
    (row,) = findings_of_pending_offset
    assert (row.label, row.severity, row.certainty) == ("blocked", *rating)
    assert "_late" not in row.explanation


@shared_fixture
def findings_of_turns():
    commit = COMMIT | OFFSETS_LOG | {"previous_is_transactional": False}
    history = [("corrected", 9, 1), ("corrected", 2, 50), ("beyond", 4, 1), ("beyond", 7, 50)]
    rows = [
        commit | {"group_id": group_id, "record_offset": at, "committed_offset": offset}
        for group_id, at, offset in history
    ]
    return list(committed_offset.find(make_facts(committed_offset=rows)))


def test_turns_and_last_commits_are_found_across_pieces(findings_of_turns):
    assert sorted((row.label, row.group_id, row.first_offset) for row in findings_of_turns) == [
        ("beyond_end", "beyond", 7),
        ("mixed", "beyond", 4),
        ("mixed", "corrected", 2),
    ]
    assert find_numbers(findings_of_turns[0].explanation)[0] == "2"
