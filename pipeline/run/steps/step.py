"""One call of `ingest`, `replay`, `detect` or `audit`: its session, its clock, and the runs before it."""

import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from typing import Any, Protocol

from pyspark.sql import SparkSession

import schemas
from pipeline.applications.by_id.read.payloads.formats import load_decoder
from pipeline.bronze.ingest.redaction import find_comparable_runs
from pipeline.model.errors import InputReadError
from pipeline.model.query import Cuts, Select
from pipeline.model.summary import Timing
from pipeline.run.foreign_data import refuse_foreign_data
from pipeline.run.steps.handover import Origin
from pipeline.settings.config import Config
from pipeline.spark.executors import use_for_tasks
from pipeline.storage import commits
from pipeline.storage.tables import stored
from pipeline.storage.tables.job_names import name_jobs, name_stage
from pipeline.storage.tables.kept_rows import release_rows
from pipeline.storage.tables.queries import RunQueries
from pipeline.storage.tables.run_tables import RunTables


class ReportProgress(Protocol):
    """Is called when a stage begins, with its name and the number of bytes that it will read."""

    def __call__(self, stage: str, size_bytes: int = 0, /) -> None:
        """Begin a stage."""


def ignore_progress(stage: str, size_bytes: int = 0, /) -> None:
    """Reports no progress."""


class AuditStep:
    """What the stages of one call share.

    Attributes:
        history: The rows of `gold.run` of the runs that were complete when the step began, oldest first.
        cleanup: Takes what has to be closed when the step ends.
        cuts: Is filled by the queries of `open_queries`.
    """

    def __init__(
        self, spark: SparkSession, config: Config, progress: ReportProgress, cleanup: ExitStack
    ) -> None:
        self.spark = spark
        self.config = config
        self.cleanup = cleanup
        self._progress = progress
        self._started = time.monotonic()
        self._stage_starts_s: dict[str, float] = {}
        self.cuts: Cuts = {}
        stored.read_logs_ahead(schemas.TABLES, config.output)
        refuse_foreign_data(config.output)
        self.history = stored.read_completed_runs(config.output)

    def begin_stage(self, name: str, size_bytes: int = 0) -> None:
        """Notes the time, names the jobs that follow, and reports the progress."""
        self._stage_starts_s[name] = self._measure_elapsed_s()
        name_stage(name)
        self._progress(name, size_bytes)

    def open_queries(self, tables: RunTables) -> Select:
        """Returns the function that answers queries over the tables of a run until the step ends."""
        queries = RunQueries(self.spark, tables, self.cuts)
        return self.cleanup.enter_context(closing(queries)).select

    def list_earlier_runs(self, origin: Origin) -> list[dict[str, Any]]:
        """Returns the other completed runs that write names as this run does, oldest first."""
        comparable = find_comparable_runs(self.history, origin.redaction)
        return [row for row in comparable if row["run_id"] != origin.run_id]

    def find_replaced_run(self, origin: Origin) -> dict[str, Any] | None:
        """Returns the newest completed run that writes names as this run does, if it has the same id."""
        newest = find_comparable_runs(self.history, origin.redaction)[-1:]
        return next((row for row in newest if row["run_id"] == origin.run_id), None)

    def summarise_timing(self) -> Timing:
        """Returns `timing` for the summary."""
        return {
            "elapsed_s": self._measure_elapsed_s(),
            "stages": self._stage_starts_s,
            "now_ms": self.config.now_ms,
        }

    def _measure_elapsed_s(self) -> float:
        return round(time.monotonic() - self._started, 1)


@contextmanager
def open_step(spark: SparkSession, config: Config, progress: ReportProgress) -> Iterator[AuditStep]:
    """Yields a step. Inside the block, Spark's tasks also do the work of `workers.run_tasks`."""
    _check_gate_files(config)
    with commits.remember_listings(), use_for_tasks(spark):
        try:
            with name_jobs(spark, "starting"), ExitStack() as cleanup:
                cleanup.enter_context(release_rows())
                yield AuditStep(spark, config, progress, cleanup)
        except InputReadError as error:
            raise (error if config.redact else error.name_file(error.path)) from None


def _check_gate_files(config: Config) -> None:
    """Refuses a schema or suite that cannot be used, before anything is read."""
    for entry in config.gate.records.formats:
        load_decoder(entry)
    if config.gate.suites:
        from pipeline.gate import own_suites  # This import takes seconds.

        own_suites.load_suites(config.gate.suites, is_redacted=config.redact)
