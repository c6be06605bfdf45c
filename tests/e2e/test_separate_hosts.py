"""Audits on a cluster of separate hosts. Each result is that of a local run, or an error that names the node."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest
from deltalake import DeltaTable

from pipeline.model.installation import ROOT, SAMPLES
from pipeline.report.expectation import find_mismatches
from tests.broker.conftest import VERSIONS
from tests.e2e import hosts
from tests.e2e.hosts import NODE_PYTHON
from tests.e2e.processes import QUICK_JVM, copy_checkout
from tests.e2e.sending_program import ORDERS_PER_TRANSACTION, TRANSACTION_COUNT
from tests.lab import artifacts
from tests.storage import servers
from tests.storage.programs import find_weed
from tests.support.texts import list_messages

pytestmark = [pytest.mark.spark, pytest.mark.slow]
full = pytest.mark.full

LOGS = "/copies/tonight"
OUTPUT = "/audits/output"
SHOP = ("--input", LOGS, "--output", OUTPUT)
MASTER = ("--spark", "--master", "spark://host:7077")
ON_CLUSTER = (*MASTER, "--conf", f"spark.pyspark.python={NODE_PYTHON}")
GUIDE = "docs/guides/cluster.md"
CLUSTER_ID = "c2VwYXJhdGUtaG9zdHMtMQ"
BROKER = "store:9092"
BROKER_SETTINGS = f"""
node.id=1
process.roles=broker,controller
listeners=PLAINTEXT://{BROKER},CONTROLLER://store:9093
controller.listener.names=CONTROLLER
controller.quorum.voters=1@store:9093
log.dirs=/tmp/kafka
offsets.topic.replication.factor=1
offsets.topic.num.partitions=2
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=2
"""
UNCHECKED_S = 35
"""The newest half minute of a running cluster is not checked."""


@pytest.fixture(scope="module")
def running_cluster(launcher, tmp_path_factory):
    with hosts.run_cluster(tmp_path_factory.mktemp("hosts")) as cluster:
        cluster.driver.check("cp", "-r", SAMPLES["shop"], LOGS)
        cluster.add_worker("worker1")
        yield cluster


@pytest.fixture
def cluster(running_cluster):
    """It has one worker, and `/audits` is empty."""
    yield running_cluster
    running_cluster.master.check("find", "/audits", "-mindepth", "1", "-delete", user="root")


@pytest.fixture
def worker2(cluster):
    """A second worker, which a test may damage."""
    host = cluster.add_worker("worker2")
    yield host
    host.power_off()


@pytest.fixture(scope="module")
def local_shop(running_cluster):
    """The result of the sample in a local run."""
    output = "/copies/local-shop"
    process = audit(running_cluster, "--input", LOGS, "--output", output)
    return read_result(running_cluster, process, output)


def audit(cluster, *arguments, **variables):
    return cluster.driver.run("./spark-submit.sh", *arguments, **variables)


def read_findings(cluster, output):
    (file,) = cluster.locate(output).glob("runs/*/findings.jsonl")
    text = file.read_text().replace(file.parent.name, "RUN").replace(f"--output {output}", "")
    return list(map(json.loads, text.splitlines()))


def read_result(cluster, process, output):
    """Returns the exit code and the whole findings of the only run of an output."""
    assert process.returncode in (0, 1, 3), process.stderr
    return process.returncode, read_findings(cluster, output)


def read_example(page, words):
    """Returns the first block of a page that has these words."""
    blocks = re.findall(r"^```\w*\n(.*?)^```", (ROOT / page).read_text(), re.M | re.S)
    return next(block for block in blocks if words in block)


def assert_node_is_named(cluster, process, *names):
    assert process.returncode == 4, process.stdout + process.stderr
    (line,) = list_messages(process.stderr)
    assert [name for name in ("executor", *names) if name not in line] == [], line
    assert not list(cluster.locate(OUTPUT).glob("runs/*/summary.json"))
    assert not list(cluster.locate(OUTPUT).glob(".executor-probe*"))


def hide(host, folder):
    """Puts an empty folder that all may write to in place of a shared one, as if the host had not mounted that."""
    host.check("mount", "-t", "tmpfs", "none", folder, user="root")


@contextmanager
def pause_at(cluster, stage, *arguments):
    """Runs an audit. The block begins with a stage, and meanwhile the driver's Python stands still.

    Yields a process that has its results after the block.
    """
    # The shell stays, because `nsenter` would stop with its own child.
    script = './spark-submit.sh "$@" & echo $! >~/audit.pid; wait $!'
    command = cluster.driver.build_command("bash", "-c", script, "bash", *arguments)
    result = subprocess.CompletedProcess(command, None, "", "")
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    process = subprocess.Popen(command, text=True, umask=0o022, **pipes)
    for line in process.stderr:
        result.stderr += line
        if stage in line:
            break
    assert stage in result.stderr, result.stderr
    pid = (cluster.driver.disk / "home/audit/audit.pid").read_text().strip()
    cluster.driver.check("bash", "-c", f"kill -STOP {pid}")
    try:
        yield result
    finally:
        cluster.driver.check("bash", "-c", f"kill -CONT {pid}")
    result.stdout, rest = process.communicate()
    result.stderr += rest
    result.returncode = process.returncode


def test_the_command_of_the_readme(cluster):
    process = cluster.driver.run("bash", "-c", read_example("README.md", "spark://host:7077"))
    exit_code, findings = read_result(cluster, process, "/audits")
    expect = json.loads((SAMPLES["shop"].parent / "expect.json").read_text())
    assert (exit_code, find_mismatches(findings, expect)) == (1, [])
    owners = {file.stat().st_uid for file in cluster.locate("/audits/bronze").rglob("*.parquet")}
    assert hosts.USERS["spark"] in owners


@full
def test_the_command_of_the_guide_with_a_file_that_nobody_can_read(cluster, worker2):
    """That is a fact about the copy, and no fault of a node."""
    file = min(cluster.locate(LOGS).rglob("stock-0/*.log"))
    mode = file.stat().st_mode
    file.chmod(0)
    try:
        process = cluster.driver.run("bash", "-c", read_example(GUIDE, "spark://host:7077"))
        result = read_result(cluster, process, "/audits")
        assert result == read_result(cluster, audit(cluster, *SHOP), OUTPUT)
    finally:
        file.chmod(mode)


@full
def test_executors_without_the_drivers_python_take_that_of_their_path(cluster, local_shop):
    path = ("--conf", "spark.executorEnv.PATH=/opt/audit/bin:/usr/bin:/bin")
    assert read_result(cluster, audit(cluster, *SHOP, *MASTER, *path), OUTPUT) == local_shop


@full
@pytest.mark.parametrize(
    ("python", "cause"),
    [("/opt/missing/bin/python", "/opt/missing/bin/python"), ("/tmp/empty/bin/python", "pyarrow")],
    ids=["missing", "without the audit"],
)
def test_a_wrong_python_is_named(cluster, python, cause):
    cluster.hosts["worker1"].check(NODE_PYTHON, "-m", "venv", "--without-pip", "/tmp/empty")
    process = audit(cluster, *SHOP, *MASTER, "--conf", f"spark.pyspark.python={python}")
    assert_node_is_named(cluster, process, cause, "spark.pyspark.python")
    host = r"\((worker1|10\.222\.0\.3) executor|executor on (worker1|10\.222\.0\.3)"
    logs = "".join(log.read_text() for log in cluster.locate(OUTPUT).glob("spark.log"))
    assert re.search(host, process.stderr + logs)


@full
@pytest.mark.parametrize(("folder", "path"), [(LOGS, LOGS), ("/audits", OUTPUT)])
def test_one_node_lacks_a_mount(cluster, worker2, folder, path):
    hide(worker2, folder)
    process = audit(cluster, *SHOP, *ON_CLUSTER)
    assert_node_is_named(cluster, process, "worker2", "user spark", path)
    assert worker2.check("find", folder, "-mindepth", "1") == ""


@full
@pytest.mark.parametrize("stage", ["finding files", "replaying producers"])
def test_a_node_without_the_output_joins_later(cluster, stage):
    try:
        with pause_at(cluster, stage, *SHOP, *ON_CLUSTER) as process:
            late = cluster.add_host("worker2", "spark")
            hide(late, "/audits")
            hosts.start_worker(late)
            cluster.hosts["worker1"].power_off()
        assert_node_is_named(cluster, process, "worker2", "user spark", OUTPUT)
        assert late.check("find", "/audits", "-mindepth", "1") == ""
    finally:
        cluster.add_host("worker2", "spark").power_off()
        cluster.add_worker("worker1")


@full
def test_a_file_that_only_the_driver_can_read(cluster):
    file = min(cluster.locate(LOGS).rglob("stock-0/*.log"))
    mode = file.stat().st_mode
    file.chmod(0o600)
    try:
        process = audit(cluster, *SHOP, *ON_CLUSTER)
    finally:
        file.chmod(mode)
    assert_node_is_named(cluster, process, "worker1", "user spark", f"stock-0/{file.name}")


@full
@pytest.mark.parametrize("mode", [0o755, 0o777], ids=["executor", "driver"])
def test_one_user_cannot_write_into_the_folders_of_the_other(cluster, mode):
    output = cluster.locate(OUTPUT)
    cluster.driver.check("mkdir", OUTPUT)
    for kind in ("access", "default"):
        os.removexattr(output, f"system.posix_acl_{kind}")
    output.chmod(mode)
    process = audit(cluster, *SHOP, *ON_CLUSTER)
    assert_node_is_named(cluster, process, "worker1", "user spark", OUTPUT)


@full
def test_a_host_dies_during_the_replay(cluster, worker2, local_shop):
    both = (
        "--conf",
        "spark.cores.max=2",
        "--conf",
        "spark.scheduler.minRegisteredResourcesRatio=1",
    )
    with pause_at(cluster, "replaying coordinators", *SHOP, *ON_CLUSTER, *both) as process:
        worker2.power_off()
    assert read_result(cluster, process, OUTPUT) == local_shop
    (log,) = cluster.locate(OUTPUT).glob("runs/*/spark.log")
    assert "Lost executor" in log.read_text()


@full
def test_a_declared_table_and_publishing(cluster, worker2):
    example = "/copies/delta-table"
    cluster.driver.check("cp", "-r", "docs/examples/delta-table", example)
    declared = ("--input", f"{example}/kafka", "--conf", f"{example}/audit.yaml")
    results = []
    for name, options in (("local", ()), ("cluster", (*ON_CLUSTER, *read_umask_option()))):
        output, target = f"/audits/{name}", f"/audits/{name}-lake"
        process = audit(cluster, *declared, "--output", output, "--publish", target, *options)
        result = read_result(cluster, process, output)
        table = DeltaTable(cluster.locate(f"{target}/finding")).to_pyarrow_table()
        published = sorted(table["finding_id"].to_pylist())
        assert published == sorted(finding["finding_id"] for finding in result[1])
        results.append(result)
    assert results[0] == results[1]
    assert "delivery" in {finding["code"] for finding in results[0][1]}


def read_umask_option():
    return shlex.split(re.search(r"`(--conf \S+umask-mode=\d+)`", (ROOT / GUIDE).read_text())[1])


@full
def test_a_target_that_only_the_driver_has(cluster, local_shop):
    process = audit(cluster, "publish", "/tmp/lake", "--output", "/copies/local-shop", *ON_CLUSTER)
    assert_node_is_named(cluster, process, "worker1", "user spark", "/tmp/lake")
    assert cluster.driver.check("find", "/tmp/lake", "-mindepth", "1") == ""
    assert not (cluster.hosts["worker1"].disk / "tmp/lake").exists()


@full
def test_a_packed_environment(cluster, local_shop, tmp_path):
    """The hosts reach no index of packages, so the test itself runs the commands that pack."""
    *packing, submit = read_example(GUIDE, "--archives").replace("\\\n", "").splitlines()
    clone = copy_checkout(tmp_path / "clone")
    path = {"PATH": f"{sys.base_prefix}/bin:{os.environ['PATH']}", "PYTHONPATH": ""}
    subprocess.run(
        ["bash", "-ec", "\n".join(packing)], cwd=clone, env=os.environ | path, check=True
    )
    archive = shutil.move(clone / "audit.tar.gz", cluster.driver.disk / "home/audit")
    Path(archive).chmod(0o644)
    shutil.rmtree(clone)
    worker = cluster.hosts["worker1"]
    hide(worker, "/opt/audit")
    try:
        process = cluster.driver.run("bash", "-c", f"cd; {shlex.quote(str(ROOT))}/{submit}")
    finally:
        worker.check("umount", "/opt/audit", user="root")
    assert read_result(cluster, process, "/audits") == local_shop


@pytest.fixture(scope="module")
def store(running_cluster):
    """A host with a broker, which has the records of `sending_program`, and with an S3 server that checks keys."""
    mounts = {
        "/opt/kafka": artifacts.fetch_broker(VERSIONS[0]),
        "/opt/weed": Path(find_weed()).resolve().parents[1],
    }
    host = running_cluster.add_host("store", "spark", mounts)
    keys = [{"accessKey": key, "secretKey": servers.SECRET} for key in (servers.KEY, "admin")]
    identities = {"identities": [{"name": "audit", "credentials": keys, "actions": ["Admin"]}]}
    for name, text in (("s3.json", json.dumps(identities)), ("kafka.conf", BROKER_SETTINGS)):
        host.check("bash", "-c", f'echo "$0" >{name}', text)
    java = ("java", *QUICK_JVM.split(), "-Xmx256m", "-cp", "/opt/kafka/*")
    host.check(*java, "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", "kafka.conf")
    host.start_service("Kafka Server started", *java, "kafka.Kafka", "kafka.conf")
    python = partial(running_cluster.driver.check, ".venv/bin/python")
    python("-m", "tests.e2e.sending_program", BROKER, f"{running_cluster.driver.home}/sends.csv")
    sent_at = time.monotonic()
    host.start_service(
        "Start Seaweed S3 API Server", "/opt/weed/bin/weed", "server", "-dir=/tmp", "-ip=store", "-s3",
        "-s3.config=s3.json", "-s3.port.iceberg=0", "-master.telemetry=false",
        "-master.volumeSizeLimitMB=64", "-volume.max=32",
    )  # fmt: skip
    make_bucket = "from tests.storage.servers import make_bucket; make_bucket('store:8333')"
    python("-c", make_bucket, **servers.build_aws_variables("http://store:8333"))
    time.sleep(max(sent_at + UNCHECKED_S - time.monotonic(), 0))
    yield host
    host.power_off()


def compare_fetches(cluster, folder, *arguments, **variables):
    """Audits the broker locally and on the cluster, and returns what both have found."""
    results = []
    for name, options in (("local", ()), ("cluster", ON_CLUSTER)):
        output = f"{folder}/{name}"
        own = [word.replace("NAME", name) for word in arguments]
        fetch = ("--bootstrap-server", BROKER, "--output", output, "--run-id", "night")
        process = audit(cluster, *fetch, *own, *options, **variables)
        assert process.returncode in (0, 1), process.stdout + process.stderr
        read = (".venv/bin/python", "-m", "tests.e2e.reading_program", output, "night")
        results.append(json.loads(cluster.driver.check(*read, **variables)))
        results[-1]["exit_code"] = process.returncode
    assert results[0] == results[1]
    return results[0]


@full
@pytest.mark.broker
def test_a_fetch_into_s3_whose_keys_only_the_driver_has(cluster, worker2, store):
    variables = servers.build_aws_variables("http://store:8333")
    result = compare_fetches(cluster, "s3://audits", "--copy", "/audits/copy-NAME", **variables)
    assert (result["exit_code"], result["transaction_count"]) == (0, TRANSACTION_COUNT)
    files = cluster.locate("/audits/copy-cluster").glob("*/orders-*/0*")
    assert {file.stat().st_uid for file in files} == {hosts.USERS["spark"]}


@full
@pytest.mark.broker
def test_a_file_of_sends_that_only_the_driver_has(cluster, worker2, store):
    producer = {
        "producer": "shop",
        "sent": {"file": "sends.csv", "time": "time"},
        "outputs": ["orders"],
        "by": {"input": "id", "output": "key"},
        "max_delay": "10s",
    }
    settings = json.dumps({"applications": [producer]})
    cluster.driver.check("bash", "-c", 'echo "$0" >~/audit.yaml', settings)
    result = compare_fetches(cluster, "/audits", "--conf", f"{cluster.driver.home}/audit.yaml")
    losses = [row for row in result["findings"] if row["code"] == "delivery"]
    assert [(row["class"], row["record_count"]) for row in losses] == [
        ("lost", ORDERS_PER_TRANSACTION)
    ]
    assert result["exit_code"] == 1
