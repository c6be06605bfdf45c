"""`fetch` from several brokers: planted hangs, load, leader changes, a death, an unclean election, tiered storage."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress

import pytest
from kafka import KafkaAdminClient
from kafka.errors import ElectionNotNeededError

import jobs.fetch
from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.connection import load_connection
from pipeline.bronze.cluster.fetch.batches import NO_LEADER, explain_error
from pipeline.bronze.cluster.fetch.cluster import fetch_cluster
from pipeline.bronze.coverage.fetches import fetched_copies
from pipeline.gold.registry.extents import find_unmet_needs
from pipeline.settings.config import Config
from tests.broker import test_tiered
from tests.broker.conftest import VERSIONS, run_lab
from tests.lab import copying, workload
from tests.lab.fetching import list_alarms, run_fetch, write_batches
from tests.lab.fleet import run_fleet
from tests.lab.lab import wait_until
from tests.replicas.series import Series
from tests.support import harness
from tests.support.doubts import extract_facts, list_doubts
from tests.support.score import is_alarm

pytestmark = [
    pytest.mark.broker,
    pytest.mark.slow,
    pytest.mark.full,
    pytest.mark.parametrize("version", VERSIONS),
]
start_lab = contextmanager(run_lab)
PREFERRED, UNCLEAN = 0, 1


def _read_partitions(lab):
    with Client(load_connection(lab.cluster.bootstrap)) as client:
        return client.read_metadata().partitions


def _elect(lab, kind):
    with (
        closing(KafkaAdminClient(bootstrap_servers=lab.cluster.bootstrap)) as admin,
        suppress(ElectionNotNeededError),
    ):
        admin.elect_leaders(kind)


def _audit_without_alarm(copy):
    audit = harness.read(copy)
    assert [row["title"] for row in audit.findings if is_alarm(row)] == []
    return audit


def test_a_fetch_finds_what_the_disks_of_a_fleet_show(version, tmp_path):
    with run_fleet(version, tmp_path / "fleet") as fleet:
        address = ("--bootstrap-server", fleet.cluster.bootstrap)
        run_fetch(tmp_path / "since", *address, "--since", str(time.time_ns()))
        time.sleep(32)  # The disks of running brokers prove nothing about their last half minute.
        run_fetch(tmp_path / "whole", *address)
        started_ms = fleet.copy(tmp_path / "disks")
    for name in ("since", "whole"):
        audit = harness.read(tmp_path / name)
        hangs = {
            (row["topic"], row["partition"], row["first_offset"])
            for row in audit.findings
            if row["code"] == "hanging_transaction" and row["severity"] != "info"
        }
        assert (hangs, list_doubts(audit)) == ({hang.place for hang in fleet.hangs.values()}, [])
    disks = harness.read(tmp_path / "disks", Config(copy_started_ms=started_ms))
    fetched, copied = list_alarms(audit.findings), list_alarms(disks.findings)
    # Only a disk has the batch below the log start.
    assert {row[:3] for row in copied - fetched} <= {
        ("hanging_transaction", "not_in_transaction", "purged"),
        ("write_outside_transaction", "after_completion", "purged"),
    }
    # Only the visit proves the hangs that no marker follows. The disks leave a doubt about each.
    doubted = extract_facts(" ".join(list_doubts(disks)))
    proven = {row[2:4] for row in copied if row[0] == "hanging_transaction"}
    for hang in fleet.hangs.values():
        place = f"{hang.topic}-{hang.partition}@{hang.first_offset}"
        assert (hang.topic, hang.first_offset) in proven or place in doubted, place
    # The hang in __consumer_offsets also blocks a group's offset, whose finding names the group's input.
    blocked_offsets = {
        row for row in fetched if row[:3] == ("committed_offset", "blocked", "archive")
    }
    assert len(blocked_offsets) == 1
    assert {row[2:4] for row in fetched - copied - blocked_offsets} <= {
        (hang.topic, hang.first_offset) for hang in fleet.hangs.values()
    }


@pytest.fixture
def fetch_results(monkeypatch):
    """The results of the test's fetches. Unlike the printed output, they have the bytes of each log."""
    results = []

    def fetch_and_keep(*arguments):
        results.append(fetch_cluster(*arguments))
        return results[-1]

    monkeypatch.setattr(jobs.fetch, "fetch_cluster", fetch_and_keep)
    return results


def test_load_leader_changes_and_a_dying_broker(version, tmp_path, fetch_results):
    settings = {"auto.leader.rebalance.enable": "false", "log.cleaner.backoff.ms": 1000}
    with (
        start_lab(version, tmp_path / "lab", settings, nodes=3) as lab,
        ThreadPoolExecutor(1) as pool,
    ):
        copy, address = tmp_path / "copy", ("--bootstrap-server", lab.cluster.bootstrap)
        lab.create_topic("bulk", 3)
        for topic, topic_settings in zip(workload.TOPICS, ({}, workload.COMPACTED)):
            lab.create_topic(topic, workload.PARTITIONS, **topic_settings)

        def change_leaders():
            logs = _read_partitions(lab).values()
            lab.ask.reassign({log.key: [*log.replicas[1:], log.replicas[0]] for log in logs})
            _elect(lab, PREFERRED)

        workers = workload.make_workers(lab.cluster, seed=1)
        for worker in workers:
            worker.start()
        try:
            wait_until(lambda: all(worker.counts["commit"] for worker in workers))
            for night, disturb in enumerate(
                (change_leaders, change_leaders, lab.cluster.brokers[2].kill), 1
            ):
                write_batches(lab, "bulk", 150, partitions=3)
                started = time.time()
                fetching = pool.submit(run_fetch, copy, *address, "--max-bytes-per-second", "300K")
                wait_until(
                    lambda since=started: any(
                        file.stat().st_mtime > since for file in copy.glob("*/copy.json")
                    )
                )
                time.sleep(1)
                assert not fetching.done()
                disturb()
                fetching.result()
                # What the workers add to the other topics depends on how long the last audit took.
                bulk_bytes = sum(
                    log.noticed.fetched_bytes
                    for log in fetch_results[-1].logs
                    if log.task.partition.topic == "bulk"
                )
                assert bulk_bytes == pytest.approx(150 * 16_000, rel=0.1)
                bulk = _audit_without_alarm(copy).list_replayed("bulk")
                assert [(log.history_start_offset, log.log_end_offset) for log in bulk] == [
                    (0, 800 * night)
                ] * 3
            run_fetch(copy, *address, "--all-replicas")
            assert find_unmet_needs(_audit_without_alarm(copy))["replica_divergence"] is None
        finally:
            for worker in workers:
                worker.end()


def test_an_unclean_election_is_noticed(version, tmp_path):
    with start_lab(version, tmp_path / "lab", {"min.insync.replicas": 1}, nodes=3) as lab:
        copy, address = tmp_path / "copy", ("--bootstrap-server", lab.cluster.bootstrap)
        _, leader, follower = lab.cluster.brokers
        key = lab.create_placed_topic("orders", [leader.node]), 0
        lab.ask.reassign({key: [leader.node, follower.node]})
        lab.wait_for_reassignments()
        write_batches(lab, "orders", 2)
        follower.kill()
        wait_until(lambda: _read_partitions(lab)[key].in_sync_replicas == (leader.node,))
        write_batches(lab, "orders", 2)
        run_fetch(copy, *address)
        fetched, disks = Series(), Series()
        fetched.audit(copy)
        time.sleep(6)  # Brokers save their high watermarks every five seconds.
        copying.copy(lab.cluster, tmp_path / "before")
        disks.audit(tmp_path / "before")
        leader.kill()
        follower.start()
        wait_until(lambda: _read_partitions(lab)[key].leader is None)
        missing = run_fetch(copy, *address, exit_code=3)["missing"]
        (about_orders,) = (text for text in missing if "orders-0" in text)
        assert explain_error(NO_LEADER).cause in about_orders
        lab.cluster.wait()
        _elect(lab, UNCLEAN)
        wait_until(lambda: _read_partitions(lab)[key].leader == follower.node)
        run_fetch(tmp_path / "shorter", *address)
        copying.copy(lab.cluster, tmp_path / "after")
        for night in (fetched.audit(tmp_path / "shorter"), disks.audit(tmp_path / "after")):
            assert night.list_losses("orders") == [([(32, 63, 32)], ())]
        write_batches(lab, "orders", 3)
        note = run_fetch(copy, *address)["notes"][1]
        assert note.startswith(f"orders-0: {fetched_copies._CHANGES['truncated']}")
        assert [log.log_end_offset for log in _audit_without_alarm(copy).replicas] == [5 * 16]


def test_tiered_storage_is_read_only_when_asked(version, tmp_path):
    settings = test_tiered._build_settings(version, tmp_path / "remote")
    with start_lab(version, tmp_path / "lab", settings) as lab:
        options = ("--bootstrap-server", lab.cluster.bootstrap, "--topics", "tiered")
        write_batches(lab, lab.create_topic("tiered", 1, **test_tiered.TIERED), 3)
        wait_until(lambda: lab.ask.fetch_starts("tiered", 0).local_log == 48)
        for since in ((), ("--since", "0")):
            answer = run_fetch(tmp_path / "copy", *options, *since)
            (note,) = answer["notes"][1:]
            assert {"--tiered-storage", "tiered-0", "48"} <= set(note.split())
            assert answer["fetched_bytes"] == 0
        run_fetch(tmp_path / "copy", *options, "--tiered-storage")
        (log,) = _audit_without_alarm(tmp_path / "copy").replicas
        assert (log.history_start_offset, log.log_end_offset) == (0, 48)
