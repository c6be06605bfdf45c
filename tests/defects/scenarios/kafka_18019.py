"""KAFKA-18019: after its transactional id has expired, a fenced Java producer can abort and continue."""

from kafka.errors import TransactionalIdNotFoundError

from schemas.gold import Effect
from tests.defects.billing import BROKER, CALM_SIZES, GROUP, Billing, list_repeated_invoices
from tests.defects.scenario import Expected, Scenario
from tests.lab.lab import wait_until

SETTINGS = {
    "transactional.id.expiration.ms": 30_000,
    "transaction.remove.expired.transaction.cleanup.interval.ms": 500,
}


def run_steps(run):
    # Only the fixed client could use version 2, and the broker would then give it another error.
    lab = run.start_lab(BROKER, SETTINGS, transaction_version=1)
    billing = Billing(run, lab)
    fenced = billing.start_transactional()
    for size in CALM_SIZES:
        billing.copy(fenced, size)
    successor = billing.start_transactional()
    for size in (3, 2):
        billing.copy(successor, size)
    wait_until(lambda: has_expired(lab))
    billing.send(2)
    results = fenced.ask("7").split()
    survivor = fenced
    if "fatal" in results:
        survivor = billing.start_transactional()
        assert survivor.ask("2") == "committed"
    for size in (4, 2, 3):
        billing.copy(survivor, size)
    billing.wait_for_last_invoice(survivor)
    truth = {"results": results, **billing.read_truth()}
    run.copy_stopped(lab)
    return truth


def has_expired(lab):
    try:
        lab.ask.fetch_state("billing-0")
    except TransactionalIdNotFoundError:
        return True
    return False


def expect(truth):
    repeated = list_repeated_invoices(truth)
    columns = {"group_id": GROUP, "record_count": len(repeated)}
    return [Expected("application_offsets/repeated_output", columns, repeated, Effect.REPEATED)]


SCENARIO = Scenario(
    affected="3.9.1",
    fixed="4.1.0",
    steps=run_steps,
    shows_defect=lambda truth: bool(list_repeated_invoices(truth)),
    expect=expect,
    list_mentions=lambda truth: ["KAFKA-18019"],
    side_effects=["id_hygiene/idle_expired"],
)
