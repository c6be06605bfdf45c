"""Undeclared applications on real clients and the old transaction protocol. See restarts/README.md."""

import json
from pathlib import Path
from shutil import unpack_archive

import pytest

from pipeline.applications.by_count import application_offsets
from pipeline.applications.streams import streams_state
from pipeline.gold.findings import run_detector
from tests.support import harness
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.slow, pytest.mark.spark, pytest.mark.full]

FOLDER = Path(__file__).parents[1] / "restarts"
TRUTH = json.loads((FOLDER / "truth.json").read_text())
FAULTS = {
    "auto-commit": "beside_transaction",
    "auto-commit-often": "beside_transaction",
    "auto-commit-large": "beside_transaction",
    "minus-one": "without_plus_one",
    "minus-one-large": "without_plus_one",
    "no-seek": "skipped_after_abort",
    "no-seek-early": "skipped_after_abort",
    "local": "outside_transaction",
}


@shared_fixture
def alarms(root):
    unpack_archive(FOLDER / "logs.tar.xz", root)
    audit = harness.read(root / "logs")
    return [
        finding
        for module in (application_offsets, streams_state)
        for finding in run_detector(module.DETECTOR, audit)
        if finding.severity != "info"
    ]


def test_only_the_faulty_applications_are_named(alarms):
    assert sorted((row.group_id, row.label) for row in alarms) == sorted(FAULTS.items())


@pytest.mark.parametrize("group", FAULTS)
def test_a_finding_holds_the_damage(alarms, group):
    (finding,) = (row for row in alarms if row.group_id == group)
    lost = set(map(tuple, TRUTH[group]["lost"]))
    assert finding.severity == "major"
    # Before a group's first commit, only the last aborted transaction counts.
    uncounted = 34 if group == "no-seek-early" else 0
    assert finding.record_count == len(lost) + TRUTH[group]["repeated_count"] - uncounted
    assert lost <= {
        (span.partition, offset)
        for span in finding.ranges
        for offset in range(span.first_offset, span.last_offset + 1)
    }
