"""A registry or a token endpoint may be busy, or have a certificate of an authority from a plain `openssl req`."""

import json
import ssl
import subprocess
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from pipeline.applications.by_id.read.payloads.formats import Undecodable, load_decoder
from pipeline.bronze.cluster.login import https
from pipeline.bronze.cluster.login.tokens import TokenRequest, obtain_token
from pipeline.model.errors import ConfigError
from pipeline.settings.record_rules import Format

SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]}
COMMANDS = (
    "req -new -x509 -newkey ed25519 -nodes -subj /CN=authority -keyout ca.key -out ca.pem",
    "req -new -newkey ed25519 -nodes -subj /CN=service -keyout own.key -out request.pem",
    "x509 -req -CA ca.pem -CAkey ca.key -in request.pem -extfile names -out own.pem",
)


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    folder = tmp_path_factory.mktemp("certificates")
    (folder / "names").write_text("subjectAltName=IP:127.0.0.1\n")
    for command in COMMANDS:
        subprocess.run(["openssl", *command.split()], cwd=folder, check=True, capture_output=True)
    return folder


@pytest.fixture(autouse=True)
def _connect_directly(monkeypatch, certificates):
    monkeypatch.setenv("no_proxy", "127.0.0.1,localhost")
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(certificates / "ca.pem"))
    monkeypatch.setattr(https, "WHILE_BUSY", https.WHILE_BUSY.new(backoff_factor=0))


@contextmanager
def serve(certificates, statuses=()):
    """Answers with the statuses, and then with 200. Yields its port, and the paths that it was asked for."""
    asked, waiting = [], list(statuses)

    class Service(BaseHTTPRequestHandler):
        def do_GET(self):
            asked.append(self.path)
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            body = json.dumps({"schema": json.dumps(SCHEMA), "access_token": "a token"}).encode()
            self.send_response(waiting.pop(0) if waiting else 200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def do_POST(self):
            self.do_GET()

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates / "own.pem", certificates / "own.key")
    with HTTPServer(("127.0.0.1", 0), Service) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server.server_port, asked
        finally:
            server.shutdown()


def make_decoder(port, host="127.0.0.1"):
    return load_decoder(Format(registry=f"https://{host}:{port}"))


def frame(schema_id):
    return b"\0" + schema_id.to_bytes(4) + b"\x0e"


def ask_for_token(port, host="127.0.0.1"):
    return obtain_token(TokenRequest(f"https://{host}:{port}/token", (b"id", b"secret"), "", ""))


def test_an_authority_without_a_key_usage_is_trusted(certificates):
    with serve(certificates) as (port, _):
        assert make_decoder(port).decode(frame(1)) == {"id": 7}
        assert ask_for_token(port) == "a token"


@pytest.mark.parametrize(
    ("host", "is_trusted", "reason"),
    [("127.0.0.1", False, "unable to get local issuer"), ("localhost", True, "Hostname mismatch")],
)
def test_a_refused_certificate_gives_the_reason(
    certificates, monkeypatch, host, is_trusted, reason
):
    if not is_trusted:
        monkeypatch.delenv("REQUESTS_CA_BUNDLE")
    with serve(certificates) as (port, asked):
        with pytest.raises(Undecodable, match=f"{reason}.*REQUESTS_CA_BUNDLE"):
            make_decoder(port, host).decode(frame(1))
        with pytest.raises(ConfigError, match=f"{reason}.*REQUESTS_CA_BUNDLE"):
            ask_for_token(port, host)
    assert not asked


def test_a_busy_registry_is_asked_again(certificates):
    with serve(certificates, [429, 503]) as (port, asked):
        assert make_decoder(port).decode(frame(1)) == {"id": 7}
    assert len(asked) == 3


def test_a_registry_that_stays_busy_is_asked_for_no_further_schema(certificates):
    with serve(certificates, [503] * 20) as (port, asked):
        decoder = make_decoder(port)
        for schema_id in (1, 2):
            with pytest.raises(Undecodable, match="HTTP 503"):
                decoder.decode(frame(schema_id))
    assert asked == ["/schemas/ids/1"] * 6
