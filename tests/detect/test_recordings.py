"""Every recording, once audited, holds exactly what it is expected to hold."""

import pytest

from pipeline.run.run_name import find_newest_ms
from tests.support import harness
from tests.support.recordings import all_recordings
from tests.support.score import find_mismatches, read_expectation
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.slow, pytest.mark.spark]


@shared_fixture
def audited(folder):
    audit = harness.read(folder / read_expectation(folder).get("input", "logs"))
    return audit, audit.findings


@pytest.mark.parametrize("folder", all_recordings(), ids=lambda folder: folder.name)
def test_a_recording_holds_what_it_is_expected_to_hold(audited, folder):
    audit, findings = audited
    assert find_mismatches(findings, read_expectation(folder)) == []
    # The name of a run takes its time from the ends of the logs, before the ingest.
    times = {replica.read_until_ms for replica in audit.replicas} - {None}
    assert find_newest_ms(audit.plan.files) == max(times)
