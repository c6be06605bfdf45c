"""Records a series of nights on three brokers: `python -m tests.lab.mishaps SEED ARCHIVE.tar.xz`.

Kafka Streams and a billing service work every day. The first nights are healthy. Then faults happen, the cleaner
removes their evidence, and every mishap occurs once. Each night leaves a fetched copy without payloads, and what a
read_committed consumer got. `tests/nights/test_recorded_mishaps.py` audits the recording.
"""

import json
import random
import shutil
import sys
import tarfile
import tempfile
import time
from collections import defaultdict
from dataclasses import asdict, dataclass, field
from enum import StrEnum, auto
from pathlib import Path

from confluent_kafka import Producer

from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.lab import artifacts
from tests.lab.broker import Broker, Cluster
from tests.lab.clients import consume_offsets, consume_records
from tests.lab.fetching import run_fetch
from tests.lab.lab import COORDINATORS, SKEW_MS, Lab, wait_until
from tests.lab.program import Program, write_properties
from tests.lab.raw import RawProducer
from tests.lab.services import Service

VERSION = "4.3.1"
"""It skips the markers of a partition that has no leader (KAFKA-20734)."""
FAULT_NIGHT = 5
LONE_BROKER = 3
LONE_TOPICS = ("payments", "wages", "refunds")
"""Only `LONE_BROKER` has these topics, and each loses a COMMIT marker."""
LATE_TOPIC = "orders"
"""A producer writes to it after its commit."""
BILLING = "billing"
_LINES, _COUNTS = "streams-plaintext-input", "streams-wordcount-output"
_STORE = "word-count-KSTREAM-AGGREGATE-STATE-STORE-0000000003"
_DISTINCT_S = 2.2 * SKEW_MS / 1000
_SETTINGS = {
    "transaction.partition.verification.enable": "false",
    "log.cleaner.backoff.ms": 500,
    "auto.leader.rebalance.enable": "false",
}


class Mishap(StrEnum):
    BROKER_DOWN = auto()
    EMPTY_INPUT = auto()
    OTHER_TOPICS = auto()
    READ_ALL = auto()
    FULL_AUDIT = auto()
    CHANGED_SETTING = auto()
    KILL = auto()


@dataclass
class Night:
    """One night and its truth. Offsets are listed by topic, and these topics have one partition.

    Attributes:
        is_compacted: The cleaner has compacted the internal topics, including records of that day.
        committed: The offsets whose commit the brokers have confirmed to the producer.
        consumed: The offsets that a read_committed consumer gets.
        blocked_at: Where that consumer waits, if it cannot reach the end.
        unbilled_count: How many more records that consumer gets from billing's input than from its output.
    """

    number: int
    mishap: str | None
    is_compacted: bool
    now_ms: int = 0
    committed: dict[str, list[int]] = field(default_factory=dict)
    consumed: dict[str, list[int]] = field(default_factory=dict)
    blocked_at: dict[str, int] = field(default_factory=dict)
    unbilled_count: int = 0


def plan_nights(chance: random.Random) -> list[Night]:
    """Nothing disturbs the night of the faults, so that it can prove them. On the next day the cleaner runs."""
    kinds = list(Mishap)
    healthy = [None, *chance.sample(kinds, FAULT_NIGHT - 3), None]
    mishaps = [*healthy, None, *chance.sample(kinds, len(kinds)), None]
    fixed = {1: False, FAULT_NIGHT: False, FAULT_NIGHT + 1: True}
    return [
        Night(number, mishap, fixed.get(number, chance.random() < 0.5))
        for number, mishap in enumerate(mishaps, 1)
    ]


class _Days:
    """What happens on the cluster between the nights."""

    def __init__(self, lab: Lab, streams: Program) -> None:
        self.lab, self.streams = lab, streams
        for topic in (_LINES, _COUNTS, LATE_TOPIC):
            lab.ask.create(topic, 1)
        lab.create_topic("receipts", 1)
        streams.start()
        # A lab writes its traffic to all of its topics, which would change the counts of billing.
        self.billing = Service(Lab(lab.cluster), BILLING, "classic")
        self.billing.lab.disconnect()
        self.lines = Producer(
            {"bootstrap.servers": lab.cluster.bootstrap, "enable.idempotence": True, "log_level": 0}
        )
        self.line_count = 0
        self.producers = {LATE_TOPIC: RawProducer(lab.routed, LATE_TOPIC)}
        self.committed: dict[str, list[int]] = defaultdict(list)

    def bill(self, count: int, *, drops_a_record: bool = False) -> None:
        """Its client has transaction version 1, so only their times tell the markers of its transactions apart."""
        instance = self.billing.start("a")
        for _ in range(count):
            self.billing.work(1)
            time.sleep(_DISTINCT_S)
        if drops_a_record:
            self.billing.feed()
            messages = instance.read()
            instance.write(messages[1:])
            instance.send_offsets(messages)
            instance.producer.commit_transaction(60)
            for _ in range(2):
                time.sleep(_DISTINCT_S)
                self.billing.work(1)
        self.billing.stop()

    def count_words(self) -> None:
        """Works until Streams has purged records of its repartition topic that no night has read."""
        self._count_a_line()
        end = self.lab.ask.fetch_ends(f"{_STORE}-repartition", 0).read_uncommitted

        def is_purged() -> bool:
            self._count_a_line()
            return self.lab.ask.fetch_starts(f"{_STORE}-repartition", 0).log >= end

        wait_until(is_purged, [self.streams])

    def _count_a_line(self) -> None:
        self.lines.produce(_LINES, "word")
        assert self.lines.flush(60) == 0
        self.line_count += 1

        def is_each_counted_once() -> bool:
            counts = [int.from_bytes(row.value()) for row in consume_records(self.lab, _COUNTS, 0)]
            return counts == list(range(1, self.line_count + 1))

        wait_until(is_each_counted_once, [self.streams])

    def cause_hangs(self) -> None:
        for topic in LONE_TOPICS:
            self.lab.ask.create_placed(topic, [LONE_BROKER])
            self.producers[topic] = RawProducer(
                self.lab.routed, topic, timeout_ms=300_000, bumps=True
            )
        for topic in self.producers:
            self.commit(topic, self.write(topic))
        # After a compaction, a producer's first marker might be that of a removed transaction, so it proves nothing.
        time.sleep(_DISTINCT_S)
        self.commit(LATE_TOPIC, self.write(LATE_TOPIC))
        self.lab.settle()
        self.write(LATE_TOPIC, is_added=False)
        offsets = {topic: self.write(topic) for topic in LONE_TOPICS}
        self.stop_broker()
        for topic in LONE_TOPICS:
            self.commit(topic, offsets[topic])
        self.start_broker()

    def write(self, topic: str, *, is_added: bool = True) -> int:
        producer = self._connect(topic)
        return (producer.add_and_produce if is_added else producer.produce)(topic, 0, 1)

    def commit(self, topic: str, offset: int) -> None:
        producer = self._connect(topic)
        producer.add_and_produce("receipts", 0, 1)
        self.lab.commit(producer)
        self.committed[topic].append(offset)

    def abort_next(self, topic: str) -> None:
        self.write(topic)
        self._connect(topic).end(commits=False)
        self.lab.wait_for_state(topic, "CompleteAbort")

    def _connect(self, topic: str) -> RawProducer:
        self.producers[topic].raw = self.lab.routed
        return self.producers[topic]

    def compact(self) -> None:
        """Each producer commits elsewhere, so that the cleaner removes the records of its earlier transactions."""
        for producer in map(self._connect, self.producers):
            for _ in range(2):
                producer.add_and_produce("receipts", 0, 1)
                self.lab.commit(producer)
        logs = [(topic, at) for topic in (TXN_TOPIC, OFFSETS_TOPIC) for at in range(COORDINATORS)]
        logs.append((f"{_STORE}-changelog", 0))
        ends = {log: self.lab.ask.fetch_ends(*log).read_committed for log in logs}
        topics = {topic for topic, _ in logs}
        for topic in topics:
            self.lab.ask.configure_topic(topic, segment_ms="500", min_cleanable_dirty_ratio="0")

        def is_cleaned() -> bool:
            self.lab.write_traffic()  # Only a write rolls a segment.
            self._count_a_line()
            self.bill(1)
            return all(
                cleaned.get(log, 0) >= end
                for cleaned in map(Broker.read_cleaned_offsets, self.lab.cluster.brokers)
                for log, end in ends.items()
            )

        wait_until(is_cleaned)
        for topic in topics:
            self.lab.ask.configure_topic(topic, segment_ms="86400000")

    def stop_broker(self) -> None:
        self.lab.disconnect()
        self.lab.cluster.brokers[LONE_BROKER - 1].stop()
        wait_until(lambda: all(log.leader != LONE_BROKER for log in self.lab.list_partitions()))

    def start_broker(self) -> None:
        self.lab.disconnect()
        self.lab.start()
        wait_until(self.lab.is_in_sync)

    def note_truth(self, night: Night) -> None:
        for topic, offsets in self.committed.items():
            night.committed[topic] = list(offsets)
            night.consumed[topic] = consume_offsets(self.lab, topic, 0)
            ends = self.lab.ask.fetch_ends(topic, 0)
            if ends.read_committed < ends.read_uncommitted:
                night.blocked_at[topic] = ends.read_committed
        night.unbilled_count = -self.billing.count_surplus()


def _record_nights(days: _Days, chance: random.Random, recording: Path) -> list[Night]:
    lab, nights = days.lab, plan_nights(chance)
    repair_night, loss_night = chance.choices(nights[FAULT_NIGHT + 1 : -1], k=2)
    for night in nights:
        print(f"night {night.number}: {night.mishap}", flush=True)
        days.count_words()
        if night.number == FAULT_NIGHT:
            days.cause_hangs()
        if night is repair_night:
            days.commit("wages", days.write("wages"))
        if night is loss_night:
            days.abort_next("refunds")
        if night is nights[-1]:
            days.commit("payments", days.write("payments"))
            lab.ask.abort(LATE_TOPIC, 0, nights[-2].blocked_at[LATE_TOPIC])
        if night.is_compacted:
            days.compact()
        days.bill(3, drops_a_record=night.number == FAULT_NIGHT)
        days.note_truth(night)
        if is_down := night.mishap == Mishap.BROKER_DOWN:
            days.stop_broker()
        lab.settle()
        copy = lab.cluster.folder / "fetched"
        exit_code = 3 if is_down and night.committed else 0
        run_fetch(copy, "--bootstrap-server", lab.cluster.bootstrap, exit_code=exit_code)
        night.now_ms = time.time_ns() // 1_000_000
        shutil.copytree(copy, recording / f"night-{night.number}")
        if is_down:
            days.start_broker()
    return nights


def record(seed: int, folder: Path) -> Path:
    """Runs the brokers in a folder, and returns the recording: `nights.json` and a folder for each night."""
    lab = Lab(Cluster(VERSION, folder / "lab", nodes=3, settings=_SETTINGS))
    settings = {
        "application.id": "word-count",
        "bootstrap.servers": lab.cluster.bootstrap,
        "processing.guarantee": "exactly_once_v2",
        "repartition.purge.interval.ms": 100,
        "state.dir": folder / "streams" / "state",
    }
    streams = Program(
        artifacts.fetch_clients(VERSION),
        folder / "streams",
        "org.apache.kafka.streams.examples.wordcount.WordCountDemo",
        write_properties(folder / "streams.properties", settings),
    )
    recording = folder / "recording"
    try:
        lab.start()
        nights = _record_nights(_Days(lab, streams), random.Random(seed), recording)
    finally:
        streams.kill()
        lab.kill()
    (recording / "nights.json").write_text(json.dumps(list(map(asdict, nights))))
    return recording


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        recorded = record(int(sys.argv[1]), Path(scratch))
        with tarfile.open(sys.argv[2], "w:xz") as archive:
            archive.add(recorded, ".")
