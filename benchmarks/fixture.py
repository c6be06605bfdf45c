"""Times the first and further assertions of the fixture `kafka_audit` in both scopes, on a broker that it starts."""

from __future__ import annotations

import statistics
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path

import click
from confluent_kafka import Consumer, Producer, TopicPartition

from pipeline.model.verdict import AuditScope
from tests.lab.broker import Cluster
from tests.lab.lab import Lab

ORDERS = 1000
ORDERS_PER_TRANSACTION = 100
_KAFKA_DEFAULTS = {"offsets.topic.num.partitions": 50, "transaction.state.log.num.partitions": 50}
_SCOPES: dict[str, AuditScope] = {"The default": "cluster", '`scope="topics"`': "topics"}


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


def _time_assertions(servers: str, folder: Path, scope: AuditScope, count: int) -> list[float]:
    """Returns the seconds of each assertion. In a new process, the first includes imports and the start of Spark."""
    started = time.perf_counter()
    from kafka_transaction_audit.testing import KafkaAudit

    kafka_audit = KafkaAudit(folder)
    seconds = []
    for _ in range(count):
        kafka_audit(
            servers, scope=scope, unique="invoices", same_keys={"from": "orders", "to": "invoices"}
        ).assert_passed()
        seconds.append(time.perf_counter() - started)
        started = time.perf_counter()
    return seconds


@click.command(help=__doc__)
@click.option("--further", type=click.IntRange(1), default=3, help="Their median is printed.")
@click.option("--kafka-version", default="4.3.1")
def main(further: int, kafka_version: str) -> None:
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        lab = Lab(Cluster(kafka_version, folder / "kafka", settings=_KAFKA_DEFAULTS))
        try:
            lab.start()
            servers = lab.cluster.bootstrap
            for topic in ("orders", "invoices"):
                lab.create_topic(topic, partitions=1)
            _write_records(servers)
            print("| Scope | First assertion | Each further one |\n|---|---|---|")
            for label, scope in _SCOPES.items():
                with ProcessPoolExecutor(1, get_context("spawn")) as process:
                    timing = process.submit(_time_assertions, servers, folder, scope, 1 + further)
                    first_s, *further_s = timing.result()
                print(f"| {label} | {first_s:.0f} s | {statistics.median(further_s):.0f} s |")
        finally:
            lab.kill()


if __name__ == "__main__":
    main()
