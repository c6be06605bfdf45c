"""The audit on disks that are full or read-only."""

from __future__ import annotations

import shlex
import shutil
from pathlib import Path

import pytest

from tests.reliability.disks import run_script
from tests.reliability.kills import run_process
from tests.reliability.stored import EARLIER, RUN, assert_same_run, read_files
from tests.support.recordings import recording

pytestmark = [pytest.mark.spark, pytest.mark.slow, pytest.mark.full]
NO_SPACE = "No space left on device"
# A run writes about 620 KiB. Each attempt fails at another moment, on top of what the one before it left.
FILLS_UP = """mount_disk; used=$(du -sk "$disk" | cut -f1)
for left in 100 250 350 450 550; do mount -o remount,size=$((used + left))k "$disk"; audit; done
mount -o remount,size=12m "$disk"
"""
# Spark unpacks its libraries there, and would name a library as the cause.
FULL_TEMP = """mount_disk; export TMPDIR="$result/small"; mkdir "$TMPDIR"
mount -t tmpfs -o size=64k tmpfs "$TMPDIR"; fill "$TMPDIR" 8k; audit; unset TMPDIR
"""
# The working folder is the last place that Python tries.
NO_TEMP = """for place in /tmp /var/tmp /dev/shm "$TEMP"; do
  mount --bind "$place" "$place"; mount -o remount,bind,ro "$place"
done
mount --bind "$result" "$result"; mount -o remount,bind,rw "$result"; cd /proc
mount_disk; audit; export TMPDIR="$result/place"; mkdir "$TMPDIR"
"""
READ_ONLY = 'mount_disk; mount -o remount,ro "$disk"; audit; mount -o remount,rw "$disk"'
CASES = {
    "full": ('mount_disk; fill "$disk" 0; audit', [NO_SPACE]),
    "nearly_full": ('mount_disk; fill "$disk" 40k; audit', [NO_SPACE]),
    "fills_up": (FILLS_UP, [NO_SPACE] * 5),
    "full_temp_files": (FULL_TEMP, ["TMPDIR"]),
    "no_temp_files": (NO_TEMP, ["No usable temporary directory"]),
    "read_only": (READ_ONLY, ["Read-only file system"]),
    "no_home": ("mount_disk; unset HOME", []),
    "wrong_home": ("mount_disk; export HOME=/nonexistent", []),
}
"""A script, and the cause that each of its audits has to name. One more audit follows, which has to succeed."""


@pytest.fixture(scope="module")
def outputs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with an output that holds the earlier run, and one that also holds the undisturbed next run."""
    folder = tmp_path_factory.mktemp("outputs")
    run_process(folder / EARLIER, EARLIER)
    run_process(shutil.copytree(folder / EARLIER, folder / RUN), RUN)
    return folder


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("case", CASES)
def test_the_cause_is_named_and_the_next_run_works(
    tmp_path: Path, outputs: Path, case: str
) -> None:
    script, causes = CASES[case]
    logs = shlex.quote(str(recording("06") / "logs"))
    script = f"audit() {{ job --input {logs} --run-id {RUN}; }}\n{script}\naudit"
    *refused, last = run_script(tmp_path, outputs / EARLIER, script)
    for step, cause in zip(refused, causes, strict=True):
        step.assert_refused(cause, may_warn=case in ("full", "fills_up", "read_only"))
        assert not (step.output / "runs" / RUN / "summary.json").exists()
    assert last.exit_code == 1, last
    assert_same_run(last.output, outputs / RUN)
    for step in (*refused, last):
        assert read_files(step.output, EARLIER) == read_files(outputs / EARLIER, EARLIER)
        assert_same_run(step.output, outputs / EARLIER, EARLIER)
