"""Clocks that are rounded, drift or jump cause no alarm, and they do not hide a fault."""

import math
import random

import pytest

from tests.detect.small import COMPLETE, PREPARE, TAGS, Small, find_alarms, list_faults, start
from tests.detect.two_clocks import CLOCKS, write_history
from tests.support import builders, harness
from tests.support.builders import ABORT, EMPTY, NOW_MS, ONGOING
from tests.support.counts import choose_count
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]
STRAY = ["marker_audit/unexpected", "write_outside_transaction/after_completion"]


@shared_fixture
def faults_with_wrong_clock(root, clock, latency_ms, version):
    write_history(root, CLOCKS[clock], version=version, latency_ms=latency_ms)
    return list_faults(root)


@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize("latency_ms", [(0.2, 1), (1, 5)], ids=["fast", "slow"])
@pytest.mark.parametrize("clock", CLOCKS)
def test_a_wrong_clock_causes_no_alarm(faults_with_wrong_clock):
    assert faults_with_wrong_clock == []


@shared_fixture
def faults_with_moving_clock(root, clock):
    write_history(root, CLOCKS[clock], stray_at=40)
    return list_faults(root)


@pytest.mark.parametrize("clock", ["half-a-millisecond", "drift", "ntp-step"])
def test_a_stray_marker_is_found_although_clocks_move(faults_with_moving_clock):
    assert sorted(faults_with_moving_clock) == STRAY


@shared_fixture
def faults_of_dense_transactions(root):
    write_history(root, lambda now: 0.5, gap_ms=(1, 60), latency_ms=(0.2, 1), count=400)
    return list_faults(root)


def test_dense_transactions_on_clocks_half_a_millisecond_apart(faults_of_dense_transactions):
    assert faults_of_dense_transactions == []


@shared_fixture
def faults_after_step(root, left, gap_ms, step_ms):
    at_ms = (60 - left) * (sum(gap_ms) / 2 + 40)
    pace = {"gap_ms": gap_ms, "latency_ms": (5, 40), "count": 60}
    write_history(root, lambda now: step_ms if now > at_ms else 0, **pace)
    return list_faults(root)


@pytest.mark.parametrize("step_ms", [-420, 90])
@pytest.mark.parametrize("gap_ms", [(100, 400), (1_000, 1_000), (5_000, 20_000)], ids=str)
@pytest.mark.parametrize("left", [2, 3, 58])
def test_a_step_at_an_end_of_the_log(faults_after_step):
    """The markers before or after the step are too few to show what the clock was."""
    assert faults_after_step == []


@shared_fixture
def faults_of_regular_commits(root, gap_ms, ahead_ms):
    write_history(root, lambda now: ahead_ms, gap_ms=gap_ms, count=60)
    return list_faults(root)


@pytest.mark.parametrize("ahead_ms", [-3_010, 1_015, 3_010])
@pytest.mark.parametrize("gap_ms", [(100, 100), (1_000, 1_000), (2_990, 3_010)], ids=str)
def test_regular_commits_hide_no_clock_that_is_seconds_off(faults_of_regular_commits):
    assert faults_of_regular_commits == []


@shared_fixture
def faults_of_clockwork(root, periods, gap_ms):
    write_history(root, lambda now: periods * gap_ms, gap_ms=(gap_ms, gap_ms), count=60)
    return list_faults(root)


@pytest.mark.parametrize("gap_ms", [61_000, 300_000, 3_600_000])
@pytest.mark.parametrize("periods", [-2, -1, 1, 2])
def test_clockwork_commits_hide_no_clock_that_is_periods_off(faults_of_clockwork):
    """A cron job, and a broker in another time zone."""
    assert faults_of_clockwork == []


@shared_fixture
def faults_with_stray_in_clockwork(root, gap_ms):
    write_history(root, lambda now: 0, gap_ms=(gap_ms, gap_ms), count=60, stray_at=40)
    return list_faults(root)


@pytest.mark.parametrize("gap_ms", [61_000, 300_000, 3_600_000])
def test_a_stray_marker_is_found_among_clockwork_commits(faults_with_stray_in_clockwork):
    assert sorted(faults_with_stray_in_clockwork) == STRAY


@shared_fixture
def faults_among_a_thousand(root, stray_at):
    write_history(root, lambda now: 0, gap_ms=(5_000, 5_000), count=1_000, stray_at=stray_at)
    return list_faults(root)


@pytest.mark.parametrize("stray_at", [300, 500, 710])
def test_a_stray_marker_is_found_among_a_thousand(faults_among_a_thousand):
    """Only a sample of the markers is used to estimate the clock. The stray one may be outside it."""
    assert sorted(faults_among_a_thousand) == STRAY


@shared_fixture
def rows_beyond_tolerance(root):
    write_history(root, CLOCKS["ahead-beyond-tolerance"])
    replayed = harness.read(root)
    return replayed.runs, replayed.expected_markers


def test_clocks_beyond_tolerance_are_reported_as_not_judged(rows_beyond_tolerance):
    """The order finds all markers. They must not look clean, so `marker_audit`/`other_clock` counts them."""
    runs, expected_markers = rows_beyond_tolerance
    assert {run["alignment"] for run in runs} == {"other_clock"}
    assert {marker["status"] for marker in expected_markers} == {"present"}


@shared_fixture
def alarms_after_clock_put_back(root, jump_ms):
    logs = start(1)
    for at in range(0, 90_000, 5_000):
        if at == 30_000:
            logs.transaction(at + jump_ms)
        elif at == 45_000:
            copied = len(logs.states)
        elif at == 60_000:
            logs.write(at, 7)
        else:
            logs.transaction(at)
    return logs.audit(root, states=copied, is_clean=False)


@pytest.mark.parametrize("jump_ms", [0, 3_600_000])
def test_a_clock_that_was_put_back_does_not_make_a_copy_look_newer(alarms_after_clock_put_back):
    """The coordinator was copied before a producer came; for seconds all clocks had been an hour ahead."""
    assert alarms_after_clock_put_back == set()


SYMPTOMS = ("lso_pinned", "slow_transaction")
FAULT_BY_STATE = {
    "ongoing": "hanging_transaction/past_deadline",
    "prepared": "hanging_transaction/prepare_stuck",
    "marked": "coordinator_state/prepare_with_all_markers",
}


@shared_fixture
def alarms_after_wait_or_jump(root, left, jumps):
    logs, passed = start(1, 7, at=-70_000).commit_regularly(-60_000, 0), 180_000
    logs.state(0, builders.ONGOING, 7)
    logs.write(2, 7)
    if left != "ongoing":
        logs.state(10, builders.PREPARE_COMMIT, 7)
    if left == "marked":
        logs.mark(12, 7)
    for at in range(1_000, 6_000 if jumps else passed, 1_000):
        logs.transaction(at + (passed if jumps and at > 3_000 else 0))
    return logs.audit(root, is_clean=False)


@pytest.mark.parametrize("jumps", [False, True], ids=["waited", "jumped"])
@pytest.mark.parametrize("left", FAULT_BY_STATE)
def test_a_clock_that_jumped_is_no_time_that_passed(alarms_after_wait_or_jump, left, jumps):
    """Three minutes of a coordinator that lived, or five seconds and a clock that was put three minutes ahead."""
    reported = {label for label in alarms_after_wait_or_jump if not label.startswith(SYMPTOMS)}
    assert reported == (set() if jumps else {FAULT_BY_STATE[left]})


JUMPS_MS = (800, 5_000, 60_000, 200_000, 3_600_000)
GAPS_MS = ((100, 900), (3_000, 3_000), (2_000, 9_000), (20_000, 40_000))


def make_clock(rng, ahead_ms, copy_times):
    jump_ms = rng.choice([-1, 1]) * rng.choice(JUMPS_MS) if rng.random() < 0.6 else 0
    from_ms = rng.choice(copy_times) - rng.uniform(0, 40_000)
    return lambda now: math.floor(now + ahead_ms + (jump_ms if now > from_ms else 0))


def generate_events(rng, version, until_ms):
    """Yields the time, what is appended, the producer id, the state or outcome, and the producer epoch."""
    gap_ms = rng.choice(GAPS_MS)
    for producer_id in range(1, rng.choice([1, 2, 5]) + 1):
        now, epoch = 7 * producer_id, 0
        yield now, "state", producer_id, EMPTY, epoch
        while now < until_ms:
            now += rng.uniform(*gap_ms)
            outcome = int(rng.random() > 0.15)
            yield now, "state", producer_id, ONGOING, epoch
            yield now + 1, "data", producer_id, None, epoch
            epoch += version == 2
            now += rng.uniform(2, 400)
            yield now, "state", producer_id, PREPARE[outcome], epoch
            now += rng.uniform(0.3, 5)
            yield now, "marker", producer_id, outcome, epoch
            now += rng.uniform(0.3, 5)
            yield now, "state", producer_id, COMPLETE[outcome], epoch


def audit_history(seed, root, *, lacks_marker=False):
    rng, logs = random.Random(seed), Small("id")
    data_ms = rng.uniform(150_000, 400_000)
    states_ms = data_ms + rng.choice([0, rng.uniform(-100_000, 120_000)])
    leader_clock = make_clock(rng, rng.choice([0, 0, 300, -300]), [data_ms, states_ms])
    coordinator_clock = make_clock(rng, 0, [data_ms, states_ms])
    version = rng.choice([0, 2])
    events = sorted(generate_events(rng, version, max(data_ms, states_ms)))
    if lacks_marker:
        # Markers of later decisions certainly follow this one, so the clocks do not matter.
        events.remove(max(event for event in events if event[1] == "marker" and event[0] < 40_000))
    for now, what, producer_id, kind, epoch in events:
        if what == "state" and now <= states_ms:
            logs.state(coordinator_clock(now), kind, producer_id, epoch=epoch, **TAGS[version])
        elif what == "data" and now <= data_ms:
            logs.write(0, producer_id, epoch=epoch)
        elif what == "marker" and now <= data_ms:
            logs.mark(leader_clock(now), producer_id, kind, epoch=epoch)
    logs.write_to(root, is_clean=False)
    return find_alarms(root, transaction_state_partitions=1)


@shared_fixture
def alarms_of_jumping_clocks(root, seed):
    return audit_history(seed, root)


@pytest.mark.parametrize("seed", [*range(choose_count(usual=6, large=36)), 56, 503])
def test_a_clock_that_jumps_before_the_copy_causes_no_alarm(alarms_of_jumping_clocks):
    assert alarms_of_jumping_clocks == set()


@shared_fixture
def alarms_without_marker(root, seed):
    return audit_history(seed, root, lacks_marker=True)


@pytest.mark.parametrize("seed", [0, 1, 4, 7, 9])
def test_a_missing_marker_is_found_by_order(alarms_without_marker):
    assert "marker_audit/missing" in alarms_without_marker


@shared_fixture
def alarms_of_late_marker(root, is_clean, is_overtaken):
    logs = start(1, 2, 9).commit_regularly(0, 60_000)
    logs.transaction(60_000, has_marker=False)
    if is_overtaken:
        logs.transaction(63_000, 2)
    logs.mark(65_020)
    for at in range(70_000, 130_000, 5_000):
        logs.decide(at, 9)
    return logs.audit(root, is_clean=is_clean)


@pytest.mark.parametrize(
    ("is_clean", "is_overtaken", "wanted"),
    [
        (True, False, {"marker_audit/early_completion"}),
        (False, True, {"marker_audit/early_completion"}),
        (False, False, set()),
    ],
    ids=["brokers stopped", "order tells", "only clocks tell"],
)
def test_a_marker_after_complete(alarms_of_late_marker, wanted):
    """The last marker of a partition is five seconds late. A jump of the leader's clock would look the same."""
    assert alarms_of_late_marker == wanted


@shared_fixture
def faults_of_manual_abort(root, has_other_markers, started_ms):
    logs = start(1, 2)
    if has_other_markers:
        logs.commit_regularly(0, 20_000, 2)
    for at in range(20_000, 120_000, 5_000):
        logs.decide(at)
    logs.write(41_000)
    logs.mark(45_000, kind=ABORT)
    if has_other_markers:
        logs.commit_regularly(50_000, 70_000, 2)
    logs.write_to(root, is_clean=False)
    return list_faults(root, copy_started_ms=started_ms)


@pytest.mark.parametrize("started_ms", [NOW_MS + 121_000, None])
@pytest.mark.parametrize("has_other_markers", [True, False])
def test_clocks_alone_show_a_manual_abort(faults_of_manual_abort, has_other_markers, started_ms):
    """To show that its data was outside any transaction takes other markers, which show that the clocks agree."""
    expected = {"manual_abort/manual_abort"}
    if has_other_markers:
        expected.add("write_outside_transaction/partition_not_added")
    assert set(faults_of_manual_abort) == expected
