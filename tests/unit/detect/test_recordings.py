"""Every recording, audited without Spark: exactly what it is expected to hold."""

import pytest

from tests import harness
from tests.recordings import all_recordings
from tests.score import find_mismatches, read_expectation

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("folder", all_recordings(), ids=lambda folder: folder.name)
def test_a_recording_holds_what_it_is_expected_to_hold(folder):
    expect = read_expectation(folder)
    assert find_mismatches(harness.find(folder / expect.get("input", "logs")), expect) == []
