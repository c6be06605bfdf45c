"""Twenty fetches of busy, healthy brokers show no wrong offset, no wrong abort and no lost record.

All leaders move again and again, and the cleaner compacts `__consumer_offsets` and a topic with aborted records.
"""

import random
import shutil
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from confluent_kafka import Consumer, TopicPartition

from pipeline.bronze.cluster import messages
from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.connection import load_connection
from pipeline.bronze.cluster.fetch.cluster import fetch_cluster
from pipeline.detect.served_offsets.comparison import count_uncompared_offsets
from pipeline.detect.served_offsets.coordinators import count_unasked_logs, find_coordinators
from pipeline.settings.config import Config
from pipeline.wire.log_dir import partition_for
from schemas.codes import OFFSETS_TOPIC
from tests.broker.conftest import run_lab
from tests.broker.test_nights import change_leaders
from tests.lab import workload
from tests.lab.clients import start_producer
from tests.lab.lab import wait_until
from tests.replicas.series import Series
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.spark, pytest.mark.full]
SETTINGS = {"log.cleaner.backoff.ms": 500, "auto.leader.rebalance.enable": "false"}
SERIES = 10
"""Each has a first fetch, and one that continues it."""
INPUTS = [messages.TopicPartition(workload.TOPICS[0], at) for at in range(workload.PARTITIONS)]
CODES = ("served_offset", "visibility", "replica_divergence")


@pytest.fixture(params=["3.9.0", "4.3.1"])
def lab(request, tmp_path):
    yield from run_lab(request.param, tmp_path / "lab", SETTINGS, nodes=2, controllers=1)


def keep_committing(lab, group, longest_pause_s, ends):
    """Commits, aborts and commits outside transactions. Waiting for the stable offset avoids KAFKA-17507."""
    rng = random.Random(group)
    producer = start_producer(lab, group)
    settings = {"bootstrap.servers": lab.cluster.bootstrap, "group.id": group, "log_level": 0}
    offset = 0
    with closing(Consumer(settings)) as consumer:
        while not ends.wait(rng.random() * longest_pause_s):
            offset += 1
            commits = [
                TopicPartition(workload.TOPICS[0], rng.randrange(workload.PARTITIONS), offset)
            ]
            if rng.random() < 0.2:
                consumer.commit(offsets=commits)
                continue
            producer.begin_transaction()
            for topic in workload.TOPICS:
                producer.produce(topic, b"value", key=str(rng.randrange(20)))
            producer.send_offsets_to_transaction(commits, consumer.consumer_group_metadata(), 60)
            assert producer.flush(60) == 0
            end = producer.commit_transaction if rng.random() < 0.7 else producer.abort_transaction
            end(60)
            wait_until_stable(lab, group)


def wait_until_stable(lab, group):
    def is_stable():
        logs = client.read_metadata([OFFSETS_TOPIC]).partitions
        leader = logs[OFFSETS_TOPIC, partition_for(group, len(logs))].leader
        answer = client.fetch_group_offsets(leader, {group: INPUTS})[group]
        return isinstance(answer, dict) and all(isinstance(row, int) for row in answer.values())

    with Client(load_connection(lab.cluster.bootstrap)) as client:
        wait_until(is_stable)


def keep_moving(lab, ends):
    while not ends.wait(6):
        change_leaders(lab)


def audit_series(copies):
    series = Series(CODES)
    alarms = []
    counts = Counter()
    for copy in copies:
        alarms += [row for row in series.audit(copy).findings if row.severity != "info"]
        coordinators = find_coordinators(series.facts).values()
        groups = [topics for row in coordinators for topics in row.answers.groups.values()]
        counts["answered offsets"] += sum(len(rows) for own in groups for rows in own.values())
        counts["uncompared offsets"] += count_uncompared_offsets(series.facts)
        counts["unasked coordinators"] += count_unasked_logs(series.facts)
        counts["compacted logs"] += sum(row.copied.complete_from > 0 for row in coordinators)
    return alarms, counts


def test_fetches_of_busy_brokers_raise_no_alarm(lab, tmp_path):
    lab.create_topic(workload.TOPICS[0], workload.PARTITIONS)
    lab.create_topic(workload.TOPICS[1], workload.PARTITIONS, **workload.COMPACTED)
    with closing(
        Consumer({"bootstrap.servers": lab.cluster.bootstrap, "group.id": "idle"})
    ) as idle:
        idle.commit(offsets=[TopicPartition(workload.TOPICS[0], 0, 0)], asynchronous=False)
    lab.write_traffic()
    lab.ask.configure_topic(OFFSETS_TOPIC, **workload.COMPACTED)
    config = Config.model_validate({"cluster": {"bootstrap_server": lab.cluster.bootstrap}})
    copies = [[tmp_path / f"copy-{number}{night}" for night in "ab"] for number in range(SERIES)]
    ends = threading.Event()
    with ThreadPoolExecutor(8) as pool:
        clients = [
            pool.submit(keep_committing, lab, f"group-{pause_s}", pause_s, ends)
            for pause_s in (0, 0.3, 1, 2, 5)
        ]
        clients.append(pool.submit(keep_moving, lab, ends))
        try:
            ends.wait(5)
            for first, _ in copies:
                fetch_cluster(config, str(first))
            for first, second in reversed(copies):
                fetch_cluster(config, str(shutil.copytree(first, second)))
        finally:
            ends.set()
    for client in clients:
        client.result()
    lab.kill()

    results = map_together(audit_series, copies)
    assert [row.title for alarms, _ in results for row in alarms] == []
    counts = sum((counts for _, counts in results), Counter())
    print(dict(counts))
    assert counts["answered offsets"] > counts["uncompared offsets"] > 0
    assert counts["compacted logs"] > 0
