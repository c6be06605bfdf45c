"""Many doubts with one cause, beside other doubts and a problem."""

from dataclasses import replace

import pytest

from pipeline.bronze.coverage.doubts import (
    Doubt,
    DoubtKind,
    make_doubt,
    make_hang_doubt,
    store_doubts,
)
from pipeline.report.doubt_text import summarise_doubts
from tests.report.test_terminal import FAILED, HANGING, PINNED, render_screen

TOPICS = [f"topic{number:03}" for number in range(300)]
CLOCKS = [
    Doubt(
        DoubtKind.CLOCKS_DIFFER,
        f"7 markers of {topic}. Set clock_skew_ms",
        frozenset({(topic, 0), (topic, 1)}),
        marker_count=7,
    )
    for topic in TOPICS
]


def render(doubts, **options):
    return render_screen(FAILED | store_doubts(doubts), [HANGING], **options)


def test_one_cause_is_one_paragraph_that_counts_topics_and_markers():
    text = render(CLOCKS)
    assert text.count("clock_skew_ms") == text.count("Unchecked") == 1
    assert {"299", f"{299 * 7:,}"} <= set(text.split())


def test_details_keep_each_topic():
    text = render(CLOCKS[:20], with_details=True)
    assert all(topic in text for topic in TOPICS[:20])


def test_the_files_of_other_tools_are_one_paragraph():
    files = [Doubt(DoubtKind.TOOL_TABLE, f"file{number} is a table") for number in range(8)]
    text = render(files)
    assert text.count("Unchecked") == 1
    assert {"file0", "7"} <= set(text.split())
    assert "file7" in render(files, with_details=True)


def test_the_next_step_shows_the_transaction_that_may_hang():
    ordinary, doubted = (
        replace(PINNED, severity="info", topic=topic, partition=0, finding_id=digits * 32)
        for topic, digits in (("credits", "11"), ("orders", "22"))
    )
    doubts = store_doubts([make_hang_doubt([("orders", 0, 102)], " (why)")])
    text = render_screen(FAILED | doubts | {"verdict": "unknown"}, [ordinary, doubted])
    assert "show 222222222222" in text


def test_no_kind_of_doubt_hides_another():
    files = [Doubt(DoubtKind.UNREAD_FILE, f"file{number}") for number in range(9)]
    text = render([*CLOCKS, *files, Doubt(DoubtKind.MISSING_BROKER, "broker 77")])
    assert {"file0", "file1", "77"} <= set(text.split())


def test_problems_stand_above_doubts():
    text = render([Doubt(DoubtKind.MAY_HANG, "other-0@5"), *CLOCKS])
    assert text.index("PROBLEM") < text.index("May hang") < text.index("Unchecked")


@pytest.mark.parametrize(
    ("partitions", "numbers"),
    [([0], []), ([0, 0], ["1"]), ([0, 1, 1, 2], ["2"])],
    ids=["one doubt", "two in one partition", "several partitions"],
)
def test_the_other_partitions_are_counted_once(partitions, numbers):
    doubts = [
        make_doubt(DoubtKind.DAMAGE, f"case{case}", "orders", partition)
        for case, partition in enumerate(partitions)
    ]
    (text,) = summarise_doubts([*doubts, doubts[0]])
    assert text.startswith("case0")
    assert [word for word in text.split() if word.isdigit()] == numbers
    assert all(f"orders-{partition}" in text for partition in partitions if partition)
