"""An unproven finding shows a step that cannot be undone only after a check that settles its question."""

from dataclasses import replace
from io import StringIO

import pytest
from rich.console import Console

from pipeline.answers.live.hang_text import print_remedies
from pipeline.detect import committed_offset, hanging_transaction
from pipeline.detect.hangs.early_end import EarlyEnd
from pipeline.detect.replicas import advice as replica_advice
from pipeline.gold.certainty.advice import LEFT_OUT, fit_advice
from pipeline.gold.findings import complete_finding, weigh_findings
from pipeline.gold.registry.detectors import get_class
from pipeline.model.advice import Advice, Role
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import INFO, SUSPICION, Finding
from tests.detect.hang_cases import (
    COMMIT,
    COMMITTED,
    EXPIRED,
    FINDING,
    REPLICA,
    STUCK,
    UNKNOWN,
    cases,
    make_facts,
    make_hang,
)
from tests.gold.certainty.test_assumed_hangs import ASSUMED_MISSING
from tests.support.safe_advice import is_safe

LOST_COMMIT = COMMITTED | {"judgement": "open", "reason_code": "lost_commit"}
WRONG_CLOCK = Assumption.CLOCKS_AGREE


def describe_hang(changes):
    finding = hanging_transaction.describe_hanging(make_hang(**changes))
    return complete_finding(hanging_transaction.CODE, finding)


def weaken(finding, *assumptions):
    return fit_advice(finding.add_assumptions(*assumptions), get_class(finding))


def list_steps(finding):
    """Returns a word for each numbered step."""
    words = {
        LEFT_OUT: "settle",
        "kafka-console-consumer.sh": "save",
        "describe ": "check",
        " abort --topic": "abort",
        "forceTerminateTransaction": "fence",
        "--reset-offsets": "reset",
        "A COMMIT marker commits them": "commit",
    }
    return [
        next(
            (word for sign, word in words.items() if sign in f"{step.text} {step.command}"), "other"
        )
        for step in finding.advice.paragraphs
        if step.role is Role.STEP
    ]


@cases(
    "changes, proven, unproven",
    {
        "not committed": ({}, ["check", "abort"], ["settle"]),
        "both forms of the abort go": (
            {"has_new_brokers": False},
            ["check", "abort", "abort"],
            ["settle"],
        ),
        "a lost commit is finished": (COMMITTED, ["save", "commit"], ["save", "commit"]),
        "nothing is sent again without the abort": (
            COMMITTED | EXPIRED,
            ["save", "check", "abort", "other"],
            ["save", "settle"],
        ),
        "neither choice can be undone": (
            UNKNOWN,
            ["save", "commit", "other", "check", "abort"],
            ["save", "settle"],
        ),
        "the check for the last epoch says nothing about clocks": (
            STUCK,
            ["other", "check", "abort"],
            ["other", "settle"],
        ),
        "the class lost_commit, without an owner": (
            LOST_COMMIT | EXPIRED,
            ["save", "check", "abort", "other"],
            ["save", "settle"],
        ),
        "the class lost_commit": (LOST_COMMIT, ["save", "commit"], ["save", "commit"]),
    },
)
def test_the_steps_for_a_hang_before_and_after_a_doubt(changes, proven, unproven):
    finding = describe_hang(changes)
    doubted = weaken(finding, WRONG_CLOCK)
    assert (list_steps(finding), list_steps(doubted)) == (proven, unproven)
    assert is_safe(finding)
    assert is_safe(doubted)
    assert is_safe(finding.add_assumptions(WRONG_CLOCK)) == ("abort" not in proven)


def test_a_hang_that_is_doubted_after_its_detector_says_what_settles_it():
    found = replace(describe_hang({}), finding_id="")
    doubted, _ = weigh_findings(make_facts(), [found, ASSUMED_MISSING])
    doubted = weaken(doubted)
    assert list_steps(doubted) == ["settle"]
    assert Assumption.COPY_FOLLOWED_MARKER.value.how_to_settle in str(doubted.advice)


@cases(
    "changes, has_abort",
    {
        "the hang is proven": ({}, True),
        "its check settles the last epoch": (STUCK, True),
        "its check shows that a lost commit has no owner": (LOST_COMMIT | EXPIRED, True),
        "its owner may still end it": (LOST_COMMIT | UNKNOWN, False),
    },
)
def test_the_screen_of_blocked_has_the_steps_of_the_finding(changes, has_abort):
    screen = Console(file=StringIO(), width=200)
    print_remedies(screen, [make_hang(**changes)], None)
    assert (" abort --topic" in screen.file.getvalue()) == has_abort
    assert ("abort" in list_steps(describe_hang(changes))) == has_abort


def test_notes_stay():
    finding = describe_hang(COMMITTED | EXPIRED)
    before, after = (
        [step for step in row.advice.paragraphs if step.role is Role.NOTE]
        for row in (finding, weaken(finding, WRONG_CLOCK))
    )
    assert before == after != []


def test_an_open_question_about_the_outcome_takes_no_step_from_a_proven_hang():
    finding = describe_hang(COMMITTED | EXPIRED)
    assert weaken(finding, Assumption.OUTCOME_AS_ELSEWHERE).advice == finding.advice


@pytest.fixture
def no_group():
    return complete_finding(committed_offset.CODE, committed_offset._describe_no_group(COMMIT))


def test_an_offset_is_restored_only_if_its_check_settles_everything(no_group):
    assert list_steps(no_group) == ["check", "reset"]
    assert list_steps(weaken(no_group, Assumption.TEXT_IS_OF_PARTITION)) == ["settle"]
    assert list_steps(weaken(replace(no_group, certainty=SUSPICION))) == ["settle"]


def test_an_open_transaction_can_still_be_ended_early():
    advice = Advice(*EarlyEnd("payer", 5).list_steps())
    pin = replace(FINDING, code="lso_pinned", label="pinned", severity=INFO, advice=advice)
    assert weaken(pin, Assumption.TEXT_REACHES_END).advice == advice


def test_a_replica_is_rebuilt_only_after_a_proof():
    advice = replica_advice._advise_rebuild(
        [REPLICA._replace(broker_id=1)], [REPLICA._replace(broker_id=2)]
    )
    miss = replace(FINDING, code="replica_divergence", label="missed_marker", advice=advice)
    assert weaken(miss).advice == advice
    assert list_steps(weaken(miss, Assumption.TEXT_HAS_WHOLE_FILES)) == ["other", "other", "settle"]


@pytest.mark.parametrize("changes", [{}, STUCK, UNKNOWN, COMMITTED, LOST_COMMIT | EXPIRED])
def test_the_marks_of_the_steps_are_stored(changes):
    finding = describe_hang(changes)
    assert finding.advice.to_marks()
    assert Finding.from_row(finding.to_row()).advice == finding.advice


def test_a_rebuild_of_an_earlier_release_is_known_by_its_words():
    advice = replica_advice._advise_rebuild([REPLICA], [REPLICA._replace(broker_id=2)])
    row = replace(FINDING, advice=advice).to_row() | {"advice_marks": None}
    assert Finding.from_row(row).advice == advice


@pytest.mark.parametrize("lacked", [["advice_marks"], ["advice_marks", "advice_steps"]])
def test_a_finding_of_an_earlier_release_is_fitted_by_its_commands(no_group, lacked):
    def store(finding):
        return weaken(Finding.from_row(finding.to_row() | dict.fromkeys(lacked)))

    hang = describe_hang({})
    assert str(store(hang).advice) == str(hang.advice)
    assert str(store(no_group).advice) == str(no_group.advice)
    doubted = store(hang.add_assumptions(WRONG_CLOCK))
    assert LEFT_OUT in str(doubted.advice)
    assert "--start-offset" not in str(doubted.advice)
