"""Which verdict and advice `blocked` chooses, and which hangs may share their steps."""

import io
from dataclasses import replace

import pytest

from pipeline.answers.live import blocked, hang_text
from pipeline.detect.hangs import advice_texts as texts
from pipeline.detect.hangs.open_transactions import RESTORE, STEPS_FOR_LISTED
from pipeline.model.advice import ANY_CLUSTER
from pipeline.replay.coordinator.transaction_state import COMPLETE_COMMIT
from pipeline.replay.log_coverage import ALWAYS, NEVER
from pipeline.replay.markers.expected_markers import ExpectedMarker
from pipeline.replay.markers.outcome import RecordOutcome, Records
from pipeline.report.screen import make_console
from schemas.codes import ControlType
from tests.answers.blocked_cases import (
    SEEN_HIDDEN,
    SEEN_OFFSETS,
    TOPIC_SCOPE,
    UNSTABLE,
    ask,
    list_findings,
    print_screen,
    with_pending_commit,
)
from tests.detect.hang_cases import (
    ACTIVE_OWNER,
    COMMITTED,
    EXPIRED,
    OFFSETS,
    OWNER,
    SEEN,
    SEEN_ACTIVE,
    SEEN_IN_DOUBT,
    SEEN_STUCK,
    START_MS,
    STUCK,
    UNKNOWN,
    cases,
    make_hang,
    says,
    select_said,
)

NO_COMMIT = Records(
    min_epoch=4,
    max_epoch=4,
    batch_count=3,
    before_ms=NEVER,
    ended_ms=ALWAYS,
    transactions=(),
    unended=(),
    is_history_whole=True,
    is_log_whole=True,
    skew_ms=1000,
)
HISTORY_CUT = NO_COMMIT._replace(is_history_whole=False)
LOST = ExpectedMarker(
    transactional_id="payer",
    has_marker=False,
    is_doubtful=False,
    status="missing",
    producer_epoch=4,
    state=COMPLETE_COMMIT,
    transaction_version=0,
    txn_timeout_ms=60_000,
    partition_count=1,
    leader_epoch=0,
    start_ms=START_MS,
    added_ms=START_MS,
    outcome=ControlType.COMMIT,
    prepare_epoch=4,
)
PARTLY_LOST = NO_COMMIT._replace(transactions=[LOST], unended=[LOST])
"""One lost commit explains only one of the three batches."""
READ_MARKERS = {"cluster": {"read_markers": True}}
ZOMBIE = {"zombie": "after_fence"}


def print_remedies(*changes):
    """Prints the steps for hangs in `orders-0`, `orders-1` and so on."""
    hangs = [make_hang(partition=number, **change) for number, change in enumerate(changes)]
    hang_text.print_remedies(make_console(screen := io.StringIO()), hangs, None)
    return screen.getvalue()


@cases(
    "seen, verdict, has_abort",
    {
        "the coordinator does not list the partition": (SEEN, "failed", True),
        "it lists the partition": (SEEN_ACTIVE, "passed", False),
        "it lists it for a later transaction": (
            replace(SEEN_ACTIVE, producer_epoch=3),
            "failed",
            False,
        ),
        "it lists it at the last epoch": (SEEN_STUCK, "unknown", True),
        "no coordinator knows the producer": (replace(SEEN, owner=None), "failed", True),
        "one did not answer": (SEEN_IN_DOUBT, "unknown", False),
        "the owner may be another team's": (SEEN_HIDDEN, "passed", False),
    },
)
def test_the_verdict_and_the_abort(seen, verdict, has_abort):
    answer = ask(seen)
    screen = print_screen(answer)
    assert answer.verdict == verdict
    assert (" abort --" in screen) == (" abort --" in answer.format_json()) == has_abort


@cases(
    "visit, verdict",
    {
        "nothing is open": ({}, "passed"),
        "a group cannot read its offset": (UNSTABLE, "failed"),
        "a leader did not answer": ({"doubts": ("a doubt",)}, "unknown"),
        "a note": ({"notes": ("a note",)}, "passed"),
        "an ACL may hide a topic": (
            {"notes": ("a note",), "may_miss_denied_topics": True},
            "unknown",
        ),
    },
)
def test_the_verdict_without_open_transactions(visit, verdict):
    assert ask(visit=visit).verdict == verdict


@cases(
    "late_ms, settings, verdict",
    {
        "a minute for the scan, and one for our clock": (120_000, {}, "passed"),
        "any later": (120_001, {}, "unknown"),
        "the brokers scan less often": (120_001, {"abort_scan_ms": 60_001}, "passed"),
    },
)
def test_when_a_timeout_is_overdue(late_ms, settings, verdict):
    now_ms = START_MS + ACTIVE_OWNER.timeout_ms + late_ms
    assert ask(SEEN_ACTIVE, now_ms=now_ms, **settings).verdict == verdict


@cases(
    "seen, sentences",
    {
        "active": (SEEN_ACTIVE, [blocked.LEGAL]),
        "an active Flink job": (
            replace(SEEN, owner=replace(ACTIVE_OWNER, transactional_id="sink-0-12")),
            [blocked.LEGAL, RESTORE],
        ),
        "a hidden owner": (SEEN_HIDDEN, [blocked.HIDDEN_OWNER]),
        "no answer": (SEEN_IN_DOUBT, [blocked.UNDECIDED]),
        "the last epoch": (SEEN_STUCK, [blocked.PROBABLY_HANGS, STEPS_FOR_LISTED["last_epoch"]]),
    },
)
def test_the_advice_without_a_proven_hang(seen, sentences):
    (pin,) = (row for row in list_findings(ask(seen)) if row["code"] == "lso_pinned")
    assert select_said(pin["advice"], sentences) == sentences
    assert "None" not in pin["advice"]


@pytest.mark.parametrize(
    ("seen", "claim"),
    [(SEEN_ACTIVE, blocked.STILL_OPEN), (SEEN_HIDDEN, blocked.NONE_KNOWN_TO_HANG)],
)
def test_a_pass_claims_less_if_an_owner_is_hidden(seen, claim):
    assert select_said(
        print_screen(ask(seen)), [blocked.STILL_OPEN, blocked.NONE_KNOWN_TO_HANG]
    ) == [claim]


@cases(
    "seen, records, settings, expected",
    {
        "the outcome is proven": (SEEN, NO_COMMIT, {}, []),
        "the coordinator's log was not read": (SEEN, None, {}, [blocked.AUDIT_FOR_OUTCOME]),
        "it was read, but no markers": (SEEN, HISTORY_CUT, {}, ["--read-markers"]),
        "the same for a topic in capital letters": (
            replace(SEEN, topic="ORDERS"),
            HISTORY_CUT,
            {},
            ["--read-markers"],
        ),
        "the markers were read too": (SEEN, HISTORY_CUT, READ_MARKERS, [blocked.AUDIT_FOR_OUTCOME]),
        "those of offsets are always read": (
            SEEN_OFFSETS,
            HISTORY_CUT,
            {},
            [blocked.AUDIT_FOR_OUTCOME],
        ),
        "no log tells a late write from a committed batch": (SEEN, PARTLY_LOST, READ_MARKERS, []),
        "more history may confirm a sign of a commit": (
            replace(SEEN, owner=replace(OWNER, state="CompleteCommit", producer_epoch=5)),
            None,
            {"visit": {"transaction_version": 2}},
            [blocked.AUDIT_FOR_OUTCOME],
        ),
        "the hang is not proven": (SEEN_IN_DOUBT, None, {}, [blocked.AUDIT_FOR_HANG]),
        "a team cannot prove the outcome": (
            SEEN,
            None,
            TOPIC_SCOPE,
            ["audit-output --scope cluster"],
        ),
        "a team cannot prove the hang": (
            SEEN_IN_DOUBT,
            None,
            TOPIC_SCOPE,
            ["audit-output --scope cluster"],
        ),
        "a team has nothing to prove": (SEEN_ACTIVE, None, TOPIC_SCOPE, []),
    },
)
def test_the_command_that_can_show_more(seen, records, settings, expected):
    choices = [
        "--read-markers",
        "audit-output --scope cluster",
        blocked.AUDIT_FOR_OUTCOME,
        blocked.AUDIT_FOR_HANG,
    ]
    answer = ask(seen, records=records, **settings)
    assert select_said(print_screen(answer), choices) == expected
    for row in list_findings(answer):
        if row["code"] == "hanging_transaction":
            assert select_said(row["explanation"], choices) == expected


def test_a_proven_outcome_is_not_questioned_because_of_another_transaction():
    answer = ask(SEEN, replace(SEEN_IN_DOUBT, partition=3), records=NO_COMMIT)
    assert blocked.AUDIT_FOR_HANG not in answer.format_json()


@cases(
    "name, settings, is_described",
    {
        "a plain id": ("payer", {}, True),
        "a pseudonym would look expired": ("payer", {"redact": True}, False),
        "the id looks like the placeholder for the address": (ANY_CLUSTER, {}, False),
    },
)
def test_when_the_check_can_use_the_transactional_id(name, settings, is_described):
    answer = ask(replace(SEEN, owner=replace(OWNER, transactional_id=name)), **settings)
    assert ("--transactional-id" in answer.format_json()) == is_described


def test_the_abort_goes_to_the_cluster_that_was_asked():
    answer = replace(ask(SEEN), address=("host:9092", None))
    assert "host:9092 abort " in print_screen(answer)
    assert "host:9092 abort " in answer.format_json()


def test_only_the_first_open_transaction_holds_the_last_stable_offset():
    findings = list_findings(ask(SEEN, replace(SEEN_ACTIVE, producer_id=8, first_offset=70)))
    assert sorted((row["code"], row["first_offset"]) for row in findings) == [
        ("hanging_transaction", 50),
        ("lso_pinned", 50),
    ]


def test_a_pending_commit_is_reported_for_its_group():
    findings = list_findings(with_pending_commit(ask(SEEN_OFFSETS)))
    assert [row["group_id"] for row in findings if row["code"] == "committed_offset"] == ["billing"]


@cases(
    "base, change, count",
    {
        "the same choices": (UNKNOWN, {"outcome_basis": "markers_unknown"}, 1),
        "only one has to be saved": ({}, UNKNOWN, 2),
        "offsets have other costs": ({}, OFFSETS, 2),
        "the last epoch reverses the check": (EXPIRED, STUCK, 2),
        "uncommitted records are aborted with or without an owner": ({}, EXPIRED, 1),
        "only one unknown outcome leaves a choice": (UNKNOWN, EXPIRED, 2),
        "only one commit can be finished": (COMMITTED, EXPIRED, 2),
        "one must not be aborted": (UNKNOWN, {"outcome_basis": "signs_of_lost_commit"}, 2),
    },
)
def test_how_many_lists_of_steps_two_hangs_get(base, change, count):
    assert print_remedies(base, base | change).count("\n  1. ") == count


def test_each_section_names_its_hangs_and_committed_records_come_first():
    committed, uncommitted = print_remedies({}, {}, COMMITTED).strip().split("\n\n")
    assert committed.startswith(f"orders-2@50: {hang_text.HEADLINES[RecordOutcome.COMMITTED]}")
    headline, places, *_ = uncommitted.splitlines()
    assert headline.startswith("2 ")
    assert places.strip() == "orders-0@50, orders-1@50"


@cases(
    "changes, scope",
    {
        "all": ([ZOMBIE, ZOMBIE], ""),
        "one of two": ([ZOMBIE, {}], hang_text.ONLY_FOR.format(places="orders-0@50")),
        "one of three": ([{}, ZOMBIE, {}], hang_text.ONLY_FOR.format(places="orders-1@50")),
        "two of three": ([ZOMBIE, ZOMBIE, {}], hang_text.EXCEPT_FOR.format(places="orders-2@50")),
    },
)
def test_a_step_says_for_which_hangs_it_is(changes, scope):
    assert says(print_remedies(*changes), f"1. {scope}{texts.STOP_ZOMBIE.format(data='records')}")


def test_each_hang_of_a_section_gets_its_own_check_before_the_aborts():
    screen = print_remedies({}, EXPIRED)
    checks = screen[: screen.index(" abort --")]
    first, second = checks.split("2. " + hang_text.ONLY_FOR.format(places="orders-1@50"))
    results = [texts.GO_IF_NOT_LISTED, texts.GO_IF_OTHER_PRODUCER]
    assert select_said(first, results) == [texts.GO_IF_NOT_LISTED]
    assert select_said(second, results) == [texts.GO_IF_OTHER_PRODUCER]
    assert screen.count(" abort --") == 2


def test_the_check_for_a_single_hang_names_its_partition():
    assert says(print_remedies({}), texts.STOP_IF_LISTED.format(partition="orders-0", stop=""))


@pytest.mark.parametrize(("name", "has_warning"), [("payer", False), ("pay $er", True)])
def test_a_command_that_a_shell_could_misread_has_a_warning(name, has_warning):
    assert says(print_remedies({"transactional_id": name}), hang_text.CHECK_QUOTING) == has_warning


def test_two_hangs_share_the_words_of_their_check():
    assert print_remedies({}, {}).count(" describe ") == 1


@pytest.mark.parametrize(("name", "has_scope"), [("payer", True), ("refunder", False)])
def test_a_check_needs_no_scope_if_each_hang_has_its_own_command(name, has_scope):
    screen = print_remedies({}, {"transactional_id": name}, EXPIRED)
    assert says(screen, "1. " + hang_text.EXCEPT_FOR.format(places="orders-2@50")) == has_scope
