"""Markers that come again late, and markers of two brokers whose clocks differ. `write` explains the stories."""

from itertools import cycle

import pytest

from pipeline.replay.log_coverage import (
    ALWAYS,
    NEVER,
    CoordinatorCoverage,
    Coverage,
    PartitionCoverage,
    Tolerances,
)
from pipeline.silver.producers.partition_rows import judge
from tests.replay.test_linear_time import KEY
from tests.replay.test_surplus_aborts import read_rows, write


def tell(story, **options):
    return write(
        story, cycle([5_000, 7_300, 6_100, 9_700, 8_200, 11_900, 4_300]).__next__, **options
    )


def judge_stopped(txns, expected, skew_ms=1_000, history_start=0, has_one_clock=False):
    log = CoordinatorCoverage(ALWAYS, NEVER, {}, True, ALWAYS)
    partition = PartitionCoverage(history_start, ALWAYS, True, has_one_clock=has_one_clock)
    tolerances = Tolerances(clock_skew_ms=skew_ms)
    coverage = Coverage({KEY: partition}, {(0, 0): log}, {0: log}, tolerances)
    return judge(KEY, *map(read_rows, (txns, expected)), coverage)


def list_alignments(judged):
    return list(judged.txn_columns["alignment"])


def add_marker(txns, after, like, **changes):
    """Adds a copy of the marker `like` that ends no records, two seconds after the marker `after`."""
    late = txns[like] | {"first_offset": None, "marker_ms": txns[after]["marker_ms"] + 2_000}
    txns.insert(after + 1, late | changes)
    for number, txn in enumerate(txns):
        txn["marker_offset"] = 2 * number + 1
        txn["first_offset"] = None if txn["first_offset"] is None else 2 * number


@pytest.mark.parametrize(
    ("story", "like", "changes", "history_start", "alignment"),
    [
        pytest.param("CCCCC", 2, {}, 0, "resent", id="directly after its original"),
        pytest.param("CAACC", 0, {}, 0, "resent", id="after other transactions"),
        pytest.param("ACCCC", 0, {}, 0, "resent", id="an ABORT"),
        pytest.param("CCCAC", 2, {"first_offset": 0}, 0, "torn", id="it ends records"),
        pytest.param("AAAAA", 2, {"marker_type": 1}, 0, "unexpected", id="no equal COMMIT"),
        pytest.param("CCCCC", 2, {"marker_type": 0}, 0, "manual_abort", id="no equal ABORT"),
        pytest.param("CCCCC", 2, {}, 6, "context", id="its records may be removed"),
        pytest.param(
            "AAAAA", 2, {"marker_type": 1}, 1, "context", id="its original may be removed"
        ),
    ],
)
def test_a_late_marker_is_judged_by_its_effect(story, like, changes, history_start, alignment):
    txns, expected = tell(story)
    add_marker(txns, 2, like, **changes)
    assert (
        list_alignments(judge_stopped(txns, expected, history_start=history_start))[3] == alignment
    )


def test_many_repeats_say_nothing_about_the_clocks():
    txns, expected = tell("C" * 6)
    for place in reversed(range(6)):
        add_marker(txns, place, place)
    assert list_alignments(judge_stopped(txns, expected)) == ["aligned", "resent"] * 6


@pytest.mark.parametrize("skew_ms", [1_000, 1_200_000])
@pytest.mark.parametrize("after", [1, 3, 5])
def test_a_repeat_hides_no_lost_marker(after, skew_ms):
    txns, expected = tell("C" * 8)
    del txns[2]
    add_marker(txns, after, after)
    statuses = judge_stopped(txns, expected, skew_ms).expected_columns["status"]
    assert list(statuses) == ["present"] * 2 + ["missing"] + ["present"] * 5


@pytest.mark.parametrize("ahead_ms", [-200_000, 200_000])
@pytest.mark.parametrize("story", ["CCC", "CCACCCAC"])
def test_a_wrong_clock_is_measured_and_proves_nothing(story, ahead_ms):
    judged = judge_stopped(*tell(story, ahead_ms=ahead_ms))
    assert set(list_alignments(judged)) == {"other_clock"}
    assert "missing" not in judged.expected_columns["status"]
    assert all(abs(ms - ahead_ms) < 10 for ms in judged.txn_columns["clock_ahead_ms"].tolist())


@pytest.mark.parametrize(
    ("story", "alignment"),
    [
        pytest.param("A", "aligned", id="nothing shows the clock, and the order fits"),
        pytest.param("CA", "manual_abort", id="one earlier marker"),
        pytest.param("CCCA", "manual_abort", id="three earlier markers"),
        pytest.param("CC", "other_clock", id="no operator writes a COMMIT"),
    ],
)
def test_an_abort_that_replaces_a_lost_one_shows_no_wrong_clock(story, alignment):
    txns, expected = tell(story)
    txns[-1]["marker_ms"] += 1_200_000
    assert list_alignments(judge_stopped(txns, expected))[-1] == alignment


@pytest.mark.parametrize("story", ["CA", "CCCCCCA"])
@pytest.mark.parametrize(("has_one_clock", "reason"), [(False, "only_by_time"), (True, None)])
def test_a_clock_that_jumps_before_an_abort_proves_no_operator(story, has_one_clock, reason):
    txns, expected = tell(story)
    txns[-1]["marker_ms"] += 1_200_000
    columns = judge_stopped(txns, expected, has_one_clock=has_one_clock).txn_columns
    assert (columns["alignment"][-1], columns["reason_code"][-1]) == ("manual_abort", reason)


def test_a_single_broker_has_no_other_clock():
    txns, expected = tell("A", ahead_ms=200_000)
    assert list_alignments(judge_stopped(txns, expected, has_one_clock=True)) == ["manual_abort"]


@pytest.mark.parametrize("ahead_ms", [-200_000, 200_000])
@pytest.mark.parametrize("story", ["C", "A", "CCACCCAC"])
def test_epochs_need_no_clock(story, ahead_ms):
    judged = judge_stopped(*tell(story, ahead_ms=ahead_ms, version=2))
    assert set(list_alignments(judged)) == {"aligned"}
    assert abs(judged.txn_columns["clock_ahead_ms"][0] - ahead_ms) < 10
