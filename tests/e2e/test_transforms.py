"""The DataFrame functions give the same rows in a user's session, on the oldest Spark, and with Spark Connect."""

import json
import sys
from pathlib import Path

import pytest

from pipeline.model.installation import ROOT
from pipeline.spark_compat import get_java_version, parse_release
from tests.e2e import oldest_spark
from tests.e2e.processes import QUICK_JVM, run_command, run_connect_server
from tests.storage.programs import install_java

pytestmark = [pytest.mark.full, pytest.mark.spark, pytest.mark.slow]


def call_functions(python, folder, **variables):
    process = run_command(
        python,
        Path(__file__).with_name("transforms_in_session.py"),
        "result.json",
        cwd=folder,
        PYTHONPATH=str(ROOT),
        PYSPARK_PYTHON=str(python),
        SPARK_LOCAL_IP="127.0.0.1",
        SPARK_SUBMIT_OPTS=QUICK_JVM,
        **variables,
    )
    assert process.returncode == 0, process.stderr[-5000:]
    return json.loads((folder / "result.json").read_text())


@pytest.fixture(scope="module")
def expected(tmp_path_factory):
    return call_functions(sys.executable, tmp_path_factory.mktemp("expected"))["rows"]


def test_a_session_with_default_settings_finds_the_faults_of_the_sample(expected):
    assert all(expected.values())
    assert [
        len(expected[name]) for name in ("duplicates", "zombie_writes", "open_transactions")
    ] == [1, 1, 1]


def test_the_oldest_spark_gives_the_same_rows(expected, tmp_path):
    python = oldest_spark.make_python(tmp_path / "python")
    java = install_java(get_java_version(parse_release(oldest_spark.VERSION)))
    result = call_functions(python, tmp_path, JAVA_HOME=str(java))
    assert result == {"spark": oldest_spark.VERSION, "rows": expected}


def test_spark_connect_gives_the_same_rows(expected, tmp_path):
    with run_connect_server(
        tmp_path / "server",
        [],
        {"spark.sql.extensions": "", "spark.sql.catalog.spark_catalog": "builtin"},
        PYTHONPATH=str(ROOT),
    ) as address:
        assert call_functions(sys.executable, tmp_path, SPARK_REMOTE=address)["rows"] == expected
