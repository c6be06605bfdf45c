"""What `blocked` says around its advice: what it has found, and what it has not checked."""

import json
from dataclasses import replace

import pytest

from pipeline.answers.live.blocked import AGE_UNKNOWN
from pipeline.model.advice import ACL_WARNING, USE_TOPIC_SCOPE
from pipeline.report.scope_text import RECORDS_NOT_CHECKED, name_scope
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
    OFFSETS,
    SEEN,
    SEEN_ACTIVE,
    SEEN_IN_DOUBT,
    START_MS,
    cases,
    says,
    select_said,
)
from tests.support.texts import find_numbers, has_facts

OTHER_CAUSES = "explain consumer stuck"


def list_blocked(screen):
    return [line for line in screen.splitlines() if line.startswith("Blocked")]


@cases(
    "seen, expected",
    {
        "no transaction can explain a stuck consumer": (
            [],
            [RECORDS_NOT_CHECKED, "--conf", OTHER_CAUSES],
        ),
        "an active one can": ([SEEN_ACTIVE], [RECORDS_NOT_CHECKED, "--conf"]),
        "a hang comes first": ([SEEN], []),
        "so does a doubt": ([SEEN_IN_DOUBT], []),
    },
)
def test_only_a_pass_points_to_other_checks(seen, expected):
    assert (
        select_said(print_screen(ask(*seen)), [RECORDS_NOT_CHECKED, "--conf", OTHER_CAUSES])
        == expected
    )


@pytest.mark.parametrize(("settings", "is_limited"), [({}, False), (TOPIC_SCOPE, True)])
def test_a_pass_for_some_topics_is_no_pass_for_the_cluster(settings, is_limited):
    answer = ask(visit={"examined": {"orders": {2: 900}}}, **settings)
    screen = print_screen(answer)
    limits = [name_scope(["orders"]), "--scope topics", "Topics orders"]
    assert select_said(screen, limits) == (limits if is_limited else [])
    assert ("scope_topics" in json.loads(answer.format_json())) == is_limited


@pytest.mark.parametrize(("count", "rest"), [(1, []), (20, []), (21, [["1"]]), (43, [["23"]])])
def test_hangs_beyond_the_twentieth_are_counted(count, rest):
    screen = print_screen(ask(*(replace(SEEN, partition=number) for number in range(count))))
    rows = list_blocked(screen)
    assert find_numbers(screen.splitlines()[0]) == [str(count)]
    assert rows[0].split()[1] == "orders-0@50"
    assert rows[0].split()[-2:] == ["7", "payer"]
    assert list(map(find_numbers, rows[20:])) == rest
    assert ("--format json" in screen) == bool(rest)
    assert screen.count(" abort --") == min(count, 20)


def test_an_active_transaction_gets_neither_a_row_nor_steps():
    screen = print_screen(ask(SEEN_ACTIVE))
    assert select_said(screen, ["PARTITION@OFFSET", " 1. {step}"]) == []


def test_the_oldest_active_transaction_comes_first():
    older = replace(SEEN, partition=3, owner=replace(ACTIVE_OWNER, start_ms=START_MS - 1))
    assert has_facts(print_screen(ask(SEEN_ACTIVE, older)), "orders-3@50", "orders-2@50")


@pytest.mark.parametrize("seen", [SEEN_OFFSETS, replace(SEEN_ACTIVE, **OFFSETS)])
def test_pending_offsets_are_named_with_their_owner_and_group(seen):
    assert has_facts(print_screen(with_pending_commit(ask(seen))), "payer", "billing")


def test_an_unstable_offset_is_counted_and_gets_its_steps():
    answer = ask(visit=UNSTABLE)
    screen = print_screen(answer)
    (finding,) = list_findings(answer)
    assert find_numbers(screen.splitlines()[0]) == ["1"]
    assert says(screen, finding["advice_steps"][0]["instruction"])


@pytest.mark.parametrize(
    ("age_ms", "age"), [(-1, AGE_UNKNOWN), (0, AGE_UNKNOWN), (1, "1 ms"), (77_000, "77 s")]
)
def test_a_hidden_owner_has_an_age_unless_our_clock_is_behind(age_ms, age):
    seen = replace(SEEN_HIDDEN, hidden_since_ms=START_MS + 999)
    screen = print_screen(ask(seen, now_ms=seen.hidden_since_ms + age_ms))
    assert says(screen, age)


@pytest.mark.parametrize("is_doubt", [False, True])
def test_each_limit_of_the_visit_is_printed_once(is_doubt):
    visit = {
        "notes": ("first-limit",),
        "group_notes": ("second-limit",),
        "may_miss_denied_topics": is_doubt,
    }
    screen = print_screen(ask(visit=visit))
    assert (screen.count("first-limit"), screen.count("second-limit")) == (1, 1)


@pytest.mark.parametrize("ending", ["", "; also refunds"])
def test_only_the_advice_that_a_doubt_has_gets_its_own_line(ending):
    screen = print_screen(ask(visit={"doubts": (f"orders is hidden. {ACL_WARNING}{ending}",)}))
    assert says(screen, f"ACLs {ACL_WARNING}")
    assert not says(screen, USE_TOPIC_SCOPE)
