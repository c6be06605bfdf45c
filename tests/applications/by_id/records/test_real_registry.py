"""Schemas from Apicurio Registry, through its Confluent API."""

from importlib.metadata import version
from pathlib import Path
from shutil import unpack_archive

import pytest
import requests

from tests.applications.by_id.records.test_record_formats import (
    PROTO,
    Naming,
    encode_proto,
    frame,
    read_ids,
)
from tests.e2e.processes import QUICK_JVM, run_command, run_server
from tests.lab import artifacts
from tests.lab.broker import find_free_port

pytestmark = [pytest.mark.full, pytest.mark.slow]

APICURIO = "2.3.1.Final"


@pytest.fixture(scope="module")
def registry(tmp_path_factory):
    folder = tmp_path_factory.mktemp("apicurio")
    package = f"io.apicurio:apicurio-registry-app:{APICURIO}:tar.gz:all"
    (file,) = artifacts.fetch_files(f"apicurio-{APICURIO}", package).iterdir()
    unpack_archive(file, folder)
    (runner,) = folder.glob("*-runner.jar")
    port = find_free_port()
    command = [
        artifacts.find_java(),
        "-Xmx400m",
        *QUICK_JVM.split(),
        "-Dregistry.enable.sentry=false",
    ]
    command += ["-Dquarkus.http.host=127.0.0.1", f"-Dquarkus.http.port={port}", "-jar", runner]
    with run_server(folder / "registry.log", "Listening on", command):
        yield f"http://127.0.0.1:{port}/apis/ccompat/v6"


def test_records_of_confluents_serializers(registry, tmp_path):
    release = version("confluent-kafka")
    programs = artifacts.install_packages(
        f"serializers-{release}", f"confluent-kafka[avro,protobuf]=={release}", "grpcio-tools"
    )
    program = Path(__file__).with_name("serialize_records.py")
    process = run_command(programs / "python", program, registry, cwd=tmp_path)
    assert process.returncode == 0, process.stderr
    values = list(map(bytes.fromhex, process.stdout.split()))
    assert read_ids(values, registry=registry) == [True] * 4


def test_protobuf_as_text_and_an_unknown_id(registry):
    schema = {"schemaType": "PROTOBUF", "schema": PROTO}
    answer = requests.post(f"{registry}/subjects/text/versions", json=schema, timeout=120)
    line = b"\x04\x02\x00" + encode_proto("7", depth=2)
    values = [frame(answer.json()["id"], line), frame(999, line)]
    assert read_ids(values, registry=registry) == [True, Naming("999", "404")]
