"""Two brokers with MirrorMaker 2 in both directions, and a Streams application that can run on either."""

from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from confluent_kafka import Producer

from tests.lab import artifacts
from tests.lab.broker import Cluster
from tests.lab.clients import consume_records
from tests.lab.lab import Lab, wait_until
from tests.lab.mirror.scenario import PATIENCE_S, REPLICATION, WORKER, make_mirror_maker
from tests.lab.program import Program, write_properties

APPLICATION = "wc"
LINES = "streams-plaintext-input"
COUNTS = "streams-wordcount-output"
REPARTITION = f"{APPLICATION}-KSTREAM-AGGREGATE-STATE-STORE-0000000003-repartition"
CHANGELOG = REPARTITION.replace("-repartition", "-changelog")


class MigrationLab:
    """`bookings` is mirrored both ways with default names. Other topics keep their names, and get a header."""

    def __init__(self, version: str, folder: Path) -> None:
        self.east = Lab(Cluster(version, folder / "east"))
        self.west = Lab(Cluster(version, folder / "west"))
        self.mirror = make_mirror_maker(version, folder, self._build_settings())
        self.on_east = _make_application(version, folder / "on-east", self.east)
        self.on_west = _make_application(version, folder / "on-west", self.west)

    def _build_settings(self) -> dict[str, object]:
        labs = {"east": self.east, "west": self.west, "same": self.east}
        settings: dict[str, object] = {
            **REPLICATION,
            "clusters": ",".join(labs),
            "same->west.replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
            "same->west.header.converter": "org.apache.kafka.connect.storage.SimpleHeaderConverter",
            "same->west.transforms": "mark",
            "same->west.transforms.mark.type": "org.apache.kafka.connect.transforms.InsertHeader",
            "same->west.transforms.mark.header": "origin",
            "same->west.transforms.mark.value.literal": "east",
            "refresh.topics.interval.seconds": 2,
        }
        for alias, lab in labs.items():
            own = {
                **WORKER,
                "bootstrap.servers": lab.cluster.bootstrap,
                "consumer.isolation.level": "read_committed",
            }
            settings |= {f"{alias}.{name}": value for name, value in own.items()}
        flows = {
            "east->west": "bookings",
            "west->east": "bookings",
            "same->west": f"{LINES},{APPLICATION}-.*",
        }
        for flow, topics in flows.items():
            settings |= {f"{flow}.enabled": "true", f"{flow}.topics": topics}
        return settings

    def await_records(self, lab: Lab, topic: str, count: int) -> None:
        producer = Producer({"bootstrap.servers": lab.cluster.bootstrap})
        wait_until(
            lambda: (
                topic in producer.list_topics(timeout=60).topics
                and len(consume_records(lab, topic, 0)) >= count
            ),
            [self.mirror],
            PATIENCE_S,
        )


def _make_application(version: str, folder: Path, lab: Lab) -> Program:
    settings = {
        "application.id": APPLICATION,
        "bootstrap.servers": lab.cluster.bootstrap,
        "processing.guarantee": "exactly_once_v2",
        "repartition.purge.interval.ms": 1000,
        "state.dir": folder / "state",
    }
    return Program(
        artifacts.fetch_clients(version),
        folder,
        "org.apache.kafka.streams.examples.wordcount.WordCountDemo",
        write_properties(folder / "streams.properties", settings),
    )


def produce(lab: Lab, topic: str, values: Iterable[str]) -> None:
    producer = Producer({"bootstrap.servers": lab.cluster.bootstrap})
    for value in values:
        producer.produce(topic, value)
    assert producer.flush(60) == 0


def read_counts(lab: Lab) -> dict[str, int]:
    return {
        row.key().decode(): int.from_bytes(row.value()) for row in consume_records(lab, COUNTS, 0)
    }


@contextmanager
def run_migration(version: str, folder: Path) -> Iterator[MigrationLab]:
    lab = MigrationLab(version, folder)
    with ExitStack() as stack:
        for program in (lab.east, lab.west, lab.mirror, lab.on_east, lab.on_west):
            stack.callback(program.kill)
        for side in (lab.east, lab.west):
            side.start()
            for topic in ("bookings", LINES, COUNTS):
                side.ask.create(topic, 1)
        lab.east.ask.create(REPARTITION, 1)
        lab.east.ask.create(CHANGELOG, 1, cleanup_policy="compact")
        lab.mirror.start()
        yield lab
