"""What a hang and its outcome may claim about clocks that no marker compares."""

import pytest

from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.detect.hanging_transaction import TRUSTS_TIME_OF_COPY
from pipeline.gold.registry.extents import list_doubts
from pipeline.model.finding import PROVEN
from pipeline.settings.config import Config
from tests.detect.small import OTHER, find_alarms, late_write, start
from tests.support import harness
from tests.support.builders import COMPLETE_COMMIT, EMPTY, NOW_MS, ONGOING, PREPARE_COMMIT
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]
TEN_MINUTES_MS = 600_000


def find_hang(root, **settings):
    findings = harness.read(root, Config(transaction_state_partitions=1, **settings)).detect()
    (hang,) = (row for row in findings if row.code == "hanging_transaction")
    return hang


@shared_fixture
def outcome(root, is_lost_commit):
    """The leader stamps a batch at ten minutes. The cleaner has removed the coordinator's first minute.

    Either the leader is ten minutes ahead, and the batch belongs to a commit of that minute which lost its marker. Or
    the batch is a late write, and a marker shows that the clocks agree.
    """
    logs = start(1, OTHER)
    logs.decide(0, lists=(("orders", 0),))
    logs.states.clear()
    logs.state(60_000, EMPTY, OTHER)
    if not is_lost_commit:
        logs.transaction(70_000, OTHER)
    logs.write(TEN_MINUTES_MS + 2, log_append_time=True)
    logs.state(TEN_MINUTES_MS + 500, EMPTY, epoch=1)
    logs.write_to(root)
    return find_hang(root).record_outcome


@pytest.mark.parametrize(
    ("is_lost_commit", "expected"), [(True, "unknown"), (False, "not_committed")]
)
def test_only_clocks_that_agree_exclude_a_commit(outcome, expected):
    assert outcome == expected


def rate_running_copy(root, logs, started_ms):
    """Returns whether the open records are proven to hang, and on what that rests."""
    broker = logs.write_one_broker(root)
    # The checkpoint is older than the logs, so it does not show in which order they were copied.
    broker.finish(
        clean=False, high_watermarks={key: end - 1 for key, end in broker.log_ends.items()}
    )
    audit = harness.read(
        root, Config(transaction_state_partitions=1, copy_started_ms=NOW_MS + started_ms)
    )
    faults = [row for row in audit.detect() if row.severity != "info"]
    if all(row.certainty != PROVEN for row in faults):
        may_hang = DoubtKind.MAY_HANG in {doubt.kind for doubt in list_doubts(audit)}
        return "doubt" if faults or may_hang else "clean"
    (hang,) = (row for row in faults if row.code == "hanging_transaction")
    return "by the time" if TRUSTS_TIME_OF_COPY in hang.explanation else "by the logs"


@shared_fixture
def dated_hang(root, coordinator_until_ms, partition_until_ms, started_ms):
    logs = late_write(until_ms=coordinator_until_ms, log_append_time=True)
    for at in range(6_000, partition_until_ms + 7_000, 10_000):
        logs.write(at, 100 + at, transactional=False, log_append_time=True)
    return rate_running_copy(root, logs, started_ms)


@pytest.mark.parametrize(
    ("coordinator_until_ms", "partition_until_ms", "started_ms", "expected"),
    [
        pytest.param(300_000, 0, 300_000, "by the logs", id="the coordinator goes on"),
        pytest.param(0, 0, 300_000, "doubt", id="no log goes on"),
        pytest.param(0, 300_000, 300_000, "by the time", id="the partition reaches the time"),
        pytest.param(0, 300_000, 900_000, "doubt", id="the clocks are ten minutes behind"),
        pytest.param(0, 20_000, 40_000, "doubt", id="the records are young where the log ends"),
        pytest.param(0, 1_300_000, 9_000_000, "by the time", id="they have outlived every timeout"),
    ],
)
def test_the_time_of_the_copy_counts_only_where_the_logs_support_it(dated_hang, expected):
    assert dated_hang == expected


@shared_fixture
def overdue_marker(root, is_compacted):
    """A healthy partition is copied just before a marker, by a machine whose clock is ten minutes ahead."""
    logs = start(1, OTHER)
    logs.state(0, ONGOING, is_cleaned=is_compacted)
    logs.write(2)
    logs.state(10, PREPARE_COMMIT, is_cleaned=is_compacted)
    logs.state(11, EMPTY, OTHER)
    logs.transaction(1_500, OTHER)
    logs.state(1_600, COMPLETE_COMMIT)
    for at in range(10_000, 120_000, 10_000):
        logs.decide(at, OTHER)
    return rate_running_copy(root, logs, TEN_MINUTES_MS)


@pytest.mark.parametrize("is_compacted", [False, True])
def test_compaction_does_not_let_the_time_of_the_copy_prove_a_hang(overdue_marker):
    assert overdue_marker == "doubt"


@shared_fixture
def alarms_of_early_coordinator(root, version):
    """Healthy logs. The coordinator is copied first, by a machine whose clock is ten minutes ahead."""
    logs = start(1)
    for number in range(20):
        logs.transaction(5_000 * number, epoch=number if version == 2 else 0, version=version)
    logs.write_to(root, states=-6, is_clean=False)
    return find_alarms(
        root, transaction_state_partitions=1, copy_started_ms=NOW_MS + 90_000 + TEN_MINUTES_MS
    )


@pytest.mark.parametrize("version", [0, 2])
def test_a_late_time_accuses_no_marker_that_was_written_during_the_copy(
    alarms_of_early_coordinator,
):
    assert alarms_of_early_coordinator == set()


@shared_fixture
def rating_with_end_of_copy(root, version):
    """Healthy logs. The coordinator is copied two minutes before the partition, and the user gives that later time."""
    logs = start(1)
    for number in range(20):
        logs.transaction(5_000 * number, epoch=number if version == 2 else 0, version=version)
    del logs.states[-3:]
    for at in range(100_000, 220_000, 10_000):
        logs.write(at, at, transactional=False, log_append_time=True)
    return rate_running_copy(root, logs, 210_000)


@pytest.mark.parametrize("version", [0, 2])
def test_the_end_of_a_slow_copy_accuses_no_marker(rating_with_end_of_copy):
    assert rating_with_end_of_copy == "clean"
