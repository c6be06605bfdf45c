"""No secret of an address, a setting or the environment is in anything that a run leaves.

The tests audit a bucket at Spark's most detailed log levels, with its event log on and uncompressed.
`tests/storage/test_two_nights.py` searches for the keys of each store, and `tests/broker/test_fetch.py` for Kafka's.
"""

import gzip
import json
import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from urllib.parse import unquote, urlsplit

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from pipeline.settings import secret
from pipeline.storage.tables.job_names import DESCRIPTION
from tests.e2e.processes import run_module
from tests.lab.lab import wait_until
from tests.storage import stores
from tests.storage.servers import reserve_closed_port
from tests.support import builders, s3_server
from tests.support.recordings import recording
from tests.support.spark_checkpoints import write_checkpoint

KEY, SECRET = "AKIAINADDRESS0001", "Zq7SecretOfTheAddress"
ENVIRONMENT = {
    "AWS_ACCESS_KEY_ID": "AKIAINENVIRON0002",
    "AWS_SECRET_ACCESS_KEY": "Xw8SecretOfTheEnvironment",
    "AWS_SESSION_TOKEN": "Tk9TokenOfTheEnvironment",
    "AUDIT_REGISTRY_AUTH": "audit:Rg3PasswordOfTheRegistry",
    secret.VARIABLE: "Rk4KeyOfThePseudonymsOfThisRun0123456789",
}
SETTINGS = {
    "spark.hadoop.fs.s3a.secret.key": "Cf5SecretOfASetting",
    "spark.hadoop.fs.s3a.session.token": "Ct6TokenOfASetting",
    "spark.hadoop.fs.azure.account.key.shop.dfs.core.windows.net": "Az1KeyOfAnAccount",
    "spark.hadoop.fs.azure.sas.lake.shop.blob.core.windows.net": "Az2SignatureOfAContainer",
    "spark.hadoop.fs.gs.auth.service.account.private.key": "Gs7KeyOfAServiceAccount",
    "spark.executorEnv.AZURE_STORAGE_CONNECTION_STRING": "Az3ConnectionOfTheExecutors",
    "spark.ssl.keyPassword": "Pw6PasswordOfASetting",
}
SECRETS = (KEY, SECRET, *ENVIRONMENT.values(), *SETTINGS.values())


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    """A recording in a bucket of a server on loopback."""
    with s3_server.start_moto() as endpoint:
        yield s3_server.upload_recording(endpoint, KEY, SECRET)


def run_audit(folder: Path, address: str, level: str, *options: str | Path) -> int:
    """Runs an audit that leaves everything in one folder, and returns its exit code."""
    for name in ("events", "temp"):
        (folder / name).mkdir(parents=True)
    settings = SETTINGS | {
        "spark.log.level": level,
        "spark.scheduler.listenerbus.logSlowEvent.threshold": "0s",  # As on a busy machine.
        "spark.eventLog.enabled": "true",
        "spark.eventLog.compress": "false",
        "spark.eventLog.rolling.enabled": "false",
        "spark.eventLog.dir": (folder / "events").as_uri(),
    }
    confs = [word for name, value in settings.items() for word in ("--conf", f"{name}={value}")]
    arguments = ("--input", address, "--output", folder / "output", *options, "--spark", *confs)
    process = run_module("jobs", *arguments, **ENVIRONMENT, TMPDIR=str(folder / "temp"))
    # Spark's blocks hold Hadoop's settings. The JVM removes them when it ends, just after the command.
    wait_until(lambda: not any(folder.glob("temp/blockmgr-*")))
    (folder / "stdout").write_text(process.stdout)
    (folder / "stderr").write_text(process.stderr)
    return process.returncode


def find_leaks(folder: Path, secrets: Sequence[str] = SECRETS) -> list[str]:
    """Returns each place that holds a secret, with the bytes before it."""
    leaks, size = [], 0
    # Unlike `rglob`, this goes on if the JVM removes one of its temporary folders meanwhile.
    paths = [Path(parent, name) for parent, _, names in os.walk(folder) for name in names]
    files = [path for path in paths if path.is_file()]
    for file in files:
        try:
            data = file.read_bytes()
        except FileNotFoundError:  # the JVM removes its temporary files when it ends
            continue
        size += len(data)
        if file.suffix == ".parquet":
            data += repr(pq.ParquetFile(file).read().to_pylist()).encode()
        elif file.suffix == ".gz":
            data += gzip.decompress(data)
        for needle in secrets:
            position = data.find(needle.encode())
            if position >= 0:
                before = data[max(position - 200, 0) : position]
                leaks.append(f"{needle} in {file.relative_to(folder)}: {before!r}")
    print(f"{len(files)} files, {size} bytes, {len(secrets)} secrets: {len(leaks)} found")
    return leaks


@pytest.mark.parametrize("needle", SECRETS)
def test_a_secret_that_is_there_is_found(tmp_path: Path, needle: str) -> None:
    """In a text, and in a table whose bytes hold it only compressed."""
    (tmp_path / "below").mkdir()
    (tmp_path / "below" / "spark.log").write_text(f"key={needle}\n")
    halves = [needle[: len(needle) // 2], needle[len(needle) // 2 :]]
    file = tmp_path / "part.parquet"
    table = pa.table({"text": [*halves, needle] * 9})
    pq.write_table(table, file, compression="zstd", use_dictionary=False, write_statistics=False)
    assert needle.encode() not in file.read_bytes()
    assert len(find_leaks(tmp_path)) == 2


@pytest.mark.spark
@pytest.mark.slow
@pytest.mark.parametrize("level", ["DEBUG", pytest.param("TRACE", marks=pytest.mark.full)])
def test_no_secret_in_anything_that_a_run_leaves(tmp_path: Path, address: str, level: str) -> None:
    code = run_audit(tmp_path, address, level)
    assert code in (1, 3), (tmp_path / "stderr").read_text()
    assert find_leaks(tmp_path) == []
    assert_jobs_are_named(tmp_path)


def assert_jobs_are_named(folder: Path) -> None:
    """Each job of the event log begins with a stage that was printed, and has a subject."""
    (log,) = (folder / "events").glob("local-*")
    lines = [line for line in log.read_text().splitlines() if '"SparkListenerJobStart"' in line]
    assert lines
    for line in lines:
        stage, _, subject = json.loads(line)["Properties"][DESCRIPTION].partition(": ")
        assert subject
        assert f"Z {stage}\n" in (folder / "stderr").read_text()


@pytest.mark.spark
@pytest.mark.slow
@pytest.mark.full
@pytest.mark.parametrize("option", ["", "&x=1"], ids=["no answer", "unknown option"])
def test_no_secret_when_reading_fails(tmp_path: Path, option: str) -> None:
    with reserve_closed_port() as url:
        options = s3_server.format_options(url.removeprefix("http://")) + option
        assert run_audit(tmp_path, f"s3://{KEY}:{SECRET}@copies/night?{options}", "TRACE") == 2
    assert find_leaks(tmp_path) == []


@pytest.mark.spark
@pytest.mark.slow
@pytest.mark.full
def test_no_signature_of_azure(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    token = stores.make_sas_token("rl")
    signature = token.rpartition("=")[2]
    folder = tmp_path / "run"
    with stores.start_azure(tmp_path) as server:
        server.use(monkeypatch)
        stores.upload(recording("06") / "logs", f"{server.root}/night")
        host = urlsplit(server.variables["AZURE_STORAGE_ENDPOINT"]).netloc
        address = f"abfs://{stores.AZURE_ACCOUNT}@{host}/audits/night?enable_tls=false&{token}"
        settings = tmp_path / "audit.yaml"
        settings.write_text(json.dumps({"applications": [{"checkpoint": address}]}))
        code = run_audit(folder, address, "DEBUG", "--conf", settings)
        assert code == 1, (folder / "stderr").read_text()
        for name, place in (("accepted", address), ("refused", address.replace("=rl", "=rwl"))):
            doctor = run_module("jobs", "doctor", "--input", place, "--output", folder / "output")
            assert doctor.returncode == (0 if place == address else 2), doctor.stderr
            (folder / name).write_text(doctor.stdout + doctor.stderr)
    assert find_leaks(folder, [*SECRETS, *server.secrets, signature, unquote(signature)]) == []


@pytest.mark.spark
@pytest.mark.slow
@pytest.mark.full
@pytest.mark.parametrize("use", ["table", "target"])
def test_no_secret_of_an_address_for_spark(tmp_path: Path, use: str) -> None:
    """Spark has no file system for the scheme, so it fails without a connection."""
    place = f"unknown://{KEY}:{SECRET}@lake/orders"
    table = {"table": place, "partition": "partition", "offset": "offset"}
    batches = [(builders.NOW_MS, {"h-topic": {0: 1}})]
    checkpoint = write_checkpoint(tmp_path / "checkpoint", {"h-topic": {0: 0}}, batches)
    job = {"checkpoint": str(checkpoint), "outputs": table, "outputs_per_input": 1}
    settings = tmp_path / "audit.yaml"
    settings.write_text(
        json.dumps({"applications": [job]} if use == "table" else {"publish": place})
    )
    folder = tmp_path / "run"
    assert run_audit(folder, str(recording("06") / "logs"), "WARN", "--conf", settings) != 0
    assert "unknown:" in (folder / "stdout").read_text() + (folder / "stderr").read_text()
    assert find_leaks(folder) == []
