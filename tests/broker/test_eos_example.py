"""The example project of `docs/guides/ci.md` does what its page says."""

import os
import re
import subprocess
import sys
from pathlib import Path

import junitparser
import pytest

from tests.lab import artifacts
from tests.support.texts import has_facts, has_parts

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.spark, pytest.mark.full]

EXAMPLE = Path(__file__).resolve().parents[2] / "docs" / "examples" / "eos-test"
VERSION = "4.3.1"


@pytest.fixture(scope="module")
def reader() -> dict[str, str]:
    """The variables of somebody who uses the Python of the checkout."""
    assert f"<version>{VERSION}</version>" in (EXAMPLE / "pom.xml").read_text()
    jars = artifacts.fetch_broker(VERSION)
    own_prefixes = ("PYTEST", "PYTHON", "COVERAGE")
    kept = {name: value for name, value in os.environ.items() if not name.startswith(own_prefixes)}
    return {**kept, "KAFKA_JARS": str(jars), "PYTHON": sys.executable,
            "PYTHONDONTWRITEBYTECODE": "1"}  # fmt: skip


def _run(environment: dict[str, str]) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [str(EXAMPLE / "run.sh")], env=environment, capture_output=True, text=True, timeout=580,
        check=False,
    )  # fmt: skip


def _write_earlier_output(work: Path) -> Path:
    """Writes the summary of an earlier run, which the next run must neither show nor remove."""
    run = work / "audit" / "runs" / "earlier"
    run.mkdir(parents=True)
    (run / "summary.md").write_text("the run before")
    return run


def test_the_faulty_application_fails(reader: dict[str, str], tmp_path: Path) -> None:
    process = _run({**reader, "WORK": str(tmp_path), "FAULTY": "1"})
    assert process.returncode == 1, process.stdout + process.stderr
    assert "1 failed" in process.stdout
    first_lines = " ".join(
        process.stdout.partition("FAILED:")[2].replace("\nE ", "\n").splitlines()[:4]
    ).split()
    assert has_parts(" ".join(first_lines), "invoices: 12 ... orders-app")
    assert re.search(
        r"kafka-console-consumer.sh --bootstrap-server 127\S+ --topic invoices ", process.stdout
    )
    assert "Not run" not in process.stdout
    assert "Warning" not in process.stdout


def test_the_correct_application_passes(reader: dict[str, str], tmp_path: Path) -> None:
    earlier = _write_earlier_output(tmp_path)
    done = _run({**reader, "WORK": str(tmp_path)})
    assert done.returncode == 0, done.stdout + done.stderr
    assert "1 passed" in done.stdout
    assert earlier.exists()
    (report,) = tmp_path.glob("run-*/audit/test_each_order*/runs/*/junit.xml")
    suites = list(junitparser.JUnitXml.fromfile(str(report)))
    assert [(suite.failures, suite.errors) for suite in suites] == [(0, 0)] * len(suites)
    assert has_facts(report.with_name("summary.md").read_text(), "invoices", 48)
