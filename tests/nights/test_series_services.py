"""The recorded services, cut into nights, get the findings of one full audit."""

import random
import shutil
from itertools import accumulate
from pathlib import Path
from shutil import unpack_archive

import pytest

from tests.applications.true_records import check_ranges
from tests.nights.test_series_audits import audit_night, index_alarms
from tests.planting.copied import read_checkpoint, split
from tests.support import cuts, harness, log_layout
from tests.support.score import format_finding

pytestmark = [pytest.mark.slow, pytest.mark.spark, pytest.mark.full]
APPLICATIONS = Path(__file__).parents[1] / "applications"
FOLDERS = sorted(APPLICATIONS.glob("services/80*"))


def cut_at(source: Path, target: Path, moment_ms: float) -> Path:
    """Copies what all logs held at one moment. The clients of these recordings had the brokers' clock."""
    shutil.copytree(source, target)
    for broker in target.glob("broker-*"):
        (broker / ".kafka_cleanshutdown").unlink(missing_ok=True)
        ends = {}
        for folder in sorted(path for path in broker.iterdir() if path.is_dir()):
            if not folder.name.startswith(cuts.UNCUT):
                topic, _, partition = folder.name.rpartition("-")
                ends[topic, int(partition)] = _cut_log(folder, moment_ms)
        for name in cuts.CHECKPOINTS:
            if (file := broker / f"{name}-offset-checkpoint").exists():
                offsets = {
                    key: min(at, ends.get(key, at)) for key, at in read_checkpoint(file).items()
                }
                file.write_bytes(log_layout.offset_checkpoint(offsets))
    return target


def _cut_log(folder: Path, moment_ms: float) -> int:
    logs = sorted(folder.glob("*.log"))
    rows = [row for log in logs for row in split(log.read_bytes())]
    times = accumulate((row.time_ms for row in rows), max)
    kept = [row for row, time_ms in zip(rows, times, strict=True) if time_ms <= moment_ms]
    cuts.keep_bytes(folder, sum(len(row.data) for row in kept), random.Random(0))
    return kept[-1].end_offset if kept else int(logs[0].stem)


@pytest.mark.parametrize("folder", FOLDERS, ids=lambda folder: folder.name[:3])
def test_the_last_night_has_the_findings_of_a_full_audit(folder, tmp_path):
    unpack_archive(next(folder.glob("logs.tar.*")), tmp_path)
    logs = tmp_path / "logs"
    first_ms, last_ms = cuts.find_time_range(logs)
    copies = [
        cut_at(logs, tmp_path / str(share), first_ms + share * (last_ms - first_ms))
        for share in (0.35, 0.7)
    ]
    runs = [
        audit_night(copy, tmp_path / "output", f"night-{number}")
        for number, copy in enumerate([*copies, logs])
    ]
    found, wanted = runs[-1].list_current(), index_alarms(harness.find(logs))
    assert runs[-1].result.summary["night"]["continued_partitions"]
    assert [format_finding(row) for key, row in wanted.items() if key not in found] == []
    assert [format_finding(row) for key, row in found.items() if key not in wanted] == []
    assert list_titles(found) == list_titles(wanted)


def test_the_balance_reaches_over_the_nights(tmp_path):
    unpack_archive(APPLICATIONS / "frameworks" / "logs.tar.xz", tmp_path)
    logs = tmp_path / "logs"
    half = cut_at(logs, tmp_path / "half", sum(cuts.find_time_range(logs)) / 2)
    audit_night(half, tmp_path / "output", "night-0")
    result = audit_night(logs, tmp_path / "output", "night-1").result
    assert result.summary["night"]["continued_partitions"]
    alarms = [
        row
        for row in result.findings
        if (row.code, row.severity) == ("application_offsets", "major")
    ]
    assert {row.group_id: row.record_count for row in alarms} == {
        "bookings": 4, "dunning": 3, "exports": 2, "loyalty": 4, "parcels": 7, "payroll": 15, "reviews": 6,
        "thumbnails": 2, "vouchers": 3,
    }  # fmt: skip
    for finding in alarms:
        check_ranges(logs, finding)


def list_titles(findings: dict[str, dict]) -> dict[str, tuple]:
    """The title of `slow_transaction` counts the transactions of one night only."""
    return {
        key: (row["severity"], None if row["code"] == "slow_transaction" else row["title"])
        for key, row in findings.items()
    }
