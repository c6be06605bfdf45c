"""The table of problems, and the drawing of connections."""

import random
from dataclasses import replace
from types import SimpleNamespace

import pytest

from pipeline.model.affected_range import AffectedRange
from pipeline.report.applications.deliveries import Delivery, DeliveryCount
from pipeline.report.applications.view import State
from pipeline.report.causes import find_consequences, find_effects
from pipeline.report.figures.connections import (
    MAX_APPLICATIONS,
    build_graph,
    draw_connections,
    lay_out,
)
from pipeline.report.finding_text import print_details
from pipeline.report.problems import find_problems
from pipeline.report.record_counts import NOT_COUNTED, format_records
from pipeline.report.screen import make_console
from schemas.gold import Effect
from tests.report.rendered import change_summary, render_screen
from tests.support.stored_output import make_finding, summary
from tests.support.texts import has_facts


def _make(name, number=0, **columns):
    code, label = name.split("/")
    return make_finding(code=code, partition=number, **{"class": label}, **columns)


def test_a_slow_broker_is_one_problem():
    findings = [
        _make("slow_transaction/slow_markers", n, severity="minor", application=f"app-{n}")
        for n in range(57)
    ]
    (problem,) = find_problems(summary(), findings)
    assert problem.findings == findings
    assert not find_consequences(findings), "a suppression of one must not hide the others"
    assert has_facts(render_screen(summary(), findings), "minor", 56)


@pytest.mark.parametrize(
    ("name", "column"),
    [
        ("slow_transaction/timed_out", "application"),
        ("consumer_history/skipped", "group_id"),
        ("committed_offset/beyond_end", "group_id"),
    ],
)
def test_one_mistake_is_one_problem_for_each_application(name, column):
    findings = [_make(name, n, **{column: owner}) for n, owner in enumerate("aab")]
    assert [len(problem.findings) for problem in find_problems(summary(), findings)] == [2, 1]


def test_each_partition_of_a_problem_keeps_its_own_advice():
    findings = [
        _make("consumer_history/skipped", n, group_id="g", advice=f"reset-{n}") for n in (0, 1)
    ]
    assert has_facts(render_screen(summary(), findings, with_details=True), "reset-0", "reset-1")


def test_what_fails_comes_first_by_the_rules_of_the_stored_gate():
    run = change_summary(gate={"rules": [{"topic": "scratch", "severity": "none"}]})
    excused, failing = make_finding(topic="scratch"), make_finding(severity="major")
    hidden = make_finding(partition=3, status="suppressed")
    problems = find_problems(run, [excused, hidden, failing])
    assert [(row.findings, row.is_failing) for row in problems] == [
        ([failing], True),
        ([excused], False),
    ]


def test_the_failing_rows_are_as_many_as_the_verdict_counts():
    cause = make_finding(certainty="suspicion", last_offset=9)
    failing = [_make("lso_pinned/pinned"), _make("zombie_write/after_fence", first_offset=5)]
    problems = find_problems(summary(), [cause, *failing])
    assert [problem.is_failing for problem in problems] == [True] * (2 - len(find_effects(failing)))
    assert sum(len(problem.findings) for problem in problems) == 3


@pytest.mark.parametrize(
    ("ranges", "text"),
    [
        ([[(0, 5, 5, 1)], [(0, 5, 20, 8)]], "8 lost"),
        ([[(0, 0, 4, 5)], [(0, 3, 6, 4)]], "7 lost"),
        ([[(0, 0, 4, 5)], [(1, 0, 4, 5)]], "10 lost"),
        ([[(0, 0, 4, 5), (0, 9, 20, None)]], "at least 5 lost"),
        ([[(0, 0, 4, 5)], []], "at least 5 lost"),
        ([[(0, 0, 4, None)]], "some lost"),
        ([[]], NOT_COUNTED),
    ],
)
def test_no_record_counts_twice_and_unknown_is_not_zero(ranges, text):
    findings = [
        replace(
            make_finding(),
            ranges=[AffectedRange("t", *place, Effect.LOST, count, True) for *place, count in own],
        )
        for own in ranges
    ]
    assert format_records(findings) == text


def test_unproven_losses_do_not_raise_a_proven_count():
    proven, unproven = (
        replace(
            make_finding(certainty=certainty),
            ranges=[AffectedRange("t", partition, 1, count, Effect.LOST, count, True)],
        )
        for certainty, partition, count in [("proven", 0, 2), ("consistent_with", 1, 6)]
    )
    assert format_records([proven, unproven]) == "2 lost, more unproven"
    assert format_records([unproven, proven]) == "8 lost"


@pytest.mark.parametrize(("status", "is_counted"), [("open", True), ("resolved", False)])
def test_the_details_of_a_cause_have_the_count_of_the_table(capsys, status, is_counted):
    cause, effect = (
        replace(finding, ranges=[AffectedRange("t", 0, 5, last, Effect.BLOCKED, count, True)])
        for finding, last, count in (
            (make_finding(), 5, 1),
            (make_finding(partition=3, status=status), 20, 8),
        )
    )
    print_details(make_console(), cause, "out", None, None, effects=[effect])
    assert has_facts(capsys.readouterr().out, effect.finding_id[:12], "8 blocked") == is_counted


def _view(name, inputs, outputs, state=State.NO_FINDING):
    reads, writes = (
        [SimpleNamespace(topic=topic, is_input=is_input, is_table="/" in topic) for topic in topics]
        for is_input, topics in ((True, inputs), (False, outputs))
    )
    return SimpleNamespace(
        group_id=name, inputs=reads, outputs=writes, state=state, state_text=state.value, faults=[]
    )


def test_a_chain_runs_from_left_to_right():
    views = [_view("sink", "b", ["/lake"]), _view("a", "a", "b")]
    (columns,) = lay_out(build_graph(views, {}))
    assert [node.name for (node,) in columns] == ["a", "a", "b", "sink", "/lake"]
    assert columns[-1][0].kind == "table"


def test_only_the_table_that_lacks_records_is_marked():
    view = _view("sink", "a", ["/0", "/5"], State.PROVEN)
    view.faults = [make_finding()]
    view.deliveries = [
        Delivery(f"/{n}", True, [DeliveryCount("r", 0, {"arrived": 9, "lost": n}, True, 1)], {})
        for n in (0, 5)
    ]
    (svg,) = draw_connections([view], []).pictures
    assert svg.count('class="bad"') == 2
    assert 'class="bad"><title>/5<' in svg


def test_no_arrow_skips_a_column_even_in_a_cycle():
    pick = random.Random(0).sample
    for _ in range(100):
        graph = build_graph(
            [_view(name, pick("abcdefghijkl", 2), pick("abcdefghijkl", 1)) for name in "VWXYZ"], {}
        )
        column = {
            node: n for part in lay_out(graph) for n, nodes in enumerate(part) for node in nodes
        }
        assert {abs(column[node] - column[other]) for node in graph for other in graph[node]} == {1}


def test_only_faulty_boxes_are_marked_and_they_come_first():
    views = [
        _view("<b>", "a", "b"),
        _view("waits", [*"cdefghij", "orders"], "k", State.BLOCKED),
        _view("loses", "x", "y", State.UNPROVEN),
    ]
    findings = [
        make_finding(),
        make_finding(topic="unread"),
        _make("consumer_history/skipped", topic="x", group_id="loses"),
    ]
    pictures, is_cut = draw_connections(views, find_problems(summary(), findings))
    marks = [(svg.count('class="bad"'), svg.count('class="look"')) for svg in pictures]
    assert (marks, is_cut) == ([(2, 0), (0, 1), (1, 0), (0, 0)], False)
    assert "<b>" not in pictures[-1]
    assert draw_connections(views * MAX_APPLICATIONS, []).is_cut


@pytest.mark.parametrize(
    ("certainty", "label"), [("proven", "skipped"), ("consistent_with", "overtaken")]
)
def test_a_new_skip_leads_if_it_fails_too(certainty, label):
    old = _make("application_offsets/overtaken", group_id="g", status="open", record_count=5)
    new = _make(
        "consumer_history/skipped",
        group_id="g",
        status="new",
        certainty=certainty,
        record_count=None,
    )
    ranges = [AffectedRange("orders", 0, 0, 9, Effect.LOST, None, False)]
    (problem,) = find_problems(summary(), [replace(row, ranges=ranges) for row in (old, new)])
    assert problem.first.label == label
    assert format_records(problem.findings) == "at least 5 lost"


@pytest.mark.parametrize("severity", ["info", "minor"])
def test_resolved_notes_alone_take_no_line(severity):
    findings = [_make("lso_pinned/pinned", severity=severity, status="resolved")]
    assert ("Resolved" in render_screen(summary(), findings)) == (severity != "info")
