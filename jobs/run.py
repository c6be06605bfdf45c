"""The commands that write to an output: they check the settings, take the lock and return the exit code."""

from __future__ import annotations

import os
import signal
import sys
import threading
import time
from collections.abc import Collection, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from importlib import import_module
from pathlib import Path
from types import FrameType
from typing import TYPE_CHECKING, Any

from jobs import attempts, failures, lock, publish, self_check, set_up
from jobs.levels import Level
from jobs.messages import print_message
from jobs.progress import StageCallback, show_progress
from pipeline.model.address import parse_address
from pipeline.model.errors import AuditError, UsageError
from pipeline.model.installation import CONF, qualify_module
from pipeline.model.summary import describe_loss
from pipeline.settings.config import Config, load
from pipeline.spark import java, options, tuning, web_ui
from pipeline.storage import mirror_output, ownership, store, unfinished
from pipeline.storage.latest_run import read_latest_summary

if TYPE_CHECKING:
    from pyspark.sql import SparkSession

    from pipeline.audit import AuditResult
    from pipeline.run.steps.handover import StepRecord

DEFAULTS = CONF / "audit.yaml"
CLOCKS_DIFFER_MS = 60_000
"""How far the clock of the machine that took the copy may be ahead of this one."""


def load_config(overrides: dict[str, Any], conf: str | None, *, are_options: bool = True) -> Config:
    """Loads a file of settings, or the bundled one, and applies the overrides of the command line or of a call."""
    from pipeline.gold.registry import pages

    path = os.path.expanduser(conf) if conf else str(DEFAULTS)
    try:
        config = load(path, overrides, list(pages.PAGES), are_options=are_options)
    except AuditError:
        attempts.note_refused_settings(overrides, conf)
        raise
    if config.now_ms is None:
        config = config.model_copy(update={"now_ms": time.time_ns() // 1_000_000})
    for entry in config.suppressions:
        if mistake := pages.describe_unknown_class(entry.code, entry.scope.class_):
            print(
                f"warning: the suppression in line {entry.line} cannot match any finding: {mistake}",
                file=sys.stderr,
            )
    for number, application in enumerate(config.applications):
        if 0 < (delay_ms := application.max_delay) < 1000:
            print_message(
                "warning",
                f"applications.{number}.max_delay is only {delay_ms} milliseconds, so records that are still on their "
                f"way can look lost. If you mean seconds or minutes, write {delay_ms}s or {delay_ms}min.",
            )
    return config


def run(
    config: Config,
    style: str,
    wait_s: float,
    spark: Sequence[str],
    given_options: Collection[str] | None = None,
    *,
    with_details: bool = False,
) -> int:
    """Runs an audit or one of its steps, and returns the exit code.

    Without an input, `replay` and `detect` continue a run of the output. The other jobs read the bundled sample then.

    Args:
        style: `text` or `json`.
        wait_s: How long to wait for another run on the same output.
        spark: Options for spark-submit.
        given_options: The settings that the command line sets, or None if it names a file of settings too.
        with_details: Whether the text also has the advice, counts, timings and the detectors that did not run.
    """
    is_sample = not config.inputs and config.cluster.bootstrap_server is None
    has_run = is_sample and _has_run_to_continue(config)
    # All steps may share one file of settings, so only the option is refused in a later step.
    if is_sample and config.state_dirs and (not has_run or "state_dirs" in (given_options or ())):
        raise UsageError(
            "--state-dir needs --input or --bootstrap-server, because stores are checked against their changelogs. "
            "If you run the steps separately, give it to ingest."
        )
    try:
        if has_run:
            result = _continue_run(config, wait_s, spark, given_options)
            is_sample = False
        else:
            result = execute(
                config, wait_s, spark, is_sample=is_sample, with_ui=web_ui.is_safe_to_show(config)
            )
    except publish.NotPublished as error:
        if error.result is not None:
            _show(error.result, style, config.run_id, with_details=with_details)
        raise
    _show(result, style, config.run_id, with_details=with_details)
    if is_sample and config.stage in ("detect", "audit"):
        return self_check.compute_exit_code(result)
    return result.exit_code


def _has_run_to_continue(config: Config) -> bool:
    """A step that names a run or an output must never fall back on the sample, because it would exit with 0."""
    if config.stage not in ("replay", "detect"):
        return False

    from pipeline.run.steps import handover  # It imports Arrow, which --help should not wait for.

    is_named = config.run_id is not None or "output" in config.model_fields_set
    return is_named or handover.has_steps(config.output)


def _continue_run(
    own: Config, wait_s: float, spark: Sequence[str], given_options: Collection[str] | None
) -> AuditResult:
    """Runs `replay` or `detect` on the tables of the step before it. What is missing is found before Spark starts."""
    from pipeline.run.steps import handover

    check_spark(spark)
    check_output(own)
    mirror_output.refuse(own.output)
    if not _has_spark():
        java.find()
    if not lock.was_used(own.output):
        handover.find_ingested_run(own)  # Locking a misspelt output would create it.
    with lock.hold(own.output, wait_s):
        config, earlier, changed = handover.take_over(own, given_options)
        if changed:
            print(
                f"note: these settings have changed since the previous step: {', '.join(changed)}",
                file=sys.stderr,
            )
        return _audit(config, spark, earlier, with_ui=web_ui.is_safe_to_show(config))


def execute(
    config: Config,
    wait_s: float = 0.0,
    spark: Sequence[str] = (),
    *,
    is_sample: bool = False,
    running: SparkSession | None = None,
    with_ui: bool = False,
) -> AuditResult:
    """Checks the settings and audits under the output's lock, in the session `running` if there is one."""
    with attempts.note_attempt(config), ExitStack() as stack:
        _check_settings(config, spark)
        if running is None and not _has_spark():
            java.find()
        if is_sample:
            config = self_check.configure(config)
        stack.enter_context(lock.hold(config.output, wait_s))
        if config.cluster.bootstrap_server and config.cluster.copy_folder:
            stack.enter_context(lock.hold(config.cluster.copy_folder, wait_s))
        return _audit(config, running or spark, with_ui=with_ui)


def _check_settings(config: Config, spark: Sequence[str]) -> None:
    # They import Arrow, which --help should not wait for.
    from pipeline.bronze.inputs import input_check, state_dirs

    check_spark(spark)
    for path in config.inputs:
        if not store.is_remote(path):
            input_check.check(path)
    for path in config.state_dirs:
        state_dirs.find_applications(path)
    check_output(config)
    mirror_output.refuse(config.output)
    check_first_use(config.output)
    _check_copy_time(config)
    _check_cluster(config)


def revisit(
    job: str,
    config: Config,
    style: str,
    wait_s: float,
    spark: Sequence[str],
    *,
    with_details: bool = False,
) -> int:
    """Runs `gate` or `report` on a finished run. Only `gate` returns the verdict as its exit code."""
    if job == "gate" and not set_up.is_partial():
        check_spark(spark)
    with hold_finished_output(config, wait_s):
        from pipeline.run.verdict import rejudge

        result = (
            rejudge.gate(config, sys.argv[1:], spark)
            if job == "gate"
            else rejudge.report(config, spark)
        )
    show_revisited(result, style, config.run_id, with_details=with_details)
    if job == "gate":
        publish.warn_of_outdated_targets(config.output, result.run_id)
    return result.exit_code if job == "gate" else 0


@contextmanager
def hold_finished_output(config: Config, wait_s: float) -> Iterator[None]:
    """Locks an output that has a finished run. An unexpected error of the block is logged there."""
    mirror_output.refuse(config.output)
    if not store.list_folder(store.join(config.output, "gold")):
        raise UsageError(
            unfinished.describe_next_step(config.output, config.run_id)
            or f"--output {config.output} has no finished run. Run an audit with this --output first."
        )
    if self_check.is_root(config.output):
        print_message("note", self_check.NOTE)
    if set_up.is_partial() and _lacks_figures(config):
        print(
            "note: this run lacks the figures of its page, and Spark computes them", file=sys.stderr
        )
        set_up.extend_and_restart(Level.SPARK)
    with lock.hold(config.output, wait_s):
        try:
            yield
        except AuditError:
            raise
        except Exception:
            # The log is opened only now, because these commands otherwise need no temporary folder.
            with failures.CommandLog(config.output) as log, log.explain_failure():
                raise


def show_revisited(
    result: AuditResult, style: str, run_id: str | None, *, with_details: bool = False
) -> None:
    if lost := result.summary.get("lost_tables"):
        print(f"warning: {describe_loss(lost)}", file=sys.stderr)
    _show(result, style, run_id, with_details=with_details)


def publish_stored(config: Config, wait_s: float, spark: Sequence[str]) -> None:
    """Runs the command `publish`."""
    if config.publish is None:
        raise UsageError(
            "publish needs a target. Give --publish TARGET, or set publish in the settings."
        )
    check_spark(spark)
    publish.publish_stored(
        config.output,
        config.run_id,
        config.publish,
        spark,
        wait_s,
        with_ui=web_ui.is_safe_to_show(config),
    )


def _lacks_figures(config: Config) -> bool:
    """Whether the chosen run was stored without figures, as the runs of earlier releases were."""
    from pipeline.gold.figures import read_figures
    from pipeline.run.verdict import rejudge

    return read_figures(rejudge.load(config.output, config.run_id).tables) is None


def _has_spark() -> bool:
    """Whether Spark was there before this command: under spark-submit, or in a notebook's session."""
    if options.is_submitted():
        return True
    if "pyspark" not in sys.modules:
        return False
    from pipeline.spark import session

    return session.find_running() is not None


def check_spark(spark: Sequence[str]) -> None:
    """Refuse options of spark-submit that cannot work, or that would be ignored."""
    if not _has_spark():
        options.check(spark)
    elif spark:
        raise UsageError(
            "Spark is already running, so the options after --spark cannot apply. Set them where Spark is started."
        )


def _check_cluster(config: Config) -> None:
    """Finds a wrong address or login before Spark starts."""
    if config.cluster.bootstrap_server is not None:
        from pipeline.bronze.cluster.fetch import audit_input as fetch_input

        fetch_input.check_cluster(config)
    elif not config.inputs and config.cluster.model_dump(exclude_defaults=True):
        raise UsageError("the options for a running cluster need --bootstrap-server HOST:PORT")


def _check_copy_time(config: Config) -> None:
    """Refuses a copy time in the future, which is usually a local time taken for UTC.

    A missing record that is older than the copy counts as never written, so such a time would cause false alarms.
    """
    started_ms = config.copy_started_ms
    now_ms = config.now_ms
    if started_ms is not None and now_ms is not None and started_ms > now_ms + CLOCKS_DIFFER_MS:
        from pipeline.report.words import format_utc

        raise UsageError(
            f"--copy-started {format_utc(started_ms)} is in the future. The current time is {format_utc(now_ms)}. "
            "If you meant a local time, write it with its offset from UTC, such as +01:00."
        )


def check_output(config: Config) -> None:
    """Refuses an output that a cluster would remove, that lies inside an input, or that is a file."""
    address = parse_address(config.output)
    if options.is_submitted() and not address.is_remote and not os.path.isabs(address.path):
        raise UsageError(
            f"--output {config.output} is a relative path. A Spark cluster removes the driver's folder after the "
            "run, so the results would be lost. Use an absolute path or an address such as s3://BUCKET/FOLDER."
        )
    store.check_address(config.output)
    output = _resolve_address(config.output)
    read = dict.fromkeys(config.state_dirs, "--state-dir") | dict.fromkeys(config.inputs, "--input")
    read |= dict.fromkeys(config.mirror.target_inputs, "--target-input")
    for path, option in read.items():
        if f"{output}/".startswith(_resolve_address(path).rstrip("/") + "/"):
            raise UsageError(
                f"--output {config.output} is inside {option} {path}. The audit never writes into an input, "
                "so choose another folder."
            )
    if os.path.exists(output) and not os.path.isdir(output):
        raise UsageError(f"--output {config.output} is a file. Choose a folder.")


def check_first_use(output: str) -> None:
    """Refuses a folder with foreign data before the lock writes into it. Each run checks that again under the lock."""
    if store.exists(output) and not ownership.has_traces(output):
        # This imports `deltalake`, which an audit otherwise does while Spark starts.
        from pipeline.run.foreign_data import refuse_foreign_data

        refuse_foreign_data(output)


def _resolve_address(address: str) -> str:
    address = store.normalise(address)
    return address if store.is_remote(address) else os.path.realpath(address)


def _show(result: AuditResult, style: str, run_id: str | None, *, with_details: bool) -> None:
    from pipeline.report import screen, terminal
    from pipeline.run.steps.step_text import StepResult, print_step_result

    with allow_closed_pipe():
        if isinstance(result, StepResult) and style == "text":
            print_step_result(result, screen.make_console())
        else:
            terminal.show(result, style, with_details=with_details, run_id=run_id)


@contextmanager
def allow_closed_pipe() -> Iterator[None]:
    """If the reader closes the pipe, as `head -1` does, the exit code is still the verdict."""
    try:
        yield
        sys.stdout.flush()
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def _get_target(config: Config) -> str | None:
    """Only a step that reaches a verdict publishes."""
    return config.publish if config.stage in ("detect", "audit") else None


def _audit(
    config: Config,
    spark: SparkSession | Sequence[str],
    earlier: StepRecord | None = None,
    *,
    with_ui: bool = False,
) -> AuditResult:
    if target := _get_target(config):
        publish.check_package()
    # Spark may stop when the executors lose their access, so that has to wait for the publishing.
    with (
        failures.CommandLog(config.output) as log,
        log.explain_failure() as interrupted,
        ExitStack() as access,
    ):
        log.remove_earlier()
        if config.stage in ("detect", "audit"):
            unfinished.mark(config.output, config.run_id)
        with show_progress() as begin_stage:
            begin_stage("starting Spark")
            result = _with_spark(
                config,
                spark,
                earlier,
                access=access,
                log=log.path,
                begin_stage=begin_stage,
                interrupted=interrupted,
                with_ui=with_ui,
            )
        for warning in result.warnings:
            print(f"warning: {warning}", file=sys.stderr)
        log.move_to(result.output_dir)
        if target:
            try:
                publish.publish_run(config.output, result.run_id, target, spark, log)
            except publish.NotPublished as error:
                error.result = result
                raise
    return result


def _with_spark(
    config: Config,
    spark: SparkSession | Sequence[str],
    earlier: StepRecord | None,
    *,
    access: ExitStack,
    log: Path,
    begin_stage: StageCallback,
    interrupted: threading.Event,
    with_ui: bool,
) -> AuditResult:
    """Starts Spark while the pipeline is imported, and runs the audit.

    The executors keep their access to the storage until `access` is closed.
    Great Expectations is slow to import and is needed only at the end, so its import continues in the background.
    """
    from pipeline.spark import session

    input_bytes = _measure_inputs(config.inputs, session.FIRST_TIER_BYTES)
    if earlier is not None:
        input_bytes = earlier.input_bytes
    elif config.cluster.bootstrap_server:  # Its size is not known before the fetch.
        input_bytes = tuning.PLANNED_ONCE_BYTES
    is_shared = session.has_context()
    target = _get_target(config)
    tables = [
        table.location.target or "" for entry in config.applications for table in entry.tables
    ]
    tables += [
        entry.sent.location.target or ""
        for entry in config.applications
        if entry.sent and not entry.sent.file
    ]
    # The Python API keeps the session for later audits, so only `tune_session` fits it to a small input.
    session_bytes = max(_estimate_new_bytes(config, input_bytes), tuning.PLANNED_ONCE_BYTES)
    with ThreadPoolExecutor(1) as pool:
        imported = pool.submit(import_module, qualify_module("pipeline.audit"))
        pool.submit(import_module, qualify_module("pipeline.gate.checkpoint"))
        running = (
            session.build(
                options=spark,
                log=log,
                with_delta=bool(target or tables),
                input_bytes=session_bytes,
                with_ui=with_ui,
            )
            if isinstance(spark, Sequence)
            else spark
        )
        imported.result()
        if target:
            publish.check_session(running, target)
        from pipeline import audit
        from pipeline.spark import executors

        with note_interrupt(interrupted), ExitStack() as stack:
            if not session.is_local(running):
                begin_stage(executors.STAGE)
                output = executors.make_absolute(config.output)
                config = config.model_copy(update={"output": output})
                inputs = config.inputs + config.state_dirs
                copy = config.cluster.copy_folder if config.cluster.bootstrap_server else None
                access.enter_context(
                    executors.ensure_access(running, inputs, output, is_shared=is_shared, copy=copy)
                )
            if any("/" in table for table in tables):
                running = stack.enter_context(session.add_delta(running))
            stack.enter_context(tuning.tune_session(running, input_bytes))
            return audit.run(running, config, begin_stage, earlier)


@contextmanager
def note_interrupt(interrupted: threading.Event) -> Iterator[None]:
    """Records Ctrl-C. Spark cancels its jobs then, and their errors may arrive before the interrupt does."""
    if threading.current_thread() is not threading.main_thread():
        yield  # Only the main thread gets signals.
        return
    cancel = signal.getsignal(signal.SIGINT)

    def note(number: int, frame: FrameType | None) -> None:
        interrupted.set()
        if callable(cancel):
            cancel(number, frame)

    signal.signal(signal.SIGINT, note)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, cancel)


def _estimate_new_bytes(config: Config, input_bytes: int) -> int:
    """An incremental audit will probably read as much as the previous one, or little after a full read."""
    summary = (
        read_latest_summary(config.output) if config.incremental and not config.read_all else None
    )
    if summary is None or (night := summary.get("night")) is None:
        return input_bytes
    return min(input_bytes, night["new_bytes"] if night["continued_from"] else 0)


def _measure_inputs(inputs: Sequence[str], enough: int) -> int:
    """Adds up the sizes of the inputs, but stops at `enough` bytes. A remote input is assumed to be large."""
    total = 0
    for path in map(store.normalise, inputs):
        if store.is_remote(path):
            return enough
        if os.path.isfile(path):
            total += os.path.getsize(path)
        for folder, _, names in os.walk(path):
            for name in names:
                with suppress(OSError):  # The planning reports what cannot be read.
                    total += os.lstat(os.path.join(folder, name)).st_size
            if total > enough:
                return total
    return total
