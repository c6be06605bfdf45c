"""`make test` covers every command and detector, and CI the main promises. A mark must not take one of them out."""

from importlib import import_module

import pytest

from jobs.cli import cli
from pipeline.gold.registry.detectors import DETECTORS
from tests.support.plant import QUICK_PLANTS

COMMANDS = {
    **dict.fromkeys(("audit", "ingest", "replay", "detect"), "run.steps.test_steps"),
    **dict.fromkeys(("gate", "report", "show"), "storage.tables.test_lost_tables"),
    **dict.fromkeys(("doctor", "explain"), "e2e.test_command_line"),
    "accept": "gate.test_accept",
    "blocked": "broker.test_blocked",
    "collect": "collect.test_collector",
    "fetch": "jobs.test_next_steps",
    "init": "declaring.test_init",
    "mirror": "mirror.test_mirror_command",
    "notebooks": "notebooks.test_ipynb",
    "publish": "publishing.test_rows",
    "set-up": "jobs.test_set_up",
    "sql": "storage.test_chosen_run",
    "trace": "repair.test_trace",
}
"""A module that tests each command."""
DETECTOR_CODES = {
    **dict.fromkeys(QUICK_PLANTS, "detect.test_plants"),
    "application_offsets": "applications.by_count.test_faulty_services",
    "declared_application": "applications.by_count.test_faulty_services",
    "delivery": "applications.by_id.pipelines.test_delivery_cases",
    "consumer_history": "applications.by_position.test_consumer_history",
    "served_offset": "fetch.test_served_offsets",
    "spark_checkpoint": "applications.by_position.test_spark_jobs",
    "streams_state": "applications.streams.test_streams_state",
}
"""A module in which each detector has to find a fault."""
MAIN_PROMISES = (
    "broker.test_main_command",
    "broker.test_advice",
    "broker.test_lost_commit",
    "nights.test_three_nights",
    "nights.test_kills",
    "applications.by_id.pipelines.test_delivery_property",
    "detect.test_recordings",
    "defects.test_recorded_defects",
    "storage.test_released_output",
)
"""The modules that have to stay in CI."""


def list_marks(module_or_test):
    marks = getattr(module_or_test, "pytestmark", [])
    marks = marks if isinstance(marks, list) else [marks]
    return {mark.name for mark in marks}


def has_test_without(module_name, marks):
    module = import_module(f"tests.{module_name}")
    tests = [test for name, test in vars(module).items() if name.startswith("test_")]
    return any(marks.isdisjoint(list_marks(module) | list_marks(test)) for test in tests)


def test_each_command_and_detector_names_a_module():
    assert set(COMMANDS) == set(cli.commands)
    assert set(DETECTOR_CODES) == {detector.code for detector in DETECTORS}


@pytest.mark.parametrize("name", sorted({*COMMANDS.values(), *DETECTOR_CODES.values()}))
def test_the_module_is_in_the_quick_suite(name):
    assert has_test_without(name, {"slow", "full"})


@pytest.mark.parametrize("name", MAIN_PROMISES)
def test_the_promise_is_checked_in_ci(name):
    assert has_test_without(name, {"full"})
