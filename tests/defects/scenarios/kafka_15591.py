"""A leader learns of its new partition between two batches. It accepts the second, and then never the first.

The fix covers only transaction version 2, so the idempotent producer loses its record on both releases.
"""

import time

from confluent_kafka.admin import AdminClient, NewTopic

from tests.defects.scenario import Expected, Scenario
from tests.defects.transfers import CREDITS, DEBITS, OK, Bank
from tests.lab.lab import wait_until
from tests.lab.proxy import Api

SLOW_METADATA = {
    "controller.quorum.request.timeout.ms": 60_000,
    "controller.quorum.fetch.timeout.ms": 60_000,
}


def write_to_new_topic(bank, producer):
    """The topic has the name of the producer."""
    topic = producer.name
    metadata_fetch = bank.proxy.hold(Api.FETCH, "raft-client-2")
    metadata_fetch.wait()
    admin = AdminClient({"bootstrap.servers": bank.lab.cluster.bootstrap})
    admin.create_topics([NewTopic(topic, 1, replica_assignment=[[2]])])[topic].result()
    first_request = bank.proxy.hold(Api.PRODUCE)
    second_request = bank.proxy.hold(Api.PRODUCE)
    first = producer.send(topic)
    first_request.wait()
    second = producer.send(topic)
    time.sleep(1)  # The client sends the second batch.
    first_request.release()
    time.sleep(2)  # The leader refuses the first one.
    metadata_fetch.release()
    wait_until((bank.lab.cluster.brokers[1].disks["."] / f"{topic}-0").exists)
    time.sleep(1)
    second_request.release()
    producer.wait_for(first)
    producer.wait_for(second)


def steps(run):
    bank = Bank(run, nodes=2, settings=SLOW_METADATA)
    timeouts = {"request_timeout_ms": 15_000, "delivery_timeout_ms": 20_000}
    transactional = bank.start_producer("transactional", **timeouts)
    transactional.transfer()
    transactional.begin()
    write_to_new_topic(bank, transactional)
    if transactional.end("commit") != OK:
        transactional.call("abort")
    idempotent = bank.create_producer("idempotent", **timeouts)
    idempotent.write(DEBITS, CREDITS)
    write_to_new_topic(bank, idempotent)
    return bank.finish()


def list_refused_topics(truth):
    return [record["topic"] for record in truth["records"] if "error" in record]


def fails_transaction(truth):
    return "transactional" in list_refused_topics(truth)


def expect(truth):
    return [
        Expected("sequence_gap/lost", {"topic": topic, "first_offset": 0})
        for topic in list_refused_topics(truth)
    ]


SCENARIO = Scenario(
    "4.0.0",
    "4.1.0",
    steps,
    fails_transaction,
    expect,
    notes=["sequence_gap/lost"],
    expect_fixed=expect,
)
