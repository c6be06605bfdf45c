"""Generates busy clusters, whose partitions hold so many markers that a night forgets most of them."""

import random
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, NamedTuple

from tests.property import model_faults, model_hardships
from tests.property.broker_model import CONCURRENT, OK, Model
from tests.property.model_clients import elections, idempotent, transactional
from tests.property.model_types import TopicPartition, Transaction
from tests.support.builders import ABORT, COMMIT

LIFE_MS = 150_000


class Fault(NamedTuple):
    """A planted fault. Its partition and producer are None if they are not known.

    Attributes:
        prepare_ms: For a fault of a marker, the time of the decision that the marker should carry.
    """

    kind: str
    name: TopicPartition
    producer_id: int | None
    prepare_ms: int | None = None


class BusyCluster(Model):
    """Steady applications run all the time, and others come and go.

    Args:
        fault_share: This share of the markers is lost, is wrong, is repeated late or precedes a late write.
        kind: The `version` and `moving` of the model. By default, the seed decides them.
    """

    def __init__(self, seed: int, fault_share: float = 0.0, **kind: Any) -> None:
        rng = random.Random(f"busy {seed}")
        kind = {"version": rng.choice([0, 2]), "moving": rng.random() < 0.5} | kind
        super().__init__(seed, brokers=3, **kind)
        self.fault_share = fault_share
        self.faults: list[Fault] = []
        self.data_partitions = [("a", 0), ("a", 1)]
        for name in [("b", 0), ("b", 1)]:
            del self.partitions[name]

    def live(self) -> BusyCluster:
        """Runs for `LIFE_MS`. A faulty cluster also gets two of the faults of `model_faults`."""
        rng = self.rng
        for number in range(2):
            pause_ms = rng.choice([1_500, 3_000])
            self.spawn(run_steadily(self, f"steady-{number}", self.data_partitions, pause_ms))
        for number in range(8):
            count, start_ms = rng.randint(2, 14), rng.randint(0, LIFE_MS)
            self.spawn(
                transactional(self, f"app-{number}", version=self.version, transactions=count),
                start_ms,
            )
        self.spawn(idempotent(self, 30), rng.randint(0, LIFE_MS))
        self.spawn(self._consume())
        for steps in (
            elections(self, 8),
            model_hardships.abort_by_hand(self, 3),
            self._expire_ids(),
        ):
            if rng.random() < 0.5:
                self.spawn(steps, rng.randint(0, LIFE_MS // 2))
        self.run(LIFE_MS)
        for name in rng.sample(sorted(model_faults.FAULTS), 2 if self.fault_share else 0):
            with suppress(model_faults.NoPlaceError):
                found = model_faults.FAULTS[name](self)[0]
                log = found.get("topic"), found.get("partition")
                self.faults.append(Fault(name, log, found.get("producer_id")))
        return self

    def write_marker(
        self,
        name: TopicPartition,
        txn: Transaction,
        outcome: int,
        coordinator_epoch: int,
        epoch: int,
    ) -> bool:
        rng, partition, producer_id = self.rng, self.partitions[name], txn.producer_id
        is_steady = txn.transactional_id.startswith("steady")
        is_faulty = rng.random() < self.fault_share / (8 if is_steady else 1)
        fault = rng.choice(["lost", "lost", "wrong", "again", "late"]) if is_faulty else None
        if fault:
            records = reversed(txn.home.entries)
            prepare = next(row for row in records if row.transactional_id == txn.transactional_id)
            self.faults.append(Fault(fault, name, producer_id, prepare.time_ms))
        if fault == "lost":
            return True

        def append_late(kind: str, **fields: int) -> None:
            if partition.producers[producer_id].epoch == epoch:  # Else the leader refuses it.
                self.append(partition, kind, producer_id, epoch, **fields)

        if fault == "again":
            marker = {"outcome": outcome, "coordinator_epoch": coordinator_epoch}
            delay_ms = rng.choice([100, 2_000, 40_000])
            self.at(self.now + delay_ms, lambda: append_late("marker", **marker))
        if fault == "late" and name in self.data_partitions:
            delay_ms = rng.choice([1, 2_000, 40_000])
            self.at(self.now + delay_ms, lambda: append_late("data", sequence=0))
        written = 1 - outcome if fault == "wrong" else outcome
        return super().write_marker(name, txn, written, coordinator_epoch, epoch)

    def _consume(self) -> Iterator[int]:
        position = 0
        while True:
            position = max(position + (-7 if self.rng.random() < self.fault_share else 2), 0)
            self.commit_offset("plain", self.data_partitions[0], position)
            yield self.rng.randint(500, 5_000)

    def _expire_ids(self) -> Iterator[int]:
        while True:
            yield 15_000
            for owner, txn in list(self.transactions.items()):
                if not txn.partitions and txn.start_ms < self.now - 20_000:
                    self.append_record(self.transactions.pop(owner))


def run_steadily(
    model: Model, owner: str, names: list[TopicPartition], pause_ms: int
) -> Iterator[int]:
    """An application that never stops. Half of its transactions follow the one before within milliseconds."""
    rng, sequences = model.rng, {}
    _, *session = model.init_producer(owner, version=model.version, timeout_ms=60_000)
    while True:
        for name in rng.sample(names, rng.randint(1, len(names))):
            while model.add_partition(owner, *session, name) == CONCURRENT:
                yield 3
            yield rng.randint(1, 10)
            key = name, *session
            if (
                model.produce(name, *session, sequences.get(key, 0), 1, model.now, owner=owner)
                == OK
            ):
                sequences[key] = sequences.get(key, 0) + 1
        yield rng.randint(1, 30)
        error, *session = model.end(owner, *session, ABORT if rng.random() < 0.15 else COMMIT)
        yield rng.randint(1, pause_ms if rng.random() < 0.5 else 20)
        if error != OK:  # The id has expired.
            _, *session = model.init_producer(owner, version=model.version, timeout_ms=60_000)
