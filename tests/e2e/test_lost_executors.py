"""A standalone cluster loses its executor while that holds kept rows."""

import pytest

from tests.e2e.processes import run_module, run_standalone_cluster

pytestmark = [pytest.mark.spark, pytest.mark.slow]


@pytest.mark.parametrize(
    "check",
    [
        "audit",
        pytest.param("views", marks=pytest.mark.full),
        pytest.param("changed_records", marks=pytest.mark.full),
        pytest.param("mirror", marks=pytest.mark.full),
    ],
)
def test_an_executor_is_killed(check, tmp_path):
    with run_standalone_cluster(tmp_path, cores=1) as master:
        program = "tests.e2e.losses_in_session"
        process = run_module(program, master, tmp_path, check, SPARK_LOCAL_IP="127.0.0.1")
    assert process.returncode == 0, process.stderr[-8000:]
