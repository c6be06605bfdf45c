"""Which findings a wrong clock anywhere in their copy leaves unproven."""

from dataclasses import replace

import pytest

from pipeline.detect.common.detector import FindingClass
from pipeline.detect.markers.clock_differences import ClockDifference
from pipeline.gold.certainty import signs
from pipeline.gold.findings import weigh_findings
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import CONSISTENT_WITH, INFO, MAJOR, PROVEN
from tests.detect.hang_cases import FINDING, LOG, REPLICA, SEEN, cases, make_facts

HANG = replace(FINDING, severity=MAJOR)
STOPPED = {"replicas": [REPLICA._replace(is_one_instant=True)]}
ASKED = {"seen": [SEEN], "log": LOG._replace(follows_noted_ends=True)}


def make_finding(name, **fields):
    code, label = name.split("/")
    return replace(HANG, code=code, label=label, **fields)


@pytest.fixture(autouse=True)
def wrong_clock(monkeypatch):
    difference = ClockDifference("refunds-0", 600_000)
    monkeypatch.setattr(signs, "find_wrong_clocks", lambda facts: {0: difference})


def is_weakened(finding, *others, **copy):
    result = weigh_findings(make_facts(**copy), [finding, *others])[0]
    if result == finding:
        return False
    assert (result.assumes, result.certainty) == ((Assumption.CLOCKS_AGREE,), CONSISTENT_WITH)
    assert "601000" in result.advice.paragraphs[0].text
    return True


@cases(
    "name, copy, expected",
    {
        "a hang is dated by two clocks": ("hanging_transaction/epoch_mismatch", {}, True),
        "stopped brokers need no date": ("hanging_transaction/epoch_mismatch", STOPPED, False),
        "the leader has said what is open": ("hanging_transaction/epoch_mismatch", ASKED, False),
        "a deadline needs one clock": ("hanging_transaction/past_deadline", {}, False),
        "output may be on its way": ("delivery/lost", {}, True),
        "no output is on its way after a stop": ("delivery/lost", STOPPED, False),
        "a checkpoint may be newer than the copy": ("spark_checkpoint/beyond_end", {}, True),
        "the log was copied last": ("spark_checkpoint/beyond_end", STOPPED, False),
        "a stop does not order two events": ("consumer_history/skipped", STOPPED, True),
        "sequence numbers need no clock": ("duplicate_batch/exact", {}, False),
    },
)
def test_which_classes_it_weakens(name, copy, expected):
    assert is_weakened(make_finding(name), **copy) == expected


@cases(
    "changes",
    {
        "it is from another copy": {"copy": 1},
        "it is no fault": {"severity": INFO},
        "an earlier run has proven it": {"finding_id": "stored"},
        "it is unproven anyway": {
            "assumes": (Assumption.COMMITS_ARE_POSITION,),
            "certainty": CONSISTENT_WITH,
        },
    },
)
def test_it_is_no_question_for_other_findings(changes):
    assert not is_weakened(make_finding("consumer_history/skipped", **changes))


@cases(
    "name, expected",
    {
        "the consumers may not be blocked": ("lso_pinned/pinned", True),
        "the records may have a transaction": ("write_outside_transaction/after_completion", True),
        "the order of the logs proves a missing marker": ("marker_audit/missing", False),
    },
)
def test_which_effects_share_the_doubt_about_their_hang(name, expected):
    assert is_weakened(make_finding(name), HANG) == expected
    assert not is_weakened(make_finding(name), replace(HANG, producer_id=8))


def test_a_class_has_to_say_what_it_rests_on():
    with pytest.raises(TypeError, match="rests_on"):
        FindingClass("wide_transaction", "wide", (MAJOR,), PROVEN, "")
