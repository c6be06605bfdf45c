"""A recording in a bucket of an S3 server on loopback.

`setup.cfg` names the parts of moto that this needs; its extra `moto[server]` brings thirty packages for other services.
"""

from collections.abc import Iterator
from contextlib import contextmanager

import boto3
from moto.server import ThreadedMotoServer

from tests.support.recordings import recording


@contextmanager
def start_moto() -> Iterator[str]:
    """Runs a server during the block, and yields its host and port."""
    server = ThreadedMotoServer(ip_address="127.0.0.1", port=0, verbose=False)
    server.start()
    host, port = server.get_host_and_port()
    try:
        yield f"{host}:{port}"
    finally:
        server.stop()


def upload_recording(address: str, key: str, secret: str) -> str:
    """Uploads recording 06, and returns its input address, which includes the credentials."""
    s3 = boto3.client(
        "s3", endpoint_url=f"http://{address}", aws_access_key_id=key,
        aws_secret_access_key=secret, region_name="us-east-1",
    )  # fmt: skip
    s3.create_bucket(Bucket="copies")
    logs = recording("06") / "logs"
    for path in sorted(logs.rglob("*")):
        if path.is_file():
            name = f"night/{path.relative_to(logs)}"
            s3.put_object(Bucket="copies", Key=name, Body=path.read_bytes())
    return f"s3://{key}:{secret}@copies/night?{format_options(address)}"


def format_options(address: str) -> str:
    """Returns the options of an address that lead Arrow to the server."""
    return f"endpoint_override={address}&scheme=http&region=us-east-1"
