"""A collected copy gives the findings of the logs, and says what it cannot give."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from pipeline.gold import coverage_report
from pipeline.report.completeness import find_gaps
from pipeline.settings.config import Config
from tests import harness
from tests.collect.collecting import LOG, copy_recording, run
from tests.plant import PLANTS, plant
from tests.recordings import all_recordings, recording

pytestmark = pytest.mark.slow
QUICK = ("06", "10a", "11b", "14a", "16a", "30", "52a", "torn_tail", "index_mismatch")
NEED_PAYLOADS = ("crc", "resent", "resent_without_id", "repeated")


def mark_full(names):
    return [pytest.param(name, marks=() if name in QUICK else pytest.mark.full) for name in names]


@pytest.mark.parametrize("name", mark_full(path.name.split("-")[0] for path in all_recordings()))
def test_a_recording(name, tmp_path):
    logs = recording(name) / "logs"
    whole, collected = harness.read(logs), harness.read(run(logs, tmp_path))
    assert collected.findings == whole.findings
    assert collected.plan.histories == whole.plan.histories
    assert (collected.states, collected.commits) == (whole.states, whole.commits)
    assert coverage_report.list_doubts(collected) == coverage_report.list_doubts(whole)


@pytest.mark.parametrize("name", mark_full(sorted(PLANTS.keys() - NEED_PAYLOADS)))
def test_a_planted_fault(name, tmp_path):
    def summarise(root):
        columns = ("code", "class", "severity", "certainty", "finding_id")
        return [[finding[column] for column in columns] for finding in harness.find(root)]

    plant(name, recording(PLANTS[name].recording) / "logs", tmp_path / "logs")
    assert summarise(run(tmp_path / "logs", tmp_path / "copy")) == summarise(tmp_path / "logs")


def test_a_stored_copy_of_version_1():
    stored = harness.read(Path(__file__).with_name("copy-version-1.tar.gz"))
    expected = harness.find(recording("06") / "logs")
    assert [row["finding_id"] for row in stored.findings] == [row["finding_id"] for row in expected]
    assert not stored.plan.unread


def describe_detectors(audit):
    return coverage_report.describe_detectors(audit, coverage_report.find_unmet_needs(audit))


def test_beside_whole_copies(tmp_path):
    logs = recording("14a") / "logs"
    for name in ("broker-1", "broker-2"):
        run(logs / name, tmp_path)
    shutil.copytree(logs / "broker-3", tmp_path / "broker-3")
    assert harness.find(tmp_path) == harness.find(logs)
    assert find_gaps(str(tmp_path)) == []
    states = describe_detectors(harness.read(tmp_path, Config(deep=True)))
    assert states["content_duplicate"].text.endswith("copied without payloads")


def test_what_needs_payloads_says_so(tmp_path):
    audit = harness.read(run(recording("02") / "logs", tmp_path), Config(deep=True))
    states = describe_detectors(audit)
    assert states["content_duplicate"].text.startswith("not attempted")
    assert "payloads" in states["content_duplicate"].text
    assert states["damaged_log"].text.startswith("judged except for the checksums")


@pytest.mark.parametrize(
    ("change", "doubt"),
    [
        (lambda data: data[:-3], "cut or damaged after it was made"),
        (lambda data: b"X" + data[1:], "cut or damaged after it was made"),
        (lambda data: data[:70] + b"XX" + data[72:], "cut or damaged after it was made"),
        (lambda data: data + data, "cut or damaged after it was made"),
        (lambda data: b"", "the copy has 0"),
        (lambda data: data[:4] + b"\2" + data[5:], "copy format 2; upgrade the audit"),
    ],
)
def test_a_damaged_copy_is_not_blamed_on_the_broker(change, doubt, tmp_path):
    run(recording("02") / "logs", tmp_path)
    file = max(tmp_path.glob(f"*/[a-z]*/{LOG}.headers"), key=lambda path: path.stat().st_size)
    file.write_bytes(change(file.read_bytes()))
    audit = harness.read(tmp_path)
    assert doubt in "\n".join(coverage_report.list_doubts(audit))
    assert [row["title"] for row in audit.findings if row["severity"] != "info"] == []


@pytest.mark.parametrize(
    ("fields", "doubt"),
    [
        ({"finished_ms": None}, "collect has not finished"),
        ({"version": 2}, "copy format 2"),
        ({"started_ms": "then"}, "not what collect or fetch wrote"),
    ],
)
def test_a_manifest_that_leaves_doubt(fields, doubt, tmp_path):
    file = run(recording("02") / "logs", tmp_path) / "broker-1/copy.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | fields))
    assert doubt in "\n".join(coverage_report.list_doubts(harness.read(tmp_path)))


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
