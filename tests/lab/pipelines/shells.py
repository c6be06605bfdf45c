"""Starts `job_shell` with the Kafka source of a release of Spark."""

import os
import shlex
import subprocess
import sys
from pathlib import Path

import pyspark

from pipeline.model.installation import ROOT
from pipeline.spark import java
from pipeline.spark.session import find_delta_jars
from tests.e2e.processes import build_environment
from tests.lab.artifacts import fetch_files, fetch_spark_source, install_packages
from tests.storage.programs import install_java

OLD_RELEASE = "3.5.10"
"""The audit does not run on it, but the jobs that it checks may."""
RELEASES = [OLD_RELEASE, pyspark.__version__]


def _fetch_old_jars(source_version: str) -> list[str]:
    folder = fetch_files(
        f"spark-job-{source_version}",
        f"org.apache.spark:spark-sql-kafka-0-10_2.12:{source_version}",
        f"org.apache.spark:spark-token-provider-kafka-0-10_2.12:{source_version}",
        "org.apache.commons:commons-pool2:2.11.1",
        "org.apache.kafka:kafka-clients:3.4.1",
        "io.delta:delta-spark_2.12:3.3.3",
        "io.delta:delta-storage:3.3.3",
    )
    return sorted(map(str, folder.glob("*.jar")))


def start_shell(release: str, folder: Path) -> subprocess.Popen[str]:
    """Takes the newest release or any release 3.5, whose Kafka source then runs on `OLD_RELEASE`."""
    if release == pyspark.__version__:
        python = Path(sys.executable)
        jars = [*fetch_spark_source().split(","), *find_delta_jars()]
        variables = java.build_environment()
    else:
        # It needs the distutils of setuptools.
        packages = (f"pyspark=={OLD_RELEASE}", "setuptools", "confluent-kafka")
        name = f"job-pyspark-{OLD_RELEASE}-{sys.implementation.cache_tag}"
        python = install_packages(name, *packages) / "python"
        jars = _fetch_old_jars(release)
        variables = {"JAVA_HOME": str(install_java(17))}
    options = ["--driver-class-path", os.pathsep.join(jars)]
    options += ["--driver-java-options", "-XX:TieredStopAtLevel=1", "pyspark-shell"]
    with (folder / "spark.log").open("a") as log:
        return subprocess.Popen(
            [python, "-m", "tests.lab.pipelines.job_shell"],
            cwd=folder,
            env=build_environment(
                PYTHONPATH=str(ROOT),
                PYSPARK_PYTHON=str(python),
                PYSPARK_SUBMIT_ARGS=shlex.join(options),
                SPARK_LOCAL_IP="127.0.0.1",
                **variables,
            ),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
            text=True,
        )
