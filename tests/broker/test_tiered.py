"""Tiered storage (KIP-405): segments that exist only in remote storage raise no false alarm."""

import itertools
import random
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pipeline.bronze.coverage.report import describe_skipped, summarise_remote_history
from tests.broker.conftest import FAULTS, VERSIONS, run_lab
from tests.lab import artifacts, workload
from tests.lab.clients import consume_offsets, start_producer
from tests.lab.fetching import run_fetch
from tests.lab.lab import AuditedCopy, Lab, predict_hang, wait_until
from tests.support import harness
from tests.support.counts import choose_count
from tests.support.doubts import extract_facts, list_doubts
from tests.support.downloads import find_program
from tests.support.texts import has_facts

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(600)]

LOAD_SECONDS = choose_count(usual=20, large=40)
STORAGE = "org.apache.kafka.server.log.remote.storage.LocalTieredStorage"
SLOW_STORAGE = Path(__file__).parents[1] / "faults/slow-tiered-read-ends-log/SlowTieredStorage.java"
TIERED = {
    "remote_storage_enable": "true", "segment_ms": "300", "local_retention_ms": "300",
    "retention_ms": "3600000",
}  # fmt: skip


def _build_settings(version: str, remote: Path) -> dict[str, Any]:
    """Returns settings for brokers that share one remote storage and upload their segments at once."""
    jars = artifacts.fetch_tiered_storage(version)
    return {
        **FAULTS,
        "remote.log.storage.system.enable": "true",
        "remote.log.storage.manager.class.name": STORAGE,
        "remote.log.storage.manager.class.path": f"{jars}/*",
        "remote.log.storage.manager.impl.prefix": "storage.",
        "storage.dir": remote,
        "remote.log.metadata.manager.listener.name": "PLAINTEXT",
        "remote.log.metadata.manager.impl.prefix": "metadata.",
        "metadata.remote.log.metadata.topic.replication.factor": 1,
        "metadata.remote.log.metadata.topic.num.partitions": 2,
        "remote.log.manager.task.interval.ms": 300,
        "log.retention.check.interval.ms": 300,
        "log.flush.start.offset.checkpoint.interval.ms": 300,
    }


@pytest.fixture(params=VERSIONS, ids=lambda version: f"kafka-{version}")
def lab(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    folder = tmp_path_factory.mktemp("tiered")
    yield from run_lab(
        request.param, folder / "lab", _build_settings(request.param, folder / "remote")
    )


def test_old_segments_are_elsewhere(lab: Lab) -> None:
    """A hanging transaction keeps its segments on the broker until it ends. Consumers still get all records."""
    topic = lab.create_topic("tiered", **TIERED)
    _write(lab, topic)
    hangs = lab.write_orphan(topic)
    _write(lab, topic, 2)
    wait_until(lambda: lab.ask.fetch_starts(topic, 1).local_log > hangs)
    lab.check(topic, predict_hang(topic, 0, hangs, "orphan_producer"))
    _check_remote_history(lab, topic)
    assert 0 < lab.ask.fetch_starts(topic, 0).local_log <= hangs
    lab.ask.abort(topic, 0, hangs)
    wait_until(lambda: all(_is_emptied(lab, topic, partition) for partition in (0, 1)))
    assert consume_offsets(lab, topic, 0)[0] == 0
    lab.expected[topic] = set()
    copied = _check_remote_history(lab, topic)
    skipped = describe_skipped(harness.read(copied.folder / "logs").plan.skipped)
    assert any("remote-log-index-cache" in line for line in skipped), skipped
    assert not any(line.startswith("foreign") for line in skipped), skipped
    lab.check_stopped()


@pytest.fixture(params=VERSIONS, ids=lambda version: f"kafka-{version}")
def brokers(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Lab]:
    folder = tmp_path_factory.mktemp("tiered")
    settings = _build_settings(request.param, folder / "remote")
    yield from run_lab(request.param, folder / "lab", settings, nodes=3)


def test_replicas_begin_where_the_leader_does(brokers: Lab) -> None:
    """A new follower fetches no remote segment, only the snapshot and the leader epochs of the last one.

    Then replicas move, the log start does, by retention and DeleteRecords, and clients go on.
    """
    topic, compacted = workload.TOPICS
    places = [(topic, partition) for partition in range(workload.PARTITIONS)]
    brokers.create_topic(topic, workload.PARTITIONS, **TIERED)
    brokers.create_topic(compacted, workload.PARTITIONS, **workload.COMPACTED)
    _reassign(brokers, places, [1])
    _write(brokers, topic)
    wait_until(lambda: all(_is_emptied(brokers, *place) for place in places[:2]))
    _reassign(brokers, places, [1, 2, 3])
    copied = brokers.copy_and_audit(is_live=True)
    assert copied.faults == set()
    began = {
        partition: brokers.ask.fetch_starts(topic, partition).local_log for partition in (0, 1)
    }
    read = harness.read(copied.folder / "logs")
    assert {
        (replica.broker_id, replica.partition, replica.local_log_start_offset)
        for replica in read.replicas
        if replica.topic == topic and replica.partition in began
    } == {(node, *place) for node in (1, 2, 3) for place in began.items()}
    brokers.ask.configure_topic(topic, **TIERED | {"retention_ms": "8000"})
    _move_under_load(brokers, places)
    brokers.check(topic)
    brokers.check_stopped()


@pytest.fixture
def slow_lab(version: str, tmp_path: Path) -> Iterator[Lab]:
    """A broker whose remote reads take as many milliseconds as the file `delay-ms` says."""
    compiler = find_program("javac")
    jars, classes = artifacts.fetch_tiered_storage(version), tmp_path / "classes"
    class_path = f"{jars}/*:{artifacts.fetch_broker(version)}/*"
    subprocess.run([compiler, "-cp", class_path, "-d", classes, SLOW_STORAGE], check=True)
    (tmp_path / "delay-ms").write_text("0")
    settings = _build_settings(version, tmp_path / "remote") | {
        "remote.log.storage.manager.class.name": SLOW_STORAGE.stem,
        "remote.log.storage.manager.class.path": f"{classes}/:{jars}/*",
        "storage.delay.file": tmp_path / "delay-ms",
    }
    yield from run_lab(version, tmp_path / "lab", settings)


@pytest.mark.parametrize("version", [*VERSIONS, "3.7.2"])
def test_a_slow_remote_read_does_not_end_the_log(
    slow_lab: Lab, version: str, tmp_path: Path
) -> None:
    """Kafka 3.6 and 3.7 wait as long as the request allows. Later versions send no records after 500 ms."""
    topic = slow_lab.create_topic("tiered", **TIERED)
    _write(slow_lab, topic, 3)
    wait_until(lambda: all(_is_emptied(slow_lab, topic, partition) for partition in (0, 1)))
    copy, delay = tmp_path / "copy", tmp_path / "delay-ms"
    options = [
        "--bootstrap-server",
        slow_lab.cluster.bootstrap,
        "--topics",
        topic,
        "--tiered-storage",
    ]
    delay.write_text("800")
    if not version.startswith(("3.6.", "3.7.")):
        (missing,) = run_fetch(copy, *options, exit_code=3)["missing"]
        assert has_facts(missing, 2, topic)
        threading.Timer(3, delay.write_text, ["0"]).start()
    run_fetch(copy, *options)
    audit = harness.read(copy)
    logs = audit.list_replayed(topic)
    assert [(log.history_start_offset, log.log_end_offset) for log in logs] == [
        (0, slow_lab.ask.fetch_ends(topic, partition).read_uncommitted) for partition in (0, 1)
    ]
    assert (list_doubts(audit), harness.find_faults(copy)) == ([], [])


def _reassign(lab: Lab, places: list[tuple[str, int]], nodes: list[int]) -> None:
    """Moves partitions, and waits until they are there."""
    lab.ask.reassign(dict.fromkeys(places, nodes))
    lab.wait_for_reassignments()


def _move_under_load(lab: Lab, places: list[tuple[str, int]]) -> None:
    """Clients write while replicas come and go, and no copy has a fault."""
    # In the tiered topic, retention would overtake the group, and the audit would rightly report that.
    workers = workload.make_workers(lab.cluster, LOAD_SECONDS, input_topic=workload.TOPICS[1])
    for worker in workers:
        worker.start()
    rng = random.Random(LOAD_SECONDS)
    end = time.monotonic() + LOAD_SECONDS
    for number in itertools.count():
        place = rng.choice(places)
        lab.ask.reassign({place: rng.sample([1, 2, 3], rng.choice([2, 3]))})
        if number % 5 == 2:
            lab.ask.delete_records(*place)
        time.sleep(rng.random() * 2)
        lab.take_live_copy()
        if time.monotonic() >= end:
            break
    workload.finish(workers)
    lab.wait_for_reassignments()
    lab.disconnect()  # the admin asks the coordinators that it found once


def _write(lab: Lab, topic: str, transactions: int = 6) -> None:
    """Writes transactions over both partitions, a third of them aborted, in a segment each."""
    producer = start_producer(lab, "writer")
    for number in range(transactions):
        producer.begin_transaction()
        for partition in (0, 1):
            producer.produce(topic, f"value {number}", partition=partition)
        (producer.abort_transaction if number % 3 == 1 else producer.commit_transaction)(30)
        time.sleep(0.31)


def _is_emptied(lab: Lab, topic: str, partition: int) -> bool:
    """The broker itself holds no record of it any more."""
    end = lab.ask.fetch_ends(topic, partition).read_uncommitted
    return lab.ask.fetch_starts(topic, partition).local_log == end


def _check_remote_history(lab: Lab, topic: str) -> AuditedCopy:
    """The audit names where each partition's own segments begin, as the broker does before and after the copy."""
    while True:
        broker_starts = {partition: lab.ask.fetch_starts(topic, partition) for partition in (0, 1)}
        copied = lab.copy_and_audit(is_live=True)
        if broker_starts == {
            partition: lab.ask.fetch_starts(topic, partition) for partition in (0, 1)
        }:
            break
    assert copied.faults == lab.expected[topic]
    assert {offsets.log for offsets in broker_starts.values()} == {0}
    read = harness.read(copied.folder / "logs")
    assert list(map(extract_facts, summarise_remote_history(read.replicas)["remote_history"])) == [
        [f"{topic}-{partition}", str(offsets.local_log)]
        for partition, offsets in broker_starts.items()
    ]
    return copied
