"""Audits of a team on simulated services."""

import json

import pytest

import kafka_transaction_audit as kta
from jobs import cli
from pipeline.applications.by_id.read.positions.progress import Moments, Reached, trace_answers
from pipeline.bronze.coverage.doubts import DoubtKind, read_doubts
from pipeline.bronze.coverage.fetches.topic_scope import NEEDS_COMMITS
from pipeline.model.installation import ROOT
from pipeline.storage.tables.run_tables import RunTables
from schemas.delivery import DELIVERY, DELIVERY_RANGE, DeliveryObstacle
from tests.applications.by_id.pipelines.simulated_pipelines import check_counts
from tests.support.spark_checkpoints import write_checkpoint
from tests.team.service import (
    DENIED_GROUP,
    MINUTE_MS,
    ORDERS,
    ConfluentCloud,
    Redpanda,
    SharedKafka,
    declare_relay,
)

WITHOUT_4 = [0, 1, 2, 3, 5, 6, 7, 8, 9]


class Audited:
    """One run on a fresh copy. `lost` and `obstacles` have only the groups with some."""

    def __init__(self, spark, folder, service, **settings):
        copy = folder / f"copy-{service.now_ms}"
        service.fetch_into(copy, **settings)
        self.run = kta.audit(
            copy,
            output=folder / "output",
            settings=settings,
            scope="topics",
            incremental=True,
            spark=spark,
        )
        print(self.run)
        self.doubts = read_doubts(self.run.summary)
        tables = RunTables(self.run.output, self.run.run_id)
        self.rows = {row["group_id"]: row for row in tables.read(DELIVERY).to_pylist()}
        for row in self.rows.values():
            check_counts(row)
        self.obstacles = {
            group: row["obstacle"] for group, row in self.rows.items() if row["obstacle"]
        }
        self.lost = {}
        for row in tables.read(DELIVERY_RANGE, only={"effect": ["lost"]}).to_pylist():
            self.lost.setdefault(row["group_id"], set()).update(
                range(row["first_offset"], row["last_offset"] + 1)
            )


@pytest.fixture
def audit(spark, tmp_path):
    return lambda service, **settings: Audited(spark, tmp_path, service, **settings)


def test_a_rewind_lowers_what_is_due_but_not_what_may_be_cut():
    points = [Reached(10, 100), Reached(20, 30), Reached(30, 60), Reached(40, 60)]
    progress = trace_answers(
        ORDERS, points, 50, Moments(due_ms=15, proven_ms=5, cut_ms=15, exact_ms=-1)
    )
    assert (progress.position, progress.position_ms, progress.passed_start_ms) == (60, 30, 30)
    assert (progress.due_offset, progress.proven_offset, progress.uncut_offset) == (30, None, 100)


@pytest.mark.slow
@pytest.mark.parametrize("kind", [pytest.param(ConfluentCloud, marks=pytest.mark.full), Redpanda])
def test_a_service_passes_until_a_record_is_lost(audit, kind):
    service = kind()
    service.relay("billing", range(10))
    applications = [declare_relay("billing", max_delay="5s")]
    first = audit(service, applications=applications)
    assert (first.run.exit_code, first.rows["billing"]["arrived_count"]) == (0, 10)
    offset = service[ORDERS].end + service.skipped_offsets
    service.write(ORDERS.topic, [10, 11, 12])
    service.relay("billing", [11, 12])
    second = audit(service, applications=applications)
    assert (second.run.exit_code, second.lost) == (1, {"billing": {offset}})
    assert cli.run(["gate", "--topics", "billing", "--output", second.run.output]) == 1
    assert repr(second.run.show("billing-0")).startswith("WARNING")


@pytest.mark.full
def test_damaged_positions_of_an_earlier_run_do_not_stop_the_next(audit, tmp_path):
    service = SharedKafka()
    service.relay("billing", WITHOUT_4)
    applications = [declare_relay("billing", max_delay="5s")]
    audit(service, applications=applications)
    (file,) = (tmp_path / "output/silver/group_position").rglob("*.parquet")
    file.write_bytes(file.read_bytes()[:100])
    service.wait(60)
    assert audit(service, applications=applications).lost == {"billing": {4}}


@pytest.mark.full
def test_frequent_runs_decide_by_the_position_that_is_old_enough(audit):
    service = SharedKafka()
    service.wait(3600)
    service.relay("stopped", range(3))
    service.groups["stopped"] = {ORDERS: 3}
    moving = {"correct": range(10), "late": WITHOUT_4, "faulty": WITHOUT_4}
    for group, ids in moving.items():
        service.relay(group, ids)
    applications = list(map(declare_relay, service.groups))
    runs = [audit(service, applications=applications)]
    service.write("late", [4])
    for number in (10, 11):
        service.wait(360)
        service.write(ORDERS.topic, [number])
        for group in moving:
            service.relay(group, [number])
        runs.append(audit(service, applications=applications))
    undecided = {"faulty": DeliveryObstacle.NOT_DUE, "stopped": DeliveryObstacle.NO_PROGRESS}
    assert [run.obstacles for run in runs] == [
        undecided | {"late": DeliveryObstacle.NOT_DUE},
        undecided,
        {},
    ]
    assert [run.lost for run in runs] == [{}, {}, {"faulty": {4}}]
    assert runs[0].rows["correct"]["arrived_count"] == 10
    findings = runs[2].run.findings.query("code == 'delivery'")
    assert dict(findings[["group_id", "class"]].values) == {"faulty": "lost", "stopped": "stalled"}


@pytest.mark.full
def test_deleted_output_neither_proves_a_loss_nor_ends_its_doubt(audit):
    service = SharedKafka()
    service.relay("correct", range(10))
    service.relay("faulty", WITHOUT_4)
    service.wait(3600)
    applications = list(map(declare_relay, service.groups))
    assert audit(service, applications=applications).obstacles == {
        "faulty": DeliveryObstacle.NOT_DUE
    }
    service.wait(3600)
    service.write(ORDERS.topic, [10])
    for group in service.groups:
        service[group, 0].start = 2
        service.relay(group, [10])
    service.wait(3600)
    second = audit(service, applications=applications)
    assert (second.lost, second.obstacles) == ({}, {"faulty": DeliveryObstacle.NOT_COPIED})


@pytest.mark.full
@pytest.mark.parametrize(
    ("ahead_ms", "lost", "obstacles"),
    [(0, {"faulty": {12}}, {}), (90 * MINUTE_MS, {}, {"faulty": DeliveryObstacle.NOT_COPIED})],
)
def test_a_first_run_checks_the_input_that_is_newer_than_the_deleted_output(
    audit, ahead_ms, lost, obstacles
):
    service = SharedKafka()
    for group in ("correct", "faulty"):
        service.relay(group, reversed(range(10)))
        service[group, 0].start = 5
    service.wait(3600)
    service.write(ORDERS.topic, [10, 11, 12], ahead_ms=ahead_ms)
    service.relay("faulty", [10, 12])
    service.relay("correct", [10, 11, 12])
    applications = [declare_relay(group, max_delay="5s") for group in service.groups]
    audited = audit(service, applications=applications)
    assert (audited.lost, audited.obstacles) == (lost, obstacles)
    assert audited.rows["correct"]["arrived_count"] == 3


@pytest.mark.full
def test_earlier_runs_show_the_age_of_a_transaction_with_a_hidden_owner(audit):
    service = SharedKafka()
    service.wait(3600)
    service.write(ORDERS.topic, [10], is_open=True, ahead_ms=-60 * MINUTE_MS)
    kinds = []
    for number in range(3):
        audited = audit(service, selection={"topics": "shop-*"}, keep_runs=2)
        kinds.append([doubt.kind for doubt in audited.doubts])
        assert "kafka-transactions.sh" not in audited.run.findings.to_json()
        service.wait(480)
        service.write("shop-stock", [number])
    assert kinds == [[], [], [DoubtKind.MAY_HANG]]


@pytest.mark.full
def test_each_declaration_is_checked_or_a_doubt(audit, tmp_path):
    service = SharedKafka()
    for group in ("counted", "reader", "denied", "job"):
        service.relay(group, WITHOUT_4)
    service.groups["denied"] = DENIED_GROUP
    checkpoint = write_checkpoint(
        tmp_path / "job", {ORDERS.topic: {0: 0}}, [(service.now_ms, {ORDERS.topic: {0: 11}})]
    )
    service.wait(3600)
    applications = [
        {"group": "counted", "outputs": "counted", "outputs_per_input": 1},
        {"group": "reader"},
        declare_relay("denied"),
        {"checkpoint": checkpoint, "outputs": "job", "outputs_per_input": 1, "by": "key"},
    ]
    rules = {"records": {"same_keys": {"from": ORDERS.topic, "to": "reader"}}}
    audited = audit(service, applications=applications, gate=rules)
    needs_commits = {doubt.group_id: NEEDS_COMMITS in doubt.message for doubt in audited.doubts}
    assert needs_commits == {"counted": True, "reader": True, "denied": False}
    assert audited.lost == {str(checkpoint): {4}}
    checks = audited.run.summary["expectations"]
    assert "failed" in {row["outcome"] for row in checks if row["name"].startswith("records.")}


@pytest.mark.full
@pytest.mark.parametrize("topics", ["nothing-*", "shop-orders,nothing-else"])
def test_a_selection_without_a_topic_does_not_pass(audit, topics):
    audited = audit(SharedKafka(), selection={"topics": topics})
    assert audited.run.exit_code == 3
    assert "nothing-" in audited.doubts[0].message


@pytest.mark.full
@pytest.mark.parametrize(("is_recent", "lost"), [(True, {"billing": {4}}), (False, {})])
def test_only_an_older_open_transaction_can_hide_due_output(audit, is_recent, lost):
    service = SharedKafka()
    service.relay("billing", WITHOUT_4)
    service.wait(3600)
    list_offsets = service.list_offsets

    def begin_during_fetch(*arguments, **options):
        if not service.open_transactions and (options.get("read_committed") or not is_recent):
            service.write("billing", [10 if is_recent else 4], is_open=True)
        return list_offsets(*arguments, **options)

    service.list_offsets = begin_during_fetch
    audited = audit(service, applications=[declare_relay("billing", max_delay="5s")])
    assert (audited.lost, audited.doubts) == (lost, [])


@pytest.mark.full
def test_later_steps_keep_the_scope_of_a_copy(spark, tmp_path):
    service = SharedKafka()
    service.relay("billing", WITHOUT_4)
    settings = {"applications": [declare_relay("billing", max_delay="5s")]}
    service.fetch_into(tmp_path / "copy", **settings)
    conf = tmp_path / "shop.yaml"
    conf.write_text(json.dumps(settings))
    options = ["--conf", str(conf), "--output", str(tmp_path / "output")]
    steps = (["ingest", "--input", str(tmp_path / "copy")], ["replay"], ["detect"], ["gate"])
    assert [cli.run([*step, *options]) for step in steps] == [0, 0, 1, 1]
    assert kta.open_run(tmp_path / "output").summary["audit_scope"] == "topics"


@pytest.mark.full
def test_a_copy_of_disks_shows_only_what_its_topics_prove(spark, tmp_path):
    run = kta.audit(ROOT / "samples/shop/logs", output=tmp_path, scope="topics", spark=spark)
    alarms = run.findings.query("severity != 'info'")
    assert dict(alarms[["code", "topic"]].values) == {
        "duplicate_batch": "refunds",
        "mixed_epochs": "stock",
    }
    hangs = [doubt for doubt in read_doubts(run.summary) if doubt.kind is DoubtKind.MAY_HANG]
    assert [doubt.partitions for doubt in hangs] == [{("payments", 1)}]


@pytest.mark.full
def test_a_late_output_is_no_loss_of_an_older_record_with_its_id(audit):
    service = SharedKafka()
    service.relay("billing", range(10))
    service.wait(3600)
    applications = [declare_relay("billing")]
    audit(service, applications=applications)
    service.write(ORDERS.topic, [4, 5])
    service.wait(3600)
    service.relay("billing", [5])
    second = audit(service, applications=applications)
    assert (second.lost, second.obstacles) == ({}, {"billing": DeliveryObstacle.NOT_DUE})


@pytest.mark.full
def test_offsets_that_an_earlier_run_has_seen_may_have_expired(audit):
    service = SharedKafka()
    service.relay("billing", range(10))
    applications = [declare_relay("billing", max_delay="5s")]
    first = audit(service, applications=applications)
    del service.groups["billing"]
    service.wait(60)
    second = audit(service, applications=applications, selection={"topics": "shop-*,billing"})
    (doubt,) = second.doubts
    assert first.run.run_id in doubt.message
    assert "offsets.retention.minutes" in doubt.message
