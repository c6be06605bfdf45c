"""Redpanda with the default options, and a Kafka that only looks like it."""

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

import kafka_transaction_audit as kta
from jobs import cli
from pipeline.bronze.coverage.doubts import DoubtKind, read_doubts
from pipeline.bronze.inputs.plan import build_plan
from pipeline.gold.broker_advice import ON_REDPANDA, fit_to_brokers
from pipeline.model.advice import Advice
from pipeline.model.finding import CRITICAL, Finding
from pipeline.run.topic_scope import adopt_scope
from pipeline.settings.config import Config
from pipeline.wire.sidecars.visit_file import OpenTransaction, UnstableOffset, Visit, read_visit
from schemas.codes import OFFSETS_TOPIC
from tests.team.service import MINUTE_MS, ORDERS, Redpanda, declare_relay

BILLING = "billing"


@pytest.fixture
def service():
    service = Redpanda()
    service.relay(BILLING, range(10))
    return service


@pytest.fixture
def blocked(service, tmp_path, capsys):
    """Returns the exit code, the answer as JSON, and the screen."""

    def run_command():
        conf = tmp_path / "audit.yaml"
        conf.write_text(json.dumps({"now_ms": service.now_ms}))
        words = ["blocked", "--conf", str(conf), "--bootstrap-server", "unused.invalid:1"]
        with service.serve():
            exit_code = cli.run([*words, "--format", "json"])
            answer = json.loads(capsys.readouterr().out)
            cli.run(words)
        return exit_code, answer, capsys.readouterr().out

    return run_command


@pytest.mark.parametrize("describes_groups", [True, False])
def test_an_idle_cluster_passes_and_names_its_scope(service, blocked, describes_groups):
    service.describes_groups = describes_groups
    exit_code, answer, screen = blocked()
    assert (exit_code, answer["scope_topics"]) == (0, [BILLING, ORDERS.topic])
    assert "Redpanda" in screen


@pytest.mark.parametrize("describes_groups", [True, False])
def test_a_transaction_with_offsets_is_open_and_its_group_unchecked(
    service, blocked, describes_groups
):
    service.describes_groups = describes_groups
    service.begin_relay(BILLING, [10])
    exit_code, answer, screen = blocked()
    assert exit_code == 3
    assert [(txn["topic"], txn["judgement"]) for txn in answer["open_transactions"]] == [
        (BILLING, "open")
    ]
    assert "kafka-transactions.sh" not in screen
    assert OFFSETS_TOPIC not in screen


@pytest.mark.parametrize(
    "change",
    [
        {"partitions": ()},
        {"producer_epoch": 2},
        {"producer_id": 999},
        {"start_ms": Redpanda().now_ms - 60 * MINUTE_MS},
    ],
    ids=["unlisted", "later epoch", "no owner", "overdue"],
)
def test_what_would_hang_in_kafka_is_a_doubt(service, blocked, change):
    service.begin_relay("stock", [10])
    del service.groups["stock"]
    assert blocked()[0] == 0
    service.owners["stock"] = service.owners["stock"]._replace(**change)
    exit_code, answer, screen = blocked()
    assert exit_code == 3
    assert {finding["severity"] for finding in answer["findings"]} == {"info"}
    assert "kafka-transactions.sh" not in screen
    assert "--scope cluster" not in screen


def test_an_empty_list_of_transactions_is_named_as_a_limit(service, blocked, monkeypatch):
    service.begin_relay("stock", [10])
    del service.groups["stock"]
    service.owners["stock"] = service.owners["stock"]._replace(partitions=())
    assert "ListTransactions" not in blocked()[2]
    monkeypatch.setattr(service, "list_transactions", lambda broker, producer_ids: [])
    exit_code, _, screen = blocked()
    assert exit_code == 3
    assert "ListTransactions" in screen


def test_a_kafka_without_transaction_state_keeps_all_checks(service, blocked, tmp_path):
    service.cluster_id = "kafka"
    service.write("stock", [10], is_open=True)
    exit_code, answer, _ = blocked()
    assert (exit_code, answer["audit_scope"]) == (1, "cluster")
    for key in service:
        if key[0] == OFFSETS_TOPIC:
            service[key].batches.clear()
    service.fetch_into(tmp_path / "copy", audit_scope=None)
    plan = build_plan([str(tmp_path / "copy")])
    assert OFFSETS_TOPIC in {replica.topic for replica in plan.replicas}
    assert not adopt_scope(Config(), plan).is_topic_scope


def test_a_declaration_hides_no_other_topic_or_group(service, tmp_path):
    service.relay("stock", range(10))
    notes = service.fetch_into(
        tmp_path, audit_scope=None, applications=[declare_relay(BILLING)]
    ).notes[0]
    assert set(notes.logs) == {BILLING, "stock", ORDERS.topic}
    assert set(notes.positions) == {BILLING, "stock"}
    assert adopt_scope(Config(), build_plan([str(tmp_path)], cluster_id="own")).is_topic_scope


def test_a_visit_of_an_earlier_release_shows_no_fault_of_the_groups():
    txn = OpenTransaction(OFFSETS_TOPIC, 0, *[1] * 8)
    unstable = UnstableOffset(BILLING, *ORDERS, offsets_partition=2, broker=1)
    visit = Visit("kafka", open_transactions=(txn,), unstable_offsets=(unstable,))
    assert read_visit(visit.encode()) == visit
    assert read_visit(replace(visit, cluster_id="redpanda.1").encode()) == Visit("redpanda.1")


@pytest.mark.parametrize(("code", "is_kept"), [("visibility", False), ("delivery", True)])
def test_the_repairs_of_kafkas_brokers_are_left_out(code, is_kept):
    advice = Advice("Restart.")
    finding = Finding(
        code=code, label="", severity=CRITICAL, title="", explanation="", advice=advice
    )
    facts = SimpleNamespace(plan=SimpleNamespace(is_redpanda=True))
    assert fit_to_brokers(facts, [finding])[0].advice == (advice if is_kept else ON_REDPANDA)


def _count_relay(group):
    return {"group": group, "outputs": group, "outputs_per_input": 1}


@pytest.mark.slow
def test_correct_relays_pass_and_a_duplicate_fails(service, spark, tmp_path):
    service.relay("counted", range(10))
    applications = [declare_relay(BILLING), _count_relay("counted")]

    def audit(**settings):
        copy = tmp_path / f"copy-{service.now_ms}"
        settings["applications"] = applications
        service.fetch_into(copy, audit_scope=None, **settings)
        return kta.audit(copy, output=tmp_path / "output", settings=settings, spark=spark)

    audit(gate={"records": {"unique": BILLING}}).assert_passed()
    service.write(BILLING, [9])
    service.write("counted", [9])
    service.write("stock", [1], is_open=True)
    run = audit()
    assert run.exit_code == 1
    faults = run.findings.query("severity != 'info'")
    assert faults[["group_id", "class"]].values.tolist() == [[BILLING, "repeated"]]
    assert [(doubt.kind, doubt.group_id) for doubt in read_doubts(run.summary)] == [
        (DoubtKind.UNCOUNTED_APPLICATION, "counted"),
        (DoubtKind.MAY_HANG, None),
    ]
