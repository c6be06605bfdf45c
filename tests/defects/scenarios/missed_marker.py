"""A follower is down for longer than `delete.retention.ms`, and never gets the markers that were removed meanwhile.

The producers are librdkafka's, which use the old transaction protocol. So an abort and the next commit share an epoch.
"""

import time
from contextlib import closing, suppress

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from kafka import KafkaAdminClient
from kafka.errors import ElectionNotNeededError

from pipeline.settings.config import Config
from schemas.codes import OFFSETS_TOPIC
from schemas.gold import Effect
from tests.defects.scenario import Expected, Scenario
from tests.lab.clients import consume_offsets, start_producer
from tests.lab.lab import wait_until
from tests.planting.copied import Log, read_checkpoint

TOPICS = ("served", "blocked", "deleted", "healthy")
CLEANED = ("served", "blocked", "deleted", OFFSETS_TOPIC)
GROUP = "billing"
PREFERRED = 0
SETTINGS = {
    "log.cleanup.policy": "compact",
    "log.roll.ms": 500,
    "log.cleaner.backoff.ms": 300,
    "log.cleaner.min.cleanable.ratio": 0.001,
    "log.cleaner.delete.retention.ms": 1000,
    "log.segment.delete.delay.ms": 100,
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "broker.session.timeout.ms": 30_000,
}


def send(producer, topic, key, value="v"):
    """Returns the offset that the broker acknowledged."""
    reports = []
    producer.produce(topic, value, key, on_delivery=lambda *report: reports.append(report))
    producer.flush(60)
    ((error, message),) = reports
    assert error is None, error
    return message.offset()


def list_partitions(client):
    topics = client.list_topics(timeout=30).topics
    return {name: topic.partitions[0] for name, topic in topics.items()}


def let_lead(lab, client, replicas):
    """Only the order of the replicas changes, so none is copied anew."""
    wait_until(lambda: all(len(row.isrs) == 3 for row in list_partitions(client).values()))
    lab.disconnect()
    names = list_partitions(client)
    lab.ask.reassign({(name, 0): replicas for name in names})
    with (
        closing(KafkaAdminClient(bootstrap_servers=lab.cluster.bootstrap)) as admin,
        suppress(ElectionNotNeededError),
    ):
        admin.elect_leaders(PREFERRED, {name: [0] for name in names})
    wait_until(lambda: all(row.leader == replicas[0] for row in list_partitions(client).values()))
    time.sleep(3)  # The other brokers learn of the election a little later.


def open_group(lab, group):
    return closing(
        Consumer({"bootstrap.servers": lab.cluster.bootstrap, "group.id": group, "log_level": 0})
    )


def fetch_position(lab):
    """Returns None while the group moves to its new coordinator."""
    with open_group(lab, GROUP) as consumer:
        try:
            return consumer.committed([TopicPartition("served", 0)], 60)[0]
        except KafkaException as error:
            if error.args[0].code() != KafkaError.NOT_COORDINATOR:
                raise
            return None


def observe(lab):
    wait_until(lambda: fetch_position(lab) is not None)
    position = fetch_position(lab)
    return {topic: consume_offsets(lab, topic, 0) for topic in TOPICS} | {GROUP: position.offset}


def count_markers(broker):
    (disk,) = broker.disks.values()
    return sum(row.is_marker for name in CLEANED for row in Log(disk / f"{name}-0", name, 0))


def is_cleaned(broker, topic):
    (disk,) = broker.disks.values()
    active = max(int(file.stem) for file in disk.glob(f"{topic}-0/*.log"))
    return read_checkpoint(disk / "cleaner-offset-checkpoint").get((topic, 0)) == active


def start_new_epoch(lab):
    """A marker with a new epoch lets the partition forget the producer's last batch."""
    producer = start_producer(lab, "committer")
    producer.begin_transaction()
    send(producer, "blocked", "b")
    start_producer(lab, "committer")


def run_steps(run):
    lab = run.start_lab(run.release, SETTINGS, nodes=3)
    *others, follower = lab.cluster.brokers
    for topic in TOPICS:
        retention_ms = 1000 if topic in CLEANED else 86_400_000
        lab.create_topic(topic, 1, delete_retention_ms=str(retention_ms))
    plain = Producer({"bootstrap.servers": lab.cluster.bootstrap, "log_level": 0})
    aborter = start_producer(lab, "aborter", **{"transaction.timeout.ms": 600_000})
    committer = start_producer(lab, "committer", **{"transaction.timeout.ms": 600_000})
    lab.ask.configure_topic(
        "__transaction_state", min_compaction_lag_ms="86400000", segment_ms="86400000"
    )
    filler = run.enter_context(open_group(lab, "filler"))
    group = run.enter_context(open_group(lab, GROUP)).consumer_group_metadata()

    def roll_segments():
        time.sleep(1)
        for topic in TOPICS:
            send(plain, topic, "filler")
        filler.commit(offsets=[TopicPartition("healthy", 0, 0)], asynchronous=False)

    def have_removed_markers():
        roll_segments()
        try:
            # The two markers of the last commit stay, because its records do.
            return all(count_markers(broker) == 2 for broker in others)
        except FileNotFoundError:  # The cleaner has just replaced a segment.
            return False

    filler.commit(offsets=[TopicPartition("healthy", 0, 0)], asynchronous=False)
    let_lead(lab, plain, [1, 2, 3])
    aborter.begin_transaction()
    aborted = [send(aborter, "served", key) for key in "ab"]
    send(aborter, "healthy", "a")
    aborter.send_offsets_to_transaction([TopicPartition("served", 0, 1)], group, 60)
    committer.begin_transaction()
    committed = send(committer, "blocked", "a")
    deleted = send(plain, "deleted", "a")

    follower.stop()
    # Only the brokers' clocks link the offset commit to the abort, so the two must be clearly apart.
    time.sleep(2 * Config().clock_skew_ms / 1000)
    aborter.abort_transaction(60)
    committer.commit_transaction(60)
    send(plain, "blocked", "a")
    send(plain, "deleted", "a", None)
    # The cleaner keeps the last batch of a producer, and with it the marker, until the producer goes on.
    aborter.begin_transaction()
    send(aborter, "served", "c")
    send(aborter, "healthy", "c")
    aborter.send_offsets_to_transaction([TopicPartition("healthy", 0, 1)], group, 60)
    aborter.commit_transaction(60)
    start_new_epoch(lab)
    wait_until(have_removed_markers, timeout_s=180)

    lab.start()
    let_lead(lab, plain, [1, 2, 3])
    roll_segments()
    for topic in ("served", "deleted"):
        wait_until(
            lambda topic=topic: all(is_cleaned(broker, topic) for broker in lab.cluster.brokers)
        )
    from_leader = observe(lab)
    let_lead(lab, plain, [3, 1, 2])
    from_follower = observe(lab)
    run.copy_stopped(lab)
    return {
        "aborted": aborted,
        "committed": committed,
        "deleted": deleted,
        "broker 1": from_leader,
        "broker 3": from_follower,
    }


def list_extra(truth, topic):
    return sorted(set(truth["broker 3"][topic]) - set(truth["broker 1"][topic]))


def shows_defect(truth):
    return (
        list_extra(truth, "served") == truth["aborted"]
        and list_extra(truth, "deleted") == [truth["deleted"]]
        and bool(truth["broker 1"]["blocked"])
        and not truth["broker 3"]["blocked"]
        and truth["broker 3"][GROUP] != truth["broker 1"][GROUP]
    )


def expect(truth):
    missed = "replica_divergence/missed_marker"
    aborted = {"certainty": "proven", "record_outcome": "not_committed"}
    return [
        Expected(
            missed,
            {"topic": "served", **aborted},
            [("served", 0, offset) for offset in list_extra(truth, "served")],
            Effect.ABORTED,
        ),
        Expected(missed, {"topic": OFFSETS_TOPIC, **aborted}),
        Expected(
            missed,
            {"topic": "blocked", "certainty": "proven"},
            [("blocked", 0, truth["committed"])],
            Effect.BLOCKED,
        ),
        Expected(
            "replica_divergence/records_on_one_replica",
            {"topic": "deleted"},
            [("deleted", 0, truth["deleted"])],
        ),
    ]


SCENARIO = Scenario("4.1.0", None, run_steps, shows_defect, expect)
