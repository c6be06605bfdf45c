"""Topics that remember each offset, also after the broker has removed it."""

import itertools
import json
from collections import Counter
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from tests.applications.simulated import COMPLETE, OFFSETS, PREPARE, STATES, Broker
from tests.support import builders
from tests.support.builders import ABORT, COMMIT, Rec

Partition = tuple[str, int]
Place = tuple[str, int, int]
_TIMEOUT_MS = 900_000


class Event(NamedTuple):
    """What a record says. Two records of one event are a repeat, but two events may have the same id."""

    number: int
    id: str
    customer: str
    kind: str = "placed"
    is_id_number: bool = False

    @property
    def json_id(self) -> str:
        return self.id if self.is_id_number else json.dumps(self.id)

    def encode(self) -> Rec:
        value = f'{{"id": {self.json_id}, "kind": "{self.kind}"}}'
        return Rec(self.customer.encode(), value.encode())


class Remover(Enum):
    RETENTION = auto()
    CLEANER = auto()
    SOURCE = auto()


@dataclass(eq=False)
class Entry:
    """An offset of a log, or a row of a source or a table. A marker has no event.

    Attributes:
        place: For a row of a source, the acknowledged offset. For a row of a table, the offset of its input.
        was_seen: An earlier night has had it, when it was already older than `max_delay`.
        may_be_awaited: The previous night has found it removed, and it could have held a record that still waited.
    """

    event: Event | None
    time_ms: int
    place: Place | None = None
    is_committed: bool = True
    removed_by: Remover | None = None
    was_seen: bool = False
    may_be_awaited: bool = False

    @property
    def is_present(self) -> bool:
        return self.removed_by is None


class Topic:
    """Has one batch for each record. If it has a quiet partition, that gets only the first record."""

    def __init__(self, broker: Broker, name: str, *, has_quiet_partition: bool) -> None:
        self.broker, self.name = broker, name
        self.logs: dict[Partition, list[Entry]] = {
            (name, number): [] for number in range(2 + has_quiet_partition)
        }
        self.open_offsets: dict[Partition, int] = {}
        self.is_damaged = False
        self._turns = itertools.chain([2] * has_quiet_partition, itertools.cycle([0, 1]))
        self._markers: list[tuple[int, Place]] = []
        for partition in self.logs:
            broker.logs.setdefault(partition, [])

    @property
    def entries(self) -> list[Entry]:
        return [entry for log in self.logs.values() for entry in log]

    def choose_partition(self) -> Partition:
        return self.name, next(self._turns)

    def get_stable_end(self, partition: Partition) -> int:
        return self.open_offsets.get(partition, len(self.logs[partition]))

    def append(self, event: Event, partition: Partition | None = None, **header: int) -> Entry:
        partition = partition or self.choose_partition()
        (offset,) = self.broker.append(partition, [event.encode()], **header)
        entry = Entry(event, self.broker.now_ms, (*partition, offset), is_committed=not header)
        self.logs[partition].append(entry)
        return entry

    def append_marker(self, partition: Partition, outcome: int, **header: int) -> None:
        place = (*partition, len(self.logs[partition]))
        self.broker.append_marker(partition, outcome, **header)
        self.logs[partition].append(Entry(None, self.broker.now_ms, place, is_committed=False))
        self._markers.append((outcome, place))

    def expire(self, partition: Partition, before_ms: int, limit: int | None = None) -> None:
        """Retention removes what is older than a time, but nothing from the offset `limit` on."""
        expired = [entry for entry in self.logs[partition][:limit] if entry.time_ms < before_ms]
        for entry in expired:
            entry.removed_by = entry.removed_by or Remover.RETENTION
        starts = self.broker.log_starts
        starts[partition] = max(starts.get(partition, 0), len(expired))

    def clean(self, before_ms: int) -> None:
        """The cleaner keeps the last committed record of each customer among those that are older than a time."""
        for partition, log in self.logs.items():
            stable = log[: self.get_stable_end(partition)]
            old = [entry for entry in stable if entry.time_ms < before_ms]
            records = [entry for entry in old if entry.is_committed and entry.is_present]
            last = {entry.event.customer: entry for entry in records}
            for entry in records:
                if last[entry.event.customer] is not entry:
                    self.cut_out(entry)
            if old:
                self.broker.cleaner_offsets[partition] = len(old)

    def cut_out(self, entry: Entry) -> None:
        entry.removed_by = Remover.CLEANER
        partition, offset = entry.place[:2], entry.place[2]
        batches = self.broker.logs[partition]
        batches[:] = [batch for batch in batches if batch.offset != offset]

    def damage_marker(self) -> None:
        """Changes the last byte of an ABORT, or else of the last COMMIT."""
        aborts = [marker for marker in self._markers if marker[0] == ABORT]
        _, (*partition, offset) = aborts[0] if aborts else self._markers[-1]
        batches = self.broker.logs[tuple(partition)]
        batches[:] = [
            batch._replace(content=batch.content[:-1] + b"\xff")
            if batch.offset == offset
            else batch
            for batch in batches
        ]
        self.is_damaged = True


class Transactions:
    """A transactional producer of one topic. Other things can happen between `begin` and `end`."""

    def __init__(self, topic: Topic, name: str) -> None:
        self._topic, self._broker, self._name = topic, topic.broker, f"{topic.name}.{name}"
        self._id, self._epoch = next(self._broker.producer_ids), 0
        self._sequences: Counter[tuple[Partition, int]] = Counter()
        self._records: list[Entry] = []
        self._partitions: list[Partition] = []
        self._start_ms = -1
        self._record_state(builders.EMPTY, [])

    def begin(
        self, events: list[Event], group: str = "", offsets: dict[Partition, int] | None = None
    ) -> list[Entry]:
        targets = [self._topic.choose_partition() for _ in events]
        self._partitions = [*dict.fromkeys(targets), *[OFFSETS] * bool(offsets)]
        self._start_ms = self._broker.now_ms
        self._record_state(builders.ONGOING, self._partitions)
        header = {"producer_id": self._id, "producer_epoch": self._epoch, "transactional": True}
        for event, partition in zip(events, targets, strict=True):
            self._topic.open_offsets.setdefault(partition, len(self._topic.logs[partition]))
            sequence = self._sequences[partition, self._epoch]
            self._sequences[partition, self._epoch] += 1
            self._records.append(
                self._topic.append(event, partition, base_sequence=sequence, **header)
            )
        self._broker.commit(group, offsets or {}, **header)
        return self._records

    def end(self, outcome: int = COMMIT) -> None:
        self._epoch += self._broker.transaction_version == 2
        self._record_state(PREPARE[outcome], self._partitions)
        for partition in self._partitions:
            log = self._broker if partition == OFFSETS else self._topic
            log.append_marker(partition, outcome, producer_id=self._id, producer_epoch=self._epoch)
        self._record_state(COMPLETE[outcome], [])
        for record in self._records:
            record.is_committed = outcome == COMMIT
            if self._topic.open_offsets.get(record.place[:2]) == record.place[2]:
                del self._topic.open_offsets[record.place[:2]]
        self._records = []

    @property
    def is_open(self) -> bool:
        return bool(self._records)

    def _record_state(self, state: int, partitions: list[Partition]) -> None:
        broker = self._broker
        tags = {"version": 1, "client_transaction_version": 2} if broker.transaction_version else {}
        value = builders.txn_value(
            state,
            producer_id=self._id,
            producer_epoch=self._epoch,
            timeout_ms=_TIMEOUT_MS,
            partitions=partitions,
            last_update_ms=broker.now_ms,
            start_ms=self._start_ms,
            **tags,
        )
        broker.append(STATES, [Rec(builders.txn_key(self._name), value)])
