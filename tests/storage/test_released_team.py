"""What release 1.6.0 stored for a team with `--scope topics` opens whole and goes on.

On Monday, the pipelines `billing` and `shipping` each lost a record. Tuesday's run proved that, and `accept --all` then
wrote `accepted.yaml`. `shipping` had lost another record by then, which was not due yet. The archive has that file, the
`output` of both nights, and their fetched `copy`. Never write the archive with newer code.
"""

import uuid
from pathlib import Path
from shutil import unpack_archive

import pytest

import kafka_transaction_audit as kta
import schemas
from jobs import cli
from pipeline.model.query import Span
from pipeline.run.steps import handover
from pipeline.run.verdict import rejudge
from pipeline.storage.tables.history import History
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold
from tests.storage.released import read_statuses
from tests.team.service import ORDERS, SharedKafka, declare_relay

pytestmark = pytest.mark.slow

GROUPS = ("billing", "shipping")
DAY_S = 86_400


def serve_nights():
    """Yields the cluster as it is on Monday, Tuesday and Wednesday. The archive was fetched from the first two."""
    service = SharedKafka()
    for group in GROUPS:
        service.relay(group, [0, 1, 2, 3, 5, 6, 7, 8, 9])
    for (topic, _), log in service.items():
        log.topic_id = uuid.uuid5(uuid.NAMESPACE_OID, topic)
    yield service
    for orders, shipped in (([10, 11], [11]), ([12], [12])):
        service.wait(DAY_S)
        service.write(ORDERS.topic, orders)
        service.relay("billing", orders)
        service.relay("shipping", shipped)
        yield service


def audit_night(spark, root, service, **settings):
    settings["applications"] = list(map(declare_relay, GROUPS))
    service.fetch_into(root / "copy", **settings)
    return kta.audit(
        root / "copy",
        output=root / "output",
        settings=settings,
        scope="topics",
        incremental=True,
        spark=spark,
    )


@pytest.fixture
def root(tmp_path):
    unpack_archive(Path(__file__).with_name("output-72e0c27c.tar.xz"), tmp_path)
    return tmp_path


def index_losses(output, run_id):
    findings = rejudge.load(output, run_id).findings
    return {finding.group_id: finding for finding in findings if finding.severity != "info"}


def test_it_opens_whole(root):
    output = str(root / "output")
    tables = RunTables(output, "tuesday")
    assert tables.lost == {}
    filled = {
        table.name for table in schemas.TABLES if len(tables.scan(table, Span.HISTORY).read())
    }
    assert filled >= {"proof", "delivery", "delivery_range", "group_position"}
    assert tables.read(gold.RUN)["audit_scope"].to_pylist() == ["topics"]
    assert handover.read_state(output, "tuesday").replicas

    losses = index_losses(output, "tuesday")
    for group in GROUPS:
        assert (losses[group].record_count, losses[group].status) == (1, "suppressed")
        assert cli.run(["show", losses[group].finding_id, "--output", output]) == 0
        assert cli.run(["show", group, "--output", output]) == 0
    assert cli.run(["report", "--output", output]) == 0


def test_its_entries_accept_the_same_findings(root):
    output = str(root / "output")
    statuses = read_statuses(output, "tuesday")
    (root / "none.yaml").write_text("suppressions: []")
    gate = ["gate", "--output", output, "--suppressions"]
    assert cli.run([*gate, str(root / "none.yaml")]) == 1
    assert cli.run([*gate, str(root / "accepted.yaml")]) == 0
    assert read_statuses(output, "tuesday") == statuses


@pytest.mark.full
def test_the_next_night_fails_only_for_the_loss_that_has_grown(spark, root):
    """Only the position that Tuesday's run stored makes the second loss due."""
    before = index_losses(str(root / "output"), "tuesday")
    *_, service = serve_nights()
    accepted = str(root / "accepted.yaml")
    run = audit_night(spark, root, service, run_id="wednesday", suppressions=accepted)
    assert History(run.output, "wednesday").list_nights() == ["wednesday", "tuesday", "monday"]
    assert (run.exit_code, run.summary["doubts"]) == (1, [])
    losses = index_losses(run.output, "wednesday").values()
    assert {loss.finding_id: (loss.record_count, loss.status) for loss in losses} == {
        before["billing"].finding_id: (1, "suppressed"),
        before["shipping"].finding_id: (2, "open"),
    }
