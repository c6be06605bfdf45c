"""The usual shape of production: Kafka by its address, and the output, a table and the published tables in S3.

The command is that of docs/guides/cluster.md. Spark sees neither the code nor the folders of the driver.
"""

import json
import re
import shlex
import sys
import time
from contextlib import contextmanager
from pathlib import Path

import pyarrow as pa
import pytest
from confluent_kafka import Producer
from deltalake import DeltaTable, QueryBuilder, write_deltalake

from pipeline.model.installation import ROOT
from pipeline.spark.session import find_delta_jars
from pipeline.storage import store
from tests.broker.conftest import VERSIONS, run_lab
from tests.e2e import processes
from tests.lab import artifacts
from tests.storage import servers
from tests.support.spark_checkpoints import write_checkpoint

pytestmark = [
    pytest.mark.full,
    pytest.mark.slow,
    pytest.mark.spark,
    pytest.mark.broker,
    pytest.mark.timeout(2400),
]

GUIDE = (ROOT / "docs/guides/cluster.md").read_text()
OUTPUT = "s3://audits/prod"
LAKE = "s3://audits/lake"
UNCHECKED_S = 35
"""The newest half minute of a running cluster is not checked."""


def read_example(beginning):
    """Returns a block of the guide, with its lake in the server's only bucket."""
    blocks = re.findall(r"^```\w*\n(.*?)^```", GUIDE, re.M | re.S)
    (block,) = (block for block in blocks if block.startswith(beginning))
    return block.replace("\\\n", "").replace("s3a://lake", "s3a://audits/lake")


def query(table, sql):
    delta = DeltaTable(table, storage_options={"AWS_ALLOW_HTTP": "true"})
    rows = pa.table(QueryBuilder().register("t", delta).execute(sql).read_all())
    return [tuple(row.values()) for row in rows.to_pylist()]


class Shop:
    """Writes orders to Kafka, and their table and checkpoint as a Spark job does."""

    def __init__(self, bootstrap, folder):
        self.bootstrap = bootstrap
        self._folder = folder
        self._batches = []

    def work(self, lost_count):
        """Commits 300 orders and aborts 30. Returns the partitions and offsets that the table lacks."""
        producer = Producer({"bootstrap.servers": self.bootstrap, "transactional.id": "shop"})
        producer.init_transactions(120)
        places = []
        for number in range(11):
            places += self._send(producer, is_aborted=number == 4)
        places.sort()
        ends = {partition: offset + 2 for partition, offset in places}
        lost = places[122 : 122 + lost_count]
        rows = [
            {"topic": "orders", "partition": partition, "offset": offset}
            for partition, offset in places
            if (partition, offset) not in lost
        ]
        options = {"AWS_ALLOW_HTTP": "true"}
        write_deltalake(
            f"{LAKE}/orders", pa.Table.from_pylist(rows), mode="append", storage_options=options
        )
        self._batches.append((time.time_ns() // 1_000_000, {"orders": ends}))
        write_checkpoint(self._folder, {"orders": dict.fromkeys(ends, 0)}, self._batches)
        for file in filter(Path.is_file, self._folder.rglob("*")):
            address = f"{LAKE}/checkpoints/orders/{file.relative_to(self._folder)}"
            if not store.exists(address):
                store.write_bytes(address, file.read_bytes())
        time.sleep(UNCHECKED_S)
        return lost

    def _send(self, producer, is_aborted):
        places = []

        def note(error, record):
            assert error is None
            places.append((record.partition(), record.offset()))

        producer.begin_transaction()
        for number in range(30):
            producer.produce("orders", b"order", partition=number % 3, on_delivery=note)
        producer.flush()
        if is_aborted:
            producer.abort_transaction()
            return []
        producer.commit_transaction()
        return places


@pytest.fixture(scope="module")
def connector():
    """The folder with the JARs that the guide names."""
    return artifacts.fetch_files("s3a-3.5.0", *re.findall(r"-Dartifact=(\S+)", GUIDE))


@pytest.fixture
def aws_variables(tmp_path_factory, monkeypatch):
    with servers.start_seaweedfs(tmp_path_factory.mktemp("seaweedfs")) as endpoint:
        servers.use_server(endpoint, monkeypatch)
        yield servers.build_aws_variables(f"http://{endpoint}")


@pytest.fixture
def spark_settings(aws_variables):
    """They lead Spark's connector to the test's server, and let it use nothing but keys."""
    return {
        "spark.hadoop.fs.s3a.endpoint": aws_variables["AWS_ENDPOINT_URL"],
        "spark.hadoop.fs.s3a.path.style.access": "true",
        "spark.hadoop.fs.s3a.aws.credentials.provider": "org.apache.hadoop.fs.s3a.SimpleAWSCredentialsProvider",
        "spark.executor.extraJavaOptions": processes.QUICK_JVM,
        "spark.sql.shuffle.partitions": "2",
    }


@pytest.fixture
def home(tmp_path):
    """The driver's folder."""
    (tmp_path / "driver").mkdir()
    settings = re.sub(r"max_delay: \w+", "max_delay: 2s", read_example("applications:"))
    (tmp_path / "driver/audit.yaml").write_text(settings)
    return tmp_path / "driver"


@pytest.fixture
def shop(tmp_path, aws_variables):
    with contextmanager(run_lab)(VERSIONS[0], tmp_path / "lab", {}) as lab:
        lab.create_topic("orders", 3)
        yield Shop(lab.cluster.bootstrap, tmp_path / "checkpoint")


def read_arguments(shop):
    """Returns the guide's options for the audit, and as text those for Spark."""
    command = read_example("./spark-submit.sh --bootstrap-server")
    own, _, for_spark = command.replace("host:9092", shop.bootstrap).partition("--spark ")
    return shlex.split(own)[1:], for_spark


def check_night(process, run_id, arrived_count, lost):
    assert process.returncode == int(bool(lost)), process.stdout + process.stderr
    counts = f"SELECT sum(arrived_count), sum(lost_count) FROM t WHERE run_id = '{run_id}'"
    assert query(f"{OUTPUT}/silver/delivery", counts) == [(arrived_count, len(lost))]
    latest = query(f"{LAKE}/kafka/run", "SELECT run_id, verdict FROM t WHERE is_latest")
    assert latest == [(run_id, "failed" if lost else "passed")]
    for table in (f"{OUTPUT}/gold/affected_range", f"{LAKE}/kafka/affected_range"):
        ranges = query(
            table, """SELECT "partition", first_offset, last_offset FROM t WHERE effect = 'lost'"""
        )
        assert lost == [
            (partition, offset)
            for partition, first, last in ranges
            for offset in range(first, last + 1)
        ]


def test_two_nights_on_a_cluster(
    launcher, connector, aws_variables, spark_settings, home, shop, tmp_path
):
    """In the first night the executors have keys of their own. In the second, the driver sends its keys."""
    keys = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
    own_keys = {f"spark.executorEnv.{name}": aws_variables[name] for name in keys}
    # This identity stands for the role of a machine that has no right on the bucket.
    (tmp_path / "role").write_text(
        "[default]\naws_access_key_id=node\naws_secret_access_key=dummy\n"
    )
    on_node = {name: value for name, value in aws_variables.items() if name not in keys}
    on_node["AWS_CONFIG_FILE"] = str(tmp_path / "role")
    arguments, for_spark = read_arguments(shop)
    with processes.run_standalone_cluster(
        tmp_path, prefix=processes.hide_driver(home), **on_node
    ) as master:
        for_spark = for_spark.replace("spark://host:7077", master).replace(
            "/opt/s3a", str(connector)
        )
        for_spark = for_spark.replace("/opt/audit/bin/python", sys.executable)
        for_spark = for_spark.replace("$AWS_REGION", aws_variables["AWS_REGION"])

        def audit(run_id, settings):
            options = [*shlex.split(for_spark), *processes.format_settings(settings)]
            command = [launcher, *arguments, "--run-id", run_id, "--spark", *options]
            return processes.run_command(
                *command, cwd=home, TMPDIR=str(home), SPARK_LOCAL_IP="127.0.0.1", **aws_variables
            )

        shop.work(lost_count=0)
        check_night(audit("night-1", spark_settings | own_keys), "night-1", 300, [])
        lost = shop.work(lost_count=5)
        check_night(audit("night-2", spark_settings), "night-2", 595, lost)
    summary = json.loads(store.read_text(f"{OUTPUT}/runs/night-2/summary.json"))
    assert summary["night"]["continued_from"] == "night-1"


def test_a_night_through_spark_connect(
    launcher, connector, aws_variables, spark_settings, home, shop, tmp_path
):
    lost = shop.work(lost_count=5)
    settings = spark_settings | {"spark.hadoop.fs.s3a.endpoint.region": aws_variables["AWS_REGION"]}
    jars = [*find_delta_jars(), f"{connector}/*"]
    prefix = processes.hide_driver(home)
    with processes.run_connect_server(
        tmp_path / "server", jars, settings, prefix, **aws_variables
    ) as address:
        arguments, _ = read_arguments(shop)
        command = [launcher, *arguments, "--run-id", "night"]
        process = processes.run_command(
            *command, cwd=home, TMPDIR=str(home), SPARK_REMOTE=address, **aws_variables
        )
    check_night(process, "night", 295, lost)
