"""History in tiered storage is reported, and history that was removed for good is not."""

import shutil
from pathlib import Path

import pytest

from pipeline.bronze.coverage.report import summarise_remote_history
from pipeline.bronze.inputs.input_scanner import NOT_OF_A_LOG, OF_TIERED_STORAGE, TEMPORARY
from tests.support import builders, harness, log_layout
from tests.support.doubts import extract_facts
from tests.support.recordings import recording

pytestmark = [pytest.mark.spark, pytest.mark.slow]

REMOTE = ["orders-0", "4"]


def list_remote_history(root, starts):
    """Partitions whose one segment begins at offset 4, each with its checkpointed log start and first leader epoch."""
    log = log_layout.LogDir(root)
    for partition, (log_start, epoch_start) in enumerate(starts):
        log.segment("orders", partition, [builders.batch(4)])
        epochs = log_layout.leader_epoch_checkpoint([(0, epoch_start)])
        (log.partition("orders", partition) / "leader-epoch-checkpoint").write_bytes(epochs)
        if log_start is not None:
            log.log_starts["orders", partition] = log_start
    log.finish(clean=False)
    remote = summarise_remote_history(harness.read(root).replicas)
    return list(map(extract_facts, remote["remote_history"]))


@pytest.mark.parametrize(
    ("starts", "expected"),
    [
        pytest.param([(0, 0)], [REMOTE], id="remote from offset 0"),
        pytest.param([(2, 2)], [REMOTE], id="remote after the log start moved"),
        pytest.param([(None, 4)], [], id="removed by retention"),
        pytest.param([(4, 4)], [], id="removed by DeleteRecords"),
        pytest.param([(2, 4)], [], id="removed after the checkpoint was copied"),
        pytest.param([(2, 3)], [], id="removed while the partition was copied"),
        pytest.param([(2, 3), (0, 0)], [REMOTE, ["orders-1", "4"]], id="tiered topic"),
    ],
)
def test_history_is_remote_only_if_the_log_starts_before_its_segments(starts, expected, tmp_path):
    assert list_remote_history(tmp_path, starts) == expected


def test_the_local_log_starts_of_a_recorded_broker_are_reported():
    """The recording also has a topic that retention has emptied."""
    audit = harness.read(recording("53a") / "logs")
    remote = summarise_remote_history(audit.replicas)
    assert remote["remote_partitions"] == 3
    assert list(map(extract_facts, remote["remote_history"])) == [
        [f"t-tiered-{partition}", str(start)] for partition, start in enumerate((18, 26, 18))
    ]
    skipped = [(file.reason, file.detail) for file in audit.plan.skipped]
    assert skipped == [("not_replayed", OF_TIERED_STORAGE)] * 39


def test_only_the_brokers_own_auxiliary_files_are_recognised(tmp_path):
    folder = log_layout.LogDir(tmp_path).partition("orders", 0)
    names = {
        "remote_log_snapshot": OF_TIERED_STORAGE, "remote_log_snapshot.tmp": OF_TIERED_STORAGE,
        "00000000000000000004.snapshot.tmp": TEMPORARY, "leader-epoch-checkpoint.tmp": TEMPORARY,
        "notes.tmp": NOT_OF_A_LOG, "4_EELtX_HRRRuW42CCrqANUw.index": NOT_OF_A_LOG,
    }  # fmt: skip
    for name in names:
        (folder / name).write_bytes(b"\0")
    skipped = harness.read(tmp_path).plan.skipped
    assert {Path(file.name).name: file.detail for file in skipped} == names


def test_a_hanging_transaction_is_found_without_its_segments(tmp_path):
    """The snapshots list two open transactions whose segments the copy lacks. Only one of them hangs."""
    shutil.copytree(recording("53a") / "logs", tmp_path / "logs")
    for partition in (0, 2):
        for file in (tmp_path / "logs/broker-1" / f"t-tiered-{partition}").glob("*18.*"):
            file.unlink()
    findings = [row for row in harness.find(tmp_path) if row["severity"] != "info"]
    assert [(row["class"], row["partition"], row["first_offset"]) for row in findings] == [
        ("snapshot_only", 0, 18),
        ("pinned", 0, 18),
    ]
