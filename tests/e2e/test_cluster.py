"""A standalone cluster whose worker has neither the driver's code, nor its folders, nor its AWS keys."""

import json
import random
import shutil
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from subprocess import CompletedProcess

import pytest
from pyarrow import fs

import kafka_transaction_audit as kta
from pipeline.model.installation import CONF, SAMPLE
from pipeline.report.expectation import find_mismatches
from pipeline.spark.executors import STAGE
from pipeline.storage import store
from pipeline.storage.failures import FailureCause
from pipeline.storage.nodes import INPUT_REFUSED, INPUT_UNREADABLE
from pipeline.storage.tables.job_names import DESCRIPTION
from tests.applications.by_id.sends.simulated_producers import Sender
from tests.applications.simulated import Broker
from tests.e2e.processes import (
    QUICK_JVM,
    format_settings,
    hide_driver,
    run_command,
    run_standalone_cluster,
    write_script,
)
from tests.reliability.test_leaks import find_leaks
from tests.storage import servers, stores
from tests.support.texts import has_parts, list_messages

pytestmark = [pytest.mark.full, pytest.mark.spark, pytest.mark.slow]
Audit = Callable[..., CompletedProcess[str]]


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder that driver and worker share, except for its subfolder `driver`."""
    folder = tmp_path_factory.mktemp("cluster")
    (folder / "driver" / "events").mkdir(parents=True)
    shutil.copytree(SAMPLE / "logs", folder / "logs")
    shutil.copytree(SAMPLE / "logs", folder / "driver" / "logs")
    return folder


@pytest.fixture(scope="module")
def audit(folder: Path, launcher: Path, aws_variables: dict[str, str]) -> Iterator[Audit]:
    """A function that runs an audit on the cluster, which is named only in `spark-defaults.conf`."""
    home = folder / "driver"
    prefix = hide_driver(home)

    def run_audit(logs: str, output: str, *options: str, **variables: str) -> CompletedProcess[str]:
        variables |= {
            "SPARK_LOCAL_IP": "127.0.0.1",
            "SPARK_CONF_DIR": str(home),
            "TMPDIR": str(home),
        }
        arguments = ("--input", logs, "--output", output, "--run-id", "night", *options)
        return run_command(launcher, *arguments, cwd=home, **variables)

    # The worker keeps the endpoint, so that not even a failing test asks Amazon.
    withheld = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_REGION")
    variables = {name: value for name, value in aws_variables.items() if name not in withheld}
    variables["JDK_JAVA_OPTIONS"] = QUICK_JVM
    with run_standalone_cluster(folder, prefix=prefix, **variables) as master:
        (home / "spark-defaults.conf").write_text(
            f"spark.driver.extraJavaOptions {QUICK_JVM}\n"
            f"spark.master {master}\nspark.executor.memory 512m\nspark.sql.shuffle.partitions 2\n"
            f"spark.eventLog.enabled true\nspark.eventLog.compress false\nspark.eventLog.dir {home}/events\n"
        )
        yield run_audit


@pytest.fixture(scope="module")
def aws_variables(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    """The variables for a SeaweedFS that holds the sample in `s3://audits/logs`."""
    with (
        servers.start_seaweedfs(tmp_path_factory.mktemp("seaweedfs")) as endpoint,
        pytest.MonkeyPatch.context() as patch,
    ):
        servers.use_server(endpoint, patch)
        for file in filter(Path.is_file, SAMPLE.glob("logs/**/*")):
            store.write_bytes(f"s3://audits/{file.relative_to(SAMPLE)}", file.read_bytes())
        yield servers.build_aws_variables(f"http://{endpoint}")


def assert_findings_of_sample(process: CompletedProcess[str], output: str) -> None:
    assert process.returncode == 1, process.stderr
    findings = list(map(json.loads, store.read_lines(f"{output}/runs/night/findings.jsonl")))
    assert find_mismatches(findings, json.loads((SAMPLE / "expect.json").read_text())) == []


def read_last_events(folder: Path) -> str:
    return max(folder.glob("driver/events/*/events_*")).read_text()


def test_input_and_output_in_shared_folders(audit: Audit, folder: Path) -> None:
    assert_findings_of_sample(audit("../logs", "../output"), str(folder / "output"))
    assert list(folder.glob("worker-0/app-*/*/audit-code.zip")), "no executor received the code"
    events = read_last_events(folder)
    assert f'"{DESCRIPTION}":"{STAGE}: ' in events
    assert '"spark.ui.enabled"' not in events


def test_a_redacted_run_has_no_web_ui(audit: Audit, folder: Path) -> None:
    """The executors cannot reach this output, so the run ends early."""
    (folder / "redact.yaml").write_text("redact: true")
    assert audit("../logs", "redacted", "--conf", "../redact.yaml").returncode == 4
    assert '"spark.ui.enabled":"false"' in read_last_events(folder)


def test_only_the_driver_needs_the_file_of_a_producer(audit: Audit, folder: Path) -> None:
    sender = Sender(Broker(random.Random(1)), "orders").send("a").lose_tail("x", "y").send("b", "c")
    sender.wait().send("d").broker.write(folder / "sent-logs")
    settings = {"applications": [sender.declare(folder / "driver")]}
    (folder / "driver" / "sends.yaml").write_text(json.dumps(settings))
    process = audit("../sent-logs", "../sent-output", "--conf", "sends.yaml")
    assert process.returncode == 1, process.stderr
    (row,) = kta.open_run(folder / "sent-output").deliveries.itertuples()
    assert (row.arrived, row.lost) == (4, 2)


def configure_executor_log(folder: Path, level: str) -> tuple[str, ...]:
    file = folder / "log4j2.properties"
    file.write_text((CONF / file.name).read_text().replace("= warn", f"= {level}"))
    return "--spark", "--conf", f"spark.executor.extraJavaOptions=-Dlog4j2.configurationFile={file}"


def test_no_keys_are_sent_to_an_executor_that_logs_its_traffic(
    audit: Audit, folder: Path, aws_variables: dict[str, str]
) -> None:
    options = configure_executor_log(folder, "trace")
    process = audit("../logs", "s3://audits/traced", *options, **aws_variables)
    assert process.returncode == 4
    assert "TRACE" in process.stderr


def test_input_and_output_on_s3(audit: Audit, folder: Path, aws_variables: dict[str, str]) -> None:
    output = "s3://audits/output"
    options = (*configure_executor_log(folder, "debug"), "--conf", "spark.log.level=DEBUG")
    process = audit("s3://audits/logs", output, *options, **aws_variables)
    assert_findings_of_sample(process, output)
    (folder / "printed").write_text(process.stdout + process.stderr)
    system, path = store.locate(output)
    for info in system.get_file_info(fs.FileSelector(path, recursive=True)):
        if info.is_file:
            store.write_bytes(str(folder / info.path), store.read_bytes(f"s3://{info.path}"))
    assert any(b" DEBUG " in log.read_bytes() for log in folder.glob("worker-0/app-*/*/stderr"))
    assert " DEBUG " in (folder / path / "runs" / "night" / "spark.log").read_text()
    assert find_leaks(folder, [servers.KEY, servers.SECRET]) == []


def test_input_and_output_on_azure(
    audit: Audit, folder: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The worker was started without Azure's variables, so the executors get them from Spark's settings."""
    with stores.start_azure(tmp_path) as server:
        server.use(monkeypatch)
        stores.upload(SAMPLE / "logs", f"{server.root}/logs")
        settings = {f"spark.executorEnv.{name}": value for name, value in server.variables.items()}
        output = f"{server.root}/output"
        process = audit(f"{server.root}/logs", output, "--spark", *format_settings(settings))
        assert_findings_of_sample(process, output)
        stores.download(output, folder / "azure")
    assert find_leaks(folder, server.secrets) == []


@pytest.mark.parametrize(
    ("logs", "output", "message"),
    [
        ("../logs", "hidden", "--output ... hidden"),
        ("logs", "../refused", f"--input ... logs: {INPUT_UNREADABLE}"),
        (
            "../logs",
            "s3://audits/refused",
            f"--output s3://audits/refused: {FailureCause.DENIED.value}",
        ),
        ("s3://audits/logs", "../refused", f"--input s3://audits/logs: {INPUT_REFUSED}"),
    ],
    ids=["local output", "local input", "S3 output", "S3 input"],
)
def test_what_executors_cannot_reach_is_named(
    audit: Audit,
    tmp_path: Path,
    aws_variables: dict[str, str],
    logs: str,
    output: str,
    message: str,
) -> None:
    """The Python workers have wrong keys of their own, which the driver must not replace."""
    script = f'AWS_ACCESS_KEY_ID=own AWS_SECRET_ACCESS_KEY=own exec "{sys.executable}" "$@"'
    python = write_script(tmp_path / "python", script)
    process = audit(logs, output, PYSPARK_PYTHON=str(python), **aws_variables)
    assert process.returncode == 4
    (line,) = list_messages(process.stderr)
    assert line.startswith("error: ")
    assert has_parts(line, f"executor ... {message}")
