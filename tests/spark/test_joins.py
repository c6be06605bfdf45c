"""The detectors find the same when Spark shuffles their rows, as it does for large tables."""

import pytest

from pipeline.detect import BY_CODE
from pipeline.spark.tasks import SparkTasks
from pipeline.storage import workers
from tests import harness
from tests.plant import PLANTS, plant
from tests.recordings import recording

FULL = ["committed_hidden", "exact_duplicate", "race_regression", "deleted_at_join"]


@pytest.mark.spark
@pytest.mark.parametrize(
    "name", ["snapshot_mismatch", *(pytest.param(name, marks=pytest.mark.full) for name in FULL)]
)
def test_a_join_in_spark_gives_the_same_findings(name, spark, tmp_path):
    planted = plant(name, recording(PLANTS[name].recording) / "logs", tmp_path / "logs")
    facts, detector = harness.read(tmp_path), BY_CODE[planted.must["code"]]
    expected = [finding.columns for finding in detector.find(facts)]
    with workers.use_engine(SparkTasks(spark)):
        assert [finding.columns for finding in detector.find(facts)] == expected != []
