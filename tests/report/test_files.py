"""The files of a run are written whole or not at all, and have the same bytes every time."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from jobs import cli
from pipeline.storage.store import write_files
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, finding, summary

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[2]
NAMES = ("report.html", "junit.xml", "summary.md")


def _read_files(root: Path) -> dict[str, bytes]:
    return {name: (root / "runs" / RUN_ID / name).read_bytes() for name in NAMES}


def _write_output(root: Path) -> Path:
    findings = [finding(first_offset=number, partition=number % 2) for number in range(3)]
    stored_output.write(root, stored_output.tables(findings), summary())
    return root


def test_hash_seed_time_zone_and_working_folder_change_no_byte(tmp_path: Path) -> None:
    contents = []
    for seed, zone in (("0", "UTC"), ("1", "Pacific/Auckland"), ("42", "America/St_Johns")):
        root = _write_output(tmp_path / seed / "out")
        environment = {
            **os.environ, "PYTHONPATH": str(ROOT), "PYTHONHASHSEED": seed, "TZ": zone, "LC_ALL": "C",
        }  # fmt: skip
        command = [sys.executable, "-m", "jobs", "report", "--output", root.name]
        subprocess.run(command, env=environment, cwd=root.parent, check=True, capture_output=True)
        contents.append(_read_files(root))
    assert contents[0] == contents[1] == contents[2]


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize(
    "error", [OSError(28, "No space left on device"), OSError(30, "Read-only file system")]
)
def test_a_disk_that_is_full_leaves_the_earlier_files(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    name: str,
    error: OSError,
) -> None:
    root = _write_output(tmp_path)
    assert cli.run(["report", "--output", str(root)]) == 0
    before = _read_files(root)
    replaced = os.replace

    def replace(source: Path, target: Path) -> None:
        if target.name == name:
            raise error
        replaced(source, target)

    monkeypatch.setattr(os, "replace", replace)
    assert cli.run(["report", "--output", str(root), "--html-assets", "dir"]) == 4
    stderr = capsys.readouterr().err
    assert str(error.strerror) in stderr
    assert stderr.count("\n") == 1
    assert _read_files(root)[name] == before[name]
    assert not list((root / "runs" / RUN_ID).glob("*.tmp"))
    monkeypatch.undo()
    assert cli.run(["report", "--output", str(root)]) == 0
    assert _read_files(root) == before


def test_files_of_a_run_change_together_or_not_at_all(tmp_path: Path) -> None:
    write_files(tmp_path, {"junit.xml": ["old"], "report.html": ["old"]})

    def fail_halfway() -> Iterator[str]:
        yield "half"
        raise OSError(28, "No space left on device")

    with pytest.raises(OSError, match="No space"):
        write_files(tmp_path, {"junit.xml": ["new"], "report.html": fail_halfway()})
    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {
        "junit.xml": "old",
        "report.html": "old",
    }
