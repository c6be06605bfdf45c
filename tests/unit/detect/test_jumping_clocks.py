"""Clocks that are set right before a running broker's file is copied, and faults beside them."""

import math
import random

import pytest

from tests.builders import ABORT, EMPTY, NOW_MS, ONGOING
from tests.unit.detect.small import COMPLETE, PREPARE, TAGS, Small, find_alarms, list_faults, start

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


@pytest.mark.parametrize("seed", [*range(36), 56])
def test_a_clock_that_jumps_before_the_copy_causes_no_alarm(seed, tmp_path):
    assert audit_history(seed, tmp_path) == set()


@pytest.mark.parametrize("seed", [0, 1, 4, 7, 9])
def test_a_missing_marker_is_found_by_order(seed, tmp_path):
    assert "marker_audit/missing" in audit_history(seed, tmp_path, lacks_marker=True)


@pytest.mark.parametrize(
    ("is_clean", "is_overtaken", "wanted"),
    [
        (True, False, {"marker_audit/early_completion"}),
        (False, True, {"marker_audit/early_completion"}),
        (False, False, set()),
    ],
    ids=["brokers stopped", "order tells", "only clocks tell"],
)
def test_a_marker_after_complete(is_clean, is_overtaken, wanted, tmp_path):
    """The last marker of a partition is five seconds late. A jump of the leader's clock would look the same."""
    logs = start(1, 2, 9).commit_regularly(0, 60_000)
    logs.transaction(60_000, has_marker=False)
    if is_overtaken:
        logs.transaction(63_000, 2)
    logs.mark(65_020)
    for at in range(70_000, 130_000, 5_000):
        logs.decide(at, 9)
    assert logs.audit(tmp_path, is_clean=is_clean) == wanted


@pytest.mark.parametrize("started_ms", [NOW_MS + 121_000, None])
@pytest.mark.parametrize("has_other_markers", [True, False])
def test_clocks_alone_show_a_manual_abort(has_other_markers, started_ms, tmp_path):
    """To show that its data was outside any transaction takes other markers, or a copy that began long after."""
    logs = start(1, 2)
    if has_other_markers:
        logs.commit_regularly(0, 20_000, 2)
    for at in range(20_000, 120_000, 5_000):
        logs.decide(at)
    logs.write(41_000)
    logs.mark(45_000, kind=ABORT)
    if has_other_markers:
        logs.commit_regularly(50_000, 70_000, 2)
    logs.write_to(tmp_path, is_clean=False)
    expected = {"manual_abort/manual_abort"}
    if has_other_markers or started_ms:
        expected.add("write_outside_transaction/partition_not_added")
    assert set(list_faults(tmp_path, copy_started_ms=started_ms)) == expected
