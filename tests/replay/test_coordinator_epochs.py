"""Markers whose coordinator epoch lags behind the leader epoch of the coordinator's log."""

from types import SimpleNamespace

import numpy as np
import pytest

from pipeline.replay.log_coverage import NEVER
from pipeline.replay.markers.coordinator_epochs import follow_reassignments
from pipeline.replay.markers.intervals import Markers


@pytest.mark.parametrize(
    ("sent", "logged", "expected"),
    [
        pytest.param([0, 4, 4], [0, 5], [0, 5, 5], id="after a reassignment"),
        pytest.param([0, 4, 4], [0, 4, 5], [0, 4, 4], id="the epoch has records"),
        pytest.param([0, 4, 5], [0, 5], [0, 4, 5], id="a successor has sent markers"),
        pytest.param([0, 4], [0, 6], [0, 4], id="a later coordinator"),
        pytest.param([0], [1], [0], id="an operator's abort"),
        pytest.param([], [1], [], id="no marker"),
    ],
)
def test_a_lagging_epoch_is_raised(sent, logged, expected):
    assert follow(sent, logged, NEVER) == expected


@pytest.mark.parametrize(("frontier_ms", "epoch"), [(-1_001, 5), (-1_000, 4), (60_000, 4)])
def test_an_epoch_whose_records_may_be_compacted_away_does_not_lag(frontier_ms, epoch):
    assert follow([4], [5], frontier_ms) == [epoch]


def follow(sent, logged, frontier_ms):
    """Returns the epochs of markers that all have the time 0."""
    markers = Markers._make(np.zeros(len(sent), np.int64) for _ in Markers._fields)
    markers = markers._replace(coordinator_epoch=np.array(sent, np.int64))
    coordinator = SimpleNamespace(alive=dict.fromkeys(logged), frontier_ms=frontier_ms)
    return follow_reassignments(markers, lambda _: coordinator, 1_000).coordinator_epoch.tolist()
