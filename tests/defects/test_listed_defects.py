"""The list of known defects claims only what the recordings show."""

import pytest

from pipeline.replay.known_defects import Detection, list_upgrades, read_defects
from pipeline.replay.version_bounds import parse_version
from tests.defects.record import RECORDINGS, read_truth
from tests.defects.scenario import load_scenario
from tools.defects import render_page

REPRODUCED = {defect.id.lower(): defect for defect in read_defects().values() if defect.reproduced}


def test_exactly_the_recorded_defects_count_as_reproduced():
    assert {file.parent.name for file in RECORDINGS.glob("*/affected.tar.gz")} == set(REPRODUCED)


@pytest.mark.parametrize("name", REPRODUCED)
def test_an_entry_has_the_releases_of_its_recording(name):
    defect = REPRODUCED[name]
    scenario = load_scenario(name)
    assert defect.reproduced.affected == scenario.affected
    assert defect.affects(parse_version(scenario.affected))
    assert defect.reproduced.fixed == (scenario.fixed or "")
    assert (RECORDINGS / name / "fixed.tar.gz").exists() == bool(scenario.fixed)


@pytest.mark.parametrize("name", REPRODUCED)
def test_an_entry_names_a_class_that_its_recording_must_have(name):
    defect = REPRODUCED[name]
    truth = read_truth(RECORDINGS / name, "affected")
    kinds = {expected.kind for expected in load_scenario(name).expect(truth)}
    assert kinds.isdisjoint(defect.classes) == (defect.audit is Detection.CANNOT_SEE)


def test_the_page_names_each_defect_that_an_upgrade_can_add():
    page = render_page()
    for defect in read_defects().values():
        entry = page.split(f"\n## {defect.id}\n")[1].split("\n## ")[0]
        line = entry.partition("**Upgrade**")[2].partition("\n")[0]
        for upgrade in list_upgrades(defect):
            assert upgrade.release in line
            assert all(f"[{gained.id}]" in line for gained in upgrade.gained)
