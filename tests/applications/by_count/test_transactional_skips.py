"""A new owner commits over deleted input in a transaction. It has either skipped that input, or read it in time."""

import itertools
import random
from pathlib import Path
from shutil import unpack_archive

import pytest

from pipeline.applications.by_count import application_offsets
from pipeline.applications.by_position import consumer_history
from pipeline.gold.findings import run_detector
from pipeline.gold.registry.detectors import get_class
from pipeline.settings.config import Config
from tests.applications.simulated import OFFSETS, Broker, Service
from tests.support import harness
from tests.support.shared_fixtures import shared_fixture
from tests.support.texts import has_facts

pytestmark = [pytest.mark.spark, pytest.mark.slow]

POSSIBLE = ("possible_skip", "suspicion")
LIKELY = ("skipped_deleted_input", "consistent_with")
PROVEN = ("skipped_deleted_input", "proven")
COUNT = {"outputs_per_input": 1}
PIPELINE = COUNT | {"by": "key"}
# The earlier transactions, the output of successive inputs, the declaration, and the finding after a skip.
CASES = {
    "young": (2, [1], None, POSSIBLE),
    "steady": (7, [1], None, LIKELY),
    "filter": (7, [1, 0, 1], None, POSSIBLE),
    "counted": (2, [1], COUNT, PROVEN),
    "young-pipeline": (2, [1], PIPELINE, LIKELY),
    "pipeline": (7, [1], PIPELINE, PROVEN),
}


def restart(broker, name, rounds=7, outputs=(1,), *, deleted=10, is_skipped=False):
    """An application with a changelog is down while 12 records arrive. Some are deleted before or after its return."""
    app = Service(broker, name)
    partition = app.inputs[0]
    counts = itertools.cycle(outputs)

    def work(arrived):
        broker.produce(partition, arrived)
        consumed, positions = app.poll("a")
        written = {
            app.output: sum(itertools.islice(counts, consumed)),
            (f"{name}-state", 0): consumed,
        }
        app.choose_producer("a").transact(written, name, positions)
        app.positions |= positions

    for _ in range(rounds):
        work(4)
    log_start = broker.get_end(partition) + deleted
    if is_skipped:
        broker.log_starts[partition] = log_start
    app.start("a")
    work(12)
    work(4)
    broker.log_starts[partition] = log_start
    return app


def find_skips(root, applications):
    audit = harness.read(root, Config(applications=applications))
    return [
        finding
        for module in (application_offsets, consumer_history)
        for finding in run_detector(module.DETECTOR, audit)
        if get_class(finding).shows_unread_input
    ]


@shared_fixture
def simulated(root):
    broker = Broker(random.Random(1))
    restart(broker, "compacted")
    broker.compact(OFFSETS)
    applications = []
    for name, (rounds, outputs, declaration, _) in CASES.items():
        for group in (name, f"ok-{name}"):
            restart(broker, group, rounds, outputs, is_skipped=group == name)
            if declaration:
                applications.append({"group": group, "outputs": f"{group}-out", **declaration})
    for app in (restart(broker, "purged", deleted=12), restart(broker, "expired", is_skipped=True)):
        broker.log_starts[app.output] = broker.get_end(app.output)
    return find_skips(broker.write(root), applications)


def test_each_skip_has_one_finding_and_later_retention_has_none(simulated):
    expected = [(name, *case[-1]) for name, case in CASES.items()] + [("expired", *POSSIBLE)]
    assert sorted((row.group_id, row.label, row.certainty) for row in simulated) == sorted(expected)


@shared_fixture
def recorded(root, declaration):
    unpack_archive(Path(__file__).parents[1] / "frameworks/quiet-faults.tar.xz", root)
    groups = ("meter", "okmeter") if declaration else ()
    return find_skips(
        root, [{"group": group, "outputs": f"{group}-out", **declaration} for group in groups]
    )


@pytest.mark.parametrize(("declaration", "expected"), [(None, LIKELY), (PIPELINE, PROVEN)])
def test_the_skip_of_a_real_application_has_its_records(recorded, expected):
    (finding,) = recorded
    assert (finding.group_id, finding.label, finding.certainty) == ("meter", *expected)
    assert [span[:6] for span in finding.ranges] == [("meter-in", 0, 50, 74, "lost", 25)]
    assert has_facts(finding.title, 50, 74)
