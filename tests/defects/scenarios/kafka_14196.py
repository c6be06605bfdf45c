"""KAFKA-14196: the Java consumer returns more records while its last commit before a rebalance is on its way."""

import time

from schemas.gold import Effect
from tests.defects.billing import BROKER, GROUP, Billing, list_repeated_invoices
from tests.defects.scenario import Expected, Scenario
from tests.lab.lab import wait_until
from tests.lab.proxy import Api


def run_steps(run):
    proxy = run.start_proxy()
    lab = run.start_lab(BROKER, proxy=proxy)
    billing = Billing(run, lab)
    first = run.start_driver("AutoCommitBilling", run.release, lab.cluster.bootstrap)
    billing.send(10)
    billing.wait_for_last_invoice(first)
    commit = proxy.hold(Api.OFFSET_COMMIT)
    second = run.start_driver("AutoCommitBilling", run.release, lab.cluster.bootstrap)
    commit.wait()
    billing.send(5)
    time.sleep(5)  # A fixed consumer returns nothing now, so there is no event to wait for.
    commit.release()
    wait_until(lambda: lab.ask.fetch_offsets(GROUP))
    time.sleep(3)  # The rebalance ends.
    billing.send(10)
    billing.wait_for_last_invoice(first)
    polled = [member.ask("close").split() for member in (first, second)]
    truth = {"polled": polled, **billing.read_truth()}
    time.sleep(10)  # The records become due: see max_delay in audit.yaml.
    run.copy_running(lab)
    return truth


def expect(truth):
    repeated = list_repeated_invoices(truth)
    columns = {"group_id": GROUP, "record_count": len(repeated)}
    return [Expected("delivery/repeated", columns, repeated, Effect.REPEATED)]


SCENARIO = Scenario(
    affected="3.2.1",
    fixed="3.2.3",
    steps=run_steps,
    shows_defect=lambda truth: bool(list_repeated_invoices(truth)),
    expect=expect,
    list_mentions=lambda truth: ["KAFKA-14196"],
)
