"""The example of docs/guides/steps.md runs in Airflow's own scheduler."""

import json
import os
import re
import signal
import sqlite3
import subprocess
import time
from contextlib import ExitStack, closing, contextmanager

import pytest

from pipeline.model.installation import ROOT, SAMPLES
from tests.e2e.processes import build_environment, run_command
from tests.lab import artifacts
from tests.lab.broker import find_free_port
from tests.support.downloads import find_program

pytestmark = [pytest.mark.full, pytest.mark.slow, pytest.mark.spark, pytest.mark.timeout(2400)]

VERSION = "3.3.2"


def write_dag(home):
    (example,) = re.findall(
        r"```python\n(.*?)```", (ROOT / "docs/guides/steps.md").read_text(), re.S
    )
    paths = {
        "/audits/prod": home / "output",
        "/copies/tonight": SAMPLES["hanging"],
        "/etc/audit": home,
    }
    for old, new in paths.items():
        example = example.replace(old, str(new))
    # With a start in the past, the scheduler begins the latest run at once.
    example = example.replace("schedule=", "start_date=datetime(2020, 1, 1), schedule=")
    example = f"from datetime import datetime\n{example}"
    (home / "dags").mkdir()
    (home / "dags/audit.py").write_text(example)
    (home / "audit.yaml").write_text("{}")


class Airflow:
    """An installation with its own folder and database."""

    def __init__(self, home):
        self._home = home
        self._program = (
            artifacts.install_packages(f"airflow-{VERSION}", f"apache-airflow=={VERSION}")
            / "airflow"
        )
        port = find_free_port()
        self._variables = {
            "PATH": f"{home}:{os.environ['PATH']}",
            "no_proxy": "127.0.0.1",
            "SCARF_ANALYTICS": "false",
            "AIRFLOW_HOME": str(home),
            "AIRFLOW__API__HOST": "127.0.0.1",
            "AIRFLOW__API__PORT": str(port),
            "AIRFLOW__API__BASE_URL": f"http://127.0.0.1:{port}",
            "AIRFLOW__CORE__HOSTNAME_CALLABLE": "socket.gethostname",
            "AIRFLOW__CORE__LOAD_EXAMPLES": "false",
            "AIRFLOW__CORE__PARALLELISM": "1",
            "AIRFLOW__CORE__DEFAULT_TASK_RETRY_DELAY": "1",
            "AIRFLOW__CORE__DAGS_ARE_PAUSED_AT_CREATION": "false",
        }

    def run(self, *arguments):
        process = run_command(self._program, *arguments, **self._variables)
        assert process.returncode == 0, process.stdout + process.stderr

    @contextmanager
    def serve(self, name, *options):
        with (
            (self._home / f"{name}.log").open("w") as log,
            subprocess.Popen(
                [self._program, name, *options],
                env=build_environment(**self._variables),
                stdout=log,
                stderr=log,
                start_new_session=True,
            ) as server,
        ):
            try:
                yield server
            finally:
                os.killpg(server.pid, signal.SIGKILL)

    def wait_until(self, condition, *servers):
        while not condition():
            assert all(server.poll() is None for server in servers), f"see the logs in {self._home}"
            time.sleep(1)

    def is_serving(self):
        return "Uvicorn running" in (self._home / "api-server.log").read_text()

    def query(self, sql):
        with closing(sqlite3.connect(self._home / "airflow.db", timeout=60)) as database:
            return database.execute(sql).fetchall()


def test_a_scheduled_run_and_one_by_hand(launcher, tmp_path):
    find_program("jq")
    (tmp_path / "kafka-transaction-audit").symlink_to(launcher)
    write_dag(tmp_path)
    airflow = Airflow(tmp_path)
    airflow.run("db", "migrate")
    airflow.run("dags", "reserialize")
    airflow.run("dags", "trigger", "kafka_audit")
    ended = "SELECT run_type FROM dag_run WHERE state IN ('success', 'failed') ORDER BY 1"
    with ExitStack() as stack:
        api = stack.enter_context(airflow.serve("api-server", "--apps", "execution"))
        airflow.wait_until(airflow.is_serving, api)
        scheduler = stack.enter_context(airflow.serve("scheduler", "--skip-serve-logs"))
        airflow.wait_until(lambda: len(airflow.query(ended)) == 2, api, scheduler)
    assert airflow.query(ended) == [("manual",), ("scheduled",)]
    assert airflow.query("SELECT DISTINCT task_id, state FROM task_instance ORDER BY 1") == [
        ("detect", "success"),
        ("ingest", "success"),
        ("replay", "success"),
        ("verdict", "failed"),
    ]
    summaries = tmp_path.glob("output/runs/night-*/summary.json")
    assert [json.loads(file.read_text())["verdict"] for file in summaries] == ["failed"] * 2
