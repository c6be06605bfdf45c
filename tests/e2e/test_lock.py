"""One run at a time on an output root, and no lock left by a killed one."""

import errno
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from jobs import lock
from pipeline.model.errors import OutputLocked
from pipeline.model.installation import ROOT
from tests.support.texts import has_facts

HOLD = """
import sys, time
from jobs import lock
with lock.hold(sys.argv[1]):
    print("held", flush=True)
    time.sleep(float(sys.argv[2]))
"""
CONTEND = """
import pathlib, sys
from jobs import lock
file = pathlib.Path(sys.argv[1], "counter")
for _ in range(20):
    with lock.hold(sys.argv[1], 60):
        file.write_text(str(int(file.read_text()) + 1))
"""


def _start_python(code: str, *arguments: str) -> subprocess.Popen[str]:
    command = [sys.executable, "-c", code, *arguments]
    return subprocess.Popen(
        command, env={**os.environ, "PYTHONPATH": str(ROOT)}, stdout=subprocess.PIPE, text=True
    )


def _start_holder(output: Path, seconds: float) -> subprocess.Popen[str]:
    process = _start_python(HOLD, str(output), str(seconds))
    assert process.stdout is not None
    assert process.stdout.readline() == "held\n"
    return process


def test_the_second_run_names_the_holder(tmp_path: Path) -> None:
    with _start_holder(tmp_path, 60) as process:
        assert lock.is_held(str(tmp_path))
        with pytest.raises(OutputLocked) as error, lock.hold(str(tmp_path)):
            pass
        assert has_facts(str(error.value), process.pid)
        assert error.value.exit_code == 4
        process.kill()


def test_a_killed_holder_leaves_no_lock(tmp_path: Path) -> None:
    with _start_holder(tmp_path, 60) as process:
        os.kill(process.pid, signal.SIGKILL)
        process.wait()
    assert not lock.is_held(str(tmp_path))
    with lock.hold(str(tmp_path)):
        assert has_facts(lock.describe_holder(str(tmp_path)), os.getpid())


def test_the_second_run_can_wait(tmp_path: Path) -> None:
    with _start_holder(tmp_path, 0.5), lock.hold(str(tmp_path), 30):
        assert has_facts(lock.describe_holder(str(tmp_path)), os.getpid())


def test_never_two_at_once(tmp_path: Path) -> None:
    (tmp_path / "counter").write_text("0")
    processes = [_start_python(CONTEND, str(tmp_path)) for _ in range(3)]
    assert [process.wait() for process in processes] == [0, 0, 0]
    assert (tmp_path / "counter").read_text() == "60"


def test_an_output_that_cannot_be_made_is_one_line(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with (
        pytest.raises(OutputLocked, match=os.strerror(errno.ENOTDIR)),
        lock.hold(str(tmp_path / "file" / "out")),
    ):
        pass


def test_looking_writes_nothing(tmp_path: Path) -> None:
    assert not lock.is_held(str(tmp_path / "out"))
    assert list(tmp_path.iterdir()) == []
