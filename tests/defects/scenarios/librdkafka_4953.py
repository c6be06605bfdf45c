"""A follower stands still for longer than `delivery.timeout.ms`, while an idempotent producer keeps sending.

The leader stores each batch, but cannot acknowledge it. When the oldest records time out, librdkafka raises its epoch
and sends the others again. The client is that of the installed `confluent-kafka`.
"""

import time

import confluent_kafka
from confluent_kafka.admin import AdminClient, NewTopic

from schemas.gold import Effect
from tests.defects.scenario import Expected, Scenario
from tests.lab.clients import consume_records

BROKER = "4.3.1"
TOPIC = "payments"
PARTITIONS = 2
KEEPS_FOLLOWER_IN_SYNC = {"broker.session.timeout.ms": 60_000, "replica.lag.time.max.ms": 60_000}
TIMEOUTS = {"delivery.timeout.ms": 8_000, "request.timeout.ms": 8_000}


def send_for(producer, seconds):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        payment = str(time.monotonic_ns())
        producer.produce(TOPIC, key=payment, value=payment)
        producer.poll(0)
        time.sleep(0.06)


def list_repeated(lab, partition):
    seen = set()
    for record in consume_records(lab, TOPIC, partition):
        if record.key() in seen:
            yield TOPIC, partition, record.offset()
        seen.add(record.key())


def steps(run):
    lab = run.start_lab(BROKER, KEEPS_FOLLOWER_IN_SYNC, nodes=2, controllers=1)
    client = {"bootstrap.servers": lab.cluster.bootstrap, "log_level": 0}
    admin = AdminClient(client)
    topic = NewTopic(TOPIC, PARTITIONS, replica_assignment=[[1, 2]] * PARTITIONS)
    admin.create_topics([topic])[TOPIC].result()
    producer = confluent_kafka.Producer(client | TIMEOUTS | {"enable.idempotence": True})
    follower = lab.cluster.brokers[1]
    send_for(producer, 6)
    follower.pause()
    send_for(producer, 12)
    follower.resume()
    send_for(producer, 4)
    producer.flush(30)
    repeated = [place for number in range(PARTITIONS) for place in list_repeated(lab, number)]
    run.copy_stopped(lab)
    return {"librdkafka": confluent_kafka.libversion()[0], "repeated": repeated}


def expect(truth):
    return [Expected("duplicate_batch/new_epoch", {}, truth["repeated"], Effect.REPEATED)]


SCENARIO = Scenario("2.16.0", None, steps, lambda truth: bool(truth["repeated"]), expect)
