"""What `pipeline/spark_compat.py` hides has the same result on the oldest Spark. No test starts a JVM."""

import pytest

from pipeline.model.installation import ROOT
from tests.e2e import oldest_spark
from tests.e2e.processes import run_command

pytestmark = pytest.mark.slow
PRINT_SCHEMA = """
from pyspark import __version__
from pyspark.sql.types import StructType
from pipeline.spark_compat import convert_schema
print(__version__, convert_schema(StructType().add("sent", "timestamp")))
"""


def test_timestamps_are_converted_to_utc(tmp_path):
    python = oldest_spark.make_python(tmp_path / "python")
    process = run_command(python, "-c", PRINT_SCHEMA, cwd=tmp_path, PYTHONPATH=str(ROOT))
    assert process.returncode == 0, process.stderr
    assert process.stdout.strip() == f"{oldest_spark.VERSION} sent: timestamp[us, tz=UTC]"
