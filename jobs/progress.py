"""Shows progress on standard error.

On a terminal, the line of the running stage shows how much is done, the bytes per second and the time left.
A scheduler's log gets a line when a stage begins, and another for each minute that it lasts.
"""

import os
import shutil
import sys
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import Protocol, TextIO

from pipeline.model.text import sanitise

CountWork = Callable[[], tuple[int, int]]
"""Returns how much is done, and the total."""

LABEL = "progress: "
EVERY_S = 0.5
LINE_EVERY_S = 60
LEAST_TASKS = 4
"""With fewer tasks, the time left cannot be estimated."""


class StageCallback(Protocol):
    """Is called when a stage begins, with its name and the number of bytes that it will read."""

    def __call__(self, stage: str, size_bytes: int = 0, /) -> None:
        """Begin a stage."""


@contextmanager
def show_progress(count_offsets: CountWork | None = None) -> Iterator[StageCallback]:
    """Yields a function to call at the beginning of each stage.

    Args:
        count_offsets: Counts the work of a fetch without Spark.
    """
    kind: type[_Display] = _Screen if sys.stderr.isatty() else _Lines
    if is_in_notebook():
        kind = _Cell
    display = kind(sys.stderr, count_offsets)
    try:
        yield display.begin
    finally:
        display.end()


def is_in_notebook() -> bool:
    """Whether this process is a kernel of Jupyter."""
    ipython = sys.modules.get("IPython")
    return hasattr(ipython and ipython.get_ipython(), "kernel")


class _Display(ABC):
    """Follows the stages. A thread of its own calls `_tick` while the command works."""

    def __init__(self, stream: TextIO, count_offsets: CountWork | None) -> None:
        self._count_work = count_offsets or _count_tasks
        self._unit = "offsets" if count_offsets else "current tasks"
        self._stream = stream
        self._started = self._begun = self._shown = time.monotonic()
        self._stage = ""
        self._size = 0
        self._finished = threading.Event()
        self._lock = threading.Lock()
        self._ticker = threading.Thread(target=self._keep_ticking, daemon=True)
        self._ticker.start()

    def begin(self, stage: str, size_bytes: int = 0) -> None:
        with self._lock:
            self._close()
            self._stage = sanitise(stage)
            self._size = size_bytes
            self._begun = time.monotonic()
            self._draw("")

    def end(self) -> None:
        self._finished.set()
        self._ticker.join()
        with self._lock:
            self._close()

    def _keep_ticking(self) -> None:
        while not self._finished.wait(EVERY_S):
            self._tick()

    def _close(self) -> None:
        self._stage = ""

    def _tick(self) -> None:
        """Shows how far the stage is."""
        done, tasks = self._count_work()
        with self._lock:
            if self._stage:
                elapsed = time.monotonic() - self._begun
                self._draw(format_progress(done, tasks, elapsed, self._size))

    @abstractmethod
    def _draw(self, more: str) -> None:
        """Shows the stage with some more text. The caller holds the lock."""


class _Lines(_Display):
    """Writes whole lines, each with the time."""

    def _tick(self) -> None:
        if not self._is_due():
            return
        done, total = self._count_work()
        work = f", {done:,} of {total:,} {self._unit} done" if total else ""
        with self._lock:
            if self._is_due():  # Another stage may have begun meanwhile.
                self._draw(f" ({(time.monotonic() - self._begun) / 60:.0f} min{work})")

    def _is_due(self) -> bool:
        return bool(self._stage) and time.monotonic() - self._shown >= LINE_EVERY_S

    def _draw(self, more: str) -> None:
        self._shown = time.monotonic()
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        try:
            self._stream.write(f"{LABEL}{now} {self._stage}{more}\n")
            self._stream.flush()
        except OSError:
            # A closed pipe or a full log must not end the audit, nor change its exit code when Python flushes again.
            os.dup2(os.open(os.devnull, os.O_WRONLY), self._stream.fileno())


class _Screen(_Display):
    """Redraws the line of the running stage, and leaves one line for each finished stage."""

    def _close(self) -> None:
        if self._stage:
            self._draw(_format_elapsed(time.monotonic() - self._begun, self._size))
            self._stream.write("\n")
        super()._close()

    def _draw(self, more: str) -> None:
        width = shutil.get_terminal_size().columns - 1
        stage = f"{self._begun - self._started:6.1f} s  {self._stage}"
        line = f"{stage[: max(width - len(more) - 2, width // 2)]}  {more}" if more else stage
        self._stream.write("\r" + line[:width].ljust(width))
        self._stream.flush()


class _Cell(_Display):
    """Updates one line of a notebook's cell, and empties it at the end. Jupyter shows standard error in red."""

    def __init__(self, stream: TextIO, count_offsets: CountWork | None) -> None:
        self._line = sys.modules["IPython"].display.display(
            {"text/plain": ""}, raw=True, display_id=True
        )
        super().__init__(stream, count_offsets)

    def end(self) -> None:
        super().end()
        self._line.update({"text/plain": ""}, raw=True)

    def _draw(self, more: str) -> None:
        self._line.update({"text/plain": f"{self._stage}  {more}"}, raw=True)


def format_progress(done: int, tasks: int, elapsed_s: float, size_bytes: int) -> str:
    """Formats the share of tasks done, the rate (unless `size_bytes` is 0) and the time left."""
    if tasks < LEAST_TASKS or not done or elapsed_s <= 0:
        return f"{elapsed_s:.0f} s"
    share = done / tasks
    parts = [f"{share:.0%}"]
    if size_bytes:
        parts.append(f"{share * size_bytes / elapsed_s / 2**20:,.1f} MiB/s")
    parts.append(f"about {elapsed_s * (1 - share) / share:.0f} s left")
    return ", ".join(parts)


def _format_elapsed(elapsed_s: float, size_bytes: int) -> str:
    rate = f", {size_bytes / max(elapsed_s, 0.001) / 2**20:,.1f} MiB/s" if size_bytes else ""
    return f"{elapsed_s:.1f} s{rate}"


def _count_tasks() -> tuple[int, int]:
    """Returns the completed and the total tasks of Spark's active stages; zeros before Spark has started."""
    pyspark = sys.modules.get("pyspark")
    context = getattr(getattr(pyspark, "SparkContext", None), "_active_spark_context", None)
    if context is None:
        return 0, 0
    try:
        tracker = context.statusTracker()
        stages = [tracker.getStageInfo(stage_id) for stage_id in tracker.getActiveStageIds()]
    except Exception:
        return 0, 0  # The session ended during the call, so there is no progress to show.
    active_stages = [stage for stage in stages if stage is not None]
    completed = sum(stage.numCompletedTasks for stage in active_stages)
    return completed, sum(stage.numTasks for stage in active_stages)
