"""The `.txnindex` of a follower is checked against the markers of the replayed replica, as far as both logs agree."""

import pytest

from tests.detect.small import STATE_TOPIC, TOPIC, start
from tests.support import harness, log_layout
from tests.support.builders import ABORT, COMMIT
from tests.support.shared_fixtures import shared_fixture
from tests.support.texts import find_numbers

FIRST, SECOND, OF_COMMIT = (1, 0, 1, 2), (1, 2, 3, 4), (1, 4, 5, 6)
"""Entries for the three transactions of the log. The last was committed."""
CASES = {
    # What the follower has: the outcomes in its log, and its entries. Then the classes of the findings.
    "the same": ((ABORT, ABORT, COMMIT), [FIRST, SECOND], []),
    "no entry for an abort": ((ABORT, ABORT, COMMIT), [FIRST], ["aborted_exposed"]),
    "an entry for a commit": (
        (ABORT, ABORT, COMMIT),
        [FIRST, SECOND, OF_COMMIT],
        ["committed_hidden"],
    ),
    "a shorter log": ((ABORT,), [FIRST], []),
    "other markers": ((ABORT, COMMIT, COMMIT), [FIRST], []),
}


def write_broker(root, broker_id, outcomes, entries):
    logs = start(1)
    for number, outcome in enumerate(outcomes):
        logs.transaction(5_000 * number, kind=outcome)
    disk = log_layout.LogDir(root, broker_id)
    disk.segment(TOPIC, 0, logs.data)
    disk.segment(STATE_TOPIC, 0, logs.states)
    disk.sidecar(TOPIC, 0, 0, "txnindex", log_layout.txn_index(entries))
    disk.finish()


@shared_fixture
def findings(root, case):
    outcomes, entries, _ = CASES[case]
    write_broker(root, 1, (ABORT, ABORT, COMMIT), [FIRST, SECOND])
    write_broker(root, 7, outcomes, entries)
    return harness.find_with("visibility", root)


@pytest.mark.parametrize("case", CASES)
def test_a_wrong_index_of_a_follower_is_found_with_its_broker(findings, case):
    assert [row["class"] for row in findings] == CASES[case][2]
    for row in findings:
        assert str(find_numbers(row["explanation"])[-1]) == "7"
