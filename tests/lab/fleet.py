"""Three running brokers shaped like production, with 15 kinds of hanging transaction and their legal twins.

Both internal topics have 50 partitions of two replicas, so no broker has all, and most are idle. Records carry
CreateTime. Verification of partitions (KIP-890) is off, or no hang could be planted.
"""

import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from itertools import count
from pathlib import Path
from typing import Any, NamedTuple

from kafka import KafkaAdminClient, TopicPartition
from kafka.protocol.metadata import FindCoordinatorRequest, MetadataRequest
from kafka.protocol.producer import AddOffsetsToTxnRequest, ProduceRequest, TxnOffsetCommitRequest

from pipeline.wire.log_dir import partition_for
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.lab import copying
from tests.lab.broker import HOST, Cluster
from tests.lab.lab import Lab, wait_until
from tests.lab.raw import Raw, RawProducer, check, retry
from tests.lab.routed import Routed
from tests.support import builders

PARTITIONS = 50
LAST = 3
"""Only this broker forgets idle transactional ids soon."""
_BACKFILL_MS = 3 * 86_400_000
_SETTINGS = {
    "transaction.state.log.num.partitions": PARTITIONS,
    "transaction.state.log.replication.factor": 2,
    "transaction.state.log.min.isr": 1,
    "offsets.topic.num.partitions": PARTITIONS,
    "offsets.topic.replication.factor": 2,
    "min.insync.replicas": 1,
    "transaction.partition.verification.enable": "false",
    "log.index.size.max.bytes": 4096,
    "log.retention.check.interval.ms": 2000,
    "log.segment.delete.delay.ms": 1000,
    "auto.leader.rebalance.enable": "false",
    "broker.session.timeout.ms": 18000,
    "controller.quorum.fetch.timeout.ms": 8000,
    "controller.quorum.election.timeout.ms": 3000,
    "controller.quorum.request.timeout.ms": 6000,
    "initial.broker.registration.timeout.ms": 240000,
}
_EXPIRY = {
    "transactional.id.expiration.ms": 10000,
    "transaction.remove.expired.transaction.cleanup.interval.ms": 2000,
}
_WITH_MARKERS = (
    "orders",
    "busy",
    "unknown-busy",
    "twice",
    "aged-out",
    "head-gone",
    "purged",
    "legal-busy",
    "legal-follower",
)
_WITH_PLAIN = ("orders", "plain", "expired", "compacted", "aged-out")
_QUIET = (
    "archive",
    "scratch",
    "quiet",
    "unknown-quiet",
    "zombie",
    "backfill",
    "legal-quiet",
    "legal-backfill",
)
TOPICS = sorted({*_WITH_MARKERS, *_WITH_PLAIN, *_QUIET})
_TOPIC_SETTINGS = {
    "compacted": {"cleanup.policy": "compact", "segment.ms": "5000"},
    "aged-out": {"segment.ms": "5000", "retention.ms": "15000"},
    "head-gone": {"segment.ms": "1000"},
}


class Planted(NamedTuple):
    """An open transaction."""

    topic: str
    partition: int
    first_offset: int
    producer: RawProducer

    @property
    def place(self) -> tuple[str, int, int]:
        return self.topic, self.partition, self.first_offset


class Fleet(Lab):
    """The cluster, with its `hangs` and its `legal` transactions by name. The latter time out after 15 minutes."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self.hangs: dict[str, Planted] = {}
        self.legal: dict[str, Planted] = {}
        self._taken: set[int] = set()

    def plant(self) -> None:
        """Creates the topics and opens all transactions."""
        self._create_topics()
        first = self.start_producer("first")
        for commits in (False, True):
            _write_transaction(first, TOPICS, commits=commits)
        self._write_late("expired", self.start_producer("expired", lambda nodes: nodes[0] == LAST))
        for topic in ("aged-out", "head-gone", "quiet", "busy", "purged", "twice", "compacted"):
            self._write_late(topic, self.start_producer(topic))
        self._write_late("backfill", self.start_producer("backfill"), _BACKFILL_MS)
        for name, topic in (("twice-second", "twice"), ("plain", "plain")):
            self.hangs[name] = _write(self._finish(self.start_producer(name), "scratch"), topic)
        for producer_id, topic in enumerate(("unknown-busy", "unknown-quiet"), 770_000):
            orphan = self.start_producer(topic)
            orphan.producer_id = producer_id
            self.hangs[topic] = _write(orphan, topic)
        zombie = self._finish(self.start_producer("zombie"), "zombie")
        self._finish(RawProducer(self.routed, zombie.transactional_id), "scratch")
        self.hangs["zombie"] = _write(zombie, "zombie")
        billing = self._finish(self.start_producer("billing"), "scratch")
        self.hangs["offsets"] = self._commit_offset(billing, "billing")
        self._plant_legal()
        self._delete_first_batches()
        self.planted_at = time.monotonic()

    def start_producer(
        self, stem: str, fits: Callable[[list[int]], bool] = lambda nodes: nodes[0] != LAST
    ) -> RawProducer:
        """Returns a producer with a coordinator partition of its own, whose replicas (the leader first) fit."""
        retry(lambda: self.routed.find_coordinator(stem))
        (topic,) = self.raw.ask(MetadataRequest[4](topics=[(TXN_TOPIC,)])).topics
        free = {entry.partition_index for entry in topic.partitions if fits(entry.replica_nodes)}
        free -= self._taken
        assert free, stem
        names = (f"{stem}.{number}" for number in count())
        name = next(name for name in names if partition_for(name, PARTITIONS) in free)
        self._taken.add(partition_for(name, PARTITIONS))
        return RawProducer(self.routed, name, timeout_ms=900_000)

    def begin_legal(self, name: str, producer: RawProducer, topic: str, age_ms: int = 0) -> None:
        """Leaves a correct transaction open."""
        producer.add(topic, 0)
        self.legal[name] = _write(producer, topic, age_ms)

    def copy(self, target: Path, how: str = "doc") -> int:
        """Copies all brokers in the documented order, or with `cp` or `tar`, and returns when that began."""
        if how == "doc":
            return copying.copy(self.cluster, target)
        started_ms = _read_clock_ms()
        target.mkdir(parents=True)
        for broker in self.cluster.brokers:
            source, to = broker.folder / "data", target / f"broker-{broker.node}"
            commands = {
                "cp": ["cp", "-r", str(source), str(to)],
                "tar": ["tar", "-C", str(source), "-czf", f"{to}.tar.gz", "."],
            }
            # Both exit with 1 if a file changes or vanishes meanwhile.
            assert subprocess.run(commands[how], check=False).returncode in (0, 1)
        return started_ms

    def _create_topics(self) -> None:
        """Broker 1 has a replica of each, as leader or as follower."""
        layouts = ([1, 2], [2, 1], [LAST, 1], [1, LAST])
        topics = {
            topic: {
                "assignments": {0: layouts[-1 if topic == "legal-follower" else number % 4]},
                "configs": _TOPIC_SETTINGS.get(topic, {}),
            }
            for number, topic in enumerate(TOPICS)
        }
        with self._connect_admin() as admin:
            admin.create_topics(topics, wait_for_metadata=True)

    def _connect_admin(self) -> closing[Any]:
        return closing(KafkaAdminClient(bootstrap_servers=self.cluster.bootstrap))

    def _finish(self, producer: RawProducer, topic: str, *, commits: bool = True) -> RawProducer:
        _write_transaction(producer, [topic], commits=commits)
        state = "CompleteCommit" if commits else "CompleteAbort"
        self.wait_for_state(producer.transactional_id, state)
        return producer

    def _write_late(self, topic: str, producer: RawProducer, age_ms: int = 0) -> None:
        """A batch arrives after the ABORT marker of its transaction."""
        self.hangs[topic] = _write(self._finish(producer, topic, commits=False), topic, age_ms)

    def _plant_legal(self) -> None:
        for topic in ("legal-quiet", "legal-busy", "legal-backfill"):
            producer = self._finish(self.start_producer(topic), topic)
            self.begin_legal(topic, producer, topic, _BACKFILL_MS * (topic == "legal-backfill"))
        ledger = self.start_producer("ledger")
        session = ledger.transactional_id, ledger.producer_id, ledger.epoch
        request = AddOffsetsToTxnRequest[3](*session, "ledger")
        retry(lambda: check(self.routed.ask(request).error_code))
        self.legal["legal-offsets"] = self._commit_offset(ledger, "ledger")

    def _commit_offset(self, producer: RawProducer, group: str) -> Planted:
        request = TxnOffsetCommitRequest[3](
            producer.transactional_id, group, producer.producer_id, producer.epoch,
            -1, "", None, [("archive", [(0, 2, -1, None)])],
        )  # fmt: skip

        def send() -> None:
            coordinator = self.raw.ask(FindCoordinatorRequest[2](group, 0))
            check(coordinator.error_code)
            with Raw(HOST, coordinator.port) as raw:
                check(raw.ask(request).topics[0].partitions[0].error_code)

        retry(send)
        partition = partition_for(group, PARTITIONS)
        offsets = dict(self.ask.fetch_open_transactions(OFFSETS_TOPIC, partition))
        return Planted(OFFSETS_TOPIC, partition, offsets[producer.producer_id], producer)

    def _delete_first_batches(self) -> None:
        """In `head-gone` the segment of the first batch goes. In `purged` the batch stays below the log start."""
        time.sleep(1.1)
        second = _write(self.hangs["head-gone"].producer, "head-gone")
        self.ask.configure_topic("head-gone", segment_ms="86400000")
        starts = {"head-gone": second.first_offset, "purged": _write_plain(self.routed, "purged")}
        with self._connect_admin() as admin:
            admin.delete_records({TopicPartition(name, 0): at for name, at in starts.items()})


@contextmanager
def run_fleet(version: str, folder: Path) -> Iterator[Fleet]:
    """Starts the brokers, plants, and keeps transactional and plain traffic going until the block ends."""
    cluster = Cluster(version, folder, nodes=LAST, settings=_SETTINGS | _EXPIRY)
    cluster.brokers[-1].format()
    cluster.settings = dict(_SETTINGS)
    fleet, is_over = Fleet(cluster), threading.Event()
    try:
        fleet.start()
        fleet.plant()
        with ThreadPoolExecutor(1) as pool:
            traffic = pool.submit(_keep_writing, cluster, fleet.start_producer("checkout"), is_over)
            try:
                aged = fleet.hangs["aged-out"]
                wait_until(lambda: fleet.ask.fetch_starts(aged.topic, 0).log > aged.first_offset)
                yield fleet
            finally:
                is_over.set()
                traffic.result()
    finally:
        fleet.kill()


def _keep_writing(cluster: Cluster, producer: RawProducer, is_over: threading.Event) -> None:
    with closing(Routed(cluster)) as routed:
        producer.raw, producer.bumps = routed, cluster.bumps
        for number in count(1):
            _write_transaction(producer, _WITH_MARKERS, commits=number % 5 > 0)
            for topic in _WITH_PLAIN:
                _write_plain(routed, topic)
            if is_over.wait(2):
                return


def _write_transaction(producer: RawProducer, topics: Iterable[str], *, commits: bool) -> None:
    for topic in topics:
        producer.add_and_produce(topic, 0, 2)
    producer.end(commits=commits)


def _write(producer: RawProducer, topic: str, age_ms: int = 0) -> Planted:
    """Sends two records whose CreateTime is so old, whether or not the partition was added."""
    sequence = producer.sequences.get((topic, 0), 0)
    batch = builders.batch(
        0, [builders.Rec(b"k", b"planted")] * 2,
        producer_id=producer.producer_id, producer_epoch=producer.epoch, base_sequence=sequence,
        transactional=True, timestamp_ms=_read_clock_ms() - age_ms,
    )  # fmt: skip
    producer.sequences[topic, 0] = sequence + 2
    return Planted(topic, 0, retry(lambda: producer.send(topic, 0, batch)), producer)


def _write_plain(routed: Routed, topic: str) -> int:
    batch = builders.batch(0, [builders.Rec(b"k", b"plain")], timestamp_ms=_read_clock_ms())
    request = ProduceRequest[9](
        transactional_id=None, acks=-1, timeout_ms=10_000, topic_data=[(topic, [(0, batch)])]
    )

    def send() -> Any:
        written = routed.ask(request).responses[0].partition_responses[0]
        check(written.error_code)
        return written.base_offset

    return int(retry(send))


def _read_clock_ms() -> int:
    return time.time_ns() // 1_000_000
