"""The application works off all orders although it is killed twice. The gate checks what it wrote."""

import multiprocessing
import os
import signal
import time
from functools import partial
from multiprocessing.process import BaseProcess

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from orders import GROUP, INVOICES, ORDERS, process_orders

BOOTSTRAP = os.environ["BOOTSTRAP"]
ORDER_COUNT, PARTITIONS, PATIENCE_S = 48, 3, 120


def kill_at(fatal_step: str | None, step: str) -> None:
    if step == fatal_step:
        os.kill(os.getpid(), signal.SIGKILL)


def start_instance(fatal_step: str | None) -> BaseProcess:
    instance = multiprocessing.get_context("spawn").Process(
        target=process_orders, args=(BOOTSTRAP, partial(kill_at, fatal_step)), daemon=True
    )
    instance.start()
    return instance


def place_orders() -> None:
    admin = AdminClient({"bootstrap.servers": BOOTSTRAP})
    topics = [NewTopic(name, PARTITIONS, 1) for name in (ORDERS, INVOICES)]
    for creation in admin.create_topics(topics).values():
        creation.result(PATIENCE_S)
    shop = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True})
    for number in range(ORDER_COUNT):
        shop.produce(ORDERS, f"order {number}", f"order-{number}")
    assert shop.flush(PATIENCE_S) == 0


def wait_for_no_lag() -> None:
    group = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": GROUP})
    partitions = [TopicPartition(ORDERS, number) for number in range(PARTITIONS)]
    deadline = time.monotonic() + PATIENCE_S
    while (
        sum(max(commit.offset, 0) for commit in group.committed(partitions, PATIENCE_S))
        < ORDER_COUNT
    ):
        assert time.monotonic() < deadline, "orders are left"
        time.sleep(0.2)
    group.close()


def test_each_order_gets_one_invoice(kafka_audit) -> None:
    place_orders()
    for step in ("written", "committed"):
        instance = start_instance(step)
        instance.join(PATIENCE_S)
        assert instance.exitcode == -signal.SIGKILL
    instance = start_instance(None)
    wait_for_no_lag()
    instance.kill()
    kafka_audit(
        BOOTSTRAP,
        unique=INVOICES,
        same_keys={"from": ORDERS, "to": INVOICES},
        counts={ORDERS: ORDER_COUNT},
    ).assert_passed()
