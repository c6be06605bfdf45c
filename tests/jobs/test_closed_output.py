"""A closed standard output causes no stack trace and no misleading exit code."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import stored_output
from tests.support.stored_output import RUN_ID, finding, summary

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[2]
_REPORT = ("report", "--now", "2026-11-26T03:00:00Z")


def _run(arguments: tuple[str, ...], stdout: int | None) -> tuple[int, str]:
    """Returns the exit code and standard error. Without a descriptor, the process has no standard output."""
    process = subprocess.run(
        [sys.executable, "-P", "-m", "jobs", *arguments],
        stdout=subprocess.DEVNULL if stdout is None else stdout,
        stderr=subprocess.PIPE,
        cwd=ROOT,
        env=os.environ | {"PYTHONPATH": str(ROOT)},
        preexec_fn=(lambda: os.close(1)) if stdout is None else None,
        check=False,
    )
    return process.returncode, process.stderr.decode()


@pytest.fixture
def output(tmp_path: Path) -> str:
    """An output root with one run."""
    hanging = finding()
    stored_output.write(tmp_path, stored_output.tables([hanging]), summary())
    (tmp_path / "runs" / RUN_ID).mkdir(parents=True, exist_ok=True)
    return str(tmp_path)


def test_a_closed_pipe_changes_no_verdict_and_prints_no_trace(output: str) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    assert _run((*_REPORT, "--output", output), writer) == (0, "")
    assert _run(("explain", "zombie_write"), writer) == (4, "")
    os.close(writer)


def test_no_output_at_all(output: str) -> None:
    assert _run(("explain", "zombie_write"), None) == (0, "")
    assert _run((*_REPORT, "--output", output), None) == (0, "")


@pytest.mark.parametrize("line", ['{"trunc', '{"finding_id": "0000"}', "[]"])
def test_a_damaged_file_of_findings_is_named_with_its_line(output: str, line: str) -> None:
    file = Path(output, "runs", RUN_ID, "findings.jsonl")
    file.write_text(f"{json.dumps(finding())}\n{line}")
    code, stderr = _run(("show", "abcdef12", "--output", output), subprocess.DEVNULL)
    assert code == 4
    assert stderr.startswith(f"error: {file}:2: ")
