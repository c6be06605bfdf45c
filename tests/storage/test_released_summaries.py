"""What release 1.8.0 stored, with the summaries that its tasks wrote, opens whole and goes on.

The archive has the `output` of `monday`, an incremental audit of the sample `hanging`. The sample `aborted` is a later
copy of that broker, after the three hangs were aborted. Never write the archive with newer code.
"""

from pathlib import Path
from shutil import unpack_archive

import pytest

import kafka_transaction_audit as kta
import schemas
from jobs import cli
from pipeline.run.steps import handover
from pipeline.run.verdict import rejudge
from pipeline.storage.tables.history import History
from pipeline.storage.tables.run_tables import RunTables
from tests.storage.released import read_statuses

pytestmark = pytest.mark.slow


@pytest.fixture
def output(tmp_path):
    unpack_archive(Path(__file__).with_name("output-0b841a0f.tar.xz"), tmp_path)
    return str(tmp_path / "output")


def list_hangs(output, run_id):
    findings = rejudge.load(output, run_id).findings
    return {row.finding_id: row for row in findings if row.code == "hanging_transaction"}


def test_it_opens_whole(output):
    tables = RunTables(output, "monday")
    assert tables.lost == {}
    filled = {table.name for table in schemas.TABLES if len(tables.read(table))}
    assert filled >= {"partition_summary", "partition_txn", "transaction", "proof"}
    assert handover.read_state(output, "monday").replicas

    hangs = list_hangs(output, "monday")
    assert sorted(hang.partition for hang in hangs.values()) == [1, 2, 3]
    for finding_id in hangs:
        assert cli.run(["show", finding_id, "--output", output]) == 0
    statuses = read_statuses(output, "monday")
    assert cli.run(["report", "--output", output]) == 0
    assert cli.run(["gate", "--output", output]) == 1
    assert read_statuses(output, "monday") == statuses


def test_the_next_night_resolves_its_hangs(spark, output):
    before = list_hangs(output, "monday")
    settings = {"run_id": "tuesday"}
    kta.audit(
        kta.SAMPLES["aborted"], output=output, settings=settings, incremental=True, spark=spark
    )
    assert History(output, "tuesday").list_nights() == ["tuesday", "monday"]
    statuses = read_statuses(output, "tuesday")
    assert [statuses[finding_id] for finding_id in before] == ["resolved"] * 3
