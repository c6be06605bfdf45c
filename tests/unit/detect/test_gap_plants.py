"""Each cause of missing sequence numbers, planted into a real recording; the untouched recording has none."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from pipeline.detect import sequence_gap
from pipeline.detect.sequence_gap import CAUSES
from tests import builders, harness, log_layout
from tests.plant import OLD
from tests.planting import in_gaps
from tests.planting.copied import CopiedLogs
from tests.recordings import recording

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("edit", in_gaps.CAUSES, ids=lambda edit: edit.__name__)
def test_a_cause_is_named(edit, tmp_path: Path) -> None:
    logs = CopiedLogs(recording(OLD) / "logs", tmp_path / "logs")
    wanted = edit(logs).must
    findings = list(sequence_gap.find(harness.read(logs.path)))
    (finding,) = [row for row in findings if row.producer_id == in_gaps.PRODUCER_ID]
    assert (finding.label, finding.severity) == (wanted["class"], wanted["severity"])
    assert finding.first_offset == wanted["first_offset"]
    assert f"Probable cause: {CAUSES[in_gaps.CAUSES[edit]]}." in finding.explanation


@pytest.mark.parametrize("edit", in_gaps.TWINS, ids=lambda edit: edit.__name__)
def test_a_twin_has_no_gap(edit: Callable[[CopiedLogs], None], tmp_path: Path) -> None:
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


def test_the_recording_has_no_gap() -> None:
    assert list(sequence_gap.find(harness.read(recording(OLD) / "logs"))) == []
