"""Transactions that hang past their deadline, in a quiet partition, or only in a producer snapshot."""

import shutil

import pytest

from pipeline.replay.coordinator.transaction_state import MAX_EPOCH
from pipeline.replay.markers.reasons import Reason
from pipeline.settings.config import Config
from tests.detect.small import (
    HOUR_MS,
    OTHER,
    STATE_TOPIC,
    TOPIC,
    find_alarms,
    late_write,
    list_findings,
    start,
)
from tests.support import builders, harness, log_layout
from tests.support.builders import EMPTY, NOW_MS, ONGOING
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.spark, pytest.mark.slow]

HANGING = {"hanging_transaction/not_in_transaction", "lso_pinned/pinned"}
COMMIT = builders.Rec(builders.offset_key("group", TOPIC, 0), builders.offset_value(5))
GRACE_MS = 31_000


def judge_overdue(root, config, overdue_ms, version, epoch=0):
    """Returns the open transaction of a coordinator that kept running for so long past its deadline."""
    logs = start(1, at=-90_000)
    logs.state(-90_000, EMPTY, OTHER, epoch=epoch, version=version)
    logs.state(0, ONGOING, OTHER, epoch=epoch, version=version)
    logs.write(2, OTHER, epoch=epoch)
    logs.commit_regularly(1_000, 60_000 + overdue_ms, every_ms=1_000).write_to(root, is_clean=False)
    (transaction,) = [row for row in harness.read(root, config).runs if row["is_open"]]
    return transaction


@shared_fixture
def early_and_late(root, config, version, scan_ms):
    early = judge_overdue(root / "early", config, scan_ms + GRACE_MS - 5_000, version)
    late = judge_overdue(root / "late", config, scan_ms + GRACE_MS + 5_000, version)
    return early, late


@pytest.mark.parametrize(
    ("config", "version", "scan_ms"),
    [
        (Config(), 0, 60_000),
        (Config(kafka_version="2.4.1"), 0, 60_000),
        (Config(kafka_version="2.5.0"), 0, 10_000),
        (Config(), 1, 10_000),  # This record version proves 4.0.
        (Config(abort_scan_ms=500), 0, 500),
        (Config(abort_scan_ms=60_000, kafka_version="3.9.1"), 0, 60_000),
    ],
)
def test_a_transaction_is_late_after_the_next_abort_scan(early_and_late):
    early, late = early_and_late
    assert (early["judgement"], late["judgement"]) == ("open", "past_deadline")


@shared_fixture
def transaction_of_high_epoch(root, epoch):
    return judge_overdue(root, Config(), 200_000, version=1, epoch=epoch)


@pytest.mark.parametrize("epoch", [MAX_EPOCH, MAX_EPOCH - 1])
def test_the_last_epoch_is_named_as_the_reason(transaction_of_high_epoch, epoch):
    """KAFKA-20090: restarting the coordinator does not help."""
    assert transaction_of_high_epoch["judgement"] == "past_deadline"
    assert (transaction_of_high_epoch["reason_code"] == Reason.LAST_EPOCH) == (epoch == MAX_EPOCH)


@shared_fixture
def findings_at_last_epoch(root, release):
    logs = start(1, at=-90_000)
    logs.state(-90_000, EMPTY, OTHER, epoch=MAX_EPOCH, version=1)
    logs.state(0, ONGOING, OTHER, epoch=MAX_EPOCH, version=1)
    logs.write(2, OTHER, epoch=MAX_EPOCH)
    logs.write_to(root, is_clean=False)
    return harness.find(root, Config(kafka_version=release))


@pytest.mark.parametrize("release", [None, "4.1.0", "4.3.1"])
def test_the_given_release_decides_whether_the_last_epoch_hangs(findings_at_last_epoch, release):
    (hang,) = [row for row in findings_at_last_epoch if row["class"] == "last_epoch"]
    assert (hang["certainty"] == "proven") == (release == "4.1.0")


@shared_fixture
def alarms_of_two_days(root, unacknowledged):
    monday = late_write(until_ms=60_000)
    monday.write_to(root / "monday", is_clean=False, unacknowledged=unacknowledged)
    late_write().write_to(root / "tuesday", is_clean=False)
    return map_together(find_alarms, (root / "monday", root))


@pytest.mark.parametrize("unacknowledged", [0, 2])
def test_an_earlier_copy_shows_how_old_data_is(alarms_of_two_days):
    first, both = alarms_of_two_days
    assert first == set()
    assert both == HANGING | {"write_outside_transaction/after_completion"}


@shared_fixture
def alarms_of_part_and_whole(root):
    late_write().write_to(root / "part", states=1, is_clean=False)
    late_write().write_to(root / "whole", is_clean=False)
    shutil.rmtree(root / "part" / "broker-2" / f"{STATE_TOPIC}-0")
    return find_alarms(root)


def test_a_part_of_the_same_files_is_no_earlier_copy(alarms_of_part_and_whole):
    """The newest time in the partition is old, but its open transaction may have begun just now."""
    assert alarms_of_part_and_whole == set()


@shared_fixture
def alarms_with_checkpoint(root, written_ms, marks):
    log = late_write(timestamp_ms=NOW_MS + written_ms).write_one_broker(root)
    log.finish(clean=False, high_watermarks=marks)
    return find_alarms(root)


@pytest.mark.parametrize(
    ("written_ms", "marks", "hangs"),
    [
        pytest.param(5_000, {}, True, id="hangs"),
        pytest.param(HOUR_MS, {}, False, id="just written"),
        pytest.param(5_000, {(TOPIC, 0): 2}, False, id="newer than the checkpoint"),
        pytest.param(5_000, {(TOPIC, 0): 4}, False, id="a marker may follow"),
        pytest.param(5_000, {(STATE_TOPIC, 0): 10**6}, False, id="coordinator copied earlier"),
    ],
)
def test_a_checkpoint_orders_the_data_and_the_coordinator(alarms_with_checkpoint, hangs):
    assert alarms_with_checkpoint >= HANGING if hangs else not alarms_with_checkpoint


@shared_fixture
def alarms_with_broker_time(root, topic, batch, until_ms):
    logs = late_write(until_ms=until_ms, **batch)
    del logs.data[:2]
    logs.write_one_broker(root, topic).finish(clean=False)
    return find_alarms(root)


@pytest.mark.parametrize(("until_ms", "hangs"), [(20_000, False), (HOUR_MS, True)])
@pytest.mark.parametrize(
    ("topic", "batch"),
    [("__consumer_offsets", {"records": [COMMIT]}), (TOPIC, {"log_append_time": True})],
)
def test_a_timestamp_of_the_broker_shows_how_old_data_is(alarms_with_broker_time, hangs):
    assert alarms_with_broker_time >= HANGING if hangs else not alarms_with_broker_time


@shared_fixture
def alarms_with_empty_log(root, has_old_checkpoint, copy_started_ms):
    logs = start(1).commit_regularly(0, 5_000)
    logs.write(5_000, OTHER)
    log = logs.commit_regularly(10_000, HOUR_MS, every_ms=20_000).write_one_broker(root)
    log.segment(STATE_TOPIC, 1, [])
    marks = {(TOPIC, 0): 2, (STATE_TOPIC, 0): 2} if has_old_checkpoint else {}
    log.finish(clean=False, high_watermarks=marks)
    return find_alarms(root, copy_started_ms=copy_started_ms)


@pytest.mark.parametrize(
    ("has_old_checkpoint", "copy_started_ms", "label"),
    [
        (False, None, "orphan_producer"),
        (True, None, "owner_not_copied"),
        (True, NOW_MS + HOUR_MS, "orphan_producer"),
        (True, NOW_MS + 5_000, "owner_not_copied"),
    ],
)
def test_an_empty_coordinator_log_owns_nobody(alarms_with_empty_log, label):
    assert alarms_with_empty_log == {f"hanging_transaction/{label}", "lso_pinned/pinned"}


@shared_fixture
def hangs_in_snapshot(root, owner):
    logs = start(OTHER).commit_regularly(0, 50_000, every_ms=10_000)
    if owner == "ongoing":
        logs.state(5_000, ONGOING, OTHER)
    elif owner == "not copied":
        logs.states.clear()
    del logs.data[:4]
    log = logs.write_one_broker(root)
    log.log_starts[TOPIC, 0] = 4
    log.sidecar(TOPIC, 0, 10, "snapshot", log_layout.snapshot([(OTHER, 0, 0, 2, 0, NOW_MS, -1, 2)]))
    log.finish()
    return list_findings(root, "hanging_transaction", "class", "severity")


@pytest.mark.parametrize(
    ("owner", "severity"), [("idle", "critical"), ("ongoing", None), ("not copied", "info")]
)
def test_a_transaction_that_only_a_snapshot_holds_open(hangs_in_snapshot, severity):
    """DeleteRecords removed all below offset 4. The transaction began at offset 2."""
    assert hangs_in_snapshot == ([("snapshot_only", severity)] if severity else [])
