"""A fault planted into a life of the model is found, and nothing else is reported."""

import random
from functools import cache
from itertools import islice, product
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.property import model_output
from tests.property.model_faults import FAULTS, plant
from tests.support import harness
from tests.support.counts import choose_count
from tests.support.score import format_finding, is_alarm, matches
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together
from tests.support.tally import Tally

pytestmark = [pytest.mark.slow, pytest.mark.spark]
LIVES = choose_count(usual=1, large=4)
MISSED = {
    # The brokers were running, and the coordinator's log ends before the marker. Its decision may follow the copy.
    *product(("manual_abort", "unexpected_commit"), (False, True), (1, 3)),
}
"""The fault, whether the clocks move, and the seed of each life whose fault is not found."""


def audit_life(life):
    seed, model, allowed = life
    with TemporaryDirectory() as root:
        model_output.write(model, model_output.at_once(model), Path(root), rng=random.Random(seed))
        return seed, harness.find(root), allowed


@cache
def audit_lives(name, moving):
    """Returns each life's seed, its findings, and what its alarms must match. The first of those is the fault."""
    return map_together(audit_life, islice(plant(name, moving=moving), LIVES))


@shared_fixture
def audited_lives(name, moving):
    return audit_lives(name, moving)


@pytest.mark.parametrize("moving", [False, True], ids=["still", "moving"])
@pytest.mark.parametrize("name", sorted(FAULTS))
def test_a_planted_fault_is_found_and_nothing_else(audited_lives, name, moving):
    """On clocks that stand apart, and on clocks that drift and are stepped."""
    assert len(audited_lives) == LIVES
    for seed, findings, allowed in audited_lives:
        assert [
            format_finding(finding)
            for finding in findings
            if is_alarm(finding) and not matches(finding, allowed)
        ] == []
        is_found = any(matches(finding, allowed[:1]) for finding in findings)
        assert is_found == ((name, moving, seed) not in MISSED), f"seed {seed}"


def test_a_stuck_transaction_is_found_although_its_marker_also_fits_the_one_before():
    """In this life, the clock of a leader is stepped between two aborts."""
    life = next(life for life in plant("drop_complete", moving=True) if life[0] == 30)
    _, findings, allowed = audit_life(life)
    assert any(matches(finding, allowed[:1]) for finding in findings)


@pytest.fixture(scope="module")
def tally():
    """The counts for all lives with all faults, on both kinds of clocks."""
    counts = Tally()
    for lives in map_together(lambda case: audit_lives(*case), product(FAULTS, (False, True))):
        for _, findings, allowed in lives:
            counts.add(allowed[0]["code"], allowed[:1], findings, allowed)
    return counts


def test_recall_and_precision_of_each_detector(tally):
    print("\n".join(["", *tally.lines()]))
    assert tally.planted.total() == 2 * LIVES * len(FAULTS)
    assert not tally.false
