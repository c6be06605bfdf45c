"""An input without a log gives one message that says what it holds and what to pass instead."""

import os
import re

import pytest

from jobs import doctor
from pipeline.bronze.coverage.completeness import UnknownCompleteness, find_gaps
from pipeline.bronze.inputs import input_check
from pipeline.model.errors import UsageError
from tests.bronze.inputs.reading import DUMPS, plan_inputs, write_files


@pytest.mark.parametrize(
    ("file_count", "name", "named"),
    [(0, "", []), (5, "", ["0.md", "1.md", "2.md"]), (1, "", ["0.md"]), (1, "0.md", ["0.md"])],
)
def test_other_files_are_named(tmp_path, file_count, name, named):
    write_files(tmp_path, {f"{number}.md": b"notes" for number in range(file_count)})
    message = input_check.describe_missing_logs(plan_inputs(tmp_path / name))
    assert re.findall(r"\d\.md", message) == named
    assert str(tmp_path / name) in message
    assert input_check.WANTED in message


def test_sidecars_without_their_log_point_to_an_ignore_rule(tmp_path):
    write_files(tmp_path / "orders-0", {f"{0:020d}.snapshot": b"", f"{0:020d}.timeindex": b""})
    message = input_check.describe_missing_logs(plan_inputs(tmp_path))
    assert str(tmp_path) in message
    assert ".gitignore" in message
    assert find_gaps(str(tmp_path)) == UnknownCompleteness(message)


def test_an_input_that_is_not_there(tmp_path):
    (tmp_path / "link").symlink_to(tmp_path / "gone")
    for name in ("nothing", "link"):
        with pytest.raises(UsageError) as caught:
            input_check.check(str(tmp_path / name))
        assert str(tmp_path / name) in str(caught.value)
        assert input_check.WANTED in str(caught.value)
    input_check.check(f"file://{tmp_path}")


def test_a_folder_that_cannot_be_read(tmp_path, monkeypatch):
    def refuse(path):
        raise PermissionError(13, "Permission denied", path)

    input_check.check(str(tmp_path))
    monkeypatch.setattr(os, "scandir", refuse)
    with pytest.raises(UsageError) as caught:
        plan_inputs(tmp_path)
    assert str(tmp_path) in str(caught.value)
    assert "Permission denied" in str(caught.value)


@pytest.mark.spark
def test_the_doctor_says_the_same(tmp_path, capsys):
    empty = tmp_path / "empty"
    empty.mkdir()
    message = input_check.describe_missing_logs(plan_inputs(empty))
    assert find_gaps(str(empty)) == UnknownCompleteness(message)
    klog = DUMPS / "24-real-hanging-894436.txt"
    assert doctor.run([str(klog)], str(tmp_path / "out")) in (2, 3), "never clean"
    assert re.search(rf"(?s){klog.name}\s.*\bklog\b", capsys.readouterr().out)
