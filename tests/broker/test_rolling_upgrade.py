"""A rolling upgrade under load raises no false alarm, and a version counts only where the files prove it."""

import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from pipeline.replay import version_bounds
from pipeline.replay.log_coverage import NEVER
from pipeline.replay.version_bounds import Version, VersionEvidence
from pipeline.replay.version_times import ClusterVersions
from pipeline.settings.config import Config
from pipeline.silver import broker_versions
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.broker.conftest import run_lab
from tests.lab import artifacts, workload
from tests.lab.copying import copy
from tests.lab.lab import Lab
from tests.lab.program import run_tool
from tests.support import harness
from tests.support.score import is_alarm

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(600)]

OLD, NEW = "3.9.1", "4.3.1"
SKEW_MS = Config().clock_skew_ms
COMMITS = 8
"""How often each client commits between two steps. Some of these transactions commit offsets."""


@pytest.fixture
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    settings = {"leader.imbalance.check.interval.seconds": 1}
    yield from run_lab(OLD, tmp_path_factory.mktemp("upgrade") / "lab", settings, nodes=3)


def test_a_proof_of_a_version_holds_for_the_leader_that_gave_it(lab: Lab) -> None:
    newer = artifacts.fetch_broker(NEW)
    for topic in workload.TOPICS:
        lab.create_topic(topic, workload.PARTITIONS)
    workers = workload.make_workers(lab.cluster, seed=0)
    for worker in workers:
        worker.start()
    _wait_for_commits(workers)
    for broker in lab.cluster.brokers:
        lab.disconnect()
        broker.stop()
        broker.jars = newer
        lab.start()
        _wait_for_commits(workers)
    mixed, last = lab.cluster.folder / "mixed", lab.cluster.folder / "last"
    started_ms = copy(lab.cluster, mixed / "logs")
    raised_ms = time.time_ns() // 1_000_000
    _raise_features(lab, newer)
    _wait_for_commits(workers)
    workload.finish(workers)
    lab.stop()
    copy(lab.cluster, last / "logs")

    (before, old), (after, new) = _read_proofs(mixed), _read_proofs(last)
    assert [proof.version for proof in old.proofs] == [(3, 8)]
    assert _list_lower_bounds(before, TXN_TOPIC) == set()
    assert _list_lower_bounds(before, OFFSETS_TOPIC) == {(2, 1), (4, 1)}
    assert new.unknown_until_ms == NEVER
    assert new.at(raised_ms - SKEW_MS - 1) == (3, 8)
    assert new.at(raised_ms + 60_000) == (4, 2)
    assert all(
        proof.from_ms >= raised_ms - SKEW_MS for proof in new.proofs if proof.version > (3, 8)
    )
    assert (4, 3) in _list_lower_bounds(after, TXN_TOPIC)
    for folder, at in ((mixed, started_ms), (last, None)):
        config = Config(copy_started_ms=at, abort_scan_ms=500)
        assert [row for row in harness.find(folder / "logs", config) if is_alarm(row)] == []


def _wait_for_commits(workers: Sequence[workload.Worker]) -> None:
    wanted = [worker.counts["commit"] + COMMITS for worker in workers]
    end = time.monotonic() + 60
    while any(
        worker.counts["commit"] < count for worker, count in zip(workers, wanted, strict=True)
    ):
        assert time.monotonic() < end, [worker.failure for worker in workers]
        time.sleep(0.1)


def _raise_features(lab: Lab, jars: Path) -> None:
    """Raises metadata.version and transaction.version, as after every rolling upgrade."""
    command = ["--bootstrap-server", lab.cluster.bootstrap, "upgrade", "--release-version", NEW[:3]]
    run_tool(jars, "org.apache.kafka.tools.FeatureCommand", command)


def _read_proofs(folder: Path) -> tuple[list[VersionEvidence], ClusterVersions]:
    """Returns the first records of each format, and what is known of all brokers."""
    run: Any = harness.read(folder / "logs")
    (brokers,) = broker_versions.find_known(run).values()
    return broker_versions.find_formats(run), brokers


def _list_lower_bounds(formats: list[VersionEvidence], topic: str) -> set[Version]:
    """Returns the lowest possible versions of the leaders of an internal topic."""
    leaders = version_bounds.find_leader_bounds(formats)
    return {bound.version for (_, led, _, _), bound in leaders.items() if led == topic}
