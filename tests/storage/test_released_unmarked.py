"""What release 1.9.0 stored opens whole and goes on. It is the last release whose tables have no mark.

The archive has the `output` of two incremental audits of the sample `services`, `monday` and `tuesday`, with the
declaration of `SETTINGS`. It also has the tables `published` from them. Never write the archive with newer code.
"""

from pathlib import Path
from shutil import unpack_archive

import pytest
from deltalake import DeltaTable

import kafka_transaction_audit as kta
import schemas
from jobs import cli
from pipeline.model.query import Span
from pipeline.run.steps import handover
from pipeline.run.verdict import rejudge
from pipeline.storage.tables import stored
from pipeline.storage.tables.history import History
from pipeline.storage.tables.run_tables import RunTables
from tests.storage.released import read_statuses

pytestmark = pytest.mark.slow
SETTINGS = {
    "applications": [
        {"group": "billing", "outputs": "billing-out", "outputs_per_input": 1, "by": "value.id"}
    ]
}


@pytest.fixture
def root(tmp_path):
    unpack_archive(Path(__file__).with_name("output-ac33dc68.tar.xz"), tmp_path)
    return tmp_path


def find_loss(output, run_id):
    (loss,) = (row for row in rejudge.load(output, run_id).findings if row.code == "delivery")
    return loss


def test_it_opens_whole(root):
    output = str(root / "output")
    tables = RunTables(output, "tuesday")
    assert tables.lost == {}
    filled = {
        table.name for table in schemas.TABLES if len(tables.scan(table, Span.HISTORY).read())
    }
    assert filled >= {"proof", "delivery", "delivery_range", "transaction_ledger", "partition_txn"}
    assert handover.read_state(output, "tuesday").replicas

    loss = find_loss(output, "tuesday")
    assert (loss.group_id, loss.record_count, loss.certainty) == ("billing", 8, "proven")
    statuses = read_statuses(output, "tuesday")
    assert cli.run(["show", loss.finding_id, "--output", output]) == 0
    assert cli.run(["report", "--output", output]) == 0
    assert cli.run(["gate", "--output", output]) == 1
    assert read_statuses(output, "tuesday") == statuses


def test_the_series_and_its_published_tables_continue(spark, root):
    output = str(root / "output")
    before = find_loss(output, "tuesday")
    statuses = read_statuses(output, "tuesday")
    settings = SETTINGS | {"run_id": "wednesday", "keep_runs": 2}
    run = kta.audit(
        kta.SAMPLES["services"], output=output, settings=settings, incremental=True, spark=spark
    )
    assert History(output, "wednesday").list_nights()[:2] == ["wednesday", "tuesday"]
    assert [row["run_id"] for row in stored.read_completed_runs(output)] == ["tuesday", "wednesday"]
    loss = find_loss(output, "wednesday")
    assert (loss.finding_id, loss.record_count, loss.status) == (before.finding_id, 8, "open")
    assert read_statuses(output, "wednesday").items() >= statuses.items()

    run.publish(str(root / "published"))
    runs = DeltaTable(root / "published" / "run").to_pyarrow_dataset().to_table().to_pylist()
    assert {row["run_id"]: row["is_latest"] for row in runs} == {
        "tuesday": False,
        "wednesday": True,
    }
