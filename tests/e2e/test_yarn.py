"""`spark-submit --deploy-mode cluster` on YARN: a ResourceManager and a NodeManager on the loopback interface."""

import json
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from xml.sax.saxutils import escape

import pytest

from jobs import lock, set_up
from pipeline.model.installation import ROOT, SAMPLE
from pipeline.report.expectation import find_mismatches
from pipeline.spark import java
from pipeline.spark.yarn import WAIT_TIME
from tests.e2e.processes import QUICK_JVM, SPARK_HOME, build_environment, run_daemon
from tests.lab import artifacts
from tests.support.texts import has_parts

pytestmark = [pytest.mark.full, pytest.mark.spark, pytest.mark.slow]

SERVER = "org.apache.hadoop.yarn.server"
JARS = (
    ("org.apache.hadoop", "hadoop-client-minicluster", "3.5.0"),
    ("org.bouncycastle", "bcprov-jdk18on", "1.82"),
    ("org.bouncycastle", "bcutil-jdk18on", "1.82"),
    ("org.bouncycastle", "bcpkix-jdk18on", "1.82"),
)
"""The daemons, built for the Hadoop client that PySpark ships, and what they need beside it."""
LISTENERS = (
    "resourcemanager",
    "resourcemanager.scheduler",
    "resourcemanager.resource-tracker",
    "resourcemanager.admin",
    "resourcemanager.webapp",
    "nodemanager",
    "nodemanager.localizer",
    "nodemanager.webapp",
)


def _write_settings(folder: Path) -> None:
    settings = {
        "resourcemanager.hostname": "127.0.0.1",
        "resourcemanager.scheduler.class": f"{SERVER}.resourcemanager.scheduler.fifo.FifoScheduler",
        "nodemanager.hostname": "127.0.0.1",
        "nodemanager.local-dirs": str(folder / "local"),
        "nodemanager.log-dirs": str(folder / "containers"),
        "nodemanager.disk-health-checker.enable": "false",
        "nodemanager.vmem-check-enabled": "false",
        "nodemanager.env-whitelist": "JAVA_HOME,PATH,JDK_JAVA_OPTIONS,SPARK_LOCAL_IP",
    }
    with ExitStack() as stack:
        for listener in LISTENERS:
            reserved = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
            settings[f"{listener}.address"] = f"127.0.0.1:{reserved.getsockname()[1]}"
    properties = "".join(
        f"<property><name>yarn.{name}</name><value>{escape(value)}</value></property>"
        for name, value in settings.items()
    )
    (folder / "conf").mkdir()
    (folder / "conf" / "yarn-site.xml").write_text(f"<configuration>{properties}</configuration>")
    logging = (ROOT / "conf" / "log4j2.properties").read_text()
    (folder / "conf" / "log4j2.properties").write_text(logging.replace("= warn", "= info"))


@pytest.fixture
def hadoop_conf(tmp_path: Path) -> Iterator[Path]:
    """The HADOOP_CONF_DIR of a running YARN."""
    cache = artifacts.find_cache() / "yarn"
    jars = [set_up.fetch_jar(*coordinates, cache, tmp_path / "ivy.log") for coordinates in JARS]
    _write_settings(tmp_path)
    variables = {
        "HADOOP_CONF_DIR": str(tmp_path / "conf"),
        "SPARK_DIST_CLASSPATH": ":".join(map(str, jars)),
        "JAVA_HOME": str(Path(java.find_on_machine()).resolve().parents[1]),
        "JDK_JAVA_OPTIONS": f"{QUICK_JVM} --add-opens=java.base/java.lang=ALL-UNNAMED",
    }
    manager, node = f"{SERVER}.resourcemanager.ResourceManager", f"{SERVER}.nodemanager.NodeManager"
    with (
        run_daemon(tmp_path, "Transitioned to active", manager, **variables),
        run_daemon(tmp_path, "Registered with ResourceManager", node, **variables),
    ):
        yield tmp_path / "conf"


def submit(
    hadoop_conf: Path, wheel: Path, tmp_path: Path, *arguments: str
) -> subprocess.CompletedProcess[str]:
    shutil.copy(ROOT / "jobs" / "main.py", tmp_path)
    (tmp_path / "own.yaml").write_text("run_id: night\n")
    command = [
        str(SPARK_HOME / "bin" / "spark-submit"), "--master", "yarn", "--deploy-mode", "cluster",
        "--num-executors", "1", "--py-files", str(wheel), "--files", "own.yaml",
        "--conf", f"spark.pyspark.python={sys.executable}",
        "--conf", "spark.yarn.maxAppAttempts=1",
        "--conf", "spark.driver.memoryOverhead=2g",
        "--conf", "spark.executor.memoryOverhead=2g",
        "--conf", f"spark.yarn.jars=local:{SPARK_HOME}/jars/*",
        "--conf", f"spark.yarn.stagingDir={tmp_path.as_uri()}",
        "--conf", "spark.sql.shuffle.partitions=2",
        "main.py", "--input", str(SAMPLE / "logs"), "--output", str(tmp_path / "out"), "--conf", "own.yaml",
        *arguments,
    ]  # fmt: skip
    environment = build_environment(
        HADOOP_CONF_DIR=str(hadoop_conf),
        SPARK_HOME=str(SPARK_HOME),
        SPARK_LOCAL_IP="127.0.0.1",
        JDK_JAVA_OPTIONS=QUICK_JVM,
    )
    return subprocess.run(
        command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
    )


def test_a_wait_for_the_lock_ends_before_yarn_gives_up(
    hadoop_conf: Path, wheel: Path, tmp_path: Path
) -> None:
    with lock.hold(str(tmp_path / "out")):
        submitted = submit(hadoop_conf, wheel, tmp_path, "--wait", "330")
    logs = tmp_path.glob("containers/*/*/std*")
    printed = "".join(file.read_text() for file in logs)
    assert submitted.returncode == 1
    assert has_parts(printed, f"warning: ... {WAIT_TIME}"), printed
    assert has_parts(printed, f"error: ... process {os.getpid()}"), printed


def test_audits_in_cluster_mode(hadoop_conf: Path, wheel: Path, tmp_path: Path) -> None:
    submitted = submit(hadoop_conf, wheel, tmp_path)
    printed = "".join(file.read_text() for file in tmp_path.glob("containers/*/*/stdout"))
    assert "kafka-transaction-audit show " in printed, printed + submitted.stderr[-3000:]
    assert submitted.returncode == 1
    run = tmp_path / "out" / "runs" / "night"
    summary = json.loads((run / "summary.json").read_text())
    assert (summary["verdict"], summary["exit_code"]) == ("failed", 1)
    findings = list(map(json.loads, (run / "findings.jsonl").read_text().splitlines()))
    assert find_mismatches(findings, json.loads((SAMPLE / "expect.json").read_text())) == []
