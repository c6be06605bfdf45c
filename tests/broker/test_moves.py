"""Partitions move under clients, between disks and brokers: there is no false alarm, what hangs is found."""

import random
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial

import pytest

from tests.broker.conftest import FAULTS, VERSIONS, run_lab
from tests.lab import workload
from tests.lab.copying import copy
from tests.lab.lab import Fault, Lab, predict_hang, wait_until
from tests.support.shared_spark import run_together

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(600)]

SECONDS = 12
"""How long partitions move to and fro."""
PLACES = [
    *((topic, partition) for topic in workload.TOPICS for partition in range(workload.PARTITIONS)),
    *((f"__{name}", at) for name in ("transaction_state", "consumer_offsets") for at in range(4)),
    ("hangs", 0),
]
Move = Callable[[random.Random], None]


@pytest.fixture(params=VERSIONS, ids=lambda version: f"kafka-{version}")
def version(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def disks(version: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    yield from run_lab(version, tmp_path_factory.mktemp("disks") / "lab", FAULTS, disks=2)


@pytest.fixture
def brokers(version: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    yield from run_lab(version, tmp_path_factory.mktemp("nodes") / "lab", FAULTS, nodes=3)


def test_between_disks(disks: Lab) -> None:
    """AlterReplicaLogDirs; a move that waits for its quota leaves `-future` directories in the copy."""
    (broker,) = disks.cluster.brokers

    def move(rng: random.Random) -> None:
        places = [place for place in PLACES if rng.random() < 0.5]
        chosen = {place: rng.choice(list(broker.disks.values())) for place in places}
        disks.ask.move_to_disks(chosen, broker.node)

    def slow_down(rate: int) -> None:
        disks.ask.configure(replica_alter_log_dirs_io_max_bytes_per_second=str(rate))

    def is_moving() -> bool:
        return any(any(disk.glob("*-future")) for disk in broker.disks.values())

    expected_faults = _plant_hang(disks)
    copies = _move_under_load(disks, move, halfway=lambda: slow_down(2_000))
    assert is_moving()
    _check_copies(disks, copies, expected_faults)
    slow_down(1 << 30)
    wait_until(lambda: not is_moving())
    disks.settle()
    assert disks.copy_and_audit(is_live=True).faults == set(expected_faults)
    disks.stop()
    assert disks.copy_and_audit(is_live=False).faults == set(expected_faults)


def test_between_brokers(brokers: Lab) -> None:
    """AlterPartitionReassignments; some are called off while the new replica still reads."""
    taken: list[str | None] = []

    def move(rng: random.Random) -> None:
        places = [place for place in PLACES if rng.random() < 0.4]
        brokers.ask.reassign({place: rng.sample([1, 2, 3], 2) for place in places})
        time.sleep(rng.random() * 0.5)
        if going := sorted(brokers.ask.list_reassignments()):
            some = rng.sample(going, (len(going) + 1) // 2)
            taken.extend(brokers.ask.reassign(dict.fromkeys(some)))

    expected_faults = _plant_hang(brokers)
    for topic in workload.TOPICS:
        brokers.ask.configure_topic(topic, follower_replication_throttled_replicas="*")
    brokers.ask.configure(follower_replication_throttled_rate="5000")
    _check_copies(brokers, _move_under_load(brokers, move), expected_faults)
    assert None in taken
    brokers.ask.configure(follower_replication_throttled_rate=str(1 << 30))
    brokers.wait_for_reassignments()
    brokers.disconnect()  # the admin asks the coordinators that it found once
    brokers.check("hangs", expected_faults)
    brokers.check_stopped()


def _plant_hang(lab: Lab) -> list[Fault]:
    """Creates the topics, and writes a batch of a producer that no coordinator knows."""
    lab.create_topic(workload.TOPICS[0], workload.PARTITIONS)
    lab.create_topic(workload.TOPICS[1], workload.PARTITIONS, **workload.COMPACTED)
    topic = lab.create_topic("hangs", 1)
    offset = lab.write_orphan(topic)
    lab.settle()
    return predict_hang(topic, 0, offset, "orphan_producer")


def _move_under_load(
    lab: Lab, move: Move, halfway: Callable[[], None] = lambda: None
) -> list[tuple[str, int]]:
    """Clients write and partitions move; copies in one pass, and in two of which the second removes nothing."""
    workers = workload.make_workers(lab.cluster, SECONDS)
    copier = _Copier(lab)
    for thread in (*workers, copier):
        thread.start()
    rng = random.Random(SECONDS)
    for before in (lambda: None, halfway):
        before()
        end = time.monotonic() + SECONDS / 2
        while time.monotonic() < end:
            move(rng)
            time.sleep(rng.random() * 1.5)
    workload.finish(workers, copier)
    assert min(sum(thread.counts["commit"] for thread in workers), len(copier.copies)) > 0
    return copier.copies


def _check_copies(lab: Lab, copies: list[tuple[str, int]], expected_faults: list[Fault]) -> None:
    def check(name: str, started_ms: int) -> None:
        copied = lab.audit(lab.cluster.folder / name, started_ms)
        assert copied.faults == set(expected_faults), name

    run_together(partial(check, *taken) for taken in copies)


class _Copier(threading.Thread):
    def __init__(self, lab: Lab) -> None:
        super().__init__(daemon=True)
        self._lab = lab
        self.copies: list[tuple[str, int]] = []

    def run(self) -> None:
        end = time.monotonic() + SECONDS
        while time.monotonic() < end:
            for passes in (1, 2):
                name = f"moving-{time.monotonic_ns()}-{passes}"
                folder = self._lab.cluster.folder / name
                started_ms = copy(self._lab.cluster, folder / "logs")
                if passes > 1:
                    time.sleep(2)
                    copy(self._lab.cluster, folder / "logs")
                self.copies.append((name, started_ms))
            time.sleep(1)
