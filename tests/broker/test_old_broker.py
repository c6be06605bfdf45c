"""The advice for brokers before 3.0, on Kafka 2.8.1 with ZooKeeper."""

from collections.abc import Iterator

import pytest

from tests.broker.conftest import run_lab
from tests.lab import artifacts
from tests.lab.broker import HOST, find_free_port, start_zookeeper
from tests.lab.clients import consume_offsets
from tests.lab.lab import COORDINATORS, Lab
from tests.lab.questions import find_commands
from tests.lab.raw import RawProducer

pytestmark = [pytest.mark.broker, pytest.mark.slow]

VERSION, TOOLS_VERSION = "2.8.1", "3.9.0"


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    folder, port = tmp_path_factory.mktemp("old"), find_free_port()
    settings = {
        "zookeeper.connect": f"{HOST}:{port}",
        "transaction.state.log.min.isr": 1,
        "replica.high.watermark.checkpoint.interval.ms": 200,
    }
    zookeeper = start_zookeeper(VERSION, folder, port)
    try:
        yield from run_lab(VERSION, folder / "lab", settings, nodes=2)
    finally:
        zookeeper.kill()


def test_the_abort_names_the_coordinator_epoch_that_the_broker_accepts(lab: Lab) -> None:
    # A broker without any partition would go on listing the coordinators in its checkpoint.
    topic = lab.create_placed_topic("late", [1, 2])
    lab.write_traffic()
    for node in (2, 1):  # Each move of a coordinator raises its epoch.
        lab.ask.reassign(
            {("__transaction_state", number): [node] for number in range(COORDINATORS)}
        )
        lab.wait_for_reassignments()
    lab.disconnect()
    producer = RawProducer(lab.raw, topic)
    producer.add_and_produce(topic, 0)
    producer.end(commits=True)
    lab.settle()
    offset = producer.produce(topic, 0)
    lab.settle()

    advice = lab.copy_and_audit(is_live=True).find("hanging_transaction", severity="critical")[
        "advice"
    ]
    assert "Kafka 3.9" in advice
    *_, abort = find_commands(advice)
    command, coordinator_epoch = abort.split(" --coordinator-epoch ")
    assert int(coordinator_epoch) > 0
    tools = artifacts.fetch_broker(TOOLS_VERSION)
    with pytest.raises(AssertionError, match="fenced"):
        lab.ask.run_line(f"{command} --coordinator-epoch 0", tools)
    assert lab.ask.fetch_ends(topic, 0).read_committed == offset
    lab.ask.run_line(abort, tools)
    offsets = consume_offsets(lab, topic, 0)
    assert offset not in offsets
    assert offsets[-1] > offset
