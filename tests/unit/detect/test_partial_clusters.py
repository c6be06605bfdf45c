"""Copies that hold only some brokers, or brokers of different moments. What they lack is no fault."""

import pytest

from schemas.codes import TWO_PHASE_TIMEOUT_MS
from tests import builders
from tests.unit.detect.small import HERE, HOUR_MS, OTHER, TOPIC, find_alarms, list_findings, start

ORPHAN = {"hanging_transaction/orphan_producer", "lso_pinned/pinned"}
HANGING, MISSING = "hanging_transaction/not_in_transaction", "marker_audit/missing"


@pytest.mark.parametrize(
    ("partitions", "until_ms", "timeout_ms", "expected"),
    [
        ((0, 1), 200_000, 60_000, ("orphan_producer", "critical")),
        ((0, 3), 200_000, 60_000, ("owner_not_copied", "info")),
        # After 25 minutes it is late, unless a coordinator granted a longer timeout to another producer.
        ((1,), 1_500_000, 60_000, ("owner_not_copied", "major")),
        ((1,), 1_500_000, HOUR_MS, ("owner_not_copied", "info")),
        ((1,), 1_500_000, TWO_PHASE_TIMEOUT_MS, ("owner_not_copied", "info")),
    ],
)
def test_an_owner_may_be_on_another_broker(partitions, until_ms, timeout_ms, expected, tmp_path):
    """Missing partitions of any topic show that the cluster has more brokers."""
    logs = start(1, timeout_ms=timeout_ms).commit_regularly(0, 55_000)
    logs.write(50_100, OTHER)
    log = logs.commit_regularly(55_000, until_ms).write_one_broker(tmp_path)
    for partition in partitions:
        log.segment("payments", partition, [builders.batch()])
    log.finish()
    assert list_findings(tmp_path, "hanging_transaction", "class", "severity") == [expected]


@pytest.mark.parametrize("has_commits", [False, True])
def test_commits_of_an_unknown_producer_show_a_coordinator_elsewhere(has_commits, tmp_path):
    logs = start(1)
    for at in range(0, 200_000, 5_000):
        logs.transaction(at)
        if has_commits:
            logs.write(at + 1_000, OTHER)
            logs.mark(at + 1_020, OTHER)
    logs.write(200_000, 8)
    logs.write_one_broker(tmp_path).finish()
    assert find_alarms(tmp_path) == (set() if has_commits else ORPHAN)


@pytest.mark.parametrize("fault", [MISSING, HANGING])
def test_a_stopped_follower_may_lag_in_one_partition(fault, tmp_path):
    """A follower fetches each partition at its own pace. A high watermark below a log end shows that it followed."""
    logs = start(1).commit_regularly(0, 60_000)
    if fault == HANGING:
        logs.write(60_000)
    else:
        logs.data.pop()
    assert logs.audit(tmp_path / "followers", unacknowledged=1) == set()
    assert fault in logs.audit(tmp_path / "stopped last")


@pytest.mark.parametrize("is_listed", [False, True])
def test_a_partition_that_no_checkpoint_lists_is_from_an_earlier_copy(is_listed, tmp_path):
    logs = start(1).commit_regularly(0, 60_000)
    del logs.data[-5:]
    log = logs.write_one_broker(tmp_path)
    log.segment("payments", 0, [builders.batch()])
    if not is_listed:
        del log.log_ends[TOPIC, 0]
    log.finish()
    assert find_alarms(tmp_path) == (
        {MISSING, HANGING, "lso_pinned/pinned"} if is_listed else set()
    )


@pytest.fixture
def ten_minutes():
    """A second producer joins after three minutes."""
    logs = start(1).commit_regularly(0, 180_000)
    logs.state(179_990, builders.EMPTY, OTHER)
    for at in range(180_000, 600_000, 5_000):
        logs.transaction(at)
        logs.transaction(at + 500, OTHER)
    return logs


@pytest.mark.parametrize("two_minutes", [{"data": 48}, {"states": 73}], ids=str)
def test_a_broker_that_stopped_minutes_earlier_causes_no_alarm(two_minutes, ten_minutes, tmp_path):
    ten_minutes.write(600_000, OTHER)
    assert ten_minutes.audit(tmp_path, **two_minutes) == set()


def test_brokers_that_stopped_together_prove_a_missing_owner(ten_minutes, tmp_path):
    ten_minutes.write(600_000, 3)
    assert ten_minutes.audit(tmp_path) == ORPHAN


def test_brokers_that_stopped_together_prove_a_missing_marker(ten_minutes, tmp_path):
    ten_minutes.decide(600_000, OTHER, HERE)
    ten_minutes.transaction(605_000)
    assert MISSING in ten_minutes.audit(tmp_path)
