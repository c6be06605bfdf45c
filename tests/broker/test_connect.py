"""Kafka Connect with exactly-once source tasks, whose workers come and go: there is no false alarm."""

import json
import time
from collections import defaultdict
from collections.abc import Iterator

import pytest

from pipeline.replay.application import Framework, IdentifiedApplication
from tests.broker.conftest import VERSIONS, run_lab
from tests.lab.clients import consume_records
from tests.lab.connectors.worker import INTERNAL_PARTITIONS, Worker
from tests.lab.lab import Lab, wait_until

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(600)]

GROUP, CONNECTOR, TOPIC = "loaders", "verifiable", "loaded"
PARTITIONS = 3
SETTINGS = {
    "exactly.once.source.support": "enabled",
    "offset.flush.interval.ms": 500,
    "session.timeout.ms": 4_000,
    "heartbeat.interval.ms": 1_000,
    "rebalance.timeout.ms": 10_000,
    "plugin.discovery": "only_scan",
    "key.converter.schemas.enable": "false",
    "value.converter.schemas.enable": "false",
}


@pytest.fixture(params=VERSIONS, ids=lambda version: f"kafka-{version}")
def lab(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    settings = {"group.min.session.timeout.ms": 3_000}
    for live_lab in run_lab(request.param, tmp_path_factory.mktemp("connect") / "lab", settings):
        live_lab.expected = {live_lab.create_topic("beside", 1): set()}
        yield live_lab


@pytest.fixture
def workers(lab: Lab) -> Iterator[list[Worker]]:
    """Two workers that are not started yet."""
    folders = [lab.cluster.folder / f"worker-{number}" for number in range(2)]
    workers = [Worker(folder, lab.cluster.bootstrap, GROUP, SETTINGS) for folder in folders]
    yield workers
    for worker in workers:
        worker.kill()


def test_workers_come_and_go(lab: Lab, workers: list[Worker]) -> None:
    """Each record is there once, though a worker is killed and tasks are fenced and reconfigured."""
    lab.ask.create(TOPIC, PARTITIONS)
    lab.watch(TOPIC, PARTITIONS)
    first, second = workers
    for worker in workers:
        worker.start()
    wait_until(lambda: all(peer.ask("/connectors") is not None for peer in workers), workers)
    for name, partitions in INTERNAL_PARTITIONS.items():
        lab.watch(f"{GROUP}-{name}", partitions)
    _configure(second, tasks=3)
    wait_until(lambda: _count_running_tasks(second) == 3, workers)
    time.sleep(3)
    lab.take_live_copy()
    first.kill()
    lab.take_live_copy()
    wait_until(lambda: _count_running_tasks(second) == 3, workers)
    time.sleep(2)
    lab.take_live_copy()
    first.start()
    wait_until(lambda: first.ask("/connectors") is not None, workers)
    _configure(first, tasks=4)
    lab.take_live_copy()
    wait_until(lambda: _count_running_tasks(first) == 4, workers)
    time.sleep(3)
    lab.take_live_copy()
    second.stop()
    wait_until(lambda: _count_running_tasks(first) == 4, workers)
    time.sleep(2)
    first.ask(f"/connectors/{CONNECTOR}", method="DELETE")
    first.stop()
    _check_exactly_once(lab)
    copied = lab.check("beside")
    assert copied.faults == set()
    assert copied.list_applications() == {
        IdentifiedApplication(GROUP, Framework.CONNECT_WORKER),
        IdentifiedApplication(f"{GROUP}-{CONNECTOR}"),
    }
    lab.check_stopped()


def _configure(worker: Worker, *, tasks: int) -> None:
    settings = {"connector.class": "VerifiableSource", "tasks.max": tasks, "topic": TOPIC,
                "throughput": 40, "transaction.boundary": "poll"}  # fmt: skip
    worker.change(CONNECTOR, "config", settings)


def _count_running_tasks(worker: Worker) -> int:
    return worker.list_task_states(CONNECTOR).count("RUNNING")


def _check_exactly_once(lab: Lab) -> None:
    """Readers of committed records see the numbers of each task without gaps and duplicates."""
    seen: dict[int, list[int]] = defaultdict(list)
    for partition in range(PARTITIONS):
        for record in consume_records(lab, TOPIC, partition):
            seen[json.loads(record.key() or b"")].append(json.loads(record.value() or b""))
    assert sorted(seen) == [0, 1, 2, 3]
    for numbers in seen.values():
        assert sorted(numbers) == list(range(len(numbers)))
