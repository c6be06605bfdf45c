"""Real brokers lose COMMIT markers (KAFKA-20734). Whoever follows the printed advice gets every committed record."""

import re
import shlex
import time
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.connection import load_connection
from pipeline.wire.log_dir import partition_for
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.broker.conftest import run_lab
from tests.lab.blocked import ask_blocked, run_blocked, select_hangs
from tests.lab.clients import consume_records, start_producer
from tests.lab.fetching import list_alarms, run_fetch
from tests.lab.lab import COORDINATORS, wait_until
from tests.lab.raw import RawProducer, retry
from tests.support import builders, harness

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.spark]
VERSION = "4.3.1"
TOPIC, LONE_BROKER = "payments", 3
FILLER = b"value"
"""Consumers ignore this value. The lab's own traffic has it too."""
EVENT_TIME_MS = int(time.time() - 3600) * 1000
"""As in Kafka Streams, the records' timestamps say nothing about their transaction."""


@pytest.fixture
def lab(request, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # The advice saves records into the current folder.
    settings = {"log.cleaner.backoff.ms": 500, **getattr(request, "param", {})}
    yield from run_lab(VERSION, tmp_path / "lab", settings, nodes=3)


class Payer:
    """A producer of transaction version 2 that writes two records at a time, to a partition of its own."""

    def __init__(self, lab, partition):
        self.lab, self.partition, self.name = lab, partition, f"payer-{partition}"
        self.raw = RawProducer(lab.routed, self.name, timeout_ms=300_000, bumps=True)
        self.values = []

    def write(self):
        values = [f"{self.name}-{len(self.values) + number}".encode() for number in range(2)]
        batch = builders.batch(
            0, [builders.Rec(b"k", value) for value in values], producer_id=self.raw.producer_id,
            producer_epoch=self.raw.epoch, base_sequence=0, transactional=True, timestamp_ms=EVENT_TIME_MS,
        )  # fmt: skip
        self.raw.raw = self.lab.routed
        retry(lambda: self.raw.send(TOPIC, self.partition, batch))
        self.raw.produce("receipts", 0)
        self.values += values

    def commit(self):
        self.raw.raw = self.lab.routed
        self.lab.commit(self.raw)

    def commit_elsewhere(self):
        self.raw.raw = self.lab.routed
        self.raw.produce("receipts", 0)
        self.commit()


def start_payers(lab, count, partition_count):
    """Each has committed once, and has a second transaction open."""
    lab.create_placed_topic(TOPIC, [LONE_BROKER] * partition_count)
    lab.create_topic("receipts", 1)
    payers = [Payer(lab, partition) for partition in range(count)]
    for payer in payers:
        payer.write()
        payer.commit()
        payer.write()
    return payers


def start_biller(lab):
    """It has committed offset 1 of a group, and offset 2 is pending. The group's coordinator has no followers."""
    group = Consumer(
        {"bootstrap.servers": lab.cluster.bootstrap, "group.id": "billing", "log_level": 0}
    )
    wait_until(lambda: (OFFSETS_TOPIC, COORDINATORS - 1) in read_partitions(lab))
    metadata = group.consumer_group_metadata()
    group.close()
    lab.ask.reassign({(OFFSETS_TOPIC, partition_for("billing", COORDINATORS)): [LONE_BROKER]})
    lab.wait_for_reassignments()

    def send(producer, offset):
        producer.begin_transaction()
        producer.send_offsets_to_transaction([TopicPartition("receipts", 0, offset)], metadata, 60)

    biller = start_producer(lab, "biller", **{"transaction.timeout.ms": 300_000})
    send(biller, 1)
    biller.commit_transaction(60)
    send(biller, 2)
    return biller, send


def read_partitions(lab):
    with Client(load_connection(lab.cluster.bootstrap)) as client:
        return client.read_metadata().partitions


def commit_without_leader(lab, commits):
    lab.disconnect()
    lab.cluster.brokers[LONE_BROKER - 1].stop()
    wait_until(lambda: read_partitions(lab)[TOPIC, 0].leader is None)
    for commit in commits:
        commit()
    lab.disconnect()
    lab.start()
    wait_until(lambda: not ask(lab)["could_not_judge"])


def ask(lab, *options):
    return ask_blocked("--bootstrap-server", lab.cluster.bootstrap, *options)


def audit(lab, name, *options):
    run_fetch(Path(name), "--bootstrap-server", lab.cluster.bootstrap, *options)
    return harness.find(Path(name).resolve())


def index_hangs(findings):
    hangs = select_hangs(findings)
    return {key[1] if key[0] == TOPIC else key[0]: hang for key, hang in hangs.items()}


def list_outcomes(findings):
    return {key: hang["record_outcome"] for key, hang in index_hangs(findings).items()}


def list_commands(hang):
    return [step["command"] for step in hang["advice_steps"] if step["command"]]


def save(lab, hang):
    """Runs the first command of the advice, and returns the file that it writes."""
    line, file = list_commands(hang)[0].split(" > ")
    assert shlex.split(file) == [
        f"saved-{hang['topic']}-{hang['partition']}-{hang['first_offset']}.txt"
    ]
    return lab.ask.run_line(line)


def save_abort_and_send_again(lab, hang):
    saved = save(lab, hang)
    _, check, abort = list_commands(hang)
    answer = lab.ask.run_line(check)
    if hang["transactional_id"]:
        assert f"{TOPIC}-{hang['partition']}" not in answer
    else:
        assert abort in answer
    lab.ask.run_line(abort)
    values = re.findall(r"^Offset:\d+\tNO_HEADERS\tk\t(.+)$", saved, re.MULTILINE)
    commit_by_hand(lab, "repair", hang["partition"], *values)


def commit_by_hand(lab, transactional_id, partition, *values):
    producer = start_producer(lab, transactional_id)
    producer.begin_transaction()
    for value in values:
        producer.produce(TOPIC, value, partition=partition)
    producer.commit_transaction(60)
    lab.wait_for_state(transactional_id, "CompleteCommit")


def consume(lab, partition):
    values = (record.value() for record in consume_records(lab, TOPIC, partition))
    return [value for value in values if value != FILLER]


def compact_coordinators(lab, payers):
    lab.ask.configure_topic(TXN_TOPIC, segment_ms="500", min_cleanable_dirty_ratio="0.01")

    def is_compacted():
        for payer in payers:
            payer.commit_elsewhere()
        return set(list_outcomes(ask(lab, "--read-markers")["findings"]).values()) == {"unknown"}

    wait_until(is_compacted)


def test_before_and_after_compaction(lab):
    running, stopped, committing, aborting = payers = start_payers(lab, 4, 5)
    older = start_producer(lab, "payer-4", **{"transaction.timeout.ms": 300_000})
    for value in (b"first", b"second"):  # librdkafka uses transaction version 1.
        older.begin_transaction()
        older.produce(TOPIC, value, partition=4)
        assert older.flush(30) == 0
        if value == b"first":
            older.commit_transaction(60)
            lab.settle()
    biller, send_offset = start_biller(lab)
    commit_without_leader(
        lab,
        [
            *(payer.commit for payer in payers),
            lambda: older.commit_transaction(60),
            lambda: biller.commit_transaction(60),
        ],
    )
    print(run_blocked("--bootstrap-server", lab.cluster.bootstrap).out)

    first_audit, with_markers = audit(lab, "first"), ask(lab, "--read-markers")["findings"]
    plain = ask(lab)["findings"]
    proven = dict.fromkeys([*range(5), OFFSETS_TOPIC], "committed")
    assert (list_outcomes(first_audit), list_outcomes(with_markers)) == (proven, proven)
    assert list_outcomes(plain) == proven | {4: "unknown"}
    for findings in (first_audit, with_markers, plain):
        assert not any(" abort " in command for row in findings for command in list_commands(row))
    assert running.values[-1].decode() in save(lab, index_hangs(plain)[0])
    running.write()
    running.commit()
    for partition in (stopped.partition, 4):
        commit_by_hand(lab, f"payer-{partition}", partition, FILLER)
    send_offset(successor := start_producer(lab, "biller"), 2)
    successor.commit_transaction(60)
    lab.wait_for_state("biller", "CompleteCommit")
    assert lab.ask.fetch_offsets("billing") == {("receipts", 0): 2}

    compact_coordinators(lab, [committing, aborting])
    print(run_blocked("--bootstrap-server", lab.cluster.bootstrap, "--read-markers").out)
    assert list_outcomes(audit(lab, "with-receipts")) == {2: "committed", 3: "committed"}
    second_audit = audit(lab, "second", "--topics", TOPIC)
    assert list_outcomes(second_audit) == {2: "unknown", 3: "unknown"}
    assert {code for code, *_ in list_alarms(second_audit)} <= {
        "hanging_transaction",
        "lso_pinned",
        "marker_audit",
        "mixed_epochs",
    }
    hangs = index_hangs(second_audit)
    save(lab, hangs[committing.partition])
    commit_by_hand(lab, committing.name, committing.partition, FILLER)
    save_abort_and_send_again(lab, hangs[aborting.partition])

    assert ask(lab)["verdict"] == "passed"
    for payer in payers:
        assert consume(lab, payer.partition) == payer.values
    assert consume(lab, 4) == [b"first", b"second"]
    known = list_alarms(first_audit + second_audit)
    third_audit = audit(lab, "third")
    # A first audit does not know that a commit was a repair. The cleaner decides which trace of the loss remains.
    traces = [row for row in third_audit if row["class"] in ("missing", "shared_marker")]
    assert {row["partition"] for row in traces if row["topic"] == TOPIC} == {0, 1, 2, 4}
    assert {row["topic"] for row in traces} == {TOPIC, OFFSETS_TOPIC}
    # The abort went against the COMMIT marker in receipts, and the logs do not show that the records were sent again.
    (torn,) = (row for row in third_audit if list_alarms([row]) - known - list_alarms(traces))
    assert (torn["class"], torn["topic"], torn["partition"]) == ("torn", TOPIC, aborting.partition)
    assert "already repaired" in torn["advice_steps"][0]["instruction"]


EXPIRY = {
    "transactional.id.expiration.ms": 20_000,
    "transaction.remove.expired.transaction.cleanup.interval.ms": 1000,
}


@pytest.mark.full
@pytest.mark.parametrize("lab", [EXPIRY], indirect=True)
def test_after_the_id_has_expired(lab):
    (payer,) = start_payers(lab, 1, 1)
    biller, _ = start_biller(lab)
    commit_without_leader(lab, [payer.commit, lambda: biller.commit_transaction(60)])
    wait_until(lambda: not any(txn["owner"] for txn in ask(lab)["open_transactions"]))
    print(run_blocked("--bootstrap-server", lab.cluster.bootstrap).out)

    before, findings = audit(lab, "before"), ask(lab)["findings"]
    proven = {0: "committed", OFFSETS_TOPIC: "committed"}
    assert (list_outcomes(before), list_outcomes(findings)) == (proven, proven)
    hangs = index_hangs(findings)
    save_abort_and_send_again(lab, hangs[0])
    assert '"offset":2' in save(lab, hangs[OFFSETS_TOPIC])
    assert re.search(r"receipts-0\D+billing\D+2\b", index_hangs(before)[OFFSETS_TOPIC]["advice"])
    lab.ask.run_line(list_commands(hangs[OFFSETS_TOPIC])[-1])
    lab.ask.run_line(
        "kafka-consumer-groups.sh --bootstrap-server <host:port> --group billing --topic receipts:0 "
        "--reset-offsets --to-offset 2 --execute"
    )

    assert consume(lab, 0) == payer.values
    assert lab.ask.fetch_offsets("billing") == {("receipts", 0): 2}
    lab.settle()
    assert list_alarms(audit(lab, "after")) <= list_alarms(before)
