"""Copies as people make them: packed, beside old folders, over earlier copies, and without some files."""

import shutil
import tarfile

import pytest

from pipeline.bronze.coverage.completeness import find_gaps
from pipeline.gold.registry.extents import describe_detectors
from tests.bronze.inputs.reading import plan_inputs
from tests.support import builders, harness, log_layout
from tests.support.doubts import list_doubts
from tests.support.log_layout import LogDir
from tests.support.recordings import recording
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.spark, pytest.mark.slow]

APPLE_DOUBLE = b"\0\x05\x16\x07\0\x02\0\0Mac OS X".ljust(82)


def list_faults(root):
    return {(row["class"], row["severity"]) for row in harness.find_faults(root)}


@pytest.mark.parametrize("compression", ["", "gz"])
def test_a_log_directory_at_the_top_of_an_archive(tmp_path, compression):
    brokers = sorted((recording("26a") / "logs").iterdir())
    for broker in brokers:
        name = f"{broker.name}.tar.{compression}".rstrip(".")
        with tarfile.open(tmp_path / name, f"w:{compression}") as archive:
            archive.add(broker, ".")
    packed, plain = plan_inputs(tmp_path), plan_inputs(recording("26a") / "logs")
    assert {row.replica_id for row in packed.replicas} == {row.replica_id for row in plain.replicas}
    assert find_gaps(str(tmp_path)) == []


@shared_fixture
def doubts_with_attribute_files(root, folder):
    logs = shutil.copytree(recording("04a") / "logs", root / "logs")
    for path in [*logs.rglob("*"), logs / "other.zip"]:
        twin = logs / folder / path.relative_to(logs).with_name(f"._{path.name}")
        twin.parent.mkdir(parents=True, exist_ok=True)
        twin.write_bytes(APPLE_DOUBLE)
    sources = (logs, shutil.make_archive(root / "m", "zip", logs))
    return map_together(lambda source: list_doubts(harness.read(source)), sources)


@pytest.mark.parametrize("folder", ["__MACOSX", "."])
def test_attribute_files_of_macos_are_skipped(doubts_with_attribute_files):
    assert doubts_with_attribute_files == [[], []]


@shared_fixture
def faults_beside_old_folder(root, old_name, has_times, last_second):
    def write(name, broker_id, seconds):
        broker = LogDir(root / name, broker_id)
        batches = [
            builders.batch(
                offset, timestamp_ms=builders.NOW_MS + second * 1000, log_append_time=has_times
            )
            for offset, second in enumerate(seconds)
        ]
        broker.segment("orders", 0, batches)
        broker.finish()

    write(old_name, 1, [1, 2])
    write("kafka1", 1, [1, 2, 3, 10])
    write("kafka2", 2, [1, 2, 4, last_second])
    return list_faults(root)


@pytest.mark.parametrize("old_name", ["a", "z"])
@pytest.mark.parametrize("has_times", [True, False])
@pytest.mark.parametrize("last_second", [5, 9, 1000])
def test_an_old_folder_does_not_part_the_current_brokers(faults_beside_old_folder):
    assert ("same_offset_other_bytes", "critical") in faults_beside_old_folder


@shared_fixture
def faults_of_old_snapshot(root, offset, producer_id):
    broker = LogDir(root)
    batches = [
        builders.batch(n, producer_id=7, producer_epoch=0, base_sequence=n) for n in range(6)
    ]
    broker.segment("orders", 0, batches[:3])
    broker.segment("orders", 0, batches[3:])
    entry = (producer_id, 0, 55, offset - 1, 0, builders.NOW_MS, -1, -1)
    broker.sidecar("orders", 0, offset, "snapshot", log_layout.snapshot([entry]))
    return list_faults(broker.finish())


@pytest.mark.parametrize(
    ("offset", "producer_id", "severity"),
    [(2, 3, "info"), (2, 7, "info"), (3, 3, "info"), (3, 7, "major"), (6, 3, "major")],
)
def test_a_snapshot_of_a_deleted_topic(faults_of_old_snapshot, severity):
    assert faults_of_old_snapshot == {("snapshot_mismatch", severity)}


@shared_fixture
def faults_of_old_index(root):
    broker = LogDir(root)
    broker.segment("orders", 0, map(builders.batch, range(6)))
    broker.sidecar("orders", 0, 0, "txnindex", log_layout.txn_index([(3, 0, 2, 3)]))
    return list_faults(broker.finish())


def test_a_transaction_index_of_a_deleted_topic(faults_of_old_index):
    assert faults_of_old_index == {("index_wrong", "info")}


@shared_fixture
def audit_of_renamed_partition(root, action, source, target):
    broker = shutil.copytree(recording("02") / "logs/broker-1", root / "broker")
    action(broker / source, broker / target)
    audit = harness.read(broker)
    return audit.findings, list_doubts(audit)


@pytest.mark.parametrize(
    ("action", "source", "target"),
    [
        (shutil.copytree, "payments-0", "payments-17"),
        (shutil.copytree, "payments-0", "backup-0"),
        (shutil.copytree, "__transaction_state-0", "__transaction_state-77"),
        (shutil.move, "payments-0", "payments-17"),
    ],
)
def test_a_partition_under_another_name(audit_of_renamed_partition, target):
    findings, doubts = audit_of_renamed_partition
    assert {row["severity"] for row in findings} <= {"info", "minor"}
    assert [doubt for doubt in doubts if doubt.startswith(target)]


def test_a_partition_that_is_newer_than_the_checkpoint_is_read(tmp_path):
    broker = LogDir(tmp_path)
    broker.segment("orders", 0, [builders.batch(0, 1)])
    broker.finish(clean=False)
    broker.segment("orders", 1, [builders.batch(0, 2)])
    assert len(plan_inputs(tmp_path).replicas) == 2


@shared_fixture
def audit_without_index(root, broker_id, empty_files, has_data):
    data = builders.batch(0, producer_id=1, producer_epoch=0, base_sequence=0, transactional=True)
    for number in (1, 2):
        broker = LogDir(root, number)
        broker.segment("orders", 0, [data if has_data else builders.batch(0)])
        broker.segment("orders", 0, [builders.marker(1, builders.ABORT)])
        whole = {"txnindex": log_layout.txn_index([(1, 0, 1, 2)] * has_data)}
        for kind, content in (
            dict.fromkeys(empty_files, b"") if number == broker_id else whole
        ).items():
            broker.sidecar("orders", 0, 1, kind, content)
        broker.finish()
    audit, name = harness.read(root), f"broker-{broker_id}/orders-0/{1:020d}.log"
    states = describe_detectors(audit, {"visibility": None})
    return name, states, list_doubts(audit)


@pytest.mark.parametrize("broker_id", [1, 2])
@pytest.mark.parametrize(
    ("empty_files", "has_data", "is_doubt"),
    [
        (["index"], True, True),
        (["txnindex"], True, True),
        ([], True, False),
        (["index"], False, False),
    ],
)
def test_a_missing_transaction_index_is_said(audit_without_index, has_data, is_doubt):
    name, states, doubts = audit_without_index
    assert (name in states["visibility"].text) == has_data
    assert [doubt.split()[0] for doubt in doubts] == [name] * is_doubt
