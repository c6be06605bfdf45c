"""What ACLs hide never passes and is never aborted, with both values of `allow.everyone.if.no.acl.found`."""

import json

import pytest

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.connection import load_connection
from pipeline.model.advice import ACL_WARNING
from pipeline.model.finding import Finding
from pipeline.replay.markers.visit_judgement import HIDDEN_OWNER
from tests.broker.conftest import FAULTS, VERSION_PARAMS
from tests.lab.blocked import ask_blocked, run_blocked, select_hangs
from tests.lab.broker import HOST
from tests.lab.fetching import run_fetch
from tests.lab.raw import RawProducer
from tests.lab.secured import USERS, run_secured
from tests.support import harness
from tests.support.doubts import list_doubts

pytestmark = [pytest.mark.broker, pytest.mark.slow]
AUDIT, SHOP, BYSTANDER = USERS[:3]
CLUSTER = "allow Describe cluster kafka-cluster"
PERMISSIONS = ("allow Read topic *", "allow Describe id *", CLUSTER)
NEVER, IF_OPEN, ALWAYS = (), (True,), (True, False)
"""The values of `is_open` with which some rules hide a name."""


@pytest.fixture(scope="module", params=[True, pytest.param(False, marks=pytest.mark.full)])
def is_open(request):
    return request.param


@pytest.fixture(scope="module", params=VERSION_PARAMS)
def lab(request, is_open, tmp_path_factory):
    """A transaction without an owner hangs in `payments`. The id `payments` has a healthy one in `orders`."""
    settings = FAULTS | {"allow.everyone.if.no.acl.found": str(is_open).lower()}
    with run_secured(request.param, tmp_path_factory.mktemp("hidden"), settings) as lab:
        producer = RawProducer(lab.routed, "payments", timeout_ms=900_000)
        producer.add_and_produce(lab.create_topic("orders", 1), 0)
        lab.write_orphan(lab.create_topic("payments", 1))
        yield lab


@pytest.fixture
def options(lab, is_open):
    """Those of a user who sees everything, until a test adds rules."""
    lab.remove_rules()
    if not is_open:
        lab.add_rules(AUDIT, *PERMISSIONS)
    return _log_in(lab, AUDIT)


def _log_in(lab, user):
    return lab.build_options("SASL_SSL", lab.build_login("PLAIN", user))


def _hide(lab, is_open, *resources):
    user, access = (SHOP, "allow Write") if is_open else (AUDIT, "deny Describe")
    lab.add_rules(user, *(f"{access} {resource}" for resource in resources))


def _check_unknown(answer):
    """Returns the doubts."""
    assert answer["verdict"] == "unknown"
    assert "--start-offset" not in json.dumps(answer)
    return " ".join(answer["could_not_judge"])


@pytest.mark.parametrize(
    ("rules", "hides"),
    [
        ([], NEVER),
        ([(SHOP, "*", "allow Write {} payments")], IF_OPEN),
        ([(SHOP, "*", "allow Write {} pay*")], IF_OPEN),
        ([(SHOP, "*", "allow Write {} *")], IF_OPEN),
        ([(SHOP, "*", "deny Write {} payments")], IF_OPEN),
        ([(SHOP, "*", "allow Write {} pay*"), (AUDIT, "*", "allow Read {} pay")], IF_OPEN),
        ([(SHOP, "*", "allow Write {} pay*"), (AUDIT, "*", "allow Read {} pay0*")], IF_OPEN),
        ([(SHOP, "*", "allow Write {} pay*"), (AUDIT, "*", "allow Read {} p*")], NEVER),
        ([("*", "*", "allow Read {} payments")], NEVER),
        ([(AUDIT, HOST, "allow Read {} payments")], NEVER),
        ([(AUDIT, "192.0.2.1", "allow Read {} payments")], IF_OPEN),
        ([(AUDIT, "*", "deny Describe {} payments")], ALWAYS),
        ([("*", HOST, "deny Describe {} pay*")], ALWAYS),
    ],
)
def test_rules_hide_topics_and_ids(lab, is_open, options, tmp_path, rules, hides):
    is_hidden = is_open in hides
    for user, host, rule in rules:
        lab.add_rules(user, rule.format("id"), host=host)
    healthy = ask_blocked(*options, "--topics", "orders")
    for user, host, rule in rules:
        lab.add_rules(user, rule.format("topic"), host=host)
    hanging = ask_blocked(*options, "--topics", "p*")
    if is_hidden:
        assert ACL_WARNING in _check_unknown(healthy)
        assert "TOPIC_AUTHORIZATION_FAILED" in _check_unknown(hanging)
    else:
        assert (healthy["verdict"], hanging["verdict"]) == ("passed", "failed")
    run_fetch(tmp_path / "copy", *options, exit_code=3 if is_hidden else 0)


def test_a_hidden_topic_is_named_only_if_it_is_selected(lab, is_open, options):
    _hide(lab, is_open, "topic payments")
    assert "payments" in _check_unknown(ask_blocked(*options))
    assert ask_blocked(*options, "--topics", "*ders")["verdict"] == "passed"


def test_acls_that_cannot_be_read_may_hide_anything(lab, is_open, options):
    _hide(lab, is_open, "topic payments", "cluster kafka-cluster")
    assert ACL_WARNING in _check_unknown(ask_blocked(*options))
    assert ask_blocked(*options, "--topics", "orders")["verdict"] == "passed"
    _hide(lab, is_open, "id payments")
    _check_unknown(ask_blocked(*options, "--topics", "orders"))


def test_the_log_shows_an_owner_that_an_unlisted_rule_hides(lab, is_open, options, monkeypatch):
    _hide(lab, is_open, "id payments")
    monkeypatch.setattr(Client, "list_acl_patterns", lambda *_: [])
    assert HIDDEN_OWNER in _check_unknown(ask_blocked(*options, "--topics", "orders"))


def test_the_check_before_an_abort_notices_hidden_ids(lab, is_open, options):
    (hang,) = select_hangs(ask_blocked(*options)["findings"]).values()
    *_, check, abort = Finding.from_row(hang).advice.commands
    _, command, *arguments = check.split()
    assert command == "blocked"
    assert abort in run_blocked(*arguments).out
    _hide(lab, is_open, "id other*")
    _check_unknown(ask_blocked(*arguments))


def test_only_a_grant_on_a_resource_without_acls_locks_others_out(lab, is_open, options):
    def may_describe_orders():
        with Client(load_connection(*_log_in(lab, BYSTANDER)[1::2])) as client:
            return bool(client.read_metadata(["orders"]).partitions)

    lab.add_rules(SHOP, "allow Write topic pay*", "allow Write id payments")
    lab.add_rules(AUDIT, "allow Read topic pay*", "allow Describe id payments")
    answer = ask_blocked(*options)
    assert (answer["verdict"], answer["could_not_judge"]) == ("failed", [])
    assert may_describe_orders() == is_open
    lab.add_rules(SHOP, "allow Read topic *")
    assert not may_describe_orders()


@pytest.mark.spark
@pytest.mark.full
def test_an_audit_finds_the_hidden_owner_and_names_the_hidden_topic(
    lab, is_open, options, tmp_path
):
    _hide(lab, is_open, "topic payments", "id pay*")
    run_fetch(tmp_path / "copy", *options, exit_code=3)
    audit = harness.read(tmp_path / "copy")
    (pin,) = (row for row in audit.findings if row["topic"] == "orders")
    assert (pin["severity"], pin["transactional_id"]) == ("info", "payments")
    assert any("payments" in doubt for doubt in list_doubts(audit))
