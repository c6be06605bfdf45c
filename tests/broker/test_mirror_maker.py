"""Audits a real MirrorMaker 2 between two brokers, and fails a group over with the printed command."""

from contextlib import closing

import pytest
from confluent_kafka import Consumer, KafkaError

import kafka_transaction_audit as kta
from tests.broker.conftest import VERSIONS
from tests.lab.lab import wait_until
from tests.lab.mirror.scenario import GROUP, PROCESSED, TARGETS, run_scenario
from tests.lab.mirror.truth import check_run, read_seen, split_values

pytestmark = [pytest.mark.broker, pytest.mark.full]


@pytest.fixture
def played(tmp_path):
    with run_scenario(VERSIONS[0], tmp_path) as lab:
        yield lab


def consume_to_end(consumer, topics):
    values = {topic: [] for topic in topics}
    ended = set()

    def has_ended():
        for message in consumer.consume(1000, 0.5):
            if message.error():
                assert message.error().code() == KafkaError._PARTITION_EOF
                ended.add(message.topic())
            else:
                values[message.topic()].append(message.value().decode())
        return ended == values.keys()

    consumer.subscribe(topics)
    wait_until(has_ended)
    return values


def test_a_failover(played, spark, tmp_path, capsys):
    def compare(settings=None):
        return kta.mirror(
            bootstrap_servers=played.east.cluster.bootstrap,
            target_bootstrap_servers=played.west.cluster.bootstrap,
            output=tmp_path / "output",
            settings=settings,
            spark=spark,
        )

    source = read_seen(played.recording, "source")
    run = compare({"mirror.max_delay": "1d"})
    faults = check_run(run, source, read_seen(played.recording, "target"))
    assert {fault[:2] for fault in faults} == {
        ("aborted", "east.fares"),
        ("repeated", "east.fares"),
        ("repeated", "committed.rides"),
    }
    assert not run.summary["could_not_judge"]

    (command,) = (line for line in repr(run).splitlines() if "--reset-offsets" in line)
    played.west.ask.run_line(command)
    settings = {
        "bootstrap.servers": played.west.cluster.bootstrap,
        "group.id": GROUP,
        "isolation.level": "read_committed",
        "enable.partition.eof": True,
        "enable.auto.commit": False,
    }
    with closing(Consumer(settings)) as consumer:
        received = consume_to_end(consumer, [TARGETS[topic] for topic in PROCESSED])
        with_member = compare({"cluster.payloads": True, "mirror.max_delay": "1s"})
    for topic, offset in source["offsets"].items():
        assert received[TARGETS[topic]] == split_values(source, topic, offset)[1]
    with capsys.disabled():
        print("\nMirrorMaker's offsets and their repeats, beside those of the resume file:")
        columns = ["target_offset", "repeated_count", "resume_offset", "resume_repeated_count"]
        print(run.offsets.set_index("topic")[columns].to_string())
    assert not with_member.resume_files
    assert list(with_member.findings.query("`class` == 'stopped'").topic) == ["fares"]

    played.east.kill()
    without_source = compare({"cluster.payloads": True})
    assert without_source.summary["could_not_judge"]
    assert GROUP in without_source.resume_files
    assert without_source.offsets.resume_offset.equals(run.offsets.resume_offset)
