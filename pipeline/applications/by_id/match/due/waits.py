"""Finds out since when records have waited for a pipeline that does not move."""

from pipeline.applications.by_id.match.due.due_offsets import PipelineWindows
from pipeline.applications.by_id.read.topics.logs import Log
from pipeline.model.delivery import Delivery
from pipeline.silver.readable_records import Readable


def find_waits(windows: PipelineWindows, rows: list[Delivery]) -> dict[int, Readable]:
    """Without a commit in a partition, only the records count that came after the group's first commit."""
    logs = windows.logs
    pairs = list(zip(windows.inputs, rows, strict=True))
    first_ms = min(
        (row.first_ms for row in windows.timeline.progress.values() if row.first_ms), default=0
    )
    unread = [
        log
        for log, row in pairs
        if row.position is None and log.end > log.first_readable and first_ms
    ]
    firsts = logs.find_offsets_after(unread, first_ms)
    if windows.checkpoint or windows.entry.starts == "earliest":
        firsts = {log.key: log.first_readable for log, row in pairs if row.position is None}
    positions = {
        log.key: max(position, log.first_readable)
        for log, row in pairs
        if (position := firsts.get(log.key, row.position)) is not None
        and max(position, log.first_readable) < log.stable_end
        and (row.position_ms or 0) < logs.copied_ms - windows.entry.pause_limit_ms
    }
    if positions and windows.dead_letters:
        # A Connect sink may commit only the records that have reached its task.
        positions = windows.dead_letters.skip(positions)
    return logs.find_waits(
        (log, positions[log.key]) for log in windows.inputs if log.key in positions
    )


def add_wait(windows: PipelineWindows, row: Delivery, log: Log, wait: Readable) -> Delivery:
    """A client can give a record any timestamp. An earlier copy shows whether the record was there."""
    if _may_run_later(windows, row, log, wait) or _may_be_done(windows, row):
        return row
    entry = windows.entry
    earlier = windows.earlier.inputs.get(log.key)
    since_ms = wait.first_ms
    is_proven = wait.is_broker_time
    if earlier and wait.first_offset >= (earlier.end_offset or 0):
        since_ms = max(since_ms, earlier.copied_ms)
    elif earlier:
        since_ms = min(since_ms, earlier.copied_ms)
        is_proven |= (
            bool(earlier.is_wait_proven) or row.copied_ms - earlier.copied_ms > entry.pause_limit_ms
        )
    if (letters := windows.dead_letters) and wait.record_count <= letters.unmatched_count:
        is_proven = False
    return row._replace(
        waiting_since_ms=max(since_ms, row.position_ms or 0),
        is_wait_proven=is_proven and (row.position is not None or entry.starts == "earliest"),
    )


def _may_run_later(windows: PipelineWindows, row: Delivery, log: Log, wait: Readable) -> bool:
    """Whether the records may just be waiting for the next start of a Spark job."""
    if windows.checkpoint is None:
        return False
    if row.position is None:
        # A job that subscribes to the topic finds a new partition with its next batch.
        return all(batch.planned_ms <= wait.first_ms for batch in windows.checkpoint.committed)
    earlier = windows.earlier.inputs.get(log.key)
    if earlier is None or windows.entry.max_pause is not None or wait.is_broker_time:
        return False
    # Records were waiting in the earlier run too, and the job has since read them all.
    return (earlier.position or 0) < (earlier.end_offset or 0) <= row.position


def _may_be_done(windows: PipelineWindows, row: Delivery) -> bool:
    """Whether a filter or an error may have kept all waiting records from the task of a Connect sink."""
    has_left_out = row.input_excluded_count or row.input_dead_letter_count
    may_have_work = row.input_pending_count or row.input_unchecked_count
    return bool(has_left_out) and not (may_have_work or windows.checkpoint)
