"""Every recording, once audited, holds exactly what it is expected to hold."""

import pytest

from tests.support import harness
from tests.support.recordings import all_recordings
from tests.support.score import find_mismatches, read_expectation
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.slow, pytest.mark.spark]


@shared_fixture
def findings_and_expectation(folder):
    expect = read_expectation(folder)
    findings = harness.find(folder / expect.get("input", "logs"))
    return expect, findings


@pytest.mark.parametrize("folder", all_recordings(), ids=lambda folder: folder.name)
def test_a_recording_holds_what_it_is_expected_to_hold(findings_and_expectation):
    expect, findings = findings_and_expectation
    assert find_mismatches(findings, expect) == []
