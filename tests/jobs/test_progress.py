"""What a run prints while it works."""

import io
import os
import re
import subprocess
import sys
from types import SimpleNamespace

import pytest

from jobs import lock, progress
from pipeline.model.errors import OutputLocked
from pipeline.model.installation import ROOT


@pytest.mark.parametrize(
    ("done", "tasks", "elapsed_s", "size_bytes", "expected"),
    [
        (0, 10, 3.0, 0, "3 s"),
        (1, 3, 3.0, 0, "3 s"),
        (5, 10, 4.0, 0, "50%, about 4 s left"),
        (5, 10, 4.0, 40 << 20, "50%, 5.0 MiB/s, about 4 s left"),
        (10, 10, 4.0, 40 << 20, "100%, 10.0 MiB/s, about 0 s left"),
    ],
)
def test_share_rate_and_time_left(
    done: int, tasks: int, elapsed_s: float, size_bytes: int, expected: str
) -> None:
    assert progress.format_progress(done, tasks, elapsed_s, size_bytes) == expected


def test_a_terminal_keeps_a_line_for_each_stage(monkeypatch: pytest.MonkeyPatch) -> None:
    stream = io.StringIO()
    stream.isatty = lambda: True  # type: ignore[method-assign]  # a stream that says it is a terminal
    monkeypatch.setattr("sys.stderr", stream)
    monkeypatch.setenv("COLUMNS", "60")
    with progress.show_progress() as begin_stage:
        begin_stage("reading \x1b[2J3 files", 1 << 20)
        begin_stage("judging")
    lines = [line.rpartition("\r")[2].rstrip() for line in stream.getvalue().split("\n")]
    assert "reading \\x1b[2J3 files" in lines[0]
    assert lines[0].endswith("MiB/s")
    assert "judging" in lines[1]
    assert all(len(line) < 60 for line in lines)


def read_lines(text: str) -> list[str]:
    """Returns what follows the time in each line."""
    pattern = r"progress: \d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ (.*)"
    return [re.fullmatch(pattern, line)[1] for line in text.splitlines()]


def test_a_log_gets_a_line_for_each_stage(capsys):
    with progress.show_progress() as begin_stage:
        begin_stage("reading \x1b[2J3 files", 10)
        begin_stage("judging")
    printed = capsys.readouterr()
    assert (printed.out, read_lines(printed.err)) == ("", ["reading \\x1b[2J3 files", "judging"])


def test_a_log_gets_a_line_for_each_minute_of_a_stage(monkeypatch):
    clock = SimpleNamespace(monotonic=lambda: now_s)
    monkeypatch.setattr(progress, "time", clock)
    stream, now_s, work = io.StringIO(), 0, (0, 0)
    lines = progress._Lines(stream, lambda: work)
    lines.begin("waiting")
    for now_s in range(200):
        if now_s == 130:
            lines.begin("fetching")
            work = 1500, 4000
        lines._tick()
    lines.end()
    assert read_lines(stream.getvalue()) == [
        "waiting",
        "waiting (1 min)",
        "waiting (2 min)",
        "fetching",
        "fetching (1 min, 1,500 of 4,000 offsets done)",
    ]


def test_a_closed_log_ends_nothing(monkeypatch):
    reading, writing = os.pipe()
    os.close(reading)
    with open(writing, "w") as stream:
        monkeypatch.setattr("sys.stderr", stream)
        with progress.show_progress() as begin_stage:
            begin_stage("judging")


TALKING_COMMAND = """
from jobs import __main__ as process, messages, progress

def run():
    messages.print_message("warning", "before the first stage")
    with progress.show_progress() as begin_stage:
        begin_stage("judging")
    return 3

process._run_command = run
raise SystemExit(process.main())
"""


@pytest.mark.parametrize("redirection", ["", "2>/dev/full", "2</dev/null", "2>&-"])
def test_a_closed_or_full_log_does_not_change_the_exit_code(redirection):
    reading, writing = os.pipe()
    os.close(reading)
    command = ["sh", "-c", f'exec "$@" {redirection}', "sh", sys.executable, "-c", TALKING_COMMAND]
    with open(writing, "w") as closed_pipe:
        assert subprocess.run(command, cwd=ROOT, stderr=closed_pipe).returncode == 3


def test_a_wait_for_the_lock_is_shown(tmp_path, capsys):
    with lock.hold(str(tmp_path), 0.01):
        assert capsys.readouterr().err == ""
        with pytest.raises(OutputLocked), lock.hold(str(tmp_path), 0.01):
            pass
    assert len(read_lines(capsys.readouterr().err)) == 1
