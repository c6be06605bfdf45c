"""`committed_offset` against small tables."""

from __future__ import annotations

from typing import Any

from pipeline.detect import committed_offset
from pipeline.findings import run_detector
from tests.unit.detect.handmade import make_facts

JUDGEMENTS = {
    1: ("not_in_transaction", "critical", "proven"),
    2: ("owner_not_copied_late", "major", "consistent_with"),
    3: ("owner_not_copied", "info", "proven"),
    4: ("in_flight", "info", "proven"),
}
"""Producer id -> judgement of its open transaction, severity and certainty of what it blocks."""


def test_what_is_blocked_is_as_severe_as_its_transaction() -> None:
    shared_columns: dict[str, Any] = {
        "copy": 0, "offsets_partition": 3, "group_id": "g", "topic": "t", "partition": 0,
        "committed_offset": 7, "outcome": "pending", "is_transactional": True,
        "is_before_marker": False, "producer_epoch": 0,
    }  # fmt: skip
    pending = [
        shared_columns | {"producer_id": number, "record_offset": number} for number in JUDGEMENTS
    ]
    place = {"copy": 0, "topic": "__consumer_offsets", "partition": 3, "is_open": True}
    transactions = [
        place | {"producer_id": number, "judgement": judgement}
        for number, (judgement, _, _) in JUDGEMENTS.items()
    ]
    facts = make_facts(committed_offset=pending, partition_txn=transactions)
    findings = list(run_detector(committed_offset.DETECTOR, facts))
    reported = {
        row["producer_id"]: (row["class"], row["severity"], row["certainty"]) for row in findings
    }
    assert reported == {
        producer_id: ("blocked", *wanted) for producer_id, (_, *wanted) in JUDGEMENTS.items()
    }
    assert not any("_late" in row["explanation"] for row in findings)


def test_turns_and_last_commits_are_found_across_pieces():
    commit = {"copy": 0, "offsets_partition": 3, "topic": "__consumer_offsets", "partition": 3}
    commit |= {
        "outcome": "materialised",
        "is_transactional": True,
        "previous_is_transactional": False,
    }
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
