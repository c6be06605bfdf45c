"""Services of librdkafka that copy one topic to another, correctly or with a known mistake.

A scenario moves each instance step by step, so what happens does not depend on timing.
"""

import random
from collections.abc import Sequence
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition

from tests.lab.clients import consume_records, start_producer
from tests.lab.lab import Lab, wait_until

PARTITIONS = (0, 1)
_TIMEOUT_S = 60
BROKER_SETTINGS = {
    "group.consumer.heartbeat.interval.ms": 500,
    "group.consumer.min.heartbeat.interval.ms": 500,
}


class Service:
    """A group with its two topics and its running instances. Each input record has a key of its own."""

    def __init__(self, lab: Lab, group: str, protocol: str) -> None:
        self.lab, self.group, self.protocol = lab, group, protocol
        self.input, self.output = lab.create_topic(f"{group}-in"), lab.create_topic(f"{group}-out")
        self.instances: list[Instance] = []
        self.ends = dict.fromkeys(PARTITIONS, 0)
        self.added_to_offsets = 1
        self._chance = random.Random(group)
        self._feeder = Producer(self.build_settings() | {"enable.idempotence": True})

    def build_settings(self) -> dict[str, Any]:
        return {"bootstrap.servers": self.lab.cluster.bootstrap, "log_level": 0}

    def connect_consumer(self, protocol: str = "classic") -> Consumer:
        """Returns a consumer that has not joined the group. Until it does, a classic one has no member id."""
        settings = {
            "group.id": self.group,
            "group.protocol": protocol,
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
            "max.poll.interval.ms": 900_000,
        }
        if protocol == "classic":
            settings["heartbeat.interval.ms"] = 500
        return Consumer(self.build_settings() | settings)

    def start(self, name: str) -> Instance:
        """Starts an instance, and waits until the partitions are shared evenly."""
        self.instances.append(Instance(self, f"{self.group}-{name}"))
        share = len(PARTITIONS) // len(self.instances)
        wait_until(lambda: {instance.poll() for instance in self.instances} == {share})
        return self.instances[-1]

    def stop(self) -> None:
        while self.instances:
            self.instances.pop().consumer.close()

    def feed(self) -> None:
        """Writes a few records to each input partition."""
        for partition in PARTITIONS:
            for _ in range(self._chance.randint(2, 12)):
                key = f"{partition}/{self.ends[partition]}"
                self._feeder.produce(self.input, b"v", key, partition=partition)
                self.ends[partition] += 1
        assert self._feeder.flush(_TIMEOUT_S) == 0

    def work(self, step_count: int) -> None:
        """Lets each instance process new input in so many transactions."""
        for _ in range(step_count):
            self.feed()
            for instance in self.instances:
                instance.process(instance.read())

    def count_surplus(self) -> int:
        """Returns how many more records a read_committed consumer gets from the output than from the input."""
        written = sum(len(consume_records(self.lab, self.output, at)) for at in PARTITIONS)
        return written - sum(self.ends.values())


class Instance:
    """A consumer with its own transactional producer."""

    def __init__(self, service: Service, transactional_id: str) -> None:
        self._service = service
        self.producer = start_producer(service.lab, transactional_id)
        self.consumer = service.connect_consumer(service.protocol)
        self.consumer.subscribe([service.input])
        self._polled: list[Message] = []

    def poll(self) -> int:
        """Returns the number of its partitions."""
        self._polled += [message for message in self.consumer.consume(500, 0.02) if message.key()]
        return len(self.consumer.assignment())

    def read(self) -> list[Message]:
        """Returns the new records of its partitions, up to their ends."""

        def is_at_end() -> bool:
            self.poll()
            ends = {message.partition(): message.offset() + 1 for message in self._polled}
            owned = (place.partition for place in self.consumer.assignment())
            return bool(ends) and all(ends.get(at) == self._service.ends[at] for at in owned)

        wait_until(is_at_end)
        messages, self._polled = self._polled, []
        return messages

    def write(self, messages: Sequence[Message]) -> None:
        """Begins a transaction, and copies the records."""
        self.producer.begin_transaction()
        for message in messages:
            output = self._service.output
            self.producer.produce(output, b"v", message.key(), partition=message.partition())
        assert self.producer.flush(_TIMEOUT_S) == 0

    def list_offsets(self, messages: Sequence[Message]) -> list[TopicPartition]:
        service, last = self._service, {row.partition(): row.offset() for row in messages}
        return [
            TopicPartition(service.input, at, last[at] + service.added_to_offsets) for at in last
        ]

    def send_offsets(self, messages: Sequence[Message], membership: object = None) -> None:
        membership = membership or self.consumer.consumer_group_metadata()
        self.producer.send_offsets_to_transaction(
            self.list_offsets(messages), membership, _TIMEOUT_S
        )

    def process(self, messages: Sequence[Message]) -> None:
        self.write(messages)
        self.send_offsets(messages)
        self.producer.commit_transaction(_TIMEOUT_S)


def scale_out(service: Service) -> None:
    """Legal: an abort with a second attempt, a restart, and a second instance."""
    first = service.start("a")
    service.work(4)
    service.feed()
    messages = first.read()
    first.write(messages)
    first.send_offsets(messages)
    first.producer.abort_transaction(_TIMEOUT_S)
    first.process(messages)
    service.stop()
    service.start("a")
    service.work(4)
    service.start("b")
    service.work(4)


def reset_by_tool(service: Service) -> None:
    """Legal: the stopped group is moved back to the beginning."""
    service.start("a")
    service.work(6)
    service.stop()
    tool = service.connect_consumer()
    beginning = [TopicPartition(service.input, at, 0) for at in PARTITIONS]
    tool.commit(offsets=beginning, asynchronous=False)
    tool.close()
    service.start("a")
    service.work(4)


def _stall_first_instance(service: Service) -> tuple[Instance, list[Message], object]:
    """An instance loses its partitions in the middle of a transaction, and another one processes the same records."""
    if not service.instances:
        service.start("a")
    service.work(7)
    service.feed()
    stalled = service.instances.pop()
    messages, membership = stalled.read(), stalled.consumer.consumer_group_metadata()
    stalled.write(messages)
    stalled.consumer.close()
    successor = service.start("b")
    successor.process(successor.read())
    return stalled, messages, membership


def fence_former_owner(service: Service) -> None:
    """Legal: the former owner names its membership, so the broker refuses its offsets."""
    stalled, messages, membership = _stall_first_instance(service)
    with pytest.raises(KafkaException, match=r"UNKNOWN_MEMBER_ID|ILLEGAL_GENERATION"):
        stalled.send_offsets(messages, membership)
    stalled.producer.abort_transaction(_TIMEOUT_S)
    service.work(4)


def commit_as_former_owner(service: Service) -> None:
    """Faulty: the former owner names only the group, so its duplicates are committed."""
    stalled, messages, _ = _stall_first_instance(service)
    outsider = service.connect_consumer()
    stalled.send_offsets(messages, outsider.consumer_group_metadata())
    stalled.producer.commit_transaction(_TIMEOUT_S)
    outsider.close()
    service.work(4)


def commit_outside_transaction(service: Service) -> None:
    """Faulty: the consumer commits after each transaction, and once the instance stops between the two."""
    instance = service.start("a")
    for step in range(16):
        service.feed()
        messages = instance.read()
        instance.write(messages)
        instance.producer.commit_transaction(_TIMEOUT_S)
        if step == 8:
            service.stop()
            instance = service.start("a")
        else:
            instance.consumer.commit(offsets=instance.list_offsets(messages), asynchronous=False)
    service.stop()


def commit_without_adding_one(service: Service) -> None:
    """Faulty: each start repeats one record of each partition."""
    service.added_to_offsets = 0
    for _ in range(3):
        service.start("a")
        service.work(5)
        service.stop()


def keep_working(service: Service) -> None:
    """Legal: one instance that is left running."""
    service.start("a")
    service.work(6)
