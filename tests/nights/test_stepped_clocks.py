"""Before transaction version 2, a clock that is stepped among dense transactions causes no false missing marker.

The nights are compared with full audits, so these have to be right. Here the simulated cluster says which markers it
has lost. AUDIT_NIGHTS sets the number of seeds for the test marked `full`.
"""

import random

import pytest

from tests.nights.series_lives import BusyCluster
from tests.nights.series_oracle import is_planted, list_alarms
from tests.nights.test_series_replays import cut_nights, replay
from tests.support.counts import choose_count
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.slow, pytest.mark.spark]
CHANCE_MATCHES = [(23, 2), (57, 3), (84, 4), (193, 2)]
"""Seeds and nights in which a marker next to a step fits the transaction beside its own."""


@shared_fixture
def missing_markers(root, seed, night):
    """The markers that a full audit calls missing: those that were lost, and the others."""
    model = BusyCluster(seed, 0.1 * bool(seed % 4), version=0, moving=True).live()
    logs, settings = list(cut_nights(model, random.Random(seed)))[night]
    missing = {
        row for row in list_alarms(replay(root / "logs", logs, settings)) if row.kind == "missing"
    }
    lost = {row for row in missing if is_planted(row, model)}
    return lost, missing - lost


@pytest.mark.parametrize(("seed", "night"), CHANCE_MATCHES)
def test_a_match_by_chance_causes_no_missing_marker(missing_markers):
    assert missing_markers[1] == set()


@pytest.mark.parametrize(("seed", "night"), [(23, 4)])
def test_lost_markers_are_still_found(missing_markers):
    assert len(missing_markers[0]) >= 4


@pytest.mark.full
@pytest.mark.parametrize(
    "seed", range(1_000, 1_000 + choose_count(usual=12, large=200, variable="AUDIT_NIGHTS"))
)
@pytest.mark.parametrize("night", [4])
def test_only_lost_markers_are_missing(missing_markers):
    assert missing_markers[1] == set()
