"""What leads on a bad night, and what gives way on a healthy one."""

import re
from dataclasses import replace
from unittest.mock import Mock, PropertyMock, patch

import pytest

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind, store_doubts
from pipeline.bronze.inputs.inventory import TEXT
from pipeline.detect.slow_transaction import _describe_timed_out
from pipeline.model.affected_range import AffectedRange
from pipeline.model.limits import Limit
from pipeline.model.summary import WaitingKind
from pipeline.replay.application import IdentifiedApplication
from pipeline.replay.known_defects import list_broker_defects
from pipeline.report.finding_text import print_details
from pipeline.report.problems import Problem, build_rows, find_problems
from pipeline.report.record_counts import format_records
from pipeline.report.run_text import DUMP_MAY_BE_CUT
from pipeline.report.screen import make_console
from pipeline.storage.tables.run_tables import RunTables
from schemas.gold import Effect
from tests.report.rendered import change_summary, list_labels, list_next_commands, render_screen
from tests.support.stored_output import make_finding

HANG = "hanging_transaction/not_in_transaction"
TRUNCATED = "replica_divergence/truncated_log"
VANISHED = "marker_audit/vanished"
EXTENTS = {
    "application_offsets": "with_exceptions",
    "damaged_log": "with_exceptions",
    "content_duplicate": "not_attempted",
}
NIGHT = change_summary(
    previous_run="20261231T024001Z-462929ae",
    changed_findings=[],
    overview={
        "waiting": "wait " * 50,
        "waiting_kind": "ordinary",
        "timeouts": "late " * 50,
        "timeouts_brief": "5 were late.",
    },
    detectors={code: f"{code} " * 15 for code in EXTENTS},
    detector_extents=EXTENTS,
    not_checked=dict.fromkeys(Limit, 1000),
    kafka_version="3.9.0",
    known_defects=list_broker_defects("3.9.0"),
    coverage={"fetched": ["usual " * 20] * 3, "fetch_warnings": []},
    night={
        "continued_from": "r0",
        "continued_partitions": 30,
        "new_batches": 9000,
        "full_reads": {reason: {"named": ["a-0"], "count": 1} for reason in ("new", "hole")},
        "accepted_gaps": [
            {"topic": "r", "partition": 0, "first_offset": 5, "last_offset": 9, "purged_by": "app"}
        ],
    },
)


def make(name, **columns):
    code, label = name.split("/")
    return make_finding(
        code=code, **{"class": label, "title": label, "advice": f"mend-{label}"} | columns
    )


def make_timeout(name):
    return make(
        "slow_transaction/timed_out", severity="minor", transactional_id=name, first_offset=None
    )


OPEN = make("lso_pinned/pinned", severity="info")
TIMEOUTS = [make_timeout(name) for name in "abcde"]
LOSSES = [make(TRUNCATED, partition=number, status="new") for number in range(1, 20)]


@pytest.mark.parametrize(
    ("name", "columns"),
    [
        (HANG, {}),
        ("hanging_transaction/lost_commit", {"severity": "major", "certainty": "consistent_with"}),
        ("committed_offset/unstable", {}),
        ("served_offset/ahead", {}),
        ("served_offset/forgotten", {}),
        ("replica_divergence/missed_marker", {}),
    ],
)
def test_an_old_urgent_problem_leads_the_new_ones(name, columns):
    urgent = make(name, status="open", **columns)
    text = render_screen(NIGHT, [*LOSSES, urgent])
    assert re.findall(r"(?m)^[0-9a-f]{12}", text)[0] == urgent.finding_id[:12]
    assert urgent.finding_id[:12] in list_next_commands(text)[0]
    assert "Limits" in list_labels(text)


def test_a_healthy_night_takes_20_lines():
    text = render_screen(NIGHT, [OPEN, *TIMEOUTS])
    assert text.count("\n") <= 20
    assert max(map(len, text.splitlines())) <= 80
    assert {"Minor", "Partial", "Not run", "Limits", "Night"} <= set(list_labels(text))
    assert "5 timed_out" in text
    assert text[text.index("Defects") : text.index("Report")].count("\n") == 2
    details = render_screen(NIGHT, [OPEN, *TIMEOUTS], with_details=True)
    assert {"Timeouts", "Waiting", "Changed", "Fetched"} <= set(list_labels(details))


@pytest.mark.parametrize("kind", [*WaitingKind, None])
def test_only_an_ordinary_open_transaction_gets_no_line(kind):
    text = render_screen(change_summary(overview={"waiting": "w", "waiting_kind": kind}), [OPEN])
    is_shown = kind is not WaitingKind.ORDINARY
    assert ("Waiting" in text) == (OPEN.finding_id[:12] in text) == is_shown


@pytest.mark.parametrize("findings", [TIMEOUTS, LOSSES])
def test_what_the_run_could_not_tell_never_gives_way(findings):
    doubts = [Doubt(DoubtKind.MISSING_PIECE, "word-0"), Doubt(DoubtKind.MAY_HANG, "word-1")]
    run = NIGHT | store_doubts(doubts)
    run |= {
        "overview": {"waiting": "word-2", "waiting_kind": "unknown"},
        "detectors": run["detectors"] | {"delivery": "word-3", "served_offset": "word-7"},
        "detector_extents": run["detector_extents"]
        | {"delivery": "with_exceptions", "served_offset": "part"},
        "counts": {"by_severity": {}, "by_status": {"not_seen": 777}},
    }
    run["coverage"] = run["coverage"] | {
        "fetch_warnings": ["word-4"],
        "fetch_limits": ["word-5"],
        "remote_partitions": 1,
        "sources": {TEXT: 1},
        "assumed_partitions": 1,
        "assumed_partitions_named": ["word-8"],
        "remote_history": ["word-6"],
    }
    text = render_screen(run, findings)
    assert sorted(re.findall(r"word-(\d)", text)) == list("012345678")
    assert all(word in text for word in ("777", "log files", "Limits", "Not run", "Night"))
    assert DUMP_MAY_BE_CUT in text


def test_neither_a_timeout_of_flink_nor_a_suppressed_one_gives_way():
    flink = make_timeout("sink-0-7")
    text = render_screen(NIGHT | {"overview": {"timeouts": "lost " * 50}}, [*TIMEOUTS, flink])
    assert flink.finding_id[:12] in text
    assert "Timeouts" in text
    assert "Timeouts" in render_screen(NIGHT, [replace(TIMEOUTS[0], status="suppressed")])


def test_a_hang_leads_its_change_of_leader_and_hides_no_loss(capsys):
    hang, loss, *others = (
        make(name, producer_id=producer_id, first_offset=number, leader_change_offset=6)
        for number, (name, producer_id) in enumerate(
            [(HANG, 1), (TRUNCATED, None), (VANISHED, 2), ("marker_audit/missing", 1)]
        )
    )
    others = [replace(row, severity="major") for row in others]
    findings = [*others, loss, hang]
    (problem,) = find_problems(NIGHT, findings)
    assert problem.first == hang
    assert loss.title in render_screen(NIGHT, findings)
    details = render_screen(NIGHT, findings, with_details=True)
    assert all(str(row.advice) in details for row in (hang, loss, others[0]))
    print_details(make_console(), hang, "out", None, None, effects=problem.findings[1:])
    assert loss.finding_id[:12] in capsys.readouterr().out
    hang = replace(hang, ranges=[AffectedRange("orders", 0, 4, 5, Effect.BLOCKED, 2, True)])
    loss = replace(loss, ranges=[AffectedRange("orders", 0, 6, 8, Effect.LOST, 3, True)])
    assert format_records([hang, loss]) == "2 blocked, 3 lost"
    assert format_records([hang, loss, *others]) == "2 blocked, at least 3 lost"


@pytest.mark.parametrize(
    ("name", "columns", "count"),
    [
        (VANISHED, {"leader_change_offset": 6}, 1),
        (VANISHED, {"leader_change_offset": 90}, 2),
        (VANISHED, {"leader_change_offset": 6, "partition": 1}, 2),
        (VANISHED, {}, 2),
        (TRUNCATED, {"leader_change_offset": 6}, 2),
    ],
)
def test_only_the_same_change_in_the_same_partition_is_one_problem(name, columns, count):
    findings = [make(TRUNCATED, leader_change_offset=6), make(name, first_offset=7, **columns)]
    assert len(find_problems(NIGHT, findings)) == count


@pytest.mark.parametrize("sends_offsets", [False, True])
def test_a_timeout_is_headlined_as_a_loss_only_if_the_input_is_not_read_again(sends_offsets):
    slow = Mock(transaction_count=1, timeouts_ms=[60_000])
    hidden = Mock(
        topic="orders",
        partition=0,
        first_offset=3,
        last_offset=9,
        record_count=7,
        is_doubtful=False,
    )
    application = IdentifiedApplication("relay", sends_offsets=sends_offsets)
    title = _describe_timed_out(slow, "1 transaction", [hidden], application).title
    assert "7 records" in title
    assert ("permanently" in title) != sends_offsets


@pytest.mark.parametrize("count", [8, 25])
@pytest.mark.parametrize("topic", ["orders", "t" * 249])
def test_each_failing_partition_is_named_before_routine_lines(count, topic):
    losses = [
        make(TRUNCATED, topic=topic, partition=number, title="long " * 40)
        for number in range(count)
    ]
    shorter = {"shorter": {"named": [f"{topic}-0"], "count": 1}}
    run = NIGHT | {"night": NIGHT["night"] | {"full_reads": shorter, "accepted_gaps": []}}
    text = render_screen(run, [*TIMEOUTS, *losses])
    assert all(row.finding_id[:12] in text for row in losses)
    assert f"{topic[-1]}-{count - 1} " in text
    assert max(map(len, text.splitlines())) <= 80
    assert not {"Night", "Defects"} & set(list_labels(text))


def test_a_shorter_log_without_a_problem_keeps_its_line():
    shorter = {"shorter": {"named": ["orders-1", "other-0"], "count": 2}}
    assert "other-0" in render_screen(
        NIGHT | {"night": NIGHT["night"] | {"full_reads": shorter}}, LOSSES
    )


def test_several_changes_of_leader_get_a_line():
    tied = [replace(row, leader_change_offset=6) for row in LOSSES[:2]]
    assert "Leaders" in list_labels(render_screen(NIGHT, tied))
    assert "Leaders" not in list_labels(render_screen(NIGHT, [tied[0], LOSSES[1]]))


def test_a_row_names_neither_a_marker_nor_a_record_of_the_coordinator():
    lost = AffectedRange("orders", 0, 6, 7, Effect.LOST, 2, True)
    torn = replace(make("marker_audit/torn", first_offset=8), ranges=[lost])
    problems = [Problem([torn], True), Problem([make(VANISHED, first_offset=3874)], True)]
    with patch("pipeline.report.problems.load_ranges", lambda _, findings: findings):
        rows = build_rows(RunTables("out", "r1"), NIGHT, problems)
    assert [row.where for row in rows] == ["orders-0 offsets 6..7", "orders-0"]


def test_a_large_problem_is_not_rated_again_for_each_finding():
    findings = [
        make(VANISHED, first_offset=number, leader_change_offset=6) for number in range(100)
    ]
    with patch.object(Problem, "severity", PropertyMock(return_value="critical")) as severity:
        assert len(find_problems(NIGHT, findings)) == 1
    assert severity.call_count < 10
