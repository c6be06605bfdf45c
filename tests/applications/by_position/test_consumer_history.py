"""The history of plain consumers: what is found, what is not, and how it is told."""

import pytest

from pipeline.answers.answer import Aside, Fact, SubjectAnswer, Word
from pipeline.answers.first_word import settle_first_word
from pipeline.answers.paste.events import read_paste
from pipeline.answers.texts.resets import LoggedReset, Order, find_logged_resets
from pipeline.applications.by_position.consumer_history import DETECTOR
from pipeline.gold.findings import run_detector
from tests.applications.by_position.plain_consumers import CASES, write_consumers
from tests.support import harness
from tests.support.shared_fixtures import shared_fixture

VARIANTS = {
    "classic": {},
    "consumer": {"is_classic": False},
    "classic-compacted": {"cleaned_until": 50},
    "consumer-compacted": {"is_classic": False, "cleaned_until": 10_000},
}


@shared_fixture
def findings(root, variant):
    return list(run_detector(DETECTOR, harness.read(write_consumers(root, **VARIANTS[variant]))))


@pytest.mark.parametrize("variant", ["classic", pytest.param("consumer", marks=pytest.mark.slow)])
def test_each_history_gets_its_finding(findings):
    assert {
        name: [(row.label, row.severity) for row in findings if row.group_id == name]
        for name in CASES
    } == {name: wanted for name, (_, wanted) in CASES.items()}


@pytest.mark.slow
@pytest.mark.parametrize("variant", ["classic-compacted", "consumer-compacted"])
def test_compaction_adds_no_alarm(findings, variant):
    alarms = [row for row in findings if row.severity != "info"]
    for alarm in alarms:
        assert (alarm.label, alarm.severity) in CASES[alarm.group_id][1]
    if variant == "classic-compacted":
        assert "stuck" in [alarm.group_id for alarm in alarms]


@pytest.mark.slow
@pytest.mark.parametrize("variant", ["classic"])
def test_findings_name_their_records(findings):
    assert {
        row.group_id: [(*item[1:5], item.is_exact) for item in row.ranges]
        for row in findings
        if row.ranges
    } == {
        "reset_to_latest": [(0, 10, 99, "lost", False)],
        "reset_to_earliest": [(0, 10, 39, "lost", False)],
        "reset_at_the_end_of_the_log": [(0, 10, 14, "lost", False)],
        "reset_to_read_again": [(0, 0, 9, "repeated", False)],
        "moved_by_a_tool": [(0, 10, 29, "lost", False)],
        "filled_during_a_restart": [(1, 0, 6, "lost", False)],
        "stuck": [(1, 10, 16, "blocked", True)],
        "stuck_everywhere": [(0, 35, 41, "blocked", True)],
        "stuck_after_a_quiet_time": [(0, 45, 51, "blocked", True)],
        "back_after_expiry": [(0, 10, 44, "lost", False), (0, 0, 9, "repeated", False)],
        "back_before_new_records": [(0, 0, 9, "repeated", False)],
        "deleted_to_read_again": [(0, 0, 9, "repeated", False)],
        "partition_filled_before_it_was_assigned": [(1, 0, 11, "lost", False)],
        "loop": [(0, 10, 16, "repeated", False)],
        "past_loop": [(0, 10, 16, "repeated", False)],
        "loop_in_one_partition": [(0, 10, 16, "repeated", False)],
        "reads_aborted": [(0, 10, 13, "aborted", True), (0, 15, 16, "aborted", False)],
    }


_LOST = "[groupId=g] Fetch position FetchPosition{offset=7, epoch=0} is out of range for partition a-b-1"
_CONTINUED = (
    "[groupId=g] Resetting offset for partition a-b-1 to position FetchPosition{offset=30, x}"
)
_RESET = "a [1]: offset reset (at offset 7 (leader epoch 2), broker 1) to {}: Broker: Offset out of range"
_PYTHON = "TopicPartition(topic='a-b', partition=1)"


@pytest.mark.parametrize(
    ("text", "wanted"),
    [
        (
            f"{_LOST}, resetting offset\n{_CONTINUED}",
            [("g", "a-b", 1, 7, 30, False, Order.AS_PASTED)],
        ),
        (
            f"{_LOST}, resetting offset\n{_CONTINUED.replace('=g', '=h')}",
            [("g", "a-b", 1, 7, None)],
        ),
        (f"{_LOST}, raising error to the application", []),
        (_CONTINUED, []),
        (_RESET.format("offset INVALID (leader epoch -1)"), []),
        (_RESET.format("offset BEGINNING (leader epoch -1)"), [(None, "a", 1, 7, None, True)]),
        (_RESET.format("cached BEGINNING offset offset 30"), [(None, "a", 1, 7, 30)]),
        (f"Fetch offset 7 is out of range for topic-partition {_PYTHON}", [(None, "a-b", 1, 7)]),
        (
            f"Fetch offset 7 is out of range for topic-partition {_PYTHON}\n"
            f"Resetting offset for partition {_PYTHON} to offset 30.",
            [(None, "a-b", 1, 7, 30, False, Order.AS_PASTED)],
        ),
        (
            "[thrd:main]: a-b [1]: offset reset (at offset 7, broker 1) to END: Broker: Offset out of range",
            [(None, "a-b", 1, 7, None)],
        ),
    ],
)
def test_a_log_shows_a_reset(text, wanted):
    assert find_logged_resets(read_paste(text)) == [LoggedReset(*fields) for fields in wanted]


def test_clear_is_withdrawn_beside_a_warning():
    answer = SubjectAnswer([Fact(Word.CLEAR, ""), Fact(Aside.WARNING, "")])
    settle_first_word([answer])
    assert answer.facts[0].label == "UNBLOCKED"
