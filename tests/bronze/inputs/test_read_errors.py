"""A sound file that the audit cannot read is no finding, and the run cannot pass."""

import errno
import os
import shutil
from functools import partial
from unittest import mock

import pytest

from pipeline.bronze.ingest.read_file import CHANGED
from pipeline.storage import files
from tests.support import harness
from tests.support.doubts import list_doubts
from tests.support.recordings import recording
from tests.support.shared_spark import run_together
from tests.support.texts import has_parts

pytestmark = [pytest.mark.spark, pytest.mark.slow]


def refuse(path):
    """Permission bits do not bind root."""

    def open_others(name, *arguments, **options):
        if name == str(path):
            raise PermissionError(errno.EACCES, "Permission denied")
        return open(name, *arguments, **options)

    return mock.patch.object(files, "open", open_others, create=True)


def list_alarms(audit):
    return {
        (row["code"], row["topic"], row["partition"], row["first_offset"])
        for row in audit.findings
        if row["severity"] in ("critical", "major")
    }


@pytest.mark.parametrize(
    "name", ["04a", *(pytest.param(name, marks=pytest.mark.full) for name in ("10a", "26a"))]
)
def test_one_file_of_each_kind_and_topic_is_refused(name):
    logs = recording(name) / "logs"
    paths = sorted(logs.rglob("*"), key=lambda path: (path.stat().st_size, path))
    largest = {
        (path.parent.name.rpartition("-")[0], path.suffix or path.name): path
        for path in paths
        if path.is_file() and path.stat().st_size and "__cluster_metadata" not in str(path)
        if path.suffix not in (".checkpoint", ".deleted")
    }

    alarms = {}

    def check(path):
        with refuse(path):
            decoded = harness.decode(logs)
        audit = harness.prepare(*decoded)
        alarms[path] = list_alarms(audit)
        assert any(
            has_parts(doubt, f"{path.relative_to(logs)} ... {os.strerror(errno.EACCES)}")
            for doubt in list_doubts(audit)
        )

    checks = [partial(check, path) for path in largest.values()]
    expected, *_ = run_together([lambda: list_alarms(harness.read(logs)), *checks])
    assert [path for path, own in alarms.items() if own - expected] == []


def test_a_failure_that_passes_leaves_no_trace(monkeypatch):
    pread, failures = os.pread, [OSError(errno.EIO, "Input/output error")] * 2

    def fail_twice(*arguments):
        if failures:
            raise failures.pop()
        return pread(*arguments)

    monkeypatch.setattr(os, "pread", fail_twice)
    assert list_doubts(harness.read(recording("04a") / "logs")) == failures == []


def test_a_file_that_changes_during_the_audit_is_not_damaged(tmp_path, monkeypatch):
    shutil.copytree(recording("04a") / "logs", tmp_path, dirs_exist_ok=True)
    plan = harness.build_plan([str(tmp_path)])
    file = next(file for file in plan.files if file.kind == "log" and file.topic[0] != "_")
    with open(file.path, "ab") as stream:
        stream.write(b"x" * 100)
    monkeypatch.setattr(harness, "build_plan", lambda *_, **__: plan)
    audit = harness.read(tmp_path)
    assert "damaged_log" not in {row["code"] for row in audit.findings}
    assert CHANGED in {row.reason for row in audit.unreadable}
    assert any(doubt.startswith(f"{file.name} ") for doubt in list_doubts(audit))
