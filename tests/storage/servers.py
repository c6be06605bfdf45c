"""Runs servers on loopback: any command, SeaweedFS as a real S3 server, and a proxy that breaks connections."""

import json
import os
import select
import socket
import socketserver
import struct
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import boto3
import pytest

from tests.storage.programs import find_weed

KEY, SECRET = "audit-key", "audit-s3cr3t"
HOST = "127.0.0.1"


def build_aws_variables(url: str, key: str = KEY, secret: str = SECRET) -> dict[str, str]:
    """Returns variables that lead to a test's server, and to none of the machine's own AWS settings."""
    return {
        "AWS_ENDPOINT_URL": url,
        "AWS_REGION": "us-east-1",
        "AWS_ACCESS_KEY_ID": key,
        "AWS_SECRET_ACCESS_KEY": secret,
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "no_proxy": HOST,
    }


def use_server(endpoint: str, patch: pytest.MonkeyPatch) -> None:
    """Points this process at a test's server."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        patch.delenv(name)
    for name, value in build_aws_variables(f"http://{endpoint}").items():
        patch.setenv(name, value)


def make_bucket(endpoint: str) -> str:
    """Creates the bucket `audits` and returns the endpoint."""
    session = boto3.Session("admin", SECRET, region_name="us-east-1")
    session.client("s3", endpoint_url=f"http://{endpoint}").create_bucket(Bucket="audits")
    return endpoint


def choose_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server((HOST, 0))) for _ in range(count)]
        return [reserved.getsockname()[1] for reserved in sockets]


@contextmanager
def run_server(
    command: Sequence[str | Path], folder: Path, port: int, **variables: str
) -> Iterator[None]:
    """Runs a server in a folder during the block, which begins when it listens."""
    log = folder / f"{port}.log"
    environment = os.environ | variables
    with (
        log.open("w") as sink,
        subprocess.Popen(command, cwd=folder, env=environment, stdout=sink, stderr=sink) as server,
    ):
        try:
            while not _is_listening(port):
                assert server.poll() is None, log.read_text()
                time.sleep(0.1)
            yield
        finally:
            server.kill()


@contextmanager
def start_seaweedfs(folder: Path) -> Iterator[str]:
    """Yields host and port of a server that has the bucket `audits` and accepts only `KEY` and `SECRET`."""
    weed = find_weed()
    credentials = [{"accessKey": KEY, "secretKey": SECRET}]
    identities = [
        {"name": "audit", "credentials": credentials, "actions": ["Read", "Write", "List"]},
        # Only this one may make buckets; SeaweedFS would make one for it at the first write.
        {
            "name": "admin",
            "credentials": [{"accessKey": "admin", "secretKey": SECRET}],
            "actions": ["Admin"],
        },
    ]
    (folder / "s3.json").write_text(json.dumps({"identities": identities}))
    services = ("master", "volume", "filer", "s3")
    names = [f"{service}.{port}" for service in services for port in ("port", "port.grpc")]
    ports = dict(zip(names, choose_ports(len(names)), strict=True))
    command = [
        weed, "server", f"-dir={folder}", f"-ip={HOST}", f"-ip.bind={HOST}", "-s3", "-s3.config=s3.json",
        "-s3.port.iceberg=0", "-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=32",
        *(f"-{name}={port}" for name, port in ports.items()),
    ]  # fmt: skip
    with run_server(command, folder, ports["s3.port"]):
        yield make_bucket(f"{HOST}:{ports['s3.port']}")


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


@contextmanager
def start_proxy(
    endpoint: str, should_break: Callable[[bytes], bool], *, resets: bool = False
) -> Iterator[str]:
    """Yields the URL of a proxy. It delivers every request, but hangs up on those that `should_break` selects.

    If that function raises `ConnectionError`, the request is not delivered. With `resets`, it hangs up by a TCP reset.
    """

    class Proxy(socketserver.ThreadingTCPServer):
        request_queue_size = 256  # A connection that finds the queue full waits for a second.

    class Relay(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with suppress(ConnectionError):
                if not self.relay():
                    return
            if resets:
                self.request.setsockopt(
                    socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)
                )
                self.request.close()

        def relay(self) -> bool:
            """Returns whether the connection is to be broken."""
            address, is_broken = (HOST, int(endpoint.rpartition(":")[2])), False
            with socket.create_connection(address) as server:
                while True:
                    source = select.select([self.request, server], [], [])[0][0]
                    data = source.recv(1 << 16)
                    if not data or (is_broken and source is server):
                        return is_broken
                    if source is server:
                        self.request.sendall(data)
                    else:
                        is_broken = is_broken or should_break(data)
                        server.sendall(data)

    with Proxy((HOST, 0), Relay) as proxy:
        proxy.daemon_threads = True
        threading.Thread(target=proxy.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"http://{HOST}:{proxy.server_address[1]}"
        finally:
            proxy.shutdown()


@contextmanager
def reserve_closed_port() -> Iterator[str]:
    """Yields the URL of a port that belongs to this test and refuses connections."""
    with socket.socket() as reserved:
        reserved.bind((HOST, 0))
        yield f"http://{HOST}:{reserved.getsockname()[1]}"
