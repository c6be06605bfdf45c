"""During a rebalance, Streams cannot commit, but still purges what it has read from a repartition topic."""

import time

from schemas.gold import Effect
from tests.defects.billing import BROKER, GROUP, Billing, list_lost_orders
from tests.defects.scenario import Expected, Scenario
from tests.lab.copying import copy
from tests.lab.lab import wait_until
from tests.lab.proxy import Api

REPARTITION = f"{GROUP}-orders-repartition"
SETTINGS = {
    "commit.interval.ms": 2000,
    "repartition.purge.interval.ms": 1000,
    "session.timeout.ms": 20_000,
    "producer.transaction.timeout.ms": 20_000,
}


def run_steps(run):
    proxy = run.start_proxy()
    lab = run.start_lab(BROKER, proxy=proxy)
    billing = Billing(run, lab)
    first = billing.start_streams("repartition", SETTINGS)
    for size in (3, 5, 2, 4):
        billing.stream(first, size)
    first_offset = lab.ask.fetch_ends(REPARTITION, 0).read_uncommitted
    invoice_end = billing.fetch_end()
    marker = proxy.hold(Api.WRITE_TXN_MARKERS, REPARTITION)
    billing.send(5)
    marker.wait()
    join = proxy.hold(Api.JOIN_GROUP, "StreamThread-1")
    first.write_line("add-thread")
    join.wait()
    marker.release()  # The second task gets the records only during the rebalance.
    wait_until(lambda: billing.fetch_end() >= invoice_end + 5, [first])
    time.sleep(5)  # A fixed release purges nothing now, so there is no event to wait for.
    first.kill()
    purged = list(
        range(first_offset, min(first_offset + 5, lab.ask.fetch_starts(REPARTITION, 0).log))
    )
    lab.stop()
    copy(lab.cluster, run.kept / "before-restart")
    lab.start()
    second = billing.start_streams("repartition", SETTINGS)
    for size in (2, 4, 3):
        billing.stream(second, size)
    second.ask("close")
    truth = {"purged": purged, **billing.read_truth()}
    run.copy_stopped(lab)
    return truth


def expect(truth):
    lost = list_lost_orders(truth)
    columns = {"group_id": GROUP, "record_count": len(truth["purged"])}
    return [Expected("delivery/lost", columns, lost, Effect.LOST)]


SCENARIO = Scenario(
    affected="3.9.0",
    fixed="3.9.1",
    steps=run_steps,
    shows_defect=lambda truth: bool(list_lost_orders(truth)),
    expect=expect,
    list_mentions=lambda truth: ["KAFKA-17635"],
    side_effects=["slow_transaction/timed_out"],
)
