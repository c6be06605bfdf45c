"""Writes where each declared Spark job stands, what it has read, and what it has left."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial

import pyarrow as pa

from pipeline.applications.by_count.ledger.inputs import SOURCES
from pipeline.applications.by_position.spark_jobs.job_positions import (
    JobCounter,
    JobPosition,
    locate_jobs,
)
from pipeline.model.grouping import group_rows
from pipeline.model.query import Span
from pipeline.silver.ledger_logs import LedgerLog, describe_logs
from pipeline.silver.run import ActiveRun
from pipeline.silver.stateful import locate_logs, replay_logs
from pipeline.storage.arrow import build_arrow_schema, to_arrow
from pipeline.storage.parquet import TableRows
from pipeline.storage.tables.log_reader import read_earlier_batches
from pipeline.storage.tables.scan import Scan
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas.spark_jobs import SPARK_JOB

_NO_LOG = 0
"""Stands for a replica id. Its rows get no counts."""


def write_spark_jobs(run: ActiveRun) -> None:
    """Without a checkpoint, it starts no Spark job."""
    if not any(entry.checkpoint for entry in run.config.applications):
        run.write_rows([], SPARK_JOB)
        return
    facts = run.to_facts()
    logs = describe_logs(facts)
    jobs = group_rows(
        locate_jobs(facts, logs),
        lambda job: logs[job.key].replica_id if job.is_in_copied_log else _NO_LOG,
    )
    inputs = {log.replica_id: log for log in logs.values() if log.replica_id in jobs}
    earlier = run.tables.plan(SOURCES[0], Span.NIGHTS, inputs) if facts.is_continued else None
    counted = replay_logs(
        locate_logs(run, SOURCES, jobs.keys()),
        partial(_JobReplay, inputs, jobs, earlier),
        attached=make_local_frame(run.spark, [(key,) for key in jobs], "replica_id bigint"),
    )
    run.write_all(counted, SPARK_JOB)


class _JobReplay:
    """The `LogReplay` of an input partition. `earlier` has the batches of the earlier nights."""

    def __init__(
        self,
        logs: Mapping[int, LedgerLog],
        jobs: Mapping[int, Sequence[JobPosition]],
        earlier: Scan | None,
        replica_id: int,
        _: pa.Table,
    ) -> None:
        self._jobs = jobs[replica_id]
        self._counter = JobCounter(logs[replica_id], self._jobs) if replica_id in logs else None
        if self._counter and earlier is not None:
            for _, rows in read_earlier_batches(earlier, {replica_id: self._counter.first_offset}):
                self._counter.add(rows)

    def apply(self, rows: pa.Table) -> Iterable[TableRows]:
        if self._counter:
            self._counter.add(rows)
        return ()

    def finish(self) -> Iterator[TableRows]:
        jobs = list(self._counter.finish()) if self._counter else self._jobs
        for rows in to_arrow(jobs, build_arrow_schema(SPARK_JOB)).to_batches():
            yield SPARK_JOB, rows
