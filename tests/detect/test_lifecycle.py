"""A finding of an earlier run is resolved only where this run shows its end."""

import pytest

from pipeline.gold import lifecycle
from pipeline.gold.findings import assign_statuses
from pipeline.model.finding import Finding
from tests.detect.handmade import make_facts

pytestmark = pytest.mark.spark

JUDGED = {"hanging_transaction": None, "duplicate_batch": None}


def make_finding(name, code="hanging_transaction", **fields):
    plain = {
        "finding_id": name, "code": code, "class": "orphan_producer", "severity": "critical",
        "certainty": "proven", "topic": "t", "partition": 0, "producer_id": 7, "first_offset": 5,
        "status": "new",
    }  # fmt: skip
    return Finding.from_row(Finding(label="", title="", explanation="").to_row() | plain | fields)


def list_statuses(previous, attempts):
    transaction = {"topic": "t", "producer_id": 7, "first_offset": 5}
    facts = make_facts(
        partition_txn=[
            transaction | {"partition": 0, "marker_offset": 9},
            transaction | {"partition": 1},
        ]
    )
    findings = assign_statuses(
        [], previous, lambda unreported: lifecycle.find_resolved(facts, attempts, unreported)
    )
    return {finding.finding_id: finding.status for finding in findings}


def test_only_a_transaction_that_has_its_marker_now_is_resolved():
    previous = [
        make_finding("closed"),
        make_finding("still open, in flight", partition=1),
        make_finding("not copied", partition=2),
        make_finding("a fact that never ends", code="duplicate_batch", **{"class": "exact"}),
    ]
    assert list_statuses(previous, JUDGED) == {
        "closed": "resolved",
        "still open, in flight": "not_seen",
        "not copied": "not_seen",
        "a fact that never ends": "not_seen",
    }


def test_nothing_is_resolved_by_a_detector_that_was_not_attempted():
    attempts = {"hanging_transaction": "not attempted: needs .log files"}
    assert list_statuses([make_finding("closed")], attempts) == {"closed": "not_seen"}


def test_what_is_found_again_is_open():
    findings = assign_statuses(
        [make_finding("again"), make_finding("fresh")], [make_finding("again")], pytest.fail
    )
    assert {finding.finding_id: finding.status for finding in findings} == {
        "again": "open",
        "fresh": "new",
    }


@pytest.mark.parametrize(
    ("before", "now", "offset", "statuses"),
    [
        ("torn", "wrong_outcome", 5, {"torn": "open"}),
        ("torn", "wrong_outcome", 6, {"torn": "not_seen", "wrong_outcome": "new"}),
        ("wrong_outcome", "torn", 5, {"wrong_outcome": "not_seen", "torn": "new"}),
    ],
)
def test_a_transaction_stays_torn_when_its_other_markers_are_gone(before, now, offset, statuses):
    earlier = make_finding(before, "marker_audit", **{"class": before})
    later = make_finding(now, "marker_audit", first_offset=offset, **{"class": now})
    findings = assign_statuses([later], [earlier], lambda _: ())
    assert {finding.label: finding.status for finding in findings} == statuses
