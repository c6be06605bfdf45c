"""Generates a replicated cluster with hanging and legal transactions, and copies of some of its brokers.

Any follower may fall behind at any moment, and a broker that leads nothing may stop. Times are ms after `NOW_MS`.
"""

import base64
import random
import struct
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from pathlib import Path

from pipeline.wire.log_dir import partition_for
from schemas.codes import METADATA_TOPIC, TXN_TOPIC
from tests.detect.small import COMPLETE, PREPARE
from tests.support import builders, log_layout
from tests.support.builders import ABORT, COMMIT, EMPTY, NOW_MS, ONGOING

COORDINATORS = 12
FIRST_COPY_MS, SECOND_COPY_MS, END_MS = 300_000, 450_000, 550_000
HANGS = ("late", "unlisted", "orphan", "zombie")


@dataclass
class Log:
    """A partition whose batches have one offset each.

    Attributes:
        brokers: Its replicas, the leader first.
        behind_since: When followers left the ISR.
        deleted: So many batches are below the log start. Their bytes are gone if `is_removed`.
    """

    brokers: list[int]
    batches: list[tuple[int, Callable[..., bytes]]] = field(default_factory=list)
    behind_since: dict[int, int] = field(default_factory=dict)
    deleted: int = 0
    is_removed: bool = False

    def count_until(self, at: int) -> int:
        return sum(written <= at for written, _ in self.batches)

    def build(self, end: int) -> list[bytes]:
        ordered = sorted(self.batches, key=lambda batch: batch[0])[:end]
        return [make(offset, timestamp_ms=NOW_MS + at) for offset, (at, make) in enumerate(ordered)]


@dataclass
class Case:
    """The transaction that is left open in a topic of its own."""

    topic: str
    hangs: bool
    producer_id: int
    offset: int


class ReplicatedCluster:
    """The whole life of one cluster. In a healthy one, no replica is behind and nothing hangs."""

    def __init__(self, rng: random.Random, *, is_healthy: bool = False) -> None:
        self.rng, self.brokers = rng, list(range(1, rng.choice([3, 4]) + 1))
        self._factor, self.has_metadata = rng.choice([2, 3]), rng.random() < 0.6
        is_down = not is_healthy and rng.random() < 0.4
        self.stopped = {self.brokers[-1]: rng.randrange(FIRST_COPY_MS)} if is_down else {}
        self._lag_share = 0 if is_healthy else rng.choice([0, 0.3, 0.8])
        self.logs: dict[tuple[str, int], Log] = {}
        self._sequences: dict[tuple[int, str], Iterator[int]] = {}
        for number in range(COORDINATORS):
            self._create(TXN_TOPIC, number)
        kinds = ["legal", "legal", "legal" if is_healthy else rng.choice(HANGS)]
        self.cases = [self._plant(number, kind) for number, kind in enumerate(kinds, 1)]

    def _create(self, topic: str, partition: int) -> Log:
        brokers = (self.brokers * 2)[len(self.logs) % len(self.brokers) :][: self._factor]
        log = self.logs[topic, partition] = Log(sorted(brokers, key=self.stopped.__contains__))
        for follower in log.brokers[1:]:
            if self.rng.random() < self._lag_share:
                log.behind_since[follower] = self.rng.randrange(self.stopped.get(follower, END_MS))
            elif follower in self.stopped:
                log.behind_since[follower] = self.stopped[follower]
        return log

    def _plant(self, producer_id: int, kind: str) -> Case:
        rng, topic = self.rng, f"{kind}{producer_id}"
        log, at = self._create(topic, 0), rng.randrange(30, 250) * 1_000 + 500
        if rng.random() < 0.6:
            self._note(0, producer_id + 10, EMPTY)
            for begun in range(1_000, END_MS, 12_000):
                self._run(begun, producer_id + 10, topic, COMMIT, lasts_ms=6_000)
        if kind != "orphan":
            self._note(at - 25_000, producer_id, EMPTY)
        if kind in ("late", "zombie") or (kind == "legal" and rng.random() < 0.5):
            self._run(at - 24_000, producer_id, topic, rng.choice([ABORT, COMMIT]), 20_000)
        if kind == "zombie":
            self._note(at - 1_000, producer_id, EMPTY, producer_epoch=1)
        if kind == "legal":
            self._run(at - 5, producer_id, topic, COMMIT, rng.choice([80_000, 200_000, END_MS]))
        else:
            self._write(at, producer_id, topic)
        offset = log.count_until(at) - 1
        if kind != "legal" and rng.random() < 0.4:
            # The cut lies between two transactions of the other producer.
            log.deleted = log.count_until(at // 12_000 * 12_000 + 22_000)
            log.is_removed = rng.random() < 0.7
        return Case(topic, kind != "legal", producer_id, offset)

    def _run(self, at: int, producer_id: int, topic: str, outcome: int, lasts_ms: int) -> None:
        listed = {"partitions": [(topic, 0)], "start_ms": NOW_MS + at}
        self._note(at, producer_id, ONGOING, **listed)
        self._write(at + 5, producer_id, topic)
        self._note(at + lasts_ms, producer_id, PREPARE[outcome], **listed)
        marker = partial(builders.marker, outcome=outcome, producer_id=producer_id)
        self.logs[topic, 0].batches.append((at + lasts_ms + 5, marker))
        self._note(at + lasts_ms + 10, producer_id, COMPLETE[outcome], start_ms=NOW_MS + at)

    def _note(self, at: int, producer_id: int, state: int, **fields) -> None:
        name = f"writer-{producer_id}"
        value = builders.txn_value(state, producer_id=producer_id, timeout_ms=900_000, **fields)
        entry = partial(builders.txn_entry, transactional_id=name, value=value)
        self.logs[TXN_TOPIC, partition_for(name, COORDINATORS)].batches.append((at, entry))

    def _write(self, at: int, producer_id: int, topic: str) -> None:
        sequence = next(self._sequences.setdefault((producer_id, topic), count()))
        age_ms = self.rng.choice([0, 86_400_000])

        def make(offset: int, timestamp_ms: int) -> bytes:
            return builders.batch(
                offset, producer_id=producer_id, producer_epoch=0, base_sequence=sequence,
                transactional=True, timestamp_ms=timestamp_ms - age_ms,
            )  # fmt: skip

        self.logs[topic, 0].batches.append((at, make))

    def copy(self, root: Path, brokers: list[int], at: int, *, is_ordered: bool) -> list[Case]:
        """Copies brokers from a moment on, in the documented order or in any. Returns the cases that the copy holds."""
        step_ms, ends = self.rng.choice([100, 30_000]), {}

        def choose_moment(broker: int, step: int) -> int:
            steps = step + self.rng.random() if is_ordered else 3 * self.rng.random()
            return self.stopped.get(broker, at + int(steps * step_ms))

        for broker in brokers:
            disk, checkpoint_ms, marks = (
                log_layout.LogDir(root, broker),
                choose_moment(broker, 0),
                {},
            )
            for key, log in self.logs.items():
                if broker in log.brokers:
                    behind_ms = log.behind_since.get(broker, END_MS)
                    moment = choose_moment(broker, 1 + (key[0] == TXN_TOPIC))
                    end = log.count_until(min(moment, behind_ms))
                    self._write_replica(disk, key, end, is_leader=broker == log.brokers[0])
                    marks[key] = log.count_until(min(checkpoint_ms, behind_ms))
                    ends[key] = max(end, ends.get(key, 0))
            disk.finish(clean=broker in self.stopped, high_watermarks=marks)
            if self.has_metadata:
                history = self._build_metadata()
                end = history.count_until(choose_moment(broker, 1))
                disk.segment(METADATA_TOPIC, 0, history.build(end))
        return [case for case in self.cases if case.offset < ends.get((case.topic, 0), 0)]

    def _write_replica(
        self, disk: log_layout.LogDir, key: tuple[str, int], end: int, *, is_leader: bool
    ) -> None:
        log = self.logs[key]
        start = log.deleted if log.deleted <= end else 0
        base = start if log.is_removed else 0
        file = disk.segment(*key, log.build(end)[base:], base_offset=base)
        disk.log_ends[key], disk.log_starts[key] = end, start
        if is_leader:
            epochs = log_layout.leader_epoch_checkpoint([(0, start)])
            file.with_name("leader-epoch-checkpoint").write_bytes(epochs)
        if base:
            (case,) = (case for case in self.cases if case.topic == key[0])
            entry = case.producer_id, 0, 0, case.offset, 0, NOW_MS, -1, case.offset
            disk.sidecar(*key, base, "snapshot", log_layout.snapshot([entry]))

    def _build_metadata(self) -> Log:
        history = Log([])

        def append(at: int, record_type: int, body: bytes, tags: dict[int, bytes]) -> None:
            record = builders.Rec(None, bytes([1, record_type, 0]) + body + builders.tags(tags))
            history.batches.append((at, partial(builders.batch, records=[record])))

        for (topic, partition), log in self.logs.items():
            topic_id = base64.urlsafe_b64decode(log_layout.topic_id(topic) + "==")
            if not partition:
                append(-1, 2, builders.compact_string(topic) + topic_id, {})
            key, leader = struct.pack(">i", partition) + topic_id, log.brokers[0]
            lists = 2 * _pack(log.brokers) + 2 * _pack([])
            append(-1, 3, key + lists + struct.pack(">iii", leader, 0, 0), {})
            for at in log.behind_since.values():
                isr = [node for node in log.brokers if log.behind_since.get(node, END_MS) > at]
                append(at + 1, 5, key, {0: _pack(isr)})
        for at in range(0, END_MS, 5_000):
            append(at, 20, b"", {})
        return history


def _pack(brokers: list[int]) -> bytes:
    return builders.uvarint(len(brokers) + 1) + struct.pack(f">{len(brokers)}i", *brokers)
