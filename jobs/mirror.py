"""The command `mirror`, and `show` and `sql` for its output."""

from __future__ import annotations

import json
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from typing import TYPE_CHECKING

from jobs import failures, lock
from jobs import run as audit_job
from jobs.messages import print_message
from jobs.progress import StageCallback, show_progress
from pipeline.mirror.report import terminal
from pipeline.mirror.stored_runs import StoredMirrorRun, open_stored_run
from pipeline.model.errors import UsageError
from pipeline.report.screen import make_console
from pipeline.settings.config import Config
from pipeline.spark import web_ui
from pipeline.storage import mirror_output, unfinished
from pipeline.storage.tables import stored
from pipeline.storage.tables.job_names import name_jobs, name_stage
from schemas.mirror import WRITTEN_TABLES

if TYPE_CHECKING:
    from pyspark.sql import SparkSession

    from pipeline.mirror.clusters.opening import OpenedSides


def run(config: Config, style: str, wait_s: float, spark: Sequence[str]) -> int:
    result = execute(config, wait_s, spark, with_ui=web_ui.is_safe_to_show(config))
    with audit_job.allow_closed_pipe():
        if style == "json":
            print(json.dumps(result.summary, indent=1, sort_keys=True))
        else:
            terminal.print_run(make_console(), result)
    return result.summary["exit_code"]


def execute(
    config: Config, wait_s: float, spark: SparkSession | Sequence[str], *, with_ui: bool = False
) -> StoredMirrorRun:
    """Compares the sides under the output's lock. `spark` is a session, or options for spark-submit."""
    # `show` needs neither Spark nor Kafka's client.
    from pipeline.mirror.clusters.opening import open_sides
    from pipeline.run.foreign_data import refuse_foreign_data
    from pipeline.run.start import check_same_cluster

    _check_settings(config)
    if isinstance(spark, Sequence):
        audit_job.check_spark(spark)
    audit_job.check_output(config)
    is_default = "output" not in config.model_fields_set
    output = mirror_output.choose_root(config.output, is_default=is_default)
    config = config.model_copy(update={"output": output})
    audit_job.check_first_use(output)
    with lock.hold(output, wait_s), show_progress() as begin_stage:
        unfinished.mark_attempt(output)
        refuse_foreign_data(output)
        begin_stage("opening the source and the target")
        opened = open_sides(config)
        check_same_cluster(stored.read_completed_runs(output), opened.source.cluster_id)
        mirror_output.claim(output)
        return _compare(config, opened, spark, begin_stage, with_ui=with_ui)


def _check_settings(config: Config) -> None:
    mirror = config.mirror
    for role, prefix, address, inputs in (
        ("source", "--", config.cluster.bootstrap_server, config.inputs),
        ("target", "--target-", mirror.target_bootstrap_server, mirror.target_inputs),
    ):
        if bool(address) == bool(inputs):
            raise UsageError(
                f"mirror needs one {role}: either {prefix}bootstrap-server HOST:PORT for a running cluster, or "
                f"{prefix}input PATH for a copy with payloads."
            )
    if config.redact:
        raise UsageError(
            "mirror cannot be used with redact: true, because its resume files and commands need the real names of "
            "groups. Use settings without redact."
        )


def _compare(
    config: Config,
    opened: OpenedSides,
    spark: SparkSession | Sequence[str],
    show_stage: StageCallback,
    *,
    with_ui: bool,
) -> StoredMirrorRun:
    from pipeline.bronze.ingest.shares import count_cores
    from pipeline.mirror.audit import audit_mirror
    from pipeline.spark import executors, session

    def begin_stage(stage: str, size_bytes: int = 0) -> None:
        name_stage(stage)
        show_stage(stage, size_bytes)

    is_shared = session.has_context()
    with failures.CommandLog(config.output) as log, log.explain_failure() as interrupted:
        log.remove_earlier()
        begin_stage("starting Spark")
        if isinstance(spark, Sequence):
            spark = session.build(options=spark, log=log.path, with_delta=False, with_ui=with_ui)
        with audit_job.note_interrupt(interrupted), ExitStack() as stack:
            if not session.is_local(spark):
                begin_stage(executors.STAGE)
                inputs = config.inputs + config.mirror.target_inputs
                output = executors.make_absolute(config.output)
                stack.enter_context(
                    executors.ensure_access(spark, inputs, output, is_shared=is_shared)
                )
            stack.enter_context(executors.use_for_tasks(spark))
            stack.enter_context(name_jobs(spark, "starting"))
            begin_stage("finding the logs to compare")
            result = audit_mirror(config, opened, count_cores(spark), begin_stage)
        log.move_to(result.folder)
    return result


def open_run(output: str, run_id: str | None) -> StoredMirrorRun:
    result = open_stored_run(output, run_id)
    if run_id is None and unfinished.is_marked(output):
        text = f"a later run has not finished, so these results are from the earlier run {result.run_id}"
        print_message("warning", text)
    return result


def show(question: str, output: str, run_id: str | None) -> int:
    result = open_run(output, run_id)
    if question:
        terminal.print_answer(make_console(), result, question)
    else:
        terminal.print_run(make_console(), result, limit=sys.maxsize)
    return 0


def query(text: str, output: str, run_id: str | None, spark_options: Sequence[str]) -> int:
    from jobs import sql
    from pipeline import catalog

    if text.isdecimal():
        names = ", ".join(table.view_name for table in WRITTEN_TABLES)
        raise UsageError(
            f"the numbered questions are about audits. This output has the views {names}."
        )
    result = open_run(output, run_id)
    for table in WRITTEN_TABLES:
        result.require(table)
    spark = sql.start_spark(spark_options)
    catalog.register_only(spark, output, WRITTEN_TABLES)
    cells = sql.collect_cells(spark, text, run_id=result.run_id)
    print("\n".join(sql.format_to_width(cells, make_console().width)))
    return 0
