"""A lost marker among transactions that are too close together for the clocks. `write` explains the stories."""

import random
from functools import partial

import pyarrow as pa
import pytest

from pipeline.replay.markers.labels import MissingSign
from pipeline.replay.markers.torn import AFTER_LOST_MARKER
from tests.replay.test_late_markers import judge_stopped
from tests.replay.test_surplus_aborts import write
from tests.support.counts import choose_count


def lose(story, places, pause=lambda: 50):
    """Returns the result without the markers at these places. Each marker has its own leader, so none shows a clock."""
    txns, expected = write(story, pause)
    for number, txn in enumerate(txns):
        txn["marker_leader_epoch"] = number
    for place in sorted(places, reverse=True):
        lost = txns.pop(place)
        txns[place] |= {"first_offset": lost["first_offset"], "batch_count": 2}
    judged = judge_stopped(txns, expected)
    reasons = pa.array(judged.txn_columns.get("reason_code", [None] * len(txns))).to_pylist()
    named = [
        txn["marker_offset"] // 2
        for txn, reason in zip(txns, reasons, strict=True)
        if reason in AFTER_LOST_MARKER
    ]
    return judged, named


@pytest.mark.parametrize(
    ("story", "lost", "expected"),
    [
        pytest.param("CACCACC", [1], [2], id="the sign is on a later abort"),
        pytest.param("CACCACC", [4], [5], id="the later abort"),
        pytest.param("CAACC", [1], [3], id="either of two aborts"),
        pytest.param("CACCACCACC", [1, 7], [2, 8], id="two of three aborts"),
        pytest.param("CACCACC", [3], [4], id="a commit before an abort"),
        pytest.param("CACCC", [2], [], id="no marker with the other outcome follows"),
    ],
)
def test_the_markers_that_may_have_ended_its_records_are_named(story, lost, expected):
    judged, named = lose(story, lost)
    assert MissingSign.MARKER_COUNT in list(judged.expected_columns["missing_sign"])
    assert "torn" not in list(judged.txn_columns["alignment"])
    assert named == expected


def test_the_marker_after_a_proven_loss_is_named_although_it_is_ambiguous():
    judged, named = lose("CCCACCC", [3], iter([20_000] * 4 + [50] * 3).__next__)
    assert judged.expected_columns["status"][3] == "missing"
    assert named == [4]


def test_every_marker_that_gave_records_the_wrong_outcome_is_named():
    for seed in range(choose_count(usual=100, large=10_000, variable="AUDIT_CUTS")):
        rng = random.Random(seed)
        story = "C" + "".join(rng.choices("CA", [3, 1], k=rng.randint(3, 30))) + "C"
        pause = partial(rng.choice, rng.choice([[20, 50], [20, 400, 3_000], [50, 20_000]]))
        lost = rng.sample(range(1, len(story) - 1, 2), rng.choice([0, 1, 1, 2]))
        _, named = lose(story, lost, pause)
        torn = {place + 1 for place in lost if story[place] != story[place + 1]}
        assert torn <= set(named), (seed, story, lost)
        assert lost or not named, (seed, story)
