"""The driver sends small tables to Spark. An audit must give the same if Spark scans them, as it does large ones."""

import pytest

from pipeline.model.installation import SAMPLES
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold, silver
from schemas.applications import GROUP_TOPIC
from tests.spark.audits import run_audit


def audit_two_nights(spark, output):
    rows = {}
    for night in ("shop", "shop-after-abort"):
        run_audit(spark, SAMPLES[night], output, incremental=True, run_id=night)
        tables = RunTables(str(output), night)
        for table in (silver.SEQUENCE_EVENT, GROUP_TOPIC, gold.METRIC, gold.FINDING):
            rows[night, table.name] = sorted(map(repr, tables.read(table).to_pylist()))
    return rows


@pytest.mark.slow
def test_two_nights_give_the_same_tables(spark, tmp_path, request):
    sent = audit_two_nights(spark, tmp_path / "sent")
    assert all(sent.values())
    request.getfixturevalue("scanned_by_spark")
    assert audit_two_nights(spark, tmp_path / "scanned") == sent
