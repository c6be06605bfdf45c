"""A broken rule turns the suite red: the test that guards it is run against it. `broken.py` lists the rules.

`tests/fuzz/test_mutate.py` checks the same for a decoder that crashes.
"""

import re

import pytest

from pipeline.detect import duplicate_batch
from pipeline.gold import findings
from pipeline.gold.registry.detectors import DETECTORS
from tests.e2e.processes import run_module
from tests.reliability.broken import BREAKS, OF_DETECTORS
from tests.support import harness
from tests.support.recordings import recording
from tests.support.score import find_mismatches, read_expectation


def test_each_detector_has_a_broken_rule():
    assert OF_DETECTORS.keys() == {detector.code for detector in DETECTORS}


@pytest.mark.parametrize("name", BREAKS)
def test_the_source_has_the_rule_once(name):
    broken = BREAKS[name]
    assert broken.file.read_text().count(broken.right) == 1


@pytest.mark.spark
@pytest.mark.slow
@pytest.mark.full
@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=pytest.mark.xdist_group(name)) for name in BREAKS]
)
def test_a_broken_rule_turns_the_suite_red(name):
    """CI shows that each guard passes with the right rule. A guard that only crashes proves nothing."""
    guard = f"tests/{BREAKS[name].guard}"
    options = ["-p", "tests.reliability.broken", "-m", "not full", "-x", "--tb=line", "-rf"]
    red = run_module("pytest", *options, guard, AUDIT_BREAK=name, COLUMNS="400")
    assert re.search(
        r"(?m)^FAILED .* - (assert|AssertionError|ValueError: not enough)", red.stdout
    ), red.stdout


@pytest.mark.spark
@pytest.mark.slow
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
