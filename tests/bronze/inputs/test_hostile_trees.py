"""In trees that no broker made, nothing hangs, nothing is written, and the healthy partitions are read."""

import itertools
import os
import shutil
import socket
import tempfile
import threading
from contextlib import chdir
from pathlib import Path

import pytest

from pipeline.bronze.ingest.entry import get_row_kind
from pipeline.bronze.ingest.read_file import read_task
from pipeline.bronze.ingest.tasks import list_tasks
from pipeline.bronze.inputs.input_scanner import MAX_DEPTH
from pipeline.detect.files.broker_files import find_log_places
from schemas import silver
from tests.bronze.inputs.reading import (
    LOG,
    identify_findings,
    list_reasons,
    plan_inputs,
    read_input,
    write_files,
)
from tests.support import harness
from tests.support.builders import batch
from tests.support.log_layout import segment_name
from tests.support.recordings import recording
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]

HEALTHY = {f"good-0/{LOG}": batch(0, 2) + batch(2, 3)}
NOBODY = 65534


def add_links():
    for name, target in {"loop": "..", "a": "b", "b": "a", segment_name(5): "nowhere"}.items():
        os.symlink(target, name)


def add_special_files():
    for name in (segment_name(5), "copy.tar.gz", "meta.properties"):
        os.mkfifo(name)
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(segment_name(6))
    os.symlink("/dev/zero", segment_name(7))


def add_directories():
    for name in (segment_name(5), "meta.properties", "x.tar", "y.txt", "d/" * (MAX_DEPTH + 2)):
        os.makedirs(name)


@pytest.mark.parametrize(
    ("add", "unread", "skipped"),
    [
        (add_links, dict.fromkeys(["a", "b", segment_name(5)], "io"), []),
        (add_special_files, dict.fromkeys(map(segment_name, (5, 6, 7)), "io"), ["foreign"] * 2),
        (add_directories, {"d": "too_deep"}, []),
    ],
)
def test_odd_entries_are_named_and_the_rest_is_read_unchanged(tmp_path, add, unread, skipped):
    with chdir(write_files(tmp_path, HEALTHY) / "good-0"):
        add()
    before = {path: path.lstat().st_ctime_ns for path in tmp_path.rglob("*")}
    plan = plan_inputs(tmp_path)
    assert {Path(file.name).name: file.reason for file in plan.unread} == unread
    assert [file.reason for file in plan.skipped] == skipped
    assert {file.name: Path(file.path).read_bytes() for file in plan.files} == HEALTHY
    assert len(read_input(tmp_path)["batch"]) == 2
    assert {path: path.lstat().st_ctime_ns for path in tmp_path.rglob("*")} == before


@shared_fixture
def logs_with_backups(root, is_packed):
    logs = shutil.copytree(recording("01") / "logs", root / "logs")
    before = harness.read(logs)
    backups = {"payments-0.bak", "payments-0 (copy)", "old"}
    for name in backups:
        shutil.copytree(logs / "broker-1/payments-0", logs / "broker-1" / name)
    audit = harness.read(shutil.make_archive(logs, "tar", logs) if is_packed else logs)
    return logs, backups, audit.plan, harness.detect_together(audit, before)


@pytest.mark.parametrize("is_packed", [False, True])
def test_a_backup_beside_its_partition_is_not_a_topic(logs_with_backups):
    logs, backups, plan, (findings, expected) = logs_with_backups
    assert {file.name.partition("broker-1/")[2] for file in plan.unread} == backups
    assert identify_findings(findings) == identify_findings(expected)
    assert [replica.topic for replica in plan_inputs(logs / "broker-1/old").replicas] == ["old"]


def test_unprintable_folder_names_reach_no_table(tmp_path):
    names = (os.fsdecode(b"\xff\xfe"), "two\nlines", "emoji\U0001f600")
    audit = harness.read(write_files(tmp_path, {f"{name}-0/{LOG}": batch(0, 2) for name in names}))
    assert len(find_log_places(audit)) == len(audit.replicas) == 3
    assert all(
        str(value).isprintable()
        for row in audit.read_rows(silver.REPLICA)
        for value in row.values()
    )


@pytest.mark.full
@pytest.mark.timeout(60)
def test_sparse_files_of_a_terabyte(tmp_path):
    for log in write_files(tmp_path, HEALTHY | {f"empty-0/{LOG}": b""}).rglob(LOG):
        os.truncate(log, 1 << 40)
    rows = read_input(tmp_path)
    assert len(rows["batch"]) == 2
    assert set(list_reasons(rows)) & {"zero_tail", "too_large"}


def test_files_and_folders_without_permission_are_unread():
    user = os.geteuid()
    with tempfile.TemporaryDirectory() as folder:  # Other users cannot enter `tmp_path`.
        root = write_files(Path(folder), HEALTHY | {f"locked-0/{LOG}": batch(0, 1)})
        read_input(root)  # Imports what reading needs while that is still permitted.
        root.chmod(0o755)
        (root / "closed").mkdir(mode=0)
        (root / "locked-0" / LOG).chmod(0)
        os.seteuid(user or NOBODY)
        try:
            plan, rows = plan_inputs(root), read_input(root)
        finally:
            os.seteuid(user)
    assert len(rows["batch"]) == 2
    assert list_reasons(rows) == [file.reason for file in plan.unread] == ["io"]


@pytest.mark.parametrize("change", ["append", "truncate", "replace", "remove"])
@pytest.mark.timeout(60)
def test_a_file_that_changes_while_it_is_read_is_reported(tmp_path, change):
    content = b"".join(batch(2 * number, 2) for number in range(2_000))
    path = write_files(tmp_path / "good-0", {LOG: content}) / LOG
    stop = threading.Event()

    def keep_changing():
        for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count(1)):
            if change == "append":
                with path.open("ab") as sink:
                    sink.write(batch(4_000 + 2 * number, 2))
            elif change == "truncate":
                os.truncate(path, len(content) // (1 + number % 3))
            elif change == "replace":
                path.with_name("other").write_bytes(content[: 1 + number * 100 % len(content)])
                path.with_name("other").replace(path)
            else:
                path.unlink(missing_ok=True)
                path.write_bytes(content)

    thread = threading.Thread(target=keep_changing)
    thread.start()
    kinds, read_count = set(), 0
    try:
        # A file that is removed and written again is absent only for short moments.
        while read_count < (40 if "unreadable" in kinds else 2_000):
            read_count += 1
            for task in list_tasks(plan_inputs(tmp_path)):
                kinds.update(map(get_row_kind, read_task(task)))
    finally:
        stop.set()
        thread.join()
    assert "unreadable" in kinds
