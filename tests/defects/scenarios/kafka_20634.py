"""A former group coordinator takes its successor's high watermark for its own, and confirms a truncated commit."""

import time
from concurrent.futures import ThreadPoolExecutor, wait

from confluent_kafka import TopicPartition

from schemas.codes import OFFSETS_TOPIC
from schemas.gold import Effect
from tests.defects.billing import GROUP, INVOICES, ORDERS, Billing, list_repeated_invoices
from tests.defects.consuming import send, start_plain_producer
from tests.defects.leaders import (
    PATIENT_REPLICAS,
    assign_replicas,
    elect_first_replica,
    hold_follower,
    measure_log,
    move_leader,
)
from tests.defects.plain_billing import commit, receive_orders, start_instance
from tests.defects.scenario import Expected, Scenario
from tests.lab.lab import wait_until

SETTINGS = PATIENT_REPLICAS | {
    "offsets.topic.num.partitions": 1,
    "offsets.commit.timeout.ms": 60_000,
}


def write_invoices(lab, billing, consumer, count):
    """Returns the offset to commit."""
    send(start_plain_producer(lab), INVOICES, receive_orders(billing, consumer, count))
    return len(billing.order_keys)


def run_steps(run):
    resignation = run.add_delay(
        "org.apache.kafka.coordinator.group.GroupCoordinatorService", "onResignation"
    )
    proxy = run.start_proxy()
    lab = run.start_lab(
        run.release, SETTINGS, nodes=2, controllers=1, proxy=proxy, delays=[resignation]
    )
    billing = Billing(run, lab)
    with start_instance(lab, GROUP) as first, ThreadPoolExecutor() as pool:
        commit(first, write_invoices(lab, billing, first, 4))
        move_leader(lab, OFFSETS_TOPIC, [2, 1])
        commit(first, write_invoices(lab, billing, first, 6))
        confirmed_offset = write_invoices(lab, billing, first, 5)
        assign_replicas(lab, OFFSETS_TOPIC, [1, 2])
        fetch = hold_follower(proxy, 1)
        fetch.wait()
        size_before = measure_log(lab, OFFSETS_TOPIC, 2)
        pending = pool.submit(commit, first, confirmed_offset)
        wait_until(lambda: measure_log(lab, OFFSETS_TOPIC, 2) > size_before)
        with resignation.holding():
            elect_first_replica(lab, OFFSETS_TOPIC)
            with start_instance(lab, "shipping") as other:
                commit(other, 1)  # This record takes the place of the truncated one.
            wait([pending], timeout=5)
        fetch.disconnect()
        pending.result()
    with start_instance(lab, GROUP) as second:
        (served,) = second.committed([TopicPartition(ORDERS, 0)], 60)
        commit(second, write_invoices(lab, billing, second, 3))
    truth = {"confirmed": confirmed_offset, "served": served.offset, **billing.read_truth()}
    time.sleep(10)  # The records become due: see max_delay in audit.yaml.
    run.copy_running(lab)
    return truth


def expect(truth):
    repeated = list_repeated_invoices(truth)
    columns = {"group_id": GROUP, "record_count": len(repeated)}
    return [Expected("delivery/repeated", columns, repeated, Effect.REPEATED)]


SCENARIO = Scenario(
    affected="4.2.1",
    fixed="4.3.1",
    steps=run_steps,
    shows_defect=lambda truth: truth["served"] < truth["confirmed"],
    expect=expect,
    list_mentions=lambda truth: ["KAFKA-20634"],
)
