"""Copies that hold only some brokers, or brokers of different moments. What they lack is no fault."""

import pytest

from schemas.codes import TWO_PHASE_TIMEOUT_MS
from tests.detect.small import HERE, HOUR_MS, OTHER, TOPIC, find_alarms, list_findings, start
from tests.support import builders
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.spark, pytest.mark.slow]

ORPHAN = {"hanging_transaction/orphan_producer", "lso_pinned/pinned"}
HANGING, MISSING = "hanging_transaction/not_in_transaction", "marker_audit/missing"


@shared_fixture
def hangs_in_partial_cluster(root, partitions, until_ms, timeout_ms):
    logs = start(1, timeout_ms=timeout_ms).commit_regularly(0, 55_000)
    logs.write(50_100, OTHER)
    log = logs.commit_regularly(55_000, until_ms).write_one_broker(root)
    for partition in partitions:
        log.segment("payments", partition, [builders.batch()])
    log.finish()
    return list_findings(root, "hanging_transaction", "class", "severity")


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
def test_an_owner_may_be_on_another_broker(hangs_in_partial_cluster, expected):
    """Missing partitions of any topic show that the cluster has more brokers."""
    assert hangs_in_partial_cluster == [expected]


@shared_fixture
def alarms_of_unknown_producer(root, has_commits):
    logs = start(1)
    for at in range(0, 200_000, 5_000):
        logs.transaction(at)
        if has_commits:
            logs.write(at + 1_000, OTHER)
            logs.mark(at + 1_020, OTHER)
    logs.write(200_000, 8)
    logs.write_one_broker(root).finish()
    return find_alarms(root)


@pytest.mark.parametrize("has_commits", [False, True])
def test_commits_of_an_unknown_producer_show_a_coordinator_elsewhere(
    alarms_of_unknown_producer, has_commits
):
    assert alarms_of_unknown_producer == (set() if has_commits else ORPHAN)


@shared_fixture
def alarms_of_lagging_log(root, fault):
    logs = start(1).commit_regularly(0, 60_000)
    if fault == HANGING:
        logs.write(60_000)
    else:
        logs.data.pop()
    logs.write_to(root / "followers", unacknowledged=1)
    logs.write_to(root / "stopped last")
    return map_together(find_alarms, (root / "followers", root / "stopped last"))


@pytest.mark.parametrize("fault", [MISSING, HANGING])
def test_a_stopped_follower_may_lag_in_one_partition(alarms_of_lagging_log, fault):
    """A follower fetches each partition at its own pace. A high watermark below a log end shows that it followed."""
    followers, stopped_last = alarms_of_lagging_log
    assert followers == set()
    assert fault in stopped_last


@shared_fixture
def alarms_of_older_partition(root, is_listed):
    logs = start(1).commit_regularly(0, 60_000)
    del logs.data[-5:]
    log = logs.write_one_broker(root)
    log.segment("payments", 0, [builders.batch()])
    if not is_listed:
        del log.log_ends[TOPIC, 0]
    log.finish()
    return find_alarms(root)


@pytest.mark.parametrize("is_listed", [False, True])
def test_a_partition_that_no_checkpoint_lists_is_from_an_earlier_copy(
    alarms_of_older_partition, is_listed
):
    assert alarms_of_older_partition == (
        {MISSING, HANGING, "lso_pinned/pinned"} if is_listed else set()
    )


def make_ten_minutes():
    """A second producer joins after three minutes."""
    logs = start(1).commit_regularly(0, 180_000)
    logs.state(179_990, builders.EMPTY, OTHER)
    for at in range(180_000, 600_000, 5_000):
        logs.transaction(at)
        logs.transaction(at + 500, OTHER)
    return logs


@shared_fixture
def alarms_of_earlier_stop(root, two_minutes):
    logs = make_ten_minutes()
    logs.write(600_000, OTHER)
    return logs.audit(root, **two_minutes)


@pytest.mark.parametrize("two_minutes", [{"data": 48}, {"states": 73}], ids=str)
def test_a_broker_that_stopped_minutes_earlier_causes_no_alarm(alarms_of_earlier_stop):
    assert alarms_of_earlier_stop == set()


@shared_fixture
def alarms_without_owner(root):
    logs = make_ten_minutes()
    logs.write(600_000, 3)
    return logs.audit(root)


def test_brokers_that_stopped_together_prove_a_missing_owner(alarms_without_owner):
    assert alarms_without_owner == ORPHAN


@shared_fixture
def alarms_without_marker(root):
    logs = make_ten_minutes()
    logs.decide(600_000, OTHER, HERE)
    logs.transaction(605_000)
    return logs.audit(root)


def test_brokers_that_stopped_together_prove_a_missing_marker(alarms_without_marker):
    assert MISSING in alarms_without_marker
