"""Writes the healthy logs of one broker in five shapes that ordinary clusters have. The bytes never vary."""

import random
import struct
from collections import Counter, defaultdict
from collections.abc import Callable
from itertools import product
from pathlib import Path

import google_crc32c

from benchmarks.plan import compute_coordinator_partition
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.support import builders, group_records
from tests.support.builders import NOW_MS, Rec
from tests.support.log_layout import LogDir

TopicPartition = tuple[str, int]

_WORDS = (
    "orders", "payments", "eu", "inventory", "risk", "notifications", "search", "fx", "ledger", "customer-profile",
)  # fmt: skip
_TOPICS = 40
_PARTITIONS = 12
_COORDINATOR_PARTITIONS = 50
_SEGMENT_BYTES = 100_000_000
_LONG = struct.Struct(">q")
_CRC_AT = 17
_ATTRIBUTES_AT = 21
_LAST_DELTA_AT = 23
_TIMES_AT = 27
_TIMES_AND_PRODUCER = struct.Struct(">qqqhi")


class Broker:
    """Gives batches their offsets, and writes them into segments."""

    def __init__(self, folder: Path) -> None:
        self.chance = random.Random(1)
        self.topics = [
            f"{self.choose_word()}.{self.choose_word()}.v{number}" for number in range(_TOPICS)
        ]
        self.end_offsets: Counter[TopicPartition] = Counter()
        self._log_dir = LogDir(folder)
        self._batches: dict[TopicPartition, list[bytes]] = defaultdict(list)
        self._sizes: Counter[TopicPartition] = Counter()

    def choose_word(self) -> str:
        return self.chance.choice(_WORDS)

    def append(self, log: TopicPartition, batch: bytes) -> None:
        self._batches[log].append(_LONG.pack(self.end_offsets[log]) + batch[_LONG.size :])
        self.end_offsets[log] += struct.unpack_from(">i", batch, _LAST_DELTA_AT)[0] + 1
        self._sizes[log] += len(batch)
        if self._sizes[log] > _SEGMENT_BYTES:
            self._log_dir.segment(*log, self._batches.pop(log))
            self._sizes[log] = 0

    def append_state(
        self,
        name: str,
        producer_id: int,
        state: int,
        logs: list[TopicPartition] | None,
        *,
        start_ms: int,
        time_ms: int,
    ) -> None:
        """Appends a record of the coordinator about a transactional id."""
        value = builders.txn_value(
            state,
            producer_id=producer_id,
            partitions=logs,
            last_update_ms=time_ms,
            start_ms=start_ms,
        )
        log = TXN_TOPIC, compute_coordinator_partition(name, _COORDINATOR_PARTITIONS)
        self.append(log, builders.txn_entry(0, name, value, timestamp_ms=time_ms))

    def stop(self) -> None:
        """Writes the last segments, the empty partitions of the coordinators, and the checkpoints."""
        for topic in {topic for topic, _ in self.end_offsets} & {OFFSETS_TOPIC, TXN_TOPIC}:
            for partition in range(_COORDINATOR_PARTITIONS):
                if (topic, partition) not in self.end_offsets:
                    self._log_dir.segment(topic, partition, [])
        for log, batches in self._batches.items():
            self._log_dir.segment(*log, batches)
        self._log_dir.finish()


def stamp(template: bytes, time_ms: int, producer_id: int = -1, sequence: int = -1) -> bytes:
    """Returns a batch with another time and producer. That is much faster than encoding it again."""
    epoch = 0 if producer_id >= 0 else -1
    checked = (
        template[_ATTRIBUTES_AT:_TIMES_AT]
        + _TIMES_AND_PRODUCER.pack(time_ms, time_ms, producer_id, epoch, sequence)
        + template[_TIMES_AT + _TIMES_AND_PRODUCER.size :]
    )
    return template[:_CRC_AT] + struct.pack(">I", google_crc32c.value(checked)) + checked


def write_commits(broker: Broker, scale: float) -> None:
    """400 groups without transactions commit 12 partitions every 5 seconds: 4.8 million commits in 83 minutes."""
    offset_placeholder = 0x0102030405060708
    time_placeholder = 0x1112131415161718
    value = builders.offset_value(offset_placeholder, commit_ms=time_placeholder)
    partitions = list(range(_PARTITIONS))
    templates = []
    for number in range(400):
        group = f"{broker.choose_word()}-service-{number}"
        topic = broker.topics[number % _TOPICS]
        log = OFFSETS_TOPIC, compute_coordinator_partition(group, _COORDINATOR_PARTITIONS)
        member = group_records.Member(f"consumer-{group}", {topic: partitions})
        broker.append(log, builders.batch(0, [group_records.classic_group(group, [member])]))
        records = [
            Rec(builders.offset_key(group, topic, partition), value) for partition in partitions
        ]
        templates.append((log, builders.batch(0, records)))

    data = builders.batch(0, 3)
    for step in range(1, int(1000 * scale) + 1):
        time_ms = NOW_MS + step * 5000
        for producer_id, topic in enumerate(broker.topics):
            for partition in partitions:
                sequence = broker.end_offsets[topic, partition]
                broker.append((topic, partition), stamp(data, time_ms - 100, producer_id, sequence))
        for log, template in templates:
            batch = template.replace(_LONG.pack(offset_placeholder), _LONG.pack(step * 3))
            batch = batch.replace(_LONG.pack(time_placeholder), _LONG.pack(time_ms))
            broker.append(log, stamp(batch, time_ms))


def write_transactions(broker: Broker, scale: float) -> None:
    """300,000 transactions of 300 ids, each on 1 to 6 partitions of topics whose names differ in length."""
    chance = broker.chance
    data = builders.batch(0, 3, transactional=True)
    marker = builders.marker()
    sequences: Counter[tuple[int, TopicPartition]] = Counter()
    ids = [f"{broker.choose_word()}-writer-{number}" for number in range(300)]

    def choose_log(producer_id: int) -> TopicPartition:
        topic = broker.topics[(producer_id + chance.randrange(3)) % _TOPICS]
        return topic, chance.randrange(_PARTITIONS)

    for number in range(int(300_000 * scale)):
        producer_id = number % len(ids)
        name = ids[producer_id]
        start_ms = NOW_MS + number * 5
        if number < len(ids):
            broker.append_state(
                name, producer_id, builders.EMPTY, None, start_ms=-1, time_ms=start_ms
            )
        logs = sorted({choose_log(producer_id) for _ in range(chance.randint(1, 6))})
        for count in sorted({1, len(logs)}):
            broker.append_state(
                name,
                producer_id,
                builders.ONGOING,
                logs[:count],
                start_ms=start_ms,
                time_ms=start_ms,
            )
        broker.append_state(
            name,
            producer_id,
            builders.PREPARE_COMMIT,
            logs,
            start_ms=start_ms,
            time_ms=start_ms + 2,
        )
        for log in logs:
            broker.append(log, stamp(data, start_ms + 1, producer_id, sequences[producer_id, log]))
            broker.append(log, stamp(marker, start_ms + 3, producer_id))
            sequences[producer_id, log] += 3
        broker.append_state(
            name, producer_id, builders.COMPLETE_COMMIT, [], start_ms=start_ms, time_ms=start_ms + 4
        )


def write_producers(broker: Broker, scale: float) -> None:
    """A million idempotent producers, each of which writes two batches."""
    data = builders.batch(0, 1)
    for producer_id in range(int(1_000_000 * scale)):
        log = broker.topics[0], producer_id % _PARTITIONS
        for sequence in (0, 1):
            broker.append(log, stamp(data, NOW_MS + producer_id * 50, producer_id, sequence))


def write_payloads(broker: Broker, scale: float) -> None:
    """4 GB in batches of 16 kB."""
    data = builders.batch(0, [Rec(b"key", broker.chance.randbytes(1000))] * 16)
    for number in range(int(250_000 * scale)):
        log = broker.topics[0], number % _PARTITIONS
        broker.append(log, stamp(data, NOW_MS + number, 1, broker.end_offsets[log]))


def write_wide(broker: Broker, scale: float) -> None:
    """A shared cluster with little traffic: 500 topics of 6 partitions, each with 4 transactional ids and 4 groups."""
    data = builders.batch(0, 3, transactional=True)
    marker = builders.marker()
    sequences: Counter[tuple[int, TopicPartition]] = Counter()
    topics = [
        f"{broker.choose_word()}.{broker.choose_word()}.v{number}"
        for number in range(int(500 * scale))
    ]
    partitions = list(range(6))
    id_count = 4 * len(topics)

    def write_transaction(
        name: str, producer_id: int, logs: list[TopicPartition], time_ms: int
    ) -> None:
        broker.append_state(
            name, producer_id, builders.ONGOING, logs, start_ms=time_ms, time_ms=time_ms
        )
        broker.append_state(
            name, producer_id, builders.PREPARE_COMMIT, logs, start_ms=time_ms, time_ms=time_ms
        )
        broker.append_state(
            name, producer_id, builders.COMPLETE_COMMIT, [], start_ms=time_ms, time_ms=time_ms
        )
        for log in logs:
            broker.append(log, stamp(data, time_ms, producer_id, sequences[producer_id, log]))
            broker.append(log, stamp(marker, time_ms, producer_id))
            sequences[producer_id, log] += 3

    def write_group_records(group: str, records: list[Rec], time_ms: int) -> None:
        log = OFFSETS_TOPIC, compute_coordinator_partition(group, _COORDINATOR_PARTITIONS)
        broker.append(log, stamp(builders.batch(0, records), time_ms))

    for step, producer_id in product(range(12), range(id_count)):
        topic = topics[producer_id // 4]
        name = f"{topic}-writer-{producer_id % 4}"
        group = f"{topic}-reader-{producer_id % 4}"
        time_ms = NOW_MS + step * 60_000 + producer_id * 50_000 // id_count
        if step == 0:
            member = group_records.Member(f"consumer-{group}", {topic: partitions})
            write_group_records(group, [group_records.classic_group(group, [member])], time_ms)
            broker.append_state(
                name, producer_id, builders.EMPTY, None, start_ms=-1, time_ms=time_ms
            )
        write_transaction(name, producer_id, [(topic, step % 3), (topic, 3 + step % 3)], time_ms)
        commits = [
            Rec(
                builders.offset_key(group, topic, partition),
                builders.offset_value(broker.end_offsets[topic, partition], commit_ms=time_ms + 1),
            )
            for partition in partitions
        ]
        write_group_records(group, commits, time_ms + 1)


SHAPES: dict[str, Callable[[Broker, float], None]] = {
    "commits": write_commits,
    "producers": write_producers,
    "transactions": write_transactions,
    "payloads": write_payloads,
    "wide": write_wide,
}


def write_logs(shape: str, folder: Path, scale: float) -> None:
    """Writes one of the `SHAPES`. Its size is proportional to the scale."""
    broker = Broker(folder)
    SHAPES[shape](broker, scale)
    broker.stop()
