"""Surroundings for the processes that these tests start: folders, environments and daemons."""

import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pyspark
import pytest

from pipeline.model.installation import ROOT, SAMPLES
from tests.lab.broker import find_free_port
from tests.lab.program import NO_VERIFICATION

SPARK_HOME = Path(pyspark.__file__).parent
QUICK_JVM = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"


def copy_checkout(folder: Path) -> Path:
    """Copy what a start and a build need, without an environment."""
    samples = (logs.parent.relative_to(ROOT) for logs in SAMPLES.values())
    for name in (
        "conf",
        "docs",
        "jobs",
        "kafka_transaction_audit",
        "notebooks",
        "pipeline",
        "schemas",
        *samples,
    ):
        shutil.copytree(ROOT / name, folder / name, ignore=shutil.ignore_patterns("__pycache__"))
    for name in (
        "spark-submit.sh",
        "setup.cfg",
        "setup.py",
        "constraints.txt",
        ".python-version",
        "pyproject.toml",
        "README.md",
    ):
        shutil.copy2(ROOT / name, folder / name)
    return folder


def build_environment(**changes: str) -> dict[str, str]:
    """Returns the environment without what leads to this checkout, the tests' Spark or an AWS account."""
    dropped = (
        "PYTHONPATH",
        "PYTHONSAFEPATH",
        "PYTEST_ADDOPTS",
        "VIRTUAL_ENV",
        "AUDIT_JARS",
        "PYSPARK_",
        "SPARK_",
        "AWS_",
    )
    kept = {name: value for name, value in os.environ.items() if not name.startswith(dropped)}
    return kept | changes


def isolate_from_network() -> list[str]:
    """Returns a command prefix that leaves only the loopback interface, where the system allows that."""
    script = 'ip link set lo up && exec "$@"'
    prefix = ["unshare", "--net", "--map-root-user", "bash", "-c", script, "bash"]
    if subprocess.run([*prefix, "true"], capture_output=True, check=False).returncode != 0:
        print("network namespaces are not available here: the run keeps its network")
        return []
    return prefix


def hide_driver(home: Path) -> list[str]:
    """Returns a command prefix that hides the driver's folder and code. Skips the test if the system forbids that."""
    hidden = [home, *(ROOT / name for name in ("conf", "jobs", "pipeline", "schemas", "tests"))]
    mounts = "".join(f"mount -t tmpfs none {shlex.quote(str(path))} && " for path in hidden)
    prefix = ["unshare", "--mount", "--map-root-user", "bash", "-c", mounts + 'exec "$@"', "bash"]
    if run_command(*prefix, "true").returncode != 0:
        pytest.skip("mount namespaces are not available, so the driver's folders cannot be hidden")
    return prefix


def format_settings(settings: Mapping[str, str]) -> list[str]:
    """Returns Spark settings as options of spark-submit."""
    return [word for name, value in settings.items() for word in ("--conf", f"{name}={value}")]


def run_command(
    *command: str | Path, cwd: Path | None = None, **variables: str
) -> subprocess.CompletedProcess[str]:
    """Runs a command in `build_environment` and captures what it prints."""
    environment = build_environment(**variables)
    return subprocess.run(command, cwd=cwd, env=environment, capture_output=True, text=True)


def run_module(*arguments: str | Path, **variables: str) -> subprocess.CompletedProcess[str]:
    """Runs `python -m` in this checkout with the test's environment, in a process group of its own."""
    return subprocess.run(
        [sys.executable, "-m", *arguments],
        cwd=ROOT,
        env=os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_ADDOPTS": ""} | variables,
        start_new_session=True,
        capture_output=True,
        text=True,
    )


def write_script(file: Path, script: str) -> Path:
    """Writes an executable shell script that stands in for a program."""
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(f"#!/bin/sh\n{script}\n")
    file.chmod(0o755)
    return file


def make_misleading_folder(folder: Path) -> Path:
    """Makes a working folder whose modules end any process that imports them instead of the real ones."""
    folder.mkdir()
    for name in ("pipeline", "jobs", "schemas", "pyspark", "queue"):
        (folder / f"{name}.py").write_text(f"raise SystemExit('{name} of the wrong folder')\n")
    return folder


@contextmanager
def run_standalone_cluster(
    folder: Path, workers: int = 1, cores: int = 2, prefix: Sequence[str] = (), **variables: str
) -> Iterator[str]:
    """Runs a cluster on loopback and yields its address. Worker N has its log and files in `folder/worker-N`.

    The prefix is put before the command of each worker. Executors inherit the variables.
    """
    package = "org.apache.spark.deploy"
    ports = ("--port", "0", "--webui-port", "0")
    variables = {"JDK_JAVA_OPTIONS": "", "SPARK_DAEMON_JAVA_OPTS": QUICK_JVM} | variables
    with ExitStack() as stack:
        master = run_daemon(
            folder,
            r"spark://127\.0\.0\.1:\d+",
            f"{package}.master.Master",
            "--host",
            "127.0.0.1",
            *ports,
            # By default, ten lost executors can end an application.
            SPARK_MASTER_OPTS="-Dspark.deploy.maxExecutorRetries=-1",
        )
        address = stack.enter_context(master)
        for number in range(workers):
            home = folder / f"worker-{number}"
            size = ("--cores", str(cores), "--memory", "1g", "--work-dir", str(home.absolute()))
            host = "localhost" if number else "127.0.0.1"  # For Spark, these are two hosts.
            command = (f"{package}.worker.Worker", "--host", host, *ports, *size, address)
            stack.enter_context(
                run_daemon(home, "registered with master", *command, prefix=prefix, **variables)
            )
        yield address


@contextmanager
def run_connect_server(
    folder: Path,
    jars: Sequence[str],
    settings: Mapping[str, str],
    prefix: Sequence[str] = (),
    **variables: str,
) -> Iterator[str]:
    """Runs a server of Spark Connect that has Delta, but not Delta's plugin for Connect. Yields its address."""
    port = find_free_port()
    own_settings = {
        "spark.master": "local[2]",
        "spark.ui.enabled": "false",
        "spark.driver.extraClassPath": os.pathsep.join(jars),
        "spark.driver.extraJavaOptions": " ".join(
            ("-XX:ReservedCodeCacheSize=200m", "-XX:MetaspaceSize=256m", "-Xms1g", *NO_VERIFICATION)
        ),
        "spark.connect.grpc.binding.address": "127.0.0.1",
        "spark.connect.grpc.binding.port": str(port),
        "spark.sql.extensions": "io.delta.sql.DeltaSparkSessionExtension",
        "spark.sql.catalog.spark_catalog": "org.apache.spark.sql.delta.catalog.DeltaCatalog",
        "spark.databricks.delta.snapshotPartitions": "1",
        "spark.databricks.delta.writeChecksumFile.enabled": "false",
    }
    command = [
        "org.apache.spark.deploy.SparkSubmit",
        *format_settings({**own_settings, **settings}),
    ]
    command += [
        "--class",
        "org.apache.spark.sql.connect.service.SparkConnectServer",
        "spark-internal",
    ]
    variables["PYSPARK_PYTHON"] = sys.executable
    with run_daemon(folder, "Spark Connect server started", *command, prefix=prefix, **variables):
        yield f"sc://127.0.0.1:{port}"


@contextmanager
def run_daemon(
    folder: Path, ready: str, *command: str, prefix: Sequence[str] = (), **variables: str
) -> Iterator[str]:
    """Runs a Java class on Spark's class path, and yields the text of its log that matches `ready`."""
    folder.mkdir(parents=True, exist_ok=True)
    log = folder / f"{command[0].rpartition('.')[2]}.log"
    defaults = {
        "SPARK_HOME": str(SPARK_HOME),
        "SPARK_LOCAL_IP": "127.0.0.1",
        "JDK_JAVA_OPTIONS": QUICK_JVM,
    }
    words = [*prefix, str(SPARK_HOME / "bin" / "spark-class"), *command]
    with run_server(log, ready, words, **defaults | variables) as text:
        yield text


@contextmanager
def run_server(log: Path, ready: str, command: Sequence[str], **variables: str) -> Iterator[str]:
    """Runs a program in the folder of its log, and yields the text of that log that matches `ready`."""
    environment = build_environment(**variables)
    with log.open("wb") as sink:
        process = subprocess.Popen(
            command, cwd=log.parent, env=environment, stdout=sink, stderr=sink
        )
    try:
        until = time.monotonic() + 180
        while not (match := re.search(ready, log.read_text())):
            assert process.poll() is None, log.read_text()
            assert time.monotonic() < until, log.read_text()
            time.sleep(0.2)
        yield match[0]
    finally:
        process.terminate()
        process.wait(60)
