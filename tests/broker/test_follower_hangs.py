"""A hang that only an in-sync follower holds, on real brokers: it is named, and the advised steps remove it."""

import json
from contextlib import closing

import pytest
from kafka import KafkaAdminClient, KafkaConsumer, TopicPartition

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.connection import load_connection
from pipeline.detect import hanging_transaction
from tests.broker.conftest import FAULTS, VERSIONS, run_lab
from tests.lab.blocked import ask_blocked, select_hangs
from tests.lab.fetching import run_fetch
from tests.lab.lab import wait_until
from tests.lab.raw import RawProducer
from tests.support import harness
from tests.support.texts import has_parts

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.full]
PREFERRED = 0


@pytest.fixture(scope="module", params=VERSIONS)
def lab(request, tmp_path_factory):
    settings = FAULTS | {"auto.leader.rebalance.enable": "false"}
    yield from run_lab(
        request.param, tmp_path_factory.mktemp("followers") / "lab", settings, nodes=3
    )


def _read_partition(lab, topic):
    with Client(load_connection(lab.cluster.bootstrap)) as client:
        return client.read_metadata([topic]).partitions[topic, 0]


def _move(lab, topic, replicas):
    """Reassigns the partition, and makes the first replica its leader."""
    lab.ask.reassign({(topic, 0): replicas})
    lab.wait_for_reassignments()
    wait_until(lambda: set(_read_partition(lab, topic).in_sync_replicas) == set(replicas))
    if _read_partition(lab, topic).leader != replicas[0]:
        with closing(KafkaAdminClient(bootstrap_servers=lab.cluster.bootstrap)) as admin:
            admin.elect_leaders(PREFERRED, {topic: [0]})
    wait_until(lambda: _read_partition(lab, topic).leader == replicas[0])
    lab.disconnect()


def _consume_committed(lab, topic):
    consumer = KafkaConsumer(
        bootstrap_servers=lab.cluster.bootstrap,
        isolation_level="read_committed",
        auto_offset_reset="earliest",
        consumer_timeout_ms=5000,
    )
    with closing(consumer):
        consumer.assign([TopicPartition(topic, 0)])
        return [record.offset for record in consumer]


def _strand(lab, topic, producer):
    """Leaves the producer's open transaction on broker 1 alone, and lets broker 2 lead."""
    producer.produce(topic, 0)
    lab.ask.delete_records(topic, 0)
    _move(lab, topic, [2, 1])


def test_the_hang_is_named_and_a_rebuilt_replica_loses_no_record(lab, tmp_path):
    topic = lab.create_placed_topic("orders", [1])
    options = ("--bootstrap-server", lab.cluster.bootstrap, "--topics", topic)
    late = RawProducer(lab.routed, "late")
    _strand(lab, topic, late)
    healthy = RawProducer(lab.routed, "healthy")
    healthy.add_and_produce(topic, 0, 4)
    lab.commit(healthy)

    answer = ask_blocked(*options)
    (doubt,) = answer["could_not_judge"]
    assert answer["verdict"] == "unknown"
    assert has_parts(doubt, f"orders-0@0 ... broker 1 ... producer {late.producer_id} ... late")
    assert "kafka-reassign-partitions.sh" in doubt
    assert "--start-offset" not in json.dumps(answer)
    assert doubt in run_fetch(tmp_path / "copy", *options, exit_code=3)["missing"]
    audit = harness.read(tmp_path / "copy")
    assert doubt in map(str, hanging_transaction.DETECTOR.coverage.list_doubts(audit))
    with pytest.raises(AssertionError, match="Could not find any open transactions"):
        lab.ask.abort(topic, 0, 0)

    _move(lab, topic, [1, 2])
    assert list(select_hangs(ask_blocked(*options)["findings"])) == [(topic, 0, 0)]
    assert _consume_committed(lab, topic) == []
    _move(lab, topic, [2, 1])

    _move(lab, topic, [2])
    _move(lab, topic, [2, 1])
    assert ask_blocked(*options)["verdict"] == "passed"
    _move(lab, topic, [1, 2])
    assert ask_blocked(*options)["verdict"] == "passed"
    assert _consume_committed(lab, topic) == [3, 4, 5, 6]


def test_a_legal_transaction_that_only_a_follower_holds_is_no_hang(lab):
    topic = lab.create_placed_topic("legal", [1])
    options = ("--bootstrap-server", lab.cluster.bootstrap, "--topics", topic)
    producer = RawProducer(lab.routed, "patient", timeout_ms=900_000)
    producer.add(topic, 0)
    _strand(lab, topic, producer)
    assert ask_blocked(*options)["verdict"] == "passed"
    producer.raw = lab.routed
    lab.commit(producer)
    assert ask_blocked(*options)["verdict"] == "passed"
