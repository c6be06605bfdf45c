"""`blocked` on one broker with TLS, SASL and ACLs: its answers, every kind of login, and every missing right."""

import base64
import json
import logging
import pickle
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.connection import load_connection
from pipeline.bronze.cluster.login.sasl import Sasl
from pipeline.model.finding import Finding
from pipeline.report.words import format_utc
from schemas import gold
from tests.broker.conftest import FAULTS, VERSION_PARAMS
from tests.lab.blocked import ask_blocked, run_blocked, select_hangs
from tests.lab.broker import HOST
from tests.lab.program import run_tool
from tests.lab.raw import RawProducer
from tests.lab.secured import KEY_PASSWORD, OAUTH_MODULE, PASSWORD, SESSION_MS, run_secured
from tests.support.texts import extract_commands, has_parts

pytestmark = pytest.mark.broker
READ, IDS = "allow Read topic *", "allow Describe id *"
CLUSTER = "allow Describe cluster kafka-cluster"
TIMEOUT_MS = 900_000


@pytest.fixture(scope="module", params=VERSION_PARAMS)
def lab(request, tmp_path_factory):
    settings = FAULTS | {"auto.create.topics.enable": "true"}
    with run_secured(request.param, tmp_path_factory.mktemp("secured"), settings) as lab:
        yield lab


@pytest.fixture(scope="module")
def planted(lab):
    for topic in ("legal", "orphan", "unlisted"):
        lab.create_topic(topic, 1)
    RawProducer(lab.routed, "payments", timeout_ms=TIMEOUT_MS).add_and_produce("legal", 0)
    RawProducer(lab.routed, "careless").produce("unlisted", 0)
    lab.write_orphan("orphan")
    return lab


@pytest.fixture(autouse=True)
def _check_logs(caplog):
    caplog.set_level(logging.DEBUG)
    yield
    assert not [record for record in caplog.get_records("call") if PASSWORD in record.getMessage()]


def _plain(lab, topics):
    return "--bootstrap-server", lab.cluster.bootstrap, "--topics", topics


def _check_login(options):
    answer = ask_blocked(*options, "--topics", "orphan")
    assert list(select_hangs(answer["findings"])) == [("orphan", 0, 0)]
    assert PASSWORD not in json.dumps(answer)


def _check_error(options, exit_code, words):
    printed = run_blocked(*options)
    assert words in printed.err
    assert (printed.exit_code, printed.out, printed.err.count("\n")) == (exit_code, "", 1)
    assert PASSWORD not in printed.err


def _build_stores(lab, kind, client="admin", trusted="broker"):
    return {
        "security.protocol": "SSL",
        "ssl.truststore.location": lab.folder / f"{trusted}-trust.{kind}",
        "ssl.truststore.password": PASSWORD,
        "ssl.keystore.location": lab.folder / f"{client}.{kind}",
        "ssl.keystore.password": PASSWORD,
        "ssl.key.password": KEY_PASSWORD,
    }


def test_it_creates_no_topic(lab):
    with Client(load_connection(lab.cluster.bootstrap)) as client:
        before = client.read_metadata().partitions.keys()
        ask_blocked("--bootstrap-server", lab.cluster.bootstrap)
        _check_error(_plain(lab, "absent"), 2, "--topics: absent fits no topic")
        lab.create_topic("afterwards", 1)
        assert client.read_metadata().partitions.keys() - before == {("afterwards", 0)}


def test_a_legal_transaction_gets_its_owner_and_deadline(planted):
    answer = ask_blocked(*_plain(planted, "leg*"))
    (finding,), (txn,) = answer["findings"], answer["open_transactions"]
    assert (answer["verdict"], finding["severity"]) == ("passed", "info")
    assert list(finding) == list(gold.FINDING.names)
    assert finding["transactional_id"] == "payments"
    assert 0 < txn["deadline_ms"] - time.time() * 1000 < TIMEOUT_MS
    screen = " ".join(run_blocked(*_plain(planted, "legal")).out.split())
    assert "payments" in screen
    assert format_utc(txn["deadline_ms"]) in screen
    late = ask_blocked(*_plain(planted, "legal"), "--now", "2100-01-01T00:00:00Z")
    assert (late["verdict"], select_hangs(late["findings"])) == ("unknown", {})


def test_the_printed_commands_end_a_hang(lab):
    RawProducer(lab.routed, "late").produce(lab.create_topic("stuck", 1), 0)
    options = [*lab.build_options("SASL_SSL", lab.build_login()), "--topics", "stuck"]
    (hang,) = select_hangs(ask_blocked(*options)["findings"]).values()
    assert hang["record_outcome"] == "not_committed"
    check, abort = extract_commands(Finding.from_row(hang))
    assert {check, abort} <= {line.strip() for line in run_blocked(*options).out.splitlines()}
    run_tool(lab.cluster.jars, "org.apache.kafka.tools.TransactionsCommand", abort.split()[1:])
    assert ask_blocked(*options)["findings"] == []


def test_no_abort_is_advised_while_a_later_epoch_lists_the_partition(lab):
    topic = lab.create_topic("zombie", 1)
    RawProducer(lab.routed, "restarted").produce(topic, 0)
    successor = RawProducer(lab.routed, "restarted")
    successor.add(topic, 0)
    (hang,) = select_hangs(ask_blocked(*_plain(lab, topic))["findings"]).values()
    assert (hang["class"], extract_commands(Finding.from_row(hang))) == ("epoch_mismatch", [])
    lab.commit(successor)
    assert ask_blocked(*_plain(lab, topic))["verdict"] == "passed"


def test_redaction_hides_ids_and_the_address(planted, tmp_path):
    (tmp_path / "audit.yaml").write_text("redact: true")
    answer = ask_blocked(*_plain(planted, "legal,unlisted"), "--conf", str(tmp_path / "audit.yaml"))
    assert answer["verdict"] == "failed"
    assert not [name for name in ("payments", "careless", HOST) if name in json.dumps(answer)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "topics", "verdict", "cause"),
    [
        ((READ, IDS), "legal", "passed", ""),
        ((READ, IDS), "unlisted", "failed", ""),
        ((READ, IDS, CLUSTER), "orphan", "failed", ""),
        (("allow Read topic leg*", "allow Read topic __consumer_offsets", IDS, CLUSTER), "leg*", "passed", ""),
        ((READ, IDS), "leg*", "unknown", "--topics"),
        ((READ, IDS), "orphan", "unknown", "Describe ... cluster"),
        ((READ, CLUSTER), "legal", "unknown", "Describe ... ids ... `*`"),
        ((READ, CLUSTER, "allow Describe id care*"), "legal", "unknown", "ids ... `*`"),
        ((READ, IDS, CLUSTER, "deny Describe id pay*"), "legal", "unknown", "DENY"),
        ((READ, IDS, "deny Describe id payments"), "legal", "unknown", "ACL ... Describe ... cluster"),
        (("allow Describe topic *", IDS), "unlisted", "unknown", "Read ... topic"),
        (("allow Read topic legal", IDS), "*", "unknown", "Read ... topic ... `*`"),
        (("allow Read topic legal", IDS), "legal", "unknown", "__consumer_offsets"),
        ((READ, IDS, CLUSTER, "deny Describe topic orphan"), "legal,or*", "unknown", "DENY"),
        ((READ, IDS, CLUSTER, "deny Describe topic orph*"), "*a?", "unknown", "DENY"),
        # The DENY rules of the other users hide nothing from this one.
        ((READ, IDS, CLUSTER, "deny Describe topic __transaction_state"), "orphan", "failed", ""),
    ],
)  # fmt: skip
def test_a_missing_right_is_named_and_never_makes_an_orphan(planted, rules, topics, verdict, cause):
    answer = ask_blocked(*planted.create_user(*rules), "--topics", topics)
    doubts = " ".join(answer["could_not_judge"])
    assert (answer["verdict"], bool(doubts)) == (verdict, bool(cause)), doubts
    assert has_parts(doubts, cause)
    assert ("--start-offset" in json.dumps(answer)) == (verdict == "failed")


@pytest.mark.parametrize("kind", ["pem", "p12", "jks"])
def test_mutual_tls(planted, kind):
    _check_login(planted.build_options("SSL", _build_stores(planted, kind)))


def test_pem_inside_the_properties(planted):
    files = {
        "ssl.truststore.certificates": "broker-trust.pem",
        "ssl.keystore.certificate.chain": "admin-trust.pem",
        "ssl.keystore.key": "admin.key",
    }
    texts = {
        name: " \\\n".join((planted.folder / file).read_text().splitlines())
        for name, file in files.items()
    }
    _check_login(planted.build_options("SSL", texts | {"security.protocol": "SSL"}))


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"])
def test_passwords(planted, mechanism):
    _check_login(planted.build_options("SASL_SSL", planted.build_login(mechanism)))
    wrong = planted.build_login(mechanism, password=PASSWORD + "x")
    _check_error(planted.build_options("SASL_SSL", wrong), 2, "sasl.jaas.config")


def test_oauth(planted, tmp_path):
    token = Sasl("OAUTHBEARER", {"unsecuredLoginStringClaim_sub": "admin"}).fetch_token()

    class TokenEndpoint(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            login = base64.b64decode(self.headers["Authorization"].split()[1]).decode()
            is_known = (login, body) == (f"audit:{PASSWORD}", b"grant_type=client_credentials")
            self.send_response_only(200 if is_known else 401)
            self.end_headers()
            self.wfile.write(json.dumps({"access_token": token} if is_known else {}).encode())

    def build_options(jaas, endpoint=""):
        oauth = {
            "sasl.jaas.config": f"{OAUTH_MODULE} {jaas};",
            "sasl.oauthbearer.token.endpoint.url": endpoint,
        }
        return planted.build_options("SASL_SSL", planted.build_login("OAUTHBEARER") | oauth)

    _check_login(build_options('unsecuredLoginStringClaim_sub="admin"'))
    (tmp_path / "token").write_text(token + "\n")
    _check_login(build_options("", (tmp_path / "token").as_uri()))
    _check_error(build_options(f'oauth.access.token="{PASSWORD}"'), 2, "sasl.jaas.config")
    with HTTPServer((HOST, 0), TokenEndpoint) as server:
        threading.Thread(target=server.serve_forever, args=[0.05]).start()
        try:
            url = f"http://{HOST}:{server.server_port}/token"
            _check_login(build_options(f'clientId=audit clientSecret="{PASSWORD}"', url))
            _check_error(build_options(f'clientId=x clientSecret="{PASSWORD}"', url), 2, "HTTP 401")
        finally:
            server.shutdown()


def test_each_failed_connection_has_its_own_line(lab):
    untrusted = _build_stores(lab, "jks", trusted="stranger")
    _check_error(lab.build_options("SSL", untrusted), 2, "ssl.truststore.location")
    _check_error(lab.build_options("SSL", {}), 2, "SASL_SSL")
    _check_error(lab.build_options("SASL", {}), 4, "--command-config")
    _check_error(lab.build_options("SASL", lab.build_login()), 4, "security.protocol")
    scram = lab.build_login() | {"security.protocol": "SASL_PLAINTEXT"}
    _check_error(lab.build_options("SASL", scram), 2, "sasl.mechanism")
    _check_error(["--bootstrap-server", lab.closed_address], 4, f"reach {lab.closed_address}")
    stranger = lab.build_options("SSL", _build_stores(lab, "jks", client="stranger"))
    assert "ssl.keystore.location" in run_blocked(*stranger).err


def test_the_host_name_is_checked_unless_that_is_turned_off(planted):
    def build_options(properties):
        _, address, *config = planted.build_options("SASL_SSL", planted.build_login() | properties)
        renamed = address.replace(HOST, "localhost")
        return ["--bootstrap-server", renamed, "--map-address", f"localhost={HOST}", *config]

    _check_error(build_options({}), 2, "--map-address")
    _check_login(build_options({"ssl.endpoint.identification.algorithm": ""}))


def test_an_advertised_address_can_be_mapped(planted):
    advertised, reachable = planted.closed_address, planted.addresses["HIDDEN"]
    _check_error(["--bootstrap-server", reachable], 4, f"--map-address {advertised}=")
    _check_login(["--bootstrap-server", reachable, "--map-address", f"{advertised}={reachable}"])


def test_a_pickled_connection_needs_no_file_and_outlives_its_session(lab):
    login = lab.build_login("PLAIN") | {"security.protocol": "SASL_PLAINTEXT"}
    connection = load_connection(*lab.build_options("SASL", login)[1::2])
    (lab.folder / "client.properties").unlink()
    with Client(pickle.loads(pickle.dumps(connection))) as client:
        brokers = client.read_metadata().brokers
        time.sleep(SESSION_MS / 1000)
        assert client.read_metadata().brokers == brokers
