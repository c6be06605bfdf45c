"""What is left of a `LossyCluster` when somebody looks: after the cleaner, retention, stale replicas and ACLs."""

import random
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import accumulate, pairwise
from pathlib import Path

from schemas.codes import INTERNAL_TOPICS, METADATA_TOPIC, OFFSETS_TOPIC, TXN_TOPIC
from tests.property.broker_model import START_MS
from tests.property.lossy_cluster import KEYED_TOPIC, LossyCluster, format_name
from tests.property.model_output import encode, producer_state
from tests.property.model_types import Entry, TopicPartition
from tests.support import builders, log_layout, metadata_records

Rows = list[tuple[int, Entry]]
"""Batches with their base offsets."""
DENIED, DENIED_SECRETLY, NOT_ALLOWED = "a DENY rule", "an unreadable DENY rule", "no ALLOW rule"
HARDSHIPS = (
    "compacted coordinators",
    "compacted data",
    "retention",
    "stale replicas",
    "running brokers",
    "unknown time of the copy",
    "hidden topic",
    "passing empty answers",
    "lasting empty answers",
)


@dataclass
class Replica:
    """One broker's log of a partition.

    Attributes:
        rows: Everything that was ever appended to it.
        kept: What the cleaner left of the rows.
        bases: The base offsets of the segments that still exist.
        cleaned_until: The cleaner's checkpoint.
    """

    rows: Rows
    end: int
    in_sync_until_ms: int
    kept: Rows
    bases: list[int]
    start: int = 0
    cleaned_until: int | None = None

    @cached_property
    def batches(self) -> list[tuple[int, Entry, bytes]]:
        """The batches from the log start on."""
        rows = (row for row in self.kept if row[0] >= self.start)
        return [(offset, entry, encode(offset, entry)) for offset, entry in rows]

    @cached_property
    def open_producers(self) -> list[tuple[int, ...]]:
        """The entries of a producer snapshot that have an open transaction."""
        return [entry for entry in producer_state(self.rows)[0] if entry[-1] >= 0]

    @cached_property
    def _aborted(self) -> list[tuple[int, ...]]:
        return producer_state(self.rows)[1]

    def list_aborts(self, offset: int) -> list[tuple[int, int]]:
        """Returns the aborted transactions of a Fetch response. The cleaner drops an entry before its marker."""
        kept = {row[0] for row in self.kept if row[0] >= offset and not row[1].is_emptied}
        return [(producer, first) for producer, first, marker, _ in self._aborted if marker in kept]

    @property
    def stable_offset(self) -> int:
        return max(self.start, min((entry[-1] for entry in self.open_producers), default=self.end))


class AgedCluster:
    """A cluster with a random mix of `HARDSHIPS`.

    Attributes:
        has_metadata: The log directories hold `__cluster_metadata`, as under KRaft.
        copied_brokers: Those whose log directories are copied.
        purges: The cleaner also removes tombstones and the markers of transactions without batches.
        hidden_topic, hidden_by: A topic that the user may not describe, and why.
        empty_answers: For some partitions, an offset and how many fetches from there on get no records.
    """

    def __init__(self, seed: int) -> None:
        self.seed, self.life = seed, LossyCluster(seed)
        life, rng = self.life, random.Random(f"hardships {seed}")
        self._rng, share = rng, rng.choice([0, 0, 0.2, 0.3, 0.5])
        self.hardships = {name for name in HARDSHIPS if rng.random() < share}
        if life.is_old:
            self.hardships.add("compacted coordinators")
        if life.lagging_broker is None:
            self.hardships.discard("stale replicas")
        self.purges, self.has_metadata = rng.random() < 0.5, rng.random() < 0.6
        self._is_clean = "running brokers" not in self.hardships
        self._stopped_ms = dict.fromkeys(range(1, life.brokers + 1), life.now)
        self.compacted_topics = {*INTERNAL_TOPICS}
        if "compacted data" in self.hardships:
            self.compacted_topics.add(KEYED_TOPIC)
        self.replicas = dict(self._build_replicas())
        self.copied_brokers = list(range(1, life.brokers + 1))
        if "stale replicas" in self.hardships and rng.random() < 0.6:
            self.copied_brokers.remove(rng.randrange(1, life.brokers))
        faulty = [hang.name for hang in life.list_hangs()]
        self.hidden_topic = self.hidden_by = None
        if "hidden topic" in self.hardships:
            self.hidden_topic = rng.choice([*faulty * 3, *life.partitions])[0]
            self.hidden_by = rng.choice([DENIED, DENIED_SECRETLY, NOT_ALLOWED])
        self.empty_answers: dict[TopicPartition, tuple[int, float]] = {}
        for hardship, count in (
            ("passing empty answers", rng.randint(1, 2)),
            ("lasting empty answers", float("inf")),
        ):
            for name in rng.choices([*faulty, *life.partitions], k=2):
                if hardship in self.hardships and (batches := self.get_leader(name).batches):
                    offset = rng.choice(batches)[0]
                    if not self._looks_cleaned(name, offset):
                        self.empty_answers[name] = offset, count

    @property
    def copy_started_ms(self) -> int | None:
        return None if "unknown time of the copy" in self.hardships else self.life.now

    def get_leader(self, name: TopicPartition) -> Replica:
        return self.replicas[self.life.partitions[name].leader, name]

    def _looks_cleaned(self, name: TopicPartition, offset: int) -> bool:
        """Whether empty answers from an offset on could not be told from a tail that the cleaner removed.

        That is so in a compacted topic if a search by time cannot reach the records that are held back.
        """
        batches = self.get_leader(name).batches
        before = [entry.time_ms for base, entry, _ in batches if base < offset]
        after = [
            entry.time_ms for base, entry, _ in batches if base >= offset and not entry.is_emptied
        ]
        return name[0] in self.compacted_topics and max(after, default=0) <= max(before, default=0)

    def describe(self) -> str:
        """Returns the settings and the damage, for the message of a failed test."""
        life = self.life
        lines = [f"seed {self.seed}: version {life.version}, {sorted(self.hardships)}"]
        lines.append(f"copied brokers: {self.copied_brokers} of {life.brokers}")
        lines.append(f"with{'' if self.has_metadata else 'out'} {METADATA_TOPIC}")
        if self.hidden_topic:
            lines.append(f"{self.hidden_topic} is hidden by {self.hidden_by}")
        for name, (offset, count) in self.empty_answers.items():
            lines.append(f"{format_name(name)} gives {count} empty answers from offset {offset} on")
        for (broker, name), log in self.replicas.items():
            if log.start or log.cleaned_until or log.end < life.find_end(name):
                lines.append(
                    f"{format_name(name)} on broker {broker}: {log.start}..{log.end} of "
                    f"{life.find_end(name)}, cleaned until {log.cleaned_until}"
                )
        return "\n".join(lines)

    def _build_replicas(self) -> Iterator[tuple[tuple[int, TopicPartition], Replica]]:
        """The lagging broker may have stopped long ago, and single replicas may have fallen behind before that.

        Without the metadata log, nothing tells such a replica on a cleanly stopped broker from a leader that lost data.
        So that is left out.
        """
        life, rng = self.life, self._rng
        moments = [entry.true_ms for log in life.partitions.values() for entry in log.entries]
        is_stale = "stale replicas" in self.hardships
        may_lag = is_stale and (self.has_metadata or not self._is_clean)
        if is_stale and (not may_lag or rng.random() < 0.5):
            self._stopped_ms[life.lagging_broker] = rng.choice(moments)
        for name, partition in life.partitions.items():
            offsets = accumulate(
                (entry.count for entry in partition.entries), initial=partition.base
            )
            rows = list(zip(offsets, partition.entries))
            for broker in partition.replicas:
                until_ms = self._stopped_ms[broker]
                if may_lag and broker == life.lagging_broker and rng.random() < 0.5:
                    until_ms = min(until_ms, rng.choice(moments))
                own = [row for row in rows if row[1].true_ms <= until_ms]
                yield (broker, name), self._age(name, own, until_ms)

    def _age(self, name: TopicPartition, rows: Rows, until_ms: int) -> Replica:
        """Each replica rolls and cleans by itself. Retention cuts all of them at the same offset."""
        rng, topic, partition = self._rng, name[0], self.life.partitions[name]
        end = rows[-1][0] + rows[-1][1].count if rows else partition.base
        log = Replica(rows, end, until_ms, rows, [0])
        borders = [*(offset for offset, _ in rows), end]
        rolls = {0, rng.choice(borders)}
        hardship = "compacted coordinators" if topic == TXN_TOPIC else "compacted data"
        if hardship in self.hardships and topic in (TXN_TOPIC, OFFSETS_TOPIC, KEYED_TOPIC):
            cleanable = [offset for offset in borders if offset <= log.stable_offset]
            log.cleaned_until = rng.choice([rng.choice(cleanable), cleanable[-1]])
            log.kept = _clean(rows, log.cleaned_until, purges=self.purges)
            rolls.add(log.cleaned_until)
        if "retention" in self.hardships and topic not in INTERNAL_TOPICS:
            shared = random.Random(f"retention {self.seed} {name}")
            count = shared.randint(0, len(partition.entries))
            log.start = min(end, sum(entry.count for entry in partition.entries[:count]))
            if (
                shared.random() < 0.7
            ):  # DeleteRecords, in contrast, leaves the bytes in the segment.
                rolls.add(log.start)
        first_base = max(base for base in rolls if base <= log.start)
        log.bases = sorted(base for base in rolls if base >= first_base)
        return log

    def write_directories(self, root: Path) -> Path:
        """Writes the log directories of `copied_brokers`."""
        for broker in self.copied_brokers:
            disk = log_layout.LogDir(root, broker)
            for (holder, name), log in self.replicas.items():
                if holder == broker:
                    _write_replica(disk, name, log, is_clean=self._is_clean)
                    if broker == self.life.partitions[name].leader:
                        epochs = log_layout.leader_epoch_checkpoint([(0, log.start)])
                        (disk.partition(*name) / "leader-epoch-checkpoint").write_bytes(epochs)
            if self.has_metadata:
                disk.segment(METADATA_TOPIC, 0, self._build_metadata(self._stopped_ms[broker]))
            disk.finish(clean=self._is_clean)
        return root

    def _build_metadata(self, until_ms: int) -> Iterator[bytes]:
        """Yields the batches that create the partitions and shrink their ISR, and a last one at `until_ms`."""
        records = []
        for name, partition in self.life.partitions.items():
            (topic, number), topic_id = name, log_layout.topic_id(name[0])
            if number == 0:
                records.append((START_MS - 1_000, metadata_records.topic(topic, topic_id)))
            created = metadata_records.partition(number, partition.replicas, topic_id)
            records.append((START_MS - 1_000, created))
            if (left_ms := self.replicas[partition.replicas[-1], name].in_sync_until_ms) < until_ms:
                shrunk = metadata_records.change(number, topic_id, isr=partition.replicas[:-1])
                records.append((left_ms + 1, shrunk))
        records = [
            *sorted(records, key=lambda record: record[0]),
            (until_ms, metadata_records.NO_OP),
        ]
        for offset, (time_ms, value) in enumerate(records):
            yield builders.batch(offset, [builders.Rec(None, value)], timestamp_ms=time_ms)


def _write_replica(
    disk: log_layout.LogDir, name: TopicPartition, log: Replica, *, is_clean: bool
) -> None:
    aborted = producer_state(log.rows)[1]
    for base, end in pairwise([*log.bases, log.end]):
        batches = [encode(offset, entry) for offset, entry in log.kept if base <= offset < end]
        disk.segment(*name, batches, base_offset=base)
        if entries := [entry for entry in aborted if base <= entry[2] < end]:
            disk.sidecar(*name, base, "txnindex", log_layout.txn_index(entries))
    for offset in {*log.bases, log.end if is_clean else 0} - {0}:
        entries = producer_state([row for row in log.rows if row[0] < offset])[0]
        disk.sidecar(*name, offset, "snapshot", log_layout.snapshot(entries))
    disk.log_ends[name] = log.end
    if log.start > log.bases[0]:
        disk.log_starts[name] = log.start
    if log.cleaned_until:
        disk.cleaner_offsets[name] = log.cleaned_until


def _clean(rows: Rows, until: int, *, purges: bool) -> Rows:
    """Returns what the cleaner leaves if it cleans the offsets below `until` (`Cleaner.cleanInto`).

    Aborted and superseded records go. The last batch of each producer stays, if only as a header. A marker stays as
    long as a batch of its transaction does.
    """
    snapshot, aborted_ranges = producer_state(rows)
    aborted = {(row[0], offset) for row in aborted_ranges for offset in range(row[1], row[2])}
    newest = {
        entry.key: offset
        for offset, entry in rows
        if offset < until and (entry.producer_id, offset) not in aborted
    }
    last_batches = {entry[3] for entry in snapshot}
    only_markers = {entry[:2] for entry in snapshot if entry[3] < 0}
    kept, with_batches = [], set()
    for offset, entry in rows:
        if offset >= until:
            kept.append((offset, entry))
        elif entry.kind == "marker":
            is_needed = (entry.producer_id, entry.epoch) in only_markers
            if not purges or is_needed or entry.producer_id in with_batches:
                kept.append((offset, entry))
            with_batches.discard(entry.producer_id)
        elif newest.get(entry.key) == offset and (entry.value is not None or not purges):
            kept.append((offset, entry))
            with_batches.add(entry.producer_id)
        elif offset in last_batches:
            kept.append((offset, entry._replace(is_emptied=True)))
            with_batches.add(entry.producer_id)
    return kept
