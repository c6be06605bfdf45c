"""One whole audit on Spark 3.5. `test_spark_releases.py` compares the releases in detail."""

import pytest

from pipeline.model.installation import ROOT, SAMPLES
from tests.e2e import oldest_spark
from tests.e2e.processes import run_command
from tests.support.score import find_mismatches, read_expectation, read_findings

pytestmark = [pytest.mark.spark, pytest.mark.slow]


def test_the_sample_has_its_expected_findings(tmp_path):
    command = (oldest_spark.make_python(tmp_path / "venv"), "-m", "jobs")
    doctor = run_command(*command, "doctor", cwd=tmp_path, PYTHONPATH=str(ROOT))
    assert f"Spark {oldest_spark.VERSION}" in doctor.stdout, doctor.stderr
    audit = run_command(*command, cwd=tmp_path, PYTHONPATH=str(ROOT))
    assert audit.returncode == 0, audit.stdout + audit.stderr
    (summary,) = tmp_path.glob("audit-output/self-check/runs/*/summary.json")
    expected = read_expectation(SAMPLES["shop"].parent)
    assert find_mismatches(read_findings(summary.parent), expected) == []
