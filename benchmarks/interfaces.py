"""Times each interface on a small and a large shop, beside a peer: `python -m benchmarks.interfaces FOLDER`.

The input is that of `benchmarks.shop`, on a real broker. The output is on a disk, and in SeaweedFS behind a proxy that
delays each request. A time counts only if the answer is right.
"""

import argparse
import json
import os
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from multiprocessing import get_context
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_BEGINNING, KafkaError, KafkaException, Message, TopicPartition

import kafka_transaction_audit as kta
from benchmarks import peer, shop, transforms
from benchmarks.object_store import Trial
from benchmarks.records import KAFKA_VERSION, open_peer
from kafka_transaction_audit.testing import KafkaAudit
from pipeline.model.attempts import retry
from pipeline.model.installation import ROOT
from tests.lab.broker import Cluster
from tests.lab.lab import Lab
from tests.storage import servers

_SIZES = {"small": (2, 5_000), "large": (20, 100_000)}
"""The services, and the orders of each."""


@contextmanager
def print_time(work: str) -> Iterator[None]:
    started = time.monotonic()
    yield
    print(f"{time.monotonic() - started:8.1f} s  {work}", flush=True)


def time_command(work: str, answer: str, *arguments: object) -> None:
    """Runs the command line, whose text must contain `answer`."""
    command = [str(word) for word in (ROOT / "spark-submit.sh", *arguments)]
    with print_time(work):
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if answer not in (text := done.stdout + done.stderr):
        sys.exit(f"{work} does not say {answer}:\n{text}")


def read_topics(bootstrap: str, *topics: str) -> Iterator[Message]:
    places = [
        TopicPartition(topic, number, OFFSET_BEGINNING)
        for topic in topics
        for number in range(shop.PARTITIONS)
    ]
    ended = set()
    with closing(open_peer(bootstrap)) as consumer:
        consumer.assign(places)
        while len(ended) < len(places):
            for message in consumer.consume(1000, 0.05):
                if not (error := message.error()):
                    yield message
                elif error.code() == KafkaError._PARTITION_EOF:
                    ended.add((message.topic(), message.partition()))
                else:
                    raise KafkaException(error)


def read_ids(bootstrap: str, *topics: str) -> dict[str, list[str]]:
    ids: dict[str, list[str]] = {topic: [] for topic in topics}
    for record in read_topics(bootstrap, *topics):
        ids[record.topic()].append(json.loads(record.value())["id"])
    return ids


def list_topics(services: int) -> list[str]:
    return [f"{name}-{number}" for name in ("orders", "invoices") for number in range(services)]


def compare_with_consumer(bootstrap: str, folder: Path, services: int) -> None:
    """Is the peer of an audit. It compares the ids, and checks no transaction."""
    ids = read_ids(bootstrap, *list_topics(services))
    lost = repeated = 0
    for service in range(services):
        _, *lines = (folder / f"sends-{service}.csv").read_text().splitlines()
        sent = Counter(line.partition(",")[0] for line in lines)
        orders = Counter(ids[f"orders-{service}"])
        invoices = Counter(ids[f"invoices-{service}"])
        lost += (sent - orders).total() + (orders - invoices).total()
        repeated += (invoices - orders).total()
    if (lost, repeated) != (1, 1):
        sys.exit(f"The consumer finds {lost} lost and {repeated} repeated records.")


def search_with_consumer(bootstrap: str, services: int) -> None:
    """Is the peer of `trace`."""
    values = (record.value() for record in read_topics(bootstrap, *list_topics(services)))
    if sum(json.loads(value)["id"] == shop.REPEATED_ORDER for value in values) != 3:
        sys.exit("The consumer does not find the order and its two invoices.")


def hash_orders(bootstrap: str, services: int) -> int:
    """Is one side of the peer of `mirror`. The hashes are those of the process that has forked both sides."""
    records = read_topics(bootstrap, *(f"orders-{service}" for service in range(services)))
    return sum(
        hash((record.partition(), record.offset(), record.key(), record.value(), *record.headers()))
        for record in records
    )


def time_fixture(bootstrap: str, folder: Path) -> None:
    kafka_audit = KafkaAudit(folder)
    for work in ("the fixture's first assertion", "a further assertion"):
        with print_time(f"{work} about one service"):
            same_keys = {"from": "orders-1", "to": "invoices-1"}
            kafka_audit(
                bootstrap, topics=list(same_keys.values()), unique="invoices-1", same_keys=same_keys
            ).assert_passed()


def time_session(logs: Path, folder: Path) -> None:
    spark = transforms.start_spark()
    kta.audit(kta.SAMPLES["hanging"], spark=spark)
    with print_time("kta.audit in a running session"):
        run = kta.audit(logs, conf=folder / shop.SETTINGS, spark=spark)
    with print_time("run.trace in that session"):
        answer = str(run.trace(shop.REPEATED_ORDER))
    if not answer.startswith("REPEATED"):
        sys.exit(f"run.trace says:\n{answer}")
    with print_time("run.trace with a field in that session"):
        run.trace(shop.REPEATED_ORDER, field="cents")
    with print_time("kta.audit with same in that session"):
        kta.audit(logs, conf=shop.declare_fields(folder), spark=spark)
    for function in ("duplicates", "transactions"):
        with print_time(f"read_logs and {function} in that session"):
            count = transforms.compute(function, logs)
        if bool(count) != (function == "transactions"):
            sys.exit(f"{function} gives {count:,} rows.")


def time_running_cluster(lab: Lab, target: str, folder: Path, services: int) -> None:
    source = lab.cluster.bootstrap
    address = "--bootstrap-server", source
    output = "--output", folder / "by-address"
    settings = "--conf", folder / shop.SETTINGS
    time_command("an audit by address", "FAILED", *address, *settings, *output)
    with print_time("  peer: a consumer that compares the ids"):
        compare_with_consumer(source, folder, services)
    time_command("trace by address", "REPEATED", "trace", shop.REPEATED_ORDER, *output)
    with print_time("  peer: a consumer that looks for the id"):
        search_with_consumer(source, services)
    with ProcessPoolExecutor(1, get_context("spawn")) as process:
        process.submit(time_fixture, source, folder).result()
    with print_time("  peer: a consumer that reads these two topics"):
        orders, invoices = read_ids(source, "orders-1", "invoices-1").values()
        if Counter(orders) != Counter(invoices):
            sys.exit("The consumer finds a difference.")
    time_command("blocked", "PASSED", "blocked", *address)
    with print_time("  peer: find-hanging"):
        if lab.ask.find_hanging():
            sys.exit("find-hanging finds a hang.")
    sides = *address, "--target-bootstrap-server", target, "--topics", "orders-*"
    time_command("mirror", "PASSED", "mirror", *sides, "--output", folder / "mirror")
    with print_time("  peer: two consumers"), ProcessPoolExecutor(2, get_context("fork")) as pool:
        if len(set(pool.map(hash_orders, (source, target), (services, services)))) != 1:
            sys.exit("The consumers find a difference.")


def time_output(logs: Path, folder: Path, output: str, place: str) -> None:
    stored = "--output", output
    settings = "--conf", folder / shop.SETTINGS
    question = "select code, class from gold_finding"
    time_command(f"an audit of the files, {place}", "FAILED", "--input", logs, *settings, *stored)
    time_command(f"show, {place}", "1 repeated", "show", "billing-0", *stored)
    time_command(f"sql, {place}", "delivery", "sql", question, *stored)
    time_command(f"trace, {place}", "REPEATED", "trace", shop.REPEATED_ORDER, *stored)
    time_command(f"publish, {place}", "published run", "publish", folder / f"lake {place}", *stored)


def time_declaring(logs: Path, folder: Path) -> None:
    """Needs the output on a disk."""
    time_command("init", "billing-0", "init", "--input", logs)
    trace = "trace", shop.REPEATED_ORDER, "--field", "cents"
    time_command("trace --field", "REPEATED", *trace, "--output", folder / "output")
    settings = "--conf", shop.declare_fields(folder), "--output", folder / "with-fields"
    time_command("an audit of the files with same", "FAILED", "--input", logs, *settings)


def create_offsets_topic(bootstrap: str) -> None:
    """Without `__consumer_offsets`, `mirror` waits ten seconds for a coordinator. A new one may refuse at first."""
    with closing(open_peer(bootstrap)) as consumer:
        retry(
            lambda: consumer.committed([TopicPartition("orders-0", 0)], timeout=60),
            may_pass=lambda error: isinstance(error, KafkaException),
            pauses_s=(1, 2, 4, 8),
        )


def time_size(folder: Path, services: int, orders: int, delay_s: float) -> None:
    folder.mkdir(parents=True)
    lab = Lab(Cluster(KAFKA_VERSION, folder / "source"))
    target = Cluster(KAFKA_VERSION, folder / "target")
    with ExitStack() as stack:
        stack.callback(lab.stop)
        stack.callback(target.kill)
        lab.start()
        target.start()
        shop.write_shop(lab.cluster.bootstrap, folder, services, orders)
        for service in range(services):
            shop.write_orders(target.bootstrap, service, orders)
        create_offsets_topic(target.bootstrap)
        time_running_cluster(lab, target.bootstrap, folder, services)
    logs = lab.cluster.brokers[0].disks["."]
    with print_time("  peer: kafka-dump-log"):
        peer.print_together(list(logs.rglob("*.log")), at_once=2)
    time_command("  baseline: --version", "kafka-transaction-audit", "--version")
    time_output(logs, folder, str(folder / "output"), "on a disk")
    time_declaring(logs, folder)
    with ProcessPoolExecutor(1, get_context("spawn")) as process:
        process.submit(time_session, logs, folder).result()
    (store := folder / "store").mkdir()
    with (
        servers.start_seaweedfs(store) as endpoint,
        servers.start_proxy(endpoint, Trial(ROOT, store, delay_s, False).delay_request) as url,
        pytest.MonkeyPatch.context() as patch,
    ):
        servers.use_server(url.removeprefix("http://"), patch)
        time_output(logs, folder, "s3://audits/shop", "in S3")


def main() -> None:
    """Run from the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="a new folder for the brokers and the outputs")
    parser.add_argument("--sizes", nargs="+", choices=_SIZES, default=list(_SIZES))
    parser.add_argument("--delay-ms", type=float, default=30, help="of each request to S3")
    args = parser.parse_args()
    os.environ |= {
        "PYTHONPATH": str(ROOT),
        "PYSPARK_PYTHON": sys.executable,
        "SPARK_LOCAL_IP": servers.HOST,
    }
    peer.build_command()
    for size in args.sizes:
        services, orders = _SIZES[size]
        print(f"{services} services with {orders:,} orders each", flush=True)
        time_size(args.folder.absolute() / size, services, orders, args.delay_ms / 1000)


if __name__ == "__main__":
    main()
