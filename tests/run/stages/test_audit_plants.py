"""Planted faults and cut copies through Spark, many side by side in one audit.

`tests/detect` tests all of them without a verdict or reports. This file takes a few, and `make reliability` all.
"""

from pathlib import Path

import pytest
from pyspark.sql import SparkSession

from tests.planting.expected import Planted
from tests.spark.audits import list_findings, run_audit
from tests.support import cuts
from tests.support.counts import IS_LARGE, choose_count
from tests.support.plant import OLD, PLANTS, plant
from tests.support.recordings import recording
from tests.support.score import format_finding, is_alarm, matches

pytestmark = pytest.mark.spark
SOME = (
    "exact_duplicate", "illegal_transition", "orphan_producer", "torn", "crc", "lost_batch",
    "early_answer", "healed", "gap_between_segments", "partition_not_added", "resent", "repeated",
    "transaction_version", "broker_version", "group_coordinator",
)  # fmt: skip
RECORDINGS = sorted({fault.recording for fault in PLANTS.values()}) if IS_LARGE else [OLD]
_PLACE = {"topic", "transactional_id", "group_id", "producer_id"}
SHORTER = {"code": "committed_offset", "class": "beyond_end"}


@pytest.mark.full
@pytest.mark.parametrize("recorded", RECORDINGS)
def test_planted_faults_are_found(spark: SparkSession, recorded: str, tmp_path: Path) -> None:
    source = recording(recorded) / "logs"
    names = [name for name, fault in PLANTS.items() if fault.recording == recorded]
    chosen = [name for name in names if IS_LARGE or name in SOME]
    planted = {name: plant(name, source, tmp_path / name) for name in chosen}
    untouched = list_findings(run_audit(spark, source, tmp_path / "untouched", deep=True))
    assert [name for name in chosen if _is_found(planted[name], untouched)] == []
    for number, group in enumerate(_separate(planted)):
        tree = tmp_path / f"in-{number}"
        tree.mkdir()
        (tree / "0-untouched").symlink_to(source)
        for name in group:
            (tmp_path / name).rename(tree / name)
        findings = list_findings(run_audit(spark, tree, tmp_path / f"out-{number}", deep=True))
        of_group = [planted[name] for name in group]
        allowed = [wanted for fault in of_group for wanted in (fault.must, *fault.may)] + [SHORTER]
        extra = [
            format_finding(finding)
            for finding in findings
            if is_alarm(finding) and not matches(finding, allowed)
        ]
        assert extra == []
        assert [name for name in group if not _is_found(planted[name], findings)] == []


def _separate(planted: dict[str, Planted]) -> list[list[str]]:
    """Groups the faults so that no two in a group have the same place, because copies report one incident once.

    A fault without a place is reported only for the copy that was read furthest, so it gets a group of its own.
    """
    groups: list[dict[tuple[object, ...], str]] = []
    for name, fault in planted.items():
        if not fault.must.keys() & _PLACE:
            continue
        key = tuple(
            fault.must.get(field) for field in ("code", "topic", "partition", "producer_id")
        )
        group = next((group for group in groups if key not in group), None)
        if group is None:
            groups.append(group := {})
        group[key] = name
    alone = [[name] for name, fault in planted.items() if not fault.must.keys() & _PLACE]
    return [list(group.values()) for group in groups] + alone


def _is_found(planted: Planted, findings: list[dict[str, object]]) -> bool:
    wanted = planted.must
    if wanted.get("class") == "lost_tail":
        wanted = {**wanted, "class": ["lost_tail", "same_offset_other_bytes"]}
    return any(matches(finding, wanted) for finding in findings)


@pytest.mark.full
def test_cut_copies_raise_no_false_alarm(spark: SparkSession, tmp_path: Path) -> None:
    """Grace and skew scaled to a recording that lasts seconds."""
    how = cuts.Options(spread=0.3, latest=0.5)
    cuts.cut_several(
        recording("02") / "logs", tmp_path / "in", choose_count(usual=6, large=40), 7_000, how
    )
    result = run_audit(
        spark, tmp_path / "in", tmp_path / "out", marker_grace_ms=150, clock_skew_ms=20,
        transaction_state_partitions=4,
    )  # fmt: skip
    assert [format_finding(finding) for finding in list_findings(result) if is_alarm(finding)] == []
    # The cut logs lie beside checkpoints of the whole recording, which show what they lack.
    assert result.exit_code == 3
    assert any("recovery point" in doubt for doubt in result.summary["could_not_judge"])
