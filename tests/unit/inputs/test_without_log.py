"""An input without a log gives one sentence that says what it holds and what to pass instead."""

import os

import pytest

from jobs import doctor
from pipeline.coverage.completeness import UnknownCompleteness, find_gaps
from pipeline.inputs import input_check
from pipeline.model.errors import UsageError
from tests.unit.inputs.reading import DUMPS, plan_inputs, write_files

GIVE = f"; give {input_check.WANTED}"


@pytest.mark.parametrize(
    ("file_count", "name", "content"),
    [
        (0, "", ""),
        (5, "", ": 5 files of other kinds, 0.md, 1.md, 2.md and 2 more"),
        (1, "", ": 0.md is not a file of a log"),
        (1, "0.md", ": it is not a file of a log"),
    ],
)
def test_other_files_are_named(tmp_path, file_count, name, content):
    write_files(tmp_path, {f"{number}.md": b"notes" for number in range(file_count)})
    message = input_check.describe_missing_logs(plan_inputs(tmp_path / name))
    assert message == f"no Kafka log in {tmp_path / name}{content}{GIVE}"


def test_sidecars_without_their_log_point_to_an_ignore_rule(tmp_path):
    write_files(tmp_path / "orders-0", {f"{0:020d}.snapshot": b"", f"{0:020d}.timeindex": b""})
    message = input_check.describe_missing_logs(plan_inputs(tmp_path))
    assert message.startswith(f"no .log file in {tmp_path}, only other files of log directories")
    assert "ignore rule" in message
    assert find_gaps(str(tmp_path)) == UnknownCompleteness(message)


def test_an_input_that_is_not_there(tmp_path):
    (tmp_path / "link").symlink_to(tmp_path / "gone")
    for name in ("nothing", "link"):
        with pytest.raises(UsageError) as caught:
            input_check.check(str(tmp_path / name))
        assert str(caught.value) == f"input {tmp_path / name} does not exist{GIVE}"
    input_check.check(f"file://{tmp_path}")


def test_a_folder_that_cannot_be_read(tmp_path, monkeypatch):
    def refuse(path):
        raise PermissionError(13, "Permission denied", path)

    input_check.check(str(tmp_path))
    monkeypatch.setattr(os, "scandir", refuse)
    with pytest.raises(UsageError) as caught:
        plan_inputs(tmp_path)
    assert str(caught.value) == f"input {tmp_path} cannot be read: Permission denied"


def test_the_doctor_says_the_same(tmp_path, capsys):
    empty = tmp_path / "empty"
    empty.mkdir()
    assert find_gaps(str(empty)) == UnknownCompleteness(f"no Kafka log in {empty}{GIVE}")
    klog = DUMPS / "24-real-hanging-894436.txt"
    assert doctor.run([str(klog)], str(tmp_path / "out")) in (2, 3), "never clean"
    assert f"{klog.name} holds the output of klog, not of" in capsys.readouterr().out
