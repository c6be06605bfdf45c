"""Watches and kills the executors of `run_standalone_cluster`."""

import os
import signal
from contextlib import suppress
from pathlib import Path

_LOGS = "worker-*/app-*/*/stderr"
_TASK = b"Running task"


def kill_executor(folder: Path) -> bool:
    """Kills an executor that works inside a folder, if there is one. Its worker then starts another."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # It has ended, or belongs to another user.
            is_own = (process / "cwd").readlink().is_relative_to(folder.resolve())
            if is_own and b"ExecutorBackend" in (process / "cmdline").read_bytes():
                os.kill(int(process.name), signal.SIGKILL)
                return True
    return False


def find_busy_executor(folder: Path) -> Path:
    """Returns the folder of the executor that has run tasks, and was the last to write to its log."""
    logs = [log for log in folder.glob(_LOGS) if _TASK in log.read_bytes()]
    return max(logs, key=lambda log: log.stat().st_mtime).parent


def count_started_tasks(folder: Path) -> int:
    return sum(log.read_bytes().count(_TASK) for log in folder.glob(_LOGS))
