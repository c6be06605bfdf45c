"""What slow commits show about two clocks. `tell` makes the histories."""

import random

import pytest

from pipeline.replay.markers.intervals import NONE
from tests.replay.test_late_markers import judge_stopped, list_alignments, tell
from tests.replay.test_surplus_aborts import write
from tests.support.counts import choose_count

SLOW_MS = 150_000


def slow_down(txns, expected, place, before_ms, after_ms):
    """Lets one transaction wait before and after its marker. All that follows happens so much later."""
    txns[place]["marker_ms"] += before_ms
    expected[place]["complete_ms"] += before_ms + after_ms
    for txn, decision in zip(txns[place + 1 :], expected[place + 1 :], strict=True):
        txn["marker_ms"] += before_ms + after_ms
        for name in ("added_ms", "prepare_ms", "complete_ms"):
            decision[name] += before_ms + after_ms


@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize(
    ("waits_ms", "do_agree"),
    [
        pytest.param([(0, 0)], True, id="a fast commit"),
        pytest.param([(1_500, 1_500)], True, id="a commit of a few seconds"),
        pytest.param([(2_500, 0)], False, id="the leader may be ahead"),
        pytest.param([(0, 2_500)], False, id="the leader may be behind"),
        pytest.param([(0, SLOW_MS)] * 4, False, id="many commits leave the same side open"),
        pytest.param([(0, SLOW_MS), (SLOW_MS, 0)], True, id="each commit closes one side"),
        pytest.param([(SLOW_MS, SLOW_MS), (0, 0)], True, id="a fast commit beside a slow one"),
    ],
)
def test_clocks_agree_only_if_the_whole_range_is_small(waits_ms, do_agree, version):
    logs = tell("C" * len(waits_ms), version=version)
    for place, waits in enumerate(waits_ms):
        slow_down(*logs, place, *waits)
    assert judge_stopped(*logs).partition.clocks.do_agree(0, 0, 0) == do_agree


@pytest.mark.parametrize(
    ("ahead_ms", "waits_ms"),
    [(120_000, (0, SLOW_MS)), (-120_000, (SLOW_MS, 0)), (1_500, (0, 700))],
)
def test_a_slow_commit_hides_no_difference_that_other_markers_show(ahead_ms, waits_ms):
    logs = tell("CCCC", ahead_ms=ahead_ms, version=2)
    slow_down(*logs, 1, *waits_ms)
    measured_ms = judge_stopped(*logs).txn_columns["clock_ahead_ms"]
    shown_ms = measured_ms[measured_ms != NONE].tolist()
    assert len(shown_ms) == 3
    assert all(abs(ms - ahead_ms) < 10 for ms in shown_ms)


def test_markers_that_fit_only_slow_commits_show_no_missing_marker():
    """The leader is two minutes ahead. So the marker of the fifth commit falls into the sixth, beside its own."""
    logs = tell("C" * 6, ahead_ms=120_000)
    for place in (0, 1, 2, 3, 5):
        slow_down(*logs, place, 0, SLOW_MS)
    assert "missing" not in judge_stopped(*logs).expected_columns["status"]


@pytest.mark.parametrize("wait_ms", [0, SLOW_MS])
def test_a_slow_commit_does_not_explain_the_markers_of_other_transactions(wait_ms):
    """The leader is 17 periods ahead. So the first markers fall into the slow commit, and later ones fit by chance."""
    pauses_ms = [*[7_000] * 15, 170_000 - wait_ms, *[7_000] * 45]
    txns, expected = write("C" * len(pauses_ms), iter(pauses_ms).__next__, ahead_ms=17 * 7_000)
    slow_down(txns, expected, 14, 0, wait_ms)
    judged = judge_stopped(txns[:-17], expected)
    assert set(list_alignments(judged)) == {"other_clock"}
    assert not judged.partition.clocks.do_agree(0, 0, 0)


def test_slow_commits_hide_no_lost_marker_if_all_other_markers_fit():
    txns, expected = tell("C" * 6)
    for place in range(6):
        slow_down(txns, expected, place, 0, SLOW_MS)
    del txns[2]
    assert list(judge_stopped(txns, expected).expected_columns["status"]).index("missing") == 2


def test_slow_commits_and_a_wrong_clock_prove_nothing():
    for seed in range(choose_count(usual=150, large=20_000, variable="AUDIT_CUTS")):
        rng = random.Random(seed)
        story = "".join(rng.choices("CA", [5, 1], k=rng.choice([1, 2, 3, 5, 12, 40])))
        ahead_ms = rng.choice([-1, 1]) * rng.choice([3_000, 20_000, 120_000])
        logs = tell(story, ahead_ms=ahead_ms, version=rng.choice([0, 2]))
        for place in rng.choices(range(len(story)), k=rng.choice([1, 2, 4, len(story)])):
            waits_ms = (rng.choice([0, rng.randrange(2 * SLOW_MS)]) for _ in range(2))
            slow_down(*logs, place, *waits_ms)
        judged = judge_stopped(*logs)
        assert "missing" not in judged.expected_columns["status"], seed
        assert set(list_alignments(judged)) <= {"aligned", "other_clock", "ambiguous"}, seed
        tolerated_ms = judged.partition.tolerances.clock_skew_ms + 1_000
        assert abs(ahead_ms) <= tolerated_ms or not judged.partition.clocks.do_agree(0, 0, 0), seed
