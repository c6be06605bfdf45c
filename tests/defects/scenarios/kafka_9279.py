"""KAFKA-9279: the Java producer commits a transaction although it has refused one of its records."""

from schemas.gold import Effect
from tests.defects.billing import BROKER, CALM_SIZES, GROUP, Billing, list_lost_orders
from tests.defects.scenario import Expected, Scenario

MAX_REQUEST_SIZE = 20_000


def run_steps(run):
    lab = run.start_lab(BROKER)
    billing = Billing(run, lab)
    instance = billing.start_transactional(MAX_REQUEST_SIZE)
    for size in CALM_SIZES:
        billing.copy(instance, size)
    billing.send(2)
    billing.send(1, "x" * MAX_REQUEST_SIZE)
    billing.send(2)
    results = instance.ask("5").split()
    if "committed" not in results:  # Whoever sees the error raises the limit.
        instance.kill()
        instance = billing.start_transactional()
        assert instance.ask("5") == "committed"
    for size in (4, 2, 3):
        billing.copy(instance, size)
    billing.wait_for_last_invoice(instance)
    truth = {"results": results, **billing.read_truth()}
    run.copy_stopped(lab)
    return truth


def expect(truth):
    lost = list_lost_orders(truth)
    columns = {"group_id": GROUP, "record_count": len(lost)}
    return [Expected("declared_application/missing_output", columns, lost, Effect.LOST)]


SCENARIO = Scenario(
    affected="3.1.2",
    fixed="3.2.3",
    steps=run_steps,
    shows_defect=lambda truth: bool(list_lost_orders(truth)),
    expect=expect,
    list_mentions=lambda truth: ["KAFKA-9279"],
)
