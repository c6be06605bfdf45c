"""The ranges of a finding from run to run. The detectors' findings are given."""

from dataclasses import replace

import pytest

from pipeline.gold.affected_ranges import NOT_EXACT
from pipeline.gold.proofs import repairs
from pipeline.model.affected_range import AffectedRange, add_earlier_ranges, join_ranges
from pipeline.silver.facts import Facts
from pipeline.silver.truncations import TRUNCATIONS, Truncation
from schemas.gold import Effect
from tests.gold import test_proofs
from tests.support.following import follow

night = test_proofs.night


def span(first, last, **fields):
    return AffectedRange.from_offsets("orders", 0, first, last, Effect.LOST)._replace(**fields)


def vague(first, last, count):
    return span(first, last, is_exact=False, record_count=count)


def lose(*ranges, **fields):
    return replace(test_proofs.make_loss(**fields), ranges=ranges)


def list_last(*nights):
    (finding,) = follow(*nights)[-1].findings
    return [(*row[2:4], row.record_count, row.is_readable) for row in finding.ranges]


@pytest.mark.parametrize(
    ("ranges", "joined"),
    [
        ([span(3, 4), span(1, 2), span(6, 5)], [span(1, 4)]),
        ([span(1, 4), span(2, 3)], [span(1, 4)]),
        ([span(1, 2), vague(3, 9, 1)], [span(1, 2), vague(3, 9, 1)]),
        ([span(1, 3), vague(3, 9, 1)], [vague(1, 9, None)]),
        ([span(1, 2), span(3, 4, partition=1)], [span(1, 2), span(3, 4, partition=1)]),
    ],
)
def test_joining_never_makes_a_range_exact(ranges, joined):
    assert list(join_ranges(ranges)) == joined


def test_a_later_run_narrows_a_range_only_if_it_locates_all_its_records():
    assert add_earlier_ranges([span(5, 6)], [vague(1, 6, 2)]) == (span(5, 6),)
    assert add_earlier_ranges([span(5, 6)], [vague(1, 6, 3)]) == (vague(1, 4, None), span(5, 6))


@pytest.mark.parametrize(
    ("log", "expected"),
    [
        ({}, [(10, 19, 10, True)]),
        ({"listed_start_offset": 13}, [(10, 12, 3, False), (13, 19, 7, True)]),
        ({"listed_start_offset": 100}, [(10, 19, 10, False)]),
        ({"history_start_offset": 15}, [(10, 14, 5, None), (15, 19, 5, True)]),
        ({"log_end_offset": 5}, [(10, 19, 10, None)]),
        ({"topic_id": "new"}, [(10, 19, 10, False)]),
        ({"topic": "other"}, [(10, 19, 10, None)]),
        ({"ratio": 2}, []),
    ],
)
def test_a_proof_keeps_its_ranges_true_to_the_present_log(night, log, expected):
    assert list_last(night(1, lose(span(10, 19, topic_id="old"))), night(2, **log)) == expected


def truncate(facts, offset, status):
    row = Truncation(facts.replicas[0].replica_id, "n0", status, offset, 100, 100, 0, 1, [])

    def select(query, **_):
        return iter([row] if query is TRUNCATIONS else [])

    select.findings = facts.select.findings
    return replace(facts, select=select)


@pytest.mark.parametrize("is_found_again", [False, True])
def test_a_range_stays_unreadable_after_a_truncation(night, is_found_again):
    loss = lose(span(10, 19))
    again = [loss] if is_found_again else []
    nights = night(1, loss), truncate(night(2, *again), 15, "confirmed"), night(3, *again)
    assert list_last(*nights[:2]) == list_last(*nights) == [(10, 14, 5, True), (15, 19, 5, False)]


def test_an_older_copy_hides_a_range_only_from_its_own_run(night):
    nights = night(2, lose(span(10, 19))), truncate(night(1), 5, "older_copy"), night(3)
    assert list_last(*nights[:2]) == [(10, 19, 10, False)]
    assert list_last(*nights) == [(10, 19, 10, True)]


def test_the_damage_of_several_nights_adds_up(night):
    later = lose(span(50, 51), since_ms=50, offset=20)
    nights = night(1, lose(span(1, 2))), night(2, later), night(3, later), night(4)
    assert list_last(*nights) == [(1, 2, 2, True), (50, 51, 2, True)]


@pytest.mark.parametrize(("is_hidden", "firsts"), [(True, [1, 50]), (False, [50])])
def test_an_unproven_range_stays_only_if_it_is_out_of_sight(night, monkeypatch, is_hidden, firsts):
    monkeypatch.setattr(Facts, "is_continued", True)
    monkeypatch.setattr(
        repairs, "is_out_of_sight", lambda logs, _: is_hidden and logs.as_of_ms == 2
    )
    first, later = (replace(lose(span(at, at)), certainty="consistent_with") for at in (1, 50))
    ranges = list_last(night(1, first), night(2, later), night(3, later))
    assert [row[0] for row in ranges] == firsts


@pytest.mark.parametrize(("affected", "count"), [(span(1, 2), 0), (vague(1, 9, 2), 1)])
def test_the_advice_warns_once_of_a_range_that_is_not_exact(night, affected, count):
    for result in follow(night(1, lose(affected)), night(2)):
        assert str(result.findings[0].advice).count(NOT_EXACT) == count
