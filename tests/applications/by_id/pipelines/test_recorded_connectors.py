"""The declarations of docs/guides/connect.md on three recorded nights, with views in place of the real tables."""

from pathlib import Path
from shutil import unpack_archive

import pytest

import kafka_transaction_audit as kta
from tests.applications.by_id.pipelines.connector_checks import ConnectorChecks, Night
from tests.lab.connectors.guide import PIPELINES, read_declaration
from tests.lab.lab import AUDIT_SETTINGS

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def nights(spark, tmp_path_factory):
    folder = tmp_path_factory.mktemp("connectors")
    unpack_archive(Path(__file__).with_name("connectors.tar.xz"), folder)
    nights = []
    for recording in sorted(folder.glob("night-*")):
        applications = [declare_view(spark, recording, pipeline) for pipeline in PIPELINES]
        run = kta.audit(
            recording / "kafka",
            output=folder / "output",
            settings=AUDIT_SETTINGS | {"applications": applications},
            spark=spark,
            incremental=True,
        )
        nights.append(Night(run, recording))
    return nights


def declare_view(spark, recording, pipeline):
    view = f"sink_{pipeline.name}"
    spark.read.json(str(recording / f"tables/{pipeline.name}.json")).createOrReplaceTempView(view)
    entry = read_declaration(pipeline)
    entry["outputs"]["table"] = view
    return entry


class TestRecordedNights(ConnectorChecks):
    pass
