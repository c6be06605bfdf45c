"""Every planted fault is found without Spark, and nothing else causes an alarm."""

import shutil

import pytest

from pipeline.detect import sequence_gap
from pipeline.detect.pages import CLASSES
from pipeline.detect.sequence_gap import CAUSES
from pipeline.settings.config import Config
from tests import builders, harness, log_layout
from tests.plant import OLD, PLANTS, plant
from tests.planting import in_gaps, in_offsets
from tests.planting.copied import CopiedLogs
from tests.recordings import recording
from tests.score import format_finding, is_alarm, matches
from tests.tally import Tally

pytestmark = pytest.mark.slow


TALLY = Tally()
SHORTER = {"code": "committed_offset", "class": "beyond_end"}
"""A batch that was taken out leaves groups with offsets beyond the end."""
OTHER = {"lost_tail": [{"code": "replica_divergence", "class": "same_offset_other_bytes"}]}
"""The new leader continued where the tail was lost, so both classes are true."""


@pytest.mark.parametrize("name", sorted(PLANTS))
def test_a_planted_fault(name, tmp_path):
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
def test_a_lower_commit_after_a_window_is_reported(name, tmp_path):
    planted = plant(name, recording(PLANTS[name].recording) / "logs", tmp_path / "logs")
    findings = harness.find(tmp_path / "logs")
    races = [
        finding
        for finding in findings
        if finding["code"] == "offset_race" and finding["class"] != "window"
    ]
    assert [matches(finding, planted.must) for finding in races] == [True]


def test_an_offset_that_a_tool_set_back_is_no_race(tmp_path):
    """Neither `kafka-consumer-groups --reset-offsets` nor the reset tool of Kafka Streams uses a transaction."""
    source = recording(PLANTS["race_regression"].recording) / "logs"
    in_offsets.set_back(CopiedLogs(source, tmp_path / "logs"))
    findings = harness.find(tmp_path / "logs")
    assert {finding["class"] for finding in findings if finding["code"] == "offset_race"} == {
        "window"
    }


@pytest.mark.parametrize(
    "difference",
    [{}, {"commit_age_ms": 3_600_000}, {"empty_ms": 7 * 86_400_000}, {"join_ms": 300_001},
     {"members": (1, 1)}, {"members": (0, 0)}, {"next_generation": 1}],
    ids=str,
)  # fmt: skip
def test_only_an_old_offset_deleted_at_a_join_is_reported(difference, tmp_path):
    source = recording(PLANTS["deleted_at_join"].recording) / "logs"
    planted = in_offsets.deleted_at_join(CopiedLogs(source, tmp_path / "logs"), **difference)
    findings = [row for row in harness.find(tmp_path / "logs") if matches(row, planted.must)]
    assert len(findings) == (0 if difference else 1)
    # The recording proves brokers that have the fix.
    assert not any("KAFKA-13636" in row["advice"] for row in findings)


def test_each_class_has_a_plant(tmp_path):
    has_plant = set()
    for name, fault in PLANTS.items():
        must = plant(name, recording(fault.recording) / "logs", tmp_path / name).must
        labels = must["class"] if isinstance(must["class"], list) else [must["class"]]
        has_plant |= {(must["code"], label) for label in labels}
        shutil.rmtree(tmp_path / name)
    listed = {(code, entry.name) for code, every in CLASSES.items() for entry in every}
    assert has_plant == listed


@pytest.mark.alone
def test_recall_and_precision_of_each_detector():
    """Counts the planted faults of the tests above."""
    print("\n".join(["", *TALLY.lines()]))
    assert not TALLY.false
    assert TALLY.detected == TALLY.planted


@pytest.mark.parametrize("edit", in_gaps.CAUSES, ids=lambda edit: edit.__name__)
def test_the_cause_of_a_sequence_gap_is_named(edit, tmp_path):
    logs = CopiedLogs(recording(OLD) / "logs", tmp_path / "logs")
    wanted = edit(logs).must
    findings = list(sequence_gap.find(harness.read(logs.path)))
    (finding,) = [row for row in findings if row.producer_id == in_gaps.PRODUCER_ID]
    assert (finding.label, finding.severity) == (wanted["class"], wanted["severity"])
    assert finding.first_offset == wanted["first_offset"]
    assert f"Probable cause: {CAUSES[in_gaps.CAUSES[edit]]}." in finding.explanation


@pytest.mark.parametrize("edit", in_gaps.TWINS, ids=lambda edit: edit.__name__)
def test_a_similar_healthy_log_has_no_sequence_gap(edit, tmp_path):
    logs = CopiedLogs(recording(OLD) / "logs", tmp_path / "logs")
    edit(logs)
    assert list(sequence_gap.find(harness.read(logs.path))) == []


@pytest.mark.parametrize(
    ("offset", "expected"), [(0, [("lost", "info", "consistent_with")]), (9, [])]
)
def test_a_late_first_sequence_counts_only_in_a_complete_log(offset, expected, tmp_path):
    """KAFKA-15591: the first request to a new partition was lost. A recreated topic looks the same."""
    log = log_layout.LogDir(tmp_path)
    log.segment("t", 0, [builders.batch(offset, producer_id=7, producer_epoch=0, base_sequence=17)])
    log.finish()
    findings = sequence_gap.find(harness.read(tmp_path))
    assert [(row.label, row.severity, row.certainty) for row in findings] == expected
