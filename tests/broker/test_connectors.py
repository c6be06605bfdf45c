"""Follows docs/guides/connect.md for three nights, while PostgreSQL, Debezium and Iceberg's sink keep running."""

import json

import pytest

import kafka_transaction_audit as kta
from pipeline.model.installation import ROOT
from tests.applications.by_id.pipelines.connector_checks import ConnectorChecks, Night
from tests.e2e import oldest_spark
from tests.e2e.processes import run_command
from tests.lab.artifacts import find_cache
from tests.lab.connectors import guide
from tests.lab.connectors.recording import record_night
from tests.lab.connectors.scenario import run_scenario
from tests.lab.lab import AUDIT_SETTINGS
from tests.lab.program import write_properties

pytestmark = [pytest.mark.broker, pytest.mark.spark, pytest.mark.full, pytest.mark.timeout(2400)]


@pytest.fixture(scope="module")
def nights(tmp_path_factory):
    folder = tmp_path_factory.mktemp("connectors")
    python = oldest_spark.make_python(folder / "venv")
    applications = [guide.read_declaration(pipeline) for pipeline in guide.PIPELINES]
    (folder / "audit.yaml").write_text(json.dumps(AUDIT_SETTINGS | {"applications": applications}))
    nights = []
    with run_scenario(folder) as scenario:
        settings = guide.read_spark_settings(scenario.warehouse, scenario.postgres.port)
        settings["spark.jars.ivy"] = f"{find_cache()}/packages"
        write_properties(folder / "spark.conf", settings)
        for number in scenario.run_days():
            recording = folder / f"night-{number}"
            record_night(scenario, recording)
            for title, exit_code in (("2. Run the audit", 1), ("3. Read the result", 0)):
                command = (python, "-m", "jobs", *guide.read_arguments(title, scenario.bootstrap))
                done = run_command(
                    *command, cwd=folder, PYTHONPATH=str(ROOT), **oldest_spark.trust_this_machine()
                )
                assert done.returncode == exit_code, done.stdout + done.stderr
            nights.append(Night(kta.open_run(folder / "audits/prod"), recording))
    return nights


class TestLiveNights(ConnectorChecks):
    pass
