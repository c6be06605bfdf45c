"""The gate loads beside a Protobuf that is too old for Spark Connect."""

import sys

import pytest

from pipeline.model.installation import ROOT
from tests.e2e.processes import run_command

PROGRAM = """
import importlib, sys, unittest
from google.protobuf import runtime_version

def refuse_spark(*arguments):
    if arguments[-1].startswith("spark/"):
        raise runtime_version.VersionError()

runtime_version.ValidateProtobufRuntimeVersion = refuse_spark
importlib.import_module(sys.argv[1])
with unittest.TestCase().assertRaises(runtime_version.VersionError):
    import pyspark.sql.connect.session
"""
OTHERS = [
    pytest.param(name, marks=pytest.mark.full) for name in ("checkpoint", "data_docs", "suites")
]


@pytest.mark.slow
@pytest.mark.parametrize("module", ["own_suites", *OTHERS])
def test_only_a_user_of_spark_connect_gets_its_error(module: str) -> None:
    done = run_command(sys.executable, "-c", PROGRAM, f"pipeline.gate.{module}", cwd=ROOT)
    assert done.returncode == 0, done.stderr


@pytest.mark.slow
def test_the_library_loads_without_a_warning() -> None:
    done = run_command(sys.executable, "-c", "import pipeline.gate.library", cwd=ROOT)
    assert (done.returncode, done.stderr) == (0, "")


CHARTS = """
import sys
import pipeline.gate.library
from great_expectations.expectations.core import expect_column_kl_divergence_to_be_less_than as drawing

assert "altair" not in sys.modules
chart = drawing.alt.Chart
import altair
assert chart is altair.Chart
"""


@pytest.mark.slow
def test_the_library_for_charts_is_imported_when_a_chart_is_drawn() -> None:
    done = run_command(sys.executable, "-c", CHARTS, cwd=ROOT)
    assert done.returncode == 0, done.stderr


GATE_ALONE = """
import sys
from jobs import __main__ as entry

def load_gate():
    import pipeline.gate.own_suites
    return int("pyspark" in sys.modules)

sys.argv[1:], entry.main = ["gate"], load_gate
assert entry.start() == 0
import pyspark.sql
"""


@pytest.mark.slow
def test_the_command_gate_does_not_import_spark_but_still_can() -> None:
    done = run_command(sys.executable, "-c", GATE_ALONE, cwd=ROOT)
    assert done.returncode == 0, done.stderr
