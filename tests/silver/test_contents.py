"""`deep: true` through Spark: records that stand twice are found, and what users wrote stays in the log."""

from pathlib import Path

import pytest
from pyspark.sql import SparkSession

from tests.planting import in_contents
from tests.planting.copied import CopiedLogs
from tests.spark.audits import list_findings, run_audit
from tests.support.recordings import recording
from tests.support.score import matches

pytestmark = pytest.mark.spark
CODE = "content_duplicate"


@pytest.mark.full
def test_contents_are_compared_on_demand(spark: SparkSession, tmp_path: Path) -> None:
    logs = CopiedLogs(recording("08a") / "logs", tmp_path / "in")
    planted = in_contents.resent(logs)
    off = run_audit(spark, logs.path, tmp_path / "off")
    assert off.summary["detector_extents"][CODE] == "not_attempted"
    assert "deep: true" in off.summary["detectors"][CODE]
    assert [finding for finding in list_findings(off) if finding["code"] == CODE] == []
    deep = run_audit(spark, logs.path, tmp_path / "deep", deep=True)
    assert deep.summary["detectors"][CODE] == "judged"
    duplicates = [finding for finding in list_findings(deep) if finding["code"] == CODE]
    plain = {"topic": "d-plain", "partition": 0, "first_offset": 2, "severity": "minor"}
    assert len(duplicates) == 2
    assert all(
        any(matches(finding, wanted) for finding in duplicates) for wanted in (planted.must, plain)
    )
    assert all(
        len(finding["evidence"]) == 2 and finding["evidence"][0]["file"] for finding in duplicates
    )
    written_bytes = b"".join(
        file.read_bytes() for file in tmp_path.glob("deep/**/*") if file.is_file()
    )
    assert in_contents.VALUE not in written_bytes
