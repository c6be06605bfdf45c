"""Findings that have one cause, such as a hanging transaction and the partition that it blocks."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from jobs import cli
from pipeline.report.causes import find_effects
from pipeline.report.examples import covers, format_location, sort_findings
from tests import stored_output
from tests.stored_output import RUN_ID, finding, summary


def _build_pair(partition: int) -> list[dict[str, Any]]:
    pinned = finding(partition=partition, code="lso_pinned", **{"class": "pinned"})
    return [pinned, finding(partition=partition)]


def test_an_effect_comes_after_all_causes_of_its_severity() -> None:
    findings = [
        *_build_pair(0),
        *_build_pair(1),
        finding(code="zombie_write", severity="major", partition=2),
    ]
    assert [row["code"] for row in sort_findings(findings)] == [
        "hanging_transaction", "hanging_transaction", "lso_pinned", "lso_pinned", "zombie_write",
    ]  # fmt: skip
    assert find_effects(findings) == {
        findings[0]["finding_id"]: findings[1]["finding_id"],
        findings[2]["finding_id"]: findings[3]["finding_id"],
    }


@pytest.mark.parametrize(
    "other", [{"first_offset": 5}, {"producer_id": 8}, {"partition": 1}, {"status": "resolved"}]
)
def test_a_pin_of_another_transaction_is_no_effect(other: dict[str, Any]) -> None:
    pinned, cause = _build_pair(0)
    assert find_effects([pinned, cause | other]) == {}


HANGING = {"first_offset": 4, "last_offset": 9}


@pytest.mark.parametrize(
    ("other", "is_effect"),
    [
        ({"code": "write_outside_transaction", "class": "after_completion", "first_offset": 4}, True),
        ({"code": "zombie_write", "class": "after_fence", "first_offset": 7}, True),
        ({"code": "zombie_write", "class": "after_fence", "first_offset": 10}, False),
        ({"code": "zombie_write", "class": "after_fence", "first_offset": 7, "partition": 1}, False),
        ({"code": "duplicate_batch", "class": "exact", "first_offset": 7}, False),
        ({"code": "marker_audit", "class": "missing", "first_offset": 389}, True),
        ({"code": "marker_audit", "class": "missing", "first_offset": 389, "last_timestamp_ms": 1}, False),
        ({"code": "committed_offset", "class": "blocked", "first_offset": 7}, False),
    ],
)  # fmt: skip
def test_what_lies_in_an_open_transaction_has_its_cause(
    other: dict[str, Any], is_effect: bool
) -> None:
    effect = finding(**other)
    cause = finding(**HANGING)
    assert find_effects([effect, cause]) == (
        {effect["finding_id"]: cause["finding_id"]} if is_effect else {}
    )


def test_blocked_commits_wait_for_the_open_transaction_in_the_offsets_topic() -> None:
    cause = finding(topic="__consumer_offsets", partition=3, **HANGING)
    blocked = {"code": "committed_offset", "class": "blocked", "topic": "in", "first_offset": 5}
    effect, stranger = finding(**blocked, group_id="g"), finding(**blocked, producer_id=8)
    assert find_effects([effect, stranger, cause]) == {effect["finding_id"]: cause["finding_id"]}


def test_an_old_instance_is_one_cause_wherever_it_wrote() -> None:
    zombie = {"code": "zombie_write", "class": "epoch_regressed"}
    first, second = finding(**zombie), finding(**zombie, partition=1)
    other = finding(**zombie, partition=2, producer_epoch=1)
    assert find_effects([first, second, other]) == {second["finding_id"]: first["finding_id"]}


def test_a_decision_that_nobody_carried_out_is_one_cause_in_all_partitions() -> None:
    stuck = [finding(partition=number, **{"class": "prepare_stuck"}) for number in (0, 1)]
    pinned = finding(partition=1, code="lso_pinned", **{"class": "pinned"})
    first = stuck[0]["finding_id"]
    assert find_effects([*stuck, pinned]) == dict.fromkeys(
        (stuck[1]["finding_id"], pinned["finding_id"]), first
    )
    strays = [finding(partition=number, **{"class": "not_in_transaction"}) for number in (0, 1)]
    assert find_effects(strays) == {}


def test_a_marker_that_is_missing_everywhere_is_one_cause() -> None:
    missing = [
        finding(code="marker_audit", partition=number, **{"class": "missing"}) for number in (0, 1)
    ]
    later = finding(code="marker_audit", partition=1, first_offset=9, **{"class": "missing"})
    assert find_effects([*missing, later]) == {missing[1]["finding_id"]: missing[0]["finding_id"]}


def test_two_findings_about_the_same_bytes_have_one_cause() -> None:
    early = [
        finding(code=code, **{"class": "early_completion"})
        for code in ("offset_race", "marker_audit")
    ]
    assert find_effects(early) == {early[0]["finding_id"]: early[1]["finding_id"]}


def test_screen_page_and_summary_count_the_cause_once(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    stored_output.write(
        tmp_path, stored_output.tables([*_build_pair(0), *_build_pair(1)]), summary()
    )
    assert cli.run(["gate", "--output", str(tmp_path), "--now", "2026-11-26T03:00:00Z"]) == 1
    sentence = "4 findings at or above major, proven, from 2 causes"
    screen = " ".join(capsys.readouterr().out.split())
    assert screen.startswith(f"FAILED: {sentence}")
    directory = tmp_path / "runs" / RUN_ID
    gate = json.loads((directory / "summary.json").read_text())["gate"]
    assert (gate["failing"], gate["effects"]) == (4, 2)
    assert sentence in (directory / "summary.md").read_text()
    page = (directory / "report.html").read_text()
    assert sentence in page
    assert page.count('<h3>Of the same cause</h3>\n<details class="finding') == 2
    assert (directory / "summary.md").read_text().count("- **CRITICAL**") == 2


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
    assert format_location(finding(**changes)) == location
    assert covers(finding(**changes), "orders", 0, 0) == (not changes)
