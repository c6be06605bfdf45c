"""A collected copy gives the findings of the logs, and says what it cannot give."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from pipeline.bronze.coverage.completeness import find_gaps
from pipeline.bronze.inputs.stripped import DAMAGED_COPY
from pipeline.gold.registry.extents import describe_detectors, find_unmet_needs
from pipeline.model.detector_state import Extent
from pipeline.settings.config import Config
from tests.collect.collecting import LOG, copy_recording, run
from tests.support import harness
from tests.support.counts import IS_LARGE
from tests.support.doubts import list_doubts
from tests.support.plant import PLANTS, QUICK_PLANTS, plant
from tests.support.recordings import all_recordings, recording
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.slow, pytest.mark.spark]
QUICK = ("06", "10a", "16a", "30", "52a", "torn_tail", "index_mismatch")
NEED_PAYLOADS = ("crc", "new_epoch", "resent", "resent_without_id", "repeated")
IN_FILES = (
    "torn_tail", "zero_tail", "zeroed_block", "unreadable", "segment_overlap", "gap_between_segments",
    "index_mismatch", "timeindex_mismatch", "snapshot_mismatch", "leader_epoch_mismatch", "snapshot_only",
    "committed_hidden", "index_wrong", "index_misplaced", "lost_tail", "uncommitted_tail", "other_incarnation",
    "unclean_election", "missed_marker", "records_on_one_replica", "vanished",
)  # fmt: skip
"""Faults whose proof needs more than the batches: damaged bytes, the files beside a segment, or other replicas."""
FAULTS = set(PLANTS) if IS_LARGE else {*QUICK_PLANTS.values(), *IN_FILES}


def read_with_results(root):
    audit = harness.read(root)
    return audit, audit.findings, list_doubts(audit)


def summarise(root):
    columns = ("code", "class", "severity", "certainty", "finding_id")
    return [[finding[column] for column in columns] for finding in harness.find(root)]


def mark_full(names):
    return [pytest.param(name, marks=() if name in QUICK else pytest.mark.full) for name in names]


@shared_fixture
def whole_and_collected(root, name):
    logs = recording(name) / "logs"
    return map_together(read_with_results, (logs, run(logs, root)))


@pytest.mark.parametrize("name", mark_full(path.name.split("-")[0] for path in all_recordings()))
def test_a_recording(whole_and_collected):
    (whole, whole_findings, whole_doubts), (collected, findings, doubts) = whole_and_collected
    assert findings == whole_findings
    assert collected.plan.histories == whole.plan.histories
    assert (collected.states, collected.commits) == (whole.states, whole.commits)
    assert doubts == whole_doubts


@shared_fixture
def collected_and_whole_summary(root, name):
    plant(name, recording(PLANTS[name].recording) / "logs", root / "logs")
    return map_together(summarise, (run(root / "logs", root / "copy"), root / "logs"))


@pytest.mark.parametrize("name", mark_full(sorted(FAULTS.difference(NEED_PAYLOADS))))
def test_a_planted_fault(collected_and_whole_summary):
    collected, whole = collected_and_whole_summary
    assert collected == whole


@shared_fixture
def stored_copy():
    stored = harness.read(Path(__file__).with_name("copy-version-1.tar.gz"))
    return stored, *harness.detect_together(harness.read(recording("06") / "logs"), stored)


def test_a_stored_copy_of_version_1(stored_copy):
    stored, expected, findings = stored_copy
    assert [row["finding_id"] for row in findings] == [row["finding_id"] for row in expected]
    assert not stored.plan.unread


def _describe_detectors(audit):
    return describe_detectors(audit, find_unmet_needs(audit))


@shared_fixture
def mixed_copy(root):
    logs = recording("14a") / "logs"
    for name in ("broker-1", "broker-2"):
        run(logs / name, root)
    shutil.copytree(logs / "broker-3", root / "broker-3")
    mixed, whole = map_together(harness.find, (root, logs))
    gaps = find_gaps(str(root))
    states_of_mixed = _describe_detectors(harness.read(root, Config(deep=True)))
    return mixed, whole, gaps, states_of_mixed


def test_beside_whole_copies(mixed_copy):
    mixed, whole, gaps, states_of_mixed = mixed_copy
    assert mixed == whole
    assert gaps == []
    assert states_of_mixed["content_duplicate"].extent is Extent.WITH_EXCEPTIONS


@shared_fixture
def states_without_payloads(root):
    audit = harness.read(run(recording("02") / "logs", root), Config(deep=True))
    return _describe_detectors(audit)


def test_what_needs_payloads_says_so(states_without_payloads):
    states = states_without_payloads
    assert states["content_duplicate"].extent is Extent.NOT_ATTEMPTED
    assert "payloads" in states["content_duplicate"].text
    assert states["damaged_log"].extent == "with_exceptions"
    assert "payloads" in states["damaged_log"].text


@shared_fixture
def damaged_copy(root, change):
    run(recording("02") / "logs", root)
    file = max(root.glob(f"*/[a-z]*/{LOG}.headers"), key=lambda path: path.stat().st_size)
    file.write_bytes(change(file.read_bytes()))
    audit = harness.read(root)
    return list_doubts(audit), audit.findings


@pytest.mark.parametrize(
    ("change", "doubt"),
    [
        (lambda data: data[:-3], DAMAGED_COPY),
        (lambda data: b"X" + data[1:], DAMAGED_COPY),
        (lambda data: data[:70] + b"XX" + data[72:], DAMAGED_COPY),
        (lambda data: data + data, DAMAGED_COPY),
        (lambda data: b"", " 0 bytes"),
        (lambda data: data[:4] + b"\3" + data[5:], "format 3"),
    ],
)
def test_a_damaged_copy_is_not_blamed_on_the_broker(damaged_copy, doubt):
    doubts, findings = damaged_copy
    assert doubt in "\n".join(doubts)
    assert [row["title"] for row in findings if row["severity"] != "info"] == []


@shared_fixture
def doubts_of_manifest(root, fields):
    file = run(recording("02") / "logs", root) / "broker-1/copy.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | fields))
    return list_doubts(harness.read(root))


@pytest.mark.parametrize(
    ("fields", "doubt"),
    [
        ({"finished_ms": None}, "copy.json"),
        ({"version": 3}, "format 3"),
        ({"started_ms": "then"}, "copy.json"),
    ],
)
def test_a_manifest_that_leaves_doubt(doubts_of_manifest, doubt):
    assert doubt in "\n".join(doubts_of_manifest)


def test_its_own_time_counts_only_while_the_broker_runs(tmp_path):
    """A snapshot may be collected hours after it was taken; its open transactions are not hours old."""
    logs = copy_recording("11a", tmp_path)
    hold = "import fcntl; lock = open('.lock', 'w'); fcntl.lockf(lock, fcntl.LOCK_EX); input('\\n')"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", hold], cwd=logs / "broker-1", **pipes) as broker:
        broker.stdout.readline()
        copy = run(logs, tmp_path / "copy")
        broker.communicate(b"\n")
    started_ms = json.loads((copy / "broker-1/copy.json").read_text())["started_ms"]
    assert harness.read(copy).config.copy_started_ms == started_ms
    assert (
        harness.read(copy, Config(copy_started_ms=1_700_000_000_000)).config.copy_started_ms
        == 1_700_000_000_000
    )
    assert harness.read(run(logs, copy)).config.copy_started_ms is None
