"""A broken rule turns the suite red: the tests that guard it are run against it.

`tests/fuzz/test_mutate.py` checks the same for a decoder that crashes.
"""

import pytest

from pipeline.detect import duplicate_batch
from pipeline.gold import findings
from tests.e2e.processes import run_module
from tests.reliability.broken import BREAKS
from tests.support import harness
from tests.support.recordings import recording
from tests.support.score import find_mismatches, read_expectation

pytestmark = [pytest.mark.spark, pytest.mark.slow]

PLANTED = "tests/detect/test_plants.py::test_a_planted_fault"
AUDITED = "tests/detect/test_recordings.py::test_a_recording_holds_what_it_is_expected_to_hold"
GUARDS = {
    "no_duplicate": f"{PLANTED}[exact_duplicate]",
    "no_open_run": f"{PLANTED}[orphan_producer]",
    "every_step_illegal": f"{AUDITED}[01-happy-path-4.1-tv2]",
    "no_illegal_step": f"{PLANTED}[illegal_transition]",
}
PYTEST = ("pytest", "-p", "tests.reliability.broken")


@pytest.mark.full
def test_the_guards_pass_while_no_rule_is_broken() -> None:
    whole = run_module(*PYTEST, *GUARDS.values(), AUDIT_BREAK="")
    assert whole.returncode == 0, whole.stdout


@pytest.mark.full
@pytest.mark.parametrize("broken", BREAKS)
def test_a_broken_rule_turns_the_suite_red(broken: str) -> None:
    red = run_module(*PYTEST, GUARDS[broken], AUDIT_BREAK=broken)
    assert red.returncode == 1, red.stdout
    assert "FAILED" in red.stdout


def test_a_silent_detector_turns_the_audit_of_a_recording_red(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    others = [
        detector for detector in findings.DETECTORS if detector is not duplicate_batch.DETECTOR
    ]
    monkeypatch.setattr(findings, "DETECTORS", others)
    folder = recording("08a")
    problems = find_mismatches(harness.find(folder / "logs"), read_expectation(folder))
    assert any("duplicate_batch" in problem for problem in problems), problems
