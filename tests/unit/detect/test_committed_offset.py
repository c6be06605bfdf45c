"""`offset_race` and `committed_offset` on handwritten rows."""

import pytest

from pipeline.detect import committed_offset, offset_race
from schemas.codes import GROUP_RECORDS
from tests.unit.detect.handmade import make_facts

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


def test_an_offset_that_a_tool_set_back_is_no_race():
    lower = [LOWER | {"record_offset": 12}, LOWER | {"record_offset": 13} | BY_TOOL]
    generation = {
        "group_id": "g",
        "record_type": min(GROUP_RECORDS),
        "generation_or_epoch": 2,
        "base_offset": 11,
    }
    findings = offset_race.find(
        make_facts(committed_offset=[HIGHER, *lower], group_metadata=[generation])
    )
    assert [finding.first_offset for finding in findings if finding.label == "regression"] == [12]


def test_a_window_is_summed_up_across_pieces():
    commits = [HIGHER | {"record_offset": ms, "race_ms": ms} for ms in (40, 3, 20, 9, 60_000)]
    (window,) = offset_race.find(make_facts(committed_offset=commits))
    assert "shortest 3 ms, median 9 ms, longest 40 ms, 2 within 10 ms" in window.explanation


@pytest.mark.parametrize(
    ("judgement", "rating"),
    [
        ("not_in_transaction", ("critical", "proven")),
        ("owner_not_copied_late", ("major", "consistent_with")),
        ("owner_not_copied", ("info", "proven")),
        ("in_flight", ("info", "proven")),
    ],
)
def test_a_blocked_offset_is_as_severe_as_its_transaction(judgement, rating):
    own = COMMIT | OFFSETS_LOG | {"is_open": True, "judgement": judgement}
    other = own | {"producer_id": 8, "judgement": "orphan_producer"}
    pending = HIGHER | {"outcome": "pending"}
    (row,) = committed_offset.find(
        make_facts(committed_offset=[pending], partition_txn=[own, other])
    )
    assert (row.label, row.severity, row.certainty) == ("blocked", *rating)
    assert "_late" not in row.explanation


def test_turns_and_last_commits_are_found_across_pieces():
    commit = COMMIT | OFFSETS_LOG | {"previous_is_transactional": False}
    history = [("corrected", 9, 1), ("corrected", 2, 50), ("beyond", 4, 1), ("beyond", 7, 50)]
    rows = [
        commit | {"group_id": group_id, "record_offset": at, "committed_offset": offset}
        for group_id, at, offset in history
    ]
    findings = list(committed_offset.find(make_facts(committed_offset=rows)))
    assert sorted((row.label, row.group_id, row.first_offset) for row in findings) == [
        ("beyond_end", "beyond", 7),
        ("mixed", "beyond", 4),
        ("mixed", "corrected", 2),
    ]
    assert "2 times" in findings[0].explanation
