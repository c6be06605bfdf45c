"""What release 1.3.0 stored for two simulated applications opens whole and goes on.

On Monday, the declared application `billing` lost 3 records, and the pipeline `relay` lost one. The archive has a
`full` audit of Tuesday, a `series` of both nights, and the tables `published` from that series. It also has the logs
and the settings of Wednesday, when `relay` lost another record. Never write the archive with newer code.
"""

import json
from pathlib import Path
from shutil import unpack_archive

import pytest
from deltalake import DeltaTable

import schemas
from jobs import cli
from jobs.publish import publish_stored
from pipeline.model.query import Span
from pipeline.run.steps import handover
from pipeline.run.verdict import rejudge
from pipeline.storage.tables.history import History
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold
from tests.spark.audits import run_audit
from tests.storage.released import read_statuses

pytestmark = pytest.mark.slow


@pytest.fixture
def root(tmp_path):
    unpack_archive(Path(__file__).with_name("output-e4c312d2.tar.xz"), tmp_path)
    return tmp_path


def index_losses(findings):
    return {finding.group_id: finding for finding in findings if finding.severity != "info"}


@pytest.mark.parametrize("name", ["full", "series"])
def test_it_opens_whole(root, name):
    output = str(root / name)
    statuses = read_statuses(output, "tuesday")
    assert RunTables(output, "tuesday").lost == {}
    tables = RunTables(output, "tuesday")
    filled = {
        table.name for table in schemas.TABLES if len(tables.scan(table, Span.HISTORY).read())
    }
    assert filled >= {"proof", "delivery", "delivery_range", "transaction_ledger"}
    assert handover.read_state(output, "tuesday").replicas

    losses = index_losses(rejudge.load(output, "tuesday").findings)
    assert {group: loss.record_count for group, loss in losses.items()} == {
        "billing": 3,
        "relay": 1,
    }
    proven_ids = tables.read(gold.PROOF)["finding_id"].to_pylist()
    for group, loss in losses.items():
        assert loss.finding_id in proven_ids
        assert cli.run(["show", loss.finding_id, "--output", output]) == 0
        assert cli.run(["show", group, "--output", output]) == 0
    assert cli.run(["gate", "--output", output]) == 1
    assert read_statuses(output, "tuesday") == statuses


@pytest.mark.spark
def test_the_series_and_its_published_tables_continue(spark, root):
    output = str(root / "series")
    before = index_losses(rejudge.load(output, "tuesday").findings)
    settings = json.loads((root / "wednesday.json").read_text())
    result = run_audit(spark, root / "logs" / "wednesday", output, incremental=True, **settings)
    assert History(output, "wednesday").list_nights() == ["wednesday", "tuesday", "monday"]
    expected = {before["billing"].finding_id: 3, before["relay"].finding_id: 2}
    losses = index_losses(result.findings)
    assert {loss.finding_id: loss.record_count for loss in losses.values()} == expected
    assert losses["billing"].status == "open"

    publish_stored(output, None, str(root / "published"), spark)
    rows = DeltaTable(root / "published" / "finding").to_pyarrow_dataset().to_table().to_pylist()
    published = [(row["finding_id"], row["record_count"]) for row in rows if row["group_id"]]
    assert sorted(published) == sorted(expected.items())
