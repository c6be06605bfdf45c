"""Time that passed for certain at a coordinator, whose clock may have jumped."""

import numpy as np
import pytest

from pipeline.replay.coordinator_activity import (
    PULSE_MS,
    PULSES,
    compute_known_until_ms,
    compute_settled_ms,
    compute_waited_ms,
    measure_activity,
)

STEADY = tuple(range(0, 100_001, 1_000))


@pytest.mark.parametrize(
    ("times", "since", "expected"),
    [
        (STEADY, 0, 99_000),
        (STEADY, 50_500, 48_500),
        (STEADY, 100_000, 0),
        (STEADY, 200_000, 0),
        ((0, 100_000), 0, 0),
        ((0, 50_000, 100_000), 0, 50_000),
        ((*range(0, 5_001, 1_000), 3_600_000, 3_601_000), 0, 6_000),
        ((0, 3_600_000, 3_601_000), -1_000, 2_000),
    ],
    ids=["steady", "since between two", "since the end", "since later", "one record behind proves nothing",
         "two records", "a jump", "a jump right behind"],
)  # fmt: skip
def test_the_longest_gap_is_not_counted(times: tuple[int, ...], since: int, expected: int) -> None:
    assert compute_waited_ms(measure_activity(np.array(times)), since) == expected


def test_records_behind_the_moment_asked_for_do_not_count() -> None:
    assert compute_waited_ms(measure_activity(np.array(STEADY)), 0, 40_500) == 39_000


def test_repeated_times_change_nothing() -> None:
    assert measure_activity(np.repeat(np.array(STEADY), 3)) == measure_activity(np.array(STEADY))


def test_times_before_a_clock_was_put_back_are_ignored() -> None:
    activity = measure_activity(np.array([*STEADY, *range(-3_600_000, -3_590_000, 1_000)]))
    assert activity.is_put_back
    assert activity.newest_ms == -3_591_000
    assert compute_waited_ms(activity, -3_600_000) == 8_000


@pytest.mark.parametrize(
    ("times", "margin_ms", "expected"),
    [
        (STEADY, 31_000, 98_999),
        ((*STEADY, 500_000), 31_000, 99_999),
        ((), 0, None),
        ((0, 500_000), 31_000, -1),
    ],
    ids=["steady", "a jump at the end", "nothing", "one stretch"],
)  # fmt: skip
def test_a_jump_at_the_end_does_not_extend_a_file(
    times: tuple[int, ...], margin_ms: int, expected: int | None
) -> None:
    assert compute_known_until_ms(np.array(times, np.int64), margin_ms) == expected


def test_a_busy_coordinator_is_kept_short() -> None:
    activity = measure_activity(np.arange(0, 5_000_000, 7))
    assert len(activity.pulse) == PULSES
    assert activity.newest_ms == activity.pulse[-1] == 4_999_995
    assert 990 * PULSE_MS < compute_waited_ms(activity, 0) < PULSES * PULSE_MS


def test_the_settled_time_of_a_steady_log() -> None:
    activity = measure_activity(np.array(STEADY))
    assert compute_settled_ms(activity, 60_000) == 38_999
    assert compute_settled_ms(activity, 99_000) == -1
    assert compute_settled_ms(activity, 100_000) is None


@pytest.mark.parametrize("seed", range(20))
def test_the_newest_settled_time_is_just_old_enough(seed: int) -> None:
    rng = np.random.default_rng(seed)
    activity = measure_activity(np.cumsum(rng.choice([1_000, 1_500, 9_000, 40_000], 12)))
    settled = compute_settled_ms(activity, 20_000)
    assert settled is not None
    assert compute_waited_ms(activity, settled) > 20_000 >= compute_waited_ms(activity, settled + 1)
