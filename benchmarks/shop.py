"""Lets real clients write the topics of a shop with many declared services.

Each service has a producer with a file of acknowledgements, and a transactional application that turns its orders into
invoices. The records are compressed JSON with a header, the segments are small, and the first partition of each topic
gets half of the records. The first service loses one send, and repeats one invoice.
"""

import csv
import json
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Message, Producer
from confluent_kafka.admin import AdminClient, NewTopic

PARTITIONS = 6
LOST_ORDER = "order-0-100"
REPEATED_ORDER = "order-0-200"
SETTINGS = "audit.yaml"
_COMPRESSED = {"compression.type": "zstd", "batch.size": 16_384}
_RECORDS_PER_TRANSACTION = 200
_ABORT_INTERVAL = 20
_ORDERS_PER_FLUSH = 10_000
_COLUMNS = ("time", "partition", "offset", "outcome")


def write_shop(bootstrap: str, folder: Path, services: int, orders: int) -> None:
    """Writes so many orders for each service. The folder gets the settings, and the producers' files."""
    applications: list[dict[str, object]] = []
    for service in range(services):
        sends = write_orders(bootstrap, service, orders)
        with (folder / f"sends-{service}.csv").open("w", newline="") as file:
            csv.writer(file).writerows([("id", *_COLUMNS), *sends])
        _write_invoices(bootstrap, service, orders)
        applications += _declare_service(service)
    (folder / SETTINGS).write_text(json.dumps({"applications": applications}))


def declare_fields(folder: Path) -> Path:
    """Writes and returns settings in which each application also has two fields in `same`."""
    settings = json.loads((folder / SETTINGS).read_text())
    for entry in settings["applications"]:
        if "group" in entry:
            entry["same"] = ["value.cents", "value.country"]
    path = folder / "with-fields.yaml"
    path.write_text(json.dumps(settings))
    return path


def write_orders(bootstrap: str, service: int, count: int) -> list[tuple[object, ...]]:
    """Returns the row that the producer has noted for each send. Another order stands in the place of the lost one."""
    topic = _create_topic(bootstrap, f"orders-{service}")
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, **_COMPRESSED})
    ends = [0] * PARTITIONS
    sends: list[tuple[object, ...]] = []
    for number in range(count):
        order = f"order-{service}-{number}"
        partition = 0 if number % 2 else 1 + number % (PARTITIONS - 1)
        written = "stranger" if order == LOST_ORDER else order
        value = json.dumps({"id": written, "cents": number * 7919 % 100_000, "country": "NL"})
        producer.produce(topic, value, written, partition, headers={"source": "checkout"})
        now = datetime.now(UTC).isoformat(timespec="milliseconds")
        sends.append((order, now, partition, ends[partition], "acknowledged"))
        ends[partition] += 1
        if number % _ORDERS_PER_FLUSH == 0:
            producer.flush()
    producer.flush()
    return sends


def _write_invoices(bootstrap: str, service: int, count: int) -> None:
    topic = _create_topic(bootstrap, f"invoices-{service}")
    group = f"billing-{service}"
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": group, **_COMPRESSED})
    producer.init_transactions()
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": group,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "fetch.queue.backoff.ms": 10,
        }
    )
    with closing(consumer):
        consumer.subscribe([f"orders-{service}"])
        transaction_count = 0
        while count:
            if not (orders := consumer.consume(min(count, _RECORDS_PER_TRANSACTION), 1)):
                continue
            count -= len(orders)
            transaction_count += 1
            if transaction_count % _ABORT_INTERVAL == 0:
                _begin_invoices(producer, topic, orders)
                producer.flush()
                producer.abort_transaction()
            _begin_invoices(producer, topic, orders)
            positions = consumer.position(consumer.assignment())
            producer.send_offsets_to_transaction(positions, consumer.consumer_group_metadata())
            producer.commit_transaction()


def _begin_invoices(producer: Producer, topic: str, orders: list[Message]) -> None:
    producer.begin_transaction()
    for order in orders:
        if error := order.error():
            raise KafkaException(error)
        for _ in range(2 if order.key() == REPEATED_ORDER.encode() else 1):
            producer.produce(topic, order.value(), order.key(), order.partition())


def _create_topic(bootstrap: str, name: str) -> str:
    admin = AdminClient({"bootstrap.servers": bootstrap})
    topic = NewTopic(name, PARTITIONS, config={"segment.bytes": str(1 << 20)})
    admin.create_topics([topic])[name].result()
    return name


def _declare_service(service: int) -> list[dict[str, object]]:
    return [
        {
            "producer": f"checkout-{service}",
            "sent": {"file": f"sends-{service}.csv", **{name: name for name in _COLUMNS}},
            "outputs": f"orders-{service}",
            "by": {"input": "id", "output": "value.id"},
        },
        {
            "group": f"billing-{service}",
            "outputs": f"invoices-{service}",
            "outputs_per_input": 1,
            "by": "value.id",
        },
    ]
