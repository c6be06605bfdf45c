"""The audit gives the same findings in a session of Spark Connect. That needs a process of its own."""

import os
import subprocess
import sys

import pytest

from pipeline.model.installation import ROOT
from pipeline.settings.config import Config
from pipeline.spark.session import find_delta_jars
from tests.e2e.processes import QUICK_JVM, run_command, run_connect_server
from tests.publishing.nights import store_night
from tests.publishing.test_merges import read
from tests.support import harness
from tests.support.recordings import recording
from tests.support.score import read_findings

pytestmark = pytest.mark.spark

PROGRAM = """
import sys
from pyspark.sql import SparkSession
from jobs import cli
from pipeline import catalog
from pipeline.spark.tasks import SparkTasks
from pipeline.storage.tables.job_names import JobThreads, name_jobs, name_subject

spark = SparkSession.builder.remote("local[2]").config(map={
    "spark.connect.grpc.binding.address": "127.0.0.1",
    "spark.ui.enabled": "false",
    "spark.sql.shuffle.partitions": "2",
}).getOrCreate()
spark.addTag("own")
with name_jobs(spark, "reading 2 files, 1 MiB"), name_subject("a"), JobThreads(1) as pool:
    assert pool.submit(spark.getTags).result() == {"own", "reading 2 files 1 MiB: a"}
assert cli.run(["--input", sys.argv[1], "--output", "out", "--run-id", "night", "--conf", "audit.yaml"]) == 1
assert spark.getTags() == {"own"}
catalog.open_tables(spark, "out")
assert spark.sql("SELECT * FROM silver_lso WHERE pinned_to_offset IS NULL").count() == 4
"""


@pytest.mark.slow
def test_an_audit_through_spark_connect(tmp_path):
    logs = recording("06") / "logs"
    (tmp_path / "audit.yaml").write_text("{deep: true, gate: {records: {unique: [h-topic]}}}")
    variables = {
        "PYTHONPATH": str(ROOT),
        "SPARK_LOCAL_IP": "127.0.0.1",
        "SPARK_SUBMIT_OPTS": QUICK_JVM,
        "PYSPARK_SUBMIT_ARGS": "pyspark-shell",
    }
    command = [sys.executable, "-c", PROGRAM, str(logs)]
    subprocess.run(command, cwd=tmp_path, env=os.environ | variables, check=True)
    findings = read_findings(tmp_path / "out" / "runs" / "night")
    audit = harness.read(logs, Config(deep=True))
    expected = audit.detect()
    assert findings == [row.to_row("night") | {"status": "new"} for row in expected]


@pytest.mark.full
def test_publishing_needs_no_plugin_of_delta(launcher, tmp_path):
    """The second night inserts, updates and deletes rows."""
    lake = tmp_path / "lake"
    nights = {1: {"a": "new", "b": "new"}, 2: {"a": "open", "c": "new"}}
    with run_connect_server(tmp_path / "server", find_delta_jars(), {}) as address:
        for night, statuses in nights.items():
            output = store_night(
                tmp_path / "out", night, statuses, metrics=(), cluster_id="it's ${x}"
            )
            process = run_command(
                launcher, "publish", lake, "--output", output, SPARK_REMOTE=address
            )
            assert process.returncode == 0, process.stderr
    assert read(lake, "run", "run_id", "is_latest") == [("n1", False), ("n2", True)]
    assert read(lake, "finding", "topic", "status") == [
        ("a", "open"),
        ("b", "not_seen"),
        ("c", "open"),
    ]
    assert read(lake, "affected_range", "topic", "first_offset") == [("a", 2), ("b", 1), ("c", 2)]


@pytest.mark.full
def test_the_history_of_a_table_is_read(tmp_path):
    program = ROOT / "tests/e2e/history_in_session.py"
    settings = {"spark.sql.warehouse.dir": str(tmp_path / "warehouse")}
    with run_connect_server(tmp_path / "server", find_delta_jars(), settings) as address:
        process = run_command(
            sys.executable, program, tmp_path, SPARK_REMOTE=address, PYTHONPATH=str(ROOT)
        )
    assert process.returncode == 0, process.stderr
