"""A model of brokers and the transaction coordinator under a virtual clock.

It obeys the rules of `ProducerStateManager`, `TransactionCoordinator`, `TransactionStateManager`
and `TransactionMarkerChannelManager`, so that whatever it writes is legal: what clients do is in
`model_clients`, how it becomes files in `model_output`, what is broken on purpose in
`model_faults`. Each broker stamps its own clock, some ms off. Times are ms.
"""

import heapq
import math
import random
from collections.abc import Callable, Iterator

from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.property.model_types import Entry, Partition, ProducerState, TopicPartition, Transaction
from tests.support import builders

OK, FENCED, CONCURRENT, INVALID_STATE, OUT_OF_ORDER = "ok", "fenced", "concurrent", "state", "order"
ABORT_SCAN_MS = 10_000
START_MS = builders.NOW_MS
PREPARED = (builders.PREPARE_COMMIT, builders.PREPARE_ABORT)
IDLE = (builders.EMPTY, builders.COMPLETE_COMMIT, builders.COMPLETE_ABORT)
LAST_EPOCH = 32_766
"""`TransactionMetadata.isEpochExhausted`: the next bump needs another producer id."""
PARTITIONS = 2
SKEW_MS = 300
DRIFT = 2e-4
"""Quartz is off by 200 ppm at most."""
STEP_MS = 150
LIFE_MS = 90_000
"""Each moving clock is stepped once within this time."""


class Model:
    """The cluster: call it directly, or let clients run in it with `spawn` and `run`.

    Args:
        seed: decides everything that is random.
        version: the cluster's feature level transaction.version, 0 to 2.
        brokers: the number of brokers.
        moving: the brokers' clocks also drift, are stepped by NTP and are off by parts of a millisecond.
    """

    def __init__(self, seed: int, *, version: int = 2, brokers: int = 1, moving: bool = False):
        self.rng = random.Random(seed)
        self.version = version
        self.now = START_MS
        self.queue: list[tuple[int, int, Callable[[], None]]] = []
        self.ticket = 0
        self.skew = [0] + [self.rng.randint(-SKEW_MS, SKEW_MS) for _ in range(brokers)]
        own = random.Random(f"clocks of {seed}")
        self.pace = [
            (own.random(), own.uniform(-DRIFT, DRIFT), own.randint(0, LIFE_MS), own.randint(-STEP_MS, STEP_MS))
            for _ in self.skew
        ] if moving else None  # fmt: skip
        self.brokers = brokers
        self.late_repeats = 0.0
        self.slow_commits = 0.0
        self.longest_wait_ms = 0
        self.partitions: dict[TopicPartition, Partition] = {}
        self.transactions: dict[str, Transaction] = {}
        self.next_producer_id = 1_000
        self.first_epoch = 0
        self.cleaning = self.deleting = 0.0
        self.has_lost = False
        self.data_partitions = [("a", 0), ("a", 1), ("b", 0), ("b", 1)]
        for topic in ("a", "b", TXN_TOPIC, OFFSETS_TOPIC):
            for number in range(PARTITIONS):
                replicas = self.rng.sample(range(1, brokers + 1), k=min(brokers, 2))
                self.partitions[topic, number] = Partition((topic, number), replicas[0], replicas)
        self.at(self.now + ABORT_SCAN_MS, self._abort_timed_out)

    # -- time ---------------------------------------------------------------------------------

    def at(self, when: int, action: Callable[[], None]) -> None:
        """Run `action` at a model time."""
        self.ticket += 1
        heapq.heappush(self.queue, (when, self.ticket, action))

    def spawn(self, client: Iterator[int], delay_ms: int = 0) -> None:
        """Let a client run; it yields how many ms it waits."""

        def step() -> None:
            wait = next(client, None)
            if wait is not None:
                self.at(self.now + max(1, wait), step)

        self.at(self.now + delay_ms, step)

    def run(self, duration_ms: int) -> None:
        """Let everything happen for a while."""
        until = self.now + duration_ms
        while self.queue and self.queue[0][0] <= until:
            self.now, _, action = heapq.heappop(self.queue)
            action()
        self.now = until

    def clock(self, partition: Partition) -> int:
        """Return the time of a partition's leader."""
        return self.now + self.ahead_ms(partition.leader, self.now)

    def ahead_ms(self, broker: int, when: int) -> int:
        """Return by how much a broker's clock, in whole ms, is ahead of the model's."""
        if self.pace is None:
            return self.skew[broker]
        part, drift, stepped_at, step = self.pace[broker]
        passed = when - START_MS
        return self.skew[broker] + math.floor(part + drift * passed + step * (passed > stepped_at))

    # -- brokers ------------------------------------------------------------------------------

    def append(self, partition: Partition, kind: str, *fields, create_ms=None, **named) -> None:
        """Append an `Entry` without any check. The leader stamps it unless the client did."""
        time_ms = self.clock(partition) if create_ms is None else create_ms
        entry = Entry(self.now, time_ms, partition.leader_epoch, kind, *fields, **named)
        partition.entries.append(entry)

    def produce(
        self,
        name: TopicPartition,
        producer_id: int,
        epoch: int,
        sequence: int,
        count: int,
        create_ms: int,
        *,
        owner: str | None = None,
    ) -> str:
        """Append a client's data batch if the broker would; None as owner is not transactional."""
        partition = self.partitions[name]
        state = partition.producers.get(producer_id)
        if state is not None and epoch < state.epoch:
            return FENCED
        if owner is not None and (state is None or not state.is_open):
            txn = self._find_ongoing(owner, name)
            if txn is None or (txn.producer_id, txn.epoch) != (producer_id, epoch):
                return INVALID_STATE
        if state is not None and state.epoch == epoch and state.recent:
            if (sequence, count) in state.recent:
                return OK
            if sequence != sum(state.recent[-1]) % (1 << 31):
                return OUT_OF_ORDER
        elif sequence != 0 and state is not None and state.epoch != epoch:
            return OUT_OF_ORDER
        if state is None or state.epoch != epoch:
            coordinator_epoch = -1 if state is None else state.coordinator_epoch
            state = partition.producers[producer_id] = ProducerState(epoch, [], coordinator_epoch)
        state.recent = [*state.recent, (sequence, count)][-5:]
        state.is_open = owner is not None
        batch = (producer_id, epoch, sequence, count)
        self.append(partition, "data", *batch, create_ms=create_ms, transactional=state.is_open)
        return OK

    def commit_offset(
        self, group: str, source: TopicPartition, offset: int, *, owner: str | None = None
    ) -> str:
        """Append a group's offset, transactional when an owner is given (TxnOffsetCommit)."""
        partition = self.partitions[OFFSETS_TOPIC, self.home(group)]
        producer_id = epoch = sequence = -1
        if owner is not None:
            txn = self._find_ongoing(owner, partition.name)
            if txn is None:
                return INVALID_STATE
            producer_id, epoch, sequence = txn.producer_id, txn.epoch, 0
            state = partition.producers.setdefault(producer_id, ProducerState(epoch))
            state.epoch, state.is_open = epoch, True
        value_version = 4 if self.version == 2 else 3
        value = builders.offset_value(
            offset, version=value_version, commit_ms=self.clock(partition)
        )
        record = {"key": builders.offset_key(group, *source), "value": value}
        self.append(
            partition, "commit", producer_id, epoch, sequence, transactional=bool(owner), **record
        )
        return OK

    def write_marker(
        self,
        name: TopicPartition,
        txn: Transaction,
        outcome: int,
        coordinator_epoch: int,
        epoch: int,
    ) -> bool:
        """Append a marker unless a newer coordinator has written here."""
        partition = self.partitions[name]
        state = partition.producers.setdefault(txn.producer_id, ProducerState(epoch))
        if coordinator_epoch < state.coordinator_epoch:
            return False
        if state.epoch != epoch:
            state.recent = []
        state.epoch, state.coordinator_epoch, state.is_open = epoch, coordinator_epoch, False
        marker = {"outcome": outcome, "coordinator_epoch": coordinator_epoch}
        self.append(partition, "marker", txn.producer_id, epoch, **marker)
        return True

    def elect(self, name: TopicPartition) -> None:
        """Give a partition a new leader; a coordinator that loads sends pending markers again."""
        partition = self.partitions[name]
        alive = [replica for replica in partition.replicas if replica not in partition.tails]
        partition.leader = self.rng.choice(alive)
        partition.leader_epoch += self.rng.randint(1, 2)
        if name[0] == TXN_TOPIC:
            for txn in self.transactions.values():
                if txn.home is partition and txn.state in PREPARED:
                    self._send_markers(txn)

    # -- coordinator --------------------------------------------------------------------------

    def _find_ongoing(self, owner: str, name: TopicPartition) -> Transaction | None:
        txn = self.transactions.get(owner)
        return txn if txn and txn.state == builders.ONGOING and name in txn.partitions else None

    def home(self, text: str) -> int:
        """Return the internal partition of an id (ASCII)."""
        value = 0
        for char in text:
            value = (31 * value + ord(char)) & 0xFFFFFFFF
        return abs(value - (1 << 32) if value >> 31 else value) % PARTITIONS

    def write_state(self, txn: Transaction, update_ms: int | None = None) -> None:
        """Append the id's state to its coordinator partition."""
        partition = txn.home
        version = 2 if txn.version == 2 and not txn.is_first else None
        empty = None if txn.state == builders.EMPTY else ()
        value = builders.txn_value(
            txn.state, producer_id=txn.producer_id, producer_epoch=txn.epoch,
            timeout_ms=txn.timeout_ms, partitions=empty if txn.state in IDLE else txn.partitions,
            last_update_ms=self.clock(partition) if update_ms is None else update_ms,
            start_ms=txn.start_ms, version=min(self.version, 1), client_transaction_version=version,
            previous_producer_id=txn.previous_id, next_producer_id=txn.next_id,
        )  # fmt: skip
        self.append_record(txn, txn.producer_id, txn.epoch, value=value, state=txn.state)
        txn.is_first = False

    def append_record(self, txn: Transaction, *fields, **named) -> None:
        """Append a record of the id to its coordinator partition. Without a value it is a tombstone."""
        key = {
            "key": builders.txn_key(txn.transactional_id),
            "transactional_id": txn.transactional_id,
        }
        self.append(txn.home, "txn", *fields, transactional=False, **key, **named)

    def init_producer(self, owner: str, *, version: int, timeout_ms: int) -> tuple[str, int, int]:
        """InitProducerId: (error, producer id, epoch); an open transaction is fenced first."""
        txn = self.transactions.get(owner)
        if txn is None:
            home = self.partitions[TXN_TOPIC, self.home(owner)]
            txn = Transaction(
                owner, home, self.allocate_id(), version, timeout_ms, epoch=self.first_epoch
            )
            self.transactions[owner] = txn
        elif txn.state == builders.ONGOING:
            self._prepare(txn, builders.ABORT, bump=True)
            return CONCURRENT, -1, -1
        elif txn.state in PREPARED:
            return CONCURRENT, -1, -1
        else:
            if txn.epoch >= LAST_EPOCH:
                txn.producer_id, txn.epoch = self.allocate_id(), 0
            else:
                txn.epoch += 1
            txn.version, txn.previous_id = version, None
            txn.state, txn.partitions, txn.start_ms = builders.EMPTY, [], -1
        self.write_state(txn)
        return OK, txn.producer_id, txn.epoch

    def _check(self, owner: str, producer_id: int, epoch: int) -> tuple[str, Transaction]:
        txn = self.transactions.get(owner)
        if txn is None:
            return FENCED, Transaction(owner, self.partitions[TXN_TOPIC, 0], -1, 0, 0)
        if (txn.producer_id, txn.epoch) != (producer_id, epoch):
            return FENCED, txn
        if txn.state in PREPARED:
            return CONCURRENT, txn
        return OK, txn

    def add_partition(self, owner: str, producer_id: int, epoch: int, name: TopicPartition) -> str:
        """AddPartitionsToTxn or AddOffsetsToTxn; under version 2 a part of produce."""
        error, txn = self._check(owner, producer_id, epoch)
        if error != OK or (txn.state == builders.ONGOING and name in txn.partitions):
            return error
        if txn.state != builders.ONGOING:
            txn.state, txn.partitions, txn.start_ms = builders.ONGOING, [], self.clock(txn.home)
            txn.previous_id = None
        txn.partitions = [*txn.partitions, name]
        self.write_state(txn)
        return OK

    def end(self, owner: str, producer_id: int, epoch: int, outcome: int) -> tuple[str, int, int]:
        """EndTxn: (error, producer id and epoch to go on with)."""
        error, txn = self._check(owner, producer_id, epoch)
        if error != OK:
            return error, producer_id, epoch
        if txn.state != builders.ONGOING:
            return INVALID_STATE, producer_id, epoch
        is_last = txn.version == 2 and epoch >= LAST_EPOCH
        txn.next_id = self.allocate_id() if is_last else None
        self._prepare(txn, outcome, bump=txn.version == 2)
        return (OK, txn.next_id, 0) if txn.next_id is not None else (OK, producer_id, txn.epoch)

    def allocate_id(self) -> int:
        self.next_producer_id += 1
        return self.next_producer_id

    def _prepare(self, txn: Transaction, outcome: int, *, bump: bool) -> None:
        txn.epoch += bump
        txn.state = (
            builders.PREPARE_COMMIT if outcome == builders.COMMIT else builders.PREPARE_ABORT
        )
        self.write_state(txn)
        if self.rng.random() < 0.02:  # followers lagged, the step is written again
            self.write_state(txn)
        self._send_markers(txn)

    def _send_markers(self, txn: Transaction) -> None:
        coordinator_epoch, epoch, state = txn.home.leader_epoch, txn.epoch, txn.state
        outcome = builders.COMMIT if state == builders.PREPARE_COMMIT else builders.ABORT
        update_ms, producer_id = self.clock(txn.home) + 1, txn.producer_id
        txn.unmarked = set(txn.partitions)

        def is_current() -> bool:
            return (txn.home.leader_epoch, txn.epoch, txn.state) == (
                coordinator_epoch,
                epoch,
                state,
            )

        def send(name: TopicPartition) -> None:
            if not is_current():
                return
            if self.write_marker(name, txn, outcome, coordinator_epoch, epoch):
                if self.late_repeats and self.rng.random() < self.late_repeats:
                    self.at(self.now + self.rng.randint(1_000, 30_000), lambda: repeat(name))
                if self.rng.random() < 0.03:  # the answer is lost
                    self.at(self.now + 20, lambda: send(name))
                    return
                txn.unmarked.discard(name)
            if not txn.unmarked:
                self.at(self.now + self.rng.randint(1, 4), complete)

        def repeat(name: TopicPartition) -> None:
            """The request that the coordinator had given up arrives. If it ended records, that would be damage."""
            known = self.partitions[name].producers.get(producer_id)
            is_harmless = known is not None and known.epoch == epoch and not known.is_open
            if is_harmless and txn.producer_id == producer_id:
                self.write_marker(name, txn, outcome, coordinator_epoch, epoch)

        def complete() -> None:
            if is_current():
                done = state + builders.COMPLETE_COMMIT - builders.PREPARE_COMMIT
                txn.state, txn.partitions = done, []
                if txn.next_id is not None:
                    txn.previous_id, txn.producer_id, txn.epoch = txn.producer_id, txn.next_id, 0
                    txn.next_id = None
                self.write_state(txn, update_ms)

        # A coordinator waits without a limit for a partition that cannot be written.
        is_slow = self.slow_commits and self.rng.random() < self.slow_commits
        stalled = self.rng.choice(sorted(txn.partitions)) if is_slow and txn.partitions else None
        for name in sorted(txn.partitions):
            slow = 400 if self.rng.random() < 0.05 else 12
            if name == stalled:
                slow = self.longest_wait_ms
            self.at(self.now + self.rng.randint(1, slow), lambda name=name: send(name))

    def _abort_timed_out(self) -> None:
        for txn in self.transactions.values():
            late = txn.start_ms + txn.timeout_ms < self.clock(txn.home)
            if txn.state == builders.ONGOING and late:
                self._prepare(txn, builders.ABORT, bump=True)
        self.at(self.now + ABORT_SCAN_MS, self._abort_timed_out)
