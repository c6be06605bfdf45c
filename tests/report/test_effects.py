"""Findings that have one cause, such as a hanging transaction and the partition that it blocks."""

from dataclasses import replace
from typing import Any

import pytest

from pipeline.model.finding import Finding
from pipeline.report.causes import find_effects
from pipeline.report.examples import covers, format_location, sort_findings
from tests.support.stored_output import make_finding


def _build(name: str, **columns: Any) -> Finding:
    code, label = name.split("/")
    return make_finding(code=code, **{"class": label}, **columns)


def _build_pair(partition: int) -> list[Finding]:
    return [_build("lso_pinned/pinned", partition=partition), make_finding(partition=partition)]


def test_an_effect_comes_after_all_causes_of_its_severity() -> None:
    findings = [
        *_build_pair(0),
        *_build_pair(1),
        make_finding(code="zombie_write", severity="major", partition=2),
    ]
    assert [row.code for row in sort_findings(findings)] == [
        "hanging_transaction", "hanging_transaction", "lso_pinned", "lso_pinned", "zombie_write",
    ]  # fmt: skip
    assert find_effects(findings) == {
        findings[0].finding_id: findings[1].finding_id,
        findings[2].finding_id: findings[3].finding_id,
    }


PINNED = _build("lso_pinned/pinned")
HANGING = make_finding(first_offset=4, last_offset=9)
HANGING_COMMIT = replace(HANGING, topic="__consumer_offsets", partition=3)
FENCED, REGRESSED = "zombie_write/after_fence", "zombie_write/epoch_regressed"
MISSING, BLOCKED = "marker_audit/missing", "committed_offset/blocked"


@pytest.mark.parametrize(
    ("cause", "other", "is_effect"),
    [
        (make_finding(first_offset=5), PINNED, False),
        (make_finding(producer_id=8), PINNED, False),
        (make_finding(partition=1), PINNED, False),
        (make_finding(status="resolved"), PINNED, False),
        (HANGING, _build("write_outside_transaction/after_completion", first_offset=4), True),
        (HANGING, _build(FENCED, first_offset=7), True),
        (HANGING, _build(FENCED, first_offset=10), False),
        (HANGING, _build(FENCED, first_offset=7, partition=1), False),
        (HANGING, _build("duplicate_batch/exact", first_offset=7), False),
        (HANGING, _build(MISSING, first_offset=389), True),
        (HANGING, _build(MISSING, first_offset=389, last_timestamp_ms=1), False),
        (HANGING, _build(BLOCKED, first_offset=7), False),
        (HANGING_COMMIT, _build(BLOCKED, first_offset=5, group_id="g"), True),
        (HANGING_COMMIT, _build(BLOCKED, first_offset=5, producer_id=8), False),
        (_build("marker_audit/early_completion"), _build("offset_race/early_completion"), True),
    ],
)
def test_the_cause_is_a_finding_of_another_detector(cause, other, is_effect):
    expected = {other.finding_id: cause.finding_id} if is_effect else {}
    assert find_effects([other, cause]) == expected


@pytest.mark.parametrize(
    ("name", "difference", "is_one_cause"),
    [
        (REGRESSED, {}, True),
        (REGRESSED, {"producer_epoch": 1}, False),
        (MISSING, {}, True),
        (MISSING, {"first_offset": 9}, False),
        ("hanging_transaction/not_in_transaction", {}, False),
    ],
)
def test_one_fault_shows_in_two_partitions(name, difference, is_one_cause):
    first, second = _build(name), _build(name, partition=1, **difference)
    expected = {second.finding_id: first.finding_id} if is_one_cause else {}
    assert find_effects([first, second]) == expected


def test_the_effect_of_an_effect_points_at_the_root_cause() -> None:
    stuck = [_build("hanging_transaction/prepare_stuck", partition=number) for number in (0, 1)]
    findings = [*stuck, replace(PINNED, partition=1)]
    root_id, *effect_ids = (row.finding_id for row in findings)
    assert find_effects(findings) == dict.fromkeys(effect_ids, root_id)


@pytest.mark.parametrize(
    ("changes", "location"),
    [
        ({}, "orders-0 offset 0"),
        ({"group_id": "g"}, "orders-0 (__consumer_offsets offset 0)"),
        ({"group_id": "g", "topic": "__consumer_offsets"}, "__consumer_offsets-0 offset 0"),
        ({"code": "marker_audit", "class": "missing"}, "orders-0 (__transaction_state offset 0)"),
    ],
)
def test_an_offset_of_another_topic_is_marked(changes: dict[str, Any], location: str) -> None:
    assert format_location(make_finding(**changes)) == location
    assert covers(make_finding(**changes), "orders", 0, 0) == (not changes)


def test_what_blocks_consumers_comes_before_an_equally_severe_fault() -> None:
    duplicate = _build("duplicate_batch/exact", partition=7)
    pinned, hanging = _build_pair(0)
    assert sort_findings([duplicate, pinned, hanging]) == [hanging, duplicate, pinned]


@pytest.mark.parametrize(
    "name",
    [
        "application_offsets/repeated_output",
        "declared_application/extra_output",
        "delivery/repeated",
    ],
)
def test_a_lower_commit_belongs_to_the_repeats_of_its_group(name: str) -> None:
    repeat = _build(name, severity="major", group_id="billing", partition=None)
    own = _build("committed_offset/regressed", severity="minor", group_id="billing", partition=1)
    other = _build("committed_offset/regressed", severity="minor", group_id="stock", partition=2)
    assert find_effects([own, other, repeat]) == {own.finding_id: repeat.finding_id}
