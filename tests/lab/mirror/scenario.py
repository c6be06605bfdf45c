"""Runs MirrorMaker 2 between two brokers. To record it: `python -m tests.lab.mirror.scenario ARCHIVE`.

One process has three flows, each with its own alias for the source. It is killed once. While it is down, the source
deletes records of `clicks` that were not copied yet. Each record has a value of its own, so consumers give the truth.
"""

import json
import sys
import tarfile
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from itertools import count
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient

from tests.lab import artifacts
from tests.lab.broker import HOST, Cluster, find_free_port
from tests.lab.clients import consume_records, start_producer
from tests.lab.fetching import run_fetch
from tests.lab.lab import Lab, wait_until
from tests.lab.program import Program, write_properties

TARGETS = {
    "fares": "east.fares",
    "rides": "committed.rides",
    "clicks": "committed.clicks",
    "prices": "committed.prices",
    "ledger": "exact.ledger",
}
GROUP = "billing"
PROCESSED = {"rides": 170, "ledger": 90}
"""How many records of each topic the group has processed."""
PATIENCE_S = 400
REPLICATION = {
    "emit.heartbeats.enabled": "false",
    "sync.topic.acls.enabled": "false",
    "replication.factor": 1,
    "checkpoints.topic.replication.factor": 1,
    "heartbeats.topic.replication.factor": 1,
    "offset-syncs.topic.replication.factor": 1,
}
WORKER = {
    "plugin.discovery": "service_load",
    "scheduled.rebalance.max.delay.ms": 0,
    "offset.storage.partitions": 1,
    "status.storage.partitions": 1,
    **{f"{kind}.storage.replication.factor": 1 for kind in ("offset", "status", "config")},
}


def make_mirror_maker(version: str, folder: Path, settings: dict[str, object]) -> Program:
    mirror = Program(
        artifacts.fetch_mirror_maker(version),
        folder / "mirror",
        "org.apache.kafka.connect.mirror.MirrorMaker",
        write_properties(folder / "mirror.properties", settings),
    )
    mirror.heap_mb = 384
    return mirror


class MirrorLab:
    def __init__(self, version: str, folder: Path) -> None:
        self.folder = folder
        self.recording = folder / "recording"
        settings = {"log.cleaner.backoff.ms": 1000}
        self.east = Lab(Cluster(version, folder / "east", settings=settings))
        self.west = Lab(Cluster(version, folder / "west", settings=settings))
        self.mirror = make_mirror_maker(version, folder, self._build_settings())
        self._numbers = count()
        self._last_values: dict[str, str] = {}

    def _build_settings(self) -> dict[str, object]:
        settings: dict[str, object] = {
            "clusters": "east,committed,exact,west,exactwest",
            "committed.consumer.isolation.level": "read_committed",
            "exact.consumer.isolation.level": "read_committed",
            "exactwest.exactly.once.source.support": "enabled",
            "dedicated.mode.enable.internal.rest": "true",
            "listeners": f"http://{HOST}:{find_free_port()}",
            **REPLICATION,
            "sync.group.offsets.enabled": "true",
            "sync.group.offsets.interval.seconds": 2,
            "emit.checkpoints.interval.seconds": 2,
            "refresh.groups.interval.seconds": 2,
        }
        worker = {
            "bootstrap.servers": self.west.cluster.bootstrap,
            **WORKER,
            "offset.flush.interval.ms": 3_600_000,  # So the kill always repeats records.
        }
        for source, target in (("east", "west"), ("committed", "west"), ("exact", "exactwest")):
            topics = (topic for topic, name in TARGETS.items() if name == f"{source}.{topic}")
            settings[f"{source}.bootstrap.servers"] = self.east.cluster.bootstrap
            settings[f"{source}->{target}.enabled"] = "true"
            settings[f"{source}->{target}.topics"] = ",".join(topics)
            settings |= {f"{target}.{name}": value for name, value in worker.items()}
        return settings

    def play(self) -> None:
        """Leaves the brokers running, and the mirror dead with a lag in `fares`."""
        for topic in ("fares", "rides", "clicks", "ledger", "local"):
            self.east.ask.create(topic, 1)
        compacted = {"segment_ms": "100", "min_cleanable_dirty_ratio": "0.01"}
        self.east.ask.create("prices", 1, cleanup_policy="compact", **compacted)
        self._producer = start_producer(self.east, "shop")
        self._write(6, *TARGETS, "local")
        self._catch_up()
        self.mirror.kill()

        self._write(2, *TARGETS)
        deleted_below = self.east.ask.fetch_ends("clicks", 0).read_uncommitted
        self._write(2, *TARGETS)
        self._commit_group()
        self._record("earlier-source", self.east, list(TARGETS))
        admin = AdminClient({"bootstrap.servers": self.east.cluster.bootstrap})
        for done in admin.delete_records([TopicPartition("clicks", 0, deleted_below)]).values():
            done.result()
        self._write(2, *TARGETS)
        self._catch_up()
        wait_until(
            lambda: len(self.west.ask.fetch_offsets(GROUP)) == len(PROCESSED),
            [self.mirror],
            PATIENCE_S,
        )
        self.mirror.kill()

        self._write(1, "fares")
        self._record("target", self.west, list(TARGETS.values()))
        self._record("source", self.east, list(TARGETS))

    def _write(self, rounds: int, *topics: str) -> None:
        """Each round aborts 5 records of each topic, and commits 20."""
        for outcome, size in [("aborted", 5), ("committed", 20)] * rounds:
            self._producer.begin_transaction()
            for topic in topics:
                for _ in range(size):
                    number = next(self._numbers)
                    value = self._last_values[topic] = f"{outcome}-{number}"
                    self._producer.produce(topic, value, f"key-{number % 37}", headers={"v": "1"})
            assert self._producer.flush(60) == 0
            if outcome == "aborted":
                self._producer.abort_transaction(60)
            else:
                self._producer.commit_transaction(60)
        self.east.wait_for_state("shop", "CompleteCommit")

    def _catch_up(self) -> None:
        self.mirror.start()
        admin = AdminClient({"bootstrap.servers": self.west.cluster.bootstrap})

        def has_arrived() -> bool:
            assert self.mirror.is_running, self.mirror.read_output()
            return admin.list_topics(timeout=60).topics.keys() >= {*TARGETS.values()} and all(
                self._last_values[topic] in dict(read_values(self.west, name)).values()
                for topic, name in TARGETS.items()
            )

        wait_until(has_arrived, [self.mirror], PATIENCE_S)

    def _commit_group(self) -> None:
        offsets = [
            TopicPartition(topic, 0, read_values(self.east, topic)[processed - 1][0] + 1)
            for topic, processed in PROCESSED.items()
        ]
        settings = {"bootstrap.servers": self.east.cluster.bootstrap, "group.id": GROUP}
        with closing(Consumer(settings)) as consumer:
            consumer.commit(offsets=offsets, asynchronous=False)

    def _record(self, name: str, lab: Lab, topics: list[str]) -> None:
        """Stores a copy, and what a consumer sees."""
        run_fetch(self.recording / name, "--bootstrap-server", lab.cluster.bootstrap, "--payloads")
        offsets = lab.ask.fetch_offsets(GROUP)
        seen = {
            "records": {topic: read_values(lab, topic) for topic in topics},
            "offsets": {topic: offset for (topic, _), offset in offsets.items()},
        }
        (self.recording / f"{name}.json").write_text(json.dumps(seen))


def read_values(lab: Lab, topic: str) -> list[tuple[int, str]]:
    """Returns the offsets and values that a read_committed consumer gets."""
    return [(row.offset(), row.value().decode()) for row in consume_records(lab, topic, 0)]


@contextmanager
def run_scenario(version: str, folder: Path) -> Iterator[MirrorLab]:
    lab = MirrorLab(version, folder)
    with ExitStack() as stack:
        for program in (lab.east, lab.west, lab.mirror):
            stack.callback(program.kill)
        lab.east.start()
        lab.west.start()
        lab.play()
        yield lab


if __name__ == "__main__":
    with (
        tempfile.TemporaryDirectory() as scratch,
        run_scenario("4.3.1", Path(scratch)) as played,
        tarfile.open(sys.argv[1], "w:xz") as archive,
    ):
        archive.add(played.recording, ".")
