"""Reads orders and writes an invoice for each. With FAULTY=1 it commits its offsets outside of the transaction."""

import os
from collections.abc import Callable

from confluent_kafka import Consumer, Producer

ORDERS, INVOICES, GROUP = "orders", "invoices", "invoicing"
ORDERS_PER_TRANSACTION = 12
IS_FAULTY = os.environ.get("FAULTY") == "1"


def process_orders(bootstrap: str, on_step: Callable[[str], None]) -> None:
    """Runs one instance of the application until it is killed.

    Args:
        bootstrap: `host:port` of a broker.
        on_step: Called with `written` and `committed`; the test kills the instance there.
    """
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": "orders-app"})
    producer.init_transactions()
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": GROUP,
            "group.instance.id": "orders-app",
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
            "isolation.level": "read_committed",
        }
    )
    consumer.subscribe([ORDERS])
    while True:
        messages = consumer.consume(ORDERS_PER_TRANSACTION, timeout=60)
        orders = [message for message in messages if not message.error()]
        if not orders:
            continue
        producer.begin_transaction()
        for order in orders:
            producer.produce(INVOICES, b"invoice of " + order.value(), order.key())
        producer.flush()
        on_step("written")
        if not IS_FAULTY:
            positions = consumer.position(consumer.assignment())
            producer.send_offsets_to_transaction(positions, consumer.consumer_group_metadata())
        producer.commit_transaction()
        on_step("committed")
        if IS_FAULTY:
            consumer.commit(asynchronous=False)  # Too late: the invoices are already visible.
