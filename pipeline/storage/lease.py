"""The lock of an output on an object store: a lease that its holder renews, and that expires when it does not.

The lease is the description of an empty Delta table, `_lock`. Only one writer can commit each version of a table, so
taking the lease is atomic on every store that can hold the other tables.
"""

import json
import threading
import time
import uuid
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import repeat
from typing import NamedTuple

from deltalake import DeltaTable
from deltalake.exceptions import CommitFailedError

from pipeline.model.attempts import pace_attempts
from pipeline.model.errors import ForeignData, OutputLocked, StorageError
from pipeline.model.text import sanitise
from pipeline.storage import commits, store, trial

FOLDER = "_lock"
DURATION_S = 300.0
"""A holder that was killed blocks the output for at most this long."""
RENEW_EVERY_S = 30.0
MARGIN_S = 60.0
"""A holder stops relying on its lease this much earlier, for clocks that differ and writes that are under way."""
POLL_EVERY_S = 2.0
_PROPERTIES = {"delta.checkpointInterval": "10", "delta.logRetentionDuration": "interval 1 day"}


class Lease(NamedTuple):
    """Who holds an output, and until when (seconds since the epoch)."""

    token: str = ""
    holder: str = "another run"
    expires_s: float = 0.0


def find_holder(output: str) -> str | None:
    """Describes who holds an output now; None if nobody does."""
    folder = store.join(output, FOLDER)
    if not commits.has_commit(folder):
        return None
    with commits.open_table(folder) as table:
        lease = _read(table)
    left_s = lease.expires_s - time.time()
    if left_s <= 0:
        return None
    return (
        f"{sanitise(lease.holder)} (if that process was killed, the lock expires in {left_s:.0f} s)"
    )


@contextmanager
def hold(output: str, holder: str, wait_s: float) -> Iterator[None]:
    """Holds an output while the block runs. If the lease is lost, the next write raises `OutputLocked`.

    Args:
        output: The output root.
        holder: Describes this process to others.
        wait_s: How long to wait for another holder.

    Raises:
        OutputLocked: Another run holds the output.
        StorageError: The store cannot be written.
        UnsupportedEnvironment: The store cannot keep two writers apart.
    """
    trial.try_files(output)
    keeper = _Keeper(output, holder)
    if not commits.has_commit(keeper.folder):
        commits.repeat_after_break(lambda: trial.try_commits(output))
        try_lease(output)
        _create(keeper.folder)
    for _ in pace_attempts(repeat(POLL_EVERY_S), wait_s):
        if keeper.extend(DURATION_S, may_take_over=True):
            break
    else:
        other = find_holder(output) or "another run"
        raise OutputLocked(
            f"{output} is in use by {other}. To wait until it is free, add --wait SECONDS"
        )
    has_ended = threading.Event()
    renewing = threading.Thread(target=keeper.renew_until, args=(has_ended,), daemon=True)
    renewing.start()
    store.write_guards.append(keeper.check)
    try:
        yield
    finally:
        store.write_guards.remove(keeper.check)
        has_ended.set()
        renewing.join()
        # A lease that cannot be released expires. The run's own result or error matters more.
        try:
            keeper.extend(0)
        except StorageError as error:
            warnings.warn(
                f"the lock could not be released, so the output may stay locked for {DURATION_S:.0f} s: {error}",
                stacklevel=1,
            )


def try_lease(output: str) -> None:
    """Takes, renews and releases a lease in a folder that is removed again. Raises `StorageError`."""
    with trial.make_folder(output) as folder:
        keeper = _Keeper(folder, "a trial")
        _create(keeper.folder)
        is_renewed = keeper.extend(DURATION_S, may_take_over=True) and keeper.extend(DURATION_S)
        if not (is_renewed and keeper.extend(0)) or find_holder(folder):
            raise StorageError(
                f"{output}: a lock could not be taken, renewed and released there. Use another --output"
            )


class _Keeper:
    """Takes, renews and releases the lease of one process."""

    def __init__(self, output: str, holder: str) -> None:
        self.output = output
        self.folder = store.join(output, FOLDER)
        self._lease = Lease(uuid.uuid4().hex, holder)
        self._turn = threading.Lock()

    def extend(self, duration_s: float, *, may_take_over: bool = False) -> bool:
        """Makes the lease last this long from now, or releases it for 0. Returns False if it is another's."""
        return commits.repeat_after_break(lambda: self._try_extension(duration_s, may_take_over))

    def _try_extension(self, duration_s: float, may_take_over: bool) -> bool:
        with self._turn, commits.open_table(self.folder) as table:
            current = _read(table)
            now_s = time.time()
            wanted = self._lease._replace(expires_s=now_s + duration_s if duration_s else 0.0)
            if current.token == wanted.token or (may_take_over and current.expires_s <= now_s):
                try:
                    description = json.dumps(wanted._asdict())
                    table.alter.set_table_description(
                        description, commit_properties=commits.NO_RETRY
                    )
                except CommitFailedError:
                    # The table says who won: a commit whose answer was lost also fails when it is sent again.
                    table.update_incremental()
                current = _read(table)
            is_held = current.token == wanted.token
            self._lease = current if is_held else wanted._replace(expires_s=0.0)
            return is_held

    def renew_until(self, has_ended: threading.Event) -> None:
        while not has_ended.wait(RENEW_EVERY_S):
            with suppress(StorageError):  # `check` raises it if the lease runs low.
                self.extend(DURATION_S)

    def check(self) -> None:
        if self._is_low() and (not self.extend(DURATION_S) or self._is_low()):
            raise OutputLocked(
                f"this run lost its lock on {self.output}, so it stopped writing. Run it again"
            )

    def _is_low(self) -> bool:
        return self._lease.expires_s - time.time() < MARGIN_S


def _read(table: DeltaTable) -> Lease:
    if [field.name for field in table.schema().fields] != ["unused"]:
        raise ForeignData(f"the table {table.table_uri}")
    return Lease(**json.loads(table.metadata().description or "{}"))


def _create(folder: str) -> None:
    """Makes the table of the lease, unless another run has made it or does so now."""
    try:
        commits.repeat_after_break(lambda: commits.create_empty(folder, _PROPERTIES))
    except StorageError:
        if not commits.has_commit(folder):
            raise
