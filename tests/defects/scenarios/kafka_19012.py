"""An invoice expires while its request is half sent. A letter reuses its buffer, and is stored among the invoices.

The producer is idempotent. It writes one letter for each invoice, so the letter's sequence number fits.
"""

import time

from schemas.gold import Effect
from tests.defects.billing import BROKER, GROUP, INVOICES, Billing
from tests.defects.leaders import PATIENT_REPLICAS, move_leader
from tests.defects.plain_billing import commit, receive_orders, start_instance
from tests.defects.scenario import Expected, Scenario
from tests.defects.transfers import Producer
from tests.lab.lab import wait_until

LETTERS = "letters"
SCANS = "scans"
TIMEOUT_MS = 10_000


def write(producer, topic, key):
    producer.call("send-key", topic, key)
    result = producer.attempt("await", key)
    assert result.isdigit(), result
    time.sleep(0.3)  # The buffer returns to the pool, so there is never a second one.


def write_letter(producer, order):
    """Its batch has the same size as that of the invoice."""
    write(producer, LETTERS, order.replace("order", "paper"))


def bill(billing, consumer, producer, count):
    for order in receive_orders(billing, consumer, count):
        write(producer, INVOICES, order)
        write_letter(producer, order)
    commit(consumer, len(billing.order_keys))


def run_steps(run):
    sending = run.add_delay("org.apache.kafka.clients.producer.internals.Sender", "runOnce")
    settings = PATIENT_REPLICAS | {"min.insync.replicas": 1}
    lab = run.start_lab(BROKER, settings, nodes=2, controllers=1)
    billing = Billing(run, lab)
    move_leader(lab, INVOICES, [2])
    lab.create_placed_topic(SCANS, [2])
    lab.create_placed_topic(LETTERS, [1])
    driver = run.start_driver("Producers", run.release, lab.cluster.bootstrap, delays=[sending])
    producer = Producer(
        driver, "billing", request_timeout_ms=TIMEOUT_MS, delivery_timeout_ms=TIMEOUT_MS
    )
    write(producer, SCANS, "first")
    with start_instance(lab, GROUP) as consumer:
        bill(billing, consumer, producer, 4)
        (order,) = receive_orders(billing, consumer, 1)
        with sending.holding():
            sending.wait_for_threads()
            producer.call("send-key", INVOICES, order)
            time.sleep(TIMEOUT_MS / 1000 + 1)
            producer.call("send", SCANS, "x" * 900_000)  # It fills the socket before the invoice.
            lab.cluster.brokers[1].pause()
        result = producer.attempt("await", order)
        time.sleep(0.5)  # The producer frees a buffer after it has reported the error.
        write_letter(producer, order)
        lab.cluster.brokers[1].resume()
        # Another record must not overwrite the buffer before it is sent.
        wait_until(lambda: billing.fetch_end() == len(billing.order_keys), [driver])
        write(producer, INVOICES, order)
        bill(billing, consumer, producer, 4)
    truth = {"result": result, **billing.read_truth()}
    driver.kill()
    run.copy_stopped(lab)
    return truth


def list_misplaced(truth):
    return [
        (INVOICES, 0, int(offset))
        for offset, key in truth["invoices"].items()
        if key not in truth["orders"]
    ]


def expect(truth):
    misplaced = list_misplaced(truth)
    columns = {"group_id": GROUP, "record_count": len(misplaced)}
    return [Expected("delivery/unexpected", columns, misplaced, Effect.UNEXPECTED)]


SCENARIO = Scenario(
    affected="4.1.0",
    fixed="4.2.0",
    steps=run_steps,
    shows_defect=lambda truth: bool(list_misplaced(truth)),
    expect=expect,
    list_mentions=lambda truth: ["KAFKA-19012"],
)
