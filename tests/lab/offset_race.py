"""Runs a correct exactly-once relay into KAFKA-17507.

The old group coordinator confirms a marker first, and applies it later on its scheduler's thread. If that thread is
late, it applies the marker to the offsets of the producer's next transaction.
"""

import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from enum import Enum
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import Consumer, Producer, TopicPartition

from tests.lab.clients import consume_records, start_producer
from tests.lab.delays import Delay
from tests.lab.lab import Lab

BATCH = 5
CALM_TRANSACTIONS = 15
INPUT_RECORDS = 150
HOLD_S = 10
"""A broker with the fix lets no transaction begin while its scheduler is held. So the hold ends after this time."""
APPLY_S = 1
"""The time that a released scheduler gets for its work."""


class Case(Enum):
    """The last two transactions of the relay. The offset before them is 75."""

    BOTH_DROPPED = "commit, commit"
    """The first marker meets offsets that are not replicated yet. The log has 85, and the broker serves 75."""
    ABORT_APPLIED = "commit, abort"
    """The COMMIT marker applies the offsets of the aborted transaction. The log has 80, and the broker serves 85."""
    COMMIT_DROPPED = "abort, commit"
    """The ABORT marker drops the offsets of the committed transaction. The log has 80, and the broker serves 75."""
    CALM = "abort, pause, commit"
    """Nothing is delayed. The log has 80, and the broker serves 80."""


class RaceDelays(NamedTuple):
    """The `delays` of a cluster. Only `Case.BOTH_DROPPED` holds the follower, so only it needs two brokers."""

    scheduler: Delay
    follower: Delay


def create_delays(folder: Path) -> RaceDelays:
    return RaceDelays(
        Delay(
            folder / "scheduler",
            "kafka.coordinator.group.GroupMetadataManager",
            "handleTxnCompletion",
        ),
        Delay(
            folder / "follower",
            "kafka.cluster.Partition",
            "appendRecordsToFollowerOrFutureReplica",
            condition='$0.topic().equals("__consumer_offsets") && $1.sizeInBytes() > 0',
        ),
    )


def _hold_until(condition: Callable[[], object]) -> None:
    """Waits for what only a broker without the fix allows, or for `HOLD_S`."""
    deadline = time.monotonic() + HOLD_S
    while not condition() and time.monotonic() < deadline:
        time.sleep(0.05)


class Damage(NamedTuple):
    """The input offsets that a read_committed consumer of the output gets never, and more than once."""

    lost: list[int]
    repeated: list[int]


class Relay:
    """A group that copies `GROUP-in` to `GROUP-out`. It creates both topics, and fills the first."""

    def __init__(self, lab: Lab, group: str) -> None:
        self.lab = lab
        self.group = group
        self.input = lab.create_topic(f"{group}-in", 1)
        self.output = lab.create_topic(f"{group}-out", 1)
        source = Producer(
            {"bootstrap.servers": lab.cluster.bootstrap, "enable.idempotence": True, "log_level": 0}
        )
        for offset in range(INPUT_RECORDS):
            source.produce(self.input, key=str(offset), value=f"order {offset}")
        assert source.flush(60) == 0

    def run_into(self, case: Case, delays: RaceDelays) -> int:
        """Runs one instance, and stops it after the two transactions of the case. Returns its last committed offset."""
        with self._start_instance() as instance:
            for _ in range(CALM_TRANSACTIONS):
                instance.copy_batch(commits=True)
            time.sleep(APPLY_S)
            if case is Case.CALM:
                instance.copy_batch(commits=False)
                time.sleep(APPLY_S)
                instance.copy_batch(commits=True)
            else:
                provoke_race(instance.copy_batch, case, delays)
        time.sleep(APPLY_S)
        return instance.committed_offset

    def finish(self) -> Damage:
        """Runs a new instance from the offset that the coordinator serves to the end of the input."""
        with self._start_instance() as instance:
            while instance.committed_offset < INPUT_RECORDS:
                instance.copy_batch(commits=True)
        self.lab.wait_for_state(f"{self.group}-0", "CompleteCommit")
        copies = Counter(int(record.key()) for record in consume_records(self.lab, self.output, 0))
        return Damage(
            lost=[offset for offset in range(INPUT_RECORDS) if copies[offset] == 0],
            repeated=[offset for offset in range(INPUT_RECORDS) if copies[offset] > 1],
        )

    def fetch_served_offset(self) -> int:
        return self.lab.ask.fetch_offsets(self.group)[self.input, 0]

    @contextmanager
    def _start_instance(self) -> Iterator[_Instance]:
        producer = start_producer(self.lab, f"{self.group}-0")
        settings = {
            "bootstrap.servers": self.lab.cluster.bootstrap,
            "group.id": self.group,
            "auto.offset.reset": "earliest",
            "isolation.level": "read_committed",
            "enable.auto.commit": False,
            "log_level": 0,
        }
        with closing(Consumer(settings)) as consumer:
            consumer.subscribe([self.input])
            yield _Instance(self, consumer, producer)


class _Instance:
    def __init__(self, relay: Relay, consumer: Consumer, producer: Producer) -> None:
        self._relay = relay
        self._consumer = consumer
        self._producer = producer
        self.committed_offset = 0

    def copy_batch(self, *, commits: bool) -> None:
        """Runs one transaction. After an abort, the consumer goes back to the start of the batch."""
        records = self._consumer.consume(BATCH, 60)
        assert [record.error() for record in records] == [None] * BATCH
        self._producer.begin_transaction()
        for record in records:
            self._producer.produce(self._relay.output, record.value(), record.key())
        assert self._producer.flush(60) == 0
        end = TopicPartition(self._relay.input, 0, records[-1].offset() + 1)
        member = self._consumer.consumer_group_metadata()
        self._producer.send_offsets_to_transaction([end], member, 60)
        if commits:
            self._producer.commit_transaction(60)
            self.committed_offset = end.offset
        else:
            self._producer.abort_transaction(60)
            self._consumer.seek(TopicPartition(self._relay.input, 0, records[0].offset()))


def provoke_race(transact: Callable[..., None], case: Case, delays: RaceDelays) -> None:
    """Calls `transact(commits=...)` for each of the two transactions, and applies the first marker late."""
    with ThreadPoolExecutor(1) as pool:
        with delays.scheduler.holding():
            transact(commits=case is not Case.COMMIT_DROPPED)
            delays.scheduler.wait_for_threads()
            if case is Case.BOTH_DROPPED:
                delays.follower.switch_on()
            second = pool.submit(transact, commits=case is not Case.ABORT_APPLIED)
            _hold_until(delays.follower.count_threads if case is Case.BOTH_DROPPED else second.done)
        if case is Case.BOTH_DROPPED:
            delays.follower.wait_for_threads()
            time.sleep(APPLY_S)
            delays.follower.switch_off()
        second.result()
