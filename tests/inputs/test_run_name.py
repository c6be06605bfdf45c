"""A run's name is known before the ingest, and holds the newest broker time of its logs."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from jobs.run import DEFAULTS
from jobs.self_check import SAMPLE
from pipeline.run.run_name import find_newest_ms, run_name
from pipeline.settings.config import Config, load
from pipeline.settings.values import parse_time
from tests.inputs.reading import plan_inputs
from tests.support import harness
from tests.support.recordings import all_recordings, recording
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]


@shared_fixture
def audit(folder):
    return harness.read(folder / "logs")


@pytest.mark.parametrize("folder", all_recordings(), ids=lambda folder: folder.name)
def test_the_log_ends_give_the_same_time_as_the_ingest(audit, folder):
    times = [replica.read_until_ms for replica in audit.replicas]
    newest = max(time_ms for time_ms in times if time_ms is not None)
    assert find_newest_ms(plan_inputs(folder / "logs").files) == newest


def test_the_same_input_and_settings_have_the_same_name():
    plan = plan_inputs(recording("06") / "logs")
    name = run_name(plan, Config())
    assert re.fullmatch(r"20261127T235428Z-[0-9a-f]{8}", name)
    assert run_name(plan, Config(output="elsewhere", now_ms=7)) == name
    assert run_name(plan, Config(clock_skew_ms=2000))[:16] == name[:16]
    assert run_name(plan, Config(clock_skew_ms=2000)) != name
    configured = Config(as_of_ms=parse_time("2026-11-26T02:10:00Z"))
    assert run_name(plan, configured).startswith("20261126T021000Z-")


def test_logs_without_a_time_have_no_moment():
    plan = replace(plan_inputs(recording("06") / "logs"), files=())
    assert run_name(plan, Config()).startswith("run-")
    assert run_name(plan, Config(as_of_ms=2**62)).startswith("run-")


def test_a_removed_file_is_left_to_the_ingest():
    plan = plan_inputs(recording("06") / "logs")
    missing_files = [replace(file, path="/nowhere/00000000000000000000.log") for file in plan.files]
    assert find_newest_ms(missing_files) is None


def test_the_readme_shows_the_name_that_the_sample_gets():
    named = run_name(plan_inputs(SAMPLE / "logs"), load(str(DEFAULTS), {"now_ms": 0}))
    readme = (Path(__file__).resolve().parents[2] / "README.md").read_text(encoding="utf-8")
    assert f"runs/{named}/report.html" in readme
