"""Share groups (KIP-932) beside transactions: their records are read, and there is no false alarm."""

import json
from collections.abc import Iterator

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from tests.broker.conftest import VERSIONS, run_lab
from tests.lab.clients import start_producer
from tests.lab.lab import Lab, wait_until
from tests.lab.program import Program, run_tool

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(600)]

TOPIC, GROUP, BESIDE = "shared", "sharers", "beside-group"
INPUT = "beside-input"
STATE_TOPIC, STATE_PARTITIONS = "__share_group_state", 3
MAIN = "org.apache.kafka.tools.VerifiableShareConsumer"
RECORDS = 60
SETTINGS = {
    "share.coordinator.state.topic.num.partitions": STATE_PARTITIONS,
    "share.coordinator.state.topic.replication.factor": 1,
    "share.coordinator.state.topic.min.isr": 1,
    "group.share.min.session.timeout.ms": 6_000,
    "group.share.session.timeout.ms": 6_000,
    "group.share.record.lock.duration.ms": 15_000,
}


@pytest.fixture
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    if VERSIONS[0].startswith("3."):
        pytest.skip("share groups came with 4.0")
    for live_lab in run_lab(VERSIONS[0], tmp_path_factory.mktemp("share") / "lab", SETTINGS):
        live_lab.expected = {live_lab.create_topic(TOPIC, 2): set()}
        yield live_lab


@pytest.fixture
def sharers(lab: Lab) -> Iterator[list[Program]]:
    """Two members of the share group, neither of which runs yet."""
    arguments = ["--bootstrap-server", lab.cluster.bootstrap, "--topic", TOPIC, "--group-id", GROUP,
                 "--offset-reset-strategy", "earliest", "--verbose"]  # fmt: skip
    sharers = [
        Program(lab.cluster.jars, lab.cluster.folder / f"sharer-{number}", MAIN, *arguments)
        for number in range(2)
    ]
    yield sharers
    for sharer in sharers:
        sharer.kill()


def test_members_come_and_go(lab: Lab, sharers: list[Program]) -> None:
    """What is aborted is not shared; one member is killed; another group commits offsets in transactions."""
    first, second = sharers
    _fill_input(lab)
    _write(lab, 0)
    first.start()
    second.start()
    wait_until(lambda: _count_consumed(sharers) >= RECORDS // 4, sharers)
    assert lab.copy_and_audit(is_live=True).faults == set()
    first.kill()
    _write(lab, RECORDS)
    assert lab.copy_and_audit(is_live=True).faults == set()
    first.start()
    wait_until(lambda: _count_consumed(sharers) >= RECORDS, sharers)
    copied = lab.check(TOPIC)
    assert copied.faults == set()
    assert copied.list_record_types(GROUP) >= {10, 11, 12, 13, 14, 15}
    assert {replica.topic for replica in copied.read_tables().replicas} >= {STATE_TOPIC, TOPIC}
    assert copied.read_offsets(BESIDE) == lab.ask.fetch_offsets(BESIDE)
    for sharer in sharers:
        sharer.stop()
    command = ["--bootstrap-server", lab.cluster.bootstrap, "--delete", "--group", GROUP]
    run_tool(lab.cluster.jars, "org.apache.kafka.tools.consumer.group.ShareGroupCommand", command)
    lab.check(TOPIC)
    lab.check_stopped()


def _fill_input(lab: Lab) -> None:
    lab.create_topic(INPUT, 1)
    producer = Producer({"bootstrap.servers": lab.cluster.bootstrap})
    for number in range(2 * RECORDS):
        producer.produce(INPUT, f"value {number}")
    assert producer.flush(30) == 0


def _write(lab: Lab, start: int) -> None:
    """Writes records in transactions, a third of them aborted, with offsets of another group."""
    producer = start_producer(lab, "writer")
    group = Consumer({"bootstrap.servers": lab.cluster.bootstrap, "group.id": BESIDE})
    for number in range(start, start + RECORDS):
        producer.begin_transaction()
        producer.produce(TOPIC, f"value {number}", partition=number % 2)
        committed_count = sum(earlier % 3 != 0 for earlier in range(number))
        producer.send_offsets_to_transaction(
            [TopicPartition(INPUT, 0, committed_count + 1)], group.consumer_group_metadata(), 30
        )
        (producer.abort_transaction if number % 3 == 0 else producer.commit_transaction)(30)
    group.close()


def _count_consumed(sharers: list[Program]) -> int:
    """Counts the records that the members report as consumed."""
    count = 0
    for sharer in sharers:
        for line in (sharer.folder / "output.txt").read_text().splitlines():
            if line.startswith("{"):
                event = json.loads(line)
                count += event["count"] if event["name"] == "records_consumed" else 0
    return count
