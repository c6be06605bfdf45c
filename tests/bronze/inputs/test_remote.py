"""Log directories in S3, against a local server; what cannot be used ends with one clear line."""

import errno
import gzip
import os
import re
import socket
import time
from unittest import mock

import pyarrow as pa
import pytest
from moto.server import DomainDispatcherApplication
from pyarrow import fs

from pipeline.bronze.coverage.completeness import find_gaps
from pipeline.bronze.ingest.tasks import list_tasks
from pipeline.bronze.inputs.plan import build_plan
from pipeline.bronze.inputs.remote import NOT_FOUND
from pipeline.bronze.inputs.spark_checkpoint import read_checkpoint
from pipeline.model.errors import StorageError, UsageError
from pipeline.storage import clients, files
from pipeline.storage.failures import FailureCause
from pipeline.storage.files import _Remote, open_input
from tests.bronze.inputs.reading import (
    DUMPS,
    identify_findings,
    list_reasons,
    read_input,
    read_tasks,
    write_files,
)
from tests.support import harness, s3_server
from tests.support.recordings import recording
from tests.support.spark_checkpoints import write_checkpoint

pytestmark = [pytest.mark.spark, pytest.mark.slow]

moto_settings = pytest.importorskip("moto.settings")
KEY, SECRET = "testing", "s3cr3t-never-shown"
UNKNOWN_KEY = "AKIA0000000000NOBODY"


@pytest.fixture(scope="module")
def endpoint():
    """Address of a server on loopback, started and stopped here."""
    with s3_server.start_moto() as address, pytest.MonkeyPatch.context() as patch:
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        yield address


@pytest.fixture(scope="module")
def bucket(endpoint):
    """The address of a recording in a bucket."""
    return s3_server.upload_recording(endpoint, KEY, SECRET)


def test_a_bucket_gives_the_findings_of_its_tree(bucket):
    logs = recording("06") / "logs"
    remote, local = harness.detect_together(harness.read(bucket), harness.read(logs))
    assert identify_findings(remote) == identify_findings(local)
    assert find_gaps(bucket) == find_gaps(str(logs)) == []


def test_dump_texts_are_read_from_a_bucket(bucket, tmp_path):
    text = (DUMPS / "17-rpw-txnstate.txt").read_bytes()
    write_files(tmp_path, {"a/plain.txt": text, "b/packed.txt.gz": gzip.compress(text)})
    address = bucket.replace("?", "-texts?")
    system, root = files.open_file_system(address)
    for folder in "ab":
        fs.copy_files(str(tmp_path / folder), f"{root}/{folder}", destination_filesystem=system)
    rows = read_input(address)
    assert len(rows["txn_state"]) == 10
    assert rows == read_input(tmp_path)


def test_a_checkpoint_is_read_from_a_bucket(bucket, tmp_path):
    write_checkpoint(tmp_path, {"orders": {0: 5}}, [(1000, {"orders": {0: 9}})])
    address = bucket.replace("?", "-checkpoint?")
    system, root = files.open_file_system(address)
    fs.copy_files(str(tmp_path), root, destination_filesystem=system)
    checkpoint = read_checkpoint(address.replace("s3://", "s3a://"))
    assert (checkpoint.start_offsets["orders", 0], checkpoint.position["orders", 0]) == (5, 9)


def test_names_and_roots_hold_no_secret(bucket):
    plan = build_plan([bucket])
    assert plan.replicas
    shown = [*plan.roots, *(file.name for file in plan.files)]
    shown += [text for log_dir in plan.log_dirs for text in (log_dir.name, log_dir.path)]
    shown += [text for replica in plan.replicas for text in (replica.name, replica.log_dir_path)]
    assert not [text for text in shown if SECRET in text or KEY in text]
    assert plan.fingerprint() == build_plan([bucket]).fingerprint()


def test_small_reads_share_a_request():
    content = bytes(range(251)) * 500
    source = mock.Mock(wraps=pa.BufferReader(content))
    file = _Remote(source, "s3://audits", "audits/file")
    assert b"".join(file.read_at(at, 100) for at in range(0, file.size, 100)) == content
    assert source.read_at.call_count == 2


def test_reads_are_ranged(bucket):
    largest = max(build_plan([bucket]).files, key=lambda file: file.size)
    with open_input(largest.path) as file:
        assert file.size == largest.size
        assert file.read_at(10, 5) == file.read_at(0, 100)[10:15]
        assert file.read_at(largest.size - 3, 100) == file.read_at(0, largest.size)[-3:]


@pytest.mark.parametrize(
    ("address", "message"),
    [
        ("s3://{login}missing/x?{options}", NOT_FOUND),
        ("s3://{login}copies/nothing-here?{options}", NOT_FOUND),
        ("s3://{login}copies/night?{silent}", "endpoint_override.*region"),
        ("ftp://{login}{endpoint}/x", "ftp:/.*s3://"),
        ("s3://{login}copies/night?{options}&unknown_option=1", "pyarrow.fs"),
    ],
)
def test_an_unusable_address_is_refused(bucket, endpoint, address, message):
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        silent = s3_server.format_options(f"127.0.0.1:{reserved.getsockname()[1]}")
        servers = {
            "endpoint": endpoint,
            "options": s3_server.format_options(endpoint),
            "silent": silent,
        }
        check_refusal(address.format(login=f"{KEY}:{SECRET}@", **servers), message)


def check_refusal(address, message):
    with pytest.raises(UsageError, match=message) as raised:
        build_plan([address])
    assert not [text for text in (SECRET, KEY, UNKNOWN_KEY, "\n") if text in str(raised.value)]
    assert raised.value.exit_code == 2


@pytest.mark.parametrize("login", [f"{KEY}:{SECRET}@", f"{UNKNOWN_KEY}:{SECRET}@", ""])
def test_bad_credentials_in_the_address_or_the_environment(bucket, endpoint, login, monkeypatch):
    monkeypatch.setattr(moto_settings, "INITIAL_NO_AUTH_ACTION_COUNT", 0)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", UNKNOWN_KEY)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET)
    address = f"s3://{login}copies/night?{s3_server.format_options(endpoint)}"
    check_refusal(address, "AWS_ACCESS_KEY_ID")


@pytest.fixture
def answer_with(monkeypatch):
    """Makes the server answer the next GET requests with an error, after a delay. The client gives up sooner."""
    serve = DomainDispatcherApplication.__call__
    monkeypatch.setattr(files, "_REMOTE_PAUSES_S", (0, 0))
    monkeypatch.setattr(clients, "ATTEMPTS", 1)
    files.open_file_system.cache_clear()

    def install(status, count=100, delay_s=0):
        failures = iter(range(count))

        def answer(server, request, respond):
            if request["REQUEST_METHOD"] != "GET" or next(failures, None) is None:
                return serve(server, request, respond)
            time.sleep(delay_s)
            respond(status, [("Content-Type", "application/xml")])
            return [f"<Error><Code>{status[4:]}</Code><Message>{SECRET}</Message></Error>".encode()]

        monkeypatch.setattr(DomainDispatcherApplication, "__call__", answer)

    yield install
    files.open_file_system.cache_clear()


@pytest.fixture(scope="module")
def task(bucket):
    largest = max(list_tasks(build_plan([bucket]), ["log"]), key=lambda task: task.size)
    return largest._replace(indexes=(), snapshot=None)


@pytest.mark.parametrize(
    ("status", "cause"),
    [
        ("403 AccessDenied", FailureCause.DENIED),
        ("503 SlowDown", FailureCause.THROTTLED),
        ("500 InternalError", FailureCause.SERVER_ERROR),
    ],
)
def test_a_failing_read_is_retried_and_then_ends_the_run(task, answer_with, status, cause):
    answer_with(status, count=2)
    assert list_reasons(read_tasks(task)) == []
    answer_with(status)
    with pytest.raises(StorageError, match=f"{task.name} .*{re.escape(cause.value)}") as raised:
        read_tasks(task)
    assert SECRET not in str(raised.value)


def test_a_throttled_listing_is_no_usage_error(bucket, answer_with):
    answer_with("503 SlowDown")
    with pytest.raises(StorageError, match=re.escape(FailureCause.THROTTLED.value)):
        build_plan([bucket])


@pytest.mark.full
def test_an_input_has_the_timeout_of_an_output(task, answer_with, monkeypatch):
    answer_with("403 AccessDenied", count=1, delay_s=8)
    monkeypatch.setattr(files, "_REMOTE_PAUSES_S", ())
    with pytest.raises(StorageError, match=re.escape(FailureCause.DENIED.value)):
        read_tasks(task)
    limits = clients.make_s3_limits() | {"request_timeout": 1}
    monkeypatch.setattr(clients, "make_s3_limits", lambda: limits)
    files.open_file_system.cache_clear()
    answer_with("403 AccessDenied", delay_s=8)
    with pytest.raises(StorageError, match=re.escape(FailureCause.TIMED_OUT.value)):
        read_tasks(task)


def test_the_explanation_for_a_removed_object_does_not_hold_its_path(bucket):
    """`redact: true` hides paths, and it does not look into explanations."""
    task, *_ = list_tasks(build_plan([bucket]), ["log"])
    (row,) = read_tasks(task._replace(path=f"{task.path}-removed"))["unreadable"]
    assert row["explanation"] == os.strerror(errno.ENOENT)
