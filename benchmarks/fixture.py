"""Times the first and further assertions of the fixture `kafka_audit` in both scopes, on a broker that it starts."""

import os
import statistics
import subprocess
import sys
import tempfile
import time
from itertools import product
from pathlib import Path
from typing import NamedTuple

import click
from confluent_kafka import Consumer, Producer, TopicPartition

from benchmarks.processor_time import ProcessorTime
from pipeline.model.installation import ROOT
from pipeline.model.verdict import AuditScope
from tests.lab.broker import Cluster
from tests.lab.lab import Lab

ORDERS = 1000
ORDERS_PER_TRANSACTION = 100
_KAFKA_DEFAULTS = {"offsets.topic.num.partitions": 50, "transaction.state.log.num.partitions": 50}
_SCOPES: dict[str, AuditScope] = {"The default": "cluster", '`scope="topics"`': "topics"}
_ASSERTIONS = """
import pathlib, sys, tempfile
from kafka_transaction_audit.testing import KafkaAudit

servers, scope, count = sys.argv[1:]
with tempfile.TemporaryDirectory() as folder:
    kafka_audit = KafkaAudit(pathlib.Path(folder))
    for _ in range(int(count)):
        same_keys = {"from": "orders", "to": "invoices"}
        kafka_audit(servers, scope=scope, unique="invoices", same_keys=same_keys).assert_passed()
        print("passed", flush=True)
"""
"""A program that any checkout can run. It prints a line after each assertion."""


class _Cost(NamedTuple):
    elapsed_s: float
    processor_s: float

    def __str__(self) -> str:
        return f"{self.elapsed_s:.1f} s ({self.processor_s:.1f} s of the processors)"


def _write_records(servers: str) -> None:
    """Writes orders, and then the invoices and offsets of an application that processes each order once."""
    shop = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
    for order in range(ORDERS):
        shop.produce("orders", key=str(order), value="order")
    shop.flush()
    group = Consumer({"bootstrap.servers": servers, "group.id": "billing"})
    billing = Producer({"bootstrap.servers": servers, "transactional.id": "billing"})
    billing.init_transactions()
    for start in range(0, ORDERS, ORDERS_PER_TRANSACTION):
        end = start + ORDERS_PER_TRANSACTION
        billing.begin_transaction()
        for order in range(start, end):
            billing.produce("invoices", key=str(order), value="invoice")
        offsets = [TopicPartition("orders", 0, end)]
        billing.send_offsets_to_transaction(offsets, group.consumer_group_metadata())
        billing.commit_transaction()
    group.close()


def _time_assertions(checkout: Path, servers: str, scope: AuditScope, count: int) -> list[_Cost]:
    """Returns the cost of each assertion of a new process. The first includes imports and the start of Spark."""
    costs = []
    started = time.perf_counter()
    used_s = 0.0
    with subprocess.Popen(
        [checkout / ".venv/bin/python", "-P", "-c", _ASSERTIONS, servers, scope, str(count)],
        env=os.environ | {"PYTHONPATH": str(checkout)},
        stdout=subprocess.PIPE,
    ) as test:
        processor_time = ProcessorTime(test.pid)
        for _ in test.stdout or ():
            cost = _Cost(time.perf_counter() - started, processor_time.read_s() - used_s)
            costs.append(cost)
            started += cost.elapsed_s
            used_s += cost.processor_s
    if test.returncode or len(costs) != count:
        sys.exit(f"The assertions of {checkout} did not pass.")
    return costs


@click.command(help=__doc__)
@click.option("--further", type=click.IntRange(1), default=3, help="Their median is printed.")
@click.option("--kafka-version", default="4.3.1")
@click.option("--beside", type=click.Path(path_type=Path), help="Another checkout to measure.")
def main(further: int, kafka_version: str, beside: Path | None) -> None:
    checkouts = [ROOT, beside.absolute()] if beside else [ROOT]
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        lab = Lab(Cluster(kafka_version, folder / "kafka", settings=_KAFKA_DEFAULTS))
        try:
            lab.start()
            servers = lab.cluster.bootstrap
            for topic in ("orders", "invoices"):
                lab.create_topic(topic, partitions=1)
            _write_records(servers)
            print("| Checkout | Scope | First assertion | Each further one |\n|---|---|---|---|")
            for (label, scope), checkout in product(_SCOPES.items(), checkouts):
                first, *others = _time_assertions(checkout, servers, scope, 1 + further)
                median = _Cost(*map(statistics.median, zip(*others)))
                print(f"| {checkout} | {label} | {first} | {median} |", flush=True)
        finally:
            lab.kill()


if __name__ == "__main__":
    main()
