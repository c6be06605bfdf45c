"""Writes the logs of a shared cluster with little traffic, whose six dimensions can be widened one by one.

Three brokers hold every partition, as hard links. Each log has up to three segments, with their indexes and snapshots.
The only faults are the hanging transactions. The bytes never vary.
"""

import os
import random
import shutil
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from pathlib import Path
from typing import NamedTuple

from benchmarks.plan import compute_coordinator_partition
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.support import builders, group_records, log_layout
from tests.support.builders import NOW_MS, Rec

TopicPartition = tuple[str, int]
Work = Callable[[], None]

HANGING_TOPIC = "payments"
_BROKERS = 3
_COORDINATOR_PARTITIONS = 10
_ROUNDS = 12
_ROUND_MS = 180_000
_ROUNDS_PER_SEGMENT = 4
_FAILURE_ROUND = 2
_SUBTASKS = 4
_MAX_RECORDS = 8


class Width(NamedTuple):
    """The dimensions of the cluster.

    Attributes:
        topics: Each has two partitions and a plain group. Every second one is written by transactions without offsets,
            and an exactly-once application copies it to the next.
        partitions: Of one topic and of its copy. Each transaction and each commit covers all of them.
        groups: Of one topic. Half are plain, and half are exactly-once applications that write the same topic.
        members: Of one plain group and of one application. Each has a partition, and all restart once.
        ids: Of a sink that takes a new transactional id for each checkpoint, as Flink does.
        hanging: Transactions whose COMMIT marker is lost when a broker fails. Half are in one partition, and each of
            the others has its own.
    """

    topics: int = 50
    partitions: int = 50
    groups: int = 100
    members: int = 50
    ids: int = 1000
    hanging: int = 50


class _ProducerState(NamedTuple):
    """An entry of a `.snapshot`."""

    producer_id: int
    epoch: int = 0
    last_sequence: int = -1
    last_offset: int = -1
    offset_delta: int = 0
    timestamp_ms: int = -1
    coordinator_epoch: int = -1
    first_open_offset: int = -1


@dataclass
class _Log:
    """A partition. The batches are those of its active segment."""

    batches: list[bytes] = field(default_factory=list)
    base_offset: int = 0
    end_offset: int = 0
    last_ms: int = 0
    record_count: int = 0
    producers: dict[int, _ProducerState] = field(default_factory=dict)


class _Cluster:
    """Appends batches to the logs, and writes their segments."""

    def __init__(self, folder: Path) -> None:
        self.chance = random.Random(1)
        self.now_ms = NOW_MS
        self.round = 0
        self.producer_ids = count()
        self.logs: dict[TopicPartition, _Log] = defaultdict(_Log)
        self._folder = folder
        self._log_dir = log_layout.LogDir(folder)

    def append(
        self, partition: TopicPartition, records: int | list[Rec], producer_id: int = -1
    ) -> None:
        """Appends a batch, which is transactional if it has a producer."""
        log = self.logs[partition]
        size = records if isinstance(records, int) else len(records)
        sequence = -1
        if producer_id >= 0:
            state = log.producers.get(producer_id, _ProducerState(producer_id))
            sequence = state.last_sequence + 1
            log.producers[producer_id] = state._replace(
                last_sequence=sequence + size - 1,
                last_offset=log.end_offset + size - 1,
                offset_delta=size - 1,
                timestamp_ms=self.now_ms,
                first_open_offset=log.end_offset,
            )
        batch = builders.batch(
            log.end_offset,
            records,
            producer_id=producer_id,
            producer_epoch=min(producer_id, 0),
            base_sequence=sequence,
            transactional=producer_id >= 0,
            timestamp_ms=self.now_ms,
            partition_leader_epoch=self._get_leader_epoch(partition),
        )
        log.record_count += size
        self._add(log, batch, size)

    def append_marker(self, partition: TopicPartition, producer_id: int) -> None:
        log = self.logs[partition]
        log.producers[producer_id] = log.producers[producer_id]._replace(
            timestamp_ms=self.now_ms, coordinator_epoch=0, first_open_offset=-1
        )
        marker = builders.marker(
            log.end_offset,
            producer_id=producer_id,
            timestamp_ms=self.now_ms,
            partition_leader_epoch=self._get_leader_epoch(partition),
        )
        self._add(log, marker, 1)

    def _add(self, log: _Log, batch: bytes, size: int) -> None:
        log.batches.append(batch)
        log.end_offset += size
        log.last_ms = self.now_ms

    def _get_leader_epoch(self, partition: TopicPartition) -> int:
        return int(partition[0] == HANGING_TOPIC and self.round > _FAILURE_ROUND)

    def choose_count(self) -> int:
        return self.chance.randint(1, _MAX_RECORDS)

    def roll_segments(self) -> None:
        for partition, log in self.logs.items():
            if log.batches:
                self._write_segment(partition, log)

    def _write_segment(self, partition: TopicPartition, log: _Log) -> None:
        self._log_dir.segment(*partition, log.batches)
        last_offset = log.end_offset - 1
        last_position = sum(map(len, log.batches[:-1]))
        offsets = [(last_offset, last_position)] if last_position else []
        times = [(log.last_ms, last_offset)]
        write = partial(self._log_dir.sidecar, *partition)
        write(log.base_offset, "index", log_layout.offset_index(offsets, log.base_offset))
        write(log.base_offset, "timeindex", log_layout.time_index(times, log.base_offset))
        write(log.end_offset, "snapshot", log_layout.snapshot(log.producers.values()))
        log.batches = []
        log.base_offset = log.end_offset

    def stop(self) -> None:
        """Writes the empty partitions of the coordinators, the checkpoints, and the other brokers."""
        for topic in (OFFSETS_TOPIC, TXN_TOPIC):
            for number in range(_COORDINATOR_PARTITIONS):
                if (topic, number) not in self.logs:
                    self._log_dir.segment(topic, number, [])
        leader = self._log_dir.finish()
        for node_id in range(2, _BROKERS + 1):
            shutil.copytree(
                leader,
                log_layout.LogDir(self._folder, node_id).path,
                ignore=shutil.ignore_patterns("meta.properties"),
                copy_function=os.link,
                dirs_exist_ok=True,
            )


class _Group:
    """A consumer group whose members share some partitions, and always read them to their ends."""

    def __init__(
        self, cluster: _Cluster, name: str, inputs: Sequence[TopicPartition], member_count: int = 1
    ) -> None:
        self.log = OFFSETS_TOPIC, compute_coordinator_partition(name, _COORDINATOR_PARTITIONS)
        self._cluster = cluster
        self._name = name
        self._shares = [inputs[member::member_count] for member in range(member_count)]
        self._read_counts: Counter[TopicPartition] = Counter()
        self._generation = 0
        self.rebalance()

    def rebalance(self) -> None:
        """Replaces all members with new ones."""
        self._generation += 1
        members = [
            group_records.Member(
                f"{self._name}-{self._generation}-{member}",
                {share[0][0]: [number for _, number in share]},
            )
            for member, share in enumerate(self._shares)
        ]
        record = group_records.classic_group(
            self._name, members, generation=self._generation, state_ms=self._cluster.now_ms
        )
        self._cluster.append(self.log, [record])

    def poll(self, member: int) -> tuple[list[int], list[Rec]]:
        """Returns the number of new records in each partition of a member, and the commits that follow them."""
        counts = []
        commits = []
        for partition in self._shares[member]:
            log = self._cluster.logs[partition]
            counts.append(log.record_count - self._read_counts[partition])
            self._read_counts[partition] = log.record_count
            value = builders.offset_value(log.end_offset, commit_ms=self._cluster.now_ms)
            commits.append(Rec(builders.offset_key(self._name, *partition), value))
        return counts, commits

    def commit(self, member: int = 0) -> None:
        self._cluster.append(self.log, self.poll(member)[1])


class _Producer:
    """A transactional producer."""

    def __init__(self, cluster: _Cluster, name: str) -> None:
        self._cluster = cluster
        self._name = name
        self._id = next(cluster.producer_ids)
        self._record_state(builders.EMPTY, None, -1)

    def _record_state(
        self, state: int, partitions: list[TopicPartition] | None, start_ms: int
    ) -> None:
        value = builders.txn_value(
            state,
            producer_id=self._id,
            partitions=partitions,
            last_update_ms=self._cluster.now_ms,
            start_ms=start_ms,
        )
        log = TXN_TOPIC, compute_coordinator_partition(self._name, _COORDINATOR_PARTITIONS)
        self._cluster.append(log, [Rec(builders.txn_key(self._name), value)])

    def transact(
        self, batches: Mapping[TopicPartition, int | list[Rec]], *, loses_markers: bool = False
    ) -> None:
        start_ms = self._cluster.now_ms
        self._record_state(builders.ONGOING, list(batches), start_ms)
        for partition, records in batches.items():
            self._cluster.append(partition, records, self._id)
        self._record_state(builders.PREPARE_COMMIT, list(batches), start_ms)
        for partition in () if loses_markers else batches:
            self._cluster.append_marker(partition, self._id)
        self._record_state(builders.COMPLETE_COMMIT, [], start_ms)

    def load(self, outputs: Sequence[TopicPartition]) -> None:
        """Writes some records to each partition, in a transaction without offsets."""
        self.transact({partition: self._cluster.choose_count() for partition in outputs})

    def copy(self, group: _Group, outputs: Sequence[TopicPartition], member: int = 0) -> None:
        """Writes as many records to each output as a member reads in one of its partitions, exactly once."""
        counts, commits = group.poll(member)
        self.transact({**dict(zip(outputs, counts, strict=True)), group.log: commits})


def _list_partitions(topic: str, partition_count: int) -> list[TopicPartition]:
    return [(topic, number) for number in range(partition_count)]


def _plan_pipeline(cluster: _Cluster, topic: str, partition_count: int) -> Iterator[Work]:
    """A writer fills a topic, an application copies it, and a plain group reads each of the two."""
    inputs = _list_partitions(topic, partition_count)
    outputs = _list_partitions(f"{topic}.copy", partition_count)
    yield partial(_Producer(cluster, f"{topic}-loader").load, inputs)
    yield _Group(cluster, f"{topic}-reader", inputs).commit
    application = _Group(cluster, f"{topic}-copier", inputs)
    yield partial(_Producer(cluster, f"{topic}-copier").copy, application, outputs)
    yield _Group(cluster, f"{topic}-copy-reader", outputs).commit


def _plan_groups(cluster: _Cluster, group_count: int) -> Iterator[Work]:
    inputs = _list_partitions("customers", 2)
    outputs = _list_partitions("notifications", 2)
    yield partial(_Producer(cluster, "customers-loader").load, inputs)
    for number in range(group_count // 2):
        yield _Group(cluster, f"cache{number}", inputs).commit
        application = _Group(cluster, f"notifier{number}", inputs)
        yield partial(_Producer(cluster, f"notifier{number}-tx").copy, application, outputs)


def _plan_members(cluster: _Cluster, member_count: int) -> Iterator[Work]:
    inputs = _list_partitions("clicks", member_count)
    readers = _Group(cluster, "click-archive", inputs, member_count)
    application = _Group(cluster, "click-counter", inputs, member_count)

    def restart() -> None:
        if cluster.round == _ROUNDS // 2:
            readers.rebalance()
            application.rebalance()

    yield restart
    for member, partition in enumerate(inputs):
        yield partial(_Producer(cluster, f"click-loader-{member}").load, [partition])
        yield partial(readers.commit, member)
        yield partial(
            _Producer(cluster, f"click-counter-{member}").copy,
            application,
            [("sessions", 0)],
            member,
        )


def _plan_checkpoints(cluster: _Cluster, id_count: int) -> Iterator[Work]:
    outputs = _list_partitions("features", _SUBTASKS)
    numbers = count()

    def write_checkpoint() -> None:
        if (number := next(numbers)) < id_count:
            checkpoint, subtask = divmod(number, _SUBTASKS)
            _Producer(cluster, f"feature-sink-{subtask}-{checkpoint}").load([outputs[subtask]])

    yield from [write_checkpoint] * (id_count // _ROUNDS + 1)


def _plan_hangs(cluster: _Cluster, hanging_count: int) -> Iterator[Work]:
    """Each producer stops at the failure. Another one goes on writing, so that records wait behind the hangs."""
    partitions = _list_partitions(HANGING_TOPIC, 1 + hanging_count // 2)

    def write(producer: _Producer, partition: TopicPartition) -> None:
        if cluster.round <= _FAILURE_ROUND:
            producer.transact({partition: 1}, loses_markers=cluster.round == _FAILURE_ROUND)

    for number in range(hanging_count):
        partition = partitions[number + 1 if number + 1 < len(partitions) else 0]
        yield partial(write, _Producer(cluster, f"till{number}"), partition)
    yield partial(_Producer(cluster, "refunds").load, partitions)
    readers = _Group(cluster, "accounting", partitions)

    def read() -> None:
        if cluster.round < _FAILURE_ROUND:
            readers.commit()

    yield read


def write_logs(folder: Path, width: Width) -> None:
    """Writes the log directories of the three brokers."""
    cluster = _Cluster(folder)
    works = [
        *(
            work
            for number in range(width.topics // 2)
            for work in _plan_pipeline(cluster, f"team{number}", 2)
        ),
        *_plan_pipeline(cluster, "events", width.partitions),
        *_plan_groups(cluster, width.groups),
        *_plan_members(cluster, width.members),
        *_plan_checkpoints(cluster, width.ids),
        *_plan_hangs(cluster, width.hanging),
    ]
    for cluster.round in range(_ROUNDS):
        for number, work in enumerate(works, 1):
            cluster.now_ms = NOW_MS + cluster.round * _ROUND_MS + number * _ROUND_MS // len(works)
            work()
        if (cluster.round + 1) % _ROUNDS_PER_SEGMENT == 0:
            cluster.roll_segments()
    cluster.stop()
