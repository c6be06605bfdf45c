"""Chooses the Spark session of a stored run, and keeps the run's views in it."""

from __future__ import annotations

import warnings
from typing import TYPE_CHECKING
from weakref import WeakKeyDictionary

from jobs import sql as sql_job
from jobs.progress import is_in_notebook, show_progress
from pipeline.model.text import sanitise

if TYPE_CHECKING:
    from pyspark.sql import SparkSession

_handed_out: WeakKeyDictionary[SparkSession, tuple[str, str]] = WeakKeyDictionary()
"""The output and the run whose views a user expects in a session, because `Run.spark` has returned it."""


class RunSession:
    """The session of one run. `spark` is the session that the user has passed, if any."""

    def __init__(self, output: str, run_id: str, spark: SparkSession | None) -> None:
        self._run = output, run_id
        self._given = spark
        self._own: SparkSession | None = None
        self._with_views: SparkSession | None = None

    def start(self, *, with_delta: bool = False) -> SparkSession:
        """Returns the session, perhaps without views. If the package has started Spark, no other run has the same."""
        from pipeline.spark import session

        if self._given:
            return self._given
        running = session.find_running() or _start_spark(with_delta=with_delta)
        if not session.is_own(running):
            return running
        if self._own is None or self._own.sparkContext is not running.sparkContext:
            self._own = session.open_further(running)
        return self._own

    def open_views(self) -> SparkSession:
        """Returns the session with the views of the run. A warning says if a user expects other views there."""
        from pipeline import catalog

        spark = self.start()
        # `catalog.open_tables` and the command `sql` replace the views too.
        if self._with_views is spark and catalog.has_views(spark, *self._run):
            return spark
        self._with_views = None
        catalog.register_views(spark, *self._run)
        self._with_views = spark
        if _handed_out.get(spark, self._run) != self._run:
            output, run_id = _handed_out.pop(spark)
            text = (
                f"the views of this Spark session showed run {run_id} of {output}, and now show run {self._run[1]} "
                f"of {self._run[0]}. To keep both, open each run with spark=spark.newSession()."
            )
            warnings.warn(sanitise(text), stacklevel=4)
        return spark

    def hand_out(self) -> SparkSession:
        """Does what `open_views` does, for a user who may keep the session."""
        spark = self.open_views()
        _handed_out[spark] = self._run
        return spark


def _start_spark(*, with_delta: bool) -> SparkSession:
    if not is_in_notebook():
        return sql_job.start_spark(with_delta=with_delta)
    with show_progress() as begin_stage:
        begin_stage("starting Spark")
        return sql_job.start_spark(with_delta=with_delta)
