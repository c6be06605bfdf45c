"""The audit reports each recorded defect with its records, and not on the release that fixes it."""

from shutil import unpack_archive

import pytest

from tests.defects.checking import audit_recording, list_mismatches
from tests.defects.record import RECORDINGS, read_truth
from tests.defects.scenario import list_cases, load_scenario
from tests.support import harness
from tests.support.shared_fixtures import shared_fixture

pytestmark = pytest.mark.slow


@shared_fixture
def findings(root, name, side):
    return audit_recording(name, side, RECORDINGS / name, root)


@pytest.mark.parametrize(("name", "side"), list_cases())
def test_the_findings_agree_with_the_truth(findings, name, side):
    scenario = load_scenario(name)
    truth = read_truth(RECORDINGS / name, side)
    assert truth["release"] == scenario.releases[side]
    mismatches = list_mismatches(scenario, side, truth, findings)
    assert not mismatches, "\n".join(mismatches)


@shared_fixture
def findings_before_restart(root, side):
    unpack_archive(RECORDINGS / "kafka-17635" / f"{side}.tar.gz", root)
    return harness.find(root / "before-restart")


@pytest.mark.parametrize("side", ["affected", "fixed"])
def test_the_purge_of_17635_shows_without_a_declaration_before_the_restart(
    findings_before_restart, side
):
    overtaken = [row for row in findings_before_restart if row["class"] == "overtaken"]
    assert len(overtaken) == (side == "affected")
    assert all(row["severity"] != "info" and "KAFKA-17635" in row["advice"] for row in overtaken)
