"""Copies of a cluster under random load and failures raise no false alarm.

BROKER_SOAK_SECONDS: how long it runs; 120 by default, 600 in `make reliability`.
BROKER_SOAK_SEED: other choices than the usual ones. No seed repeats the timing of a run.
"""

import os
import random
import threading
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from pipeline.settings.config import Config
from tests.broker.conftest import VERSIONS, run_lab
from tests.differential.replicas import find_best_replicas
from tests.lab import workload
from tests.lab.copying import copy
from tests.lab.crash_losses import (
    Decision,
    is_lost_decision,
    is_skipped_marker,
    read_decisions,
    read_skipped_markers,
)
from tests.lab.lab import Finding, Lab, wait_until
from tests.lab.raw import RawProducer, Refused
from tests.lab.routed import Routed
from tests.support import harness
from tests.support.counts import choose_count
from tests.support.score import is_alarm
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(1800)]

SECONDS = choose_count(usual=120, large=600, variable="BROKER_SOAK_SECONDS")
COPIES = choose_count(usual=6, large=12)
SETTINGS = {"log.cleaner.backoff.ms": 500, "leader.imbalance.check.interval.seconds": 5}
Copy = tuple[Path, int | None]


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    yield from run_lab(VERSIONS[0], tmp_path_factory.mktemp("soak") / "lab", SETTINGS, nodes=3)


class Copier(threading.Thread):
    """Copies everything at random moments."""

    def __init__(self, lab: Lab, rng: random.Random) -> None:
        super().__init__(daemon=True)
        self._lab = lab
        begins = time.monotonic()
        self._moments = [begins + rng.random() * SECONDS for _ in range(COPIES)]
        self.copies: list[Copy] = []

    def run(self) -> None:
        for number, moment in enumerate(sorted(self._moments)):
            time.sleep(max(0.0, moment - time.monotonic()))
            folder = self._lab.cluster.folder / f"copy-{number}"
            self.copies.append((folder, copy(self._lab.cluster, folder / "logs")))


def disturb(lab: Lab, rng: random.Random, number: int) -> str:
    """Causes one random disturbance and returns its name."""
    (what,) = rng.choices(["kill", "stop", "crash", "topic"], [4, 2, 1, 4])
    if what == "topic":
        _use_and_delete_topic(lab, f"short-{number}", rng)
        return what
    broker = rng.choice(lab.cluster.brokers)
    lab.disconnect()
    {"kill": broker.kill, "stop": broker.stop, "crash": lab.kill}[what]()
    if what == "crash":
        copy(lab.cluster, lab.cluster.folder / f"crashed-{number}")
    time.sleep(rng.random() * 3)
    lab.start()
    return what


def _use_and_delete_topic(lab: Lab, topic: str, rng: random.Random) -> None:
    """Creates a topic and deletes it, sometimes in the middle of a transaction."""
    lab.ask.create(topic, 2)
    routed = Routed(lab.cluster)
    try:
        bumps = lab.cluster.bumps
        producer = RawProducer(routed, topic, timeout_ms=workload.TIMEOUT_MS, bumps=bumps)
        for name in (topic, workload.TOPICS[0]):
            producer.add_and_produce(name, 0)
        if rng.random() < 0.5:
            producer.end(commits=True)
        lab.ask.delete(topic)
        producer.end(commits=True)
    except Refused:
        pass  # The transaction has ended already, or its partition is deleted.
    finally:
        routed.close()


def _wait_for_next(outcome: str, workers: list[workload.Worker]) -> None:
    """On a slow machine, the failures could follow each other so closely that no transaction ends."""

    def count() -> int:
        return sum(worker.counts[outcome] for worker in workers)

    before = count()
    wait_until(lambda: count() > before)


def test_random_load_and_failures_raise_no_false_alarm(lab: Lab) -> None:
    seed = int(os.environ.get("BROKER_SOAK_SEED", 1))
    print(f"BROKER_SOAK_SEED={seed} BROKER_SOAK_SECONDS={SECONDS}")
    rng = random.Random(seed)
    lab.create_topic(workload.TOPICS[0], workload.PARTITIONS)
    lab.create_topic(workload.TOPICS[1], workload.PARTITIONS, **workload.COMPACTED)
    workers = workload.make_workers(lab.cluster, seed)
    for worker in workers:
        worker.start()
    _wait_for_next("abort", workers)
    copier = Copier(lab, rng)
    copier.start()
    counts: Counter[str] = Counter()
    end = time.monotonic() + SECONDS
    while time.monotonic() < end:
        _wait_for_next("commit", workers)
        time.sleep(rng.random() * 4)
        counts[disturb(lab, rng, counts.total())] += 1
        if counts.total() == 1:
            for topic in ("__transaction_state", "__consumer_offsets"):
                lab.ask.configure_topic(topic, **workload.COMPACTED)
    workload.finish(workers, copier)
    lab.stop()
    last = lab.cluster.folder / "copy-stopped"
    copy(lab.cluster, last / "logs")
    for thread in workers:
        counts += thread.counts
    print(dict(counts))
    _judge([*copier.copies, (last, None)])


def _find_alarms(taken: Copy) -> list[Finding]:
    folder, started_ms = taken
    config = Config(copy_started_ms=started_ms, abort_scan_ms=500)
    return [row for row in harness.find(folder / "logs", config) if is_alarm(row)]


def _judge(copies: list[Copy]) -> None:
    """Checks that only lost decisions and skipped markers are reported, and that no replicated batch disappears."""
    before: dict[tuple[str, int], set[tuple[int, int, int]]] = {}
    unread_brokers = list(copies[0][0].parent.glob("crashed-*/broker-*"))
    skipped = read_skipped_markers(copies[0][0].parent)
    crashed_decisions: set[Decision] = set()
    for (folder, started_ms), alarms in zip(
        copies, map_together(_find_alarms, copies), strict=True
    ):
        unread_brokers += (folder / "logs").glob("broker-*")
        if alarms:
            crashed_decisions.update(*map_together(read_decisions, unread_brokers))
            unread_brokers.clear()
        lost = [row for row in alarms if is_lost_decision(row, folder / "logs", crashed_decisions)]
        lost += [row for row in alarms if is_skipped_marker(row, skipped)]
        assert [row for row in alarms if row not in lost] == [], (folder, started_ms)
        for replica in find_best_replicas(folder).values():
            if replica.place[0] != workload.TOPICS[0]:
                continue
            batches = {
                (batch.base_offset, batch.last_offset, batch.crc) for batch in replica.batches
            }
            assert before.get(replica.place, set()) <= batches, (folder, replica.place)
            sure = replica.high_watermark or 0
            before[replica.place] = {batch for batch in batches if batch[1] < sure}
        print(
            folder.name,
            f"has {len(lost)} lost decisions and markers and nothing else:",
            sum(map(len, before.values())),
            "batches are certain",
        )
