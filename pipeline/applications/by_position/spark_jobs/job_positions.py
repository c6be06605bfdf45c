"""Compares the checkpoints of Spark jobs with the logs, into the rows of `silver.spark_job`.

A checkpoint is read after the logs. So an offset below a log's start is never just outdated, whereas one beyond its
end is normal for a running job.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from operator import attrgetter
from typing import NamedTuple

import numpy as np
import pyarrow as pa

from pipeline.applications.by_count.ledger.readable import ReadableCounter
from pipeline.applications.by_position.spark_jobs.micro_batches import (
    BatchStep,
    DroppedPartition,
    find_highest_offset,
    list_dropped,
    list_steps,
)
from pipeline.applications.by_position.spark_jobs.stable_offsets import may_be_stable_offset
from pipeline.bronze.inputs.spark_checkpoint import (
    MicroBatch,
    Offsets,
    SparkCheckpoint,
    UnreadableCheckpoint,
    read_checkpoint,
)
from pipeline.model.grouping import group_rows
from pipeline.model.keys import PartitionKey
from pipeline.model.query import Query
from pipeline.replay.log_coverage import NEVER
from pipeline.replay.markers.partition import Key
from pipeline.replay.pseudonyms import is_private_topic
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.facts import Facts
from pipeline.silver.ledger_logs import LedgerLog
from schemas.spark_jobs import JobStatus

_BUSY_PAUSE_MS = 1_000
"""A query with a backlog plans its next batch within this time after a commit."""
_NO_TARGET = "its path is private, so no earlier step has stored it. Give --conf to this step"
_PRIVATE_TOPIC = "it reads a topic of Kafka Streams, whose name redact: true replaces"
_NO_OFFSETS = "its last batch has no offsets for a topic that it had read before, and the copy lacks that topic"


class JobPosition(NamedTuple):
    """A row of `silver.spark_job`."""

    copy: int
    group_id: str
    status: JobStatus
    problem: str | None = None
    query_id: str | None = None
    topic: str | None = None
    partition: int | None = None
    start_offset: int | None = None
    committed_offset: int | None = None
    batch_id: int | None = None
    batch_ms: int | None = None
    planned_offset: int | None = None
    log_start_offset: int | None = None
    log_end_offset: int | None = None
    record_count: int | None = None
    is_exact: bool | None = None
    lag_count: int | None = None
    steps: list[BatchStep] | None = None
    reached_offset: int | None = None
    dropped_partitions: list[DroppedPartition] | None = None

    @property
    def key(self) -> PartitionKey:
        return PartitionKey(self.copy, self.topic or "", self.partition or 0)

    @property
    def partition_name(self) -> str:
        return f"{self.topic}-{self.partition}"

    @property
    def has_lost_offset(self) -> bool:
        """Whether the last batch lacks the partition. `committed_offset` is then at most the start of the log."""
        return bool(self.steps and self.steps[-1].to_offset is None)

    @property
    def is_in_copied_log(self) -> bool:
        """Whether its offsets and those of the copy mean the same records."""
        return self.status in (
            JobStatus.WITHIN_LOG,
            JobStatus.AFTER_COPY,
            JobStatus.OVERTAKEN,
            JobStatus.MAY_BE_OVERTAKEN,
        )


POSITIONS = Query(JobPosition, "SELECT * FROM {spark_job}", needs=("spark_job",))


def locate_jobs(facts: Facts, logs: Mapping[Key, LedgerLog]) -> Iterator[JobPosition]:
    """Yields the rows without their counts."""
    _, copy = max(((log.read_until_ms or 0, log.copy) for log in facts.replicas), default=(0, 0))
    by_job = group_rows(facts.config.applications, attrgetter("checkpoint"))
    for location, entries in by_job.items():
        if location is None:
            continue
        job = JobPosition(copy, location.name, JobStatus.UNREADABLE)
        if location.target is None:
            yield job._replace(problem=_NO_TARGET)
            continue
        try:
            yield from _locate_job(facts, logs, job, read_checkpoint(location.target), entries)
        except UnreadableCheckpoint as error:
            yield job._replace(problem=str(error))


def _locate_job(
    facts: Facts,
    logs: Mapping[Key, LedgerLog],
    job: JobPosition,
    checkpoint: SparkCheckpoint,
    entries: Sequence[DeclaredApplication],
) -> Iterator[JobPosition]:
    topics = checkpoint.topics
    inputs = {topic for entry in entries for topic in entry.inputs or topics}
    if facts.config.redact and any(map(is_private_topic, inputs)):
        yield job._replace(problem=_PRIVATE_TOPIC)
        return
    if absent := inputs - topics:
        yield job._replace(problem=f"it has no offsets for {min(absent)}, which inputs names")
        return
    for batch in checkpoint.committed[-1:]:
        job = job._replace(batch_id=batch.batch_id, batch_ms=batch.planned_ms)
    planned = checkpoint.unfinished.end_offsets if checkpoint.unfinished else {}
    delay_ms = max(entry.max_delay for entry in entries)
    position = checkpoint.position | _locate_lost(logs, job.copy, checkpoint)
    unlocated = inputs.difference(topic for topic, _ in position)
    if not position or any(unlocated.intersection(entry.inputs) for entry in entries):
        yield job._replace(problem=_NO_OFFSETS)
        return
    dropped = [
        row
        for row in list_dropped(checkpoint)
        if (row.topic, row.partition) not in position
        and PartitionKey(job.copy, row.topic, row.partition) in logs
        and (row.topic in inputs or not all(entry.inputs for entry in entries))
    ]
    for (topic, partition), offset in sorted(position.items()):
        row = job._replace(
            status=JobStatus.NOT_COPIED,
            query_id=checkpoint.query_id,
            topic=topic,
            partition=partition,
            start_offset=checkpoint.start_offsets.get((topic, partition), 0),
            committed_offset=offset,
            planned_offset=planned.get((topic, partition)),
        )
        if log := logs.get(row.key):
            row = row._replace(
                status=_classify(facts, checkpoint, row, log, delay_ms),
                log_start_offset=log.start_offset,
                log_end_offset=log.end_offset,
            )
            row = _add_steps(facts, checkpoint, row, log)
        if topic in inputs:
            yield row._replace(dropped_partitions=dropped or None)
            dropped = []


def _locate_lost(logs: Mapping[Key, LedgerLog], copy: int, checkpoint: SparkCheckpoint) -> Offsets:
    """Returns where the job stands in the copied partitions whose offsets it has lost.

    It continues at the start of the log. If that is beyond its last offset, retention has overtaken it there.
    """
    return {
        key: min(offset, log.start_offset)
        for key, offset in checkpoint.lost_offsets.items()
        if (log := logs.get(PartitionKey(copy, *key)))
    }


def _add_steps(
    facts: Facts, checkpoint: SparkCheckpoint, row: JobPosition, log: LedgerLog
) -> JobPosition:
    steps = list_steps(checkpoint, (row.key.topic, row.key.partition))
    former_ids = [
        batch.batch_id + 1
        for batch in checkpoint.committed
        if _is_created_after(facts, log, batch.planned_ms)
    ]
    former_ids += [
        step.first_batch_id for step in steps if _was_beyond_end(facts, checkpoint, row, log, step)
    ]
    last_former_id = max(former_ids, default=-1)
    steps = [
        step._replace(is_from_other_log=step.first_batch_id <= last_former_id) for step in steps
    ]
    highest = find_highest_offset(steps)
    is_behind = row.is_in_copied_log and highest > (row.committed_offset or 0)
    return row._replace(steps=steps, reached_offset=highest if is_behind else None)


def _was_beyond_end(
    facts: Facts, checkpoint: SparkCheckpoint, row: JobPosition, log: LedgerLog, step: BatchStep
) -> bool:
    """Whether a step went back from an offset that the log no longer reaches."""
    if not step.is_rewind or (step.from_offset or 0) <= log.end_offset:
        return False
    batches = [batch for batch in checkpoint.committed if batch.batch_id < step.first_batch_id]
    before = checkpoint._replace(committed=tuple(batches), unfinished=None)
    row = row._replace(committed_offset=step.from_offset, planned_offset=None)
    return _classify_ahead(facts, before, row, log) is JobStatus.BEYOND_END


def _classify(
    facts: Facts, checkpoint: SparkCheckpoint, row: JobPosition, log: LedgerLog, delay_ms: int
) -> JobStatus:
    offset = row.committed_offset or 0
    if offset > log.end_offset:
        return _classify_ahead(facts, checkpoint, row, log)
    if offset and row.batch_ms and _is_created_after(facts, log, row.batch_ms):
        return JobStatus.RECREATED
    if row.planned_offset is not None and row.planned_offset < offset:
        return JobStatus.WENT_BACK
    if offset < log.start_offset:
        is_planned = (row.planned_offset or 0) >= log.start_offset
        if is_planned and _may_be_running(checkpoint, (facts.config.now_ms or 0) - delay_ms):
            return JobStatus.MAY_BE_OVERTAKEN
        return JobStatus.OVERTAKEN
    is_start_known = log.start_offset or facts.copied_logs[log.replica_id].is_start_listed
    if log.lacks_records and offset < log.unbroken_offset and not is_start_known:
        return JobStatus.NOT_COPIED
    return JobStatus.WITHIN_LOG


def _is_created_after(facts: Facts, log: LedgerLog, time_ms: int) -> bool:
    return time_ms + facts.config.clock_skew_ms < log.lifetime.other_before_ms


def _may_be_running(checkpoint: SparkCheckpoint, recent_ms: int) -> bool:
    """A first batch may begin at the very start of a log, and take any time. Another must be recent, and no restart."""
    if not (checkpoint.unfinished and checkpoint.committed):
        return checkpoint.unfinished is not None
    planned_ms = checkpoint.unfinished.planned_ms
    pause_ms = planned_ms - (checkpoint.committed[-1].committed_ms or 0)
    # The files of a copied checkpoint show no pause at all.
    return planned_ms > recent_ms and 0 < pause_ms <= _BUSY_PAUSE_MS


def _classify_ahead(
    facts: Facts, checkpoint: SparkCheckpoint, row: JobPosition, log: LedgerLog
) -> JobStatus:
    """It is a fault if the job had passed the log's end before the log was copied, or if Spark saw a lower end too."""
    if row.planned_offset is not None and row.planned_offset < (row.committed_offset or 0):
        if may_be_stable_offset(facts, row.key, log, row.planned_offset):
            by_time = _classify_ahead(facts, checkpoint, row._replace(planned_offset=None), log)
            return by_time if by_time is JobStatus.BEYOND_END else JobStatus.WENT_BACK
        return JobStatus.BEYOND_END if row.planned_offset <= log.end_offset else JobStatus.WENT_BACK
    coverage = facts.coverage.partitions[row.key]
    replica = facts.replayed_logs[row.key]
    batch = _find_passing_batch(checkpoint, row.key, log.end_offset)
    if batch is None or not log.has_true_end or coverage.is_end_lost:
        return JobStatus.MAY_BE_BEYOND_END
    read_ms = max(coverage.copied_ms, min(coverage.read_until_ms, coverage.broker_until_ms))
    later_ms = batch.reached_ms + facts.config.clock_skew_ms
    if later_ms < read_ms or _is_created_after(facts, log, batch.planned_ms):
        return JobStatus.BEYOND_END
    if checkpoint.has_times_of_copy:
        # Nothing shows when the batch ended, so it may have had its offsets from the start.
        later_ms = batch.planned_ms + facts.config.clock_skew_ms
        if later_ms < read_ms:
            return JobStatus.MAY_BE_BEYOND_END
    # Only the end of a log without a date has to be guessed.
    seen_ms = max(coverage.seen_ms, replica.last_timestamp_ms or NEVER)
    if coverage.copied_ms == NEVER and (seen_ms == NEVER or later_ms < seen_ms):
        return JobStatus.MAY_BE_BEYOND_END
    return JobStatus.AFTER_COPY


def _find_passing_batch(
    checkpoint: SparkCheckpoint, key: PartitionKey, offset: int
) -> MicroBatch | None:
    """Returns the batch from which on all batches of the job have ended beyond an offset."""
    passing = None
    for batch in reversed(checkpoint.committed or [*filter(None, [checkpoint.unfinished])]):
        if batch.end_offsets.get((key.topic, key.partition), 0) <= offset:
            break
        passing = batch
    return passing


class JobCounter:
    """Counts the records that some jobs have passed and have left in one partition. It takes the batches in order."""

    def __init__(self, log: LedgerLog, jobs: Sequence[JobPosition]) -> None:
        self._log = log
        self._jobs = jobs
        kept_offset = log.night.kept_offset if log.night else 0
        self._whole_from = max(log.start_offset, log.unbroken_offset, kept_offset)
        offsets = [offset for job in jobs for offset in self._clip_offsets(job)]
        self.first_offset = min(offsets)
        self._counter = ReadableCounter(np.array([*offsets, log.end_offset], np.int64))

    def add(self, rows: pa.Table) -> None:
        self._counter.add(rows)

    def finish(self) -> Iterator[JobPosition]:
        log = self._log
        counter = self._counter
        counter.finish()
        whole_from = max(self._whole_from, counter.uncountable_below)
        for job in self._jobs:
            start = job.start_offset or 0
            offset = job.committed_offset or 0
            places = counter.locate(np.array([*self._clip_offsets(job), log.end_offset], np.int64))
            passed, left = map(int, np.diff(counter.readable[places]))
            is_decided = not np.diff(counter.undecided[places])[0]
            has_lag = log.has_true_end and max(offset, log.start_offset) >= whole_from
            yield job._replace(
                record_count=max(passed, 0),
                is_exact=start == offset
                or (is_decided and whole_from <= start <= offset <= log.end_offset),
                lag_count=left if has_lag else None,
            )

    def _clip_offsets(self, job: JobPosition) -> Iterable[int]:
        for offset in (job.start_offset, job.committed_offset):
            yield min(max(offset or 0, self._whole_from), self._log.end_offset)
