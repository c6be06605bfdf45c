"""`report` and `gate` on disks that are full or read-only."""

from pathlib import Path

import pytest

from tests.reliability.disks import Step, run_script
from tests.reliability.stored import read_files
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, finding, summary

pytestmark = pytest.mark.slow


def _run(folder: Path, script: str) -> list[Step]:
    findings = [finding(first_offset=number, partition=number % 2) for number in range(3)]
    stored_output.write(folder / "source", stored_output.tables(findings), summary())
    return run_script(folder, folder / "source", f"mount_disk; {script}")


@pytest.mark.parametrize(
    ("script", "cause"),
    [
        ('fill "$disk" 0; job report', "No space left on device"),
        ('fill "$disk" 36k; job report', "No space left on device"),
        ('fill "$disk" 12k; job gate --now 2026-11-26T03:00:00Z', "No space left on device"),
        ('mount -o remount,ro "$disk"; job report', "Read-only file system"),
    ],
)
@pytest.mark.full
def test_the_last_good_page_stays_and_the_next_run_works(
    tmp_path: Path, script: str, cause: str
) -> None:
    script = f'job report; {script} --html-assets dir; mount -o remount,rw "$disk"; job report'
    first, refused, again = _run(tmp_path, script)
    refused.assert_refused(cause)
    assert first.exit_code == again.exit_code == 0
    for step in (refused, again):
        assert read_files(step.output, RUN_ID) == read_files(first.output, RUN_ID)


@pytest.mark.parametrize("home", ["unset HOME", "export HOME=/nonexistent"])
def test_without_a_home_and_a_place_for_temp_files(tmp_path: Path, home: str) -> None:
    # The test's own folder may lie in /dev/shm, and has to stay writable.
    no_temp = (
        'mount --rbind /dev/shm /dev/shm; mount --rbind "$1" "$1"; '
        "mount -o remount,bind,ro /dev/shm; export TMPDIR=/nonexistent"
    )
    (step,) = _run(tmp_path, f"{home}; {no_temp}; job report")
    assert step.exit_code == 0, step
