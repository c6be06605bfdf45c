"""Records the samples `shop` and `shop-after-abort` on a real broker: `python -m tests.lab.shop FOLDER`.

`samples/shop/README.md` tells the story, and says how each fault is provoked.
"""

import json
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from confluent_kafka import Consumer, Message, Producer, TopicPartition
from kafka.protocol.producer import InitProducerIdRequest, ProduceRequest

from jobs.self_check import CLUSTER_ID
from tests.lab.broker import Cluster
from tests.lab.clients import consume_records, start_producer
from tests.lab.copying import copy
from tests.lab.lab import Lab, wait_until
from tests.lab.raw import RawProducer, check, retry
from tests.support import builders

KAFKA_VERSION = "3.9.0"
"""The last release that has KAFKA-17507."""
PARTITION_COUNTS = {
    "orders": 2,
    "invoices": 2,
    "payments": 2,
    "shipments": 2,
    "refunds": 1,
    "stock": 1,
}
BROKER_SETTINGS = {
    "transaction.partition.verification.enable": "false",  # As on every broker before 3.6.
    "producer.id.expiration.check.interval.ms": 300,
    "offsets.topic.num.partitions": 2,
    "transaction.state.log.num.partitions": 2,
}
_PAUSE_S = 0.5
"""This is longer than `race_window_ms`, so a service that pauses is not exposed to KAFKA-17507."""
_TIMEOUT_S = 60


def _encode(order: int, **fields: object) -> builders.Rec:
    return builders.Rec(f"order-{order}".encode(), json.dumps({"order": order, **fields}).encode())


def _build_batch(
    records: Sequence[builders.Rec], producer_id: int, epoch: int, sequence: int, *, is_txn: bool
) -> bytes:
    return builders.batch(
        0,
        records,
        producer_id=producer_id,
        producer_epoch=epoch,
        base_sequence=sequence,
        transactional=is_txn,
        timestamp_ms=time.time_ns() // 1_000_000,
    )


def _send(producer: RawProducer, topic: str, partition: int, *records: builders.Rec) -> int:
    """Sends the producer's next batch without adding the partition, and returns its offset."""
    sequence = producer.sequences.get((topic, partition), 0)
    producer.sequences[topic, partition] = sequence + len(records)
    batch = _build_batch(records, producer.producer_id, producer.epoch, sequence, is_txn=True)
    return int(retry(lambda: producer.send(topic, partition, batch)))


class Service:
    """A consumer group with one instance, which writes one record for each record that it reads.

    Args:
        added_to_offset: A correct service commits the offset of its last record plus 1.
    """

    def __init__(
        self, lab: Lab, group: str, source: str, target: str, *, added_to_offset: int = 1
    ) -> None:
        self._target, self._added_to_offset = target, added_to_offset
        self._producer = start_producer(lab, f"{group}-service-1")
        self._consumer = Consumer(
            {
                "bootstrap.servers": lab.cluster.bootstrap,
                "group.id": group,
                "client.id": f"{group}-service-1",
                "enable.auto.commit": False,
                "auto.offset.reset": "earliest",
                "isolation.level": "read_committed",
                "session.timeout.ms": 10_000,
                "log_level": 0,
            }
        )
        self._consumer.subscribe([source])

    def read_until(self, orders: Sequence[int]) -> list[Message]:
        """Polls until it has received the records of these orders."""
        messages: list[Message] = []

        def has_all() -> bool:
            messages.extend(filter(Message.key, self._consumer.consume(100, 0.05)))
            return {_encode(order).key for order in orders} <= set(map(Message.key, messages))

        wait_until(has_all)
        return messages

    def process(self, messages: Sequence[Message]) -> None:
        """Writes the output and commits the offsets in one transaction."""
        self._producer.begin_transaction()
        for message in messages:
            self._producer.produce(
                self._target, message.value(), message.key(), partition=message.partition()
            )
        last = {(message.topic(), message.partition()): message.offset() for message in messages}
        offsets = [TopicPartition(*place, at + self._added_to_offset) for place, at in last.items()]
        membership = self._consumer.consumer_group_metadata()
        self._producer.send_offsets_to_transaction(offsets, membership, _TIMEOUT_S)
        self._producer.commit_transaction(_TIMEOUT_S)

    def stop(self) -> None:
        self._consumer.close()


class Shop:
    """The clients of the shop. Even orders go to partition 0, and odd ones to partition 1."""

    def __init__(self, lab: Lab) -> None:
        self._lab, self._next_order = lab, 1000
        self._checkout = start_producer(lab, "checkout-service-1")
        self._payment = start_producer(lab, "payment-service-1")
        self._invoicing = self._start_invoicing()
        self._shipping = self._start_shipping()
        self._unshipped: list[int] = []
        self.hanging_offset: int | None = None

    def _start_invoicing(self) -> Service:
        return Service(self._lab, "invoicing", "orders", "invoices", added_to_offset=0)

    def _start_shipping(self) -> Service:
        return Service(self._lab, "shipping", "payments", "shipments")

    def restart_services(self) -> None:
        self.stop()
        self._invoicing, self._shipping = self._start_invoicing(), self._start_shipping()

    def restart_invoicing(self) -> None:
        """The fault of the application: after a restart it reads the last order of each partition again."""
        self._invoicing.stop()
        self._invoicing = self._start_invoicing()

    def stop(self) -> None:
        self._invoicing.stop()
        self._shipping.stop()

    def _take_orders(self, count: int) -> range:
        self._next_order += count
        return range(self._next_order - count, self._next_order)

    def _write(self, producer: Producer, topic: str, orders: range) -> None:
        producer.begin_transaction()
        for order in orders:
            record = _encode(order, cents=499 + order * 731 % 9000)
            producer.produce(topic, record.value, record.key, partition=order % 2)
        assert producer.flush(_TIMEOUT_S) == 0

    def sell(self, round_count: int, *, is_shipping: bool = True) -> None:
        """Healthy traffic: in each round, a few orders are placed, paid, invoiced and shipped."""
        for number in range(round_count):
            orders = self._take_orders(2 + number % 3)
            for producer, topic in ((self._checkout, "orders"), (self._payment, "payments")):
                self._write(producer, topic, orders)
                producer.commit_transaction(_TIMEOUT_S)
            self._invoicing.process(self._invoicing.read_until(orders))
            self._unshipped += orders
            if is_shipping:
                self._shipping.process(self._read_payments())
            time.sleep(_PAUSE_S)

    def _read_payments(self) -> list[Message]:
        is_blocked = self.hanging_offset is not None
        waiting = [order for order in self._unshipped if is_blocked and order % 2]
        readable = [order for order in self._unshipped if order not in waiting]
        self._unshipped = waiting
        return self._shipping.read_until(readable)

    def cancel_checkout(self) -> None:
        """An ordinary abort, which is no fault."""
        self._write(self._checkout, "orders", self._take_orders(2))
        self._checkout.abort_transaction(_TIMEOUT_S)

    def ship_backlog(self) -> None:
        """The windows of KAFKA-17507: one transaction for each payment, without a pause between them."""
        for message in self._read_payments():
            self._shipping.process([message])
        time.sleep(_PAUSE_S)

    def repeat_refund(self) -> None:
        """The duplicate: an idempotent producer retries a batch after the broker has forgotten the producer."""
        raw = self._lab.raw
        granted = raw.ask(InitProducerIdRequest[4](None, 60_000, -1, -1))
        check(granted.error_code)

        def build(order: int, sequence: int) -> bytes:
            records = [_encode(order, cents=1999)]
            return _build_batch(records, granted.producer_id, 0, sequence, is_txn=False)

        def send(batch: bytes) -> None:
            data = [("refunds", [(0, batch)])]
            request = ProduceRequest[9](
                transactional_id=None, acks=-1, timeout_ms=10_000, topic_data=data
            )
            check(raw.ask(request).responses[0].partition_responses[0].error_code)

        send(build(1001, 0))
        send(build(1004, 1))
        send(retried := build(1007, 2))
        self._lab.ask.configure(producer_id_expiration_ms="1000")
        wait_until(lambda: self._lab.ask.count_producers("refunds", 0) == 0)
        self._lab.ask.configure(producer_id_expiration_ms="86400000")
        send(retried)
        send(build(1009, 3))

    def write_as_zombie(self) -> None:
        """The zombie write: an instance writes after its successor has started, and the successor commits that."""
        old = RawProducer(self._lab.raw, "stock-service-1")
        old.add("stock", 0)
        _send(old, "stock", 0, _encode(1020, reserved=1), _encode(1021, reserved=1))
        self._lab.commit(old)
        new = RawProducer(self._lab.raw, "stock-service-1")
        time.sleep(_PAUSE_S)
        _send(old, "stock", 0, _encode(1022, reserved=1))
        new.add("stock", 0)
        _send(new, "stock", 0, _encode(1022, reserved=1), _encode(1023, reserved=1))
        self._lab.commit(new)

    def leave_payment_hanging(self) -> None:
        """The hanging transaction: a batch arrives after the ABORT marker, and its producer never writes again."""
        producer = RawProducer(self._lab.raw, "payment-service-2")
        producer.add("payments", 1)
        producer.end(commits=False)
        self._lab.wait_for_state(producer.transactional_id, "CompleteAbort")
        time.sleep(_PAUSE_S)
        order = next(order for order in self._take_orders(2) if order % 2)
        self.hanging_offset = _send(producer, "payments", 1, _encode(order, cents=4250))

    def abort_hanging_payment(self) -> None:
        assert self.hanging_offset is not None
        self._lab.ask.abort("payments", 1, self.hanging_offset)
        self.hanging_offset = None


def _print_broker_view(lab: Lab) -> None:
    """Prints what the broker and a read_committed consumer say, to compare the audit with."""
    for topic, count in PARTITION_COUNTS.items():
        for partition in range(count):
            records = consume_records(lab, topic, partition)
            keys = " ".join(f"{row.offset()}:{row.key().decode()[-4:]}" for row in records)
            print(f"{topic}-{partition}", lab.ask.fetch_ends(topic, partition), keys)
    for group in ("invoicing", "shipping"):
        print(group, lab.ask.fetch_offsets(group))


def _stop_and_copy(lab: Lab, target: Path) -> None:
    _print_broker_view(lab)
    lab.stop()
    copy(lab.cluster, target / "logs")


def record(lab: Lab, folder: Path) -> None:
    """Plays the story on a running broker, and leaves the two copies in the folder."""
    for topic, count in PARTITION_COUNTS.items():
        lab.create_topic(topic, count)
    shop = Shop(lab)
    shop.sell(4)
    shop.cancel_checkout()
    shop.sell(2)
    shop.repeat_refund()
    shop.sell(2, is_shipping=False)
    shop.ship_backlog()
    shop.write_as_zombie()
    shop.restart_invoicing()
    shop.sell(3)
    shop.leave_payment_hanging()
    shop.sell(2)
    shop.restart_invoicing()
    shop.sell(3)
    _stop_and_copy(lab, folder / "shop")

    lab.start()
    shop.abort_hanging_payment()
    shop.restart_services()
    shop.sell(3)
    shop.stop()
    _stop_and_copy(lab, folder / "shop-after-abort")


def main(folder: Path) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        cluster = Cluster(KAFKA_VERSION, Path(scratch), settings=BROKER_SETTINGS)
        cluster.cluster_id = CLUSTER_ID
        lab = Lab(cluster)
        try:
            lab.start()
            record(lab, folder)
        finally:
            lab.kill()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
