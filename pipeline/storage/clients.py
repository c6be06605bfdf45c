"""Makes the clients of remote stores, so that Arrow and `deltalake` reach the same place with the same credentials.

A client is kept until the variables of the environment change. The libraries are imported late, so that `--help` does
not wait for them.
"""

from __future__ import annotations

import os
from dataclasses import replace
from datetime import timedelta
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from pipeline.model.address import Address, Store
from pipeline.model.errors import UnsupportedEnvironment
from pipeline.storage import azure

if TYPE_CHECKING:
    from deltalake._internal import DeltaFileSystemHandler
    from pyarrow import fs

ATTEMPTS = 9
"""How often a request is sent again before the run gives up. The pauses of both libraries add up to about 13 s."""
TIMEOUT_S = 30
NO_HDFS_CLIENT = (
    "the client for HDFS could not start. Set JAVA_HOME, set HADOOP_HOME or ARROW_LIBHDFS_DIR so that libhdfs.so "
    "is found, and set CLASSPATH to the output of `hadoop classpath --glob`. Also check the name of the "
    "NameNode, which an address without a host takes from fs.defaultFS"
)
_PREFIXES = ("AWS_", "AZURE_", "GOOGLE_", "CLOUD_STORAGE_", "HADOOP_")
_Variables = frozenset[tuple[str, str]]


def connect(address: Address) -> tuple[fs.FileSystem, str]:
    """Returns Arrow's file system for a remote address without options, and the path in it."""
    system = _connect(replace(address, path=""), _read_variables())
    path = address.path.rstrip("/")
    if address.store is Store.HDFS:
        return system, path or "/"
    bucket = azure.find_container(address) if address.store is Store.AZURE else address.authority
    return system, f"{bucket}{path}"


def connect_delta(address: Address) -> tuple[DeltaFileSystemHandler, str]:
    """Like `connect`, but with the client of `deltalake`."""
    return _connect_delta(replace(address, path="/"), _read_variables()), address.path.strip("/")


def make_s3_limits() -> dict[str, Any]:
    """Returns the retries and the timeouts in seconds of every S3 client, for inputs and outputs."""
    from pyarrow import fs

    retries = fs.AwsDefaultS3RetryStrategy(ATTEMPTS)
    return {"retry_strategy": retries, "connect_timeout": 10, "request_timeout": TIMEOUT_S}


def format_for_delta(address: Address) -> str:
    """`deltalake` refuses the hosts of Azure's other clouds. It gets their account and endpoint as options."""
    if address.store is Store.AZURE and azure.find_other_cloud(address):
        address = replace(address, authority=str(azure.find_container(address)))
    return address.format()


def make_delta_options(address: Address) -> dict[str, str]:
    """Returns the options that make `deltalake` talk to the same store as Arrow."""
    if address.store in (Store.LOCAL, Store.HDFS):
        return {}
    options = {
        "max_retries": str(ATTEMPTS),
        "backoff_config.init_backoff": "1s",
        "backoff_config.max_backoff": "2s",
    }
    if address.store is Store.AZURE:
        options |= azure.read_account(address).make_delta_options()
    elif address.store is Store.S3:
        options["AWS_REGION"] = connect(address)[0].region
        if endpoint := _get_s3_endpoint():
            is_plain = endpoint.startswith("http://")
            options |= {"AWS_ENDPOINT_URL": endpoint, "AWS_ALLOW_HTTP": str(is_plain).lower()}
    return options


def _read_variables() -> _Variables:
    return frozenset(pair for pair in os.environ.items() if pair[0].startswith(_PREFIXES))


@lru_cache(maxsize=8)
def _connect(root: Address, _variables: _Variables) -> fs.FileSystem:
    from pyarrow import fs

    if root.store is Store.S3:
        return fs.S3FileSystem(
            endpoint_override=_get_s3_endpoint(),
            region=os.environ.get("AWS_REGION") or os.environ.get("AWS_DEFAULT_REGION"),
            allow_delayed_open=True,
            **make_s3_limits(),
        )
    if root.store is Store.GOOGLE:
        return fs.GcsFileSystem(retry_time_limit=timedelta(seconds=TIMEOUT_S))
    if root.store is Store.AZURE:
        return fs.AzureFileSystem(**azure.read_account(root).make_arrow_options())
    assert root.store is Store.HDFS
    return _connect_hdfs(root)


def _connect_hdfs(root: Address) -> fs.FileSystem:
    from pyarrow import fs

    # libhdfs starts a JVM in this process. It would take Ctrl-C and SIGTERM, so that the lock is not released.
    java_options = os.environ.get("LIBHDFS_OPTS", "").split()
    if "-Xrs" not in java_options:
        os.environ["LIBHDFS_OPTS"] = " ".join([*java_options, "-Xrs"])
    try:
        # Arrow's host `default` would be the local disk if Hadoop's settings are missing.
        return fs.HadoopFileSystem(f"hdfs://{root.authority}/", port=0, replication=0)
    except OSError as error:
        raise UnsupportedEnvironment(NO_HDFS_CLIENT) from error


@lru_cache(maxsize=8)
def _connect_delta(root: Address, _variables: _Variables) -> DeltaFileSystemHandler:
    # The public wrapper, DeltaStorageHandler, cannot write: it passes buffers where bytes are expected.
    # setup.cfg allows only one version of the library, and the contract test covers each use of this class.
    from deltalake._internal import DeltaFileSystemHandler

    return DeltaFileSystemHandler(format_for_delta(root), make_delta_options(root))


def _get_s3_endpoint() -> str | None:
    return os.environ.get("AWS_ENDPOINT_URL_S3") or os.environ.get("AWS_ENDPOINT_URL") or None
