"""Audits a real MirrorMaker 2 between two brokers, and moves groups with the printed commands."""

import time
from contextlib import closing

import pytest
from confluent_kafka import Consumer, KafkaError, TopicPartition
from confluent_kafka.admin import AdminClient

import kafka_transaction_audit as kta
from tests.broker.conftest import VERSIONS
from tests.lab.lab import wait_until
from tests.lab.mirror.migration import (
    APPLICATION,
    CHANGELOG,
    LINES,
    REPARTITION,
    produce,
    read_counts,
    run_migration,
)
from tests.lab.mirror.scenario import GROUP, PATIENCE_S, PROCESSED, TARGETS, run_scenario
from tests.lab.mirror.truth import check_run, read_seen, split_values
from tests.lab.secured import run_secured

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


@pytest.fixture(scope="module")
def migration(tmp_path_factory):
    with run_migration(VERSIONS[0], tmp_path_factory.mktemp("migration")) as lab:
        yield lab


def move_group(source, target, group_id, topics, **options):
    """Follows the guide."""
    run = kta.mirror(
        bootstrap_servers=source.cluster.bootstrap,
        target_bootstrap_servers=target.cluster.bootstrap,
        settings={
            "selection.topics": topics,
            "selection.group": group_id,
            "selection.since_ms": time.time_ns() // 1_000_000,
        },
        **options,
    )
    print(run)
    run.assert_passed()
    (group,) = run.summary["groups"]
    assert (group["placements"], group["counts"]["resume_max_repeated_count"]) == (["exact"], 0)
    assert not group["unmirrored_topics"] + group["differing_changelogs"]
    target.ask.run_line(group["command"])
    described = target.ask.run_line(group["command"].partition("--reset-offsets")[0] + "--describe")
    rows = [line.split()[1:4] for line in described.splitlines()]
    for row in run.offsets.itertuples():
        assert [row.target_topic, str(row.partition), str(row.resume_offset)] in rows
    return run


def test_a_streams_application_keeps_its_counts(migration, spark, tmp_path):
    east, west = migration.east, migration.west
    produce(east, LINES, ["red green green"] * 200)
    migration.await_records(west, LINES, 200)
    migration.on_east.start()
    for topic in (REPARTITION, CHANGELOG):
        migration.await_records(west, topic, 600)
    migration.on_east.stop()
    assert read_counts(east) == {"red": 200, "green": 400}
    # Streams purges up to its committed offset, but only with a later commit.
    committed = east.ask.fetch_offsets(APPLICATION)[REPARTITION, 0]
    admin = AdminClient({"bootstrap.servers": east.cluster.bootstrap})
    for done in admin.delete_records([TopicPartition(REPARTITION, 0, committed)]).values():
        done.result()
    produce(east, LINES, ["red"] * 20)
    migration.await_records(west, LINES, 220)
    produce(west, LINES, ["green"] * 30 + ["last"])

    run = move_group(
        east, west, APPLICATION, f"{LINES},{APPLICATION}-*", output=tmp_path, spark=spark
    )
    assert run.partitions.set_index("topic").source_count[REPARTITION] == 0
    migration.on_west.start()
    wait_until(lambda: "last" in read_counts(west), [migration.on_west], PATIENCE_S)
    migration.on_west.stop()
    assert read_counts(west) == {"red": 220, "green": 430, "last": 1}


def process(lab, counts, reset):
    """The group `planner` commits so many records of each topic. Returns their values."""
    settings = {
        "bootstrap.servers": lab.cluster.bootstrap,
        "group.id": "planner",
        "auto.offset.reset": reset,
        "enable.partition.eof": True,
        "enable.auto.commit": False,
    }
    values = []
    with closing(Consumer(settings)) as consumer:
        for topic, received in consume_to_end(consumer, list(counts)).items():
            values += received[: counts[topic]]
            offset = lab.ask.fetch_ends(topic, 0).read_uncommitted - len(received[counts[topic] :])
            consumer.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)
    return values


def test_a_group_fails_over_and_back(migration, spark, tmp_path):
    east, west = migration.east, migration.west
    values = [f"booking-{number}" for number in range(1000)]
    produce(east, "bookings", values[:600])
    produce(west, "bookings", values[600:])
    migration.await_records(west, "east.bookings", 600)
    migration.await_records(east, "west.bookings", 400)

    processed = process(east, {"bookings": 300, "west.bookings": 70}, "earliest")
    move_group(east, west, "planner", "*bookings", output=tmp_path / "over", spark=spark)
    processed += process(west, {"east.bookings": 150, "bookings": 200}, "latest")
    move_group(west, east, "planner", "*bookings", output=tmp_path / "back", spark=spark)
    processed += process(east, {"bookings": 1000, "west.bookings": 1000}, "latest")
    assert sorted(processed) == sorted(values)


def test_a_user_who_may_not_read_the_offsets_topic_gets_a_file(spark, tmp_path):
    with (
        run_secured(VERSIONS[0], tmp_path / "east", {}) as east,
        run_secured(VERSIONS[0], tmp_path / "west", {}) as west,
    ):
        for lab, values, processed in ((east, "abcd", 3), (west, "aabcd", 1)):
            lab.ask.create("bookings", 1)
            produce(lab, "bookings", values)
            process(lab, {"bookings": processed}, "earliest")

        def compare(*rules):
            source, target = (
                lab.create_user("allow Read topic bookings", *rules) for lab in (east, west)
            )
            return kta.mirror(
                bootstrap_servers=source[1],
                command_config=source[3],
                target_bootstrap_servers=target[1],
                target_command_config=target[3],
                output=tmp_path / "output",
                spark=spark,
            )

        run = compare()
        assert (run.exit_code, run.summary["seen_group_count"]) == (3, 0)
        for rules in ((), ("allow Describe topic __consumer_offsets",)):
            run = compare("allow Describe group planner", *rules)
            run.assert_passed()
            assert run.summary["seen_group_count"] == 1
            assert run.offsets[["target_offset", "resume_offset"]].values.tolist() == [[1, 4]]
