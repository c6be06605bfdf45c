"""Nightly audits of a running broker, whose cleaner removes output that an earlier night has fetched."""

import time
from contextlib import closing

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

import kafka_transaction_audit as kta
from tests.broker.conftest import VERSIONS, run_lab
from tests.lab.lab import wait_until

pytestmark = [pytest.mark.broker, pytest.mark.full, pytest.mark.timeout(600)]

ORDERS_PER_DAY = 20
CUSTOMERS = 7
LOST = {"correct": set(), "faulty": {20, 33, 59}}
SEGMENT_MS = 5_000


@pytest.fixture
def lab(tmp_path):
    settings = {"log.cleaner.backoff.ms": 500}
    with closing(run_lab(VERSIONS[0], tmp_path / "lab", settings)) as labs:
        yield next(labs)


def send(producer, topic, orders):
    for order in orders:
        producer.produce(topic, b"%d" % order, b"%d" % (order % CUSTOMERS))
    producer.flush()


def relay(address, group, orders):
    """The number of an order is also its offset."""
    producer = Producer({**address, "transactional.id": group})
    with closing(Consumer({**address, "group.id": group})) as consumer:
        producer.init_transactions()
        producer.begin_transaction()
        offsets = [TopicPartition("orders", 0, orders.stop)]
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
        send(producer, group, [order for order in orders if order not in LOST[group]])
        producer.commit_transaction()


def wait_for_cleaner(lab, offset):
    (broker,) = lab.cluster.brokers
    wait_until(
        lambda: all(broker.read_cleaned_offsets().get((topic, 0), 0) >= offset for topic in LOST)
    )


@pytest.mark.parametrize("scope", ["topics", "cluster"])
def test_the_losses_behind_the_cleaned_part_are_named(spark, lab, tmp_path, scope):
    address = {"bootstrap.servers": lab.cluster.bootstrap}
    lab.ask.create("orders", 1)
    for group in LOST:
        lab.ask.create(
            group,
            1,
            cleanup_policy="compact",
            segment_ms=str(SEGMENT_MS),
            min_cleanable_dirty_ratio="0.01",
        )
    applications = [
        {"group": group, "outputs": group, "outputs_per_input": 1, "by": "value", "max_delay": "1s"}
        for group in LOST
    ]
    for day in range(3):
        orders = range(day * ORDERS_PER_DAY, (day + 1) * ORDERS_PER_DAY)
        send(Producer(address), "orders", orders)
        for group in LOST:
            relay(address, group, orders)
        wait_for_cleaner(lab, orders.start)
        time.sleep(SEGMENT_MS / 1000)  # The next day then begins a new segment.
        run = kta.audit(
            bootstrap_servers=lab.cluster.bootstrap,
            output=tmp_path / "output",
            settings={"applications": applications},
            scope=scope,
            incremental=True,
            spark=spark,
        )
        print(run)
        rows = run.table("silver.delivery").set_index("group_id")
        ranges = run.table("silver.delivery_range")
        lost = LOST["faulty"].intersection(range(orders.stop))
        assert not run.summary["doubts"]
        assert set(ranges["first_offset"]) == lost
        assert dict(rows["lost_count"]) == {"correct": 0, "faulty": len(lost)}
        assert dict(rows["arrived_count"]) == {
            "correct": orders.stop,
            "faulty": orders.stop - len(lost),
        }
