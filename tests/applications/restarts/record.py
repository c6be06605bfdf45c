"""Records the applications of this folder on a real broker, and measures their damage. See README.md."""

import json
import subprocess
import sys
import tarfile
import time
from collections import Counter, defaultdict
from contextlib import ExitStack
from pathlib import Path

from confluent_kafka import Producer
from kafka.errors import (
    CoordinatorLoadInProgressError,
    CoordinatorNotAvailableError,
    NotCoordinatorError,
)

from tests.lab.broker import Cluster
from tests.lab.clients import consume_records
from tests.lab.copying import copy
from tests.lab.lab import Lab, wait_until

RESTARTED = {
    "auto-commit": "It leaves automatic commits on, and is killed after one of unfinished records.",
    "auto-commit-often": "The same, and an automatic commit precedes each transaction.",
    "auto-commit-large": "The same as auto-commit, with few and large transactions.",
    "minus-one": "It commits without adding one, and has a new transactional id at each start.",
    "minus-one-large": "The same, with few and large transactions.",
    "random-id": "It is correct, and has a new transactional id at each start.",
}
ABORTING = {
    "no-seek": "It aborts two of twelve transactions, and does not seek back.",
    "no-seek-early": "The same, with its first two transactions.",
    "seeks-back": "It aborts two transactions, and is correct.",
}
ON_JAVA = {
    "local": "Spring: executeInTransaction, and a plain commit after each record. It is killed between the two.",
    "reader": "Spring: only reads the same topic, and commits after each record.",
    "sessions": "Streams: counts in session windows, with a changelog that is kept for ten seconds.",
}
RELAYS = [*RESTARTED, *ABORTING, "local"]
FED = [*RESTARTED, "local", "sessions"]
STARTS = 3


class Feeder:
    """Writes records whose values are their partitions and offsets."""

    def __init__(self, lab):
        self._lab = lab
        self._producer = Producer({"bootstrap.servers": lab.cluster.bootstrap})
        self.ends = defaultdict(int)

    def feed(self, groups, count):
        for group in groups:
            for partition in [0, 1] * count:
                value = f"{partition}:{self.ends[group] // 2}"
                self._producer.produce(f"{group}-in", value, "key", partition=partition)
                self.ends[group] += 1
        self._producer.flush()

    def has_caught_up(self, group):
        try:
            committed = sum(self._lab.ask.fetch_offsets(group).values())
        except CoordinatorLoadInProgressError, CoordinatorNotAvailableError, NotCoordinatorError:
            return False
        return committed >= self.ends[group] - 2 * group.startswith("minus-one")


def run_start(lab, folder, feeder, commands, start):
    feeder.feed(FED, 4)
    with ExitStack() as stack:
        for command in commands:
            arguments = [
                lab.cluster.bootstrap,
                str(start),
                *RESTARTED,
                *(() if start else ABORTING),
            ]
            stack.callback(subprocess.Popen([*command, *arguments], cwd=folder).kill)
        for count in (3, 5, 0):
            wait_until(lambda: all(map(feeder.has_caught_up, [*FED, *ABORTING])), timeout_s=150)
            time.sleep(1)
            feeder.feed(FED, count)
        if start < STARTS - 1:
            (folder / f"freeze-{start}").touch()
            feeder.feed(FED, 2)
            time.sleep(4)


def measure(lab, group, input_count):
    records = [
        row for partition in (0, 1) for row in consume_records(lab, f"{group}-out", partition)
    ]
    counts = Counter(record.value().decode() for record in records)
    places = [(partition, offset) for partition in (0, 1) for offset in range(input_count // 2)]
    return {
        "lost": [
            (partition, offset)
            for partition, offset in places
            if not counts[f"{partition}:{offset}"]
        ],
        "repeated_count": counts.total() - len(counts),
    }


def record(folder, class_path, python):
    settings = {"log.retention.check.interval.ms": 1000, "log.segment.delete.delay.ms": 100}
    lab = Lab(Cluster("3.9.1", folder / "lab", settings=settings))
    java = ["java", "-Xmx300m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", class_path]
    java += ["-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "Restarts"]
    try:
        lab.start()
        lab.create_topic("sessions-in")
        for group in RELAYS:
            lab.create_topic(f"{group}-in")
            lab.create_topic(f"{group}-out")
        feeder = Feeder(lab)
        feeder.feed(ABORTING, 204)
        for start in range(STARTS):
            run_start(
                lab,
                folder,
                feeder,
                [java, [python, Path(__file__).with_name("instance.py")]],
                start,
            )
        truth = {group: measure(lab, group, feeder.ends[group]) for group in RELAYS}
        lab.stop()
    finally:
        lab.kill()
    lines = (f"{json.dumps(group)}: {json.dumps(damage)}" for group, damage in truth.items())
    (folder / "truth.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")
    copy(lab.cluster, folder / "logs")
    with tarfile.open(folder / "logs.tar.xz", "w:xz") as archive:
        indexes = (".index", ".timeindex")
        archive.add(
            folder / "logs",
            "logs",
            filter=lambda file: None if file.name.endswith(indexes) else file,
        )


if __name__ == "__main__":
    record(Path(sys.argv[1]).resolve(), *sys.argv[2:])
