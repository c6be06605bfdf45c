"""Writes orders in transactions, and notes them in a file. Its arguments are the broker and that file."""

import csv
import sys
from datetime import UTC, datetime

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

TRANSACTION_COUNT = 5
ORDERS_PER_TRANSACTION = 6
ABORTED = 2
"""The file calls the orders of this transaction acknowledged too, so they are lost."""


def main(broker: str, path: str) -> None:
    admin = AdminClient({"bootstrap.servers": broker})
    admin.create_topics([NewTopic("orders", 3)])["orders"].result()
    producer = Producer({"bootstrap.servers": broker, "transactional.id": "shop"})
    producer.init_transactions(120)
    with open(path, "w", newline="") as file:
        sends = csv.writer(file)
        sends.writerow(["id", "time"])
        for transaction in range(TRANSACTION_COUNT):
            producer.begin_transaction()
            for number in range(ORDERS_PER_TRANSACTION):
                key = f"order-{transaction}-{number}"
                producer.produce("orders", b"order", key, partition=number % 3)
                sends.writerow([key, datetime.now(UTC).isoformat()])
            producer.flush()
            if transaction == ABORTED:
                producer.abort_transaction()
            else:
                producer.commit_transaction()


if __name__ == "__main__":
    main(*sys.argv[1:])
