"""A random history of one service, which knows what each of its transactions consumed and wrote.

The inputs mix plain batches with committed and aborted ones of two upstream producers. The service commits at any
offset, also inside a batch or on a marker. A second group reads the same inputs and commits without transactions.
"""

import random
from collections import defaultdict
from typing import NamedTuple

from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.support import builders, group_records
from tests.support.log_layout import LogDir, leader_epoch_checkpoint

INPUTS = (("in", 0), ("in", 1), ("side", 0))
OUTPUTS = (("out", 0), ("out", 1))
OFFSETS, COORDINATOR = (OFFSETS_TOPIC, 0), (TXN_TOPIC, 0)
SERVICE, READER, MEMBER = "billing", "reader", "member-1"
PRODUCERS = {1: "billing-a", 2: "billing-b"}
_UPSTREAM = (11, 12)


class Batch(NamedTuple):
    offsets: range
    content: bytes
    is_marker: bool


class Commit(NamedTuple):
    """`first` is the group's offset before it, and `transaction` is None for a plain commit."""

    group_id: str
    partition: tuple[str, int]
    record_offset: int
    first: int | None
    end: int
    transaction: Transaction | None

    @property
    def is_effective(self):
        return self.transaction is None or self.transaction.is_committed


class Transaction(NamedTuple):
    producer_id: int
    is_committed: bool
    written: dict[tuple[str, int], list[int]]
    marker_ms: int


class History:
    """The logs of one broker, under transaction version 0 or 2.

    Attributes:
        readable: The offsets of each input that a `read_committed` consumer receives.
        undecided: The offsets of upstream transactions that never end.
    """

    def __init__(self, seed, version):
        self._random, self._version, self._now_ms = random.Random(seed), version, builders.NOW_MS
        self.logs, self.readable, self.undecided = (defaultdict(list) for _ in range(3))
        self.commits, self.transactions, self.positions = [], [], {}
        self._epochs, self._sequences = defaultdict(int), defaultdict(int)
        for partition in INPUTS:
            self._fill_input(partition)
        member = group_records.Member(MEMBER, {"in": [0, 1]})
        self._append(OFFSETS, [group_records.classic_group(SERVICE, [member])])
        for producer_id in PRODUCERS:
            self._record_state(producer_id, builders.EMPTY)
        for _ in range(25):
            self._run_transaction(self._random.choice(list(PRODUCERS)))
            self._commit(READER, self._random.choice(INPUTS), None)

    def get_end(self, partition):
        return self.logs[partition][-1].offsets.stop if self.logs[partition] else 0

    def count_readable(self, partition, first, end):
        return sum(first <= offset < end for offset in self.readable[partition])

    def delete_offset(self, group_id, partition):
        self._append(OFFSETS, [builders.Rec(builders.offset_key(group_id, *partition), None)])

    def add_transaction(self, groups, *, is_overtaken=False, is_ended=True):
        """Adds a transaction that writes one batch and commits the first input for some groups."""
        self._now_ms = start_ms = self._now_ms + 5_000
        transaction = Transaction(1, is_ended, defaultdict(list), start_ms + 100)
        listed = [OUTPUTS[0], OFFSETS]
        self._record_state(1, builders.ONGOING, listed, start_ms)
        transaction.written[OUTPUTS[0]] += self._append_records(OUTPUTS[0], 1)
        for group_id in groups:
            self._commit(group_id, INPUTS[0], transaction)
        if is_overtaken:
            self._commit(groups[0], INPUTS[0], None)
        if is_ended:
            self._end(transaction, listed, start_ms)
        return transaction

    def _append(self, partition, records, producer_id=None):
        base, self._now_ms = self.get_end(partition), self._now_ms + 1
        offsets = range(base, base + len(records))
        fields = {}
        if producer_id:
            sequence = producer_id, self._epochs[producer_id], partition
            fields = {
                "producer_id": producer_id,
                "producer_epoch": self._epochs[producer_id],
                "base_sequence": self._sequences[sequence],
                "transactional": True,
            }
            self._sequences[sequence] += len(records)
        content = builders.batch(base, records, timestamp_ms=self._now_ms, **fields)
        self.logs[partition].append(Batch(offsets, content, is_marker=False))
        return offsets

    def _append_records(self, partition, producer_id=None):
        return self._append(partition, [builders.Rec()] * self._random.randint(1, 4), producer_id)

    def _append_marker(self, partition, producer_id, is_committed):
        base, epoch = self.get_end(partition), self._epochs[producer_id]
        content = builders.marker(
            base,
            is_committed,
            producer_id=producer_id,
            producer_epoch=epoch,
            timestamp_ms=self._now_ms,
        )
        self.logs[partition].append(Batch(range(base, base + 1), content, is_marker=True))

    def _fill_input(self, partition):
        waiting = defaultdict(list)
        for _ in range(90):
            producer_id = self._random.choice((None, *_UPSTREAM))
            if producer_id is None:
                self.readable[partition] += self._append_records(partition)
            elif self._random.random() < 0.6:
                waiting[producer_id] += self._append_records(partition, producer_id)
            else:
                is_committed, offsets = self._random.random() < 0.6, waiting.pop(producer_id, [])
                self._append_marker(partition, producer_id, is_committed)
                self.readable[partition] += offsets if is_committed else []
        self.undecided[partition] = [offset for own in waiting.values() for offset in own]

    def _record_state(self, producer_id, state, partitions=(), start_ms=-1):
        self._now_ms += 1
        value = builders.txn_value(
            state,
            producer_id=producer_id,
            producer_epoch=self._epochs[producer_id],
            partitions=partitions,
            last_update_ms=self._now_ms,
            start_ms=start_ms,
            version=int(self._version == 2),
            client_transaction_version=2 if self._version == 2 and state else None,
        )
        self._append(COORDINATOR, [builders.Rec(builders.txn_key(PRODUCERS[producer_id]), value)])

    def _run_transaction(self, producer_id):
        self._now_ms = start_ms = self._now_ms + 5_000
        outputs = self._random.sample(OUTPUTS, self._random.randint(0, 2))
        inputs = self._random.sample(INPUTS, self._random.randint(0 if outputs else 1, 3))
        listed = [*outputs, OFFSETS] if inputs else outputs
        is_committed = self._random.random() < 0.8
        transaction = Transaction(producer_id, is_committed, defaultdict(list), start_ms + 100)
        self._record_state(producer_id, builders.ONGOING, listed, start_ms)
        for partition in outputs * 2:
            transaction.written[partition] += self._append_records(partition, producer_id)
        for partition in inputs:
            self._commit(SERVICE, partition, transaction)
        self._end(transaction, listed, start_ms)

    def _end(self, transaction, listed, start_ms):
        producer_id, is_committed = transaction[:2]
        self._epochs[producer_id] += self._version == 2
        prepared = builders.PREPARE_COMMIT if is_committed else builders.PREPARE_ABORT
        self._record_state(producer_id, prepared, listed, start_ms)
        self._now_ms = transaction.marker_ms
        for partition in listed:
            self._append_marker(partition, producer_id, is_committed)
        completed = builders.COMPLETE_COMMIT if is_committed else builders.COMPLETE_ABORT
        self._record_state(producer_id, completed, (), start_ms)
        self.transactions.append(transaction)

    def _commit(self, group_id, partition, transaction):
        first = self.positions.get((group_id, partition))
        end = min(max((first or 0) + self._random.randint(-4, 36), 0), self.get_end(partition))
        value = builders.offset_value(end, commit_ms=self._now_ms)
        record = builders.Rec(builders.offset_key(group_id, *partition), value)
        (offset,) = self._append(OFFSETS, [record], transaction and transaction.producer_id)
        self.commits.append(commit := Commit(group_id, partition, offset, first, end, transaction))
        if commit.is_effective:
            self.positions[group_id, partition] = end

    def drop_start(self, partition):
        """Removes the first third of a log, and returns the offset at which it begins now."""
        del self.logs[partition][: len(self.logs[partition]) // 3]
        return self.logs[partition][0].offsets.start

    def compact(self, partition, is_removed):
        """Removes some data batches from the first half of a log, and returns the cleaner's checkpoint."""
        batches = self.logs[partition]
        checkpoint = batches[len(batches) // 2].offsets.start
        self.logs[partition] = [
            batch
            for batch in batches
            if batch.is_marker
            or batch.offsets.start >= checkpoint
            or not is_removed(batch, checkpoint)
        ]
        return checkpoint

    def is_replaced(self, batch, checkpoint):
        """Whether the cleaner removes a batch of `__consumer_offsets`."""
        below = [commit for commit in self.commits if commit.record_offset < checkpoint]
        kept = {commit[:2]: commit.record_offset for commit in below if commit.is_effective}
        return batch.offsets.start not in (0, *kept.values())

    def write(
        self, root, *, log_starts=(), cleaner_offsets=(), uncopied_starts=(), uncopied_ends=()
    ):
        """Writes a stopped broker. For `uncopied_starts` and `uncopied_ends`, it had batches that the files lack."""
        broker = LogDir(root)
        broker.log_starts, broker.cleaner_offsets = dict(log_starts), dict(cleaner_offsets)
        for partition, batches in self.logs.items():
            base_offset = 0 if partition in broker.cleaner_offsets else None
            contents = [batch.content for batch in batches]
            folder = broker.segment(*partition, contents, base_offset=base_offset).parent
            if partition in uncopied_starts:
                (folder / "leader-epoch-checkpoint").write_bytes(leader_epoch_checkpoint([(0, 0)]))
        broker.log_ends |= dict(uncopied_ends)
        broker.finish()
