"""Publishes a run: after its audit, as the command `publish`, or from Python."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from importlib import import_module
from typing import TYPE_CHECKING

from jobs import failures, lock
from jobs.messages import print_message
from jobs.progress import show_progress
from pipeline.model.address import explain_missing_connector
from pipeline.model.credentials import redact, redact_arguments
from pipeline.model.errors import AuditError, UnsupportedEnvironment
from pipeline.model.installation import get_launcher
from pipeline.spark import tuning
from pipeline.spark_compat import choose_delta_jar, read_release
from pipeline.storage import mirror_output
from pipeline.storage.tables.job_names import name_jobs

if TYPE_CHECKING:
    from pyspark.sql import SparkSession

    from pipeline.audit import AuditResult

STAGE = "publishing"


class NotPublished(AuditError):
    """A run is stored, but could not be published. `result` is set if this process has audited it."""

    result: AuditResult | None = None


def check_package() -> None:
    """Raises `UnsupportedEnvironment` if `delta-spark` is missing."""
    try:
        import_module("delta.tables")
    except ImportError as error:
        _, version = choose_delta_jar(read_release(), None)
        raise UnsupportedEnvironment(
            f"publishing needs the package delta-spark ({error}). To install it, run: "
            f"pip install delta-spark=={version}"
        ) from None


def check_session(spark: SparkSession, target: str) -> None:
    """Raises `UsageError` if no run could be published to the target in this session."""
    from pipeline.publishing import target as targets
    from pipeline.spark import session

    with session.add_delta(spark) as with_delta, name_jobs(with_delta, "checking the target"):
        targets.check_session(with_delta, target)


def publish_stored(
    output: str,
    run_id: str | None,
    target: str,
    spark: SparkSession | Sequence[str],
    wait_s: float = 0.0,
    *,
    with_ui: bool = False,
) -> None:
    """Publishes a completed run, by default the newest. `spark` is a session, or options for spark-submit."""
    from jobs import sql
    from pipeline.publishing.rows import read_publication
    from pipeline.spark import session

    mirror_output.refuse(output)
    check_package()
    read_publication(output, run_id)  # A mistake is reported before the lock creates the output.
    with lock.hold(output, wait_s), failures.CommandLog(output, is_temporary=True) as log:
        _, run_id, warning = sql.choose_run(output, run_id)
        if warning:
            print_message("warning", warning)
        with log.explain_failure(), show_progress() as begin_stage:
            begin_stage("starting Spark")
            running = (
                session.build(options=spark, log=log.path, with_ui=with_ui)
                if isinstance(spark, Sequence)
                else spark
            )
            check_session(running, target)
        publish_run(output, run_id, target, spark, log)


def publish_run(
    output: str,
    run_id: str,
    target: str,
    spark: SparkSession | Sequence[str],
    log: failures.CommandLog,
) -> None:
    """Publishes a run, or raises `NotPublished`. The caller holds the output's lock, and has checked the session."""
    from pipeline.publishing import merge, receipts, rows
    from pipeline.spark import executors, session

    options = spark if isinstance(spark, Sequence) else ()
    running = session.build(options=options) if isinstance(spark, Sequence) else spark
    try:
        with (
            show_progress() as begin_stage,
            session.add_delta(running) as with_delta,
            tuning.tune_session(with_delta, 0),
            name_jobs(with_delta, STAGE),
        ):
            begin_stage(STAGE)
            publication = rows.read_publication(output, run_id)
            with executors.ensure_target_access(with_delta, target):
                newer_id = merge.publish(with_delta, target, publication)
    except Exception as error:
        is_explained = isinstance(error, AuditError)
        cause = str(error) if is_explained else log.describe(error)
        if advice := explain_missing_connector(str(error)):
            cause = f"{cause.rstrip('.')}. {advice}"
        words = ["publish", "--output", output, "--run-id", run_id, "--publish", target]
        words += ["--spark", *options] if options else []
        shown_words = redact_arguments(words)
        reminder = "" if shown_words == words else " put your values in place of ***, and"
        raise NotPublished(
            f"run {run_id} is stored, but it could not be published: {cause.rstrip('.')}. "
            f"To try again,{reminder} run: {get_launcher()} {shlex.join(shown_words)}"
        ) from error
    if newer_id is None:
        receipts.write_receipt(output, run_id, target)
        print_message("note", f"published run {run_id} to {redact(target)}")
    else:
        print_message(
            "warning",
            f"{redact(target)} already has the newer run {newer_id} of this cluster, so run {run_id} "
            "has changed no finding there",
        )


def warn_of_outdated_targets(output: str, run_id: str) -> None:
    """Call it after a run was judged again. Publishing needs Spark and its options, so it is left to the user."""
    from pipeline.publishing import receipts

    for target in receipts.list_outdated_targets(output, run_id):
        words = ["publish", target, "--output", output, "--run-id", run_id]
        print_message(
            "warning",
            "the published tables are out of date: they have the earlier verdict and statuses of this run. "
            f"To update them, run: {get_launcher()} {shlex.join(redact_arguments(words))}",
        )
