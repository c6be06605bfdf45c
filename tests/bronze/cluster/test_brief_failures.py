"""A short failure of a token endpoint or a broker is retried within a limit. The network and the clock are mocks."""

import itertools
from types import SimpleNamespace
from unittest import mock

import pytest
import requests

from pipeline.bronze.cluster import client
from pipeline.bronze.cluster.connection import Address, Connection
from pipeline.bronze.cluster.fetch.batches import BatchReader
from pipeline.bronze.cluster.login import tokens
from pipeline.bronze.cluster.login.sasl import Sasl
from pipeline.bronze.cluster.messages import EpochOffset, PartitionInfo, Refusal, Unreachable
from pipeline.model import attempts
from pipeline.model.errors import AuditError

ADDRESS = Address("broker.invalid", 1)
OAUTH = Sasl(
    "OAUTHBEARER",
    {"tokenEndpoint": "https://login.invalid", "clientId": "me", "clientSecret": "secret"},
)
BUSY = "[7]: Too many connects"
ORDERS = PartitionInfo("orders", 0, None, 1, 0, (1,), (1,))


class Network:
    """Each iterator has the next failures. After them, everything works."""

    def __init__(self):
        self.now_s = 0
        self.token_count = 0
        self.token_failures = self.login_failures = self.connect_failures = iter(())

    def monotonic(self):
        return self.now_s

    def sleep(self, seconds):
        self.now_s += seconds

    def post(self, *_, **__):
        self.token_count += 1
        if isinstance(status := next(self.token_failures, 200), Exception):
            raise status
        content = {"access_token": "token", "expires_in": 100} if status == 200 else {}
        return SimpleNamespace(status_code=status, json=lambda: content)

    def connect(self, *_):
        if error := next(self.connect_failures, None):
            raise error
        return mock.Mock()

    def exchange(self, request):
        request.encode()
        answer = mock.MagicMock(
            error_code=0, auth_bytes=b"", session_lifetime_ms=0, throttle_time_ms=0
        )
        if request.name == "ApiVersionsRequest":
            answer.api_keys = [
                SimpleNamespace(api_key=key, min_version=0, max_version=7) for key in range(40)
            ]
        elif request.name == "SaslAuthenticateRequest":
            answer.error_message = next(self.login_failures, None)
            answer.error_code = 58 if answer.error_message else 0
        elif request.name == "OffsetFetchRequest":
            assert request.require_stable
            row = SimpleNamespace(partition_index=0, error_code=0, committed_offset=5)
            answer.topics = [SimpleNamespace(name="orders", partitions=[row])]
            answer.error_code = 16 if request.group_id == "elsewhere" else 0
        return answer


@pytest.fixture(autouse=True)
def network(monkeypatch):
    network = Network()
    monkeypatch.setattr(attempts, "time", network)
    monkeypatch.setattr(tokens, "time", network)
    monkeypatch.setattr(tokens, "_tokens", {})
    monkeypatch.setattr(requests.Session, "post", network.post)
    monkeypatch.setattr("socket.create_connection", network.connect)
    monkeypatch.setattr(client._Channel, "_exchange", network.exchange)
    return network


def log_in():
    client.Client(Connection((ADDRESS,), sasl=OAUTH)).read_features()


each_passing_failure = pytest.mark.parametrize(
    ("place", "failure"),
    [
        ("token_failures", 503),
        ("token_failures", 429),
        ("token_failures", requests.Timeout()),
        ("login_failures", BUSY),
        ("connect_failures", ConnectionRefusedError()),
    ],
)


@each_passing_failure
def test_a_short_failure_is_retried(network, place, failure):
    setattr(network, place, itertools.repeat(failure, 3))
    log_in()


@each_passing_failure
def test_a_lasting_failure_is_no_mistake_in_the_settings(network, place, failure):
    setattr(network, place, itertools.repeat(failure))
    with pytest.raises(AuditError) as raised:
        log_in()
    assert raised.value.exit_code == 4
    assert 0 < network.now_s < 16


@pytest.mark.parametrize(
    ("place", "failure"), [("token_failures", 401), ("login_failures", "Access denied")]
)
def test_a_wrong_secret_fails_at_once(network, place, failure):
    setattr(network, place, itertools.repeat(failure))
    with pytest.raises(AuditError) as raised:
        log_in()
    assert (raised.value.exit_code, network.now_s) == (2, 0)


def test_a_token_is_kept_until_it_expires_or_is_rejected(network):
    for now_s, failures, token_count in [
        (0, [], 1),
        (79, [], 1),
        (81, [], 2),
        (82, ["revoked"], 3),
    ]:
        network.now_s = now_s
        network.login_failures = iter(failures)
        log_in()
        assert network.token_count == token_count


def test_an_outage_is_waited_for_only_once(network):
    network.connect_failures = itertools.repeat(ConnectionRefusedError())
    cluster = client.Client(Connection((ADDRESS,)))
    for _ in range(3):
        with pytest.raises(Unreachable):
            cluster.read_features()
    assert network.now_s == pytest.approx(client.CONTACT_PATIENCE_S)


def test_an_unknown_server_error_is_retried():
    refusal = client._read_error(SimpleNamespace(error_code=-1))
    assert refusal.name == "UNKNOWN_SERVER_ERROR"
    cluster = mock.Mock()
    cluster.read_metadata().partitions = {}
    cluster.list_offsets.side_effect = [{ORDERS.key: refusal}, {ORDERS.key: EpochOffset(9, 0)}]
    assert BatchReader(cluster).find_end(ORDERS) == 9


def test_an_older_broker_is_asked_for_one_group_at_a_time():
    cluster = client.Client(Connection((ADDRESS,)), {1: ADDRESS})
    assert cluster.fetch_group_offsets(1, {"billing": [ORDERS.key], "elsewhere": None}) == {
        "billing": {ORDERS.key: 5},
        "elsewhere": Refusal("NOT_COORDINATOR", True),
    }
