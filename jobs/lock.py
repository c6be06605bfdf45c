"""One run at a time on an output root.

A local folder has a lock of the operating system. That lock is the open file, so a killed holder leaves none behind.
An object store has a lease that expires (`pipeline.storage.lease`).
"""

import json
import os
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from pathlib import Path

from filelock import FileLock, Timeout

from jobs.messages import print_message
from jobs.progress import show_progress
from pipeline.model.errors import ForeignData, OutputLocked
from pipeline.model.text import sanitise
from pipeline.spark import yarn
from pipeline.storage import store

LOCK_NAME = ".lock"
HOLDER_NAME = ".lock-holder.json"
_MAX_HOLDER_BYTES = 4096
_HOLDER = "process {pid} on {host} since {since}"


@contextmanager
def hold(output: str, wait_s: float = 0.0) -> Iterator[None]:
    """Locks an output root while the block runs, after waiting up to `wait_s` for another run. Creates the root.

    Raises:
        OutputLocked: another run holds it, or the folder cannot be made.
        StorageError: the object store cannot be written.
    """
    allowed_s = yarn.limit_wait(wait_s)
    if allowed_s < wait_s and is_held(output):
        print_message(
            "warning",
            f"this run waits only {allowed_s:.0f} seconds for the lock, because YARN ends a driver that does "
            f"not start Spark in time. To wait longer, raise {yarn.WAIT_TIME} to more than --wait.",
        )
    wait_s = allowed_s
    if store.is_remote(output):
        from pipeline.storage import lease

        with ExitStack() as stack:
            with _show_wait(output, wait_s):
                stack.enter_context(
                    lease.hold(output, _HOLDER.format(**_describe_process()), wait_s)
                )
            yield
        return
    root = Path(store.normalise(output))
    with ExitStack() as stack:
        try:
            root.mkdir(parents=True, exist_ok=True)
            if was_used(output) and (root / LOCK_NAME).lstat().st_size:
                # Ours is always empty, and some releases of `filelock` would empty the user's.
                raise ForeignData(str(root / LOCK_NAME))
            with _show_wait(output, wait_s):
                stack.enter_context(FileLock(root / LOCK_NAME, timeout=max(wait_s, 0.0)))
            stack.callback((root / HOLDER_NAME).unlink, missing_ok=True)
            store.write_files(root, {HOLDER_NAME: [json.dumps(_describe_process())]})
        except Timeout:
            raise OutputLocked(
                f"{sanitise(output)} is in use by {describe_holder(output)}. "
                "To wait for that run, add --wait SECONDS."
            ) from None
        except OSError as error:
            raise OutputLocked(
                f"{sanitise(output)} cannot be written: {error.strerror or error}"
            ) from None
        yield


@contextmanager
def _show_wait(output: str, wait_s: float) -> Iterator[None]:
    with show_progress() as begin_stage:
        if wait_s > 0 and is_held(output):
            begin_stage("waiting for another run to release its lock")
        yield


def was_used(output: str) -> bool:
    """Whether a run may ever have locked the root.

    The lock file of a folder stays after a run. Removing it is safe only where a waiting run can tell that its open
    file was removed. Otherwise that run and a third one would lock two different files.
    """
    return store.is_remote(output) or os.path.exists(store.join(output, LOCK_NAME))


def is_held(output: str) -> bool:
    """Whether another run holds the root now; writes nothing when the root was never used."""
    if store.is_remote(output):
        return _find_remote_holder(output) is not None
    if not was_used(output):
        return False
    try:
        with FileLock(store.join(output, LOCK_NAME), timeout=0):
            return False
    except Timeout:
        return True


def describe_holder(output: str) -> str:
    """Describes the run that holds the root: its process, host and start time."""
    if store.is_remote(output):
        return _find_remote_holder(output) or "another run"
    try:
        with open(store.join(output, HOLDER_NAME), "rb") as file:
            return sanitise(_HOLDER.format(**json.loads(file.read(_MAX_HOLDER_BYTES))))
    except OSError, ValueError, KeyError, TypeError:
        return "another run"


def _find_remote_holder(output: str) -> str | None:
    from pipeline.storage import lease  # Imported late, so that `--help` does not wait for Arrow.

    return lease.find_holder(output)


def _describe_process() -> dict[str, object]:
    since = datetime.now(UTC).strftime("%Y-%m-%d %H:%M:%SZ")
    return {"pid": os.getpid(), "host": socket.gethostname(), "since": since}
