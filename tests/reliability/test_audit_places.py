"""The audit on disks that are full or read-only."""

import shlex
from pathlib import Path

import pytest

from tests.reliability.disks import run_script
from tests.reliability.stored import EARLIER, RUN, assert_same_run, read_files
from tests.support.counts import IS_LARGE
from tests.support.recordings import recording

pytestmark = [pytest.mark.spark, pytest.mark.slow, pytest.mark.full]
NO_SPACE = "No space left on device"
# A run writes more than 600 KiB. Each attempt fails at another moment, on top of what the one before it left.
FREE_KIB = ("100", "250", "350", "450", "550") if IS_LARGE else ("450",)
FILLS_UP = f"""mount_disk; used=$(du -sk "$disk" | cut -f1)
for left in {" ".join(FREE_KIB)}; do mount -o remount,size=$((used + left))k "$disk"; audit; done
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
    "fills_up": (FILLS_UP, [NO_SPACE] * len(FREE_KIB)),
    "full_temp_files": (FULL_TEMP, ["TMPDIR"]),
    "no_temp_files": (NO_TEMP, ["No usable temporary directory"]),
    "read_only": (READ_ONLY, ["Read-only file system"]),
    "no_home": ("mount_disk; unset HOME", []),
    "wrong_home": ("mount_disk; export HOME=/nonexistent", []),
}
"""A script, and the cause that each of its audits has to name."""
SERIES = [
    ("read_only", "nearly_full", "full_temp_files", "fills_up", "no_home"),
    ("no_temp_files", "full", "wrong_home"),
]
"""The cases that follow each other on one disk. One more audit ends each series, and has to succeed."""
if IS_LARGE:
    SERIES += [(case,) for case in CASES]


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("series", SERIES, ids="-".join)
def test_the_cause_is_named_and_the_next_run_works(
    tmp_path: Path, outputs: Path, series: tuple[str, ...]
) -> None:
    logs = shlex.quote(str(recording("06") / "logs"))
    lines, causes = [f"audit() {{ job --input {logs} --run-id {RUN}; }}"], []
    for case in series:
        script, own_causes = CASES[case]
        lines.append(script)
        causes += [(case, cause) for cause in own_causes]
    *refused, last = run_script(tmp_path, outputs / EARLIER, "\n".join([*lines, "audit"]))
    for step, (case, cause) in zip(refused, causes, strict=True):
        step.assert_refused(cause, may_warn=case in ("full", "fills_up", "read_only"))
        assert not (step.output / "runs" / RUN / "summary.json").exists()
    assert last.exit_code == 1, last
    assert_same_run(last.output, outputs / RUN)
    for step in (*refused, last):
        assert read_files(step.output, EARLIER) == read_files(outputs / EARLIER, EARLIER)
        assert_same_run(step.output, outputs / EARLIER, EARLIER)
