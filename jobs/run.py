"""The jobs that run the pipeline: arguments, configuration, lock, session, one call, exit code."""

from __future__ import annotations

import os
import re
import signal
import sys
import tempfile
import threading
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from importlib import import_module
from pathlib import Path
from types import FrameType
from typing import TYPE_CHECKING, Any

from jobs import explain, lock, self_check
from jobs.progress import StageCallback, show_progress
from pipeline.errors import AuditError, UsageError
from pipeline.inputs import input_check
from pipeline.installation import CONF
from pipeline.settings.config import Config, load
from pipeline.spark import java, options
from pipeline.storage import store, unfinished
from pipeline.text import sanitise

if TYPE_CHECKING:
    from pipeline.audit import AuditResult

DEFAULTS = CONF / "audit.yaml"
LOG = "spark.log"
CLOCKS_DIFFER_MS = 60_000
"""So far the clock of the machine that copied may go ahead of this one."""
_CAUSE = re.compile(r"(?:Caused by: )?(?:[\w$]+\.)*([\w$]*(?:Error|Exception)): (?!Traceback)(.+)")
"""Where a trace of Java or Python names an exception."""


def run(
    overrides: dict[str, Any], conf: str | None, style: str, wait_s: float, spark: Sequence[str]
) -> int:
    """Run one job.

    Args:
        overrides: settings of the command line by their name in the configuration.
        conf: configuration file, or None for the bundled one.
        style: `text` or `json`.
        wait_s: how long to wait for another run on the same output, in seconds.
        spark: options for spark-submit.

    Returns:
        The exit code.
    """
    config = _load_config(overrides, conf)
    _check_spark(spark)
    for path in config.inputs:
        if "://" not in path:
            input_check.check(path)
    _check_output(config)
    _check_copy_time(config)
    if not _has_spark():
        java.find()
    sample = not config.inputs
    if sample:
        config = self_check.configure(config)
    with lock.hold(config.output, wait_s):
        result = _audit(config, spark)
    _show(result, style)
    return self_check.compute_exit_code(result) if sample else result.exit_code


def _has_spark() -> bool:
    """Whether Spark was there before this command: under spark-submit, or in a notebook's session."""
    if options.is_submitted():
        return True
    if "pyspark" not in sys.modules:
        return False
    from pipeline.spark import session

    return session.find_running() is not None


def _check_spark(spark: Sequence[str]) -> None:
    """Refuse options of spark-submit that cannot work, or that would be ignored."""
    if not _has_spark():
        options.check(spark)
    elif spark:
        raise UsageError(
            "Spark is running already, so options behind --spark cannot apply: set them where it is started"
        )


def _check_copy_time(config: Config) -> None:
    """What is missing and older than the copy counts as never written: a local time taken for UTC would make findings.

    Raises:
        UsageError: the copy is said to begin later than now.
    """
    started_ms, now_ms = config.copy_started_ms, config.now_ms
    if started_ms is not None and now_ms is not None and started_ms > now_ms + CLOCKS_DIFFER_MS:
        from pipeline.report.words import format_utc

        raise UsageError(
            f"--copy-started {format_utc(started_ms)} is in the future, "
            f"now it is {format_utc(now_ms)}: write the time with its "
            "offset, as +01:00"
        )


def _check_output(config: Config) -> None:
    """Nothing is written into an input, and a run needs a folder.

    Raises:
        UsageError: the output lies in an input, or is a file.
    """
    if options.is_submitted() and "://" not in config.output and not os.path.isabs(config.output):
        raise UsageError(
            f"--output {config.output} is relative, and a cluster removes the driver's folder after the run: "
            "give an absolute path or an address"
        )
    if store.is_remote(config.output):
        _check_remote_output(config)
        return
    output = Path(store.normalise(config.output)).resolve()
    for path in config.inputs:
        if "://" not in path and output.is_relative_to(Path(path).resolve()):
            raise UsageError(
                f"--output {config.output} lies in --input {path}, where nothing is written: "
                "name another folder"
            )
    if output.exists() and not output.is_dir():
        raise UsageError(f"--output {config.output}: a folder is expected, this is a file")


def _check_remote_output(config: Config) -> None:
    store.check_address(config.output)
    for path in filter(store.is_remote, config.inputs):
        if store.join(config.output, "").startswith(store.normalise(path).rstrip("/") + "/"):
            raise UsageError(
                f"--output {config.output} lies in --input {path}, where nothing is written: "
                "name another folder"
            )


def _place_log(output: str) -> Path:
    """Returns where the log grows during a run: in the output, or in a new temporary folder for an object store."""
    if store.is_remote(output):
        return Path(tempfile.mkdtemp(prefix="audit-log-"), LOG)
    return Path(store.join(output, LOG))


def with_finished_run(
    what: Callable[[Config], AuditResult],
    overrides: dict[str, Any],
    conf: str | None,
    wait_s: float,
) -> AuditResult:
    """Apply an action to a run whose tables are already written.

    Args:
        what: Takes the configuration.
        overrides: as `run`.
        conf: as `run`.
        wait_s: as `run`.
    """
    config = _load_config(overrides, conf)
    if not store.list_folder(store.join(config.output, "gold")):
        raise UsageError(f"--output {config.output}: no finished run in it; audit something first")
    with lock.hold(config.output, wait_s):
        try:
            return what(config)
        except AuditError:
            raise
        except Exception as error:
            log = _place_log(config.output)
            raise _make_failure(error, log) from error


def report(overrides: dict[str, Any], conf: str | None, style: str, wait_s: float) -> int:
    """Render the files of a run again.

    Returns:
        0.
    """

    def render(config: Config) -> AuditResult:
        from pipeline import rejudge

        return rejudge.report(config)

    result = with_finished_run(render, overrides, conf, wait_s)
    _show(result, style)
    return 0


def gate(
    overrides: dict[str, Any], conf: str | None, style: str, wait_s: float, spark: Sequence[str]
) -> int:
    """Judge a run again with the policy of now.

    Returns:
        The exit code of its verdict.
    """
    _check_spark(spark)

    def judge(config: Config) -> AuditResult:
        from pipeline import rejudge

        return rejudge.gate(config, sys.argv[1:])

    result = with_finished_run(judge, overrides, conf, wait_s)
    _show(result, style)
    return result.exit_code


def _load_config(overrides: dict[str, Any], conf: str | None) -> Config:
    overrides.setdefault("now_ms", time.time_ns() // 1_000_000)
    path = os.path.expanduser(conf) if conf else str(DEFAULTS)
    return load(path, overrides, list(explain.PAGES))


def _show(result: AuditResult, style: str) -> None:
    from pipeline.report import terminal

    try:
        terminal.show(result, style)
        sys.stdout.flush()
    except BrokenPipeError:
        # As `... | head -1` does: the verdict stands, its exit code too.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def _audit(config: Config, spark: Sequence[str]) -> AuditResult:
    log = _place_log(config.output)
    log.unlink(missing_ok=True)
    pressed = threading.Event()
    try:
        if config.stage in ("detect", "audit"):
            unfinished.mark(config.output)
        with show_progress() as say:
            say("starting Spark")
            result = _with_spark(config, spark, log, say, pressed)
        if log.exists():  # A Spark that ran already keeps its own log.
            store.move_in(log, store.join(result.output_dir, LOG))
        if store.is_remote(config.output):
            log.parent.rmdir()
        return result
    except AuditError:
        raise
    except Exception as error:
        if pressed.is_set():
            raise KeyboardInterrupt from error
        raise _make_failure(error, log) from error


def _make_failure(error: Exception, log: Path) -> AuditError:
    """One line for the terminal; the whole trace is in the log, where there is room for it."""
    where = f"all of it: {sanitise(str(log))}"
    try:
        with log.open("a", encoding="utf-8", errors="backslashreplace") as sink:
            traceback.print_exception(error, file=sink)
    except OSError as second:
        where = f"{sanitise(str(log))} cannot be written: {second.strerror or second}"
    return AuditError(f"could not finish: {_find_root_cause(error)} ({where})")


def _find_root_cause(error: Exception) -> str:
    """The innermost cause: Spark's errors carry the traces of its JVM and workers in their text."""
    lines = str(error).strip().splitlines() or [""]
    causes = [match for line in lines[1:] if (match := _CAUSE.match(line))]
    if causes:
        return sanitise(f"{causes[-1][1]}: {causes[-1][2]}"[:300])
    return sanitise(f"{type(error).__name__}: {lines[0]}"[:300])


def _with_spark(
    config: Config, spark: Sequence[str], log: Path, say: StageCallback, pressed: threading.Event
) -> AuditResult:
    """Start Spark while the pipeline is imported, then run it.

    Great Expectations, which judges at the end, takes longest to import: that goes on beside the work.
    """
    from pipeline.spark import session

    how: dict[str, Any] = {
        "options": spark,
        "log": log,
        "with_delta": False,
        "input_bytes": _measure_inputs(config.inputs, session.FIRST_TIER_BYTES),
    }
    is_users_session = session.find_running() is not None
    with ThreadPoolExecutor(1) as pool:
        imported = pool.submit(import_module, "pipeline.audit")
        pool.submit(import_module, "pipeline.gate.checkpoint")
        running = session.build(**how)
        imported.result()
        from pipeline import audit
        from pipeline.spark import executors

        with _note_interrupt(pressed):
            context = running.sparkContext
            if not context.master.startswith("local"):
                say("waiting for an executor")
                if not is_users_session:
                    executors.send_s3_variables(context, [*config.inputs, config.output])
                executors.check_access(context, config.inputs, config.output)
            return audit.run(running, config, say)


@contextmanager
def _note_interrupt(pressed: threading.Event) -> Iterator[None]:
    """Ctrl-C makes Spark cancel its jobs, whose errors may come out before the interrupt does: note that it came."""
    if threading.current_thread() is not threading.main_thread():
        yield  # Only the main thread gets signals.
        return
    cancel = signal.getsignal(signal.SIGINT)

    def note(number: int, frame: FrameType | None) -> None:
        pressed.set()
        if callable(cancel):
            cancel(number, frame)

    signal.signal(signal.SIGINT, note)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, cancel)


def _measure_inputs(inputs: Sequence[str], enough: int) -> int:
    """Bytes of the input, counted until there are enough; what lies in another storage may have any size."""
    total = 0
    for path in inputs:
        if "://" in path:
            return enough
        if os.path.isfile(path):
            total += os.path.getsize(path)
        for folder, _, names in os.walk(path):
            for name in names:
                total += os.lstat(os.path.join(folder, name)).st_size
            if total > enough:
                return total
    return total
