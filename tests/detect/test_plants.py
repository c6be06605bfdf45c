"""Every planted fault is found, and nothing else causes an alarm."""

import shutil
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from pipeline.detect import sequence_gap, served_offset
from pipeline.detect.sequence_gap import CAUSES
from pipeline.gold.findings import run_detector
from pipeline.gold.registry.detectors import DETECTORS
from pipeline.settings.config import Config
from tests.planting import in_gaps, in_offsets
from tests.planting.copied import CopiedLogs
from tests.support import builders, harness, log_layout
from tests.support.counts import IS_LARGE
from tests.support.plant import OLD, PLANTS, QUICK_PLANTS, plant
from tests.support.recordings import recording
from tests.support.score import format_finding, is_alarm, matches
from tests.support.shared_fixtures import shared_fixture

pytestmark = pytest.mark.spark

SHORTER = {"code": "committed_offset", "class": "beyond_end"}
"""A batch that was taken out leaves groups with offsets beyond the end."""
OTHER = {"lost_tail": [{"code": "replica_divergence", "class": "same_offset_other_bytes"}]}
"""The new leader continued where the tail was lost, so both classes are true."""
_expected = {}
"""What has to be found of each fault that was planted so far."""


@shared_fixture
def audited_plant(name):
    """Returns the findings, what one of them must match, and what each alarm must match."""
    with TemporaryDirectory() as root:
        logs = Path(root, "logs")
        planted = plant(name, recording(PLANTS[name].recording) / "logs", logs)
        _expected[name] = planted.must
        deep = IS_LARGE or planted.must["code"] in (
            "content_duplicate",
            "duplicate_batch",
            "damaged_log",
        )
        findings = harness.find(logs, Config(deep=deep))
    wanted = [planted.must, *OTHER.get(name, [])]
    return findings, wanted, [*wanted, *planted.may, SHORTER]


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(name, marks=() if name in QUICK_PLANTS.values() else pytest.mark.slow)
        for name in sorted(PLANTS)
    ],
)
def test_a_planted_fault(audited_plant, name):
    findings, wanted, allowed = audited_plant
    assert name not in QUICK_PLANTS.values() or QUICK_PLANTS[wanted[0]["code"]] == name
    extra = [
        format_finding(finding)
        for finding in findings
        if is_alarm(finding) and not matches(finding, allowed)
    ]
    assert extra == []
    is_found = any(matches(finding, wanted) for finding in findings)
    assert is_found, [format_finding(finding) for finding in findings]


@shared_fixture
def findings_after_window(root, name):
    planted = plant(name, recording(PLANTS[name].recording) / "logs", root / "logs")
    return planted, harness.find_with(planted.must["code"], root / "logs")


@pytest.mark.slow
@pytest.mark.parametrize("name", ["race_regression", "healed"])
def test_a_lower_commit_after_a_window_is_reported(findings_after_window):
    planted, findings = findings_after_window
    races = [
        finding
        for finding in findings
        if finding["code"] == "offset_race" and finding["class"] != "window"
    ]
    assert [matches(finding, planted.must) for finding in races] == [True]


@shared_fixture
def findings_after_reset(root):
    source = recording(PLANTS["race_regression"].recording) / "logs"
    in_offsets.set_back(CopiedLogs(source, root / "logs"))
    return harness.find_with("offset_race", root / "logs")


@pytest.mark.slow
def test_an_offset_that_a_tool_set_back_is_no_race(findings_after_reset):
    """Neither `kafka-consumer-groups --reset-offsets` nor the reset tool of Kafka Streams uses a transaction."""
    assert {
        finding["class"] for finding in findings_after_reset if finding["code"] == "offset_race"
    } == {"window"}


@shared_fixture
def findings_of_deleted_offset(root, difference):
    source = recording(PLANTS["deleted_at_join"].recording) / "logs"
    planted = in_offsets.deleted_at_join(CopiedLogs(source, root / "logs"), **difference)
    return planted, harness.find_with(planted.must["code"], root / "logs")


@pytest.mark.slow
@pytest.mark.parametrize(
    "difference",
    [{}, {"commit_age_ms": 3_600_000}, {"empty_ms": 7 * 86_400_000}, {"join_ms": 300_001},
     {"members": (1, 1)}, {"members": (0, 0)}, {"next_generation": 1}],
    ids=str,
)  # fmt: skip
def test_only_an_old_offset_deleted_at_a_join_is_reported(findings_of_deleted_offset, difference):
    planted, found = findings_of_deleted_offset
    findings = [row for row in found if matches(row, planted.must)]
    assert len(findings) == (0 if difference else 1)
    # The recording proves brokers that have the fix.
    assert not any("KAFKA-13636" in row["advice"] for row in findings)


@pytest.mark.slow
def test_each_class_has_a_plant(tmp_path):
    has_plant = set()
    for name, fault in PLANTS.items():
        must = (
            _expected.get(name)
            or plant(name, recording(fault.recording) / "logs", tmp_path / name).must
        )
        labels = must["class"] if isinstance(must["class"], list) else [must["class"]]
        has_plant |= {(must["code"], label) for label in labels}
        shutil.rmtree(tmp_path / name, ignore_errors=True)
    # The faults of applications are not planted: `tests/applications` has recordings of real ones.
    of_brokers = [detector for detector in DETECTORS if not detector.is_about_applications]
    listed = {(detector.code, entry.name) for detector in of_brokers for entry in detector.classes}
    # `tests/defects` has recordings of these.
    recorded = {("committed_offset", "unstable"), ("visibility", "outcome_removed")}
    # No file can hold these. `tests/fetch/test_served_offsets.py` has them.
    recorded |= {(entry.code, entry.name) for entry in served_offset.CLASSES}
    # It needs two runs, which `tests/replicas/test_truncations.py` has.
    recorded.add(("replica_divergence", "truncated_log"))
    # It needs an input without payloads, which `tests/detect/test_new_epochs.py` has.
    recorded.add(("duplicate_batch", "epoch_overlap"))
    assert has_plant == listed - recorded


@shared_fixture
def gaps_with_cause(root, edit):
    logs = CopiedLogs(recording(OLD) / "logs", root / "logs")
    wanted = edit(logs).must
    findings = list(sequence_gap.find(harness.read(logs.path)))
    return wanted, findings


@pytest.mark.slow
@pytest.mark.parametrize("edit", in_gaps.CAUSES, ids=lambda edit: edit.__name__)
def test_the_cause_of_a_sequence_gap_is_named(gaps_with_cause, edit):
    wanted, findings = gaps_with_cause
    (finding,) = [row for row in findings if row.producer_id == in_gaps.PRODUCER_ID]
    assert (finding.label, finding.severity) == (wanted["class"], wanted["severity"])
    assert finding.first_offset == wanted["first_offset"]
    assert CAUSES[in_gaps.CAUSES[edit]] in finding.explanation


@shared_fixture
def gaps_of_twin(root, edit):
    logs = CopiedLogs(recording(OLD) / "logs", root / "logs")
    edit(logs)
    return list(sequence_gap.find(harness.read(logs.path)))


@pytest.mark.slow
@pytest.mark.parametrize("edit", in_gaps.TWINS, ids=lambda edit: edit.__name__)
def test_a_similar_healthy_log_has_no_sequence_gap(gaps_of_twin):
    assert gaps_of_twin == []


@shared_fixture
def gaps_of_late_first_sequence(root, offset):
    log = log_layout.LogDir(root)
    log.segment("t", 0, [builders.batch(offset, producer_id=7, producer_epoch=0, base_sequence=17)])
    log.finish()
    return list(run_detector(sequence_gap.DETECTOR, harness.read(root)))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("offset", "expected"), [(0, [("lost", "info", "consistent_with")]), (9, [])]
)
def test_a_late_first_sequence_counts_only_in_a_complete_log(gaps_of_late_first_sequence, expected):
    """KAFKA-15591: the first request to a new partition was lost. A recreated topic looks the same."""
    assert [
        (row.label, row.severity, row.certainty) for row in gaps_of_late_first_sequence
    ] == expected
