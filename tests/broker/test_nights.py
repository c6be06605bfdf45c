"""Five incremental audits of running brokers by their address, and a sixth with nothing new.

Each night must fetch, read and store exactly what the brokers got since the night before.
"""

import json
import shutil
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from kafka import KafkaAdminClient
from kafka.errors import ElectionNotNeededError
from pyspark.sql import SparkSession

from pipeline import audit
from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.connection import load_connection
from pipeline.bronze.cluster.fetch import audit_input as fetch_input
from pipeline.bronze.coverage.nights.night import FullRead
from pipeline.bronze.inputs.fetch_notes import LOG_STATE
from pipeline.replay.markers.outcome import RecordOutcome
from pipeline.run.nights import night
from pipeline.settings.config import Config
from pipeline.storage.tables.history import TopicPartition, read_progress
from pipeline.storage.tables.run_tables import RunTables
from schemas import bronze, gold, silver
from schemas.codes import TXN_TOPIC
from tests.broker.conftest import FAULTS, VERSIONS, run_lab
from tests.lab.fetching import run_fetch
from tests.lab.lab import AUDIT_SETTINGS, SETTLED_S, Finding, Lab, wait_until
from tests.lab.raw import RawProducer
from tests.spark.audits import kill_at, list_findings
from tests.support import harness
from tests.support.counts import choose_count

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.spark, pytest.mark.full]
SETTINGS = {**FAULTS, "auto.leader.rebalance.enable": "false", "log.cleaner.backoff.ms": 500}
LONG_MS = 900_000
PREFERRED = 0


@pytest.fixture(params=VERSIONS[: choose_count(usual=1, large=len(VERSIONS))])
def lab(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Lab]:
    yield from run_lab(request.param, tmp_path / "lab", SETTINGS, nodes=2)


class Nights:
    """Audits a cluster into one output, and checks what each night fetched, read and stored.

    Attributes:
        ends: The end of each partition in the last night.
    """

    def __init__(self, spark: SparkSession, lab: Lab, output: Path) -> None:
        self.spark, self.lab, self.output = spark, lab, str(output)
        self.ends: dict[TopicPartition, int] = {}
        self.run_id, self._count = "", 0

    def audit(self) -> audit.AuditResult:
        cluster = {"bootstrap_server": self.lab.cluster.bootstrap}
        settings = {"incremental": True, "run_id": f"night-{self._count + 1}", **AUDIT_SETTINGS}
        config = Config.model_validate({"cluster": cluster, "output": self.output, **settings})
        return audit.run(self.spark, config)

    def check(
        self,
        full_reads: dict[TopicPartition, FullRead] | None = None,
        *,
        is_killed_once: bool = False,
        is_compacted: bool = False,
    ) -> list[Finding]:
        """Runs the next night, and returns its findings. After a compaction, the coordinators are fetched anew."""
        fetch_cluster, fetched = fetch_input.fetch_cluster, defaultdict[TopicPartition, int](int)

        def count_fetched(*arguments: Any) -> Any:
            result = fetch_cluster(*arguments)
            for log in result.logs:
                fetched[log.task.partition.key] += log.noticed.fetched_bytes
            return result

        with mock.patch.object(fetch_input, "fetch_cluster", count_fetched):
            if is_killed_once:
                with kill_at("after silver.producer_state"):
                    self.audit()
            result = self.audit()
        summary, self.run_id = result.summary, result.run_id
        self._count += 1
        assert summary["doubts"] == []
        failed = {row["name"] for row in summary["expectations"] if row["outcome"] == "failed"}
        assert failed <= {"gate.findings"}

        progress, ends = read_progress(self.output, self.run_id), list_ends(self.lab)
        if not self.ends:
            full_reads = dict.fromkeys(ends, FullRead.NO_STATE)
        reasons = {key: row.full_read_reason for key, row in progress.items()}
        assert reasons == dict.fromkeys(ends) | (full_reads or {})
        starts = self.ends | dict.fromkeys(full_reads or (), 0)
        for key, row in progress.items():
            assert (row.start_offset, row.end_offset) == (starts[key], ends[key]), key
            if key[0] == TXN_TOPIC and is_compacted:
                assert min(self._list_offsets(key, row.replica_id)) >= starts[key], key
                continue
            assert self._list_offsets(key, row.replica_id) == [*range(starts[key], ends[key])], key
        if not is_compacted:
            sizes = RunTables(self.output, self.run_id).read(bronze.SEGMENT)["size_bytes"]
            read_bytes = sum(sizes.to_pylist()) - summary["timing"]["kept_bytes"]
            assert read_bytes == sum(fetched.values())
        for key, row in progress.items():
            if key[0] != TXN_TOPIC:
                batches = self._read(bronze.BATCH, row.replica_id)
                assert fetched[key] == sum(batch["size_bytes"] for batch in batches), key
        self.ends = ends
        return list_findings(result)

    def read_brokers(self) -> dict[TopicPartition, int]:
        """Returns the broker in whose folder the last night found each partition."""
        rows = RunTables(self.output, self.run_id).read(silver.REPLICA).to_pylist()
        return {(row["topic"], row["partition"]): row["broker_id"] for row in rows}

    def _read(self, table: Any, replica_id: int) -> list[dict[str, Any]]:
        only = {"replica_id": [replica_id]}
        return list(RunTables(self.output, self.run_id).read(table, only=only).to_pylist())

    def _list_offsets(self, key: TopicPartition, replica_id: int) -> list[int]:
        if key[0] == TXN_TOPIC:
            return sorted(row["base_offset"] for row in self._read(bronze.TXN_STATE, replica_id))
        return sorted(
            offset
            for row in self._read(bronze.BATCH, replica_id)
            for offset in range(row["base_offset"], row["last_offset"] + 1)
        )


def read_partitions(lab: Lab) -> dict[Any, Any]:
    with Client(load_connection(lab.cluster.bootstrap)) as client:
        return dict(client.read_metadata().partitions)


def list_ends(lab: Lab) -> dict[TopicPartition, int]:
    """Asks for the high watermarks."""
    return {key: lab.ask.fetch_ends(*key).read_uncommitted for key in read_partitions(lab)}


def change_leaders(lab: Lab) -> None:
    replicas = {
        key: [*log.replicas[1:], log.replicas[0]] for key, log in read_partitions(lab).items()
    }
    lab.ask.reassign(replicas)

    def elect() -> bool:
        with (
            closing(KafkaAdminClient(bootstrap_servers=lab.cluster.bootstrap)) as admin,
            suppress(ElectionNotNeededError),
        ):
            admin.elect_leaders(PREFERRED)
        return all(log.leader == replicas[key][0] for key, log in read_partitions(lab).items())

    wait_until(elect)
    lab.disconnect()


def create_again(lab: Lab, topic: str) -> None:
    lab.ask.delete(topic)
    wait_until(lambda: (topic, 0) not in read_partitions(lab))
    lab.disconnect()
    lab.create_topic(topic, 1)


def compact_coordinators(lab: Lab, folder: Path) -> None:
    """Waits until a full audit of a new copy can no longer tell whether the hanging records were committed."""
    lab.ask.configure_topic(TXN_TOPIC, segment_ms="500", min_cleanable_dirty_ratio="0.01")

    def is_compacted() -> bool:
        lab.settle()
        shutil.rmtree(folder, ignore_errors=True)
        run_fetch(folder, "--bootstrap-server", lab.cluster.bootstrap)
        states = [
            json.loads(file.read_text()) for file in folder.glob(f"*/{TXN_TOPIC}-*/{LOG_STATE}")
        ]
        return all(state["has_holes"] for state in states)

    wait_until(is_compacted)
    lab.ask.configure_topic(TXN_TOPIC, min_compaction_lag_ms=str(LONG_MS))
    hang = find_hang(harness.find(folder, Config(**AUDIT_SETTINGS)))
    assert hang["record_outcome"] == RecordOutcome.UNKNOWN


def find_hang(findings: list[Finding]) -> Finding:
    (hang,) = (row for row in findings if row["code"] == "hanging_transaction")
    return hang


def list_alarms(findings: list[Finding]) -> set[tuple[Any, ...]]:
    """One transaction stays open during a whole audit, so on a busy machine it really is slow."""
    return {
        (row["code"], row["topic"], row["first_offset"])
        for row in findings
        if row["severity"] != "info" and row["status"] in gold.CURRENT
        if row["code"] != "slow_transaction"
    }


def test_five_nights(
    spark: SparkSession, lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # By default, so small a cluster would be judged again as a whole, and nothing would come from the settled state.
    monkeypatch.setattr(night, "OVERLAP_RECORDS", 4)
    monkeypatch.setattr(night, "MIN_OVERLAP_MS", int(SETTLED_S * 1000))
    nights = Nights(spark, lab, tmp_path / "output")
    for topic in ("orders", "payments", "purged", "renewed"):
        lab.create_topic(topic, 1)

    # 1: A transaction is open when the night ends.
    lab.write_traffic()
    slow = RawProducer(lab.routed, "slow", timeout_ms=LONG_MS)
    slow.add_and_produce("orders", 0)
    lab.settle()
    assert list_alarms(nights.check()) == set()

    # 2: It commits. Another producer writes after its commit, and this batch hangs.
    slow.produce("orders", 0)
    lab.commit(slow)
    late = RawProducer(lab.routed, "late")
    late.add_and_produce("payments", 0)
    lab.commit(late)
    lab.settle()
    offset = late.produce("payments", 0)
    lab.settle()
    findings = nights.check()
    found, alarms = find_hang(findings), list_alarms(findings)
    codes = ("hanging_transaction", "lso_pinned", "write_outside_transaction")
    assert alarms == {(code, "payments", offset) for code in codes}
    assert (found["status"], found["certainty"]) == ("new", "proven")
    assert found["record_outcome"] == RecordOutcome.NOT_COMMITTED

    def assert_still_hanging(findings: list[Finding]) -> Finding:
        hang = find_hang(findings)
        assert (list_alarms(findings), hang["status"]) == (alarms, "open")
        for name in ("finding_id", "class", "certainty", "record_outcome"):
            assert hang[name] == found[name]
        return hang

    # 3: All leaders change, records are deleted, a topic is created again, and the audit is killed once.
    brokers = nights.read_brokers()
    lab.ask.delete_records("purged", 0)
    create_again(lab, "renewed")
    change_leaders(lab)
    lab.settle()
    assert_still_hanging(nights.check({("renewed", 0): FullRead.RECREATED}, is_killed_once=True))
    moved = {key for key, broker in nights.read_brokers().items() if broker != brokers[key]}
    assert moved | {("renewed", 0)} == set(brokers)

    # 4: The cleaner removes the history that proved the outcome, and records that no night has read.
    compact_coordinators(lab, tmp_path / "new-copy")
    lab.settle()
    hang = assert_still_hanging(nights.check(is_compacted=True))

    # 5: The advice is followed.
    commands = (step["command"] or "" for step in hang["advice_steps"])
    (abort,) = (command for command in commands if " abort " in command)
    lab.ask.run_line(abort)
    lab.settle()
    findings = nights.check()
    ended = find_hang(findings)
    assert (ended["finding_id"], ended["status"]) == (found["finding_id"], "resolved")
    lasting = list_alarms(findings)
    assert lasting == {("write_outside_transaction", "payments", offset)}

    # 6: Nothing is new.
    ends = nights.ends
    assert (list_alarms(nights.check()), nights.ends) == (lasting, ends)
