"""The ordinary work of an operator, none of which may damage a record."""

import random
import time

from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.lab import artifacts
from tests.lab.broker import Broker
from tests.lab.lab import Lab
from tests.lab.operations.clients import TOPICS, Clients, wait_patiently
from tests.lab.operations.schedule import NEW_VERSION, Operation

_INTERNAL_TOPICS = (TXN_TOPIC, OFFSETS_TOPIC)
_DAY_MS = 86_400_000


class Upkeep:
    def __init__(self, lab: Lab, clients: Clients, chance: random.Random) -> None:
        self.lab, self.clients, self.chance = lab, clients, chance

    def perform(self, operation: Operation) -> None:
        broker = self.chance.choice(self.lab.cluster.brokers)
        match operation:
            case Operation.RESTART_BROKER:
                self.stop(broker)
                self.start_all()
            case Operation.KILL_BROKER:
                self.lab.disconnect()
                broker.kill()
                self.start_all()
            case Operation.KILL_CLIENTS:
                self.clients.kill()
                self.clients.start()
            case Operation.UPGRADE:
                self._upgrade()
            case Operation.REASSIGN:
                # With three brokers, a replica can only move by leaving and coming back.
                self._reassign(replica_count=2)
                self._reassign(replica_count=3)
            case Operation.ADD_PARTITIONS:
                for topic in ("ledger", "invoices", "events"):
                    self.lab.ask.grow(topic, 3)
        self.clients.wait_for_work()

    def stop(self, broker: Broker) -> None:
        self.lab.disconnect()
        broker.stop()
        if not broker.is_controller:
            wait_patiently(
                lambda: all(log.leader != broker.node for log in self.lab.list_partitions())
            )

    def start_all(self) -> None:
        self.lab.disconnect()
        self.lab.start()
        wait_patiently(self.lab.is_in_sync)

    def _upgrade(self) -> None:
        cluster = self.lab.cluster
        cluster.jars = artifacts.fetch_broker(NEW_VERSION)
        for broker in self.chance.sample(cluster.brokers, len(cluster.brokers)):
            self.stop(broker)
            broker.jars = cluster.jars
            self.start_all()
        self.lab.ask.run_line(
            f"kafka-features.sh --bootstrap-server <host:port> upgrade --release-version {NEW_VERSION[:3]}"
        )

    def _reassign(self, replica_count: int) -> None:
        nodes = [broker.node for broker in self.lab.cluster.brokers]
        partitions = sorted(log.key for log in self.lab.list_partitions())
        targets = {key: self.chance.sample(nodes, replica_count) for key in partitions}
        errors = self.lab.ask.reassign(targets)
        assert not any(errors), errors
        wait_patiently(lambda: not self.lab.ask.list_reassignments())

    def allow_compaction(self, is_allowed: bool) -> None:
        lag_ms = 0 if is_allowed else _DAY_MS
        for topic in _INTERNAL_TOPICS:
            self.lab.ask.configure_topic(topic, min_compaction_lag_ms=str(lag_ms))

    def wait_for_compaction(self) -> None:
        """Waits until a leader of each internal topic has compacted all that it holds now. An idle log never rolls."""
        logs = [log for log in self.lab.list_partitions() if log.key[0] in _INTERNAL_TOPICS]
        ends = {log.key: self.lab.ask.fetch_ends(*log.key).read_committed for log in logs}
        leaders = {log.key: self.lab.cluster.brokers[log.leader - 1] for log in logs}

        def list_compacted_topics() -> set[str]:
            return {
                key[0]
                for key, end in ends.items()
                if leaders[key].read_cleaned_offsets().get(key, 0) >= end > 0
            }

        wait_patiently(lambda: list_compacted_topics() == set(_INTERNAL_TOPICS))

    def expire_records(self, before_ms: int) -> None:
        """Lets retention delete old segments of every topic.

        A fixed `retention.ms` would delete nothing on a fast machine, and unread records on a slow one.
        """

        def sum_starts(topic: str) -> int:
            return sum(self.lab.ask.fetch_starts(topic, partition).log for partition in (0, 1))

        starts = {topic: sum_starts(topic) for topic in TOPICS}
        for topic in TOPICS:
            age_ms = time.time_ns() // 1_000_000 - before_ms
            self.lab.ask.configure_topic(topic, retention_ms=str(age_ms))
        wait_patiently(lambda: all(sum_starts(topic) > starts[topic] for topic in TOPICS))
        for topic in TOPICS:
            self.lab.ask.configure_topic(topic, retention_ms=str(_DAY_MS))
