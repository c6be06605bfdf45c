"""The producer and the consumers of the team. Each works in a thread of its own, until it is stopped."""

import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from uuid import uuid4

import pyarrow as pa
from confluent_kafka import Consumer, Producer, TopicPartition
from deltalake import write_deltalake

ORDERS = "shop-orders"
PARTITIONS = range(2)
AWKWARD = b"awkward"
"""The faulty applications drop the orders with this value."""


class Application:
    """`lock` is held during each step."""

    pause_s = 0.25

    def __init__(self, bootstrap: str) -> None:
        self.lock = threading.Lock()
        self._settings = {"bootstrap.servers": bootstrap, "log_level": 0}
        self._producer = Producer(self._settings | {"enable.idempotence": True})
        self._stopping = threading.Event()
        self._pool = ThreadPoolExecutor(1)

    def start(self) -> None:
        self._stopping.clear()
        self._work = self._pool.submit(self._run)

    def stop(self) -> None:
        self._stopping.set()
        self._work.result()

    def _run(self) -> None:
        while not self._stopping.wait(self.pause_s):
            with self.lock:
                self.step()

    def step(self) -> None:
        """Each subclass does one round of its work here."""
        raise NotImplementedError


class Shop(Application):
    def step(self) -> None:
        self.order(b"plain")

    def order(self, value: bytes) -> list[tuple[int, int]]:
        """Writes one order to each partition, and returns their partitions and offsets."""
        written = []
        for partition in PARTITIONS:
            self._producer.produce(
                ORDERS, value, uuid4().hex[:12], partition, lambda _, record: written.append(record)
            )
        assert self._producer.flush(60) == 0
        return [(record.partition(), record.offset()) for record in written]


class Reader(Application):
    """Commits after it has written."""

    def __init__(self, bootstrap: str, group: str) -> None:
        super().__init__(bootstrap)
        self.group = group
        self._consumer = Consumer(self._settings | {"group.id": group, "enable.auto.commit": False})
        self._consumer.assign([TopicPartition(ORDERS, number, 0) for number in PARTITIONS])

    def rewind(self, offsets: dict[int, int]) -> None:
        places = [TopicPartition(ORDERS, number, offset) for number, offset in offsets.items()]
        self._consumer.commit(offsets=places, asynchronous=False)
        for place in places:
            self._consumer.seek(place)

    def step(self) -> None:
        if records := self._consumer.consume(1000, 0.05):
            is_faulty = self.group.endswith("faulty")
            self.write([row for row in records if not (is_faulty and row.value() == AWKWARD)])
            self._consumer.commit(asynchronous=False)

    def write(self, records: list) -> None:
        """Each subclass writes the records to its own kind of output."""
        raise NotImplementedError


class Relay(Reader):
    def write(self, records: list) -> None:
        for record in records:
            self._producer.produce(self.group, record.value(), record.key())
        assert self._producer.flush(60) == 0


class DeltaSink(Reader):
    """It skips the offsets that it has already written, so a rewind repeats nothing."""

    pause_s = 3

    def __init__(self, bootstrap: str, group: str, folder: Path) -> None:
        super().__init__(bootstrap, group)
        self.table = folder / group
        self._written: set[tuple[int, int]] = set()

    def write(self, records: list) -> None:
        if new := {(row.partition(), row.offset()) for row in records} - self._written:
            rows = [{"partition": number, "offset": offset} for number, offset in sorted(new)]
            write_deltalake(self.table, pa.Table.from_pylist(rows), mode="append")
            self._written |= new
