"""Writes the logs of one broker on which simulated services run. It holds no rule of the audit."""

import itertools
from collections import Counter, defaultdict
from typing import NamedTuple

from tests.support import builders, log_layout, metadata_records
from tests.support.builders import ABORT, COMMIT, NOW_MS, Rec
from tests.support.group_records import Member, classic_group

OFFSETS, STATES = ("__consumer_offsets", 0), ("__transaction_state", 0)
PREPARE = {COMMIT: builders.PREPARE_COMMIT, ABORT: builders.PREPARE_ABORT}
COMPLETE = {COMMIT: builders.COMPLETE_COMMIT, ABORT: builders.COMPLETE_ABORT}


class Batch(NamedTuple):
    """`key` is set if a later batch with that key lets the cleaner remove this one."""

    offset: int
    end: int
    content: bytes
    key: bytes | None = None


class Broker:
    """The logs so far. A partition is a pair of topic and number."""

    def __init__(self, rng, transaction_version=2):
        self.rng, self.transaction_version, self.now_ms = rng, transaction_version, NOW_MS
        self.logs, self.readable = defaultdict(list), defaultdict(list)
        self.log_starts, self.cleaner_offsets = {}, {}
        self.producer_ids = itertools.count(1)
        self.incarnations = Counter()
        self.has_metadata_log = False

    def get_end(self, partition):
        return self.logs[partition][-1].end if self.logs[partition] else 0

    def append(self, partition, records, key=None, *, is_later=True, **header):
        self.now_ms += self.rng.randint(1, 20) * is_later
        offset = self.get_end(partition)
        end = offset + (records if isinstance(records, int) else len(records))
        content = builders.batch(offset, records, timestamp_ms=self.now_ms, **header)
        self.logs[partition].append(Batch(offset, end, content, key))
        return range(offset, end)

    def append_marker(self, partition, outcome, **header):
        self.now_ms += 1
        offset = self.get_end(partition)
        content = builders.marker(offset, outcome, timestamp_ms=self.now_ms, **header)
        self.logs[partition].append(Batch(offset, offset + 1, content))

    def produce(self, partition, count):
        self.readable[partition] += self.append(partition, count)

    def commit(self, group, offsets, *, is_effective=True, **header):
        """The offsets of one request have one time. Each gets its own batch, so that `compact` can remove it."""
        self.now_ms += 1
        for partition, offset in offsets.items():
            key = builders.offset_key(group, *partition)
            record = Rec(key, builders.offset_value(offset, commit_ms=self.now_ms))
            self.append(OFFSETS, [record], key if is_effective else None, is_later=False, **header)

    def assign(self, group, members):
        """Ends a rebalance. `members` gives the partitions of each member."""
        entries = [
            Member(name, {topic: [n for t, n in owned if t == topic] for topic, _ in owned})
            for name, owned in members.items()
        ]
        record = classic_group(group, entries, generation=self.get_end(OFFSETS) + 1)
        self.append(OFFSETS, [record], record.key)

    def compact(self, partition):
        """Keeps the last batch of each key, as the cleaner does."""
        last = {batch.key: batch for batch in self.logs[partition]}
        kept = (
            batch for batch in self.logs[partition] if batch.key is None or last[batch.key] is batch
        )
        self.logs[partition] = list(kept)
        self.cleaner_offsets[partition] = self.get_end(partition)

    def recreate(self, topic):
        self.incarnations[topic] += 1
        for partition in [key for key in self.logs if key[0] == topic]:
            self.logs[partition] = []
            for state in (self.readable, self.log_starts, self.cleaner_offsets):
                state.pop(partition, None)

    def write(self, root, *, is_running=False, without=()):
        """Writes the log directory. Batches wholly below the log start are gone, as after retention."""
        folder = log_layout.LogDir(root)
        for partition, batches in self.logs.items():
            if partition[0] not in without:
                start = self.log_starts.get(partition, 0)
                kept = [batch for batch in batches if batch.end > start]
                base = min([start, *(batch.offset for batch in kept)])
                folder.segment(*partition, [batch.content for batch in kept], base_offset=base)
                folder.log_ends[partition] = self.get_end(partition)
                if incarnation := self.incarnations[partition[0]]:
                    file = folder.path / "{}-{}/partition.metadata".format(*partition)
                    file.write_bytes(log_layout.partition_metadata(partition[0], incarnation))
                # Kafka does not list a log that starts with its first segment.
                if start > base:
                    folder.log_starts[partition] = start
        folder.cleaner_offsets |= self.cleaner_offsets
        if self.has_metadata_log:
            folder.segment("__cluster_metadata", 0, [builders.batch(0, self._list_metadata())])
        folder.finish(clean=not is_running)
        return root

    def _list_metadata(self):
        values = []
        for topic, number in sorted(self.logs):
            topic_id = log_layout.topic_id(topic, self.incarnations[topic])
            if number == 0:
                values.append(metadata_records.topic(topic, topic_id))
            values.append(metadata_records.partition(number, (1,), topic_id))
        return [Rec(None, value) for value in values]


class Producer:
    """A transactional producer."""

    def __init__(self, broker, name):
        self.broker, self.name, self.id, self.epoch = broker, name, next(broker.producer_ids), -1
        self._sequences = Counter()
        self.start()

    def start(self):
        self.epoch += 1
        self._record_state(builders.EMPTY)

    def _record_state(self, state, partitions=(), start_ms=-1):
        broker = self.broker
        tags = {"version": 1, "client_transaction_version": 2} if broker.transaction_version else {}
        value = builders.txn_value(
            state, producer_id=self.id, producer_epoch=self.epoch, partitions=partitions,
            last_update_ms=broker.now_ms, start_ms=start_ms, **tags,
        )  # fmt: skip
        key = builders.txn_key(self.name)
        broker.append(STATES, [Rec(key, value)], key)

    def transact(self, counts, group=None, offsets=None, outcome=COMMIT):
        """Writes a number or a list of records to each partition, and commits offsets of the group with them."""
        broker, counts = self.broker, {key: count for key, count in counts.items() if count}
        partitions, start_ms = [*counts, *[OFFSETS] * bool(offsets)], broker.now_ms
        if not partitions:
            return
        self._record_state(builders.ONGOING, partitions, start_ms)
        header = {"producer_id": self.id, "producer_epoch": self.epoch, "transactional": True}
        for partition, count in counts.items():
            sequence = self._sequences[partition, self.epoch]
            written = broker.append(partition, count, base_sequence=sequence, **header)
            self._sequences[partition, self.epoch] += len(written)
            broker.readable[partition] += written if outcome == COMMIT else ()
        broker.commit(group, offsets or {}, is_effective=outcome == COMMIT, **header)
        self.epoch += broker.transaction_version == 2
        self._record_state(PREPARE[outcome], partitions, start_ms)
        for partition in partitions:
            broker.append_marker(partition, outcome, producer_id=self.id, producer_epoch=self.epoch)
        self._record_state(COMPLETE[outcome], start_ms=start_ms)

    def write_until_fenced(self, partition, count, wait_ms=0):
        """Writes the first records of an epoch. Then InitProducerId, or after a long wait the timeout, aborts them."""
        broker, start_ms = self.broker, self.broker.now_ms
        self._record_state(builders.ONGOING, [partition], start_ms)
        header = {"producer_id": self.id, "producer_epoch": self.epoch, "transactional": True}
        broker.append(partition, count, base_sequence=0, **header)
        broker.now_ms += wait_ms
        self.epoch += 1
        self._record_state(PREPARE[ABORT], [partition], start_ms)
        broker.append_marker(partition, ABORT, producer_id=self.id, producer_epoch=self.epoch)
        self._record_state(COMPLETE[ABORT], start_ms=start_ms)
        self.start()


class Service:
    """A correct service that reads `NAME-in` and writes `NAME-out`. Its methods are what can happen to it.

    Args:
        count_outputs: Gives the number of output records for the next input.
        pool_size: The producers of each instance, or with `is_pool_shared` of all instances together.
    """

    def __init__(
        self, broker, name, *, count_outputs=lambda: 1, pool_size=1, is_pool_shared=False,
        has_transactional_input=False, has_members=True, poll_size=20,
    ):  # fmt: skip
        self.broker, self.rng, self.name = broker, broker.rng, name
        self.count_outputs, self.has_members, self.poll_size = count_outputs, has_members, poll_size
        self.inputs, self.output = [(f"{name}-in", 0), (f"{name}-in", 1)], (f"{name}-out", 0)
        self.loader = Producer(broker, f"{name}-loader") if has_transactional_input else None
        self.is_pool_shared = is_pool_shared
        self.pools = {
            instance: [Producer(broker, f"{name}-{instance}-{n}") for n in range(pool_size)]
            for instance in "ab"
        }
        self.positions, self.members, self.owners = dict.fromkeys(self.inputs, 0), {}, {}
        for partition in (*self.inputs, self.output):
            broker.logs.setdefault(partition, [])
        self.start("a")

    def start(self, instance):
        """Starts or restarts an instance, which then takes a share of the partitions."""
        for producer in () if self.is_pool_shared else self.pools[instance]:
            producer.start()
        self.join(instance)

    def join(self, instance):
        """Gives a running instance a new member id, as after a session timeout."""
        self.members[instance] = f"{instance}-{self.broker.now_ms}"
        self.rebalance()

    def stop(self, instance):
        if len(self.members) > 1:
            del self.members[instance]
            self.rebalance()

    def rebalance(self, owners=None):
        order = self.rng.sample(sorted(self.members), len(self.members))
        self.owners = owners or dict(zip(self.inputs, itertools.cycle(order)))
        self._publish(self.owners)

    def _publish(self, owners):
        if self.has_members:
            owned = {
                member: [partition for partition in owners if owners[partition] == instance]
                for instance, member in self.members.items()
            }
            self.broker.assign(self.name, owned)

    def rebalance_cooperatively(self):
        """The former owner commits once more, when the group's record already shows no owner."""
        partition = self.rng.choice(self.inputs)
        self._publish({other: owner for other, owner in self.owners.items() if other != partition})
        self.work(self.owners[partition])
        self.rebalance(self.owners | {partition: self.rng.choice(sorted(self.members))})

    def feed(self, count=None):
        for partition in self.inputs:
            size = count or self.rng.randint(1, 6)
            if self.loader:
                self.loader.transact(
                    {partition: size}, outcome=self.rng.choice([COMMIT] * 3 + [ABORT])
                )
            else:
                self.broker.produce(partition, size)

    def poll(self, instance):
        """Returns the number of records that an instance gets, and its positions after them."""
        count, positions = 0, {}
        for partition in self.inputs:
            first = max(self.positions[partition], self.broker.log_starts.get(partition, 0))
            waiting = [offset for offset in self.broker.readable[partition] if offset >= first]
            if self.owners[partition] == instance and (polled := waiting[: self.poll_size]):
                count, positions[partition] = count + len(polled), polled[-1] + 1
        return count, positions

    def choose_producer(self, instance):
        return self.rng.choice(self.pools["a" if self.is_pool_shared else instance])

    def process(self, instance, count, positions, outcome=COMMIT):
        written = sum(self.count_outputs() for _ in range(count))
        self.choose_producer(instance).transact(
            {self.output: written}, self.name, positions, outcome
        )

    def work(self, instance, outcome=COMMIT):
        count, positions = self.poll(instance)
        self.process(instance, count, positions, outcome)
        if outcome == COMMIT:
            self.positions |= positions

    def run(self, rounds):
        for _ in range(rounds):
            self.feed()
            for instance in self.members:
                self.work(instance)
        return self

    def tick(self, instance, *, with_offsets):
        """Writes a record by timer."""
        owned = {key: at for key, at in self.positions.items() if self.owners[key] == instance}
        offsets = owned if with_offsets else None
        self.choose_producer(instance).transact({self.output: 1}, self.name, offsets)

    def reset(self, distance):
        """Stops all instances, moves the offsets with a tool, and starts one instance."""
        self.members = {}
        self._publish({})
        for partition, position in self.positions.items():
            start, end = self.broker.log_starts.get(partition, 0), self.broker.get_end(partition)
            self.positions[partition] = min(max(position + distance, start), end)
        self.broker.commit(self.name, self.positions)
        self.start("a")

    def delete_processed_input(self):
        """Retention removes input behind the group, also the markers and aborted records just after its offset."""
        for partition, position in self.positions.items():
            unread = (offset for offset in self.broker.readable[partition] if offset >= position)
            limit = next(unread, self.broker.get_end(partition))
            start = self.broker.log_starts.get(partition, 0)
            self.broker.log_starts[partition] = self.rng.choice(
                [limit, self.rng.randint(start, limit)]
            )


class RepartitionedService(Service):
    """As in Kafka Streams, one transaction moves records from the source to a repartition topic, and others on.

    Args:
        split: The records that each source record becomes before it is repartitioned.

    Attributes:
        error: The next transaction that has enough output writes so many records too many.
    """

    def __init__(self, broker, name, *, split=1, **options):
        super().__init__(broker, name, **options)
        self.split = split
        self.error = 0
        self.sources = self.inputs
        self.repartitions = [(f"{name}-by-repartition", number) for number in (0, 1)]
        self.inputs = self.sources + self.repartitions
        for partition in self.repartitions:
            self.positions[partition] = 0
            broker.logs[partition] = []
        self.rebalance()

    def feed(self, count=None):
        for partition in self.sources:
            self.broker.produce(partition, count or self.rng.randint(1, 6))

    def process(self, instance, count, positions, outcome=COMMIT):
        written = Counter()
        for partition, end in positions.items():
            start = self.positions[partition]
            polled = sum(start <= offset < end for offset in self.broker.readable[partition])
            if partition in self.sources:
                written.update(self.rng.choices(self.repartitions, k=polled * self.split))
            else:
                written[self.output] += polled
        if outcome == COMMIT and written[self.output] > abs(self.error):
            written[self.output] += self.error
            self.error = 0
        self.choose_producer(instance).transact(written, self.name, positions, outcome)

    def purge(self):
        for partition in self.repartitions:
            self.broker.log_starts[partition] = self.positions[partition]
