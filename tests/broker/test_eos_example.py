"""The example project of `docs/ci.md` does what its page says, for a reader who has only what it asks for."""

from __future__ import annotations

import os
import subprocess
import venv
from importlib import metadata
from pathlib import Path

import junitparser
import pytest
from packaging.requirements import Requirement

from tests.e2e.processes import write_script
from tests.lab import artifacts

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.spark]

EXAMPLE = Path(__file__).resolve().parents[2] / "docs" / "examples" / "eos-test"
VERSION = "4.3.1"


def _install(requirements: list[str], packages: Path) -> None:
    """Link what the requirements name, and what that needs in turn, as pip would install it."""
    wanted = [Requirement(line) for line in requirements]
    done = set()
    while wanted:
        requirement = wanted.pop()
        if requirement.name in done or (
            requirement.marker and not requirement.marker.evaluate({"extra": ""})
        ):
            continue
        done.add(requirement.name)
        distribution = metadata.distribution(requirement.name)
        assert requirement.specifier.contains(distribution.version)
        wanted += [Requirement(line) for line in distribution.requires or ()]
        for top in {file.parts[0] for file in distribution.files or ()} - {"..", "__pycache__"}:
            (packages / top).symlink_to(Path(str(distribution.locate_file(top))))


@pytest.fixture(scope="module")
def reader(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """The variables of somebody who has installed `requirements.txt` and nothing else."""
    assert f"<version>{VERSION}</version>" in (EXAMPLE / "pom.xml").read_text()
    jars = artifacts.fetch_broker(VERSION)
    home = tmp_path_factory.mktemp("reader")
    venv.create(home, symlinks=True)
    (packages,) = home.glob("lib/python3*/site-packages")
    _install((EXAMPLE / "requirements.txt").read_text().splitlines(), packages)
    own_prefixes = ("PYTEST", "PYTHON", "COVERAGE")
    kept = {name: value for name, value in os.environ.items() if not name.startswith(own_prefixes)}
    return {**kept, "KAFKA_JARS": str(jars), "PYTHON": str(home / "bin" / "python"),
            "PYTHONDONTWRITEBYTECODE": "1"}  # fmt: skip


def _run(environment: dict[str, str]) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [str(EXAMPLE / "run.sh")], env=environment, capture_output=True, text=True, timeout=580,
        check=False,
    )  # fmt: skip


def _write_earlier_output(work: Path) -> Path:
    """Writes the summary of an earlier run, which the next run must not show."""
    run = work / "audit" / "runs" / "earlier"
    run.mkdir(parents=True)
    (run / "summary.md").write_text("the run before")
    return run


def test_the_faulty_application_passes_its_test_and_fails_the_gate(
    reader: dict[str, str], tmp_path: Path
) -> None:
    process = _run({**reader, "WORK": str(tmp_path), "FAULTY": "1"})
    assert process.returncode == 1, process.stdout + process.stderr
    assert "1 passed" in process.stdout
    first_lines = " ".join(process.stdout.partition("FAILED:")[2].splitlines()[:4]).split()
    answer = (
        "invoices: 12 keys occur twice; the second ones were written after orders-app restarted"
    )
    assert answer in " ".join(first_lines)


def test_the_correct_application_passes_both(reader: dict[str, str], tmp_path: Path) -> None:
    earlier = _write_earlier_output(tmp_path)
    done = _run({**reader, "WORK": str(tmp_path)})
    assert done.returncode == 0, done.stdout + done.stderr
    assert "1 passed" in done.stdout
    assert not earlier.exists()
    (report,) = tmp_path.glob("audit/runs/*/junit.xml")
    suites = list(junitparser.JUnitXml.fromfile(str(report)))
    assert [(suite.failures, suite.errors) for suite in suites] == [(0, 0)] * len(suites)
    assert "PASSED" in done.stdout
    assert "no key occurs twice in 48 committed records" in done.stdout


@pytest.mark.full
def test_an_audit_without_summary(reader: dict[str, str], tmp_path: Path) -> None:
    """The gate's answer is the script's, and the summary of the run before is not shown for it."""
    _write_earlier_output(tmp_path)
    audit = write_script(tmp_path / "refusing" / "spark-submit.sh", "exit 4")
    done = _run({**reader, "WORK": str(tmp_path), "AUDIT": str(audit.parent)})
    assert done.returncode == 4, done.stdout + done.stderr
    assert "1 passed" in done.stdout
    assert "the run before" not in done.stdout
