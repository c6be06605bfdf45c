"""Clients that write random transactions, and do nothing that Kafka forbids."""

import random
import threading
import time
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Sequence

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from tests.lab.broker import Cluster
from tests.lab.raw import Asking, RawProducer, Refused
from tests.lab.routed import Routed

TIMEOUT_MS = 5_000
TOPICS = ("life-plain", "life-compacted")
PARTITIONS = 3
GROUP = "life-group"
COMPACTED = {"cleanup_policy": "compact", "min_cleanable_dirty_ratio": "0.01", "segment_ms": "3000"}
"""Settings of a topic that the cleaner never leaves alone."""


class Worker(threading.Thread, ABC):
    """Runs one client after the other with the same transactional id, until `end` is called.

    Attributes:
        counts: How often it committed, aborted, died, fenced and was refused.
        failure: An unexpected exception that ended it.
    """

    def __init__(self, cluster: Cluster, number: int, seed: int, input_topic: str) -> None:
        super().__init__(name=f"worker-{number}", daemon=True)
        self.cluster, self.number = cluster, number
        self.input_topic = input_topic
        self.random = random.Random(seed + number)
        self.counts: Counter[str] = Counter()
        self.failure: BaseException | None = None
        self._ends = threading.Event()

    def end(self) -> None:
        self._ends.set()

    def run(self) -> None:
        try:
            while not self._ends.is_set():
                self._run_client()
        except BaseException as error:
            self.failure = error
            raise

    @abstractmethod
    def _run_client(self) -> None:
        """Runs one instance, which ends by choice or because the broker refused it."""

    def _run_transactions(self, transact: Callable[[str], None]) -> None:
        """Runs some transactions. The last may be left open, as by a client that died."""
        for _ in range(self.random.randint(1, 25)):
            if self._ends.is_set():
                return
            (fate,) = self.random.choices(["commit", "abort", "die"], [80, 16, 4])
            transact(fate)
            self.counts[fate] += 1
            if fate == "die":
                time.sleep(self.random.choice([0, 0, TIMEOUT_MS / 1000 * 1.5]))
                return
            time.sleep(self.random.random() * 0.1)

    def _choose_partition(self) -> tuple[str, int]:
        return self.random.choice(TOPICS), self.random.randrange(PARTITIONS)

    def _choose_key(self) -> str:
        return f"key-{self.random.randrange(20)}"


class LibrdkafkaWorker(Worker):
    """Uses version 1 of the transaction protocol, and commits offsets of a group."""

    def _run_client(self) -> None:
        producer = Producer({
            "bootstrap.servers": self.cluster.bootstrap, "transactional.id": self.name,
            "transaction.timeout.ms": TIMEOUT_MS, "linger.ms": 2, "log_level": 0,
        })  # fmt: skip
        group = Consumer({"bootstrap.servers": self.cluster.bootstrap, "group.id": GROUP,
                           "log_level": 0})  # fmt: skip
        try:
            producer.init_transactions(60)
            self._run_transactions(lambda fate: self._transact(producer, group, fate))
        except KafkaException:
            self.counts["refused"] += 1
        finally:
            group.close()
            producer.purge()

    def _transact(self, producer: Producer, group: Consumer, fate: str) -> None:
        producer.begin_transaction()
        for _ in range(self.random.randint(1, 8)):
            topic, partition = self._choose_partition()
            producer.produce(
                topic, b"v" * self.random.randint(0, 600), self._choose_key(), partition
            )
        if self.random.random() < 0.4:
            committed = TopicPartition(
                self.input_topic, self.number % PARTITIONS, self.counts["commit"]
            )
            producer.send_offsets_to_transaction([committed], group.consumer_group_metadata(), 20)
        if fate == "commit":
            producer.commit_transaction(30)
        elif fate == "abort":
            producer.abort_transaction(30)
        else:
            producer.flush(10)


class RawWorker(Worker):
    """Sends single requests; from 4.0 on those of KIP-890, where each transaction has its own epoch."""

    def _run_client(self) -> None:
        routed = Routed(self.cluster)
        try:
            producer = self._start_instance(routed)
            self._run_transactions(lambda fate: self._transact(producer, fate))
            if self.random.random() < 0.3:
                self._fence(producer)
        except Refused:
            self.counts["refused"] += 1
        finally:
            routed.close()

    def _transact(self, producer: RawProducer, fate: str) -> None:
        for _ in range(self.random.randint(1, 5)):
            self._write(producer)
        if fate != "die":
            producer.end(commits=fate == "commit")

    def _fence(self, old: RawProducer) -> None:
        """Another instance begins while this one writes, and goes on writing."""
        self._write(old)
        self._start_instance(old.raw)
        self.counts["fence"] += 1
        self._write(old)
        old.end(commits=True)

    def _start_instance(self, asking: Asking) -> RawProducer:
        return RawProducer(asking, self.name, timeout_ms=TIMEOUT_MS, bumps=self.cluster.bumps)

    def _write(self, producer: RawProducer) -> None:
        topic, partition = self._choose_partition()
        producer.add_and_produce(topic, partition, self.random.randint(1, 4))


def make_workers(cluster: Cluster, seed: int, input_topic: str = TOPICS[0]) -> list[Worker]:
    """Returns four clients, two of either kind. Their group commits offsets of `input_topic`, far behind its end."""
    kinds = (LibrdkafkaWorker, RawWorker)
    return [kinds[number % 2](cluster, number, seed, input_topic) for number in range(4)]


def finish(workers: Sequence[Worker], *beside: threading.Thread) -> None:
    """Ends the clients, and waits for them, for what runs beside them, and until what was left open is timed out."""
    for worker in workers:
        worker.end()
    for thread in (*workers, *beside):
        thread.join(120)
    assert [worker.failure for worker in workers if worker.failure] == []
    time.sleep(TIMEOUT_MS / 1000 + 5)
