"""Before transaction version 2, a clock that is stepped among dense transactions causes no false missing marker.

The nights are compared with full audits, so these have to be right. Here the simulated cluster says which markers it
has lost. AUDIT_NIGHTS sets the number of seeds for the test marked `full`.
"""

from __future__ import annotations

import os
import random

import pytest

from tests.nights.series_lives import BusyCluster
from tests.nights.test_series_replays import cut_nights, is_planted, list_alarms, replay

CHANCE_MATCHES = [(23, 2), (57, 3), (84, 4), (193, 2)]
"""Seeds and nights in which a marker next to a step fits the transaction beside its own."""


def list_missing(seed, night, root):
    """Returns the markers that a full audit calls missing: those that were lost, and the others."""
    model = BusyCluster(seed, 0.1 * bool(seed % 4), version=0, moving=True).live()
    logs, settings = list(cut_nights(model, random.Random(seed)))[night]
    missing = {row for row in list_alarms(replay(root, logs, settings)) if row.kind == "missing"}
    lost = {row for row in missing if is_planted(row, model)}
    return lost, missing - lost


@pytest.mark.parametrize(("seed", "night"), CHANCE_MATCHES)
def test_a_match_by_chance_causes_no_missing_marker(seed, night, tmp_path):
    assert list_missing(seed, night, tmp_path / "logs")[1] == set()


def test_lost_markers_are_still_found(tmp_path):
    assert len(list_missing(23, 4, tmp_path / "logs")[0]) >= 4


@pytest.mark.full
@pytest.mark.parametrize("seed", range(1_000, 1_000 + int(os.environ.get("AUDIT_NIGHTS", "200"))))
def test_only_lost_markers_are_missing(seed, tmp_path):
    assert list_missing(seed, 4, tmp_path / "logs")[1] == set()
