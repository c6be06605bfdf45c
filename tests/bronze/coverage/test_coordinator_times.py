"""The few times that Spark selects give the same activity as all records of a leader epoch."""

import numpy as np
import pytest

from pipeline.bronze.coverage.coordinator_times import read_coordinator_times
from pipeline.replay.coordinator_activity import measure_activity
from schemas import bronze
from tests.support import harness
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]

STEPS_MS = {-400_000: 0.001, -5: 0.099, 0: 0.1, 300: 0.3, 2_000: 0.3, 40_000: 0.2}


@shared_fixture
def selected_times(seed, count):
    steps = np.random.default_rng(seed).choice(list(STEPS_MS), count, p=list(STEPS_MS.values()))
    times = np.cumsum(steps) - 50_000
    records = [
        {"replica_id": 1, "base_offset": offset, "partition_leader_epoch": 3}
        | {"max_timestamp_ms": time_ms, "txn_timeout_ms": 7}
        for offset, time_ms in enumerate(times.tolist())
    ]
    without_time = records[0] | {"base_offset": count, "max_timestamp_ms": None}
    follower = records[0] | {"replica_id": 2, "txn_timeout_ms": 9}
    tables = harness.Tables()
    tables.put_rows(bronze.TXN_STATE, [without_time, follower, *records[::-1]])
    return times, read_coordinator_times(tables.select, {1: count // 2, 2: None})


@pytest.mark.parametrize("count", [1, 2, 300, 4_000])
@pytest.mark.parametrize("seed", range(3))
def test_the_selected_times_stand_for_the_whole_log(selected_times, count):
    times, (activities, first_ms, longest_ms) = selected_times
    assert activities == {1: {3: measure_activity(times)}}
    assert (first_ms, longest_ms) == ({1: times[count // 2], 2: None}, 9)
