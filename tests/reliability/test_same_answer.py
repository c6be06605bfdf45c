"""The same input gives the same answer, whatever the process, the place and the clock."""

import os
import random
import shutil
import struct
import subprocess
import sys
import time
from pathlib import Path
from unittest.mock import MagicMock

import pytest
from pyspark.sql import SparkSession

from pipeline.bronze.inputs.plan import build_plan
from pipeline.model.installation import ROOT
from pipeline.settings.config import Config
from pipeline.wire.batch import Batch
from tests.e2e.processes import run_module
from tests.reliability.kills import run_in_session
from tests.reliability.stored import EARLIER, read_tables
from tests.spark.audits import run_audit
from tests.support import builders, harness
from tests.support.counts import choose_count
from tests.support.recordings import recording
from tests.support.segments import read_segment
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]

TEN_YEARS_MS = 10 * 365 * 86_400_000
PLACES = (
    {"PYTHONHASHSEED": "0", "TZ": "UTC", "LC_ALL": "C.UTF-8"},
    {"PYTHONHASHSEED": "7", "TZ": "Asia/Kathmandu", "LC_ALL": "C"},
    {"PYTHONHASHSEED": "random", "TZ": "America/St_Johns", "LC_ALL": "POSIX"},
)
PRINT_DIGESTS = """
import hashlib, sys
from pipeline.settings.config import Config
from pipeline.bronze.inputs.plan import build_plan
from tests.support import harness
from tests.support.shared_spark import map_together
for answer in map_together(lambda folder: (build_plan([folder]), harness.find(folder, Config())), sys.argv[1:]):
    print(hashlib.sha256(repr(answer).encode()).hexdigest())
"""
MAX = 2**63 - 1
TIMES = (-1, 0, MAX)
BASE_AT, MAX_AT = 27, 35
"""The positions of the first and the greatest time in a batch header."""


@pytest.mark.full
def test_hash_seed_time_zone_and_locale() -> None:
    folders = [str(recording(number) / "logs") for number in ("06", "08a", "14a")]
    outputs = [
        subprocess.run(
            [sys.executable, "-c", PRINT_DIGESTS, *folders],
            env={**os.environ, **place, "PYTHONPATH": str(ROOT)},
            check=True, capture_output=True, text=True,
        ).stdout
        for place in PLACES[: choose_count(usual=2, large=3)]
    ]  # fmt: skip
    assert outputs[0].count("\n") == len(folders)
    assert set(outputs) == {outputs[0]}


def test_the_order_of_a_listing(monkeypatch: pytest.MonkeyPatch) -> None:
    folder, rng, listed, scandir = recording("14a") / "logs", random.Random(0), set(), os.scandir
    plan = build_plan([str(folder)])

    def scan_shuffled(path):
        listed.add(path)
        entries = list(scandir(path))
        listing = MagicMock()
        listing.__enter__.return_value = iter(rng.sample(entries, len(entries)))
        return listing

    monkeypatch.setattr(os, "scandir", scan_shuffled)
    for _ in range(20):
        assert build_plan([str(folder)]) == plan
    assert len(listed) > len(os.listdir(folder))


def copy_with_odd_times(source: Path, target: Path, rng: random.Random) -> None:
    """Gives most batches of user topics an extreme time, and corrects their checksums."""
    shutil.copytree(source, target)
    changed = 0
    for file in target.glob("*/*-[0-9]*/*.log"):
        if file.parent.name.startswith("__"):
            continue
        data = file.read_bytes()
        parts = []
        for item in read_segment(data):
            part = bytearray(data[item.position : item.position + item.size_bytes])
            if isinstance(item, Batch) and item.magic == 2 and rng.random() < 0.7:
                struct.pack_into(">q", part, BASE_AT, rng.choice(TIMES))
                struct.pack_into(">q", part, MAX_AT, rng.choice(TIMES))
                part = bytearray(builders.with_crc(part))
                changed += 1
            parts.append(bytes(part))
        file.write_bytes(b"".join(parts))
    assert changed > 0


@shared_fixture
def findings_with_odd_times(root, seed):
    copy_with_odd_times(recording("06") / "logs", root / "logs", random.Random(seed))
    return harness.find(root / "logs", Config())


@pytest.mark.parametrize("seed", range(choose_count(usual=2, large=5)))
def test_odd_times_are_read(findings_with_odd_times):
    """With such times the audit can decide less, but it must not crash."""
    assert isinstance(findings_with_odd_times, list)


@pytest.mark.full
def test_tables_of_another_process_and_place(outputs: Path, tmp_path: Path) -> None:
    """A process of its own, with another hash seed, time zone and locale."""
    arguments = ("--input", recording("06") / "logs", "--run-id", EARLIER, "--output", tmp_path)
    process = run_module("jobs", *arguments, **PLACES[1])
    assert process.returncode == 1, process.stderr
    assert read_tables(tmp_path, EARLIER) == read_tables(outputs / EARLIER, EARLIER)


@pytest.mark.full
@pytest.mark.parametrize("moved_ms", [-TEN_YEARS_MS, TEN_YEARS_MS], ids=["behind", "ahead"])
def test_tables_of_other_clocks(
    spark: SparkSession, outputs: Path, tmp_path: Path, moved_ms: int
) -> None:
    """The driver's clock is ten years off."""
    time_ns, moved_ns = time.time_ns, moved_ms * 1_000_000
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(time, "time_ns", lambda: time_ns() + moved_ns)
        patch.setattr(time, "time", lambda: (time_ns() + moved_ns) / 1e9)
        run_in_session(spark, tmp_path, EARLIER)
    assert read_tables(tmp_path, EARLIER) == read_tables(outputs / EARLIER, EARLIER)


def test_an_audit_of_odd_times(spark: SparkSession, tmp_path: Path) -> None:
    copy_with_odd_times(recording("06") / "logs", tmp_path / "logs", random.Random(1))
    result = run_audit(spark, tmp_path / "logs", tmp_path / "out")
    assert result.exit_code in (0, 1, 3)
    assert Path(result.output_dir, "report.html").exists()
