"""Steps with librdkafka that the scenarios about groups and compaction share."""

import time
from collections.abc import Iterable

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from tests.lab.lab import Lab, wait_until

COORDINATOR_NOT_READY = (KafkaError.NOT_COORDINATOR, KafkaError.COORDINATOR_LOAD_IN_PROGRESS)
SEGMENT_MS = 10_000
COMPACTED = {
    "log.cleanup.policy": "compact",
    "log.roll.ms": SEGMENT_MS,
    "log.cleaner.min.cleanable.ratio": 0.001,
    "log.cleaner.backoff.ms": 200,
}


def start_plain_producer(lab: Lab) -> Producer:
    return Producer({"bootstrap.servers": lab.cluster.bootstrap, "log_level": 0})


def send(producer: Producer, topic: str, keys: Iterable[object], partition: int = 0) -> list[int]:
    """Returns the offsets that the broker confirmed."""
    reports = []
    for key in keys:
        producer.produce(
            topic,
            key=key if isinstance(key, bytes) else str(key),
            value="value",
            partition=partition,
            on_delivery=lambda error, message: reports.append((error, message.offset())),
        )
    assert producer.flush(60) == 0
    assert not any(error for error, _ in reports), reports
    return [offset for _, offset in reports]


def send_transaction(
    producer: Producer, topic: str, keys: Iterable[object], *, commits: bool, partition: int = 0
) -> list[int]:
    producer.begin_transaction()
    offsets = send(producer, topic, keys, partition)
    if commits:
        producer.commit_transaction(60)
    else:
        producer.abort_transaction(60)
    return offsets


def start_consumer(lab: Lab, group: str, reset: str) -> Consumer:
    """Waits for the group's coordinator. A new one may refuse the first request for offsets, which `poll` reports."""
    consumer = Consumer(
        {
            "bootstrap.servers": lab.cluster.bootstrap,
            "group.id": group,
            "auto.offset.reset": reset,
            "isolation.level": "read_committed",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "log_level": 0,
        }
    )
    wait_until(lambda: _has_coordinator(consumer))
    return consumer


def _has_coordinator(consumer: Consumer) -> bool:
    try:
        consumer.committed([TopicPartition("never-read", 0)], 60)
    except KafkaException as error:
        if error.args[0].code() not in COORDINATOR_NOT_READY:
            raise
        return False
    return True


def receive(consumer: Consumer, timeout_s: int = 60) -> list[int]:
    """Returns the offsets that a consumer of one partition gets until the end, or until nothing comes."""
    offsets = []
    while (message := consumer.poll(timeout_s)) is not None:
        if error := message.error():
            assert error.code() == KafkaError._PARTITION_EOF, error
            break
        offsets.append(message.offset())
    return offsets


def wait_for_cleaner(lab: Lab, topic: str, partitions: int = 1) -> None:
    """Starts a new segment in each partition, and waits until the first broker has compacted the older ones."""
    time.sleep(SEGMENT_MS / 1000 + 1)
    producer = start_plain_producer(lab)
    lines = set()
    for partition in range(partitions):
        (offset,) = send(producer, topic, ["next segment"], partition)
        lines.add(f"{topic} {partition} {offset}")
    checkpoint = lab.cluster.brokers[0].disks["."] / "cleaner-offset-checkpoint"
    wait_until(lambda: lines <= set(checkpoint.read_text().splitlines()), lab.cluster.brokers)
