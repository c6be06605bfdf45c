"""What `fetch` and `blocked` ask and answer with `--scope topics`."""

import json
from unittest import mock

import pytest

from jobs import cli
from pipeline.bronze.cluster.messages import Refusal, TopicPartition
from pipeline.bronze.cluster.positions import ask_positions
from pipeline.bronze.coverage.completeness import find_gaps
from pipeline.bronze.ingest.redaction import redact_plan
from pipeline.bronze.inputs.plan import build_plan
from pipeline.model.errors import UsageError
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.run.topic_scope import adopt_scope
from pipeline.settings.config import Config, load
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.fetch.coordinator import UNSTABLE
from tests.fetch.served import Log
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

BILLING = "shop-billing"
each_command = pytest.mark.parametrize("command", ["fetch", "blocked"])


@pytest.fixture
def service(request):
    service = getattr(request, "param", SharedKafka)()
    service.relay(BILLING, range(10))
    service.write("shop-stock", [1])
    return service


@pytest.fixture
def run(service, tmp_path, capsys):
    """Returns the exit code and the text of a command."""

    def run_command(command, *options, scope="topics", groups=()):
        settings = {"applications": list(map(declare_relay, groups)), "now_ms": service.now_ms}
        conf = tmp_path / "shop.yaml"
        conf.write_text(json.dumps(settings))
        options += ("--scope", scope, "--conf", str(conf), "--bootstrap-server", "unused.invalid:1")
        if command == "fetch":
            options += ("--output", str(tmp_path / "copy"))
        with service.serve():
            exit_code = cli.run([command, *options])
        return exit_code, " ".join(" ".join(capsys.readouterr()).split())

    return run_command


@each_command
@pytest.mark.parametrize("service", [SharedKafka, ConfluentCloud, Redpanda], indirect=True)
def test_only_the_scope_of_the_team_can_pass(run, command):
    exit_code, text = run(command, "--topics", "shop-*")
    assert exit_code == 0
    assert "shop-billing, shop-orders, shop-stock" in text
    exit_code, text = run(command, "--topics", "shop-*", scope="cluster")
    assert exit_code == 3
    assert "--scope topics" in text.lower().partition("grant")[0]


@each_command
def test_the_declarations_select_the_topics(run, command):
    exit_code, text = run(command, groups=[BILLING])
    assert exit_code == 0
    assert "shop-billing, shop-orders" in text
    assert "shop-stock" not in text
    assert run(command)[0] == 2


def test_checkpoints_and_record_rules_select_topics(service, tmp_path):
    checkpoint = write_checkpoint(
        tmp_path / "job", {ORDERS.topic: {0: 0}}, [(service.now_ms, {ORDERS.topic: {0: 5}})]
    )
    result = service.fetch_into(
        tmp_path / "copy",
        applications=[{"checkpoint": checkpoint}],
        gate={"records": {"unique": "shop-stock"}},
    )
    assert set(result.notes[0].logs) == {ORDERS.topic, "shop-stock"}


@each_command
@pytest.mark.parametrize("name", ["warehouse", "shop-absent", "nothing-*", OFFSETS_TOPIC])
@pytest.mark.parametrize("others", ["", "shop-orders,"])
def test_a_topic_that_is_denied_or_absent_is_a_doubt(run, command, name, others):
    exit_code, text = run(command, "--topics", others + name)
    assert exit_code == 3
    assert name in text


@each_command
@pytest.mark.parametrize(
    "answer", [DENIED_GROUP, {}, {ORDERS: UNSTABLE}, Refusal("NOT_COORDINATOR", True)]
)
def test_a_group_without_a_position_is_a_doubt(service, run, command, answer):
    service.groups[BILLING] = answer
    exit_code, text = run(command, groups=[BILLING])
    assert exit_code == 3
    assert f"group {BILLING}" in text


def test_an_input_that_a_loading_coordinator_has_hidden_is_missing(service, tmp_path):
    loading = Refusal("COORDINATOR_LOAD_IN_PROGRESS", True)
    loaded_ms = service.now_ms + 12_000
    service.fetch_group_offsets = lambda *_: (
        {BILLING: loading} if service.now_ms < loaded_ms else service.groups
    )
    entry = {"group": BILLING, "outputs": BILLING, "outputs_per_input": 1, "by": "key"}
    (failure,) = service.fetch_into(tmp_path, applications=[entry]).notes[0].failures
    assert failure.topic == ORDERS.topic
    assert loading.name in failure.cause
    assert service.fetch_into(tmp_path, applications=[entry]).notes[0].failures == []


@pytest.mark.parametrize("throttled_ms", [0, 200])
def test_a_throttled_fetch_says_so(service, run, throttled_ms):
    service.throttled_ms = throttled_ms
    exit_code, text = run("fetch", groups=[BILLING])
    assert (exit_code, "--max-bytes-per-second" in text) == (0, throttled_ms > 0)


def test_fetch_leads_to_an_audit_that_can_compare_records(run, tmp_path):
    conf = tmp_path / "shop.yaml"
    assert "--payloads" in run("fetch", groups=[BILLING])[1]
    _, text = run("fetch", "--payloads", groups=[BILLING])
    assert "--payloads" not in text
    assert f"--conf {conf}" in text
    conf.write_text("cluster: {bootstrap_server: 'unused.invalid:1'}")
    assert load(str(conf), {"inputs": ["copy"]}).cluster.bootstrap_server is None


def test_an_undeclared_group_counts_only_in_the_selected_topics(service, run):
    service.groups[BILLING] = {ORDERS: UNSTABLE}
    assert run("blocked", "--topics", ORDERS.topic)[0] == 3
    assert run("blocked", "--topics", "shop-stock")[0] == 0


def test_each_partition_needs_to_be_stable_only_once():
    other = TopicPartition(ORDERS.topic, 1)
    answers = iter([{ORDERS: 5, other: UNSTABLE}, {ORDERS: UNSTABLE, other: 8}])
    client = mock.Mock()
    client.fetch_group_offsets = lambda broker, _: {
        BILLING: next(answers) if broker == 2 else Refusal("NOT_COORDINATOR", True)
    }
    position = ask_positions(client, [1, 2, 3], [BILLING])[BILLING]
    assert (position.offsets, position.unstable) == ({ORDERS.topic: {0: 5, 1: 8}}, {})


@pytest.mark.parametrize(("delay", "wait_ms"), [("60s", 61_000), ("61s", 0)])
def test_the_fetch_waits_for_a_short_delay(service, tmp_path, delay, wait_ms):
    service.fetch_into(tmp_path, applications=[declare_relay(BILLING, max_delay=delay)])
    manifest = build_plan([str(tmp_path)]).log_dirs[0].manifest
    assert manifest.started_ms - manifest.fetch.positions[BILLING][0].asked_ms == wait_ms


def test_a_copy_has_no_internal_topic_and_keeps_its_scope(service, tmp_path):
    service[OFFSETS_TOPIC, 0], service[TXN_TOPIC, 0] = Log(), Log()
    service.fetch_into(tmp_path, selection={"topics": "*"})
    assert list(tmp_path.glob("*/__*")) == []
    assert find_gaps(str(tmp_path)) == []
    plan = build_plan([str(tmp_path)])
    assert adopt_scope(Config(), plan).is_topic_scope
    with pytest.raises(UsageError, match="--scope"):
        adopt_scope(Config(audit_scope="cluster"), plan)
    names = Pseudonyms(b"k" * 16)
    assert list(redact_plan(plan, names).log_dirs[0].fetch.positions) == [names.name(BILLING)]


def test_a_changed_position_is_noticed(service, tmp_path):
    service.fetch_into(tmp_path, applications=[declare_relay(BILLING)])
    file = tmp_path / "broker-1/copy.json"
    manifest = json.loads(file.read_text())
    manifest["fetch"]["positions"][BILLING][0]["offsets"][ORDERS.topic]["0"] += 1
    file.write_text(json.dumps(manifest))
    assert any("checksum" in gap.what for gap in find_gaps(str(tmp_path)))


@pytest.mark.parametrize(
    ("has_marker", "minutes", "expected"), [(True, 14, 0), (True, 16, 3), (False, 16, 0)]
)
def test_only_a_brokers_time_makes_a_hidden_owner_a_doubt(
    service, run, has_marker, minutes, expected
):
    service.write(ORDERS.topic, [10], is_open=True)
    if has_marker:
        service.write(ORDERS.topic, [11])
    service.now_ms += minutes * MINUTE_MS
    exit_code, text = run("blocked", "--topics", "shop-*")
    assert exit_code == expected
    assert "shop-orders-0@11" in text
    assert "kafka-transactions.sh" not in text


@pytest.mark.parametrize("service", [Redpanda], indirect=True)
def test_redpanda_needs_the_settings_of_its_topics(service, run):
    service.settings_refusal = SharedKafka.settings_refusal
    exit_code, text = run("fetch", groups=[BILLING])
    assert exit_code == 3
    assert "DescribeConfigs" in text
