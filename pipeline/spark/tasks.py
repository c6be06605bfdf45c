"""Runs the plain functions of `workers` as tasks, through the DataFrame API, so Spark Connect serves too."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Any, NamedTuple

import pyarrow as pa
from pyspark import cloudpickle
from pyspark.sql import DataFrame, SparkSession

from pipeline.bronze.ingest.shares import pack_shares, unpack_shares
from pipeline.model.attempts import pace_attempts
from pipeline.model.errors import AuditError, StorageError
from pipeline.spark_compat import collect_arrow
from pipeline.storage import nodes
from pipeline.storage.parquet import Function
from pipeline.storage.tables.job_names import name_code, name_subject
from pipeline.storage.workers import Result, Share

_PAUSES_S = (2, 10)
"""The waits before a share runs again, after the client of a store has used up its own retries."""
_NUMBERED = "share int, packed binary"


class SparkTasks(NamedTuple):
    """The `workers.Engine` of a session."""

    spark: SparkSession

    def map(self, function: Callable[[Share], Result], shares: Sequence[Share]) -> Iterator[Result]:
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

    def _run_job(
        self, function: Callable[[Share], Result], shares: Sequence[Share]
    ) -> Iterator[Result | AuditError]:
        def run_share(share: Share) -> Iterator[Result]:
            yield function(share)

        run_watched = nodes.watch_task(run_share)

        def run_task(numbered: tuple[int, Share]) -> Iterator[tuple[int, Result | AuditError]]:
            number, share = numbered
            try:
                (result,) = run_watched(share)
                yield number, result
            except AuditError as error:
                yield number, error  # Spark would make a Java stack trace of it.

        work = pack_shares(self.spark, list(enumerate(shares)))
        with name_subject(f"tasks of {name_code(function)}"):
            return _collect(work.mapInArrow(_apply_to_shares(run_task), _NUMBERED))


def _is_transient(error: object) -> bool:
    return isinstance(error, StorageError) and error.is_transient


def _apply_to_shares(function: Callable[[Any], Iterable[tuple[int, Any]]]) -> Function:
    return lambda batches: (
        _pickle_row(*numbered) for share in unpack_shares(batches) for numbered in function(share)
    )


def _pickle_row(number: int, value: object) -> pa.RecordBatch:
    packed = cloudpickle.dumps(value)
    numbers = pa.array([number], pa.int32())
    return pa.record_batch({"share": numbers, "packed": [packed]})


def _unpickle_rows(batches: Iterable[pa.RecordBatch]) -> Iterator[tuple[int, Any]]:
    for batch in batches:
        for number, packed in zip(*batch.columns, strict=True):
            yield number.as_py(), cloudpickle.loads(packed.as_buffer())


def _collect(rows: DataFrame) -> Iterator[Any]:
    return map(itemgetter(1), _unpickle_rows(collect_arrow(rows).sort_by("share").to_batches()))
