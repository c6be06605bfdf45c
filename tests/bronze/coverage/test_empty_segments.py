"""An input in which nothing can be checked does not pass."""

from pathlib import Path

import pytest
from pyspark.sql import SparkSession

from tests.spark.audits import run_audit
from tests.support.log_layout import LogDir

pytestmark = pytest.mark.spark


@pytest.mark.slow
def test_only_empty_segments_give_no_verdict(spark: SparkSession, tmp_path: Path) -> None:
    broker = LogDir(tmp_path / "logs")
    broker.segment("orders", 0, [])
    broker.finish()
    result = run_audit(spark, tmp_path / "logs", tmp_path / "output")
    assert (result.verdict, result.exit_code) == ("unknown", 3)
    (doubt,) = result.summary["doubts"]
    assert doubt["kind"] == "no_log"
    assert ".log" in doubt["message"]
