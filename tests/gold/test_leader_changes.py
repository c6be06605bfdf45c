"""Which damage lies at which change of a partition's leader."""

from dataclasses import replace

import pytest

from pipeline.gold.leader_changes import EpochBounds, list_leader_changes, tie_findings
from pipeline.model.affected_range import AffectedRange
from pipeline.model.finding import Place
from schemas.gold import Effect
from tests.support.stored_output import make_finding

EPOCHS = [
    EpochBounds(1, 0, 0, 9, 100, 200),
    EpochBounds(1, 2, 10, 19, 300, 400),
    EpochBounds(1, 3, 20, 29, None, None),
    EpochBounds(1, 4, 30, 39, 500, 600),
]


def make(name, **fields):
    code, label = name.split("/")
    return replace(make_finding(code=code, **{"class": label}), **fields)


def make_missing(time_ms):
    return make("marker_audit/missing", first_timestamp_ms=time_ms, last_timestamp_ms=time_ms)


def tie(*findings, known=(), earlier=(), epochs=EPOCHS):
    changes = {(0, "orders", 0): list(list_leader_changes(epochs, known))}
    return [row.leader_change_offset for row in tie_findings(findings, earlier, changes, 5)]


@pytest.mark.parametrize(
    ("time_ms", "known", "offset"),
    [
        pytest.param(250, [], 10, id="between two leaders"),
        pytest.param(197, [], 10, id="within the clock skew"),
        pytest.param(150, [10], None, id="under the former leader"),
        pytest.param(350, [10], None, id="under the next leader"),
        pytest.param(450, [], None, id="two changes fit"),
        pytest.param(700, [], None, id="no later leader is known"),
        pytest.param(700, [40], 40, id="the new leader has written nothing"),
    ],
)
def test_a_missing_marker_is_tied_by_its_time(time_ms, known, offset):
    assert tie(make_missing(time_ms), known=known) == [offset]


def test_removed_batches_neither_move_nor_end_a_tie():
    marker = make_missing(250)
    assert tie(marker, known=[10], epochs=[EPOCHS[0], EPOCHS[1]._replace(first_offset=14)]) == [10]
    assert tie(marker, epochs=EPOCHS[1:]) == [None]
    assert tie(marker, earlier=[replace(marker, leader_change_offset=10)], epochs=EPOCHS[1:]) == [
        10
    ]


@pytest.mark.parametrize("name", ["hanging_transaction/not_in_transaction", "marker_audit/torn"])
@pytest.mark.parametrize(("start", "offset"), [(8, 10), (12, None)])
def test_records_are_tied_only_by_their_own_lost_marker(name, start, offset):
    finding = make(
        name,
        first_offset=15 if name.endswith("torn") else start,
        first_timestamp_ms=200,
        ranges=[AffectedRange("orders", 0, start, start, Effect.LOST, 1, True)],
    )
    assert tie(finding, make_missing(250)) == [offset, 10]
    assert tie(finding, replace(make_missing(250), producer_id=999)) == [None, 10]


@pytest.mark.parametrize(("batches", "offset"), [((9, 10), 10), ((10, 15), None), ((9, 25), None)])
def test_a_sequence_gap_is_tied_by_the_batches_around_it(batches, offset):
    places = [Place("orders", 0, number, "batch") for number in batches]
    assert tie(make("sequence_gap/lost", places=places)) == [offset]
