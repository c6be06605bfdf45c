"""How far a pipeline had read its input at any time, by its commits, its checkpoint, or the answers to OffsetFetch."""

from collections.abc import Mapping, Sequence
from itertools import accumulate, takewhile
from typing import NamedTuple

from pipeline.applications.by_id.read.topics.logs import PipelineLogs
from pipeline.bronze.inputs.spark_checkpoint import SparkCheckpoint
from pipeline.model.keys import Partition
from pipeline.model.query import Query, Span


class Moments(NamedTuple):
    """The times for which the position of a pipeline is wanted.

    Attributes:
        due_ms: What it had passed by then is due.
        proven_ms: The copy certainly has the output of what it had passed by then.
        cut_ms: The output of what it had read by then may have been deleted.
        exact_ms: Takes the place of the first two for a transactional commit. It is -1 unless the group writes its
            outputs directly.
    """

    due_ms: int
    proven_ms: int
    cut_ms: int
    exact_ms: int


class Progress(NamedTuple):
    """One input partition. An offset or a time is None if no commit shows it.

    Attributes:
        first_offset: The oldest position that is known, at `first_ms`.
        started_by: The pipeline has certainly read from here on.
        moved_from: The lowest offset from which a consumer's due commit has moved the group forward. In a group with
            members, a reset by a tool does not count, because it may only have chosen where the pipeline begins.
        uncut_offset: Its first position after `Moments.cut_ms`.
        passed_start_ms: When it had passed all records that the log has lost.
    """

    topic: str
    partition: int
    position: int
    position_ms: int | None
    first_offset: int
    first_ms: int | None
    started_by: int | None = None
    moved_from: int | None = None
    due_offset: int | None = None
    proven_offset: int | None = None
    uncut_offset: int | None = None
    passed_start_ms: int | None = None


class _AskedProgress(NamedTuple):
    """A row of the input `wanted`, with its answer."""

    group_id: str
    topic: str
    partition: int
    start: int
    due_ms: int
    proven_ms: int
    cut_ms: int
    exact_ms: int
    whole_since_ms: int
    progress: Progress


_WANTED = (
    "group_id string, topic string, partition int, start bigint, due_ms bigint, proven_ms bigint, cut_ms bigint, "
    "exact_ms bigint, whole_since_ms bigint"
)
_ASKED = ", ".join(_AskedProgress._fields[:-1])
_EFFECTIVE = f"""
    SELECT /*+ BROADCAST(wanted) */ *, coalesce(marker_ms, append_ms) AS time_ms,
        is_transactional AND exact_ms >= 0 AS is_exact,
        last(committed_offset) OVER (
            PARTITION BY {_ASKED} ORDER BY record_offset
            ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING) AS position
    FROM {{transaction_input}} JOIN {{wanted}} AS wanted USING (group_id, topic, partition)
    WHERE outcome = 'committed' AND committed_offset >= 0
        AND coalesce(count_reason, '') NOT IN ('topic_recreated', 'offset_deleted')"""
"""The commits that took effect, each with the time at which it did, and with the group's last position."""

_AGED = """
    SELECT *, time_ms <= due_ms OR (is_exact AND time_ms <= exact_ms) AS is_due,
        time_ms <= proven_ms OR (is_exact AND time_ms <= exact_ms) AS is_proven,
        first_offset < committed_offset AND coalesce(previous_append_ms, 0) > whole_since_ms AS has_moved
    FROM {effective}"""
"""Compares each commit with the `Moments`, and says whether it has passed input that the present outputs must have."""

_COMMITS = Query(
    _AskedProgress,
    f"""
    SELECT {_ASKED}, struct(
        topic, partition, position,
        greatest(max(if(first_offset != committed_offset, time_ms, NULL)),
            min(if(committed_offset = position, time_ms, NULL))) AS position_ms,
        min_by(committed_offset, record_offset) AS first_offset, min(time_ms) AS first_ms,
        min(if(is_exact, least(first_offset, committed_offset), NULL)) AS started_by,
        if(bool_or(ownership = 'owned'),
            min(if(is_due AND has_moved AND ownership != 'unowned', first_offset, NULL)),
            min(if(is_due AND has_moved, first_offset, NULL))) AS moved_from,
        max_by(committed_offset, if(is_due, record_offset, NULL)) AS due_offset,
        max_by(committed_offset, if(is_proven, record_offset, NULL)) AS proven_offset,
        min_by(committed_offset, if(time_ms > cut_ms, record_offset, NULL)) AS uncut_offset,
        min(if(committed_offset >= start, time_ms, NULL)) AS passed_start_ms
    ) AS progress
    FROM {{aged}} GROUP BY {_ASKED}, position""",
    views={"effective": _EFFECTIVE, "aged": _AGED},
    needs=("wanted", "transaction_input"),
    inputs={"wanted": _WANTED},
    span=Span.NIGHTS,
)


def read_commits(
    logs: PipelineLogs,
    group: str,
    starts: Mapping[Partition, int],
    moments: Moments,
    *,
    whole_since_ms: int,
) -> dict[Partition, Progress]:
    """Returns the progress of a group in some partitions, which are given with the starts of their logs.

    What the group had read before `whole_since_ms` may have had output in a former topic, so it shows no start.
    """
    wanted = [(group, *key, start, *moments, whole_since_ms) for key, start in starts.items()]
    rows = logs.queries.select(_COMMITS, wanted=wanted)
    return {Partition(row.topic, row.partition): row.progress for row in rows}


class _FinishedBatch(NamedTuple):
    time_ms: int
    end_offsets: Mapping[tuple[str, int], int]


class Reached(NamedTuple):
    """A pipeline had read a partition up to this offset by this time."""

    time_ms: int
    offset: int


def read_batches(
    logs: PipelineLogs,
    checkpoint: SparkCheckpoint,
    starts: Mapping[Partition, int],
    moments: Moments,
    *,
    is_table: bool,
) -> dict[Partition, Progress]:
    """Does the same for a Spark job. A table is read after the checkpoint, so it has every finished batch."""
    batches = []
    for batch in checkpoint.committed:
        time_ms = batch.committed_ms or batch.planned_ms
        # Copying a checkpoint gives its files a later time.
        is_late = is_table and time_ms > logs.copied_ms
        if is_late:
            time_ms = batch.planned_ms if checkpoint.has_times_of_copy else batch.reached_ms
        batches.append(_FinishedBatch(time_ms, batch.end_offsets))
    estimates = {}
    if batches and checkpoint.committed[0].batch_id > 0:
        oldest = batches[0]
        has_its_output = is_table or oldest.time_ms < logs.copied_ms
        if has_its_output and oldest.time_ms > moments.due_ms:
            estimates = _estimate_due_offsets(logs, list(starts), oldest, moments.due_ms)
    return {
        key: _trace_partition(
            checkpoint,
            batches,
            key,
            log_start=start,
            due_estimate=estimates.get(key),
            moments=moments,
        )
        for key, start in starts.items()
        if key in checkpoint.position
    }


def _estimate_due_offsets(
    logs: PipelineLogs, keys: Sequence[Partition], oldest: _FinishedBatch, due_ms: int
) -> dict[Partition, int]:
    """Spark has removed all batches that are old enough, so the timestamps of the records have to do.

    A checkpoint keeps only about 100 batches. If all are younger than `max_delay`, a record is due if the oldest batch
    has passed it, and its timestamp is old enough.
    """
    copied = [log for key in keys if (log := logs.get(key))]
    later = logs.find_offsets_after(copied, due_ms)
    return {
        log.key: min(later.get(log.key, log.end), oldest.end_offsets[log.key])
        for log in copied
        if log.key in oldest.end_offsets
    }


def _trace_partition(
    checkpoint: SparkCheckpoint,
    batches: Sequence[_FinishedBatch],
    key: Partition,
    *,
    log_start: int,
    due_estimate: int | None,
    moments: Moments,
) -> Progress:
    points = [
        Reached(batch.time_ms, batch.end_offsets[key])
        for batch in batches
        if key in batch.end_offsets
    ]
    position = checkpoint.position[key]
    position_ms = next((point.time_ms for point in points if point.offset == position), None)
    if checkpoint.unfinished and not points:
        position_ms = checkpoint.unfinished.planned_ms
    if due_estimate is not None:
        points.insert(0, Reached(moments.due_ms, due_estimate))
    return Progress(
        topic=key.topic,
        partition=key.partition,
        position=position,
        position_ms=position_ms,
        first_offset=points[0].offset if points else position,
        first_ms=None,
        # Spark reads a partition that is added later from its beginning.
        started_by=checkpoint.start_offsets.get(key, 0) if checkpoint.start_offsets else None,
        due_offset=_find_offset_at(points, moments.due_ms),
        proven_offset=_find_offset_at(points, moments.proven_ms),
        uncut_offset=next(
            (point.offset for point in points if point.time_ms > moments.cut_ms), None
        ),
        passed_start_ms=next(
            (point.time_ms for point in points if point.offset >= log_start), None
        ),
    )


def trace_answers(
    key: Partition, points: Sequence[Reached], log_start: int, moments: Moments
) -> Progress:
    """Returns the progress by the answers to OffsetFetch. They show no start, and a rewind only while it lasts."""
    position = points[-1].offset
    unmoved = list(takewhile(lambda point: point.offset == position, reversed(points)))
    # What a group reads again after a rewind is not due, but its first output may already be deleted.
    lowest = [
        Reached(point.time_ms, min(later.offset for later in points[number:]))
        for number, point in enumerate(points)
    ]
    highest = accumulate((point.offset for point in points), max)
    uncut = (offset for point, offset in zip(points, highest) if point.time_ms > moments.cut_ms)
    return Progress(
        topic=key.topic,
        partition=key.partition,
        position=position,
        position_ms=unmoved[-1].time_ms,
        first_offset=points[0].offset,
        first_ms=points[0].time_ms,
        due_offset=_find_offset_at(lowest, moments.due_ms),
        proven_offset=_find_offset_at(lowest, moments.proven_ms),
        uncut_offset=next(uncut, None),
        passed_start_ms=next(
            (point.time_ms for point in lowest if point.offset >= log_start), None
        ),
    )


def _find_offset_at(points: Sequence[Reached], time_ms: int) -> int | None:
    return next((point.offset for point in reversed(points) if point.time_ms <= time_ms), None)
