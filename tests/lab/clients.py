"""Producers and consumers of librdkafka."""

import time
from collections.abc import Iterator

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    Message,
    Producer,
    TopicPartition,
)

from tests.lab.lab import Lab


def start_producer(lab: Lab, transactional_id: str, **settings: object) -> Producer:
    """Returns an initialised transactional producer."""
    producer = Producer(
        {
            "bootstrap.servers": lab.cluster.bootstrap,
            "transactional.id": transactional_id,
            "log_level": 0,
            **settings,
        }
    )
    producer.init_transactions(30)
    return producer


def consume_offsets(lab: Lab, topic: str, partition: int) -> list[int]:
    """Returns the offsets that a read_committed consumer gets."""
    return [
        offset
        for message in consume_records(lab, topic, partition)
        if (offset := message.offset()) is not None
    ]


def consume_records(lab: Lab, topic: str, partition: int) -> list[Message]:
    """Returns the records that a read_committed consumer gets."""
    consumer = Consumer(
        {"bootstrap.servers": lab.cluster.bootstrap, "group.id": f"{topic}-reader",
         "isolation.level": "read_committed", "enable.auto.commit": False,
         "enable.partition.eof": True, "fetch.wait.max.ms": 20}
    )  # fmt: skip
    try:
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING)])
        return list(_poll_until_end(consumer))
    finally:
        consumer.close()


def _poll_until_end(consumer: Consumer) -> Iterator[Message]:
    end = time.monotonic() + 60
    while time.monotonic() < end:
        message = consumer.poll(0.5)
        if message is None:
            continue
        if error := message.error():
            assert error.code() == KafkaError._PARTITION_EOF, error
            return
        yield message
    raise TimeoutError("the consumer did not reach the end of the partition")
