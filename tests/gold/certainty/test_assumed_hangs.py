"""A hang is not proven if its marker may only be missing from a lagging follower. Nor is what it blocks."""

from dataclasses import replace

from pipeline.detect.hanging_transaction import CODE
from pipeline.gold.certainty.signs import CONFIRM
from pipeline.gold.findings import weigh_findings
from pipeline.model.assumptions import Assumption
from tests.detect.hang_cases import FINDING, cases, make_facts

ASSUMED = (Assumption.COPY_FOLLOWED_MARKER,)
PROVEN_MISSING = replace(FINDING, code="marker_audit", label="missing")
ASSUMED_MISSING = replace(PROVEN_MISSING, assumes=ASSUMED, certainty="consistent_with")
PIN = replace(FINDING, code="lso_pinned", label="pinned")


def is_weakened(finding, others, histories=()):
    facts = make_facts()
    facts.plan.histories.update(dict.fromkeys(histories))
    result = weigh_findings(facts, [finding, *others])[0]
    if result == finding:
        return False
    assert (result.assumes, result.certainty) == (ASSUMED, "consistent_with")
    assert result.advice.paragraphs[0].text == CONFIRM
    return True


@cases(
    "markers, expected",
    {
        "the leader may have the marker": ([ASSUMED_MISSING], True),
        "a late write waits for no marker": ([], False),
        "the marker is proven to be missing": ([PROVEN_MISSING], False),
        "one proven loss is enough": ([ASSUMED_MISSING, PROVEN_MISSING], False),
        "a marker of another partition": ([replace(ASSUMED_MISSING, partition=3)], False),
        "a marker of another producer": ([replace(ASSUMED_MISSING, producer_id=8)], False),
        "a marker of another copy": ([replace(ASSUMED_MISSING, copy=1)], False),
    },
)
def test_when_a_hang_has_to_be_confirmed(markers, expected):
    assert is_weakened(FINDING, markers) == expected


def test_the_metadata_log_does_not_show_that_the_clocks_had_reached_the_time_of_the_copy():
    assert is_weakened(FINDING, [ASSUMED_MISSING], histories=[0])


@cases(
    "hang, changes, expected",
    {
        "before the hang": ({}, {"first_offset": 49}, False),
        "at its first offset": ({}, {}, True),
        "the hang comes straight from its detector": ({"code": CODE}, {}, True),
        "at its last offset": ({}, {"first_offset": 59}, True),
        "after it": ({}, {"first_offset": 60}, False),
        "at no offset": ({}, {"first_offset": None}, False),
        "the hang has no first offset": ({"first_offset": None}, {}, False),
        "the hang has no last offset": ({"last_offset": None}, {}, False),
        "another partition": ({}, {"partition": 1}, False),
        "another topic": ({}, {"topic": "refunds"}, False),
        "a fault that nothing else explains": (
            {},
            {"code": "duplicate_batch", "label": "exact"},
            False,
        ),
        "a fault that only another detector explains": (
            {},
            {"code": "delivery", "label": "lost"},
            False,
        ),
        "it already has the assumption": (
            {},
            {"assumes": ASSUMED, "certainty": "consistent_with"},
            False,
        ),
    },
)
def test_which_findings_share_the_assumption(hang, changes, expected):
    assert (
        is_weakened(replace(PIN, **changes), [replace(FINDING, **hang), ASSUMED_MISSING])
        == expected
    )
