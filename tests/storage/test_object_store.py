"""An output on S3, with faults: against moto, and in the full run against SeaweedFS."""

import os
import re
import signal
import subprocess
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import pytest
from moto.server import DomainDispatcherApplication

from jobs import cli, failures, lock, run
from pipeline.model import attempts
from pipeline.model.errors import (
    AuditError,
    ForeignData,
    OutputLocked,
    SparkNotStarted,
    StorageError,
)
from pipeline.run.verdict import rejudge
from pipeline.run.view_files import write_view_files
from pipeline.settings.config import Config
from pipeline.storage import clients, lease, store
from pipeline.storage.failures import FailureCause
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import bronze
from schemas.table import Column, OneRun, Table
from tests.e2e.processes import run_module
from tests.reliability.kills import POINTS
from tests.storage import released
from tests.storage.servers import KEY, SECRET, make_bucket, start_proxy, start_seaweedfs, use_server
from tests.support import s3_server
from tests.support.counts import IS_LARGE
from tests.support.recordings import recording

pytestmark = pytest.mark.slow
THING = Table(
    "gold",
    "thing",
    "A thing.",
    (Column("name", "string", "Name."),),
    ("name",),
    (1, 0),
    OneRun.INDEPENDENT,
)
KILL_POINTS = (
    [point for point in POINTS if point.startswith("after")]
    if IS_LARGE
    else ["after bronze.entry", "after silver.transaction", "after gold.run"]
)
Capture = pytest.CaptureFixture[str]
on_seaweedfs = pytest.mark.parametrize(
    "endpoint", [pytest.param("seaweedfs", marks=pytest.mark.full)], indirect=True
)


@pytest.fixture(scope="module")
def moto() -> Iterator[str]:
    with s3_server.start_moto() as endpoint:
        yield make_bucket(endpoint)


@pytest.fixture(scope="module")
def seaweedfs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with start_seaweedfs(tmp_path_factory.mktemp("seaweedfs")) as endpoint:
        yield endpoint


@pytest.fixture(params=["moto", pytest.param("seaweedfs", marks=pytest.mark.full)])
def endpoint(request: pytest.FixtureRequest) -> str:
    return str(request.getfixturevalue(request.param))


@pytest.fixture
def output(endpoint: str, monkeypatch: pytest.MonkeyPatch) -> str:
    """An empty output on the test's server."""
    use_server(endpoint, monkeypatch)
    return f"s3://audits/{uuid.uuid4().hex}"


def advance_clock(patch: pytest.MonkeyPatch, seconds: float) -> None:
    clock = SimpleNamespace(time=lambda: time.time() + seconds, monotonic=time.monotonic)
    patch.setattr(lease, "time", clock)


def run_audit(output: str, *options: str, killed_at: str = "") -> subprocess.CompletedProcess[str]:
    arguments = ("--input", str(recording("07") / "logs"), "--output", output, *options)
    return run_module("tests.reliability.one_run", killed_at, "--run-id", "thursday", *arguments)


def test_the_history_views_name_the_bucket_as_each_engine_does(output: str) -> None:
    for _ in range(2):
        write_view_files(output.replace("s3:", "s3n:") + "/", is_private=False)
    spark_address = output.replace("s3:", "s3a:")
    assert f"delta.`{spark_address}/gold/run`" in store.read_text(f"{output}/views.spark.sql")
    assert f"delta_scan('{output}/gold/run')" in store.read_text(f"{output}/views.duckdb.sql")
    store.write_bytes(f"{output}/views.spark.sql", b"mine")
    with pytest.raises(ForeignData, match=r"views\.spark\.sql"):
        write_view_files(output, is_private=False)
    assert store.read_bytes(f"{output}/views.spark.sql") == b"mine"


def test_commands_work_on_a_stored_output(
    output: str, tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    released.refuse_spark(monkeypatch)
    released.upload(tmp_path, output)
    finding_id = next(iter(released.read_statuses(output, "wednesday")))
    local = str(tmp_path / "audit-output")
    assert cli.run(["show", finding_id, "--output", local]) == 0
    expected = capsys.readouterr().out.replace(local, output).split()
    assert cli.run(["show", finding_id, "--output", output]) == 0
    assert capsys.readouterr().out.split() == expected
    store.remove_folder(f"{output}/runs/wednesday")
    assert cli.run(["gate", "--output", output.replace("s3:", "s3a:") + "/"]) == 1
    assert f"--output {output}" in " ".join(capsys.readouterr().out.split())
    assert "suppressed" not in {finding.status for finding in rejudge.load(output, None).findings}
    names = {entry.name for entry in store.list_folder(f"{output}/runs/wednesday")}
    assert names >= {"report.html", "junit.xml", "summary.json", "findings.jsonl"}
    assert not lock.is_held(output)


@pytest.mark.parametrize("job", ["audit", "gate", "report", "show", "doctor"])
def test_commands_name_a_missing_bucket(output: str, job: str, capsys: Capture) -> None:
    assert cli.run([job, "--output", "s3://absent/prod"]) == (2 if job == "doctor" else 4)
    assert FailureCause.NO_BUCKET.value in "".join(capsys.readouterr())


@on_seaweedfs
@pytest.mark.parametrize("job", ["audit", "gate", "show"])
@pytest.mark.parametrize("variable", ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"])
def test_commands_name_refused_credentials(
    output: str, job: str, variable: str, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    monkeypatch.setenv(variable, "mistyped")
    assert cli.run([job, "--output", output]) == 4
    (line,) = capsys.readouterr().err.splitlines()
    assert FailureCause.DENIED.value in line
    assert "mistyped" not in line


@pytest.mark.parametrize(
    "address",
    [
        f"s3://{KEY}:a/{SECRET}@audits/a",
        f"s3://audits/a?x={SECRET}",
        "s3://",
        "s3://audits/a/../b",
        "s4://a",
    ],
)
def test_commands_refuse_a_bad_address(output: str, address: str, capsys: Capture) -> None:
    for job in ("audit", "gate", "show"):
        assert cli.run([job, "--output", address]) == 2
        message = capsys.readouterr().err
        assert message.startswith("error: --output")
        assert SECRET not in message


@pytest.mark.parametrize("endpoint", ["moto"], indirect=True)
@pytest.mark.parametrize("job", ["audit", "doctor"])
def test_a_store_without_conditional_writes_is_refused(
    output: str, job: str, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    released.refuse_spark(monkeypatch)
    serve = DomainDispatcherApplication.__call__

    def ignore_condition(server, request, respond):
        request.pop("HTTP_IF_NONE_MATCH", None)
        return serve(server, request, respond)

    monkeypatch.setattr(DomainDispatcherApplication, "__call__", ignore_condition)
    assert cli.run([job, "--input", str(recording("07") / "logs"), "--output", output]) == 2
    assert "If-None-Match" in "".join(capsys.readouterr())
    assert store.list_folder(output) == []


def test_a_second_run_is_refused_or_waits(output: str, monkeypatch: pytest.MonkeyPatch) -> None:
    with ExitStack() as first:
        first.enter_context(lock.hold(output))
        with (
            pytest.raises(OutputLocked, match=rf"\b{os.getpid()} .* \d+ s"),
            lock.hold(output),
        ):
            pass
        clock = SimpleNamespace(monotonic=time.monotonic, sleep=lambda _: first.close())
        monkeypatch.setattr(attempts, "time", clock)
        with lock.hold(output, wait_s=500):
            assert lock.is_held(output)
    assert not lock.is_held(output)


@on_seaweedfs
def test_one_of_many_simultaneous_runs_gets_the_lock(output: str) -> None:
    def try_lock(stack: ExitStack) -> bool:
        try:
            stack.enter_context(lock.hold(output))
        except OutputLocked:
            return False
        return True

    for _ in range(12):
        with ExitStack() as stack, ThreadPoolExecutor(4) as pool:
            assert sum(pool.map(try_lock, [stack] * 4)) == 1


def test_a_holder_renews_its_lease(output: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lease, "RENEW_EVERY_S", 0.1)
    with lock.hold(output):
        advance_clock(monkeypatch, 2 * lease.DURATION_S)
        while not lock.is_held(output):
            time.sleep(0.1)


def test_a_holder_whose_lease_was_taken_writes_nothing(
    output: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lease, "RENEW_EVERY_S", 3600)
    with lock.hold(output):
        advance_clock(monkeypatch, lease.DURATION_S)
        assert lease._Keeper(output, "the next run").extend(lease.DURATION_S, may_take_over=True)
        with pytest.raises(OutputLocked, match=re.escape(output)):
            stored.replace_rows([("a",)], THING, output, "monday")
        with pytest.raises(OutputLocked, match=re.escape(output)):
            store.write_files(output, {"summary.json": ["{}"]})
    assert not stored.exists(THING, output)
    assert lock.describe_holder(output).startswith("the next run")


@pytest.mark.parametrize(
    "request_line",
    [
        rb"PUT \S+parquet",
        rb"PUT (?!\S+probe)\S+_lock\S+1\.json",
        rb"PUT \S+thing\S+0\.json",
        rb"PUT \S+thing\S+1\.json",
    ],
)
def test_a_connection_that_breaks_once_does_no_harm(
    output: str, endpoint: str, request_line: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    breaks = [True]
    with start_proxy(
        endpoint, lambda data: bool(breaks and re.match(request_line, data) and breaks.pop())
    ) as url:
        monkeypatch.setenv("AWS_ENDPOINT_URL", url)
        with lock.hold(output):
            for name in ("old", "new"):
                stored.replace_rows([(name,)], THING, output, "monday")
        assert RunTables(output, "monday").read(THING).to_pylist() == [{"name": "new"}]
    assert not breaks


def test_a_store_that_goes_away_is_an_error_and_no_empty_table(
    output: str, endpoint: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    stored.replace_rows([("old",)], THING, output, "monday")
    monkeypatch.setattr(clients, "ATTEMPTS", 1)
    no_answer = "|".join(
        re.escape(cause.value) for cause in (FailureCause.UNREACHABLE, FailureCause.TIMED_OUT)
    )
    for part in (b".parquet", b".json", b"HTTP"):
        with (
            start_proxy(endpoint, lambda data, part=part: part in data) as url,
            monkeypatch.context() as patch,
        ):
            patch.setenv("AWS_ENDPOINT_URL", url)
            with pytest.raises(StorageError, match=no_answer):
                stored.replace_rows([("new",)], THING, output, "monday")
            with pytest.raises(StorageError, match=no_answer):
                RunTables(output, "monday").read(THING)
    assert RunTables(output, "monday").read(THING).to_pylist() == [{"name": "old"}]


@on_seaweedfs
@pytest.mark.spark
def test_the_sample_is_audited_into_a_bucket_and_asked_in_sql(output: str) -> None:
    audit = run_module("jobs", "--output", output)
    assert audit.returncode == 0, audit.stderr
    root = f"{output}/self-check"
    assert cli.run(["report", "--output", root]) == 0
    answer = run_module("jobs", "sql", "--output", root, "SELECT count(*) FROM bronze_batch")
    assert answer.stdout.split()[-1:] == ["398"], answer.stderr


@on_seaweedfs
@pytest.mark.spark
def test_the_next_night_is_killed_in_each_layer(output: str, tmp_path: Path) -> None:
    released.upload(tmp_path, output)
    earlier = rejudge.load(output, "wednesday")
    earlier.summary["has_unfinished_audit"] = True  # So `gate` cannot pass after the kill.
    for point in KILL_POINTS:
        killed = run_audit(output, killed_at=point)
        assert killed.returncode == -signal.SIGKILL, (point, killed.stderr)
        assert rejudge.load(output, "wednesday")._replace(tables=earlier.tables) == earlier
        assert not store.exists(f"{output}/runs/thursday/summary.json")
        assert lock.is_held(output)
        with pytest.MonkeyPatch.context() as patch:
            advance_clock(patch, lease.DURATION_S)
            with lock.hold(output):
                pass
    finished = run_audit(output, "--keep-runs", "2")
    assert finished.returncode == 1, finished.stderr
    assert released.read_statuses(output, "thursday") == released.predict_next_night(output)
    batches = [len(RunTables(output, run).read(bronze.BATCH)) for run in ("wednesday", "thursday")]
    assert batches[0] == batches[1] > 0
    assert stored.list_runs(bronze.ENTRY, output) == {"wednesday", "thursday"}
    assert store.exists(f"{output}/runs/thursday/spark.log")
    assert store.list_folder(f"{output}/runs/monday") == []


def fail_audit(output, monkeypatch, make_error):
    """Returns the message and the local log of an audit that fails after Spark has printed a line."""
    logs = []

    def fail(*_, log, **__):
        logs.append(log)
        with log.open("a") as sink:
            sink.write("from Spark\n")
        raise make_error(str(log))

    monkeypatch.setattr(run, "_with_spark", fail)
    with pytest.raises((AuditError, KeyboardInterrupt)) as raised:
        run._audit(Config(output=output), ())
    return str(raised.value), logs[0]


@pytest.mark.parametrize("kind", [KeyError, SparkNotStarted, StorageError, KeyboardInterrupt])
def test_the_log_of_a_failure_is_in_the_output(output, monkeypatch, kind):
    address = f"{output}/{failures.LOG}"
    store.write_bytes(address, failures.FIRST_LINE + b"of an earlier failure")
    message, local = fail_audit(output, monkeypatch, kind)
    of_spark, _, trace = store.read_bytes(address).partition(b"Traceback")
    assert (of_spark, bool(trace)) == (failures.FIRST_LINE + b"from Spark\n", kind is KeyError)
    assert message.endswith(address) == (kind in (KeyError, SparkNotStarted))
    assert not local.parent.exists()


def test_a_log_that_the_output_cannot_take_stays_on_the_driver(output, monkeypatch):
    def refuse():
        raise StorageError("the lock is lost")

    def lose_lock(_):
        monkeypatch.setattr(store, "write_guards", [refuse])
        return KeyError()

    message, local = fail_audit(output, monkeypatch, lose_lock)
    assert message.endswith(str(local))
    assert "KeyError" in local.read_text()


def test_a_failure_to_publish_is_added_to_the_log_of_its_run(output, tmp_path):
    (tmp_path / "run").mkdir()
    for root in (output, str(tmp_path)):
        address = f"{root}/run/{failures.LOG}"
        with failures.CommandLog(root) as log:
            log.path.write_text("from Spark\n")
            log.move_to(f"{root}/run")
            assert log.describe(KeyError()).endswith(address)
        assert store.read_bytes(address) == b"from Spark\nKeyError\n"
        assert not store.exists(f"{root}/{failures.LOG}")
