"""Generated histories of legal services get no finding above info, and no wrong count once they are declared."""

import random
from collections import Counter
from functools import partial

import pytest

from tests.applications.service_findings import judge
from tests.applications.simulated import OFFSETS, STATES, Broker, Producer, Service
from tests.support import harness
from tests.support.builders import ABORT
from tests.support.counts import choose_count
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.slow, pytest.mark.spark]

SEEDS = range(choose_count(usual=10, large=40, variable="AUDIT_SERVICE_SEEDS"))
SHAPES = {
    "one_to_one": [1],
    "filter": [0, 0, 0, 1],
    "rare_filter": [0] + [1] * 30,
    "fan_out": [1, 2, 3],
    "one_on_average": [0, 1, 1, 2],
}
"""The numbers of outputs from which each input draws its own."""


def start_service(broker, name):
    """Returns the declaration of a random service, and a function that lets one thing happen to it."""
    rng = broker.rng
    counts, timer = (
        SHAPES[rng.choice([*SHAPES, "one_to_one"])],
        rng.choice([None, None, False, True]),
    )
    service = Service(
        broker,
        name,
        count_outputs=partial(rng.choice, counts),
        pool_size=rng.choice([1, 1, 2, 3]),
        is_pool_shared=rng.random() < 0.3,
        has_transactional_input=rng.random() < 0.4,
        has_members=rng.random() < 0.9,
        poll_size=rng.choice([1, 2, 20, 20]),
    )

    def choose_member():
        return rng.choice(sorted(service.members))

    weights = {
        lambda: service.run(1): 20,
        service.feed: 2,
        lambda: service.work(choose_member(), ABORT): 2,
        lambda: service.start(rng.choice("ab")): 2,
        lambda: service.join(choose_member()): 1,
        lambda: service.stop(choose_member()): 1,
        service.rebalance: 1,
        service.rebalance_cooperatively: 2,
        lambda: service.tick(choose_member(), with_offsets=timer): 0 if timer is None else 3,
        lambda: service.reset(rng.randint(-8, 4)): rng.choice([0, 2]),
        service.delete_processed_input: rng.choice([0, 0, 1]),
    }
    limits = {"min": min(counts), "max": None if timer else max(counts)}
    declaration = {"group": name, "outputs": f"{name}-out", "outputs_per_input": limits}
    return (
        declaration if any(limits.values()) else None,
        lambda: rng.choices(list(weights), list(weights.values()))[0](),
    )


def start_bystanders(broker):
    """Returns a function that runs a job without input, and plain consumers of its output and of an unrelated topic."""
    rng, job = broker.rng, Producer(broker, "job")
    readers = {"report-reader": ("report", 0), "click-reader": ("clicks", 0)}
    for group, partition in readers.items():
        broker.assign(group, {"reader": [partition]})
    largest = rng.choice([1, 2, 6])

    def run():
        count = rng.randint(1, largest)
        job.transact({("report", 0): count, ("archive", 0): count})
        broker.produce(("clicks", 0), rng.randint(1, largest))
        for group, partition in readers.items():
            broker.commit(group, {partition: broker.get_end(partition)})

    return run


def write_history(root, seed):
    """Returns the declarations of its services."""
    rng = random.Random(seed)
    broker = Broker(rng, rng.choice([0, 2]))
    declarations, actions = zip(*(start_service(broker, f"service{n}") for n in range(4)))
    run_bystanders, length = start_bystanders(broker), rng.choice([15, 30, 50])
    compactions = {log: rng.randrange(3 * length) for log in (OFFSETS, STATES)}
    for step in range(length):
        for act in (*actions, run_bystanders):
            act()
        for log in (log for log, at in compactions.items() if at == step):
            broker.compact(log)
    broker.write(root, is_running=rng.random() < 0.3)
    return list(filter(None, declarations))


@pytest.fixture(scope="module")
def histories(tmp_path_factory):
    def audit(seed):
        root = tmp_path_factory.mktemp("legal")
        declarations = write_history(root, seed)
        audit = harness.read(root)
        return judge(audit), judge(audit, declarations), len(declarations)

    return map_together(audit, SEEDS)


@pytest.mark.parametrize("seed", SEEDS)
def test_no_alarm(histories, seed):
    undeclared, declared, _ = histories[seed]
    assert [finding.title for finding in undeclared.list_alarms() + declared.list_alarms()] == []
    assert undeclared.doubts == []


def test_most_services_were_counted_and_some_history_was_gone(histories):
    """Otherwise the silence would prove little."""
    labels = Counter(row.label for _, declared, _ in histories for row in declared.findings)
    assert labels["counted"] >= 0.6 * sum(count for *_, count in histories)
    for field in ("unknown_owner_count", "uncounted_count"):
        assert any(undeclared.sum_profiles(field) for undeclared, *_ in histories)
