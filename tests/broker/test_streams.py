"""Kafka Streams under exactly_once_v2, instances that come and go, both group protocols: there is no false alarm."""

import time
from collections import defaultdict
from collections.abc import Iterator

import pytest
from confluent_kafka import Producer

from pipeline.model.group_tool import GroupTool
from pipeline.replay.application import Framework, IdentifiedApplication
from tests.broker.conftest import VERSIONS, run_lab
from tests.lab import artifacts
from tests.lab.clients import consume_records
from tests.lab.lab import Lab
from tests.lab.program import Program, write_properties

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(600)]

CLIENTS = "4.3.1"
APPLICATION = "word-count"
INPUT, OUTPUT = "streams-plaintext-input", "streams-wordcount-output"
STORE = f"{APPLICATION}-KSTREAM-AGGREGATE-STATE-STORE-0000000003"
PARTITIONS = 3
MAIN = "org.apache.kafka.streams.examples.wordcount.WordCountDemo"
SESSIONS = {
    "group.min.session.timeout.ms": 3_000,
    "group.streams.min.session.timeout.ms": 6_000,
    "group.streams.session.timeout.ms": 6_000,
}


@pytest.fixture(
    params=[
        (VERSIONS[0], "classic"),
        (VERSIONS[0], "streams"),
        *((version, "classic") for version in VERSIONS[1:]),
    ],
    ids=lambda case: f"kafka-{case[0]}-{case[1]}",
)
def case(request: pytest.FixtureRequest) -> tuple[str, str]:
    return request.param


@pytest.fixture
def lab(case: tuple[str, str], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    for live_lab in run_lab(case[0], tmp_path_factory.mktemp("streams") / "lab", SESSIONS):
        live_lab.expected = {live_lab.create_topic("beside", 1): set()}
        yield live_lab


@pytest.fixture
def instances(lab: Lab, case: tuple[str, str]) -> Iterator[list[Program]]:
    """Three instances that are not started yet."""
    jars = artifacts.fetch_clients(CLIENTS)
    instances = []
    for number in range(3):
        folder = lab.cluster.folder / f"instance-{number}"
        settings = {
            "application.id": APPLICATION, "bootstrap.servers": lab.cluster.bootstrap,
            "processing.guarantee": "exactly_once_v2", "commit.interval.ms": 100,
            "num.stream.threads": 2, "state.dir": folder / "state", "group.protocol": case[1],
        }  # fmt: skip
        if case[1] == "classic":
            settings["session.timeout.ms"] = 4_000
        instances.append(
            Program(jars, folder, MAIN, write_properties(folder / "streams.properties", settings))
        )
    yield instances
    for instance in instances:
        instance.kill()


def test_instances_come_and_go(lab: Lab, instances: list[Program], case: tuple[str, str]) -> None:
    """Each word is counted once, though one instance is killed, one leaves and one joins in the middle."""
    for topic in (INPUT, OUTPUT):
        lab.ask.create(topic, PARTITIONS)
        lab.watch(topic, PARTITIONS)
    first, second, third = instances
    words = _Words(lab)
    first.start()
    second.start()
    words.send_and_wait(40)
    lab.watch(f"{STORE}-changelog", PARTITIONS)
    lab.watch(f"{STORE}-repartition", PARTITIONS)
    lab.take_live_copy()
    third.start()
    words.send(40)
    lab.take_live_copy()
    first.kill()
    words.send(40)
    lab.take_live_copy()
    words.send_and_wait(40)
    first.start()
    words.send(40)
    second.stop()
    lab.take_live_copy()
    words.send_and_wait(40)
    copied = lab.check("beside")
    assert copied.faults == set()
    assert copied.read_offsets(APPLICATION) == lab.ask.fetch_offsets(APPLICATION)
    assert copied.list_record_types(APPLICATION) & {2, 17} == {2 if case[1] == "classic" else 17}
    assert copied.list_applications() == {IdentifiedApplication(APPLICATION, Framework.STREAMS_V2)}
    for instance in instances:
        instance.stop()
    lab.settle()
    assert lab.copy_and_audit(is_live=True).faults == set()
    lab.check_stopped()


def test_the_printed_commands_accept_the_group(
    lab: Lab, instances: list[Program], case: tuple[str, str]
) -> None:
    for topic in (INPUT, OUTPUT):
        lab.ask.create(topic, PARTITIONS)
    instances[0].start()
    _Words(lab).send_and_wait(6)
    tool = GroupTool(APPLICATION, case[1])
    assert "StreamThread" in lab.ask.run_line(tool.describe_members().command)
    assert "CURRENT-OFFSET" in lab.ask.run_line(tool.describe_offsets().command)
    instances[0].stop()
    time.sleep(8)  # The sessions of its members expire.
    assert (INPUT, 0) in lab.ask.fetch_offsets(APPLICATION)
    lab.ask.run_line(tool.delete_offsets(INPUT).command)
    assert (INPUT, 0) not in lab.ask.fetch_offsets(APPLICATION)
    lab.ask.run_line(GroupTool("deleted", case[1]).restore_offset(INPUT, 0, 1).command)
    assert lab.ask.fetch_offsets("deleted") == {(INPUT, 0): 1}


class _Words:
    """Lines of text for the application, and whether it counted them."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        self._sent = 0
        self._producer = Producer(
            {"bootstrap.servers": lab.cluster.bootstrap, "enable.idempotence": True, "linger.ms": 5}
        )

    def send(self, lines: int) -> None:
        for number in range(lines):
            self._producer.produce(INPUT, f"once word{number % 7}", partition=number % PARTITIONS)
            self._producer.flush(10)
            time.sleep(0.02)
        self._sent += lines

    def send_and_wait(self, lines: int) -> None:
        """Sends more, and waits until both words of all lines are counted and committed."""
        self.send(lines)
        end = time.monotonic() + 90
        while (seen := self._count_words()) != 2 * self._sent:
            assert seen < 2 * self._sent, "a word was counted twice"
            assert time.monotonic() < end, (seen, self._sent)
            time.sleep(1)

    def _count_words(self) -> int:
        counts_of_word = defaultdict(list)
        for partition in range(PARTITIONS):
            for record in consume_records(self._lab, OUTPUT, partition):
                counts_of_word[record.key()].append(int.from_bytes(record.value() or b"", "big"))
        for counts in counts_of_word.values():
            assert counts == list(range(1, len(counts) + 1)), "a count came twice, or was left out"
        return sum(map(len, counts_of_word.values()))
