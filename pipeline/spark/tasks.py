"""Runs the plain functions of `workers` as tasks, through the DataFrame API, so Spark Connect serves too."""

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

import pyarrow as pa
from pyspark import cloudpickle
from pyspark.sql import SparkSession

from pipeline.bronze.ingest.shares import pack_shares, unpack_shares
from pipeline.model.attempts import pace_attempts
from pipeline.model.errors import AuditError, StorageError
from pipeline.storage import nodes
from pipeline.storage.tables.job_names import name_code, name_subject

_PAUSES_S = (2, 10)
"""The waits before a share runs again, after the client of a store has used up its own retries."""
_NUMBERED = "share int, packed binary"


class SparkTasks(NamedTuple):
    """The `workers.Engine` of a session."""

    spark: SparkSession

    def map[Share, Result](
        self, function: Callable[[Share], Result], shares: Sequence[Share]
    ) -> Iterator[Result]:
        """Runs one job, and repeats the shares that met a short failure of a store.

        Spark's own retries would come without a pause, also for a wrong secret, and never with a local master.
        """
        results: dict[int, Result | AuditError] = {}
        pending = list(range(len(shares)))
        for _ in pace_attempts(_PAUSES_S):
            outcomes = self._run_job(function, [shares[number] for number in pending])
            results.update(zip(pending, outcomes, strict=True))
            pending = [number for number in pending if isinstance(results[number], AuditError)]
            if not pending or not all(_is_transient(results[number]) for number in pending):
                break
        for result in results.values():
            if isinstance(result, AuditError):
                raise result
            yield result

    def _run_job[Share, Result](
        self, function: Callable[[Share], Result], shares: Sequence[Share]
    ) -> Iterator[Result | AuditError]:
        def run_share(share: Share) -> Iterator[Result]:
            yield function(share)

        run_watched = nodes.watch_task(run_share)

        def run_task(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
            for number, share in unpack_shares(batches):
                outcome: Result | AuditError
                try:
                    (outcome,) = run_watched(share)
                except AuditError as error:
                    outcome = error  # Spark would make a Java stack trace of it.
                numbers = pa.array([number], pa.int32())
                yield pa.record_batch({"share": numbers, "packed": [cloudpickle.dumps(outcome)]})

        work = pack_shares(self.spark, list(enumerate(shares)))
        with name_subject(f"tasks of {name_code(function)}"):
            rows = work.mapInArrow(run_task, _NUMBERED).toArrow().sort_by("share")
        return (cloudpickle.loads(packed.as_buffer()) for packed in rows["packed"])


def _is_transient(error: object) -> bool:
    return isinstance(error, StorageError) and error.is_transient
