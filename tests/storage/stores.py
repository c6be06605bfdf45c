"""One server for each kind of store, on loopback and without telemetry.

Each comes with variables that give every client its endpoint and dummy credentials. So none looks for a cloud identity.
"""

import base64
import hmac
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlencode

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from pyarrow import fs

from pipeline.storage import azure, store
from tests.e2e.processes import QUICK_JVM, SPARK_HOME
from tests.storage import programs, servers
from tests.storage.servers import HOST, choose_ports, run_server

AZURE_ACCOUNT = "shop"
AZURE_KEY = base64.b64encode(b"dummy-key-of-the-account").decode()
_CLOUD_PREFIXES = ("AWS_", "AZURE_", "GOOGLE_", "GCE_", "CLOUD_STORAGE_", "HADOOP_")


class RunningStore(NamedTuple):
    """`root` is the address of a bucket or folder named `audits`, as a user of Spark would write it."""

    root: str
    variables: dict[str, str]
    secrets: tuple[str, ...] = ()

    def use(self, patch: pytest.MonkeyPatch) -> None:
        """Points this process and its children at the store, and at none of the machine's own accounts."""
        for name in [name for name in os.environ if name.startswith(_CLOUD_PREFIXES)]:
            patch.delenv(name)
        defaults = {"AWS_EC2_METADATA_DISABLED": "true", "no_proxy": HOST, "NO_PROXY": HOST}
        for name, value in (defaults | self.variables).items():
            patch.setenv(name, value)


@contextmanager
def start_local(folder: Path) -> Iterator[RunningStore]:
    yield RunningStore(f"file:{folder}/audits", {})


@contextmanager
def start_s3(folder: Path) -> Iterator[RunningStore]:
    with servers.start_seaweedfs(folder) as endpoint:
        variables = servers.build_aws_variables(f"http://{endpoint}")
        yield RunningStore("s3a://audits", variables, (servers.SECRET,))


@contextmanager
def start_azure(folder: Path) -> Iterator[RunningStore]:
    (port,) = choose_ports(1)
    command = [programs.find_azurite(), "--blobHost", HOST, "--blobPort", str(port), "--silent"]
    command += ["--inMemoryPersistence", "--disableTelemetry", "--skipApiVersionCheck", "--loose"]
    endpoint = f"http://{HOST}:{port}/{AZURE_ACCOUNT}"
    with run_server(command, folder, port, AZURITE_ACCOUNTS=f"{AZURE_ACCOUNT}:{AZURE_KEY}"):
        account = azure.Account(AZURE_ACCOUNT, endpoint, key=AZURE_KEY)
        fs.AzureFileSystem(**account.make_arrow_options()).create_dir("audits")
        yield RunningStore(
            f"abfss://audits@{AZURE_ACCOUNT}.dfs.core.windows.net",
            {
                "AZURE_STORAGE_ENDPOINT": endpoint,
                "AZURE_STORAGE_ACCOUNT_KEY": AZURE_KEY,
                # Azurite cannot begin a listing at a name, which `deltalake` must be told.
                # Even a client that a bug has left without the key asks only this server.
                "AZURE_MSI_ENDPOINT": endpoint,
                "MSI_ENDPOINT": endpoint,
            },
            (AZURE_KEY,),
        )


def make_sas_token(permissions: str = "racwdl") -> str:
    """Returns a token for Azurite's container. Its last parameter is the signature."""
    fields = {"sp": permissions, "se": "2099-01-01T00:00:00Z", "sv": "2019-12-12", "sr": "c"}
    # The empty lines are the fields that the token leaves out.
    layout = "{sp}\n\n{se}\n/blob/{account}/audits\n\n\n\n{sv}\n{sr}\n\n\n\n\n\n"
    signed_text = layout.format(account=AZURE_ACCOUNT, **fields)
    digest = hmac.digest(base64.b64decode(AZURE_KEY), signed_text.encode(), "sha256")
    return urlencode(fields | {"sig": base64.b64encode(digest).decode()})


@contextmanager
def start_google(folder: Path) -> Iterator[RunningStore]:
    port, xml_port = choose_ports(2)
    url = f"http://{HOST}:{port}"
    private_key = rsa.generate_private_key(65537, 2048).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    account = {
        "type": "service_account",
        "project_id": "dummy",
        "private_key": private_key.decode(),
        "private_key_id": "1",
        "client_email": "audit@example.com",
        "token_uri": f"{url}/token",
        "gcs_base_url": f"http://{HOST}:{xml_port}",
        "disable_oauth": True,
    }
    account_file = folder / "account.json"
    account_file.write_text(json.dumps(account))
    variables = {
        "CLOUD_STORAGE_EMULATOR_ENDPOINT": url,
        "GOOGLE_APPLICATION_CREDENTIALS": str(account_file),
        # `deltalake` takes an endpoint only from the file that this variable names.
        "GOOGLE_SERVICE_ACCOUNT": str(account_file),
        **{f"GCE_METADATA_{name}": f"{HOST}:{port}" for name in ("ROOT", "HOST", "IP")},
    }
    (folder / "buckets/audits").mkdir(parents=True)
    command = [programs.find_fake_gcs(), "-scheme=http", f"-host={HOST}", f"-port={port}"]
    command += ["-backend=memory", f"-data={folder}/buckets", "-log-level=error"]
    command += [f"-public-host={HOST}:{port}", f"-external-url={url}"]
    translator = [sys.executable, Path(__file__).with_name("google_xml.py"), str(xml_port), url]
    with run_server(command, folder, port, **variables), run_server(translator, folder, xml_port):
        yield RunningStore("gs://audits", variables, (account["private_key"].splitlines()[5],))


@contextmanager
def start_hdfs(folder: Path) -> Iterator[RunningStore]:
    name_port, data_port = choose_ports(2)
    settings = {
        "fs.defaultFS": f"hdfs://{HOST}:{name_port}",
        "hadoop.tmp.dir": folder / "data",
        "dfs.replication": 1,
        "dfs.namenode.http-address": f"{HOST}:0",
        "dfs.datanode.hostname": HOST,
        "dfs.datanode.address": f"{HOST}:0",
        "dfs.datanode.http.address": f"{HOST}:0",
        "dfs.datanode.ipc.address": f"{HOST}:{data_port}",
        "dfs.client.block.write.locateFollowingBlock.initial.delay.ms": 20,
        "dfs.client.block.write.locateFollowingBlock.retries": 12,
    }
    properties = "".join(
        f"<property><name>{name}</name><value>{value}</value></property>"
        for name, value in settings.items()
    )
    for name in ("core-site.xml", "hdfs-site.xml"):
        (folder / name).write_text(f"<configuration>{properties}</configuration>")
    jdk = programs.find_jdk()
    class_path = f"{folder}:{programs.find_hdfs_jars()}/*:{SPARK_HOME}/jars/*"
    java = [jdk / "bin/java", "-Xmx400m", *QUICK_JVM.split(), "-cp", class_path]
    name_node = [*java, "org.apache.hadoop.hdfs.server.namenode.NameNode"]
    data_node = [*java, "org.apache.hadoop.hdfs.server.datanode.DataNode"]
    client_jars = [
        str(jar)
        for name in ("hadoop-client", "slf4j-api", "jcl-over")
        for jar in SPARK_HOME.glob(f"jars/{name}*.jar")
    ]
    variables = {
        "JAVA_HOME": str(jdk),
        "ARROW_LIBHDFS_DIR": str(programs.find_libhdfs()),
        "CLASSPATH": ":".join([str(folder), *client_jars]),
        "HADOOP_CONF_DIR": str(folder),
        "LIBHDFS_OPTS": f"-Xmx200m {QUICK_JVM}",
    }
    subprocess.run([*name_node, "-format", "-force"], check=True, capture_output=True)
    with run_server(name_node, folder, name_port), run_server(data_node, folder, data_port):
        report = [*java, "org.apache.hadoop.hdfs.tools.DFSAdmin", "-report", "-live"]
        reports = (subprocess.check_output(report, text=True) for _ in range(30))
        assert any("Live datanodes (1)" in text for text in reports)
        yield RunningStore(f"hdfs://{HOST}:{name_port}/audits", variables)


STARTERS = {
    "local": start_local,
    "s3": start_s3,
    "azure": start_azure,
    "google": start_google,
    "hdfs": start_hdfs,
}


def upload(folder: Path, address: str) -> None:
    for file in filter(Path.is_file, folder.rglob("*")):
        store.write_bytes(store.join(address, str(file.relative_to(folder))), file.read_bytes())


def download(address: str, folder: Path) -> None:
    folder.mkdir()
    for entry in store.list_folder(address):
        source = store.join(address, entry.name)
        if entry.is_folder:
            download(source, folder / entry.name)
        else:
            (folder / entry.name).write_bytes(store.read_bytes(source))
