"""The producer's flush() returns when a batch is split, so Streams commits input whose output is not written."""

import time

from schemas.gold import Effect
from tests.defects.billing import BROKER, GROUP, INVOICES, ORDERS, Billing, list_lost_orders
from tests.defects.scenario import Expected, Scenario
from tests.lab.lab import wait_until

SETTINGS = {
    "processing.guarantee": "at_least_once",
    "commit.interval.ms": 600_000,
    "producer.linger.ms": 30_000,
}


def run_steps(run):
    lab = run.start_lab(BROKER)
    billing = Billing(run, lab)
    lab.ask.configure_topic(INVOICES, max_message_bytes="2000")
    first = billing.start_streams("copy", SETTINGS)
    for size in (3, 5, 2):
        billing.stream(first, size)
    billing.send(5, "x" * 500)  # Each of them fits into the topic, but their batch does not.
    billing.send(1, "commit")
    wait_until(lambda: lab.ask.fetch_offsets(GROUP)[ORDERS, 0] == len(billing.order_keys), [first])
    first.kill()
    second = billing.start_streams("copy", SETTINGS)
    for size in (2, 4, 3):
        billing.stream(second, size)
    second.ask("close")
    truth = billing.read_truth()
    time.sleep(10)  # The records become due: see max_delay in audit.yaml.
    run.copy_running(lab)
    return truth


def expect(truth):
    lost = list_lost_orders(truth)
    columns = {"group_id": GROUP, "record_count": len(lost)}
    return [Expected("delivery/lost", columns, lost, Effect.LOST)]


SCENARIO = Scenario(
    affected="4.1.0",
    fixed="4.2.0",
    steps=run_steps,
    shows_defect=lambda truth: bool(list_lost_orders(truth)),
    expect=expect,
    list_mentions=lambda truth: ["KAFKA-19479"],
)
