"""Every planted fault is found without Spark, and nothing else causes an alarm."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

import pytest

from pipeline.detector_pages import CLASSES
from pipeline.settings.config import Config
from tests import harness
from tests.plant import PLANTS, plant
from tests.planting import in_offsets
from tests.planting.copied import CopiedLogs
from tests.recordings import recording
from tests.score import format_finding, is_alarm, matches
from tests.tally import Tally

pytestmark = pytest.mark.slow


TALLY = Tally()
SHORTER = {"code": "committed_offset", "class": "beyond_end"}
"""A batch that was taken out leaves groups with offsets behind the end."""
OTHER = {"lost_tail": [{"code": "replica_divergence", "class": "same_offset_other_bytes"}]}
"""The new leader wrote on where the tail was lost: both are true."""


@pytest.mark.parametrize("name", sorted(PLANTS))
def test_a_planted_fault(name: str, tmp_path: Path) -> None:
    planted = plant(name, recording(PLANTS[name].recording) / "logs", tmp_path / "logs")
    findings = harness.find(tmp_path / "logs", Config(deep=True))
    wanted = [planted.must, *OTHER.get(name, [])]
    allowed = [*wanted, *planted.may, SHORTER]
    extra = [
        format_finding(finding)
        for finding in findings
        if is_alarm(finding) and not matches(finding, allowed)
    ]
    assert extra == []
    if planted.must.get("severity") != "info" and planted.must["code"] != "manual_abort":
        is_found = TALLY.add(str(planted.must["code"]), wanted, findings, allowed)
    else:
        is_found = any(matches(finding, wanted) for finding in findings)
    assert is_found, [format_finding(finding) for finding in findings]


@pytest.mark.parametrize("name", ["race_regression", "healed"])
def test_a_lower_commit_after_a_window_is_reported(name: str, tmp_path: Path) -> None:
    planted = plant(name, recording(PLANTS[name].recording) / "logs", tmp_path / "logs")
    findings = harness.find(tmp_path / "logs", Config())
    races = [
        finding
        for finding in findings
        if finding["code"] == "offset_race" and finding["class"] != "window"
    ]
    assert [matches(finding, planted.must) for finding in races] == [True]


def test_an_offset_that_a_tool_set_back_is_no_race(tmp_path: Path) -> None:
    """Neither `kafka-consumer-groups --reset-offsets` nor the reset tool of Kafka Streams uses a transaction."""
    source = recording(PLANTS["race_regression"].recording) / "logs"
    in_offsets.set_back(CopiedLogs(source, tmp_path / "logs"))
    findings = harness.find(tmp_path / "logs", Config())
    assert {finding["class"] for finding in findings if finding["code"] == "offset_race"} == {
        "window"
    }


@pytest.mark.parametrize(
    "difference",
    [{}, {"commit_age_ms": 3_600_000}, {"empty_ms": 7 * 86_400_000}, {"join_ms": 300_001},
     {"members": (1, 1)}, {"members": (0, 0)}, {"next_generation": 1}],
    ids=str,
)  # fmt: skip
def test_only_an_old_offset_deleted_at_a_join_is_reported(
    difference: dict[str, Any], tmp_path: Path
) -> None:
    source = recording(PLANTS["deleted_at_join"].recording) / "logs"
    planted = in_offsets.deleted_at_join(CopiedLogs(source, tmp_path / "logs"), **difference)
    findings = [row for row in harness.find(tmp_path / "logs") if matches(row, planted.must)]
    assert len(findings) == (0 if difference else 1)
    # The recording proves brokers that have the fix.
    assert not any("KAFKA-13636" in row["advice"] for row in findings)


def test_each_class_has_a_plant(tmp_path: Path) -> None:
    has_plant = set()
    for name, fault in PLANTS.items():
        must = plant(name, recording(fault.recording) / "logs", tmp_path / name).must
        labels = must["class"] if isinstance(must["class"], list) else [must["class"]]
        has_plant |= {(must["code"], label) for label in labels}
        shutil.rmtree(tmp_path / name)
    listed = {(code, entry.name) for code, every in CLASSES.items() for entry in every}
    assert has_plant == listed


def test_recall_and_precision_of_each_detector() -> None:
    """Counts the planted faults of the tests above."""
    print("\n".join(["", *TALLY.lines()]))
    assert not TALLY.false
    assert TALLY.found == TALLY.planted
