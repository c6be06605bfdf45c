"""Generates a cluster that loses markers and accepts late writes, and remembers what became of every record.

The truth is what the simulation did. A record is committed if its producer sent it in a transaction that the
coordinator then committed. A late write belongs to no transaction, whichever marker follows it.

Two histories are left out, because their logs equal those of a lost commit. Before transaction version 2, a commit
never loses its marker in a partition to which it wrote nothing. Under version 2, a late write never has the epoch of a
commit that lists its partition.
"""

import random
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from typing import NamedTuple

from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.property.broker_model import IDLE, LAST_EPOCH, OK, START_MS, Model
from tests.property.model_types import TopicPartition, Transaction
from tests.support import builders
from tests.support.builders import ABORT, COMMIT

KEYED_TOPIC = "b"
"""Its batches have one record with one of a few keys, so that it can be compacted."""
_TIMEOUT_MS = 60_000
_PAUSES_MS = ((1, 40), (1, 2_500), (4_000, 20_000), (4_000, 20_000), (60_000, 400_000))
_CLEAR_GAP_MS = 3_000


class Session(NamedTuple):
    """One epoch of a producer. `version` is the transaction version that its client uses."""

    owner: str
    producer_id: int
    epoch: int
    version: int


@dataclass
class Attempt:
    """One transaction. `lost` are the partitions that never get its marker."""

    session: Session
    partitions: list[TopicPartition]
    lost: set[TopicPartition]
    begun_ms: int
    ended_ms: int | None = None
    outcome: int | None = None


class Write(NamedTuple):
    """One transactional batch. A late write has no `attempt`."""

    name: TopicPartition
    offset: int
    last_offset: int
    session: Session
    attempt: Attempt | None

    @property
    def is_committed(self) -> bool:
        return self.attempt is not None and self.attempt.outcome == COMMIT


@dataclass
class Range:
    """The batches of one producer id between two of its markers in a partition."""

    name: TopicPartition
    writes: list[Write] = field(default_factory=list)
    is_open: bool = True

    @property
    def session(self) -> Session:
        """The session of the last batch."""
        return self.writes[-1].session

    def __str__(self) -> str:
        return f"{format_name(self.name)}@{self.writes[0].offset}"


def format_name(name: TopicPartition) -> str:
    return "{}-{}".format(*name)


class LossyCluster(Model):
    """The whole life of one cluster.

    Attributes:
        lagging_broker: A broker that leads nothing, so that its replicas may be stale.
        is_old: The ids begin near their last epoch, and the cleaner has removed their earlier history.
        is_fresh: The last fault may be only seconds old.
        ranges: All ranges, open and closed, in the order of their first batches.
        story: For each transactional id, what it did, for the message of a failed test.
    """

    def __init__(self, seed: int) -> None:
        rng = random.Random(f"cluster {seed}")
        super().__init__(seed, version=rng.choice([0, 1, 2, 2]), brokers=rng.choice([1, 2, 3]))
        self.attempts: list[Attempt] = []
        self.ranges: list[Range] = []
        self.story: dict[str, list[str]] = defaultdict(list)
        self._sequences: Counter[tuple[int, int, TopicPartition]] = Counter()
        self._epochs: dict[tuple[int, TopicPartition], int] = {}
        self.lagging_broker = self.brokers if self.brokers > 1 else None
        for partition in self.partitions.values():
            partition.replicas.sort(key=lambda broker: broker == self.lagging_broker)
            partition.leader = partition.replicas[0]
        self.is_old = rng.random() < 0.1
        if self.is_old:
            self.first_epoch = LAST_EPOCH - rng.randint(0, 3)
            for name, partition in self.partitions.items():
                partition.base = 100_000 * (name[0] == TXN_TOPIC)
        self._live(rng.choice([0, 1, 1, 2, 3, 4, 5, 5]))

    def _live(self, faulty_count: int) -> None:
        rng = self.rng
        faulty = [_Application(self, f"faulty-{number}") for number in range(faulty_count)]
        steady = _Application(self, "steady")
        for application in faulty:
            self.spawn(application.run_with_faults(), rng.randint(0, 2_000))
        pause_ms = max(application.pause_ms[1] for application in [*faulty, steady])
        self.spawn(steady.run_steadily(faulty, pause_ms))
        while not all(application.is_done for application in [*faulty, steady]):
            self.run(1_000)
        self.is_fresh = rng.random() < 0.15
        self.run(2_000 if self.is_fresh else rng.choice([150_000, 1_200_000]))
        for application in [*faulty, steady]:
            if rng.random() < 0.15:
                self.spawn(application.leave_open())
        self.run(5_000)

    # -- what happens -------------------------------------------------------------------------

    def note(self, owner: str, text: str) -> None:
        self.story[owner].append(f"{(self.now - START_MS) / 1000:9.3f} s  {text}")

    def find_end(self, name: TopicPartition) -> int:
        partition = self.partitions[name]
        return partition.base + sum(entry.count for entry in partition.entries)

    def accepts(self, session: Session, name: TopicPartition) -> bool:
        """Even without verification, a leader refuses an epoch below the last one that it saw."""
        return session.epoch >= self._epochs.get((session.producer_id, name), 0)

    def write(
        self, session: Session, name: TopicPartition, attempt: Attempt | None, create_ms: int
    ) -> None:
        owner, producer_id, epoch, _ = session
        partition, offset = self.partitions[name], self.find_end(name)
        count = self.rng.randint(1, 3) if name[0] == "a" else 1
        if name[0] == OFFSETS_TOPIC:
            key = builders.offset_key(f"group-{owner}", "a", 0)
            value = builders.offset_value(self.find_end(("a", 0)), commit_ms=self.clock(partition))
            self.append(partition, "commit", producer_id, epoch, 0, key=key, value=value)
        else:
            key = b"k%d" % self.rng.randrange(3) if name[0] == KEYED_TOPIC else None
            batch = producer_id, epoch, self._sequences[producer_id, epoch, name], count
            self.append(partition, "data", *batch, create_ms=create_ms, key=key, value=b"v")
            self._sequences[producer_id, epoch, name] += count
        self._epochs[producer_id, name] = epoch
        if (current := self._find_open(producer_id, name)) is None:
            self.ranges.append(current := Range(name))
        current.writes.append(Write(name, offset, offset + count - 1, session, attempt))
        verb = "writes" if attempt else "writes LATE"
        self.note(owner, f"{verb} {format_name(name)}@{offset} as {producer_id}/{epoch}")

    def write_marker(
        self,
        name: TopicPartition,
        txn: Transaction,
        outcome: int,
        coordinator_epoch: int,
        epoch: int,
    ) -> bool:
        attempt = self.list_attempts(txn.transactional_id)[-1]
        attempt.ended_ms = self.now
        if name in attempt.lost:
            return True
        self._epochs[txn.producer_id, name] = epoch
        if closed := self._find_open(txn.producer_id, name):
            closed.is_open = False
        return super().write_marker(name, txn, outcome, coordinator_epoch, epoch)

    def _prepare(self, txn: Transaction, outcome: int, *, bump: bool) -> None:
        attempt = self.list_attempts(txn.transactional_id)[-1]
        attempt.outcome = outcome
        places = (format_name(name) + " (LOST)" * (name in attempt.lost) for name in txn.partitions)
        verb = "COMMIT" if outcome == COMMIT else "ABORT"
        self.note(txn.transactional_id, f"{verb} in {', '.join(places)}")
        super()._prepare(txn, outcome, bump=bump)

    def _find_open(self, producer_id: int, name: TopicPartition) -> Range | None:
        ranges = (row for row in self.ranges if row.is_open and row.name == name)
        return next((row for row in ranges if row.session.producer_id == producer_id), None)

    # -- the truth ----------------------------------------------------------------------------

    def list_attempts(self, owner: str) -> list[Attempt]:
        return [attempt for attempt in self.attempts if attempt.session.owner == owner]

    def list_commits(self, owner: str, name: TopicPartition) -> list[Attempt]:
        """Returns the commits of a transactional id that list a partition."""
        attempts = self.list_attempts(owner)
        return [row for row in attempts if row.outcome == COMMIT and name in row.partitions]

    def find_owner(self, session: Session) -> Transaction | None:
        """Returns None if the id has expired or has a new producer id."""
        txn = self.transactions.get(session.owner)
        return txn if txn and txn.producer_id == session.producer_id else None

    def will_end(self, row: Range) -> bool:
        """Whether a running transaction will write a marker behind the range."""
        txn = self.find_owner(row.session)
        return txn is not None and txn.state not in IDLE and row.name in txn.partitions

    def list_hangs(self) -> list[Range]:
        return [row for row in self.ranges if row.is_open and not self.will_end(row)]

    def list_faults(self) -> set[tuple[int, TopicPartition]]:
        """Returns the producer id and the partition of each lost marker and late write."""
        late = (write for row in self.ranges for write in row.writes if write.attempt is None)
        return {(write.session.producer_id, write.name) for write in late} | {
            (row.session.producer_id, name) for row in self.attempts for name in row.lost
        }

    def has_clear_gaps(self, owner: str) -> bool:
        """Whether the id's transactions are so far apart that clocks cannot confuse their markers."""
        pairs = pairwise(self.list_attempts(owner))
        return all(later.begun_ms - earlier.ended_ms >= _CLEAR_GAP_MS for earlier, later in pairs)


class _Application:
    """One transactional id. Its faults all hit the partition `target`. Its generators yield pauses in ms."""

    def __init__(self, cluster: LossyCluster, owner: str) -> None:
        self.cluster, self.owner, self.rng = cluster, owner, cluster.rng
        rng, offsets = self.rng, (OFFSETS_TOPIC, cluster.home(f"group-{owner}"))
        self.others = [*cluster.data_partitions, offsets]
        self.target = self.others.pop(rng.randrange(len(self.others)))
        self.pause_ms = rng.choice(_PAUSES_MS)
        self.version = cluster.version if rng.random() < 0.8 else min(cluster.version, 1)
        self.age_ms = rng.choice([0, 0, 0, 86_400_000, -3_000_000])
        self.sessions: list[Session] = []
        self.is_started = self.is_done = False

    def run_steadily(self, others: list[_Application], pause_ms: int) -> Iterator[int]:
        """Keeps some partitions busy until after the last fault. The other partitions are quiet."""
        names = [self.target, *self.rng.sample(self.others, self.rng.randint(0, 3))]
        remaining = self.rng.randint(1, 3)
        while remaining:
            remaining -= all(application.is_done for application in others)
            yield from self._transact(names, COMMIT if self.rng.random() < 0.8 else ABORT)
            yield self.rng.randint(pause_ms // 2, 2 * pause_ms) + 300
        self.is_done = True

    def run_with_faults(self) -> Iterator[int]:
        rng = self.rng
        steps = [self._start(), *(self._behave(0.7) for _ in range(rng.randint(0, 3)))]
        for _ in range(rng.choice([1, 1, 1, 1, 2, 2, 3])):
            steps.append(self._misbehave())
            steps += [self._behave(0.12) for _ in range(rng.choice([0, 0, 1, 2]))]
        for step in steps:
            yield from step
            yield rng.randint(*self.pause_ms)
        self.is_done = True

    def leave_open(self) -> Iterator[int]:
        yield from self._begin(self._choose_partitions(self.rng.random() < 0.5), set())

    def _choose_partitions(self, has_target: bool) -> list[TopicPartition]:
        names = self.rng.sample(self.others, self.rng.randint(not has_target, 2))
        names += [self.target] * has_target
        return self.rng.sample(names, len(names))

    def _behave(self, target_share: float) -> Iterator[int]:
        (action,) = self.rng.choices([COMMIT, ABORT, "crash", "restart", "expire"], [9, 3, 1, 3, 2])
        if action == "restart":
            yield from self._start()
        elif action == "expire":
            self._expire()
        else:
            names = self._choose_partitions(self.rng.random() < target_share)
            yield from self._transact(names, action)

    def _misbehave(self) -> Iterator[int]:
        (fault,) = self.rng.choices([COMMIT, ABORT, "crash", "late", "unlisted"], [10, 2, 1, 4, 2])
        if fault == "late":
            self._write_late(self.sessions[-3:])
        elif fault == "unlisted":
            yield from self._begin(self._choose_partitions(has_target=False), set())
            self._write_late(self.sessions[-1:], is_running=True)
            yield from self._end(self.rng.choice([COMMIT, ABORT]))
        else:
            yield from self._transact(
                self._choose_partitions(has_target=True), fault, {self.target}
            )

    def _write_late(self, sessions: list[Session], *, is_running: bool = False) -> None:
        cluster = self.cluster
        # Under version 2, a write with one of these epochs would be a part of that epoch's transaction.
        taken = [commit.session for commit in cluster.list_commits(self.owner, self.target)]
        taken += self.sessions[-1:] if self.is_started and not is_running else []
        possible = [
            session
            for session in sessions
            if cluster.accepts(session, self.target)
            and (session.version < 2 or session not in taken)
        ]
        if possible:
            create_ms = cluster.now - self.age_ms - self.rng.choice([0, self.pause_ms[1]])
            cluster.write(self.rng.choice(possible), self.target, None, create_ms)

    def _start(self) -> Iterator[int]:
        """Starts a new instance, which may have a newer client library."""
        cluster = self.cluster
        if self.sessions and self.rng.random() < 0.3:
            self.version = cluster.version
        while True:
            error, *identity = cluster.init_producer(
                self.owner, version=self.version, timeout_ms=_TIMEOUT_MS
            )
            if error == OK:
                break
            yield 20
        self.sessions.append(Session(self.owner, *identity, self.version))
        self.is_started = True
        cluster.note(self.owner, "starts as {}/{} with version {}".format(*identity, self.version))
        yield self.rng.randint(1, 10)

    def _expire(self) -> None:
        if txn := self.cluster.transactions.pop(self.owner, None):
            self.cluster.append_record(txn)
            self.cluster.note(self.owner, "expires")
        self.is_started = False

    def _transact(
        self,
        names: list[TopicPartition],
        ending: int | str,
        lost: set[TopicPartition] = frozenset(),
    ) -> Iterator[int]:
        yield from self._begin(names, lost)
        if ending == "crash":  # The timeout or the next instance aborts the transaction.
            yield self.rng.randint(*self.pause_ms)
            yield from self._start()
        else:
            yield from self._end(ending)

    def _begin(self, names: list[TopicPartition], lost: set[TopicPartition]) -> Iterator[int]:
        cluster, rng = self.cluster, self.rng
        if not self.is_started:
            yield from self._start()
        session = self.sessions[-1]
        cluster.attempts.append(attempt := Attempt(session, names, lost, cluster.now))
        for name in names:
            assert cluster.add_partition(*session[:3], name) == OK
            may_be_empty = name not in lost or session.version == 2
            for _ in range(0 if may_be_empty and rng.random() < 0.1 else rng.choice([1, 1, 1, 2])):
                yield rng.randint(1, 10)
                cluster.write(session, name, attempt, cluster.now - self.age_ms)
        yield rng.choice([2, 10, min(self.pause_ms[1], 15_000)])

    def _end(self, outcome: int) -> Iterator[int]:
        session = self.sessions[-1]
        error, producer_id, epoch = self.cluster.end(*session[:3], outcome)
        assert error == OK
        if session.version == 2:
            self.sessions.append(session._replace(producer_id=producer_id, epoch=epoch))
        while self.cluster.transactions[self.owner].state not in IDLE:
            yield 2
