"""One cluster in which each topic has its own fate, so that a single series of nights meets all of them.

The times are seconds since the cluster began. Night `n` is copied at about `200 * (n + 1)`.
"""

import random
from collections.abc import Iterator
from pathlib import Path

from schemas.codes import INTERNAL_TOPICS
from tests.nights.series_copies import Log, cut_log, write_copy
from tests.nights.series_lives import run_steadily
from tests.property.broker_model import START_MS, Model
from tests.property.model_clients import elections, transactional
from tests.property.model_types import Entry, Partition, TopicPartition, Transaction
from tests.support.builders import ABORT, COMMIT

NIGHT_COUNT, NIGHT_S, SEGMENT_MS = 4, 200, 50_000
MISSING_BROKER = 3
"""This broker is not in the copy of night 1."""
BUSY = (
    "hang",
    "lost-commit",
    "late",
    "torn",
    "duplicate",
    "truncated",
    "overtaken",
    "lonely",
    "moved",
)
"""A healthy application writes to these topics all the time."""
QUIET = ("gap", "zombie", "shorter", "recreated")
_BROKERS = {"lonely": [MISSING_BROKER], "moved": [MISSING_BROKER, 1], "duplicate": [1, 2]}


def to_ms(seconds: float) -> int:
    return START_MS + int(seconds * 1000)


class FatedCluster(Model):
    """The whole life of the cluster. The seed decides the clocks, the healthy traffic and the leader changes."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, version=(2, 0)[seed % 2], brokers=3, moving=seed % 3 == 2)
        self._seed, self.data_partitions = seed, [("a", 0), ("moved", 0)]
        self._markers: dict[tuple[str, str], int | None] = {}
        names = [name for name in self.partitions if name[0] in INTERNAL_TOPICS]
        self.partitions = {name: Partition(name, 1, [1, 2]) for name in names}
        for topic in ("a", *BUSY, *QUIET):
            brokers = _BROKERS.get(topic, [self.rng.choice([1, 2])])
            self.partitions[topic, 0] = Partition((topic, 0), brokers[0], brokers)
        for number in range(2):
            self.spawn(run_steadily(self, f"steady-{number}", [(t, 0) for t in BUSY], 20_000))
        for night in range(NIGHT_COUNT):
            app = transactional(self, f"app-{night}", version=self.version, transactions=25)
            self.spawn(app, (night + 1) * NIGHT_S * 1000 - 10_000)
            self.spawn(elections(self, 3), night * NIGHT_S * 1000 + 100_000)
        self._plant_faults()
        self.run(NIGHT_COUNT * NIGHT_S * 1000 + 5_000)

    def _plant_faults(self) -> None:
        for script in (
            self._transact("healthy", ["a", "moved"], (185, 215), COMMIT),
            self._transact("hang", ["hang"], (100, 101), ABORT, instead=None),
            self._transact("lost-commit", ["lost-commit", "a"], (190, 210), COMMIT, instead=None),
            self._transact("lonely", ["lonely", "a"], (300, 301), COMMIT, instead=None),
            self._transact("torn", ["torn", "a"], (390, 410), COMMIT, instead=ABORT),
            self._transact("late", ["late"], (385, 390), COMMIT),
        ):
            self.spawn(script)
        self.at(to_ms(410), lambda: self._write_as("late", "data", sequence=self.version != 2))
        self.at(to_ms(650), lambda: self._write_as("hang", "marker", outcome=ABORT))
        for topic, *batches in (
            ("duplicate", (100, 0, 0), (190, 0, 1), (210, 0, 1)),
            ("gap", (100, 0, 0), (390, 0, 1), (410, 0, 5)),
            ("zombie", (100, 0, 0), (590, 1, 0), (610, 0, 1)),
            ("shorter", (100, 0, 0), (300, 0, 1)),
            ("recreated", (100, 0, 0), (300, 0, 1)),
        ):
            self.spawn(self._write_idempotently(topic, batches))
        for seconds, offset in ((100, 5), (190, 20), (210, 10), (500, 30), (700, 40)):
            self.at(to_ms(seconds), lambda at=offset: self.commit_offset("plain", ("torn", 0), at))
        self.at(to_ms(395), lambda: self.elect(("moved", 0)))

    def _transact(self, owner, topics, seconds, outcome, **marker) -> Iterator[int]:
        """One transaction. With `instead`, its first topic gets that marker or none."""
        if marker:
            self._markers[owner, topics[0]] = marker["instead"]
        yield to_ms(seconds[0]) - self.now
        _, *session = self.init_producer(owner, version=self.version, timeout_ms=60_000)
        for topic in topics:
            self.add_partition(owner, *session, (topic, 0))
            yield 5
            self.produce((topic, 0), *session, 0, 1, self.now, owner=owner)
        yield to_ms(seconds[1]) - self.now
        self.end(owner, *session, outcome)
        if owner == "hang":  # The next record of the id lets the cleaner remove this transaction.
            yield 20_000
            self.init_producer(owner, version=self.version, timeout_ms=60_000)

    def _write_as(self, owner: str, kind: str, *, sequence: int = -1, outcome: int = -1) -> None:
        """Appends a batch of an application to the topic of the same name, without its coordinator."""
        partition, txn = self.partitions[owner, 0], self.transactions[owner]
        epoch = partition.producers[txn.producer_id].epoch
        marker = {"outcome": outcome, "coordinator_epoch": txn.home.leader_epoch}
        self.append(partition, kind, txn.producer_id, epoch, int(sequence), **marker)

    def _write_idempotently(self, topic, batches) -> Iterator[int]:
        producer_id = self.allocate_id()
        for seconds, epoch, sequence in batches:
            yield to_ms(seconds) - self.now
            partition = self.partitions[topic, 0]
            self.append(partition, "data", producer_id, epoch, sequence, transactional=False)

    def write_marker(
        self,
        name: TopicPartition,
        txn: Transaction,
        outcome: int,
        coordinator_epoch: int,
        epoch: int,
    ) -> bool:
        written = self._markers.get((txn.transactional_id, name[0]), outcome)
        return written is None or super().write_marker(name, txn, written, coordinator_epoch, epoch)

    def links_clocks_of_hang(self, night: int) -> bool:
        """Whether a marker links the leader that took the batch of `hang` with its coordinator in a night."""
        txn, entries = self.transactions["hang"], self.partitions["hang", 0].entries
        batch = next(entry for entry in entries if entry.producer_id == txn.producer_id)
        until_ms = to_ms(NIGHT_S * (night + 1))
        epoch = max(entry.leader_epoch for entry in txn.home.entries if entry.true_ms < until_ms)
        producer_ids = {
            own.producer_id for own in self.transactions.values() if own.home is txn.home
        }
        return any(
            (entry.leader_epoch, entry.coordinator_epoch) == (batch.leader_epoch, epoch)
            for entry in entries
            if entry.kind == "marker"
            and entry.producer_id in producer_ids
            and entry.true_ms < until_ms
        )

    def write_night(self, night: int, root: Path) -> Path:
        """Writes the copy of one night. Each log is copied at its own moment."""
        rng, seconds = random.Random(f"{self._seed} {night}"), NIGHT_S * (night + 1)
        logs = {
            name: _meet_fate(
                name[0], cut_log(self, name, to_ms(seconds + rng.uniform(-4, 4))), night
            )
            for name in self.partitions
        }
        without = [MISSING_BROKER] * (night == 1)
        return write_copy(root, logs, segment_ms=SEGMENT_MS, without_brokers=without)

    def write_whole(self, root: Path) -> Path:
        """Writes everything that ever happened, as if nothing had been removed."""
        logs = {name: cut_log(self, name, self.now) for name in self.partitions}
        return write_copy(root, logs, segment_ms=SEGMENT_MS)


def _meet_fate(topic: str, log: Log, night: int) -> Log:
    if topic in INTERNAL_TOPICS and night >= 2:
        return log._replace(compacted_ms=to_ms(NIGHT_S * night - 45))
    if topic in ("truncated", "shorter") and night == 1:
        # Only the leader had this batch, and it loses it before the next night.
        offset, last = log.rows[-1]
        lost = Entry(last.true_ms, last.true_ms, last.leader_epoch, "data", transactional=False)
        return log._replace(rows=[*log.rows, (offset + last.count, lost)])
    if topic == "recreated" and night >= 2:
        first = Entry(to_ms(500), to_ms(500), 0, "data", count=5, transactional=False)
        return log._replace(rows=[(0, first)], incarnation=1)
    deleted_s = {
        "moved": NIGHT_S * night - 45,
        "overtaken": 505 * (night >= 2),
        "duplicate": 305 * (night >= 3),
    }
    return log._replace(deleted_ms=to_ms(deleted_s.get(topic, 0)))
