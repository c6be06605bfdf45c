"""Bytes that are damaged or missing after an open transaction may hold its marker, so they leave no hang proven."""

import shutil

import pytest

from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.bronze.coverage.files.clean_stops import verify_clean_stops
from pipeline.bronze.coverage.files.lost_ends import find_lost_ends
from pipeline.bronze.coverage.replicas.replica_facts import describe_replicas
from pipeline.gold.registry import extents
from pipeline.settings.config import Config
from tests.detect.small import TOPIC, find_alarms, start
from tests.planting.copied import split
from tests.planting.in_files import flip_bits
from tests.support import builders, harness, log_layout
from tests.support.builders import NOW_MS
from tests.support.recordings import recording
from tests.support.shared_fixtures import shared_fixture

pytestmark = pytest.mark.slow

BATCHES = [builders.batch(offset) for offset in range(3)]
WHOLE, SHORT = b"".join(BATCHES), b"".join(BATCHES[:2])
DAMAGED = flip_bits(WHOLE, -5, 0x01)


@pytest.mark.parametrize(
    ("content", "is_clean", "high_watermark", "recovery_point", "is_lost"),
    [
        pytest.param(WHOLE, True, 3, 3, False, id="whole"),
        pytest.param(DAMAGED, True, 3, 3, True, id="stopped, damaged"),
        pytest.param(SHORT, True, 2, 3, True, id="stopped, below the recovery point"),
        pytest.param(WHOLE + b"x" * 99, True, 3, 3, False, id="stopped, bytes after the end"),
        pytest.param(DAMAGED, False, 2, 0, True, id="running, damaged"),
        pytest.param(SHORT, False, 2, 3, True, id="running, below the recovery point"),
        pytest.param(SHORT, False, 3, 0, False, id="running, checkpoint copied later"),
        pytest.param(WHOLE[:-5], False, 2, 0, False, id="running, being written"),
        pytest.param(WHOLE[:-5], False, 3, 0, True, id="running, cut below the high watermark"),
        pytest.param(SHORT + bytes(999), False, 3, 0, False, id="running, preallocated"),
        pytest.param(flip_bits(WHOLE, 65, 0x01), False, 3, 0, False, id="running, older damage"),
    ],
)
def test_which_logs_lack_their_end(
    tmp_path, content, is_clean, high_watermark, recovery_point, is_lost
):
    log = log_layout.LogDir(tmp_path)
    log.segment(TOPIC, 0, BATCHES).write_bytes(content)
    folder = log.finish(clean=is_clean, high_watermarks={(TOPIC, 0): high_watermark})
    checkpoint = log_layout.offset_checkpoint({(TOPIC, 0): recovery_point})
    (folder / "recovery-point-offset-checkpoint").write_bytes(checkpoint)
    assert _has_lost_end(tmp_path) == is_lost


@pytest.mark.parametrize(
    ("content", "is_lost"), [(WHOLE, False), (DAMAGED, True)], ids=["ok", "bad"]
)
def test_damage_before_an_empty_segment_is_at_the_end(tmp_path, content, is_lost):
    log = log_layout.LogDir(tmp_path)
    log.segment(TOPIC, 0, BATCHES).write_bytes(content)
    log.segment(TOPIC, 0, [], base_offset=3)
    (log.finish(clean=False) / "recovery-point-offset-checkpoint").unlink()
    assert _has_lost_end(tmp_path) == is_lost


def _has_lost_end(root):
    plan, ingested, _ = harness.decode(root)
    plan = verify_clean_stops(plan, ingested.segments)
    replicas = describe_replicas(plan, ingested.segments, ingested.unreadable)
    return bool(find_lost_ends(plan, replicas, ingested.unreadable, Config()))


@shared_fixture
def audit_with_damaged_ends(root, number):
    """The last batch of each partition with a hang is damaged. In recording 07, that is the operator's ABORT."""
    broker = shutil.copytree(recording(number) / "logs" / "broker-1", root / "broker-1")
    for file in broker.glob("h-topic-[123]/*.log"):
        file.write_bytes(flip_bits(file.read_bytes(), -5, 0x01))
    if number == "06":
        (snapshot,) = broker.glob("h-topic-3/*.snapshot")
        snapshot.write_bytes(b"")
    audit = harness.read(root)
    doubts = [doubt for doubt in extents.list_doubts(audit) if doubt.kind is DoubtKind.MAY_HANG]
    return audit.findings, {partition for doubt in doubts for _, partition in doubt.partitions}


@pytest.mark.spark
@pytest.mark.parametrize(
    ("number", "proven", "unconfirmed"), [("07", set(), {1, 2, 3}), ("06", {1, 2}, {3})]
)
def test_only_the_snapshot_of_the_stop_proves_a_hang_before_a_damaged_end(
    audit_with_damaged_ends, proven, unconfirmed
):
    findings, may_hang = audit_with_damaged_ends
    assert {row["partition"] for row in findings if row["code"] == "hanging_transaction"} == proven
    assert may_hang - {5} == unconfirmed
    for row in findings:
        if row["partition"] in unconfirmed:
            assert "--start-offset" not in row["advice"]
            assert row["code"] != "lso_pinned" or row["certainty"] != "proven"


@shared_fixture
def alarms_with_damaged_marker(root, position):
    log = start(1).commit_regularly(0, 15_000).write_one_broker(root)
    (file,) = log.finish().glob(f"{TOPIC}-0/*.log")
    rows = [row.data for row in split(file.read_bytes())]
    rows[position] = flip_bits(rows[position], -5, 0x01)
    file.write_bytes(b"".join(rows))
    return find_alarms(root, copy_started_ms=NOW_MS + 300_000)


@pytest.mark.spark
@pytest.mark.parametrize("position", [3, 5], ids=["middle", "end"])
def test_a_damaged_marker_is_not_missing(alarms_with_damaged_marker):
    assert {alarm.split("/")[0] for alarm in alarms_with_damaged_marker} <= {"damaged_log"}
