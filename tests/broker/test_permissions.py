"""The table in docs/reference/permissions.md is enough, and each missing one is named (StandardAuthorizer)."""

import os

import pytest
from kafka.protocol.consumer import OffsetCommitRequest
from kafka.protocol.metadata import FindCoordinatorRequest

from kafka_transaction_audit.testing import KafkaAudit
from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.connection import load_connection
from pipeline.bronze.cluster.messages import Refusal
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.broker.conftest import FAULTS
from tests.lab.blocked import ask_blocked
from tests.lab.fetching import run_fetch
from tests.lab.lab import wait_until
from tests.lab.program import run_tool
from tests.lab.raw import RawProducer, check, retry
from tests.lab.secured import run_secured
from tests.storage.programs import install_java
from tests.support.texts import has_parts

pytestmark = [pytest.mark.broker, pytest.mark.slow]
VERSIONS = os.environ.get("BROKER_VERSIONS", "4.3.1 3.9.1 3.7.2").split()
"""In 3.7, Alter on the cluster does not yet allow an abort."""
IDS, CLUSTER = "allow Describe id *", "allow Describe cluster kafka-cluster"
CONSUMER_TOOLS = "org.apache.kafka.tools.consumer"
ALL_TOPICS = "allow Read topic *"
GROUPS = "allow Describe group *"
BY_NAME = ("allow Read topic payments", f"allow Read topic {OFFSETS_TOPIC}")


@pytest.fixture(
    scope="module",
    params=[
        VERSIONS[0],
        *(pytest.param(version, marks=pytest.mark.full) for version in VERSIONS[1:]),
    ],
)
def lab(request, tmp_path_factory):
    with run_secured(request.param, tmp_path_factory.mktemp("permissions"), FAULTS) as lab:
        producer = RawProducer(lab.routed, "payer", timeout_ms=900_000)
        producer.add_and_produce(lab.create_topic("payments", 1), 0)
        lab.commit(producer)
        producer.add_and_produce("payments", 0)
        retry(lambda: check(lab.raw.ask(FindCoordinatorRequest[2]("billing", 0)).error_code))
        lab.create_user("deny Describe topic pay*", "deny Describe id pay*")
        yield lab


def _connect(options):
    return Client(load_connection(*options[1::2]))


def _run_tool(lab, main, arguments):
    """The tools of 3.7 cannot log in with SASL on Java 25."""
    java = str(install_java(17) / "bin/java") if lab.cluster.version.startswith("3.7.") else None
    return run_tool(lab.cluster.jars, main, arguments, java)


def _run_transactions_tool(lab, options, command):
    arguments = [*options, *command.split()]
    return _run_tool(lab, "org.apache.kafka.tools.TransactionsCommand", arguments)


@pytest.mark.full
def test_a_new_cluster_passes_and_gets_no_topic(tmp_path):
    with run_secured(VERSIONS[0], tmp_path, {"auto.create.topics.enable": "true"}) as lab:
        options = lab.create_user(ALL_TOPICS, IDS, CLUSTER)
        answer = ask_blocked(*options)
        (note,) = answer["notes"]
        assert answer["verdict"] == "passed"
        assert OFFSETS_TOPIC in note
        with _connect(options) as client:
            assert client.read_metadata().partitions == {}


def test_the_listed_permissions_pass(lab, tmp_path):
    answer = ask_blocked(*lab.create_user(ALL_TOPICS, IDS, CLUSTER))
    (note,) = answer["notes"]
    assert answer["verdict"] == "passed"
    assert "GROUP_AUTHORIZATION_FAILED" in note
    options = lab.create_user(ALL_TOPICS, IDS, CLUSTER, GROUPS)
    answer = ask_blocked(*options)
    assert (answer["verdict"], answer["notes"]) == ("passed", [])
    run_fetch(tmp_path / "copy", *options)


def test_the_listed_permissions_for_named_topics_pass(lab, tmp_path):
    options = lab.create_user(*BY_NAME, IDS, GROUPS, f"allow Describe topic {TXN_TOPIC}")
    answer = ask_blocked(*options, "--topics", "payments")
    assert (answer["verdict"], answer["notes"]) == ("passed", [])
    options = lab.create_user(*BY_NAME, IDS, f"allow Read topic {TXN_TOPIC}")
    run_fetch(tmp_path / "copy", *options, "--topics", "payments")


def test_the_resource_is_named_and_the_deny_rule_of_another_user_is_not(lab):
    (doubt,) = ask_blocked(*lab.create_user(*BY_NAME, IDS, CLUSTER))["could_not_judge"]
    assert has_parts(doubt, "topic ... `*`")
    assert "pay" not in doubt


def test_a_deny_rule_of_this_user_is_named_or_admitted_to_be_invisible(lab):
    rules = (ALL_TOPICS, IDS, "deny Describe topic payments")
    (doubt,) = ask_blocked(*lab.create_user(*rules, CLUSTER))["could_not_judge"]
    assert all(name in doubt for name in ("DENY", "payments"))
    options = lab.create_user(*rules)
    (doubt,) = ask_blocked(*options)["could_not_judge"]
    assert "ACL" in doubt
    assert has_parts(doubt, "Describe ... cluster")
    assert ask_blocked(*options, "--topics", "payments")["verdict"] == "unknown"


def test_groups_are_visible_with_describe_on_the_cluster(lab):
    commit = OffsetCommitRequest[2](
        group_id="billing",
        generation_id_or_member_epoch=-1,
        member_id="",
        retention_time_ms=-1,
        topics=[("payments", [(0, 1, "")])],
    )
    retry(lambda: check(lab.raw.ask(commit).topics[0].partitions[0].error_code))
    with _connect(lab.create_user(CLUSTER)) as client:
        assert list(client.list_groups(1)) == ["billing"]


def test_settings_need_describe_configs(lab):
    def read_settings(*rules):
        with _connect(lab.create_user(ALL_TOPICS, CLUSTER, *rules)) as client:
            topic = client.describe_topic_configs(["payments"], ["cleanup.policy"])["payments"]
            return topic, client.describe_broker_configs(1, ["min.insync.replicas"])

    assert all(isinstance(answer, Refusal) for answer in read_settings())
    rules = ("allow DescribeConfigs topic *", "allow DescribeConfigs cluster kafka-cluster")
    assert [answer.values for answer in read_settings(*rules)] == [
        {"cleanup.policy": "delete"},
        {"min.insync.replicas": "1"},
    ]


@pytest.mark.full
def test_the_check_omits_a_topic_that_the_user_may_not_describe(lab):
    command, owner = "describe --transactional-id payer", "allow Describe id payer"
    assert "payments-0" not in _run_transactions_tool(lab, lab.create_user(owner), command)
    options = lab.create_user(owner, "allow Describe topic payments")
    assert "payments-0" in _run_transactions_tool(lab, options, command)


@pytest.mark.full
def test_saving_records_needs_only_read_on_the_topic(lab):
    _, address, _, config = lab.create_user("allow Read topic payments")
    arguments = f"--bootstrap-server {address} --consumer.config {config} --topic payments"
    arguments += " --partition 0 --offset 4 --max-messages 3 --timeout-ms 10000"
    package = "kafka.tools" if lab.cluster.version.startswith("3.7.") else CONSUMER_TOOLS
    output = _run_tool(lab, f"{package}.ConsoleConsumer", arguments.split())
    assert output.splitlines().count("value") == 3


@pytest.mark.full
@pytest.mark.parametrize(
    ("on_topic", "on_cluster"),
    [("Read", "Describe"), ("Describe", "ClusterAction"), ("Read", "ClusterAction"), ("Read", "Alter")],
)  # fmt: skip
def test_what_an_abort_needs(lab, on_topic, on_cluster):
    topic = lab.create_topic(f"stuck-{on_topic}-{on_cluster}", 1)
    RawProducer(lab.routed, topic).produce(topic, 0)
    options = lab.create_user(
        f"allow {on_topic} topic {topic}", f"allow {on_cluster} cluster kafka-cluster"
    )
    command = f"abort --topic {topic} --partition 0 --start-offset 0"
    is_old = lab.cluster.version.startswith("3.7.")
    if on_topic == "Read" and on_cluster in ("ClusterAction", None if is_old else "Alter"):
        _run_transactions_tool(lab, options, command)
        wait_until(lambda: not lab.ask.fetch_open_transactions(topic, 0))
    else:
        with pytest.raises(AssertionError, match=r"(?i)authoriz"):
            _run_transactions_tool(lab, options, command)


@pytest.mark.full
@pytest.mark.parametrize("is_redacted", [False, True])
def test_the_fixture_passes_with_read_on_one_topic(lab, spark, tmp_path, is_redacted):
    _, address, _, config = lab.create_user("allow Read topic payments")
    run = KafkaAudit(tmp_path)(
        address,
        command_config=config,
        scope="topics",
        topics="pay*",
        settings={"redact": is_redacted},
        spark=spark,
    )
    run.assert_passed()
    assert (run.summary["scope_topics"], len(run.summary["hidden_owners"])) == (["payments"], 1)
