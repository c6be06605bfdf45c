"""A fault planted into a life of the model is found, and nothing else is reported."""

from __future__ import annotations

import random
from itertools import islice
from pathlib import Path

import pytest

from tests import harness
from tests.property import model_output
from tests.property.model_faults import FAULTS, plant
from tests.score import format_finding, is_alarm, matches
from tests.tally import Tally
from tests.together import map_together

pytestmark = pytest.mark.slow
LIVES = 4
TALLY = Tally()
DOUBTFUL = ("manual_abort", "unexpected_commit")
"""A lone marker that may belong to another transaction is not judged, so one history of four may miss it."""


@pytest.mark.parametrize("moving", [False, True], ids=["still", "moving"])
@pytest.mark.parametrize("name", sorted(FAULTS))
def test_a_planted_fault_is_found_and_nothing_else(name: str, moving: bool, tmp_path: Path) -> None:
    """On clocks that stand apart, and on clocks that drift and are stepped."""

    def audit(life):
        seed, model, allowed = life
        root = tmp_path / str(seed)
        model_output.write(model, model_output.at_once(model), root, rng=random.Random(seed))
        findings = harness.find(root)
        assert [
            format_finding(finding)
            for finding in findings
            if is_alarm(finding) and not matches(finding, allowed)
        ] == []
        return TALLY.add(allowed[0]["code"], allowed[:1], findings, allowed)

    detections = map_together(audit, islice(plant(name, moving=moving), LIVES))
    print(name, "moving" if moving else "still", sum(detections), "of", len(detections))
    assert len(detections) == LIVES
    assert sum(detections) >= LIVES - (name in DOUBTFUL)


@pytest.mark.alone
def test_recall_and_precision_of_each_detector() -> None:
    """Sums up the histories of the test above."""
    print("\n".join(["", *TALLY.lines()]))
    assert not TALLY.false
    doubtful = 2 * sum(name in DOUBTFUL for name in FAULTS)
    assert TALLY.planted.total() - TALLY.detected.total() <= doubtful
