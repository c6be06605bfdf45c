"""Starts `spark_shell` with the Kafka source of a release of Spark."""

import subprocess
import sys
from pathlib import Path

import pyspark

from pipeline.model.installation import ROOT
from tests.e2e import oldest_spark
from tests.e2e.processes import build_environment
from tests.lab.artifacts import fetch_spark_source

RELEASES = [oldest_spark.VERSION, pyspark.__version__]
"""The oldest and the newest Spark that the audit supports."""


def start_shell(release: str, folder: Path) -> subprocess.Popen[str]:
    """Takes the newest release or any release 3.5, whose Kafka source then runs on the oldest Spark."""
    if release == pyspark.__version__:
        python, jars, variables = Path(sys.executable), fetch_spark_source(), {}
    else:
        python = oldest_spark.make_python(folder / "venv")
        jars = oldest_spark.fetch_source(release)
        variables = {"AUDIT_JARS": str(oldest_spark.fetch_delta())}
    return subprocess.Popen(
        [python, "-m", "tests.lab.pipelines.spark_shell", folder / "spark.log", "--jars", jars],
        cwd=ROOT,
        env=build_environment(**variables),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
