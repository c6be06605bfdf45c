"""What release 2.0.0 has proven about producers and pipelines opens whole and stays open.

The archive has the `output` of `monday`, an incremental audit of `logs` with `settings.json`. The producers `payments`
and `refunds` have files of sends, and `orders` has an outbox. The pipeline `billing` writes a topic, and `archive` a
table. The outbox and that table are in `tables`. Never write the archive with newer code.
"""

import json
from pathlib import Path
from shutil import unpack_archive

import pytest

import schemas
from jobs import cli
from pipeline.run.steps import handover
from pipeline.run.verdict import rejudge
from pipeline.storage.tables.history import History
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold
from tests.spark.audits import run_audit
from tests.storage.released import read_statuses

pytestmark = pytest.mark.slow
DAY_MS = 86_400_000
PROVEN = {
    ("payments", "lost"): 2,
    ("payments", "repeated"): 1,
    ("refunds", "stalled"): 3,
    ("orders", "lost"): 1,
    ("billing", "lost"): 2,
    ("billing", "repeated"): 1,
    ("archive", "lost"): 3,
}


@pytest.fixture
def root(tmp_path):
    unpack_archive(Path(__file__).with_name("output-5f9bd969.tar.xz"), tmp_path)
    return tmp_path


@pytest.fixture
def catalog_tables(spark, root):
    folders = list((root / "tables").iterdir())
    for folder in folders:
        spark.sql(f"CREATE TABLE {folder.name} USING delta LOCATION '{folder}'")
    yield
    for folder in folders:
        spark.sql(f"DROP TABLE {folder.name}")


def list_findings(root, run_id):
    findings = rejudge.load(str(root / "output"), run_id).findings
    return [finding for finding in findings if finding.code == "delivery"]


def test_it_opens_whole(root):
    output = str(root / "output")
    tables = RunTables(output, "monday")
    assert tables.lost == {}
    filled = {table.name for table in schemas.TABLES if len(tables.read(table))}
    assert filled >= {"proof", "delivery", "delivery_range", "delivery_output", "missing_send"}
    assert handover.read_state(output, "monday").replicas

    findings = list_findings(root, "monday")
    assert {(row.group_id, row.label): row.record_count for row in findings} == PROVEN
    proven_ids = tables.read(gold.PROOF)["finding_id"].to_pylist()
    for finding in findings:
        assert finding.finding_id in proven_ids
        assert cli.run(["show", finding.finding_id, "--output", output]) == 0
    statuses = read_statuses(output, "monday")
    assert cli.run(["report", "--output", output]) == 0
    assert cli.run(["gate", "--output", output]) == 1
    assert read_statuses(output, "monday") == statuses


@pytest.mark.usefixtures("catalog_tables")
def test_the_next_nights_keep_each_proven_finding_open(spark, root):
    settings = json.loads((root / "settings.json").read_text())
    sources = [entry["sent"] for entry in settings["applications"][:2]]
    expected = {
        finding.finding_id: ("open", "proven", finding.record_count)
        for finding in list_findings(root, "monday")
    }

    def audit_next_night(run_id):
        settings["copy_started_ms"] += DAY_MS
        run_audit(
            spark, root / "logs", root / "output", run_id=run_id, incremental=True, **settings
        )
        return {
            finding.finding_id: (finding.status, finding.certainty, finding.record_count)
            for finding in list_findings(root, run_id)
        }

    for source in sources:
        source["file"] = str(root / source["file"])
    assert audit_next_night("tuesday") == expected
    assert History(str(root / "output"), "tuesday").list_nights() == ["tuesday", "monday"]

    for source in sources:
        header = Path(source["file"]).read_text().splitlines(keepends=True)[0]
        source["file"] += ".purged.csv"
        Path(source["file"]).write_text(header)
    # The rows that waited have now left their source, so a loss takes the place of the stall.
    (stall,) = (
        row
        for row in list_findings(root, "monday")
        if (row.group_id, row.label) == ("refunds", "stalled")
    )
    wednesday = audit_next_night("wednesday")
    assert wednesday.pop(stall.finding_id)[0] == "not_seen"
    del expected[stall.finding_id]
    assert {key: wednesday.pop(key) for key in expected} == expected
    assert list(wednesday.values()) == [("new", "proven", stall.record_count)]
