"""A run's name is known before the ingest, and holds the newest broker time of its logs.

`detect/test_recordings.py` compares that time with the ingest's for each recording.
"""

import re
from dataclasses import replace
from pathlib import Path

from jobs.run import DEFAULTS
from jobs.self_check import SAMPLE
from pipeline.run.run_name import find_newest_ms, run_name
from pipeline.settings.config import Config, load
from pipeline.settings.values import parse_time
from tests.bronze.inputs.reading import plan_inputs
from tests.support.recordings import recording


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
    readme = (Path(__file__).resolve().parents[3] / "README.md").read_text(encoding="utf-8")
    assert f"runs/{named}/report.html" in readme
