"""Two nights of a real broker go into S3, on a cluster that keeps losing its executors."""

import json
import os
import random
import re
import subprocess
import time

import pyarrow as pa
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from deltalake import write_deltalake

import schemas
from jobs import cli
from pipeline.storage import store
from pipeline.storage.tables.run_tables import RunTables
from tests.broker.conftest import VERSIONS, run_lab
from tests.e2e import processes
from tests.e2e.executors import count_started_tasks, find_busy_executor, kill_executor
from tests.e2e.test_production import UNCHECKED_S
from tests.lab.program import NO_VERIFICATION
from tests.storage import servers

pytestmark = [
    pytest.mark.full,
    pytest.mark.slow,
    pytest.mark.spark,
    pytest.mark.broker,
    pytest.mark.timeout(2400),
]

SEED = int(os.environ.get("AUDIT_KILL_SEED", "1"))
RUN_IDS = ("night-1", "night-2")
OUTPUT = "s3://audits/prod"
SETTINGS = {
    "spark.dynamicAllocation.enabled": "true",
    "spark.dynamicAllocation.shuffleTracking.enabled": "true",
    "spark.executor.extraJavaOptions": " ".join((processes.QUICK_JVM, *NO_VERIFICATION)),
    "spark.ui.enabled": "false",
    "spark.sql.shuffle.partitions": "2",
    # Otherwise Spark waits for a dead executor, or for one that is busy.
    "spark.shuffle.io.maxRetries": "0",
    "spark.locality.wait": "0",
    # Stages overlap, so one task can meet several kills.
    "spark.task.maxFailures": "8",
}
SPECULATION = {
    "spark.eventLog.enabled": "true",
    "spark.eventLog.compress": "false",
    "spark.speculation": "true",
    "spark.speculation.quantile": "0.5",
    "spark.speculation.multiplier": "1",
    "spark.speculation.efficiency.enabled": "false",
}
MOST_TASKS = {"comparing": 60, "detecting": 30, "replaying": 20}
"""A kill comes after at most so many tasks of a stage with this first word. The other stages have very few."""


class Pipelines:
    """`shipping` copies orders to a topic in transactions, and `archive` writes them to a Delta table."""

    def __init__(self, lab, table):
        self._address = {"bootstrap.servers": lab.cluster.bootstrap}
        self._table = table
        self._end = 0
        lab.create_topic("orders", 2)
        lab.create_topic("parcels", 2)

    def declare(self):
        table = {"table": str(self._table), "partition": "partition", "offset": "offset"}
        common = {"outputs_per_input": 1, "max_delay": "2s"}
        return [
            {"group": "shipping", "outputs": "parcels", "by": "key", **common},
            {"group": "archive", "outputs": table, **common},
        ]

    def work(self):
        """Of 100 orders, `shipping` loses 2 and `archive` loses 3."""
        offsets = range(self._end, self._end + 50)
        self._end = offsets.stop
        orders = [(partition, offset) for partition in range(2) for offset in offsets]
        ends = [TopicPartition("orders", partition, self._end) for partition in range(2)]
        self._send(Producer(self._address), "orders", orders)

        shipping = Consumer(self._address | {"group.id": "shipping"})
        producer = Producer(self._address | {"transactional.id": "shipping"})
        producer.init_transactions(120)
        for end_transaction in (producer.abort_transaction, producer.commit_transaction):
            producer.begin_transaction()
            self._send(producer, "parcels", orders[:20] + orders[22:])
            producer.send_offsets_to_transaction(ends, shipping.consumer_group_metadata())
            end_transaction()
        shipping.close()

        rows = [{"partition": partition, "offset": offset} for partition, offset in orders]
        write_deltalake(self._table, pa.Table.from_pylist(rows[:70] + rows[73:]), mode="append")
        archive = Consumer(self._address | {"group.id": "archive"})
        archive.commit(offsets=ends, asynchronous=False)
        archive.close()
        time.sleep(UNCHECKED_S)

    def _send(self, producer, topic, orders):
        for partition, offset in orders:
            producer.produce(topic, b"order", key=f"{partition}-{offset}", partition=partition)
        assert producer.flush(120) == 0


def list_stages(log):
    """Leaves out the lines that only say how long a stage has lasted."""
    lines = re.findall(r"(?m)^progress: \S+ (.*)\n", log.read_text())
    return [line for line in lines if not re.search(r" \(\d+ min", line)]


def disturb(audit, log, cluster, rng):
    """Kills an executor after some tasks of each stage, or at its end if it has fewer. Returns these stages."""
    disturbed = []
    number = 0
    while audit.poll() is None:
        time.sleep(0.1)
        if len(stages := list_stages(log)) <= number:
            continue
        stage = stages[number]
        number += 1
        before = count_started_tasks(cluster)
        due = before + rng.randint(1, MOST_TASKS.get(stage.split()[0], 2))
        while audit.poll() is None and len(list_stages(log)) == number:
            if count_started_tasks(cluster) >= due:
                break
            time.sleep(0.1)
        task_count = count_started_tasks(cluster) - before
        if task_count and kill_executor(find_busy_executor(cluster)):
            print(f"killed after {task_count} tasks of: {stage}")
            disturbed.append(stage)
    return disturbed


def read_findings(output, run_id):
    lines = store.read_lines(f"{output}/runs/{run_id}/findings.jsonl")
    return [json.loads(line.replace(output, "OUTPUT")) for line in lines]


def count_rows(output, run_id):
    tables = RunTables(output, run_id)
    return {table.name: len(tables.read(table)) for table in schemas.TABLES}


@pytest.fixture
def aws_variables(tmp_path_factory, monkeypatch):
    with servers.start_seaweedfs(tmp_path_factory.mktemp("seaweedfs")) as endpoint:
        servers.use_server(endpoint, monkeypatch)
        yield servers.build_aws_variables(f"http://{endpoint}")


@pytest.fixture
def lab(tmp_path):
    yield from run_lab(VERSIONS[0], tmp_path / "lab", {})


@pytest.fixture
def master(tmp_path, aws_variables):
    """Spark starts a speculative task only on another host, so there are two workers."""
    with processes.run_standalone_cluster(
        tmp_path / "cluster", workers=2, cores=1, **aws_variables
    ) as address:
        yield address


def test_lost_executors_change_no_result(launcher, spark, lab, master, aws_variables, tmp_path):
    pipelines = Pipelines(lab, tmp_path / "archive")
    conf = tmp_path / "audit.yaml"
    conf.write_text(json.dumps({"applications": pipelines.declare(), "incremental": True}))
    calm = str(tmp_path / "calm")
    environment = processes.build_environment(SPARK_LOCAL_IP="127.0.0.1", **aws_variables)
    (tmp_path / "events").mkdir()
    rng = random.Random(SEED)
    disturbed = []
    for run_id, settings in zip(RUN_IDS, (SETTINGS, SETTINGS | SPECULATION), strict=True):
        pipelines.work()
        arguments = ["--bootstrap-server", lab.cluster.bootstrap, "--conf", str(conf)]
        arguments += ["--run-id", run_id]
        assert cli.run([*arguments, "--output", calm]) == 1

        command = [launcher, *arguments, "--output", OUTPUT, "--spark", "--master", master]
        command += processes.format_settings(settings | {"spark.eventLog.dir": tmp_path / "events"})
        log = tmp_path / f"{run_id}.log"
        with (
            log.open("w") as sink,
            subprocess.Popen(command, env=environment, stdout=sink, stderr=sink) as audit,
        ):
            try:
                disturbed += disturb(audit, log, tmp_path / "cluster", rng)
            finally:
                audit.terminate()
        assert audit.returncode == 1, log.read_text()

    results = {
        output: [(read_findings(output, run), count_rows(output, run)) for run in RUN_IDS]
        for output in (calm, OUTPUT)
    }
    assert results[OUTPUT] == results[calm]
    findings, _ = results[OUTPUT][-1]
    lost = {row["group_id"]: row["record_count"] for row in findings if row["code"] == "delivery"}
    assert lost == {"shipping": 4, "archive": 6}
    summary = json.loads(store.read_text(f"{OUTPUT}/runs/night-2/summary.json"))
    assert summary["night"]["continued_from"] == "night-1"
    assert {stage.split()[0] for stage in disturbed} >= {"fetching", "reading", *MOST_TASKS}
    events = "".join(file.read_text() for file in (tmp_path / "events").glob("*/events_*"))
    assert '"Speculative":true' in events
